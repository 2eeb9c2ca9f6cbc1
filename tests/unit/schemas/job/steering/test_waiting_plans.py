"""A plan waits for its user, and each of its steps gets the whole."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest
from msgspec.structs import replace

from codeconvoy.orchestrator.actions.continuing.leftovers import Leftovers
from codeconvoy.orchestrator.job_file.plans import parse_plan_text, plan_text
from codeconvoy.orchestrator.ui.board.live import describe
from codeconvoy.orchestrator.ui.cli.commands import down
from codeconvoy.orchestrator.ui.cli.terminal.open_requests import requests_of
from codeconvoy.orchestrator.ui.mcp.tool_results import ToolResults
from codeconvoy.orchestrator.views.jobs.job_report import report_of
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.needs_person.person_requests import awaits_person
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.fold import fold
from codeconvoy.schemas.job.plan_outline import MAX_PLANNED_TASKS, UNLISTED, make_outline
from codeconvoy.schemas.job_facts import (
    CommandSubmitted,
    GoalAdded,
    JobFact,
    JobStatus,
    MessageSent,
    PilotApproved,
    Submission,
)
from codeconvoy.schemas.job_spec import GivenSettings, HumanSpec, Pipeline, TaskSpec
from codeconvoy.schemas.parts.agent_choice import AgentWish, choose_agent
from codeconvoy.schemas.parts.reports import AgentReport
from codeconvoy.schemas.results import Checked, Planned, Worked
from codeconvoy.schemas.tasks import CheckWork, EditWork, PlanWork
from tests.support.samples.submitted import old_log, submitted
from tests.support.worlds.job_world import JobWorld, cast, spec

FEE = TaskSpec(role="codex", id="fee", goal="Add a fee\n\nIn fees.py")
SHOW = TaskSpec(role="codex", id="show", goal="Show the fee", needs=("fee",))
SPEC = "All amounts are in cents"
PLAN = Planned(tasks=(FEE, SHOW), summary="I have assumed a flat fee")
ACCEPT = PilotApproved(by="ann", question=1)
OLD = old_log(without="shares_plans")


def begun(job, submit=submitted):
    world = JobWorld(job, submit)
    world.imports()
    return world


def planned(submit=submitted, **fields):
    pipeline = Pipeline(generate=("codex",), review=(), test=())
    usual = {"files": (), "goal": SPEC, "pipeline": pipeline, "human": HumanSpec(at_terminal=True)}
    world = begun(spec(planner="codex", plans_goals=True, **usual | fields), submit)
    world.answer(world.one(PlanWork)[0], result=PLAN)
    return world


def answer(world, text="Use one step"):
    cast(world, MessageSent(task_id=world.state.waiting_planner.task.task_id, text=text, by="ann"))


def refusal(world, action):
    command = CommandSubmitted(submission=Submission(offset=999), action=action)
    fact = JobFact(fact_id="x", job_id=world.state.job_id, timestamp=world.now, source="", payload=command)
    after, (reply,) = fold(world.state, fact)
    assert not after.units
    return f"{reply.refusal.field}: {reply.refusal.reason}"


def retried(world):
    return begun(Leftovers(world.state, world.state.spec, {}, (), ()).plan())


def test_no_step_starts_until_the_user_accepts():
    world = planned()
    assert (world.doing(), world.state.planned) == ([], None)
    (request,) = requests_of(JobView(world.state))
    assert request.paragraphs[:2] == ("1. fee: Add a fee", "2. show: Show the fee (after fee)")
    assert request.paragraphs[-2:] == ("The planner writes:", f"  {PLAN.summary}")
    assert "no list of goals" in refusal(world, GoalAdded(text="More", by="ann"))
    cast(world, ACCEPT)
    assert world.one(EditWork)[0].goal == FEE.goal
    assert (world.state.planned, requests_of(JobView(world.state))) == (PLAN, [])


@pytest.mark.parametrize(
    "fields",
    [
        {"human": HumanSpec()},
        {"human": HumanSpec(wait_for_answers=True)},
        {"human": HumanSpec(at_terminal=True, wait_for_answers=False)},
        {"plan_only": True},
        {"submit": OLD},
    ],
)
def test_other_plans_do_not_wait(fields):
    assert planned(**fields).state.planned == PLAN


def test_the_planner_revises_as_often_as_it_is_answered():
    world = planned()
    for number in range(1, 6):
        answer(world, f"Answer {number}")
        task, work = world.one(PlanWork)
        assert (work.messages[-1].text, task.last_message) == (f"Answer {number}", number)
        assert "no longer waits" in refusal(world, replace(ACCEPT, question=number))
        assert "only while" in refusal(world, MessageSent(task_id=task.task_id, text="And", by="ann"))
        world.answer(task, result=Planned(tasks=(FEE,)))
    assert "no longer waits" in refusal(world, ACCEPT)
    cast(world, replace(ACCEPT, question=6))
    assert len(world.state.units) == 1


def test_a_step_gets_the_edited_goal_its_place_and_its_effort():
    world = planned()
    cast(world, replace(ACCEPT, goal="In groschen", tasks=(replace(FEE, effort="max"), SHOW)))
    task, work = world.one(EditWork)
    assert task.choice.effort == "max"
    assert work.plan == (
        "Your task is the step “fee: Add a fee” of a plan. Do only that step.\n\n"
        "The steps of the plan:\n1. fee: Add a fee\n2. show: Show the fee (after fee)\n\n"
        "The plan's goal, whose rules apply to every step:\nIn groschen"
    )
    cast(world, GoalAdded(text="Mend a typo", by="ann"))
    assert (world.queue[-1].goal, world.queue[-1].work.plan) == ("Mend a typo", "")


def test_a_steps_own_effort_does_not_follow_the_settings_file():
    world = planned(given=GivenSettings(from_file=("model", "effort")))
    cast(world, replace(ACCEPT, tasks=(replace(FEE, effort="max"), SHOW)))
    own, other = (state.task.choice for state in world.state.tasks.values() if state.unit)
    file = AgentWish(effort="low")
    assert [choose_agent(one, AgentWish(), file).effort for one in (own, other)] == ["max", "low"]


@pytest.mark.parametrize(
    "task", [replace(FEE, role="claude-code"), replace(FEE, path="a.py"), replace(FEE, goal=" ")]
)
def test_an_edit_needs_the_agents_of_the_job(task):
    assert refusal(planned(), replace(ACCEPT, tasks=(task,))).startswith("tasks[0]: it is no step")


@pytest.mark.parametrize("text", ["", "goal: g", "goal: g\ntasks: []", plan_text("g", [FEE]) + "check: x"])
def test_an_edit_has_only_a_goal_and_tasks(text):
    with pytest.raises(BadInput, match="needs `goal` and `tasks`"):
        parse_plan_text(text, "codex")


def test_a_step_without_a_role_gets_the_agent_of_the_plan():
    edited = parse_plan_text(plan_text("g", [FEE]) + "- goal: Log it\n", "aider")
    assert [task.role for task in edited.tasks] == ["codex", "aider"]


def test_the_board_names_the_step_with_a_mistake():
    with pytest.raises(BadInput) as refused:
        parse_plan_text(plan_text("g", [FEE]) + "- needs: 1\n", "codex")
    assert describe(refused.value).startswith("tasks[1].needs: ")


def test_mcp_shows_a_waiting_plan_with_the_command_that_starts_it():
    job = planned().state
    shown = ToolResults(str).job(report_of(JobView(job), 0))
    assert f"convoy approve {job.job_id[:8]}" in shown["next"]
    assert shown["data"]["plan"]["steps"] == ["fee: Add a fee", "show: Show the fee"]


def test_down_leaves_a_plan_waiting_unless_its_job_is_ending(monkeypatch):
    world = planned()
    jobs = AsyncMock(**{"recent.return_value": [world.state]})
    monkeypatch.setattr(down, "cancel_and_wait", cancel := AsyncMock())
    [line] = asyncio.run(down._cancel_jobs(Mock(jobs=lambda: jobs), ["codex"]))
    assert "still waits for you" in line
    assert not cancel.called
    world.cancel()
    assert not awaits_person(world.state)


@pytest.mark.parametrize("status", [JobStatus.CANCELLED, JobStatus.TIMED_OUT])
def test_the_retry_of_a_plan_that_nobody_accepted_continues_its_planner(status):
    world = planned()
    answer(world)
    first = world.one(PlanWork)[0]
    world.answer(first, result=PLAN)
    if status is JobStatus.CANCELLED:
        world.cancel()
        world.answer_voids()
    while world.state.ends_as is None:
        world.pass_deadline()
    world.ends(status)
    assert not world.state.units
    assert not any(state.open_question for state in world.state.tasks.values())
    again = retried(world)
    task = again.one(PlanWork)[0]
    assert (task.continues, task.messages) == ((first.task_id,), first.messages)
    again.answer(task, result=PLAN)
    assert again.state.waiting_planner.question.number == 2


def test_a_failed_preflight_ends_the_wait():
    world = planned(check="x")
    world.answer(
        world.one(CheckWork)[0], result=Checked(passed=False, executed=False, exit_code=1, reason="no x")
    )
    world.answer_voids()
    world.ends(JobStatus.FAILED, "no x")


@pytest.mark.parametrize("submit", [submitted, OLD])
def test_a_step_of_a_file_gets_the_plan_and_the_report_of_its_need_also_in_a_retry(submit):
    world = begun(spec(files=(), goal=SPEC, tasks=(FEE, SHOW)), submit)
    result = Worked(report=AgentReport(did="Added fee()"))
    world.answer(world.one(EditWork)[0], result=result, changed=["fees.py"])
    task, work = world.one(EditWork)
    if submit is OLD:
        assert (work.plan, work.answers) == ("", ())
        return
    assert "“show: Show the fee”" in work.plan
    assert [(answer.task, answer.text) for answer in work.answers] == [("fee", "Did: Added fee()")]
    world.void(task)
    world.ends(JobStatus.PARTIAL)
    again = retried(world).one(EditWork)[1]
    assert (again.plan, again.answers) == (work.plan, work.answers)


@pytest.mark.parametrize("goal", ["", FEE.goal, f"{FEE.goal}\n{SHOW.goal}"])
def test_separate_goals_are_no_plan(goal):
    assert make_outline(spec(goal=goal), (FEE, SHOW)) == ()


def test_a_goal_that_a_task_takes_as_its_own_is_no_plan():
    assert make_outline(spec(), (FEE, TaskSpec(role="codex"))) == ()


def test_an_outline_has_a_limit():
    assert len(make_outline(spec(), (FEE,) * MAX_PLANNED_TASKS)) == MAX_PLANNED_TASKS
    assert make_outline(spec(), (FEE,) * (MAX_PLANNED_TASKS + 1)) == UNLISTED
