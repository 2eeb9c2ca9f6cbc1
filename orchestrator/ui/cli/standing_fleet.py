"""Runs a standing fleet at a terminal, with a live view or lines."""

import asyncio
import os
import signal
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, nullcontext, suppress
from functools import partial

from redis.exceptions import RedisError
from rich.console import Console, Group
from rich.live import Live
from rich.table import Table
from rich.text import Text

from codeconvoy.orchestrator.admin.operations.findings import Grade
from codeconvoy.orchestrator.admin.operations.redis_health import look_at_redis
from codeconvoy.orchestrator.fleet.connection import FLEET_FILE, Connection, connect, credentials_of, roles_of
from codeconvoy.orchestrator.fleet.fleet import Fleet, now_ms
from codeconvoy.orchestrator.fleet.settings import Settings, find_data
from codeconvoy.orchestrator.fleet.wording import plain
from codeconvoy.orchestrator.hosting.local.disk_use import housekeeping
from codeconvoy.orchestrator.hosting.local.job_fleet import resumed_jobs
from codeconvoy.orchestrator.hosting.local.leases import stop_lingering
from codeconvoy.orchestrator.hosting.local.local_fleet import (
    bring_up,
    child_environment,
    create_topics,
    fleet_services,
    is_projected,
    only_here,
    settings_at,
)
from codeconvoy.orchestrator.hosting.local.role_choice import choose_roles
from codeconvoy.orchestrator.hosting.local.service_choice import Force
from codeconvoy.orchestrator.hosting.local.supervisor import Child, Service, State, Supervisor, stop_or_hurry
from codeconvoy.orchestrator.hosting.processes.probe import Figures
from codeconvoy.orchestrator.hosting.processes.stop_signals import (
    call_at_end_of_input,
    on_signals,
    terminating,
)
from codeconvoy.orchestrator.ui.cli.boards import standing_board
from codeconvoy.orchestrator.ui.cli.common import print_note, stdout
from codeconvoy.orchestrator.ui.cli.notifications import follow_all
from codeconvoy.orchestrator.ui.cli.own_fleet import open_job_lines
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.workers.disk_space import ignoring_full_disk

_POLL_SECONDS = 0.2
_LIST_SECONDS = 5.0
STYLES = {State.RUNNING: "green", State.STARTING: "cyan", State.DRAINING: "cyan", State.STOPPED: "dim"}
"""The colour of each state of a process. Any other state is red."""


def run_standing_fleet(
    settings: Settings,
    force: Force,
    roles: str | None,
    workers: int,
    *,
    separate: bool,
    live: bool,
    supervised: bool,
) -> None:
    """Run a fleet until it is told to stop. The arguments are the options of `convoy up`."""
    known = roles_of(settings)
    credentials = credentials_of(settings, known, os.environ)
    started, left, unchecked = asyncio.run(choose_roles(known, credentials, roles))
    console = stdout()
    stop_lingering(settings, print_note)
    with terminating(), ExitStack() as stack:
        stack.enter_context(only_here(settings.data))
        stack.enter_context(housekeeping(settings.data, settings.cache))
        connection = bring_up(settings, force, partial(console.print, soft_wrap=True), stack)
        environment = child_environment(settings, connection)
        _print_start(console, settings, connection, left)
        board = stack.enter_context(standing_board(settings_at(settings, connection)))
        console.print(f"Board: {board.to()}", soft_wrap=True)
        redis = asyncio.run(look_at_redis(connection.redis, connection.prefix))
        if redis.grade is Grade.BAD:  # the fleet waits until it is mended
            console.print(f"{plain(redis.says)} {plain(redis.remedy)}", soft_wrap=True)
        for note in unchecked:
            console.print(f"Key and model were not checked: {note}", soft_wrap=True)
        services = fleet_services(settings.data.resolve(), started, workers, separate=separate)
        asyncio.run(
            _supervise(
                settings,
                connection,
                services,
                environment,
                console,
                roles=started,
                live=live,
                supervised=supervised,
            )
        )
        console.print("Drained.")


def _print_start(
    console: Console, settings: Settings, connection: Connection, left: Mapping[str, BadInput]
) -> None:
    console.print(f"Logs: {settings.data / 'logs'}. Addresses: {settings.data / FLEET_FILE}.")
    if settings.data.resolve() != find_data().resolve():
        console.print(f"Other commands find this fleet with CONVOY_DATA={settings.data.resolve()}")
    for name, now, there in (
        ("CONVOY_KAFKA", settings.kafka, connection.kafka),
        ("CONVOY_REDIS", settings.redis, connection.redis),
    ):
        if now not in ("", there):
            console.print(f"{name} is set to another address: unset it to find this fleet.")
    reasons: dict[str, list[str]] = {}
    for role, why in left.items():
        reasons.setdefault(why.reason, []).append(role)
    for reason, names in reasons.items():
        remedy = left[names[0]].remedy
        console.print(f"Not started: {', '.join(names)}: {reason}. {remedy}", soft_wrap=True)


async def _supervise(
    settings: Settings,
    connection: Connection,
    services: Sequence[Service],
    environment: Mapping[str, str],
    console: Console,
    *,
    roles: Sequence[str],
    live: bool,
    supervised: bool,
) -> None:
    """Run all services until SIGTERM, SIGINT or SIGHUP; a second one hurries. Create missing topics.

    Raises:
        BadInput: a topic has another partition count than the settings say.
        Unavailable: the broker can't be reached.
    """
    stop, hurry = asyncio.Event(), asyncio.Event()
    end = partial(stop_or_hurry, stop, hurry)
    if supervised:
        call_at_end_of_input(asyncio.get_running_loop(), end)
    printer, began = _StatePrinter(console), now_ms()
    is_live = live and console.is_terminal
    supervisor = Supervisor(
        services, environment, changed=(lambda child: None) if is_live else printer.changed
    )
    printer.children = supervisor.children
    view = Live(console=console, refresh_per_second=2, get_renderable=lambda: fleet_view(supervisor.children))
    stop_signals = on_signals(end, signal.SIGTERM, signal.SIGINT, signal.SIGHUP)
    with stop_signals, view if is_live else nullcontext():
        supervising = asyncio.create_task(supervisor.run(stop, hurry))
        try:
            # Meanwhile the processes load their modules.
            async with connect(settings_at(settings, connection), os.environ) as fleet:
                await create_topics(fleet)
                if not is_live:
                    printer.topics_are_ready()
                while not supervising.done() and not await _report_resumed(fleet, roles, began, console):
                    await asyncio.wait([supervising], timeout=_POLL_SECONDS)
                notifying = asyncio.create_task(follow_all(fleet, began, stop))
                await asyncio.wait([supervising])
                stop.set()
                await notifying
                if not connection.embedded:
                    await _report_open(fleet, console)
        except BaseException:
            hurry.set()
            stop.set()
            raise
        finally:
            await supervising


async def _report_resumed(fleet: Fleet, roles: Sequence[str], began: int, console: Console) -> bool:
    """Print the earlier jobs that this fleet resumes. Returns False if they are not known yet."""
    try:
        if not await is_projected(fleet):
            return False
        earlier = [job for job in await fleet.jobs().jobs() if job.submitted_at < began]
    except Unavailable:  # the processes report it, and wait for Redis, too
        return False
    for line in resumed_jobs(earlier, roles):
        console.print(line, soft_wrap=True)
    return True


async def _report_open(fleet: Fleet, console: Console) -> None:
    """Print how to continue the jobs that the fleet leaves open."""
    with suppress(Unavailable, RedisError, OSError):  # Redis or the terminal may be gone
        async with asyncio.timeout(_LIST_SECONDS):
            jobs = await fleet.jobs().jobs()
        for line in open_job_lines(jobs):
            console.print(line, soft_wrap=True)


class _StatePrinter:
    """Prints changes as lines, if there is no live view."""

    def __init__(self, console: Console) -> None:
        self._console = console
        self._is_up = self._has_topics = False
        self.children: tuple[Child, ...] = ()

    def changed(self, child: Child) -> None:
        """Print the new state of a process."""
        if child.state in (State.WAITING, State.CRASH_LOOP):
            self._print(f"{child.service.name}: {child.state}, {plain(child.said)}")
        elif child.state is State.UNHEALTHY:
            problems = "; ".join(child.status.problems) if child.status else "it does not answer"
            self._print(f"{child.service.name}: unhealthy: {plain(problems)}")
        elif child.state in (State.RUNNING, State.DRAINING):
            self._print(f"{child.service.name}: {child.state}")
        self._report_if_up()

    def topics_are_ready(self) -> None:
        """Note that the broker serves all partitions."""
        self._has_topics = True
        self._report_if_up()

    def _report_if_up(self) -> None:
        is_running = all(each.state is State.RUNNING for each in self.children)
        if is_running and self._has_topics and not self._is_up:
            self._is_up = True
            self._print(f"The fleet is up: {len(self.children)} processes. Now: convoy run JOB.yaml")

    def _print(self, line: str) -> None:
        with ignoring_full_disk():
            self._console.print(line, soft_wrap=True)


def fleet_view(children: Sequence[Child]) -> Group:
    """Render the problems, then a line for each process, and for each component if it has several.

    In the table, a long problem would leave no room for the names.
    """
    problems: list[Text] = []
    table = Table(box=None, header_style="bold", expand=False)
    for column in ("process", "pid", "state", "in flight", "queued", "records", "restarts"):
        right = column in ("pid", "in flight", "queued", "records", "restarts")
        table.add_column(column, justify="right" if right else "left", no_wrap=True)
    for child in children:
        status = child.status
        shared = status.components if status and len(status.components) > 1 else {}
        said = "; ".join(status.problems) if status else ""
        if child.state in (State.WAITING, State.CRASH_LOOP):
            said = child.said
        if said:
            problems.append(Text(f"{child.service.name}: {plain(said)}", "red"))
        table.add_row(
            child.service.name,
            str(child.pid or ""),
            str(child.state),
            *(("", "", "") if shared or not status else _figures(*status.components.values())),
            str(child.restarts or ""),
            style=STYLES.get(child.state, "red"),
        )
        for name, figures in shared.items():
            table.add_row(f"  {name}", "", "", *_figures(figures))
    return Group(*problems, table)


def _figures(*found: Figures) -> tuple[str, str, str]:
    """Return the sums of the components' figures, as cells of the table."""
    return (
        str(sum(one.in_flight for one in found)),
        str(sum(one.queued for one in found)),
        str(sum(one.records for one in found)),
    )
