"""What a job does with kept work if the user's branch fails the check by itself."""

import pytest

from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.job.state import TaskStatus
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import PullRequestSpec
from codeconvoy.schemas.results import Effect
from codeconvoy.schemas.tasks import CarryWork, CheckWork, EditWork
from tests.support.worlds.begun_jobs import (
    NEXT_WORKSPACE,
    UPDATE,
    answer_check,
    begun,
    goal_spec,
    kept_change,
    task_state,
)


@pytest.mark.parametrize(
    ("effect", "needs_pass", "choice", "repairs"),
    [
        (Effect.WORSE, False, None, True),
        (Effect.NO_WORSE, True, NEXT_WORKSPACE, True),
        (Effect.NO_WORSE, False, NEXT_WORKSPACE, False),
        (Effect.NO_WORSE, True, None, False),
        (Effect.HIDDEN, True, NEXT_WORKSPACE, False),
    ],
)
def test_work_is_carried_only_if_that_can_help(effect, needs_pass, choice, repairs):
    world = begun(goal_spec(), needs_check=True, choice=choice)
    answer_check(world, is_ref_red=True, effect=effect, needs_pass=needs_pass)
    assert world.doing() == (["ImportWork"] if repairs else ["EditWork"])


@pytest.mark.parametrize(
    ("fields", "imported", "may_excuse"),
    [
        ({}, {"is_control": True}, True),
        ({}, {}, False),
        ({}, {"is_control": True, "choice": NEXT_WORKSPACE}, False),
        ({"branch": "topic"}, {"is_control": True, "choice": NEXT_WORKSPACE}, True),
        ({"pull_request": PullRequestSpec()}, {"is_control": True, "choice": NEXT_WORKSPACE}, True),
    ],
)
def test_an_update_is_excused_only_if_its_work_cannot_get_another_branch(fields, imported, may_excuse):
    world = begun(goal_spec(check="make", **UPDATE, **fields), **imported)
    world.closes()
    _, work = world.one(CheckWork)
    assert (work.may_excuse, work.control) == (may_excuse, "tip" if imported else "")


@pytest.mark.parametrize(
    ("effect", "needs_pass", "status"),
    [
        (Effect.NO_WORSE, False, JobStatus.SUCCEEDED),
        (Effect.NO_WORSE, True, JobStatus.FAILED),
        (Effect.WORSE, False, JobStatus.FAILED),
        (Effect.HIDDEN, False, JobStatus.FAILED),
    ],
)
def test_an_update_succeeds_only_if_it_breaks_nothing_further(effect, needs_pass, status):
    world = begun(goal_spec(check="make", **UPDATE), is_control=True)
    world.closes()
    answer_check(world, is_ref_red=True, effect=effect, needs_pass=needs_pass, reason="test_total")
    world.publishes()
    world.ended(status, "test_total")


def test_no_author_is_paid_for_a_red_ref_and_the_jobs_own_goals_start():
    world = begun(goal_spec(), is_control=True, carried=(kept_change("first", 1, "a"),))
    task, _ = world.one(CarryWork)
    world.answer(task, AnswerKind.SENT_BACK, check_output="...", check_cause="expired", is_head_red=True)
    assert (task_state(world, task).status, task_state(world, task).reason) == (TaskStatus.FAILED, "expired")
    assert [task.role for task in world.waiting()] == ["coder"]


def test_a_red_head_ends_the_job_if_it_stops_one_of_its_own_goals():
    world = begun(goal_spec(2), is_control=True)
    task, _ = world.one(EditWork)
    world.answer(task, AnswerKind.SENT_BACK, check_output="...", is_head_red=True)
    assert (world.state.ends_as, task_state(world, task).status) == (JobStatus.FAILED, TaskStatus.CANCELLED)
