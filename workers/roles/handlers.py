"""Builds the handler of a worker: the executor of its role, inside the `TaskHandler` that all roles share."""

import os
from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple, Protocol

from redis.asyncio import Redis

from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.job.state import GIT_ROLE, MERGE_ROLE, RUNNER_ROLE
from codeconvoy.schemas.roles import CODING_AGENT, Role, RoleKind
from codeconvoy.workers.agents.model.default_prompts import DEFAULT_PROMPTS
from codeconvoy.workers.agents.model.repo_map.mapper import Mapper, RedisMaps
from codeconvoy.workers.campaigns.runner import Finders
from codeconvoy.workers.checkouts.checkouts import Checkouts
from codeconvoy.workers.checks.runs.cores import Cores
from codeconvoy.workers.checks.runs.install_outages import InstallOutages
from codeconvoy.workers.checks.runs.preparation import Preparations
from codeconvoy.workers.coding.programs.program import may_grant_internet, with_internet
from codeconvoy.workers.coding.programs.user_setup import UserSetup
from codeconvoy.workers.coding.rounds.agent import CodingAgent
from codeconvoy.workers.coding.rounds.agent_setup import Tools
from codeconvoy.workers.coding.turns.activities import RedisActivities
from codeconvoy.workers.consumers.gate.checker import SandboxChecker
from codeconvoy.workers.consumers.gate.gate import Gate
from codeconvoy.workers.consumers.gate.quotas import QuotaRule
from codeconvoy.workers.consumers.gate.recorded_checks import RecordedChecks
from codeconvoy.workers.consumers.git_worker.early_commits import EarlyCommits
from codeconvoy.workers.consumers.git_worker.executor import GitTasks
from codeconvoy.workers.consumers.git_worker.publish_pull_request import Describe
from codeconvoy.workers.consumers.git_worker.workspace_access import WorkspaceAccess
from codeconvoy.workers.consumers.merge_worker.executor import MergeTasks
from codeconvoy.workers.consumers.runner.executor import RunnerTasks
from codeconvoy.workers.consumers.runner.pieces.board import RunnerBoard
from codeconvoy.workers.consumers.runner.pieces.messages import PieceRecords
from codeconvoy.workers.consumers.runner.pieces.sending import PieceSender
from codeconvoy.workers.consumers.runner.pieces.taking import PieceTaker
from codeconvoy.workers.consumers.runner.retests import Retests
from codeconvoy.workers.consumers.runner.sandbox_tasks import SandboxTasks
from codeconvoy.workers.credentials.redact import Redact
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.job_projection.protocol import Jobs
from codeconvoy.workers.llm.prompt_store import RedisPrompts
from codeconvoy.workers.llm.provider import Credentials
from codeconvoy.workers.llm.proxy.model_proxy import ModelProxy
from codeconvoy.workers.llm.proxy.pause import Pause
from codeconvoy.workers.llm.safeguards.chain import Chain
from codeconvoy.workers.llm.safeguards.recorded_replies import TTL_SECONDS
from codeconvoy.workers.roles.factory import agent_access, coding_agent, make_agent, map_tokens
from codeconvoy.workers.roles.sandboxes import FindPolicy, policy_of, preparations_of
from codeconvoy.workers.roles.worker_settings import WorkerSettings
from codeconvoy.workers.runtime.bus.protocol import Bus, Reader
from codeconvoy.workers.runtime.bus.tracing import Tracing
from codeconvoy.workers.runtime.projection.change_feed import ChangeWaiters
from codeconvoy.workers.runtime.projection.protocol import Records, Workspaces
from codeconvoy.workers.runtime.store.worker_slots import WorkerSlots
from codeconvoy.workers.snapshots.snapshots import Snapshots
from codeconvoy.workers.tasks.agent_work.context_agent import ContextAgent
from codeconvoy.workers.tasks.agent_work.contexts import ContextReader
from codeconvoy.workers.tasks.agent_work.executor import AgentTasks
from codeconvoy.workers.tasks.command_outputs import CommandOutputs
from codeconvoy.workers.tasks.held_proposals import HeldProposals
from codeconvoy.workers.tasks.outage_limit import OutageLimit
from codeconvoy.workers.tasks.proposal_writer import ProposalWriter
from codeconvoy.workers.tasks.task_handler import Executor, TaskHandler


class WorkerFleet(Protocol):
    """What a worker needs of a connected fleet: its settings, Kafka and Redis clients, and readers."""

    @property
    def settings(self) -> WorkerSettings: ...
    @property
    def bus(self) -> Bus: ...
    @property
    def codec(self) -> Codec: ...
    @property
    def redis(self) -> Redis: ...
    @property
    def redis_prefix(self) -> str: ...
    @property
    def credentials(self) -> Credentials: ...
    @property
    def redact(self) -> Redact: ...
    @property
    def tracing(self) -> Tracing: ...

    def jobs(self) -> Jobs: ...
    def workspaces(self, reader: Reader) -> Workspaces: ...
    def records(self, reader: Reader) -> Records: ...
    def files(self, workspaces: Workspaces) -> FileReader: ...
    def writer(self, source: str, workspaces: Workspaces, waiters: ChangeWaiters) -> ProposalWriter: ...
    def kept_prompts(self) -> RedisPrompts | None: ...


class RunnerPool(NamedTuple):
    """What a runner needs to share pieces of checks with the rest of its pool, and to report metrics."""

    board: RunnerBoard
    is_well: Callable[[], bool]
    follow_load: Callable[[Cores, Callable[[], int], Callable[[], float]], None]
    """See `RunnerMetrics.follow`."""
    report_seconds: Callable[[float], None]
    """Receives the duration of each piece that the runner has run for another."""


@dataclass(eq=False, repr=False)
class Handlers:
    """Builds the handler of one worker. The handler closes the reader and the producer that this opens."""

    fleet: WorkerFleet
    agent_id: str
    """Names the process in the logs: its role and instance."""
    waiters: ChangeWaiters
    is_broker_down: Callable[[], bool] = lambda: False
    find_policy: FindPolicy = policy_of

    def __post_init__(self) -> None:
        self._reader = self.fleet.bus.reader()
        self.workspaces = self.fleet.workspaces(self._reader)
        self.records = self.fleet.records(self._reader)
        self.files = self.fleet.files(self.workspaces)
        self.writer = self.fleet.writer(self.agent_id, self.workspaces, self.waiters)

    def for_service(self, role: str, describe: Describe, pool: RunnerPool | None = None) -> TaskHandler:
        """Build the handler for a built-in role without an agent: git, merge or runner.

        Call this in a running event loop.
        """
        if role == GIT_ROLE:
            return self.for_executor(self._git_tasks(describe))
        if role == MERGE_ROLE:
            return self.for_executor(MergeTasks(self.files, self.records))
        assert role == RUNNER_ROLE, role
        return self.for_executor(self._runner_tasks(pool))

    def for_agent(self, role: Role, chain: Chain, pause: Pause | None = None) -> TaskHandler:
        """Build the handler of a role with an agent.

        Raises:
            BadInput: the role can't be done as it is declared.
        """
        if role.provider == CODING_AGENT:
            return self.for_executor(self._coding_agent_tasks(role, chain, pause))
        return self.for_executor(self._agent_tasks(role, chain))

    def for_executor(self, executor: Executor) -> TaskHandler:
        fleet = self.fleet
        return TaskHandler(
            OutageLimit(executor, fleet.jobs()),
            codec=fleet.codec,
            workspaces=self.workspaces,
            records=self.records,
            writer=self.writer,
            redact=fleet.redact,
            tracing=fleet.tracing,
            reader=self._reader,
            folders=fleet.settings.folders,
            is_broker_down=self.is_broker_down,
            cache=fleet.settings.cache,
        )

    def _access(self) -> WorkspaceAccess:
        fleet = self.fleet
        settings = self.fleet.settings
        return WorkspaceAccess(
            self.workspaces,
            self.writer,
            settings.cache,
            fleet.tracing,
            settings.identity,
            fleet.jobs(),
            settings.bounds.places,
        )

    def _git_tasks(self, describe: Describe) -> Executor:
        access = self._access()
        return GitTasks(
            access, access.jobs, os.environ, describe, EarlyCommits(access, self.records), self.records
        )

    def _runner_tasks(self, pool: RunnerPool | None) -> Executor:
        redact = self.fleet.redact
        settings = self.fleet.settings
        outputs = CommandOutputs(self.writer, redact, self.records)
        snapshots = Snapshots(self.files)
        preparations = preparations_of(
            settings, InstallOutages(snapshots, self.fleet.jobs()), self.find_policy
        )
        sender, taker = self._share_pieces(pool, preparations, snapshots) if pool else (None, None)
        finders = Finders(preparations)
        sandboxed = SandboxTasks(
            self.files,
            self.agent_id,
            preparations,
            finders,
            snapshots=snapshots,
            outputs=outputs,
            held=HeldProposals(self.files, self.records),
            sender=sender,
        )
        jobs = self.fleet.jobs()
        runners_for = sender.for_workspace if sender else None
        checker = SandboxChecker(snapshots, preparations, outputs, jobs, runners_for)
        checks = RecordedChecks(checker, self.writer, redact)
        quotas = QuotaRule(finders, snapshots, redact, outputs)
        are_checking = RedisActivities(self.fleet.redis, self.fleet.redis_prefix).are_checking
        gate = Gate(self.files, self.records, checks, snapshots, quotas, jobs, are_checking)
        commits = EarlyCommits(self._access(), self.records)
        retests = Retests(jobs, self.workspaces, self.files, preparations, self.writer, redact, sender)
        if pool:
            pool.follow_load(preparations.cores, gate.count_wanted, retests.measure_age)
        return RunnerTasks(gate, self.workspaces, sandboxed, commits, retests, taker)

    def _share_pieces(
        self, pool: RunnerPool, preparations: Preparations, snapshots: Snapshots
    ) -> tuple[PieceSender, PieceTaker]:
        records = PieceRecords(self.writer, self.records)
        taker = PieceTaker(
            board=pool.board,
            records=records,
            name=self.agent_id,
            preparations=preparations,
            snapshots=snapshots,
            workspaces=self.workspaces,
            files=self.files,
            redact=self.fleet.redact,
            is_well=pool.is_well,
            report_seconds=pool.report_seconds,
        )
        return PieceSender(pool.board, records, self.agent_id), taker

    def _agent_tasks(self, role: Role, chain: Chain) -> Executor:
        agent = make_agent(
            role,
            self.fleet.credentials,
            wrap=chain.around,
            count=chain.count,
            switched=chain.switched,
            measure=chain.metrics.count_left_out,
        )
        if role.kind is RoleKind.MERGE:
            return MergeTasks(self.files, self.records, agent)
        contexts = ContextReader(self.files, self.records)
        mapper = self._mapper(role)
        calls = chain.metrics.moved
        tracing = self.fleet.tracing
        worker = ContextAgent(
            agent, contexts, calls, self.agent_id, self.waiters, mapper, tracing, self.fleet.jobs()
        )
        return AgentTasks(worker, HeldProposals(self.files, self.records), role.lens)

    def _coding_agent_tasks(self, role: Role, chain: Chain, pause: Pause | None) -> Executor:
        fleet = self.fleet
        settings = self.fleet.settings
        program, _ = coding_agent(role, fleet.credentials)
        online_program = None
        if may_grant_internet(role, is_own_machine=settings.own_machine):
            online_program, _ = coding_agent(with_internet(role), fleet.credentials)
        access = agent_access(role, fleet.credentials)
        checkouts = Checkouts(self.files)
        proxy = ModelProxy(program.model, access, chain, has_internet=program.has_internet, pause=pause)
        # The defaults are for models without a checkout: they ask for unittest, and one file a task.
        instructions = "" if role.prompt in DEFAULT_PROMPTS.values() else role.prompt
        tools = Tools(
            program=program,
            online_program=online_program,
            instructions=instructions,
            workspaces=self.workspaces,
            records=self.records,
            checkouts=checkouts,
            preparations=preparations_of(
                settings, InstallOutages(checkouts.snapshots, fleet.jobs()), self.find_policy
            ),
            proxy=proxy,
            writer=self.writer,
            activities=RedisActivities(fleet.redis, fleet.redis_prefix, fleet.redact),
            agent_id=self.agent_id,
            redact=fleet.redact,
            user=UserSetup(os.environ, settings.own_machine),
            jobs=fleet.jobs(),
            slots=WorkerSlots(fleet.redis, fleet.redis_prefix),
            transcripts=fleet.kept_prompts(),
            folders=settings.folders,
        )
        return AgentTasks(CodingAgent(tools), tools.held, role.lens)

    def _mapper(self, role: Role) -> Mapper | None:
        if not (tokens := map_tokens(role)):
            return None
        # A map is kept as long as the replies to the prompts that hold it.
        fleet = self.fleet
        ttl = int(role.options.get("reply_ttl_seconds", TTL_SECONDS))
        return Mapper(fleet.jobs(), self.workspaces, RedisMaps(fleet.redis, fleet.redis_prefix, ttl), tokens)
