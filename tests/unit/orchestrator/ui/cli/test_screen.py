"""The screen of a running job.

`python -m tests.unit.orchestrator.ui.cli.test_screen` writes the snapshots.
"""

import io
import re
import sys
from itertools import pairwise
from pathlib import Path

import pytest
from rich.cells import cell_len
from rich.console import Console

from codeconvoy.orchestrator.ui.cli.common import stderr, stdout
from codeconvoy.orchestrator.ui.cli.live_screen import live_screen
from codeconvoy.orchestrator.ui.cli.terminal.job_events import everyday_events
from codeconvoy.orchestrator.ui.cli.terminal.screen import screen
from codeconvoy.orchestrator.views.goals import goals_of
from codeconvoy.orchestrator.views.job_view import JobView
from codeconvoy.orchestrator.views.timeline import Timeline
from codeconvoy.orchestrator.views.waiting import Observations
from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.events import Strategy, Usage
from codeconvoy.schemas.job_facts import RoundAnswered
from codeconvoy.schemas.job_spec import AcceptSpec, HumanSpec, TaskSpec
from codeconvoy.schemas.reasons import FailedTests
from codeconvoy.schemas.results import Asked, Reviewed, Worked
from codeconvoy.schemas.tasks import EditWork, ReviewWork, Task
from codeconvoy.schemas.workspace.state import GateState
from codeconvoy.workers.coding.turns.activities import Activity
from tests.support.worlds.job_world import EDITS_ONLY, JobWorld, spec

SNAPSHOTS = Path(__file__).parents[4] / "data" / "screens"
ROLES = ("claude-code", "codex")
RATES = Asked(
    question="Today's rate, or the one at the time of the order?",
    preamble="Orders store only their price in euros.\n\nI can convert it when a page is shown, or store "
    "a rate with each order, which needs a migration.",
)


def started(*goals: str, **fields: object) -> tuple[JobWorld, list[Task]]:
    tasks = tuple(TaskSpec(role=ROLES[number % 2], goal=goal) for number, goal in enumerate(goals))
    human = HumanSpec(wait_for_answers=True)
    world = JobWorld(spec(files=(), tasks=tasks, pipeline=EDITS_ONLY, human=human, **fields))
    world.imports()
    return world, world.waiting()


def land(world: JobWorld, task: Task, usd: float, *paths: str, merged_by: Strategy | None = None) -> None:
    world.changes += 1
    world.say(
        RoundAnswered(
            task_id=task.task_id,
            round=task.round,
            answer=Answer(kind=AnswerKind.LANDED, change=world.changes),
            result=Worked(),
            changed=paths,
            merged_by=merged_by,
            usage=Usage(
                provider="",
                model="",
                tokens_in=0,
                tokens_cached=0,
                tokens_out=0,
                prompt_sha256="",
                cost_usd=usd,
            ),
        )
    )


def view_of(world: JobWorld, **activities: Activity) -> JobView:
    timeline = Timeline(world.state.job_id)
    for fact in world.log:
        timeline.add(fact)
    observed = Observations(activities, GateState(green=0), ROLES, branch="convoy/launch")
    return JobView(world.state, observed, timeline)


def five_goals() -> JobView:
    world, (paging, banner, flaky, rename, prices) = started(
        "Add paging to the orders API",
        "Escape the banner",
        "Find the flaky test in test_cart.py, and fix it for good\nIt fails once a day.",
        "Rename TAX to VAT",
        "Show prices in other currencies",
    )
    land(world, paging, 0.36, "api.py", "page.html")
    land(world, banner, 0.31, "page.html", merged_by=Strategy.THREE_WAY)
    tests = FailedTests(names=("t.py::test_invoice",), count=1)
    world.answer(rename, AnswerKind.SENT_BACK, check_output="E", failed_tests=tests)
    world.answer(prices, result=RATES)
    running = Activity(step="Bash pytest tests/test_cart.py --count 100 --exitfirst", cost_usd=0.8)
    return view_of(world, **{flaky.task_id: running, rename.task_id: Activity(cost_usd=0.95)})


def five_hundred_goals() -> JobView:
    world, tasks = started(*(f"Add type hints to module {number}" for number in range(500)))
    for task in tasks[:200]:
        land(world, task, 0.1, f"{task.task_id}.py")
    for task in tasks[200:230]:
        world.void(task, "anthropic: HTTP 400: the prompt is too long")
    for task in tasks[490:496]:
        world.answer(task, result=RATES)
    editing = Activity(step="Edit /checkout/shop/orders.py", cost_usd=12.5)
    return view_of(world, **{task.task_id: editing for task in tasks[230:238]})


def hostile_text() -> JobView:
    world, (wide, steering, failed, asking) = started(
        "注文の一覧にページ分けを追加して、テストも書いてください 🎉🎉 ありがとう",
        "Clear\x1b[2J the\tscreen\r\x07 [bold]now[/]",
        "Cafe\u0301 \u202eright to left",
        "質問" * 40,
    )
    world.void(failed, "codex: \x1b[31mfatal\x1b[0m: 失敗しました: \x9b2J" + "x" * 200)
    world.answer(asking, result=Asked(question="どちら\x1b]0;title\x07?", preamble="長い説明。\r\n" * 50))
    steps = {wide.task_id: "Bash echo " + "猫" * 60, steering.task_id: "\x1b[1A\x1b[2Kgone\x08\x08\nmore"}
    return view_of(world, **{task_id: Activity(step=step, cost_usd=0.001) for task_id, step in steps.items()})


def split_vote() -> JobView:
    world, _ = started("Use port 8080", accept=AcceptSpec(reviewers=ROLES, arbiter="human"))
    world.answer(world.one(EditWork)[0], AnswerKind.HELD, held=1)
    for approved, comment in ((True, "Fine."), (False, "The proxy still forwards to port 80. " * 3)):
        task, work = world.one(ReviewWork)
        world.answer(task, result=Reviewed(approved=approved, lens="", comments=(comment,), held=work.held))
    return view_of(world)


SCENES = (five_goals, five_hundred_goals, hostile_text, split_vote)


def lines_of(view: JobView, width: int, height: int = 23) -> list[str]:
    return [line.plain for line in screen(view, goals_of(view), 50_000, width, height)]


def snapshot(view: JobView) -> str:
    return "".join(f"{'─' * width}\n" + "\n".join(lines_of(view, width)) + "\n" for width in (80, 120))


@pytest.mark.parametrize("scene", SCENES)
def test_a_screen_looks_as_recorded_and_fits_every_terminal(scene):
    view = scene()
    shown = snapshot(view)
    assert shown == (SNAPSHOTS / f"{scene.__name__}.txt").read_text(encoding="utf-8")
    assert not re.search(r"\b(unit|held|proposal|snapshot)", shown)
    for width, height in ((1, 1), (7, 2), (20, 5), (41, 9), (79, 23), (80, 23), (301, 60)):
        lines = lines_of(view, width, height)
        assert 0 < len(lines) <= height
        assert all(cell_len(line) <= width and line.isprintable() for line in lines)


def terminal(encoding: str = "utf-8", **environment: str) -> tuple[Console, io.BytesIO]:
    written = io.BytesIO()
    file = io.TextIOWrapper(written, encoding=encoding)
    variables = {"TERM": "xterm-256color", **environment}
    return Console(file=file, force_terminal=True, width=120, height=24, _environ=variables), written


@pytest.mark.parametrize(("environment", "has_colours"), [({}, True), ({"NO_COLOR": "1"}, False)])
def test_colours_can_be_switched_off(environment, has_colours):
    console, written = terminal(**environment)
    with live_screen(console) as live:
        live.show(five_goals())
    assert bool(re.search(rb"\x1b\[(\d+;)*3\dm", written.getvalue())) is has_colours


def test_a_terminal_without_unicode_gets_other_signs():
    console, written = terminal("ascii", NO_COLOR="1")
    with live_screen(console) as live:
        live.show(hostile_text())
        live.show(five_goals())
    assert b"  + Add paging" in written.getvalue()


def test_rows_that_a_narrower_terminal_has_wrapped_are_erased():
    console, written = terminal()
    view = five_goals()
    with live_screen(console) as live:
        live.show(view)
        start, console.width = written.tell(), 50
        live.show(view)
        erased = written.getvalue()[start:].count(b"\x1b[2K")
    now = screen(view, goals_of(view), 10**12, 120, 23)
    assert erased == sum(-(-line.cell_len // 50) for line in now) > len(now)


@pytest.mark.parametrize(("name", "make"), [("stdout", stdout), ("stderr", stderr)])
def test_other_output_appears_above_the_screen(monkeypatch, name, make):
    console, written = terminal(NO_COLOR="1")
    monkeypatch.setattr(console.file, "isatty", lambda: True)
    monkeypatch.setattr(sys, name, console.file)
    with live_screen(console) as live:
        live.show(five_goals())
        start = written.tell()
        make().print("Kafka is unavailable")
        before, _, after = written.getvalue()[start:].partition(b"Kafka is unavailable")
    assert b"\x1b[2K" in before and b"Add paging" in after


def test_the_line_of_a_goal_shows_a_loop_once():
    world, (paging,) = started("Add paging")
    views = [view_of(world, **{paging.task_id: Activity(step="Bash ls", repeats=n)}) for n in (0, 5, 8)]
    assert [list(everyday_events(before, after)) for before, after in pairwise(views)] == [
        [f"{paging.task_id[:6]} Add paging · in a loop, the same step 5 times: Bash ls"],
        [],
    ]


def test_a_pipe_gets_a_line_for_each_new_state_of_a_goal():
    world, (paging, prices) = started("Add paging", "Show prices")
    views = [view_of(world)]
    views += (view_of(world, **{paging.task_id: Activity(step=f"Read {path}")}) for path in ("a.py", "b.py"))
    land(world, paging, 0.1, "a.py")
    world.answer(prices, result=Asked(question="Which rate?", preamble="There are two."))
    views += (view_of(world), view_of(world))
    assert [list(everyday_events(before, after)) for before, after in pairwise(views)] == [
        [f"{paging.task_id[:6]} Add paging · reading a.py"],
        [],
        [
            f"{paging.task_id[:6]} Add paging · landed, 1 file",
            f"{prices.task_id[:6]} Show prices · asks you",
            f"The agent of “Show prices” asks\n  There are two.\n  Which rate?\n"
            f'  convoy answer {prices.task_id[:8]} "…"',
        ],
        [],
    ]


if __name__ == "__main__":
    SNAPSHOTS.mkdir(exist_ok=True)
    for one in SCENES:
        (SNAPSHOTS / f"{one.__name__}.txt").write_text(snapshot(one()), encoding="utf-8")
