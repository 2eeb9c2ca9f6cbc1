"""Runs the fleet of `convoy up` in the foreground, and shows its processes as a live table or as lines."""

import asyncio
import os
import shlex
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, nullcontext, suppress
from functools import partial

from redis.exceptions import RedisError
from rich.console import Console, Group
from rich.live import Live
from rich.table import Table
from rich.text import Text

from codeconvoy.orchestrator.admin.operations.findings import Grade
from codeconvoy.orchestrator.admin.operations.redis_health import diagnose_redis
from codeconvoy.orchestrator.fleet.addresses import FLEET_FILE, Connection
from codeconvoy.orchestrator.fleet.connection import credentials_of, roles_of
from codeconvoy.orchestrator.fleet.fleet import Fleet, now_ms
from codeconvoy.orchestrator.fleet.settings import Settings, find_data
from codeconvoy.orchestrator.fleet.wording import plain
from codeconvoy.orchestrator.hosting.local.fingerprints import take_fingerprint
from codeconvoy.orchestrator.hosting.local.job_fleet import resumed_jobs
from codeconvoy.orchestrator.hosting.local.life_cycle import LocalFleet, running_services
from codeconvoy.orchestrator.hosting.local.local_fleet import fleet_services, is_projected, settings_at
from codeconvoy.orchestrator.hosting.local.log_files import reporting_lost_drafts
from codeconvoy.orchestrator.hosting.local.logins import kcat_file
from codeconvoy.orchestrator.hosting.local.reservations import stop_lingering
from codeconvoy.orchestrator.hosting.local.role_choice import choose_roles
from codeconvoy.orchestrator.hosting.local.service_choice import Force
from codeconvoy.orchestrator.hosting.local.supervisor import Child, State
from codeconvoy.orchestrator.hosting.processes.probe import Figures
from codeconvoy.orchestrator.hosting.processes.stop_signals import call_at_end_of_input
from codeconvoy.orchestrator.ui.cli.boards import fleet_board
from codeconvoy.orchestrator.ui.cli.common import print_note, stdout
from codeconvoy.orchestrator.ui.cli.notifications import follow_all
from codeconvoy.orchestrator.ui.cli.own_fleet import open_job_lines
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.workers.machine.disk_space import ignoring_full_disk
from codeconvoy.workers.waiting.backoff import sleep_unless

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
    known = roles_of(settings)
    credentials = credentials_of(settings, known, os.environ)
    started, left, unchecked = asyncio.run(choose_roles(known, credentials, roles))
    console = stdout()
    stop_lingering(settings, print_note)
    with ExitStack() as stack:
        on_note = partial(console.print, soft_wrap=True)
        stack.enter_context(reporting_lost_drafts(settings.data, on_note))
        connection = stack.enter_context(running_services(settings, force, on_note))
        _print_start(console, settings, connection, left)
        if not settings.kafka:
            kcat = shlex.quote(str(stack.enter_context(kcat_file(settings.data, connection))))
            on_note(f"For kcat: export CONVOY_KAFKA={connection.kafka} KCAT_CONFIG={kcat}")
        console.print(f"Starting the roles: {', '.join(started)}", soft_wrap=True)
        board = stack.enter_context(fleet_board(settings_at(settings, connection)))
        console.print(f"Board: {board.to()}", soft_wrap=True)
        redis = asyncio.run(diagnose_redis(connection.redis, connection.prefix))
        if redis.grade is Grade.BAD:  # the fleet waits until it is mended
            console.print(f"{plain(redis.says)} {plain(redis.remedy)}", soft_wrap=True)
        for note in unchecked:
            console.print(f"Key and model were not checked: {note}", soft_wrap=True)
        services = fleet_services(settings.data.resolve(), started, workers, separate=separate)
        printer = _StatePrinter(console, is_live=live and console.is_terminal)
        local = LocalFleet(settings, connection, services, take_fingerprint(settings), printer.changed)
        printer.children = local.supervisor.children
        asyncio.run(_show(local, printer, started, supervised=supervised, is_mock=connection.embedded))
        console.print("Drained.")


def _print_start(
    console: Console, settings: Settings, connection: Connection, left: Mapping[str, BadInput]
) -> None:
    console.print(f"Logs: {settings.data / 'logs'}. Addresses and logins: {settings.data / FLEET_FILE}.")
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


async def _show(
    local: LocalFleet, printer: _StatePrinter, roles: Sequence[str], *, supervised: bool, is_mock: bool
) -> None:
    if supervised:
        call_at_end_of_input(asyncio.get_running_loop(), local.stop)
    console = printer.console
    began = now_ms()
    view = Live(console=console, refresh_per_second=2, get_renderable=lambda: fleet_view(printer.children))
    with view if printer.is_live else nullcontext():
        async with local.running() as fleet:
            printer.topics_are_ready()
            while not local.drained.is_set() and not await _report_resumed(fleet, roles, began, console):
                await sleep_unless(local.drained, _POLL_SECONDS)
            await asyncio.gather(follow_all(fleet, began, local.stopping), local.drained.wait())
            if not is_mock:
                await _report_open(fleet, console)


async def _report_resumed(fleet: Fleet, roles: Sequence[str], began: int, console: Console) -> bool:
    """Print the earlier jobs that this fleet resumes. Returns False if they are not known yet."""
    try:
        if not await is_projected(fleet):
            return False
        earlier = [job for job in await fleet.jobs().recent(ended=0) if job.submitted_at < began]
    except Unavailable:  # the processes report it, and wait for Redis, too
        return False
    for line in resumed_jobs(earlier, roles):
        console.print(line, soft_wrap=True)
    return True


async def _report_open(fleet: Fleet, console: Console) -> None:
    with suppress(Unavailable, RedisError, OSError):  # Redis or the terminal may be gone
        async with asyncio.timeout(_LIST_SECONDS):
            jobs = await fleet.jobs().recent(ended=0)
        for line in open_job_lines(jobs):
            console.print(line, soft_wrap=True)


class _StatePrinter:
    """Prints a line whenever a process of the fleet changes its state, if there is no live table."""

    def __init__(self, console: Console, *, is_live: bool) -> None:
        self.console = console
        self.is_live = is_live
        self._is_up = False
        self._has_topics = False
        self.children: tuple[Child, ...] = ()

    def changed(self, child: Child) -> None:
        if child.state in (State.WAITING, State.CRASH_LOOP):
            self._print(f"{child.service.name}: {child.state}, {plain(child.last_exit)}")
        elif child.state is State.UNHEALTHY:
            problems = "; ".join(child.status.problems) if child.status else "it does not answer"
            self._print(f"{child.service.name}: unhealthy: {plain(problems)}")
        elif child.state in (State.RUNNING, State.DRAINING):
            self._print(f"{child.service.name}: {child.state}")
        self._report_if_up()

    def topics_are_ready(self) -> None:
        self._has_topics = True
        self._report_if_up()

    def _report_if_up(self) -> None:
        is_running = all(process.state is State.RUNNING for process in self.children)
        if is_running and self._has_topics and not self._is_up:
            self._is_up = True
            self._print(f'The fleet is up: {len(self.children)} processes. Next: convoy run "your goal"')

    def _print(self, line: str) -> None:
        if not self.is_live:
            with ignoring_full_disk():
                self.console.print(line, soft_wrap=True)


def fleet_view(children: Sequence[Child]) -> Group:
    """Render the live table of `convoy up`: a row for each process, and for each of its components.

    The problems of the processes are listed above the table. In a column, a long one would leave no room for
    the names.
    """
    problems: list[Text] = []
    table = Table(box=None, header_style="bold", expand=False)
    for column in ("process", "pid", "state", "in flight", "queued", "records", "restarts"):
        right = column in ("pid", "in flight", "queued", "records", "restarts")
        table.add_column(column, justify="right" if right else "left", no_wrap=True)
    for child in children:
        status = child.status
        shared = status.components if status and len(status.components) > 1 else {}
        problem = "; ".join(status.problems) if status else ""
        if child.state in (State.WAITING, State.CRASH_LOOP):
            problem = child.last_exit
        if problem:
            problems.append(Text(f"{child.service.name}: {plain(problem)}", "red"))
        own_figures = ("", "", "") if shared or not status else _figures(*status.components.values())
        table.add_row(
            child.service.name,
            str(child.pid or ""),
            str(child.state),
            *own_figures,
            str(child.restarts or ""),
            style=STYLES.get(child.state, "red"),
        )
        for name, figures in shared.items():
            table.add_row(f"  {name}", "", "", *_figures(figures))
    return Group(*problems, table)


def _figures(*components: Figures) -> tuple[str, str, str]:
    """Return the sums of the components' figures, as cells of the table."""
    return (
        str(sum(figures.in_flight for figures in components)),
        str(sum(figures.queued for figures in components)),
        str(sum(figures.records for figures in components)),
    )
