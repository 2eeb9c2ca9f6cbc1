"""`make demo-large`: a whole fleet edits 116 files of docutils, and the job is audited at the end.

The fleet is that of `convoy up`, and the job goes through the logs like any other.
"""

import asyncio
import os
import shutil
import sys
import time
import uuid
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Annotated

import typer
from rich.console import Console

from codeconvoy.orchestrator.actions.submit import Preview, preview, submit
from codeconvoy.orchestrator.admin.audit.audit import audit
from codeconvoy.orchestrator.admin.audit.report import Report
from codeconvoy.orchestrator.admin.operations.broker_admin import BrokerAdmin
from codeconvoy.orchestrator.admin.operations.forget import erase_log, erase_redis
from codeconvoy.orchestrator.fleet.addresses import Connection
from codeconvoy.orchestrator.fleet.connection import connect, kafka_settings, roles_of
from codeconvoy.orchestrator.fleet.fleet import Fleet, now_ms
from codeconvoy.orchestrator.fleet.settings import Settings, load_settings
from codeconvoy.orchestrator.fleet.wording import plain
from codeconvoy.orchestrator.hosting.local.life_cycle import LocalFleet
from codeconvoy.orchestrator.hosting.local.local_fleet import (
    bring_up,
    fleet_services,
    only_here,
    service_paths,
    settings_at,
)
from codeconvoy.orchestrator.hosting.local.supervisor import Child, Service, State
from codeconvoy.orchestrator.hosting.processes.stop_signals import terminating
from codeconvoy.orchestrator.job_file.loading import load, roles_asked
from codeconvoy.orchestrator.ui.cli import INTERRUPTED, report, report_bug, set_up_output
from codeconvoy.orchestrator.ui.cli.boards import fleet_board
from codeconvoy.orchestrator.ui.cli.commands.audit import sources_of
from codeconvoy.orchestrator.ui.cli.commands.up import FORCES, BrokerChoice
from codeconvoy.orchestrator.ui.cli.common import has_live_view, print_note, stdout
from codeconvoy.orchestrator.ui.cli.live.terminal import live_view
from codeconvoy.orchestrator.ui.cli.terminal.screen import headline
from codeconvoy.orchestrator.ui.cli.watching import follow
from codeconvoy.orchestrator.ui.demo.large_result import conclude
from codeconvoy.orchestrator.ui.demo.repository import download, make_repository
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.results.inbox import goals_now
from codeconvoy.schemas.errors import BadInput, ConvoyError, Unavailable
from codeconvoy.schemas.job.reviews.written_tests import KeptTests
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.workers.sandbox.sandbox import bubblewrap

HERE = Path(__file__).resolve().parent
"""This directory. Its data files exist only in a clone of the project."""
PREFIX = "convoy-demo"
"""Begins the topic prefix. Each demo has its own, since the audit covers all jobs on the log."""
UP_SECONDS = 240.0
"""Timeout for the fleet's processes to start."""
LINE_SECONDS = 5.0
"""Interval between progress lines if there is no terminal."""
NO_KAFKA = (
    "a real Kafka. The demo used a mock broker, which forgets everything when it stops. With a real one, "
    "you can kill any process of a fleet, and no work is lost. The first lines above have the reason"
)


def demo(
    broker: Annotated[BrokerChoice, typer.Option(help="As for `convoy up`.")] = BrokerChoice.AUTO,
) -> None:
    """Modernise docutils with a fleet of rule-based agents that edit the same files at once."""
    console = stdout()
    no_sandbox = _sandbox_problem()
    home = load_settings().data / "demo"
    settings = load_settings(data=home / "fleet", prefix=f"{PREFIX}-{uuid.uuid4().hex[:8]}")
    with terminating(), ExitStack() as stack:
        stack.enter_context(only_here(home))
        console.print("Downloading docutils, and making it a git repository …")
        job_file = _prepare(home)
        connection = bring_up(settings, FORCES[broker], partial(console.print, soft_wrap=True), stack)
        job_preview = preview(load(job_file), roles_of(settings), settings.cache)
        services = fleet_services(settings.data.resolve(), sorted(roles_asked(job_preview.spec)), 1)
        board = stack.enter_context(fleet_board(settings_at(settings, connection), _refuse_job))
        print_note(f"Board: {board.to()}")  # the live view repeats notes, and covers all else
        if not (connection.embedded or service_paths(settings).has_local_logs):
            stack.callback(lambda: asyncio.run(_erase(settings, connection)))
        job, audited = asyncio.run(_run(settings, connection, services, job_preview, console))
        problems = conclude(job, audited, console)
    if not audited.clean:
        first = audited.kept[0]
        problems.append(f"the audit found {audited.found.total()} differences; {first.where}: {first.what}")
    for problem in problems:
        console.print(f"Problem: {plain(problem)}", soft_wrap=True)
    has_mock = connection.embedded and broker is BrokerChoice.AUTO
    _show_lacks(console, list(lacks(no_sandbox, JobView(job).tests, no_kafka=has_mock)))
    raise typer.Exit(1 if problems else 0)


async def _erase(settings: Settings, connection: Connection) -> None:
    """Remove the demo's topics and keys from servers that outlive it."""
    try:
        async with connect(settings_at(settings, connection), os.environ) as fleet:
            await asyncio.to_thread(erase_log, fleet, BrokerAdmin(kafka_settings(settings, connection.kafka)))
            await erase_redis(fleet)
    except ConvoyError as error:
        print_note(f"Warning: the topics and keys with the prefix {connection.prefix} remain: {error}")


def _refuse_job(spec: JobSpec) -> None:
    raise BadInput("job", "the demo's fleet stops with the demo", "Run `convoy board` in your own repository")


def _prepare(home: Path) -> Path:
    """Make a fresh repository, and remove the log of an earlier demo. Return the job file beside the
    repository."""
    wheel = download(HERE / "docutils.txt", home / "downloads")
    for old in ("fleet", "docutils"):
        shutil.rmtree(home / old, ignore_errors=True)
    make_repository(wheel, home / "docutils")
    return Path(shutil.copy(HERE / "docutils.yaml", home / "job.yaml"))


async def _run(
    settings: Settings,
    connection: Connection,
    services: Sequence[Service],
    job_preview: Preview,
    console: Console,
) -> tuple[JobState, Report]:
    """Start the fleet and run the job. The fleet is always drained afterwards."""
    local = LocalFleet(settings, connection, services, changed=partial(_report_exit, console))
    async with local.running() as fleet:
        working = asyncio.create_task(_work(fleet, local.supervisor.children, job_preview, console))
        stopping = asyncio.create_task(local.stopping.wait())
        await asyncio.wait({working, stopping}, return_when=asyncio.FIRST_COMPLETED)
        is_interrupted = working.cancel()
        console.print("Stopping the fleet …")
    if is_interrupted:
        raise typer.Exit(INTERRUPTED)
    return working.result()


def _sandbox_problem() -> Unavailable | None:
    try:
        bubblewrap()
    except Unavailable as problem:
        return problem
    return None


def lacks(no_sandbox: Unavailable | None, tests: KeptTests, *, no_kafka: bool) -> Iterator[str]:
    """Yield a line for each thing that this machine lacks, with what the demo leaves out because of it."""
    if no_sandbox is not None:
        written = f"The agents wrote {tests.asked} test files, and none was run: {no_sandbox.reason}"
        yield f"a sandbox. {written}. {no_sandbox.remedy}"
    if no_kafka:
        yield NO_KAFKA


def _show_lacks(console: Console, lines: Sequence[str]) -> None:
    if lines:
        console.print("\nThe demo can show more. This machine lacks:")
    for line in lines:
        console.print(f"- {plain(line)}.", soft_wrap=True)


def _report_exit(console: Console, child: Child) -> None:
    if child.state in (State.WAITING, State.CRASH_LOOP):
        console.print(f"{child.service.name}: {child.state}, {plain(child.last_exit)}", soft_wrap=True)


async def _work(
    fleet: Fleet, children: Sequence[Child], job_preview: Preview, console: Console
) -> tuple[JobState, Report]:
    """Submit the job, follow it, and audit it."""
    began = time.monotonic()
    console.print(
        f"Starting {len(children)} processes: {', '.join(child.service.name for child in children)}"
    )
    await _wait_until_up(children)
    console.print(f"The fleet is up after {time.monotonic() - began:.0f} s.")
    job_id = await submit(fleet, job_preview.spec)
    console.print(f"Job {job_id}: {len(job_preview.tasks)} tasks to begin with")
    job = await _follow(fleet, job_id, console)
    console.print("Auditing the job …")
    return job, await audit(sources_of(fleet))


async def _wait_until_up(children: Sequence[Child]) -> None:
    clock = asyncio.get_running_loop().time
    deadline = clock() + UP_SECONDS
    while late := [child for child in children if child.state is not State.RUNNING]:
        if clock() > deadline:
            names = ", ".join(f"{child.service.name} ({child.state})" for child in late)
            raise Unavailable(
                "fleet", f"not up after {UP_SECONDS:.0f} s: {names}", f"See {late[0].service.log}"
            )
        await asyncio.sleep(0.1)


async def _follow(fleet: Fleet, job_id: str, console: Console) -> JobState:
    """Show the job until it has ended: a live view on a terminal, else a line now and then."""
    if has_live_view():
        async with live_view() as live:
            ended = await follow(fleet, job_id, lambda _, view: live.show(view), is_live=True)
        for line in live.last_lines():
            console.print(line)
        return ended
    printed_at = 0.0

    def show(before: JobView | None, view: JobView) -> None:
        nonlocal printed_at
        if time.monotonic() - printed_at >= LINE_SECONDS:
            printed_at = time.monotonic()
            console.print(f"  {headline(view, goals_now(view), now_ms(), console.width)}", soft_wrap=True)

    return await follow(fleet, job_id, show)


def main() -> None:
    set_up_output()
    try:
        typer.run(demo)
    except ConvoyError as error:
        sys.exit(report(error))
    except KeyboardInterrupt:
        sys.exit(INTERRUPTED)
    except Exception as error:
        raise SystemExit(report_bug(error)) from error
