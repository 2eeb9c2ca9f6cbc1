"""The commands that each run one process of a fleet: orchestrator, projector, detector, worker, host."""

import asyncio
import faulthandler
import logging
import os
import resource
import signal
import socket
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from typing import Annotated

import typer
from prometheus_client import CollectorRegistry, disable_created_metrics
from prometheus_client.platform_collector import PlatformCollector
from prometheus_client.process_collector import ProcessCollector

from codeconvoy.orchestrator.admin.pruning.watch import watch_cache, watch_runs
from codeconvoy.orchestrator.fleet.connection import connect, find_redactor
from codeconvoy.orchestrator.fleet.fleet_version import publish_version
from codeconvoy.orchestrator.fleet.garbage_collector import collect_rarely
from codeconvoy.orchestrator.fleet.logs import log_to_stderr
from codeconvoy.orchestrator.fleet.redis_client import reporting_redis_errors
from codeconvoy.orchestrator.fleet.settings import Settings, load_settings
from codeconvoy.orchestrator.fleet.telemetry import Traced
from codeconvoy.orchestrator.hosting.processes.access import prepare_topics
from codeconvoy.orchestrator.hosting.processes.component_kinds import FOLDS, WORKER
from codeconvoy.orchestrator.hosting.processes.components import (
    ComponentMaker,
    Engine,
    run_all,
    run_until_stopped,
    service_slots,
)
from codeconvoy.orchestrator.hosting.processes.drain import begin_drain, begin_graceful_drain
from codeconvoy.orchestrator.hosting.processes.host import Host
from codeconvoy.orchestrator.hosting.processes.status_server import StatusServer
from codeconvoy.orchestrator.hosting.processes.stop_signals import call_at_end_of_input, handling_signals
from codeconvoy.orchestrator.hosting.processes.upgrade import keep_version, wait_for_upgrade
from codeconvoy.orchestrator.ui.cli.arguments import SupervisedOption
from codeconvoy.orchestrator.ui.cli.common import not_empty
from codeconvoy.schemas.job.state import GIT_ROLE, RUNNER_ROLE
from codeconvoy.schemas.queues import split_queue
from codeconvoy.workers.waiting.running_time import run_in_running_time

NO_METRICS = -1
THREADS = 6
"""The threads for the blocking work (git, merges, parsing) of one component."""
logger = logging.getLogger(__name__)

InstanceOption = Annotated[
    str | None,
    typer.Option(
        callback=not_empty("--instance", "Give a name, or leave it out"),
        help="Name of this process, the same after a restart. If two have the same name, "
        "the older one is stopped. Default: host and process id.",
    ),
]
MetricsOption = Annotated[
    int | None,
    typer.Option(
        min=NO_METRICS,
        max=65_535,
        help="Port of /metrics and /healthz; 0: a free one; -1: none. Default: CONVOY_METRICS_PORT.",
    ),
]


def orchestrator(
    instance: InstanceOption = None, metrics_port: MetricsOption = None, supervised: SupervisedOption = False
) -> None:
    """Run the orchestrator, which turns jobs into tasks.

    ```sh
    convoy orchestrator --metrics-port 9100
    ```
    """
    run_process([("orchestrator", "")], instance, metrics_port, supervised)


def projector(
    instance: InstanceOption = None, metrics_port: MetricsOption = None, supervised: SupervisedOption = False
) -> None:
    """Run the projector, which keeps the workspaces' files in Redis for agents.

    ```sh
    convoy projector --metrics-port 9101
    ```
    """
    run_process([("projector", "")], instance, metrics_port, supervised)


def detector(
    instance: InstanceOption = None, metrics_port: MetricsOption = None, supervised: SupervisedOption = False
) -> None:
    """Run the detector, which decides whether a proposal lands.

    ```sh
    convoy detector --metrics-port 9102
    ```
    """
    run_process([("detector", "")], instance, metrics_port, supervised)


def worker(
    role: Annotated[
        str,
        typer.Argument(
            help="A role that `convoy roles` lists, or git, merge or runner. In a pool: ROLE.POOL."
        ),
    ],
    instance: InstanceOption = None,
    metrics_port: MetricsOption = None,
    supervised: SupervisedOption = False,
) -> None:
    """Run a worker for the tasks of a role.

    Start as many as you like, on any machine.

    ```sh
    convoy worker generator
    convoy worker git --instance git-0
    convoy worker runner.api
    ```
    """
    run_process([(WORKER, role)], instance, metrics_port, supervised)


def host(
    components: Annotated[
        list[str], typer.Argument(help="orchestrator, projector, detector, or roles as for `convoy worker`.")
    ],
    instance: InstanceOption = None,
    metrics_port: MetricsOption = None,
    supervised: SupervisedOption = False,
) -> None:
    """Run several components in one process.

    If one fails, only that one is restarted.

    ```sh
    convoy host orchestrator projector detector
    convoy host git merge runner isort
    ```
    """
    wanted = [(name, "") if name in FOLDS else (WORKER, name) for name in dict.fromkeys(components)]
    run_process(wanted, instance, metrics_port, supervised)


def run_process(
    wanted: Sequence[tuple[str, str]], instance: str | None, metrics_port: int | None, supervised: bool
) -> None:
    """Run components in one process until a signal stops it, then drain them.

    After SIGTERM, running tasks get the grace period. After SIGINT or SIGHUP they get a few seconds at most.

    Args:
        wanted: the kind and the role of each component.
        instance: the name of the process; None: host and process id.
        metrics_port: where it serves its status; None: the port in the settings.
        supervised: drain also when standard input closes.

    Raises:
        BadInput: a setting, a role, or the partition count of a topic.
        Unavailable: broker, Redis or the metrics port can't be used.
    """
    collect_rarely()  # a worker has yet to load its agents
    settings = load_settings()
    traced = Traced() if settings.otel_endpoint else None
    log_to_stderr(settings.log_level, find_redactor(os.environ), traced)
    faulthandler.enable()  # a supervisor ends a process that hangs by SIGABRT
    port = settings.metrics_port if metrics_port is None else metrics_port
    name = instance or f"{socket.gethostname()}-{os.getpid()}"

    async def run() -> None:
        stop = asyncio.Event()
        skip_grace = asyncio.Event()
        drain: Callable[[], None] = partial(begin_graceful_drain, stop, settings.grace_seconds)

        def drain_quickly() -> None:
            skip_grace.set()
            begin_drain(stop)

        if supervised:
            call_at_end_of_input(asyncio.get_running_loop(), drain_quickly)
        calls = {signal.SIGTERM: drain, signal.SIGINT: drain_quickly}
        if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:  # it is ignored under nohup
            calls[signal.SIGHUP] = drain_quickly
        with handling_signals(calls):
            await _serve(settings, wanted, name, port, stop, skip_grace)

    with reporting_redis_errors():
        run_in_running_time(run())


def _raise_limits(settings: Settings, wanted: Sequence[tuple[str, str]]) -> None:
    """Give the process enough file descriptors and threads for its components."""
    # Each sandbox takes some twenty descriptors, and the usual soft limit is 1,024.
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    with suppress(ValueError, OSError):  # a kernel may refuse an unlimited one
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    # The threads that the components would have in processes of their own: none waits for another's.
    threads = THREADS * len(wanted)
    for role, _ in (split_queue(queue) for _, queue in wanted):
        if role in (GIT_ROLE, RUNNER_ROLE):
            # A silent git host blocks a thread for each slot, also for those in reserve.
            threads += 2 * service_slots(role, settings.for_workers())
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(threads, "work"))


async def _serve(
    settings: Settings,
    wanted: Sequence[tuple[str, str]],
    name: str,
    port: int,
    stop: asyncio.Event,
    skip_grace: asyncio.Event,
) -> None:
    """Run the components, and serve the status of the process, until they have drained."""
    title = ", ".join(f"{kind} {role}".strip() for kind, role in wanted)
    _raise_limits(settings, wanted)
    async with connect(settings, os.environ, title, name) as fleet:
        disable_created_metrics()  # type: ignore[no-untyped-call]  # a second series for each counter
        registry = CollectorRegistry()
        ProcessCollector(registry=registry)
        PlatformCollector(registry=registry)
        maker = ComponentMaker(fleet, name, registry, skip_grace)
        components = [maker.make(kind, role) for kind, role in wanted]
        await prepare_topics(fleet, [role or kind for kind, role in wanted])
        host = Host(components, fleet.redact)
        await host.start()
        has_orchestrator = any(kind == "orchestrator" for kind, _ in wanted)
        if has_orchestrator:  # before the process is reported as ready
            await publish_version(fleet.redis, fleet.redis_prefix)
        server = None
        if port != NO_METRICS:
            server = StatusServer(registry, components, settings.metrics_host, port)
            logger.info("metrics and health at http://%s:%d", settings.metrics_host, server.port)
        logger.info("%s runs as %s", title, name)
        has_workers = any(kind == WORKER for kind, _ in wanted)

        async def run_host(drained: asyncio.Event) -> None:
            healths = [health for component in components for health in component.healths.values()]
            await wait_for_upgrade(fleet, healths, stop)
            if not stop.is_set():
                await host.run(stop)

        async def listen(drained: asyncio.Event) -> None:
            # Tasks need the change feed during their grace period, too.
            try:
                await maker.listen(drained)
            finally:
                stop.set()

        engines: list[Engine] = [run_host]
        if has_workers:
            engines.append(listen)
            engines.append(partial(run_until_stopped, partial(watch_cache, fleet, settings.data)))
        if has_orchestrator:
            engines += [maker.watch_redis, partial(keep_version, fleet)]
            engines.append(partial(run_until_stopped, partial(watch_runs, fleet)))
        try:
            await run_all(engines, asyncio.Event())
        finally:
            if server is not None:
                server.close()
        logger.info("%s has drained", title)
