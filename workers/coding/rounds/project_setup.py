"""Finds settings that install and test a project: earlier ones, the detected ones, or else an agent's."""

import asyncio
import dataclasses
import math
from contextlib import suppress

from codeconvoy.schemas.errors import AgentError, BadInput, Outage, UnreadableFinder
from codeconvoy.schemas.events import Usage
from codeconvoy.schemas.parts.campaign_records import Finder
from codeconvoy.schemas.parts.project_setup import ProjectSettings, ProjectSetup, SetupRequest
from codeconvoy.schemas.proposals import Proposed
from codeconvoy.schemas.results import Planned
from codeconvoy.schemas.tasks import PlanWork
from codeconvoy.schemas.text.file_limits import MAX_SETTINGS_BYTES
from codeconvoy.workers.agents.contract import Plan
from codeconvoy.workers.campaigns.runner import Finders
from codeconvoy.workers.checks.preflight.settings_trial import (
    TRIAL_SECONDS,
    TrialVerdict,
    as_measured,
    try_settings,
)
from codeconvoy.workers.coding.rounds.agent_setup import AgentRuns
from codeconvoy.workers.coding.turns.activities import Activity
from codeconvoy.workers.coding.turns.agent_run import AgentRun
from codeconvoy.workers.coding.turns.failures import Objection
from codeconvoy.workers.coding.wording.first_message import paragraphs
from codeconvoy.workers.coding.wording.settings_format import (
    LOG_FILE,
    MAX_TRIALS,
    SETTINGS_FILE,
    TrialNotes,
    attempt_message,
    parse_comments,
    parse_settings,
    refusal_message,
    settings_message,
)
from codeconvoy.workers.ecosystems.repository import UNKNOWN_COMMANDS, detect_layout
from codeconvoy.workers.job_projection.job_search import earlier_setup
from codeconvoy.workers.machine.operating_system import advise_installing
from codeconvoy.workers.sandbox.directory import Directory
from codeconvoy.workers.snapshots.snapshots import SnapshotTree
from codeconvoy.workers.tasks.agent_work.proposals import proposal_of
from codeconvoy.workers.tasks.run_while import run_while

_DETECTION = "Automatic detection"
_OUTAGE_PAUSE_SECONDS = 15.0


async def set_up(work: PlanWork, runs: AgentRuns) -> Proposed:
    """Find a `prepare` and a check that work for the project, and return them in a proposal.

    The settings have passed a trial run. The proposal has none if the job's finder `search` lists no problem.
    """
    assert work.setup is not None, "the job asks for settings"
    task = runs.task
    newest = await runs.tools.workspaces.snapshot(task.workspace, (), task.after)
    tree = await runs.tools.checkouts.snapshots.read(task.workspace, newest.number)
    setup = None
    usage = None
    if not (work.search and await _lists_nothing(work.search, runs, tree)):
        setup, usage = await _SettingsSearch(runs, tree).find(work.setup, work.setup_key)
    result = Planned(tasks=(), setup=setup)
    return proposal_of(task, Plan((), usage), result, runs.tools.agent_id, tree.number)


async def _lists_nothing(search: Finder, runs: AgentRuns, tree: SnapshotTree) -> bool:
    finders = Finders(runs.tools.preparations)
    with suppress(UnreadableFinder):  # the job that has the settings will report it
        census = await finders.count(search, tree, TRIAL_SECONDS, runs.commands.log)
        return not (census.problems or census.is_partial)
    return False


class _SettingsSearch:
    """Tries settings for a project until some pass: earlier or detected ones first, and then an agent's."""

    def __init__(self, runs: AgentRuns, tree: SnapshotTree) -> None:
        self._runs = runs
        self._tools = runs.tools
        self._task = runs.task
        self._tree = tree
        self._log = runs.commands.log
        self._trials = 0

    async def find(self, request: SetupRequest, key: str) -> tuple[ProjectSetup, Usage | None]:
        attempts = []
        if request.shortfall:
            attempts.append(attempt_message(_DETECTION, request.detected, request.shortfall))
        if request.replaced and request.replaced not in (request.detected, ProjectSettings()):
            attempts.append(
                attempt_message("The user's file", request.replaced, "the user wants a better one")
            )
        projects = await asyncio.to_thread(_projects_in, self._tree, self._task.directory)
        if found := await self._candidate(request, key):
            origin, candidate = found
            verdict = await self._try(candidate.settings)
            fault = verdict.fault or _why_outgrown(candidate, projects)
            if not fault:
                return as_measured(candidate, verdict.checked), None
            if candidate.broken_file and request.replaced is None:
                _refuse_broken_base(verdict)
            attempts.append(attempt_message(origin, candidate.settings, paragraphs(fault, verdict.output)))
        async with self._runs.open(snapshot=self._tree.number) as run:
            message = settings_message(self._task, run.briefing, attempts)
            setup: ProjectSetup = await run.complete(message, lambda _: self._judge(run, projects))
            return setup, run.usage

    async def _candidate(self, request: SetupRequest, key: str) -> tuple[str, ProjectSetup] | None:
        """Return settings that cost nothing, and their origin. Detection never replaces an agent's."""
        jobs = self._tools.jobs
        earlier = await earlier_setup(jobs, key, request.replaced) if jobs else None
        if earlier and earlier.settings != request.replaced:
            return "An earlier agent", earlier
        if not request.shortfall:
            return _DETECTION, ProjectSetup(settings=request.detected)
        return None

    async def _judge(self, run: AgentRun, projects: tuple[str, ...]) -> ProjectSetup | Objection:
        self._trials += 1
        self._log.turn += 1
        with Directory(run.sandbox.home) as home:
            content = home.read(SETTINGS_FILE, MAX_SETTINGS_BYTES + 1)
        if secret := run.checkout.secrets.why_refused(SETTINGS_FILE, content or b""):
            return await self._refuse(secret)
        try:
            settings, notes = parse_settings(content, self._task.directory)
            if not (settings.check and notes.bug):
                raise AgentError(_why_impossible(notes))
            broken = notes.bug.plant(self._tree, self._task.directory)
        except BadInput as error:
            return await self._refuse(str(error))
        log_start = len(self._log.content())
        verdict = await self._try_through_outage(settings, broken)
        if verdict.is_lasting_outage:
            raise AgentError(f"{verdict.fault}\nRemedy: Try again once that server answers")
        if verdict.fault:
            run.write_to_home(LOG_FILE, self._log.content()[log_start:].decode(errors="replace"))
            return await self._refuse(verdict.fault, verdict.output)
        setup = ProjectSetup(
            settings=settings,
            broken_file=notes.bug.file,
            not_covered=tuple(map(self._tools.redact, notes.not_covered)),
            missing_programs=tuple(map(self._tools.redact, notes.missing_programs)),
            projects=projects,
            comments=parse_comments(content or b"", self._tools.redact),
        )
        return as_measured(setup, verdict.checked)

    async def _refuse(self, fault: str, output: str = "") -> Objection:
        """Send the agent back. The trials are counted here, since a new round would lose its conversation."""
        cause = fault.partition("\n")[0]
        if self._trials == MAX_TRIALS:
            raise AgentError(f"no settings have passed in {MAX_TRIALS} trials. The last one: {cause}")
        reason = f"a trial has failed: {self._tools.redact(cause)}"
        await self._tools.writer.report_delay(self._task, reason)
        return Objection(cause, refusal_message(fault, output), is_fault=False, check_cause=cause)

    async def _try_through_outage(self, settings: ProjectSettings, broken: SnapshotTree) -> TrialVerdict:
        """Wait here until `judge_download` ends the wait, since a paused task would lose its conversation."""
        while True:
            try:
                return await self._try(settings, broken)
            except Outage as outage:
                await self._tools.writer.report_delay(self._task, self._tools.redact(str(outage)))
                await asyncio.sleep(_OUTAGE_PAUSE_SECONDS)

    async def _try(self, settings: ProjectSettings, broken: SnapshotTree | None = None) -> TrialVerdict:
        """Run a trial, and keep showing its commands, since an activity expires."""
        trust = dataclasses.replace(self._runs.commands.trust, is_command_new=broken is not None)
        commands = dataclasses.replace(self._runs.commands, trust=trust)
        subject = f"trial {self._trials} of {MAX_TRIALS}" if self._trials else "trying known settings"

        async def show_activity() -> bool:
            step = ": ".join(filter(None, (subject, ", ".join(commands.running.labels))))
            await self._tools.activities.write(self._task.task_id, Activity(step=step))
            return True

        await show_activity()
        verdict = await run_while(
            show_activity, try_settings(commands, settings, self._tree, broken), math.inf
        )
        assert verdict is not None, "the trial is always wanted"
        return verdict


def _projects_in(tree: SnapshotTree, directory: str) -> tuple[str, ...]:
    """Return the names of a folder's projects that may have tests."""
    try:
        layout = detect_layout(tree.project_files.inside(directory))
    except BadInput:
        return ()
    tested = (str(project) for project in layout.projects if project.kind.check)
    return (*tested, *layout.left_out.get(UNKNOWN_COMMANDS, ()))


def _why_outgrown(setup: ProjectSetup, projects: tuple[str, ...]) -> str:
    new = [name for name in projects if name not in setup.projects]
    if setup.broken_file and new:
        return f"they still pass, but were written before these projects were added: {', '.join(new)}"
    return ""


def _refuse_broken_base(verdict: TrialVerdict) -> None:
    """Stop if proven settings fail in a download or in a few tests. An agent would avoid those for good."""
    checked = verdict.checked
    if verdict.may_be_outage:
        cause = verdict.fault
        remedy = "Repair the dependencies or wait for the package index"
    elif checked.counts and 0 < checked.counts.failed <= checked.counts.passed:
        cause = checked.cause
        remedy = "Repair the tests"
    else:
        return
    raise AgentError(
        f"settings that have passed before now fail: {cause}\n"
        f"Remedy: {remedy}, and try again. For other settings, run "
        "`convoy init --force --agent-setup` in the project, and commit the file"
    )


def _why_impossible(notes: TrialNotes) -> str:
    lines = ["the agent has found no test that can run here", *notes.not_covered]
    if notes.missing_programs:
        lines[0] += f", since the machine lacks {', '.join(notes.missing_programs)}"
        remedy = advise_installing(
            "Install what is missing, or add it to CONVOY_SANDBOX_PATHS, and try again"
        )
        lines.append(f"Remedy: {remedy}")
    return "\n".join(lines)
