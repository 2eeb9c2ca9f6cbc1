"""A whole fleet on a broker and stores in memory: the engines, folds and workers as they are.

Only the ends are stubs: agents, git, the runner, and what can fail.
"""

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from random import Random
from typing import Any

import msgspec
from prometheus_client import CollectorRegistry

from codeconvoy.orchestrator.service.orchestrator import NAME as ORCHESTRATOR
from codeconvoy.orchestrator.service.orchestrator import Orchestrator
from codeconvoy.orchestrator.service.submissions import SUBMISSIONS, Submissions
from codeconvoy.schemas import ids
from codeconvoy.schemas.job.state import GIT_ROLE, MERGE_ROLE, RUNNER_ROLE
from codeconvoy.schemas.job_facts import CancelRequested, JobFact, JobFinished
from codeconvoy.schemas.roles import Role, RoleKind
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.consumers.detector.answers import DETECTOR
from codeconvoy.workers.consumers.detector.conflict_detector import Detector
from codeconvoy.workers.consumers.git_worker.workspace_access import WorkspaceAccess
from codeconvoy.workers.consumers.job_projector import JOBS, JobProjector
from codeconvoy.workers.consumers.merge_worker.executor import MergeTasks
from codeconvoy.workers.consumers.projector import (
    RESULTS,
    WORKSPACES,
    ResultIndex,
    WorkspaceProjector,
)
from codeconvoy.workers.llm.wasted_calls import MovedCalls
from codeconvoy.workers.roles.handlers import Handlers
from codeconvoy.workers.roles.worker_settings import WorkerSettings
from codeconvoy.workers.runtime.bus.protocol import Outgoing, Reader, TopicPartition
from codeconvoy.workers.runtime.engine.fold_consumer import FoldConsumer, FoldLimits
from codeconvoy.workers.runtime.engine.handler import Handler, PoolLimits
from codeconvoy.workers.runtime.projection.contents import Contents
from codeconvoy.workers.runtime.projection.record_reader import RecordReader
from codeconvoy.workers.runtime.projection.stored_fields import StoredFields
from codeconvoy.workers.tasks.agent_work.context_agent import ContextAgent
from codeconvoy.workers.tasks.agent_work.contexts import ContextReader
from codeconvoy.workers.tasks.agent_work.executor import AgentTasks
from codeconvoy.workers.tasks.held_proposals import HeldProposals
from codeconvoy.workers.tasks.task_handler import Executor
from tests.simulation.change_feed import SimChangeFeed
from tests.simulation.loop import SimulationLoop
from tests.simulation.plans import Plan
from tests.simulation.process import SimProcess
from tests.simulation.readers import Shown, SimBlobs, SimWorkspaces
from tests.simulation.stubs import Branch, StubAgent, StubGit, StubRunner
from tests.simulation.world import CODEC, Engine, Engines, SimulatedWorld
from tests.support.worlds.offline_fleet import OfflineFleet

PROJECTOR = "projector"
NO_CACHE = Path("no mirrors")


class SimulatedFleet(SimulatedWorld):
    """The whole fleet, and the jobs that are its work."""

    loses_outputs = True
    min_look_ahead = 2

    def __init__(self, plan: Plan, loop: SimulationLoop, engines: Engines) -> None:
        topics = Topics("sim", plan.partitions)
        folds = {
            WORKSPACES: topics.proposals,
            RESULTS: topics.results,
            JOBS: topics.jobs,
            DETECTOR: topics.proposals,
            SUBMISSIONS: topics.submissions,
            ORCHESTRATOR: topics.jobs,
        }
        super().__init__("fleet", plan.seed, loop, engines, topics, plan.storm, folds)
        self.plan = plan
        self.branch = Branch()
        self.shown = Shown()
        self.blobs = {
            ids.blob_id(content): content for files in plan.repository.values() for content in files.values()
        }
        self._cached: dict[str, bytes] = {}
        kinds = dict.fromkeys(plan.editors, RoleKind.EDIT)
        kinds |= dict.fromkeys(plan.reviewers, RoleKind.REVIEW) | {"tester": RoleKind.TEST}
        kinds |= {"merger": RoleKind.MERGE} if plan.merging else {}
        self.roles = {name: Role(name, kind, "a stub", "stub") for name, kind in kinds.items()}
        self._feed = SimChangeFeed(Random(f"moves {plan.seed}"), loop)
        self._moved = MovedCalls(CollectorRegistry())
        self._watch = JobWatch(self)

    def folding(self) -> dict[str, FoldConsumer[Any]]:
        """What is folded, by name."""
        topics = self.topics
        consumers: list[FoldConsumer[Any]] = [
            WorkspaceProjector(CODEC, topics),
            ResultIndex(CODEC, topics),
            JobProjector(CODEC, topics),
            Detector(CODEC, topics),
            Submissions(CODEC, topics, self.roles),
            Orchestrator(CODEC, topics),
        ]
        return {consumer.name: consumer for consumer in consumers}

    async def start(self) -> None:
        """See `SimulatedWorld`."""
        names = (*self.roles, GIT_ROLE, MERGE_ROLE, RUNNER_ROLE)
        settings = {item.name: item.config for item in self.topics.settings(names)}
        await self.bus.create_topics(settings, self.topics.partitions)
        for kind in (ORCHESTRATOR, PROJECTOR, DETECTOR, *names):
            for _ in range(2 if self.plan.twins else 1):
                self.add(kind)

    async def work(self) -> None:
        """Submit the jobs, some of them twice, and a record that is none; cancel some."""
        jobs = self.topics.jobs
        submissions = self.topics.submissions
        records = [(0.0, Outgoing(submissions, "no-job", b"{"))]
        for job in self.plan.jobs:
            submission = Outgoing(submissions, job.key, msgspec.json.encode(job.spec))
            records.append((job.at, submission))
            if job.again_at is not None:
                records.append((job.again_at, submission))
            if job.cancel_at is not None:
                records.append((job.at + job.cancel_at, Outgoing(jobs, job.job_id, _cancelled(job.job_id))))
        producer = self.bus.producer("client")
        for at, record in sorted(records, key=lambda one: one[0]):
            await asyncio.sleep(max(0.0, at - self.loop.time()))
            await self.write(producer, [record])

    def is_done(self) -> bool:
        """Every job has ended."""
        return len(self._watch.look()) >= len(self.plan.jobs)

    def ends(self) -> Sequence[str]:
        """The jobs' ends."""
        return [str(self._watch.found[job_id].status) for job_id in sorted(self._watch.look())]

    # Its processes --------------------------------------------------------------------------------

    def makers(self, process: SimProcess) -> list[Callable[[], Engine]]:
        """See `SimulatedWorld`."""
        names = {
            ORCHESTRATOR: (SUBMISSIONS, ORCHESTRATOR),
            PROJECTOR: (WORKSPACES, RESULTS, JOBS),
            DETECTOR: (DETECTOR,),
        }.get(process.kind)
        if names is None:
            return [partial(self._pool, process)]
        return [partial(self._fold, process, self.folding()[name]) for name in names]

    def _fold(self, process: SimProcess, consumer: FoldConsumer[Any]) -> Engine:
        random = self.random
        limits = FoldLimits(
            batch=random.choice((1, 5, 500)), states=random.choice((1, 3, 4000)), poll_seconds=5.0
        )
        observer = self._feed.channel(process) if consumer.name == WORKSPACES else None
        return self.fold(process, consumer, limits, observer)

    def _pool(self, process: SimProcess) -> Engine:
        limits = PoolLimits(
            slots=self.random.choice((1, 4)),
            look_ahead=self.random.choice((self.min_look_ahead, 400)),
            poll_seconds=0.5,
            idle_poll_seconds=5.0,
            drain_seconds=self.random.choice((0.5, 5.0)),
            deaths=1_000,
        )
        return self.pool(process, self._handler(process), limits)

    def _handler(self, process: SimProcess) -> Handler:
        def workspaces(reader: Reader) -> SimWorkspaces:
            log = RecordReader(reader, CODEC, self.topics)
            contents = Contents(log, SimBlobs(process, self._cached, self.random))
            fields = StoredFields(process.store(self.stores[WORKSPACES]))
            return SimWorkspaces(fields, contents, self.topics.partitions, self.shown, self.blobs)

        fleet = OfflineFleet(
            bus=process.bus,
            codec=CODEC,
            topics=self.topics,
            settings=WorkerSettings(cache=NO_CACHE),
            now=self.now,
            store_of=lambda name: process.store(self.stores[name]),
            workspaces_on=workspaces,
        )
        handlers = Handlers(fleet, process.instance, self._feed.of(process))
        return handlers.for_executor(self._executor(process, handlers))

    def _executor(self, process: SimProcess, handlers: Handlers) -> Executor:
        match process.kind:
            case "git":
                access = WorkspaceAccess(handlers.workspaces, handlers.writer, NO_CACHE)
                return StubGit(access, self.plan.repository, self.branch)
            case "merge":
                return MergeTasks(handlers.files, handlers.records)
            case "runner":
                return StubRunner(handlers.workspaces, self.random)
        role = self.roles[process.kind]
        agent = StubAgent(role.kind, role.name, self.random, self.plan.moods)
        if role.kind is RoleKind.MERGE:
            return MergeTasks(handlers.files, handlers.records, agent)
        contexts = ContextReader(handlers.files, handlers.records)
        worker = ContextAgent(agent, contexts, self._moved, process.instance, handlers.writer.waiters)
        return AgentTasks(worker, HeldProposals(handlers.files, handlers.records), role.lens)


def _cancelled(job_id: str) -> bytes:
    """The fact that somebody cancels a job."""
    fact = JobFact(
        fact_id=ids.derived("cancel", job_id),
        job_id=job_id,
        timestamp=0,
        source="client",
        payload=CancelRequested(requested_by="somebody"),
    )
    return CODEC.encode(fact)


class JobWatch:
    """Looks for the ends of jobs on the jobs log, and never twice at the same record."""

    def __init__(self, fleet: SimulatedFleet) -> None:
        self._broker = fleet.broker
        self._topic = fleet.topics.jobs
        self._seen: dict[TopicPartition, int] = {}
        self.found: dict[str, JobFinished] = {}
        """By job."""

    def look(self) -> dict[str, JobFinished]:
        """All ends so far."""
        for number in range(self._broker.topics.get(self._topic, 0)):
            at = TopicPartition(self._topic, number)
            log = self._broker.logs[at]
            end = len(log.entries)
            for entry in log.entries[self._seen.get(at, 0) : end]:
                if entry.record is None:
                    continue
                fact = CODEC.decode(entry.record.value, JobFact)
                if isinstance(fact.payload, JobFinished):
                    self.found.setdefault(fact.job_id, fact.payload)
            self._seen[at] = end
        return self.found
