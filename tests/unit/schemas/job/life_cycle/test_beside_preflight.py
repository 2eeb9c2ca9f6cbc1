"""Agents that work while their job's preflight runs."""

import pytest

from codeconvoy.orchestrator.actions.continuing.leftovers import Leftovers
from codeconvoy.schemas.job.life_cycle.preflight import is_cleared
from codeconvoy.schemas.job.state import TaskStatus
from codeconvoy.schemas.job.steering.follow_up import follow_up
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import HumanSpec, TaskSpec
from codeconvoy.schemas.tasks import CheckWork, EditWork, PlanWork
from tests.support.samples.submitted import old_log, submitted
from tests.support.worlds.begun_jobs import answer_check, answer_import, goal_spec
from tests.support.worlds.job_world import JobWorld

ASKS = HumanSpec(confirms_unchecked=True)
PLANNED = {"tasks": (), "planner": "coder", "plans_goals": True}
STEP = TaskSpec(role="coder", goal="step")


def started(submit=submitted, **fields):
    world = JobWorld(goal_spec(preflight=True, check="make", **fields), submit)
    answer_import(world)
    return world


def status_of(world, task):
    return world.state.tasks[task.task_id].status


def retry_of(world):
    return Leftovers(world.state, world.state.spec, {}, (), ()).plan()


def test_a_goal_is_dispatched_once_together_with_the_preflight():
    world = started()
    assert world.doing() == ["CheckWork", "EditWork"]
    assert [task.awaits_preflight for task in world.queue] == [False, False, True]
    assert not is_cleared(world.state)
    world.passes_preflight()
    assert is_cleared(world.state)
    assert (world.doing(), len(world.queue)) == (["EditWork"], 3)


@pytest.mark.parametrize(
    "fields",
    [
        {"submit": old_log(without="overlaps_preflight")},
        {"tasks": (STEP, TaskSpec(role="model", path="a.py"))},
        {"tasks": (), "until": "lint"},
    ],
)
def test_old_logs_files_and_campaigns_wait_for_the_verdict(fields):
    world = started(**fields)
    assert world.doing() == ["CheckWork"]
    world.passes_preflight()
    assert world.doing()
    assert not any(task.awaits_preflight for task in world.queue)


@pytest.mark.parametrize(
    ("has_begun", "effect"),
    [(False, "no agent was started"), (True, "the agents are paused with their work")],
)
@pytest.mark.parametrize(
    ("verdict", "status"),
    [({"executed": False}, JobStatus.FAILED), ({"checks_nothing": True}, JobStatus.CANCELLED)],
)
def test_a_verdict_that_ends_the_job_stops_its_agents_for_a_retry(verdict, status, has_begun, effect):
    world = started(human=ASKS)
    task, _ = world.one(EditWork)
    if has_begun:
        world.begins_turn(task)
    answer_check(world, **verdict)
    assert (status_of(world, task), is_cleared(world.state)) == (TaskStatus.VOIDED, False)
    world.answer_voids()
    world.ends(status, effect)
    retry = retry_of(world)
    assert retry.retry.tasks[0].continues == (task.task_id,)
    assert retry.human.confirms_unchecked
    assert follow_up(world.state, [world.state.tasks[task.task_id]]).human.confirms_unchecked


@pytest.mark.parametrize("human", [ASKS, HumanSpec()])
@pytest.mark.parametrize("has_verdict", [False, True])
def test_a_retry_asks_only_if_the_question_is_still_open(human, has_verdict):
    world = started(human=human)
    if has_verdict:
        world.passes_preflight()
    world.cancel()
    world.answer_voids()
    world.ends(JobStatus.CANCELLED)
    assert retry_of(world).human.confirms_unchecked is (human is ASKS and not has_verdict)


def test_agents_do_not_wait_for_a_preflight_that_has_failed_itself():
    world = started()
    world.void(world.one(CheckWork)[0], "no sandbox")
    world.answer_voids()
    world.ends(JobStatus.FAILED, "no sandbox")


def test_a_verdict_stops_the_agents_of_a_job_that_is_out_of_money():
    world = started(tasks=(STEP, STEP))
    spender, waiter = (task for task in world.waiting() if task.awaits_preflight)
    world.void(spender, "no money", is_over_budget=True)
    answer_check(world, executed=False)
    assert status_of(world, waiter) is TaskStatus.VOIDED


def test_the_wait_for_the_verdict_costs_no_round():
    world = started()
    task, _ = world.one(EditWork)
    world.pass_deadline()
    assert status_of(world, world.one(CheckWork)[0]) is TaskStatus.LAST_CALL
    assert status_of(world, task) is TaskStatus.DISPATCHED
    deadline = world.state.tasks[task.task_id].deadline
    world.now += 5_000
    world.passes_preflight()
    assert world.state.tasks[task.task_id].deadline == deadline + 5_000
    world.pass_deadline()
    assert status_of(world, task) is TaskStatus.LAST_CALL


@pytest.mark.parametrize("is_plan_first", [False, True])
def test_a_planner_works_beside_the_preflight(is_plan_first):
    world = started(**PLANNED)
    assert world.doing() == ["CheckWork", "PlanWork"]
    steps = [world.passes_preflight, lambda: world.plans(STEP)]
    for step in reversed(steps) if is_plan_first else steps:
        step()
    assert world.doing() == ["EditWork"]
    assert world.one(EditWork)[0].awaits_preflight is is_plan_first


@pytest.mark.parametrize(("executed", "status"), [(True, JobStatus.SUCCEEDED), (False, JobStatus.FAILED)])
def test_a_mere_plan_ends_with_the_verdict(executed, status):
    world = started(plan_only=True, **PLANNED)
    world.plans(STEP)
    assert world.state.ends_as is None
    answer_check(world, executed=executed)
    assert world.state.ends_as is status


def test_a_retry_gets_the_plan_that_was_begun_before_the_verdict():
    world = started(**PLANNED)
    world.begins_turn(task := world.one(PlanWork)[0])
    answer_check(world, executed=False)
    assert status_of(world, task) is TaskStatus.DISPATCHED
    world.plans(STEP)
    world.ends(JobStatus.FAILED)
    assert (retry_of(world).planner, retry_of(world).tasks) == ("", (STEP,))


def test_a_planner_that_has_not_begun_is_stopped():
    world = started(**PLANNED)
    task, _ = world.one(PlanWork)
    answer_check(world, executed=False)
    assert status_of(world, task) is TaskStatus.VOIDED
