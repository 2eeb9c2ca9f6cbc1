"""The components of a fleet: orchestrator, projector and detector are folds, workers run a pool of tasks.

`access` lists what each of them reads and writes. Each is a consumer group of its own. They share nothing but
the bus, whether they run in one process or on many machines; Redis holds what each of them folded, and can be
lost.
"""

import asyncio
import logging
import math
import os
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property, partial
from typing import Any

from cachetools.func import ttl_cache
from prometheus_client import CollectorRegistry
from redis.exceptions import RedisError

from codeconvoy.orchestrator.fleet.announcing import announce
from codeconvoy.orchestrator.fleet.ceilings import FleetCeilings
from codeconvoy.orchestrator.fleet.fleet import PROJECTORS, Fleet
from codeconvoy.orchestrator.fleet.pools import publish_pools
from codeconvoy.orchestrator.fleet.reach import ReachChannel
from codeconvoy.orchestrator.hosting.processes.component_kinds import FOLDS, WORKER
from codeconvoy.orchestrator.hosting.processes.redis_metrics import RedisMetrics
from codeconvoy.orchestrator.job_file.loading import free_roles
from codeconvoy.orchestrator.service.ceiling_watch import CeilingMetrics, CeilingWatch
from codeconvoy.orchestrator.service.deleted_jobs import DeletedJobs
from codeconvoy.orchestrator.service.expected_intakes import ExpectedIntakes
from codeconvoy.orchestrator.service.job_metrics import JobMetrics
from codeconvoy.orchestrator.service.job_queue import JobQueue, QueueMetrics
from codeconvoy.orchestrator.service.open_jobs import OpenJobs
from codeconvoy.orchestrator.service.orchestrator import NAME as ORCHESTRATOR
from codeconvoy.orchestrator.service.orchestrator import Orchestrator
from codeconvoy.orchestrator.service.output_writer import OutputWriter
from codeconvoy.orchestrator.service.pull_metrics import PullMetrics
from codeconvoy.orchestrator.service.submission_metrics import SubmissionMetrics
from codeconvoy.orchestrator.service.submissions import Submissions
from codeconvoy.schemas.errors import BadInput, BusError, Unavailable
from codeconvoy.schemas.job.state import GIT_ROLE, MERGE_ROLE, RUNNER_ROLE, SERVICE_ROLES
from codeconvoy.schemas.queues import split_queue
from codeconvoy.schemas.roles import Role
from codeconvoy.workers.coding.programs.subscriptions import check_subscription
from codeconvoy.workers.consumers.detector.conflict_detector import Detector
from codeconvoy.workers.consumers.detector.gate_metrics import GateMetrics
from codeconvoy.workers.consumers.projector import (
    WORKSPACES,
    ChangePublisher,
)
from codeconvoy.workers.credentials.redact import Redact
from codeconvoy.workers.llm.metrics import ModelMetrics
from codeconvoy.workers.llm.proxy.pause import Pause
from codeconvoy.workers.llm.safeguards.budget_log import JobBudgetLog
from codeconvoy.workers.llm.safeguards.chain import Chain
from codeconvoy.workers.machine.disk_space import find_full_disk
from codeconvoy.workers.machine.program_digest import digest_folders
from codeconvoy.workers.roles.pools import pooled_roles
from codeconvoy.workers.roles.worker_settings import WorkerSettings
from codeconvoy.workers.runtime.engine.context import EngineContext
from codeconvoy.workers.runtime.engine.crash_counts import RedisAttempts
from codeconvoy.workers.runtime.engine.fold_consumer import FoldConsumer, Observer
from codeconvoy.workers.runtime.engine.fold_engine import FoldEngine
from codeconvoy.workers.runtime.engine.handler import Handler, PoolLimits
from codeconvoy.workers.runtime.engine.health import Health
from codeconvoy.workers.runtime.engine.leases import RedisLeases
from codeconvoy.workers.runtime.engine.loans import RedisLoans
from codeconvoy.workers.runtime.engine.metrics import EngineMetrics, Families
from codeconvoy.workers.runtime.engine.pool_engine import PoolEngine
from codeconvoy.workers.runtime.projection.change_feed import ChangeWaiters
from codeconvoy.workers.waiting.backoff import pause_after, sleep_unless
lazy from codeconvoy.orchestrator.upkeep.groups.admissions import Admissions
lazy from codeconvoy.orchestrator.upkeep.pull_requests.fleet_work import FleetPullWork
lazy from codeconvoy.orchestrator.upkeep.pull_requests.poller import PullPoller
lazy from codeconvoy.orchestrator.views.pull_requests.description import WorkspaceReport
lazy from codeconvoy.workers.consumers.runner.metrics import RunnerMetrics
lazy from codeconvoy.workers.consumers.runner.pieces.board import RedisRunnerBoard
lazy from codeconvoy.workers.roles.factory import check_role
lazy from codeconvoy.workers.roles.handlers import Handlers, RunnerPool
lazy from codeconvoy.workers.roles.sandboxes import FindPolicy, policy_of
lazy from codeconvoy.workers.roles.start_check import check_models
lazy from codeconvoy.workers.sandbox.toolchains.toolchains import program_folders

SERVICE_SLOTS: Mapping[str, int] = {GIT_ROLE: 4, MERGE_ROLE: 32, RUNNER_ROLE: 4}
"""Tasks of a service role in flight in one worker. Merges mostly wait for their answers."""
MAX_WIND_DOWN_SECONDS = 120.0
"""How long before the end of its grace period a worker begins to pause agents, at most."""
MAX_PAUSE_SECONDS = 30.0
"""How long a worker waits after its grace period for agents to come to their next model request."""
RESTART_SECONDS = (0.5, 10.0)
"""First and longest pause before an engine that lost its place is restarted."""
_TOOLCHAINS_SECONDS = 2.0
"""A worker that starts later searches again, since its program may have been installed meanwhile."""

type Engine = Callable[[asyncio.Event], Awaitable[None]]
"""Runs until the event is set."""
logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Component:
    """A part of a fleet: the orchestrator, the projector, the detector, or the worker of a role."""

    name: str
    stage: int
    """Lower stages drain first."""
    healths: Mapping[str, Health]
    """The health of each engine, by the name in its metrics."""
    start: Callable[[], Awaitable[Engine]]
    """Creates the component's engine. Raises BadInput if its role can't run as it is declared."""

    def problems(self) -> tuple[str, ...]:
        by_engine = {name: health.problems() for name, health in self.healths.items()}
        return tuple(f"{name}: {problem}" for name, problems in by_engine.items() for problem in problems)

    @property
    def is_hanging(self) -> bool:
        return any(health.is_hanging for health in self.healths.values())


class ComponentMaker:
    """Makes the components of one process, which share its metrics and what listens to the change feed."""

    def __init__(
        self,
        fleet: Fleet,
        instance: str,
        registry: CollectorRegistry,
        skip_grace: asyncio.Event | None = None,
    ) -> None:
        """Stopping workers give their running tasks the grace period; `skip_grace` cuts it short."""
        self._skip_grace = skip_grace
        self._fleet = fleet
        self._instance = instance
        self._registry = registry
        self._families = Families(registry)
        self._waiters = ChangeWaiters()
        self._ceilings = FleetCeilings(fleet)

    @cached_property
    def _models(self) -> ModelMetrics:
        return ModelMetrics(self._registry)

    @cached_property
    def _jobs(self) -> JobMetrics:
        return JobMetrics(self._registry, self._fleet.now)

    @cached_property
    def _gates(self) -> GateMetrics:
        return GateMetrics(self._registry)

    @cached_property
    def _runners(self) -> RunnerMetrics:
        return RunnerMetrics(self._registry)

    @cached_property
    def _pulls(self) -> PullMetrics:
        return PullMetrics(self._registry, self._fleet.now)

    @cached_property
    def _submissions(self) -> SubmissionMetrics:
        return SubmissionMetrics(self._registry, self._fleet.topics)

    @cached_property
    def _intakes(self) -> ExpectedIntakes:
        return ExpectedIntakes(self._registry)

    @cached_property
    def _job_queue(self) -> JobQueue:
        return JobQueue(self._fleet, QueueMetrics(self._registry))

    @cached_property
    def _ceiling_watch(self) -> CeilingWatch:
        return CeilingWatch(self._fleet, self._ceilings, self._jobs, CeilingMetrics(self._registry))

    @cached_property
    def _find_policy(self) -> FindPolicy:
        """Workers that start together share one search for toolchains, which reads the whole PATH."""
        return ttl_cache(ttl=_TOOLCHAINS_SECONDS)(policy_of)

    def make(self, kind: str, role: str = "") -> Component:
        """Make the component of a kind: a name of `FOLDS`, or `worker` and its ROLE or ROLE.POOL.

        Raises:
            BadInput: there is no such kind or role.
        """
        if kind == WORKER:
            declared = _declared_role(self._fleet, role)
            health = Health(time.monotonic)
            return Component(role, 0, {role: health}, partial(self._start_worker, role, declared, health))
        if kind not in FOLDS:
            raise BadInput("component", f"there is no {kind!r}", f"Use one of {', '.join(FOLDS)} or a role")
        engines = folds_of(kind, self._fleet)
        healths = {name: Health(time.monotonic) for name in engines}

        async def start() -> Engine:
            loops = [self._fold(consumer, name, healths[name]) for name, consumer in engines.items()]
            if kind == "orchestrator":
                loops.append(partial(run_until_stopped, self._ceiling_watch.run))
                loops.append(partial(run_until_stopped, partial(publish_pools, self._fleet)))
                loops.append(partial(run_until_stopped, self._job_queue.run))
                loops.append(partial(run_until_stopped, partial(self._intakes.watch, self._fleet)))
            return partial(run_all, loops)

        return Component(kind, FOLDS[kind], healths, start)

    async def listen(self, stop: asyncio.Event) -> None:
        await run_until_stopped(partial(self._fleet.change_feed().listen, self._waiters), stop)

    async def watch_redis(self, stop: asyncio.Event) -> None:
        await run_until_stopped(partial(RedisMetrics(self._registry).watch, self._fleet.redis), stop)

    def _fold(self, consumer: FoldConsumer[Any], name: str, health: Health) -> Engine:
        context = self._context(name, consumer.name, health)
        store = self._fleet.store(consumer.name)
        observer = self._observer(consumer.name)
        count = self._submissions.count if consumer.name in (ORCHESTRATOR, Submissions.name) else None

        def make() -> FoldEngine[Any]:
            write = OutputWriter(self._fleet).write if consumer.name == ORCHESTRATOR else None
            return FoldEngine(consumer, context, store, observer=observer, write=write, after_write=count)

        return partial(_restarting, name, make, health, self._fleet.redact)

    def _observer(self, name: str) -> Observer[Any] | None:
        if name == WORKSPACES:
            return ChangePublisher(self._fleet.change_feed().publish)
        if name == Detector.name:
            return self._gates
        if name == ORCHESTRATOR:
            return self._jobs
        return None

    async def _start_worker(self, queue: str, declared: Role | None, health: Health) -> Engine:
        fleet = self._fleet
        role, _ = split_queue(queue)
        agent_id = f"{role}/{self._instance}"
        if declared is not None:
            # Raises now what is wrong with the role.
            check_subscription(declared, is_own_machine=fleet.settings.own_machine)
            await asyncio.to_thread(check_role, declared, fleet.credentials)
            await _check_models(declared, fleet)
        chain = self._chain(agent_id)
        pause = Pause()

        def handler() -> Handler:
            handlers = Handlers(
                fleet, agent_id, self._waiters, lambda: health.is_broker_down, self._find_policy
            )
            if role == RUNNER_ROLE:
                return handlers.for_service(role, WorkspaceReport, self._runner_pool(queue, health))
            if declared is None:
                return handlers.for_service(role, WorkspaceReport)
            return handlers.for_agent(declared, chain, pause)

        slots = declared.concurrency if declared is not None else service_slots(role, fleet.settings)
        programs = partial(digest_folders, program_folders(os.environ, fleet.settings.sandbox.variables))
        engine = self._pool_engine(queue, handler, slots, health, pause, programs)
        loops: list[Engine] = [engine, chain.watch, partial(announce, fleet, queue, agent_id, slots)]
        reach = partial(
            ReachChannel(fleet.redis, fleet.redis_prefix).serve, role, fleet.settings.bounds.places
        )
        loops.append(partial(run_until_stopped, reach))
        if role == GIT_ROLE:
            poller = PullPoller(fleet, FleetPullWork(fleet, os.environ), self._pulls.count)
            loops.append(partial(run_until_stopped, poller.run))
            loops.append(partial(run_until_stopped, Admissions(fleet).run))
        return partial(run_all, loops)

    def _runner_pool(self, queue: str, health: Health) -> RunnerPool:
        _, pool = split_queue(queue)

        def is_well() -> bool:
            return not health.sickness

        return RunnerPool(
            board=RedisRunnerBoard(self._fleet.redis, self._fleet.redis_prefix, queue),
            is_well=is_well,
            follow_load=partial(self._runners.follow, pool, is_well),
            report_seconds=EngineMetrics(self._families, queue).task_seconds.observe,
        )

    def _chain(self, agent_id: str) -> Chain:
        """Return the safeguards around the model calls of a worker. Prompts and replies are kept if
        wanted."""
        fleet = self._fleet
        return Chain(
            fleet.redis,
            fleet.redis_prefix,
            self._models,
            time.monotonic,
            fleet.tracing,
            JobBudgetLog(fleet.bus, fleet.codec, fleet.topics, fleet.jobs(), fleet.now, agent_id),
            fleet.redact,
            fleet.kept_prompts(),
            fleet.now,
            self._ceilings,
        )

    def _pool_engine(
        self,
        queue: str,
        handler: Callable[[], Handler],
        slots: int,
        health: Health,
        pause: Pause,
        programs: Callable[[], str],
    ) -> Engine:
        fleet = self._fleet
        role, _ = split_queue(queue)
        context = self._context(queue, f"worker.{queue}", health)
        attempts = RedisAttempts(fleet.redis, fleet.redis_prefix, context.group)
        leases = RedisLeases(fleet.redis, fleet.redis_prefix, context.group)
        loans = RedisLoans(fleet.redis, fleet.redis_prefix, context.group)
        topic = fleet.topics.tasks(queue)
        grace = fleet.settings.grace_seconds
        reserve = slots if role in SERVICE_SLOTS else 0
        limits = PoolLimits(slots=slots, reserve_slots=reserve, grace_seconds=grace)
        # On its user's own machine the whole fleet stops, and that user waits for it.
        if not fleet.settings.own_machine:
            limits = replace(
                limits,
                wind_down_seconds=min(grace / 2, MAX_WIND_DOWN_SECONDS),
                pause_seconds=min(grace, MAX_PAUSE_SECONDS),
            )
        if role in SERVICE_ROLES:
            # Unless it fails there, a workspace stays with its worker, which has caches and the gate's runs.
            limits = replace(limits, slow_seconds=math.inf)

        def make() -> PoolEngine:
            return PoolEngine(
                handler(),
                context,
                topic,
                attempts,
                leases,
                limits,
                fleet.redact,
                self._skip_grace,
                pause.hold,
                loans,
                partial(find_full_disk, fleet.settings.folders),
                programs,
                pause.wind_down,
            )

        return partial(_restarting, queue, make, health, fleet.redact)

    def _context(self, name: str, group: str, health: Health) -> EngineContext:
        fleet = self._fleet
        return EngineContext(
            bus=fleet.bus,
            codec=fleet.codec,
            group=fleet.topics.group(group),
            instance=self._instance,
            dead_letters=fleet.topics.dead_letters,
            now=fleet.now,
            metrics=EngineMetrics(self._families, name),
            health=health,
            tracing=fleet.tracing,
        )


def service_slots(role: str, settings: WorkerSettings) -> int:
    if settings.own_machine:  # `--parallel` asks for more agents, not for more checks on the same cores
        return SERVICE_SLOTS[role]
    return max(SERVICE_SLOTS[role], settings.parallel)


def folds_of(kind: str, fleet: Fleet) -> Mapping[str, FoldConsumer[Any]]:
    """Return the consumers of the orchestrator, the detector or the projector, by their names in metrics."""
    codec = fleet.codec
    topics = fleet.topics
    if kind == "orchestrator":
        bounds = fleet.settings.bounds
        open_jobs = None
        if bounds.open_jobs:
            open_jobs = OpenJobs(bounds, fleet.jobs(), fleet.job_log_ends(fleet.bus.reader()).of_all)
        submissions = Submissions(
            codec,
            topics,
            fleet.roles,
            allows_ci=fleet.settings.allow_ci,
            allows_merge=fleet.settings.allow_merge,
            bounds=bounds,
            pools=fleet.settings.pools,
            open_jobs=open_jobs,
            deleted_jobs=DeletedJobs(fleet.jobs(), topics.jobs),
            ceilings=fleet.settings.ceilings,
        )
        orchestrator = Orchestrator(
            codec,
            topics,
            ceilings=fleet.settings.ceilings,
            max_priority=bounds.priority,
            pools=fleet.settings.pools,
            free_roles=free_roles(fleet.roles),
        )
        return {kind: orchestrator, f"{kind}.{submissions.name}": submissions}
    if kind == "detector":
        return {kind: Detector(codec, topics)}
    return {f"{kind}.{name}": projector(codec, topics) for name, projector in PROJECTORS.items()}


def _declared_role(fleet: Fleet, queue: str) -> Role | None:
    """Return the role of a queue; None if it is a service. Raises `BadInput` if there is no such queue."""
    role, pool = split_queue(queue)
    if role not in fleet.all_roles():
        raise BadInput("role", f"unknown role {role!r}", f"Use one of: {', '.join(fleet.all_roles())}")
    if pool and role not in pooled_roles(fleet.roles):
        raise BadInput("role", f"the workers of {role!r} serve all pools", f"Use: convoy worker {role}")
    return None if role in SERVICE_ROLES else fleet.roles[role]


async def _check_models(role: Role, fleet: Fleet) -> None:
    """Raise `BadInput` unless a role's servers know its keys and models; log if that can't be checked."""
    for check in (await check_models([role], fleet.credentials))[role.name]:
        if check.bad is not None:
            raise check.bad
        if check.note:
            logger.warning(
                "can't check whether %s accepts the key and the model: %s", check.server, check.note
            )


async def run_all(engines: Sequence[Engine], stop: asyncio.Event) -> None:
    """Run engines side by side. If one ends, the others are stopped; all have ended when this returns."""

    async def run_engine(engine: Engine) -> None:
        try:
            await engine(stop)
        finally:
            stop.set()

    for outcome in await asyncio.gather(*map(run_engine, engines), return_exceptions=True):
        if outcome is not None:
            raise outcome


async def run_until_stopped(work: Callable[[], Awaitable[None]], stop: asyncio.Event) -> None:
    running = asyncio.ensure_future(work())
    stopped = asyncio.ensure_future(stop.wait())
    both: set[asyncio.Future[Any]] = {running, stopped}
    try:
        await asyncio.wait(both, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in both:
            task.cancel()
        await asyncio.wait(both)
    if not running.cancelled():
        running.result()


async def _restarting(
    name: str,
    make: Callable[[], FoldEngine[Any] | PoolEngine],
    health: Health,
    redact: Redact,
    stop: asyncio.Event,
) -> None:
    """Run an engine, and restart it when it lost its place: fenced, or its state or broker gone."""
    failures = 0
    while not stop.is_set():
        began = time.monotonic()
        try:
            await make().run(stop)
            return
        except (BusError, Unavailable, RedisError, OSError) as error:
            failures = 1 if time.monotonic() - began > max(RESTART_SECONDS) else failures + 1
            pause = pause_after(failures, RESTART_SECONDS)
            logger.warning("restarting %s in %.1f s: %s", name, pause, error)
            health.interrupted(redact(str(error) or type(error).__name__))
        await sleep_unless(stop, pause)
