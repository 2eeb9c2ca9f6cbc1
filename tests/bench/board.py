"""How fast the board opens large jobs, results and diffs, how soon it shows an event, and its idle cost."""

import statistics
import time
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from urllib.parse import urljoin

from playwright.sync_api import Page, expect

from codeconvoy.orchestrator.fleet.client_records import write_fact
from codeconvoy.orchestrator.fleet.fleet import Fleet as Connected
from codeconvoy.schemas.job_facts import JobStatus, TaskDelayed
from codeconvoy.schemas.tasks import EditWork
from tests.bench.figures import Figure, Wrong
from tests.bench.fleet_parts import commands
from tests.bench.stub_agents import roles_file
from tests.bench.testbed import BenchTestbed, cpu_seconds
from tests.support.processes.browser import WAIT_MS, chromium, opened, printed_link
from tests.support.processes.command_line import Command
from tests.support.processes.fleets import CORE, ProcessFleet
from tests.support.samples.git_repos import repository

TASKS = 1_000
DIFF_LINES = 200_000
RESULT_FILES = 300
EVENTS = 9
IDLE_SECONDS = 20
AIM_SECONDS = 1.0
GIVE_UP_MS = 30_000
JOB: dict[str, object] = {"goal": "Edit", "pipeline": {"generate": ["generator"], "review": [], "test": []}}
WRITER = (
    '[roles.writer]\nkind = "edit"\nprovider = "agent"\noptions = {{ argv = ["sh", "-c", "seq {} > big"] }}\n'
)
RENAMER = """
[roles.renamer]
kind = "edit"
provider = "agent"
options.argv = ["sh", "-c", "sed -i s/amount/price/ src/*.py"]
"""
MODULE = b"".join(b"def tax_%d(amount):\n    return amount * 0.19\n\n\n" % n for n in range(5))


def measure(testbed: BenchTestbed) -> Iterator[Figure]:
    """Drive a board with Chromium. The clock includes the browser."""
    count = testbed.count(TASKS, 5)
    lines = testbed.count(DIFF_LINES, 2_000)
    repo = repository(
        testbed.directory / "repo", {f"src/f{n}.py": b"def f():\n    pass\n" for n in range(count)}
    )
    job = JOB | {"repository": str(repo)}
    roles = roles_file(100) + WRITER.format(lines)
    with testbed.prefix() as prefix, commands(testbed, prefix, roles) as fleet, chromium() as browser:
        fleet.share(*CORE, "writer")
        job_id = fleet.submit(job | {"files": ["src/*.py"], "workspace": "large"})
        with opened(browser, printed_link(fleet.begin("board"))) as page:
            delays = _event_delays(fleet, page, job_id, testbed.count(EVENTS))
            how = f"from before a fact is written to its text in the page of a job with {count} open tasks"
            yield _aimed(
                "an event shows after", statistics.median(delays), f"{how}; median, worst {max(delays):.2f} s"
            )
        fleet.start("generator")
        if (ended := fleet.ended(job_id)).status is not JobStatus.SUCCEEDED:
            raise Wrong(f"the job is {ended.status}: {ended.reason}")
        fleet.run_job(job | {"tasks": [{"role": "writer"}], "workspace": "huge"})

        board = fleet.begin("board")
        link = printed_link(board)
        idle = testbed.count(IDLE_SECONDS)
        urllib.request.urlopen(urljoin(link, "/livez"), timeout=WAIT_MS / 1000).close()  # it has started
        yield Figure("CPU of a board without visitors", _cpu_a_minute(board, idle), "s a minute")
        with opened(browser, link) as page:
            for name in ("first", "again"):
                page.goto("/")
                before = cpu_seconds([board.pid])
                seconds = _open(page, f"/jobs/{job_id}", "#timeline:not([aria-busy]) .lane .mark")
                how = f"{count} tasks and {ended.facts} facts, until its first page of lanes is drawn"
                how += f"; the board's own CPU time is {cpu_seconds([board.pid]) - before:.2f} s"
                yield _aimed(f"a large job opens, {name}", seconds, how)
            yield Figure("CPU with that page open", _cpu_a_minute(board, idle), "s a minute")
            seconds = _open(page, "/workspaces/huge/changes/1", ".folded")
            yield _aimed("a huge diff opens, folded", seconds, f"one new file of {lines} lines")


def measure_result(testbed: BenchTestbed) -> Iterator[Figure]:
    """Open the form and a large result in Chromium. The clock includes the browser."""
    count = testbed.count(RESULT_FILES, 5)
    files = {f"src/m{n}.py": b"# Module %d\n" % n + MODULE for n in range(count)}
    repo = repository(testbed.directory / "repo", files)
    roles = roles_file(100) + RENAMER
    with testbed.prefix() as prefix, commands(testbed, prefix, roles) as fleet, chromium() as browser:
        fleet.share(*CORE, "renamer")
        job_id = fleet.submit(JOB | {"repository": str(repo), "tasks": [{"role": "renamer"}]})
        fleet.ended(job_id)
        # The form needs a board that runs in a repository.
        board = Command(repo, ["board"], fleet.environment)
        with ExitStack() as stack:
            stack.callback(board.kill)
            page = stack.enter_context(opened(browser, printed_link(board)))
            for name in ("first", "again"):
                page.goto("/")
                before = cpu_seconds([board.pid])
                seconds = _open(page, f"/results/{job_id}", "main:has(#result .primary) #diff .added")
                how = f"{count} files, until their list, the first diffs and Apply are there"
                how += f"; the board's own CPU time is {cpu_seconds([board.pid]) - before:.2f} s"
                if (listed := page.locator(".index a").count()) != count:
                    raise Wrong(f"the result's page lists {listed} of {count} files")
                yield _aimed(f"a large result opens, {name}", seconds, how)
            page.goto("/")
            before = cpu_seconds([board.pid])
            seconds = _open(page, "/new", "main textarea")
            how = f"the board's own CPU time is {cpu_seconds([board.pid]) - before:.2f} s"
            yield _aimed("the form opens", seconds, f"until a goal can be typed; {how}")


def _aimed(name: str, seconds: float, how: str) -> Figure:
    return Figure(name, seconds, "s", "the aim", AIM_SECONDS, 1.0, at_most=True, how=how)


def _open(page: Page, path: str, selector: str) -> float:
    began = time.monotonic()
    page.goto(path)
    _wait_for(page, f"document.querySelector({selector!r})")
    return time.monotonic() - began


def _wait_for(page: Page, condition: str) -> None:
    """Wait in the page, since Playwright's own waits look only every half second after a while."""
    pause = "await new Promise(go => setTimeout(go, 10))"
    loop = f"for (const end = Date.now() + {GIVE_UP_MS}; Date.now() < end; {pause})"
    if not page.evaluate(f"async () => {{ {loop} if ({condition}) return true; }}"):
        raise Wrong(f"{page.url} never had {condition}. It shows: {page.inner_text('body')[:500]}")


def _event_delays(fleet: ProcessFleet, page: Page, job_id: str, events: int) -> list[float]:
    job = fleet.wait_job(job_id, lambda job: bool(job.units), "the job has its tasks")
    tasks = [task_id for task_id, state in job.tasks.items() if isinstance(state.task.work, EditWork)]
    page.goto(f"/jobs/{job_id}")
    expect(page.locator("#timeline:not([aria-busy]) .lane rect").first).to_be_attached()

    async def delay(task_id: str, connected: Connected) -> float:
        await connected.bus.partition_counts([])
        began = time.monotonic()
        fact = TaskDelayed(task_id=task_id, round=1, agent_id="bench", reason="outage")
        await write_fact(connected, job_id, fact, task_id)
        return began

    delays = []
    for task_id in tasks[:events]:
        began = fleet.ask(partial(delay, task_id))
        _wait_for(page, f"document.getElementById('lane-{task_id}').textContent.includes('outage')")
        delays.append(time.monotonic() - began)
    return delays


def _cpu_a_minute(board: Command, seconds: float) -> float:
    before = cpu_seconds([board.pid])
    time.sleep(seconds)
    return (cpu_seconds([board.pid]) - before) * 60 / seconds
