"""What people and programs see of a plan."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest
from msgspec.structs import replace
from rich.console import Console

from codeconvoy.orchestrator.actions.continuing.leftovers import Leftovers
from codeconvoy.orchestrator.ui.board.pages.job_lanes import lanes_of
from codeconvoy.orchestrator.ui.board.pages.task import conversation_of
from codeconvoy.orchestrator.ui.board.rendering import Renderer
from codeconvoy.orchestrator.ui.cli.commands import tasks as tasks_command
from codeconvoy.orchestrator.ui.cli.live.goal_pages import plan_texts
from codeconvoy.orchestrator.ui.cli.terminal.brief_summary import brief_summary
from codeconvoy.orchestrator.ui.cli.terminal.job_events import everyday_events, lasting_notices
from codeconvoy.orchestrator.ui.cli.terminal.open_requests import requests_of
from codeconvoy.orchestrator.ui.cli.terminal.screen import screen
from codeconvoy.orchestrator.ui.cli.terminal.tasks import task_lines
from codeconvoy.orchestrator.ui.mcp.tool_results import ToolResults
from codeconvoy.orchestrator.views.jobs.goals import progress
from codeconvoy.orchestrator.views.jobs.job_report import events_between, report_of
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.jobs.plan import plan_of
from codeconvoy.orchestrator.views.needs_person.person_requests import request_of_task
from codeconvoy.orchestrator.views.pull_requests.description import WorkspaceReport
from codeconvoy.orchestrator.views.results.inbox import goals_now
from codeconvoy.orchestrator.views.results.summary import summarize, summarize_job
from codeconvoy.orchestrator.views.tasks.waiting import Observations
from codeconvoy.orchestrator.views.titles import task_title
from codeconvoy.schemas.job_facts import JobStatus, PilotApproved
from codeconvoy.schemas.job_spec import HumanSpec
from codeconvoy.schemas.parts.plan_records import PlanChanges
from codeconvoy.schemas.parts.project_setup import CheckCounts
from codeconvoy.schemas.results import Planned, Published
from codeconvoy.schemas.tasks import PlanWork
from codeconvoy.schemas.workspace.state import GateState
from tests.support.samples.summaries import named_rows
from tests.support.worlds.job_world import cast, spec
from tests.support.worlds.plan_world import PlanWorld, given_up, planned, revised, step

STEPS = (step("a", together="s"), step("b", together="s"), step("c"), step("d", "c"), step("e", "a", "d"))
ORDER = [
    "At once (2 at a time): a, b, c; then d; then e",
    "The longest chain has 3 steps: c → d → e",
    "Checked and merged together: a, b",
]
OVERVIEW = [*ORDER, "Every step gets this contract:", "  cents"]
REVISION = "revision 1 (added c; withdrew b): my reason"


def shown(world, gate=None):
    view = JobView(world.state, Observations(gate=gate))
    return [line.plain for line in screen(view, goals_now(view), world.now, 100, 24)]


def on_board(world):
    macros = Renderer(str, is_read_only=True)._templates.get_template("plan.html").module
    return macros.running_plan(plan_of(world.state))


def test_a_plan_that_starts_at_once_begins_with_its_order_and_contract():
    view = JobView(planned(*STEPS, parallel=2).state)
    assert list(lasting_notices(None, view)) == OVERVIEW
    assert list(everyday_events(None, view))[1:6] == OVERVIEW
    assert list(lasting_notices(view, view)) == []


def test_a_plan_that_starts_at_once_shows_the_doubts_of_its_planner():
    world = planned(*STEPS, doubts="I assume euros.")
    notices = list(lasting_notices(None, JobView(world.state)))
    assert notices[-2:] == [
        "The planner writes:",
        "  I assume euros.",
    ]
    assert "I assume euros." in on_board(world)


def test_a_waiting_plan_shows_the_same_once():
    world = planned(*STEPS, parallel=2, human=HumanSpec(at_terminal=True))
    waiting = JobView(world.state)
    assert task_title(world.state.waiting_planner) == f"Plan: {world.state.spec.goal}"
    (request,) = requests_of(waiting)
    assert list(request.paragraphs[5:]) == OVERVIEW
    page = [text.plain for text in plan_texts(world.state.waiting_planner.waiting_plan, plan_of(world.state))]
    assert {*ORDER, "cents"} <= set(page)
    details = "\n".join(request_of_task(world.state, world.state.waiting_planner).details)
    assert all(part in details for part in ("e: Add e", *ORDER, "cents"))
    cast(world, PilotApproved(by="ann", question=1))
    assert [*lasting_notices(None, waiting), *lasting_notices(waiting, JobView(world.state))] == []


def test_a_long_contract_is_cut():
    world = PlanWorld(spec(files=(), tasks=(step("a"), step("b")), contract="rule\n" * 12))
    lines = list(lasting_notices(None, JobView(world.state)))
    assert lines[:2] == ["At once: a, b", "No step waits for another"]
    assert lines[3:] == [*["  rule"] * 10, "  … 2 more lines: see the job file"]


def test_one_step_has_no_order_and_separate_goals_have_no_plan():
    assert plan_of(planned(step("a")).state).order == []
    assert plan_of(PlanWorld(spec(files=(), goal="", tasks=(step("a"), step("b")))).state) is None


def test_screens_show_the_planner_at_work_and_its_revision():
    world = planned(step("a"), step("b"), max_rounds=1)
    world.fails("b")
    before = JobView(world.state)
    assert shown(world)[1:3] == [
        "  2 of 2 steps left: a, b",
        "  the planner decides whether to change the plan",
    ]
    world.revises(step("c"), withdrawn=("b",))
    after = JobView(world.state)
    assert shown(world)[1:3] == ["  2 of 2 steps left: a, c", f"  {REVISION}"]
    assert list(lasting_notices(before, after)) == [REVISION]
    assert REVISION in everyday_events(before, after)
    assert REVISION in map(str, events_between(report_of(before, 0), report_of(after, 0)))
    assert REVISION not in map(str, events_between(report_of(after, 0), report_of(after, 0)))
    assert ("revised", REVISION) in named_rows(after, 0)
    assert REVISION in on_board(world)


def test_the_check_and_the_final_turn_are_neither_goals_nor_a_second_plan():
    world = revised(check="true", gate=False)
    world.lands("a", "c")
    assert "  checking the result for the planner" in shown(world)
    before = JobView(world.state)
    world.checks()
    view = JobView(world.state)
    assert "  the planner compares the result with the request" in shown(world)
    assert list(everyday_events(before, view)) == ["the planner compares the result with the request"]
    assert list(everyday_events(view, view)) == []
    assert (progress(goals_now(view)), requests_of(view)) == ("2 of 2 ready", [])
    titles = [task_title(world.state.tasks[turn]) for turn in world.state.planning.turns]
    assert titles == ["comparison with the request", "review of the plan", "Plan: improve it"]


def test_a_withdrawn_step_is_no_goal_but_keeps_its_lane():
    view = JobView(revised().state)
    assert [goal.title for goal in goals_now(view)] == ["Add a", "Add c"]
    lanes = [(lane.task.state.name, lane.status) for lane in lanes_of(view, 100) if lane.task.state.name]
    assert lanes[2:] == [("b", "withdrawn")]
    assert view.troubles == []


def test_the_list_of_tasks_and_the_page_of_one_agree_on_a_withdrawn_step():
    view = JobView(revised().state)
    (task,) = (task for task in view.tasks if task.state.name == "b")
    assert "withdrawn" in tasks_command._row(task, 8)
    assert any(line.startswith("status  withdrawn") for line in task_lines(task, ()))
    assert (view.unit_counts["given_up"], view.unit_counts.get("failed")) == (1, None)


def test_each_turn_of_a_planner_is_listed_with_an_id_that_shows_it(monkeypatch):
    job = revised().state
    turns = [JobView(job).task(job.tasks[task_id]) for task_id in job.planning.turns]
    assert len(turns) > 1
    monkeypatch.setattr(tasks_command, "find_task", AsyncMock(return_value=(job, turns[0].state)))
    for turn in turns:
        listed_id = tasks_command._row(turn, 8)[0]
        assert asyncio.run(tasks_command._find_listed_task(Mock(), listed_id))[1] is turn.state


def test_what_a_withdrawn_step_has_landed_stays_a_goal():
    world = planned(step("a"), step("b"), max_rounds=1)
    world.lands("a", "b")
    world.revises(messages={"b": "More"})
    world.fails("b")
    world.revises(withdrawn=("b",))
    assert goals_now(JobView(world.state))[1].phrase == "ready, 1 file; the rest was withdrawn by the planner"


def test_a_message_of_the_planner_has_its_name():
    world = planned(step("a"), step("b"))
    world.lands("a", "b")
    world.revises(messages={"b": "More"})
    assert conversation_of(world.task("b"), (), str)[-1] == ("agent", "the planner", "More")


def test_the_verdict_comes_first_everywhere():
    world = given_up()
    world.ends(JobStatus.PARTIAL)
    view = JobView(world.state)
    points = [(str(point.kind), point.text) for point in summarize_job(view, None, 0).points]
    assert points == [("not met", "no refunds"), ("planner", "my reason")]
    assert "no refunds" not in str(list(named_rows(view, 0)))
    assert "no refunds" in on_board(world)
    published = Published(branch="out", commit="c", base_commit="b", commits=2, change=2)
    pull = WorkspaceReport([world.state], published, set(world.state.tasks))
    assert pull.is_draft
    assert "Read first:\n\n- **Not met**: no refunds\n- **Planner**: my reason" in pull.sections()["caveats"]
    assert ToolResults(str).job(report_of(view, 0))["data"]["plan"] == {
        "progress": "no step is left",
        "revisions": [REVISION],
        "verdict": {"missing": "no refunds", "remarks": "my reason"},
    }


def test_a_retry_outdates_the_verdict():
    world = given_up()
    world.ends(JobStatus.PARTIAL)
    retry = PlanWorld(Leftovers(world.state, world.state.spec, {}, (), ()).plan())
    views = [JobView(world.state), JobView(replace(retry.state, job_id="retry"))]
    assert summarize(goals_now(views[0]), views, 0).points == []


@pytest.mark.parametrize("height", [24, 60])
def test_the_summary_of_a_dozen_steps_fits_one_screen(height):
    names = [f"s{number}" for number in range(12)]
    world = planned(*map(step, names))
    world.lands(*names, caveats=("It is slow. " * 30,), notes=("For the next step. " * 30,))
    answer = Planned(tasks=(), summary="Polish. " * 80, changes=PlanChanges(missing="No refunds. " * 80))
    world.answer(world.one(PlanWork)[0], result=answer)
    world.ends(JobStatus.PARTIAL)
    view = JobView(world.state)
    result = summarize_job(view, None, 0)
    lines = [line.plain for line in brief_summary(view, None, result, 0, Console(width=80, height=height))]
    first = lines.index("Read first") + 1
    assert len(lines) <= 22
    assert [line[:7].strip() for line in lines[first : first + 6]] == [
        "not met",
        "",
        "",
        "planner",
        "",
        "caveat",
    ]
    assert not any("next step" in point.text for point in result.points)


def test_the_count_of_passing_tests_is_shown_as_it_grows():
    world = planned(step("a"), step("b"))
    gates = [GateState(red=n, red_counts=CheckCounts(passed=n, failed=9 - n)) for n in (1, 5)]
    before, after = (JobView(world.state, Observations(gate=gate)) for gate in gates)
    assert "tests: 5 passed, 4 failed" in shown(world, gates[1])[0]
    assert list(everyday_events(before, after)) == ["tests: 5 passed, 4 failed"]
    assert list(everyday_events(after, after)) == []
