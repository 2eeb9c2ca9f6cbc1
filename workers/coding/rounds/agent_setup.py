"""Sets up a coding agent for a task: its dependencies, sandbox, checkout and connection to the model."""

import asyncio
import logging
import math
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

import msgspec
from cachetools import LRUCache

from codeconvoy.schemas.errors import AgentError, Refused, ServiceFailed, Unavailable
from codeconvoy.schemas.events import Consistency
from codeconvoy.schemas.job.life_cycle.preflight import is_cleared
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.job_spec import MODEL_NAME
from codeconvoy.schemas.parts.paid_turns import TurnCause
from codeconvoy.schemas.parts.step_notes import StepNote
from codeconvoy.schemas.proposals import StoredResult
from codeconvoy.schemas.results import Checked
from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.checkouts.checkout import Checkout
from codeconvoy.workers.checkouts.checkouts import Checkouts
from codeconvoy.workers.checkouts.overlay import mount_snapshot
from codeconvoy.workers.checkouts.sandboxed_git import SandboxedGit
from codeconvoy.workers.checkouts.shared_secrets import SharedSecrets
from codeconvoy.workers.checks.check_setup import CheckSetup
from codeconvoy.workers.checks.hooks.runner import HOOKS_STEP, HookRunner
from codeconvoy.workers.checks.preflight.preflight import CHECK_SECONDS, check_directory, times_of
from codeconvoy.workers.checks.runs.preparation import Preparations, PrepareFailed
from codeconvoy.workers.checks.runs.project_sandbox import ProjectSandbox, sandbox_for
from codeconvoy.workers.checks.runs.trust import Trust
from codeconvoy.workers.checks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.checks.whole_check import passes_again
from codeconvoy.workers.coding.programs.personal.copies import CHECKOUT, HOME, PersonalCopies
from codeconvoy.workers.coding.programs.personal.lost_guards import skips_guards
from codeconvoy.workers.coding.programs.program import AgentProgram, internet_refusal
from codeconvoy.workers.coding.programs.restrictions.in_sandbox import read_restrictions
from codeconvoy.workers.coding.programs.user_setup import UserSetup
from codeconvoy.workers.coding.rounds.agent_check import JobChecks
from codeconvoy.workers.coding.rounds.agent_hooks import AgentHooks, job_hooks, read_guards, require_guard
from codeconvoy.workers.coding.rounds.briefing import (
    briefing_of,
    read_jobs,
    read_own_job,
    wait_for_verdict,
    with_findings,
)
from codeconvoy.workers.coding.rounds.guard_trial import find_broken_guards
from codeconvoy.workers.coding.rounds.personal_files import dropped_edits, lend_files
from codeconvoy.workers.coding.rounds.stacked_drafts import stack_checkouts
from codeconvoy.workers.coding.turns.activities import RedisActivities
from codeconvoy.workers.coding.turns.agent_memory import AgentMemory
from codeconvoy.workers.coding.turns.agent_run import AgentRun
from codeconvoy.workers.coding.turns.attached_files import AttachedFiles
from codeconvoy.workers.coding.turns.inbox import Inbox
from codeconvoy.workers.coding.turns.launch import agent_limits, connect_agent, make_socket_path
from codeconvoy.workers.coding.turns.note_command import NoteCommand
from codeconvoy.workers.coding.turns.refused_requests import Refusals
from codeconvoy.workers.coding.turns.transcript import Transcript
from codeconvoy.workers.coding.wording.first_message import Briefing, Network
from codeconvoy.workers.consumers.gate.queued_base import QueuedBase
from codeconvoy.workers.credentials.redact import PATTERN_REDACTOR, Redact
from codeconvoy.workers.job_projection.protocol import Jobs
from codeconvoy.workers.llm.prompt_store import EntryKind, RedisPrompts
from codeconvoy.workers.llm.provider import Origin
from codeconvoy.workers.llm.proxy.agent_calls import AgentCalls
from codeconvoy.workers.llm.proxy.first_request import FirstRequest
from codeconvoy.workers.llm.proxy.model_proxy import ModelProxy
from codeconvoy.workers.machine.relocation import (
    current_relocation,
    has_failed_elsewhere,
    note_success,
    suspect_worker,
)
from codeconvoy.workers.merge.moved_code.trees import may_follow_moves
from codeconvoy.workers.prepared.prepared import Prepared
from codeconvoy.workers.runtime.projection.protocol import Records, WorkspaceFiles
from codeconvoy.workers.runtime.store.worker_slots import WorkerSlots
from codeconvoy.workers.sandbox.command_log import CommandLog
from codeconvoy.workers.sandbox.directory import Directory
from codeconvoy.workers.sandbox.sandbox import Sandbox
from codeconvoy.workers.sandbox.toolchains.browsers import PLAYWRIGHT_FOLDER
from codeconvoy.workers.snapshots.snapshots import SnapshotTree
from codeconvoy.workers.tasks.command_outputs import REPORT_SECONDS
from codeconvoy.workers.tasks.held_proposals import HeldProposals
from codeconvoy.workers.tasks.proposal_writer import ProposalWriter
from codeconvoy.workers.tasks.redact_results import clean_text

PREPARE_STEP = "prepare"
SERVICES_STEP = "the start of the services"
UNSEEN_SECONDS = 10.0
"""How long agents wait for commands that have never started here. Most that can't start fail sooner."""
MAX_MEASURED = 256
"""The number of jobs for which a worker remembers the durations of the check."""

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class Tools:
    """The services that all tasks of a coding agent's role share."""

    program: AgentProgram
    instructions: str
    """The role's prompt."""
    workspaces: WorkspaceFiles
    records: Records
    checkouts: Checkouts
    preparations: Preparations
    proxy: ModelProxy
    writer: ProposalWriter
    activities: RedisActivities
    agent_id: str
    redact: Redact = PATTERN_REDACTOR
    user: UserSetup = field(default_factory=UserSetup)
    jobs: Jobs | None = None
    """The source of messages for running agents."""
    slots: WorkerSlots | None = None
    transcripts: RedisPrompts | None = None
    folders: tuple[Path, ...] = ()
    online_program: AgentProgram | None = None
    """The program for jobs that ask for the internet; None if this worker refuses them."""
    job_checks: LRUCache[str, JobChecks] = field(default_factory=lambda: LRUCache(MAX_MEASURED))
    """What is known of each job's check, by the job's id."""
    tried_hooks: LRUCache[tuple[str, str], None] = field(default_factory=lambda: LRUCache(MAX_MEASURED))
    """The trials of hooks that this worker has made, by the job's id and a role or `HOOKS_STEP`."""
    queued_base: QueuedBase | None = None
    """Set in the copy for one stacked rework, whose `workspaces` and `checkouts` then show it."""

    @property
    def held(self) -> HeldProposals:
        return HeldProposals(self.checkouts.files, self.records)


def merges_by_all_rules(task: Task) -> bool:
    """Return whether a task's draft is merged into the newest snapshot by all of the merge rules.

    That includes the rules whose result needs a check. The agent then gets only the conflicts that the job's
    merge strategies would leave, too.
    """
    return task.is_confirmation or (task.was_overtaken and may_follow_moves(task.terms))


class AgentRuns:
    """Sets up the `AgentRun`s of one task: each is an agent with its own sandbox and checkout."""

    def __init__(self, tools: Tools, task: Task, log: CommandLog) -> None:
        self.tools = tools
        self.task = task
        self.refused_requests: list[str] = []
        """Those of `warnings` that are about the agent's own requests to the web."""
        self.warnings: list[str] = []
        """The requests that the agent's sandbox has refused, and hooks that could not run."""
        self.commands = SnapshotCommands(
            tools.preparations,
            CheckSetup.of_task(task),
            log,
            job_id=task.job_id,
            trust=Trust(has_internet=task.internet),
            warn=self.warnings.append,
        )
        self._prepare_failure = ""
        self._guards: list[HookRunner] = []
        """The hooks that also guard the user's own commits. No change may land without them."""

    def stack_on(self, base: QueuedBase) -> None:
        """Make this task's later checkouts include the proposals of `base`, which still wait at the gate."""
        checkouts = stack_checkouts(self.tools.checkouts, base)
        self.tools = replace(self.tools, workspaces=base, checkouts=checkouts, queued_base=base)

    def hooks(self, may_write: Callable[[str], bool]) -> AgentHooks:
        """Return the job's hooks, for a task that may edit the paths which `may_write` accepts."""
        task = self.task
        runners = {task.hooks: job_hooks(task, self.commands)}
        runners |= {guard.hooks: guard for guard in self._guards}
        return AgentHooks([*runners.values()], may_write, self.warnings.append, task.terms.protect)

    @asynccontextmanager
    async def open(
        self, draft: StoredResult | None = None, snapshot: int | None = None
    ) -> AsyncIterator[AgentRun]:
        """Set up the agent on a snapshot, by default the newest, with the edits of a draft on top."""
        tools = self.tools
        task = self.task
        program = self._program()
        newest = (await tools.workspaces.snapshot(task.workspace, (), task.after)).number
        wanted = newest if snapshot is None else snapshot
        begun = await tools.activities.begin(task, wanted)
        if task.stacked_on:  # the number of an earlier start may have meant other files
            begun = begun._replace(snapshot=wanted)
        tree = await tools.checkouts.snapshots.read(task.workspace, begun.snapshot)
        check_directory(tree, task.directory)
        earlier = await self._wait_until_tried(tree)
        # This reference must outlive the sandbox: it holds the lock that prevents eviction from the cache.
        prepared = await self._prepare_or_relocate(tree)
        servers = prepared.manifest.servers if prepared else ()
        await self._try_hooks(tree)
        if tools.user.is_personal and program.is_personal:
            guards = read_guards(task, tree.clone, self.commands, tools.user.environment)
            self._guards = await asyncio.to_thread(list, guards)
        await self._try_program_guards(tree)
        warm = await tools.preparations.warm_start(task.prepare, tree, prepared, directory=task.directory)
        prepared = warm.files
        limits = agent_limits(program, task.deadline_seconds)
        opening = sandbox_for(tree, tools.preparations.policy, limits, self.commands.log, prepared)
        async with opening as project, AsyncExitStack() as stack:
            sandbox = project.sandbox
            checkout, conflicts = await self._open_checkout(sandbox, tree, prepared, begun.snapshot, draft)
            copies = await self._lend_personal_files(stack, sandbox, checkout)
            restrictions = await asyncio.to_thread(
                read_restrictions,
                program.preset,
                copies,
                tree.project_files,
                sandbox,
                task.directory,
                skips_guards=skips_guards(tools.user.environment),
            )
            memory = await self._open_memory(copies, sandbox, checkout) if copies else None
            socket, calls = await self._open_proxy(stack, program)
            users_files = partial(self.commands.trust.list_users_files, tree)
            network = await connect_agent(
                stack, program, sandbox, socket, tools.user, self.warnings, copies, servers, users_files
            )
            stack.callback(lambda: self.refused_requests.extend(map(str, network.forwarding.failures)))
            variables = dict(network.web_variables)
            await self._start_services(project, has_edits=draft is not None)
            await stack.enter_async_context(project.services.restarting())
            for name in variables.keys() & {"no_proxy", "NO_PROXY"}:  # services are on the loopback, too
                variables[name] = ",".join((variables[name], *task.services))
            no_memory = {} if memory else program.preset.no_memory
            run = AgentRun(
                program=program,
                task=task,
                sandbox=sandbox,
                checkout=checkout,
                calls=calls,
                activities=tools.activities,
                url=network.url,
                variables={**variables, **network.user_variables, **no_memory},
                web_variables=variables,
                restrictions=restrictions,
                conflicts=conflicts,
                memory=memory,
                instructions=tools.instructions,
                briefing=await self._briefing(tree, sandbox, earlier),
                findings_source=tools.jobs if task.awaits_preflight else None,
                has_earlier_pass=earlier is not None and earlier.passed,
                is_repeated=begun.is_again,
                inbox=await self._inbox(sandbox),
                notes=self._install_notes(sandbox),
                record=await self._start_transcript(stack),
                warn=self.warnings.append,
                refusals=Refusals(network.forwarding.failures),
                web_contacts=lambda: network.forwarding.contacts,
                folders=tools.folders,
                report_turn=partial(self._report_turn, calls),
            )
            await asyncio.to_thread(checkout.ignore, run.briefing.check_writes.created)
            try:
                yield run
            except AgentError as error:
                error.usage = run.usage
                raise

    async def _report_turn(self, calls: AgentCalls, cause: TurnCause | None) -> None:
        calls.expired_caches.turn_began_at = time.time()
        if cause is not None:
            paths = tuple(clean_text(path, self.tools.redact) for path in cause.paths)
            cause = TurnCause(cause.reason, paths)
        await self._report("a turn", self.tools.writer.report_turn(self.task, cause))

    async def _report_expired_cache(self, nano_usd: int, is_of_earlier_turn: bool) -> None:
        writing = self.tools.writer.report_expired_cache(self.task, nano_usd, is_of_earlier_turn)
        await self._report("an expired cache", writing)

    async def _report_model(self, model: str, effort: str) -> None:
        # Any program in the sandbox can send a request, and users' terminals show these texts.
        names = (self.tools.redact(text) if MODEL_NAME.fullmatch(text) else "" for text in (model, effort))
        await self._report("a model", self.tools.writer.report_model(self.task, *names))

    async def _report(self, subject: str, writing: Awaitable[None]) -> None:
        try:
            async with asyncio.timeout(REPORT_SECONDS):
                await writing
        except (Refused, Unavailable, TimeoutError) as error:  # a count is no reason to give up paid work
            logger.warning("%s was not reported to job %s: %r", subject, self.task.job_id, error)

    async def _open_checkout(
        self,
        sandbox: Sandbox,
        tree: SnapshotTree,
        prepared: Prepared | None,
        snapshot: int,
        draft: StoredResult | None,
    ) -> tuple[Checkout, Mapping[str, str]]:
        """Put the files into the sandbox. Also return the files in which the draft conflicts, and why."""
        task = self.task
        checkouts = self.tools.checkouts
        is_strong = task.terms.consistency is Consistency.STRONG
        overlay = await mount_snapshot(sandbox, tree, prepared, needs_all_reads=is_strong)
        git = SandboxedGit(sandbox)
        conflicts: Mapping[str, str] = {}
        outdated = prepared.outdated if prepared else ()
        if draft is None:
            checkout = await checkouts.open(
                task.workspace, sandbox.checkout, snapshot, overlay, git, outdated
            )
        else:
            checkout, conflicts = await checkouts.reopen(
                sandbox.checkout,
                draft,
                snapshot,
                overlay,
                git,
                merges_by_all_rules(task),
                outdated,
                may_follow_moves(task.terms),
            )
        checkout.secrets = SharedSecrets(tree, sandbox.toolchains.shared_files)
        if prepared is not None:
            await checkout.install(prepared, sandbox)
        return checkout, conflicts

    async def _lend_personal_files(
        self, stack: AsyncExitStack, sandbox: Sandbox, checkout: Checkout
    ) -> PersonalCopies | None:
        """Read the user's setup, and put its project files into the checkout."""
        shared = sandbox.toolchains.variables
        copies = await asyncio.to_thread(self.tools.user.read, self._program(), checkout.tree.clone, shared)
        if copies and (files := copies.below(CHECKOUT)):
            lent = await sandbox.in_thread(lend_files, checkout, files)
            stack.callback(lambda: self.warnings.extend(dropped_edits(checkout, lent)))
        return copies

    async def _open_memory(
        self, copies: PersonalCopies, sandbox: Sandbox, checkout: Checkout
    ) -> AgentMemory | None:
        """Return an author's memory. A ticket's agent has none: anybody may have written its issue."""
        jobs = self.tools.jobs if copies.memory and kind_of(self.task.work).takes_messages else None
        job = await read_own_job(jobs, self.task) if jobs else None
        if not (copies.memory and job and job.spec and job.spec.issue is None):
            copies.make_memory_a_rule()
            return None
        folder = str(copies.memory.relative_to(HOME))
        given = copies.below(copies.memory)
        return AgentMemory(sandbox.home, folder, given, checkout.secrets, self.warnings.append)

    async def _open_proxy(self, stack: AsyncExitStack, program: AgentProgram) -> tuple[Path, AgentCalls]:
        """Serve the agent's model calls until `stack` closes. Return the proxy's socket, and those calls."""
        task = self.task
        socket = await make_socket_path(stack)
        report = partial(self.tools.writer.report_delay, task)
        can_resume = kind_of(task.work).takes_messages and program.can_resume
        proxy = self.tools.proxy.open(
            Origin.of(task),
            socket,
            task.deadline_seconds,
            report,
            has_internet=program.has_internet,
            can_resume=can_resume,
        )
        calls = await stack.enter_async_context(proxy)
        calls.expired_caches.report = self._report_expired_cache
        calls.first_request = FirstRequest(task.choice.effort, self._report_model)
        return socket, calls

    async def _wait_until_tried(self, tree: SnapshotTree) -> Checked | None:
        """Hold the agent for a while, unless an earlier preflight has seen the job's commands start.

        Returns that preflight. If the install fails, the agent waits for the verdict however long it takes.
        """
        jobs = self.tools.jobs
        if jobs is None or not self.task.awaits_preflight:
            return None
        job = await read_own_job(jobs, self.task)
        if job is None or job.spec is None or is_cleared(job):
            return None
        commands = self.commands.with_setup(check=job.spec.check, check_report=job.spec.check_report)
        install = partial(commands.prepare, tree)
        try:  # if each agent repeated a failing install, the preflight might be the last to get its turn
            await self.tools.preparations.failed_installs.attempt(self.task.job_id, install)
        except AgentError:
            await wait_for_verdict(jobs, self.task, math.inf)
        earlier = await asyncio.to_thread(lambda: times_of(commands, tree).read_preflight())
        if earlier is not None and earlier.executed:
            return earlier
        await wait_for_verdict(jobs, self.task, UNSEEN_SECONDS)
        return None

    async def _briefing(self, tree: SnapshotTree, sandbox: Sandbox, earlier: Checked | None) -> Briefing:
        tools = self.tools
        task = self.task
        network = Network.REGISTRIES if sandbox.policy.agent_downloads else Network.NONE
        if self._program().has_internet or not sandbox.is_isolated:
            network = Network.INTERNET
        view = await tools.workspaces.view(task.workspace)
        jobs = await read_jobs(tools.jobs, tools.activities, task) if tools.jobs else []
        base = view.base if view else None
        briefing = briefing_of(task, base, jobs, tree.project_files, network)
        if earlier is not None:
            briefing = with_findings(briefing, task, jobs, earlier)
        with Directory(sandbox.home) as home:
            has_prepared_browsers = home.blocking_path(PLAYWRIGHT_FOLDER) == PLAYWRIGHT_FOLDER
        briefing = msgspec.structs.replace(
            briefing,
            prepare_failure=tools.redact(self._prepare_failure),
            earlier_failure=tools.redact(briefing.earlier_failure),
            chromium=sandbox.toolchains.chromium,
            has_playwright_browsers=has_prepared_browsers or bool(sandbox.toolchains.playwright_browsers),
        )
        return await tools.activities.first_briefing(task, briefing)

    def _program(self) -> AgentProgram:
        """Return the role's program, with the model and the web access that the job has chosen."""
        task = self.task
        program = self.tools.program
        if task.internet:
            if self.tools.online_program is None:
                raise AgentError(str(internet_refusal(task.role)))
            program = self.tools.online_program
        if model := task.models.get(task.role):
            program = replace(program, model=replace(program.model, model=model))
        if task.choice.effort and not program.preset.takes_effort:  # this worker may have its own roles file
            raise AgentError(f'{program.preset.title} has no effort setting. Retry with --effort ""')
        if program.preset.needs_model and not program.model.model:
            remedy = f"Add --model NAME, or set model under [roles.{task.role}] in the worker's roles file"
            raise AgentError(f"{program.preset.title} needs a model. {remedy}")
        return program

    async def _inbox(self, sandbox: Sandbox) -> Inbox:
        jobs = self.tools.jobs
        task = self.task
        files = AttachedFiles(self.tools.records, sandbox, self.warnings.append)
        await files.install(task.all_attachments)
        if jobs is None or not kind_of(task.work).takes_messages:
            return Inbox(task.messages, files=files)
        return Inbox(task.messages, partial(jobs.messages, task.job_id, task.task_id), files=files)

    def _install_notes(self, sandbox: Sandbox) -> NoteCommand | None:
        tools = self.tools
        task = self.task
        if not (task.plan and kind_of(task.work).takes_messages):
            return None

        async def read() -> Sequence[StepNote]:
            return (await tools.jobs.notes(task.job_id)).of_other_agents(task.goal_id) if tools.jobs else ()

        async def send(text: str) -> None:
            await tools.writer.report_note(task, clean_text(text, tools.redact))

        notes = NoteCommand(sandbox.home, task.notes, read, send)
        notes.install()
        return notes

    async def _start_transcript(self, stack: AsyncExitStack) -> Callable[[EntryKind, str], None]:
        """Return the function that adds a text to the transcript, which is stored until `stack` closes."""
        tools = self.tools
        task = self.task
        if tools.transcripts is None:
            return lambda kind, text: None
        store = partial(tools.transcripts.add_to_transcript, task.workspace, task.task_id)
        transcript = Transcript(store, task.round, tools.writer.now, tools.redact)
        await stack.enter_async_context(transcript.recording())
        return transcript.add

    async def _start_services(self, project: ProjectSandbox, has_edits: bool) -> None:
        """Start the job's services. A draft may have broken one, and then its agent has to repair it."""
        try:
            await project.start_services(self.task.services, self.task.directory)
        except ServiceFailed as failed:
            if not (has_edits or self._prepare_failure):
                suspect_worker(SERVICES_STEP, failed.cause)
                raise AgentError(f"no agent was started, because {failed.reason}", retryable=True) from failed
        else:
            note_success(SERVICES_STEP)

    async def _try_hooks(self, tree: SnapshotTree) -> None:
        """Try a job's hooks once, if the task could move. After the agent's turn, it would be too late."""
        task = self.task
        kind = kind_of(task.work)
        if not (task.hooks and (kind.is_authored or kind.extends_held)):
            return
        trial = (task.job_id, HOOKS_STEP)
        is_due = trial not in self.tools.tried_hooks and current_relocation().is_possible
        if is_due or has_failed_elsewhere(HOOKS_STEP):
            await job_hooks(task, self.commands).describe(tree)
            # If the trial has moved this task, the job's next task needs one too.
            self.tools.tried_hooks[trial] = None

    async def _try_program_guards(self, tree: SnapshotTree) -> None:
        """Refuse a task if a hook that guards its agent's commands can't start. The program would go on."""
        personal = self.tools.program.preset.personal
        trial = (self.task.job_id, self.task.role)
        if personal and personal.runs_committed_hooks and trial not in self.tools.tried_hooks:
            async for guard, problem in find_broken_guards(self.commands, tree):
                require_guard(guard, self.tools.user.environment, problem)
            self.tools.tried_hooks[trial] = None

    async def _prepare_or_relocate(self, tree: SnapshotTree) -> Prepared | None:
        try:
            prepared = await self._run_prepare(tree)
        except AgentError as error:
            commands = self.commands.with_setup(check="", check_report="")
            suspect_worker(PREPARE_STEP, error.reason, partial(passes_again, commands, tree, CHECK_SECONDS))
            # A user who skips the preflight may have a goal that supplies what is missing.
            job = await read_own_job(self.tools.jobs, self.task) if self.tools.jobs else None
            may_repair = job and job.spec and not (job.spec.preflight or job.purpose.is_update)
            if not (may_repair and isinstance(error, PrepareFailed)) or error.is_lasting_outage:
                raise
            self._prepare_failure = error.describe("It")
            return None
        note_success(PREPARE_STEP)
        return prepared

    async def _run_prepare(self, tree: SnapshotTree) -> Prepared | None:
        """Run `prepare` for an agent. If a landed change has broken it, the agent gets the base's result."""
        try:
            return await self.commands.prepare(tree)
        except AgentError as error:
            if error.retryable or tree.number == 0:
                raise
        self.commands.log.note("[the agent starts with the result of the base commit instead]")
        return await self.commands.prepare(await self.tools.checkouts.snapshots.read(self.task.workspace, 0))
