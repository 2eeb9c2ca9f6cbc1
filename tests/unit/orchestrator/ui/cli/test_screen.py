"""The screen of a running job.

`python -m tests.unit.orchestrator.ui.cli.test_screen` writes the snapshots.
"""

import re
from itertools import pairwise
from pathlib import Path

import pytest
from rich.cells import cell_len
from rich.console import Console

from codeconvoy.orchestrator.ui.cli.live.view import LiveView
from codeconvoy.orchestrator.ui.cli.terminal.job_events import everyday_events
from codeconvoy.orchestrator.ui.cli.terminal.screen import screen
from codeconvoy.orchestrator.ui.cli.terminal.tasks import task_lines
from codeconvoy.orchestrator.views.jobs.goals import GoalStatus, GoalView, progress
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.results.inbox import goals_now
from codeconvoy.orchestrator.views.tasks.waiting import Observations
from codeconvoy.orchestrator.views.titles import reason_of
from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import CancelRequested, StopRequested
from codeconvoy.schemas.parts.gate_records import CheckOutcome
from codeconvoy.schemas.results import Asked
from codeconvoy.schemas.workspace.state import GateState, RunningCheck
from codeconvoy.workers.checks.runs.outcome import CommandOutcome
from codeconvoy.workers.coding.rounds.agent_check import CheckFailure
from codeconvoy.workers.coding.rounds.judgement import failed_check
from codeconvoy.workers.coding.turns.activities import Activity
from tests.support.samples.screens import (
    RATES,
    five_goals,
    five_hundred_goals,
    hostile_text,
    land,
    split_vote,
    started,
    view_of,
)
from tests.support.samples.summaries import named_rows
from tests.support.worlds.job_world import cast

SNAPSHOTS = Path(__file__).parents[4] / "data" / "screens"
SCENES = (five_goals, five_hundred_goals, hostile_text, split_vote)


def lines_of(view: JobView, width: int, height: int = 23) -> list[str]:
    return [line.plain for line in screen(view, goals_now(view), 50_000, width, height)]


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


@pytest.mark.extended
def test_the_chosen_goal_is_marked_and_never_left_out():
    view = five_hundred_goals()
    goals = goals_now(view)
    lines = [line.plain for line in screen(view, goals, 0, 40, 23, goals[400].task_id)]
    assert [line[-8:] for line in lines if line.startswith("›")] == [goals[400].task_id[:8]]


def test_a_goal_shows_its_failed_check_while_its_agent_mends_it():
    world, (rename,) = started("Rename TAX")
    outcome = CommandOutcome(CheckOutcome.FAILED, "FAILED t.py::test_invoice", cause="1 failed")
    fault = failed_check(CheckFailure("pytest", outcome)).phrase
    view = view_of(world, **{rename.task_id: Activity(step="Read a.py", fault=fault)})
    assert "◐ Rename TAX  sent back: test_invoice fails" in lines_of(view, 80)[1]


def test_a_goal_shows_which_check_runs_and_for_how_long():
    world, (rename, paging) = started("Rename TAX", "Add paging")
    world.queues(paging)
    run = RunningCheck(run_id="r", head=0, tasks=(paging.task_id,), since=1_000, commands=("api", "web"))
    activities = {rename.task_id: Activity(fault="old", checks=("lint",), check_since=88_000)}
    views = [
        JobView(world.state, Observations(activities, GateState(running=(run,)), now=now))
        for now in (91_000, 92_000)
    ]
    assert [goal.reason for goal in goals_now(views[0])] == [
        "being checked for 3 s: lint",
        "being checked for 1 min 30 s: api, web",
    ]
    live = LiveView(Console(), None)
    for view in views:
        live.show(view)
    assert live.goals[0].reason == "being checked for 4 s: lint"
    assert not list(everyday_events(*views)), "a pipe gets no line for each second"
    proposed = JobView(world.state, Observations(gate=GateState(running=(run,))))
    assert not list(everyday_events(views[0], proposed)), "nor for the moment between a check and the queue"


def test_a_stopped_task_asks_no_more():
    world, (prices, _) = started("Show prices", "Add paging")
    world.answer(prices, result=RATES)

    def outputs() -> list[str]:
        view = view_of(world)
        task = view.task(world.state.tasks[prices.task_id])
        return [
            *map(
                str,
                (lines_of(view, 80), list(named_rows(view, 0)), list(task_lines(task, ())), view.questions),
            )
        ]

    assert all("Today's rate" in output for output in outputs())
    cast(world, StopRequested(task_id=prices.task_id, by="ann", reason=""))
    assert not any("Today's rate" in output for output in outputs())


def test_the_count_explains_a_finished_goal_that_is_not_ready():
    goals = [
        GoalView("Add paging", JobView(JobState(job_id="job")), status)
        for status in (GoalStatus.READY, GoalStatus.DONE)
    ]
    assert progress(goals) == "1 of 2 ready, 1 needed no change"
    assert progress(goals, for_programs=True) == "1 of 2 ready, 1 done"


def test_the_summary_names_a_goal_by_its_text():
    world, (prices,) = started("Show prices")
    cast(world, StopRequested(task_id=prices.task_id, by="ann", reason=""))
    world.answer(prices, AnswerKind.VOID, reason="stopped by ann")
    world.closes()
    job = world.state
    assert job.reason == "0 of 1 tasks done; goal 1: stopped by ann"
    assert reason_of(job, "0 of 1 ready") == "0 of 1 ready; “Show prices”: stopped by ann"


def test_the_summary_leaves_the_words_of_a_person_as_they_are():
    world, _ = started("Show prices")
    world.say(CancelRequested(requested_by="ann", reason="goal 1: too vague"))
    assert dict(named_rows(JobView(world.state), 0))["reason"] == "cancelled by ann: goal 1: too vague"


def test_the_line_of_a_goal_shows_a_loop_once():
    world, (paging,) = started("Add paging")
    views = [view_of(world, **{paging.task_id: Activity(step="Bash ls", repeats=n)}) for n in (0, 5, 8)]
    assert [list(everyday_events(before, after)) for before, after in pairwise(views)] == [
        [f"{paging.task_id[:8]} Add paging · in a loop, the same step 5 times: Bash ls"],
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
        [f"{paging.task_id[:8]} Add paging · reading a.py"],
        [],
        [
            f"{paging.task_id[:8]} Add paging · ready, 1 file",
            f"{prices.task_id[:8]} Show prices · asks you",
            f"The agent of “Show prices” asks\n  There are two.\n  Which rate?\n"
            f'  convoy answer {prices.task_id[:8]} "…"',
        ],
        [],
    ]


if __name__ == "__main__":
    SNAPSHOTS.mkdir(exist_ok=True)
    for one in SCENES:
        (SNAPSHOTS / f"{one.__name__}.txt").write_text(snapshot(one()), encoding="utf-8")
