"""Each wait gets one deadline, and ends only when that has passed."""

import pytest

from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job.state import JobState, TaskStatus
from codeconvoy.schemas.job.state_parts.features import NEVER
from codeconvoy.schemas.job.step import Propose
from codeconvoy.schemas.job.timing.waits import GRACE_SECONDS, due_facts, next_look, timed_facts
from codeconvoy.schemas.job_facts import DeadlinePassed, JobFinished, JobStatus, TaskDispatched, TasksWaiting
from codeconvoy.schemas.job_spec import HumanSpec
from codeconvoy.schemas.results import Asked, Worked
from codeconvoy.schemas.tasks import EditWork, PublishWork
from tests.support.samples.submitted import submitted
from tests.support.worlds.begun_jobs import at_work, fold_alone, goal_spec, task_state
from tests.support.worlds.job_world import spec

ROUND_MS = 1_000 * (goal_spec().round_seconds + GRACE_SECONDS)


def closing():
    world, task = at_work()
    world.answer(task, result=Worked())
    return world


def test_a_repeated_fact_moves_no_deadline():
    world, task = at_work()
    before = world.state.deadline, task_state(world, task).deadline
    world.say(
        TaskDispatched(task_id="", round=0, deadline=5),
        TaskDispatched(task_id=task.task_id, round=1, deadline=5),
    )
    assert (world.state.deadline, task_state(world, task).deadline) == before
    assert world.state.closing.deadline == NEVER


def test_one_fact_sets_the_deadlines_of_rounds_that_begin_together():
    world, first = at_work(3)
    fact = world.log[-1].payload
    assert sorted(round_.task_id for round_ in (fact, *fact.also)) == sorted(
        task.task_id for task in world.waiting()
    )
    assert task_state(world, first).deadline == world.now + ROUND_MS


def test_a_wait_does_not_end_before_its_deadline():
    world, task = at_work()
    world.now += ROUND_MS - 1
    world.say(DeadlinePassed(), DeadlinePassed(task_id=task.task_id, round=1))
    assert (task_state(world, task).status, world.proposed) == (TaskStatus.DISPATCHED, [])


def test_only_its_own_deadline_repeats_a_close():
    world = closing()
    deadline = world.now + 1_000 * GRACE_SECONDS
    for round_, at in ((1, deadline - 1), (2, deadline), (0, world.state.deadline)):
        job, commands = fold_alone(world.state, DeadlinePassed(round=round_), at)
        assert (job.ends_as, commands) == (None, ())
    job, commands = fold_alone(world.state, DeadlinePassed(round=1), deadline)
    assert (job.passed, commands) == (deadline, (Propose("", 0, world.close),))


@pytest.mark.parametrize(
    ("role", "gained", "status"), [("coder", 300, TaskStatus.DISPATCHED), ("other", 0, TaskStatus.LAST_CALL)]
)
def test_time_behind_other_jobs_in_a_queue_does_not_count(role, gained, status):
    world, task = at_work(2)
    deadline = world.state.deadline
    world.say(TasksWaiting(role=role, waited_ms=600))
    world.pass_deadline()
    assert (world.state.deadline - deadline, task_state(world, task).status) == (gained, status)


def test_a_report_from_a_queue_sets_no_missing_deadline():
    job, _ = fold_alone(JobState(job_id="job"), submitted(spec()))
    assert fold_alone(job, TasksWaiting(role="git", waited_ms=600))[0].deadline == job.deadline


@pytest.mark.parametrize(("goals", "end"), [(1, None), (2, JobStatus.TIMED_OUT)])
def test_a_job_outlasts_its_deadline_only_if_it_waits_for_nothing_but_people(goals, end):
    world, task = at_work(goals, deadline_seconds=5, strategies=(Strategy.HUMAN,))
    world.send_back(task)
    world.pass_deadline()
    assert (world.state.ends_as, world.state.passed) == (end, 0 if end else world.now)


def test_a_late_merge_names_the_worker_that_it_waits_for():
    world, task = at_work()
    world.merges(task)
    world.pass_deadline()
    assert "convoy worker merge" in task_state(world, task).troubles[-1].reason


def test_each_try_to_merge_gets_its_time_once_and_all_are_one_conflict():
    world, task = at_work()
    world.merges(task, 1)
    world.pass_deadline()
    deadline = world.now + ROUND_MS
    for _ in range(2):
        world.merges(task, 2)
        world.now += 500
    state = task_state(world, task)
    assert (state.deadline, state.conflict.proposed_at, world.state.tally.conflicts) == (deadline, 1_000, 1)


def test_only_the_first_delay_of_a_merge_restarts_its_time():
    world, task = at_work()
    world.merges(task)
    for _ in range(2):
        world.now += 500
        world.delay(task, "no model", merge=1)
    assert task_state(world, task).deadline == 1_500 + ROUND_MS


def test_neither_an_ended_round_nor_a_closed_job_waits_for_a_merge():
    world = closing()
    world.merges(world.queue[-1])
    world.closes()
    task, _ = world.one(PublishWork)
    world.merges(task)
    assert (task_state(world, task).status, world.state.tally.conflicts) == (TaskStatus.DISPATCHED, 0)


def test_nothing_is_due_before_a_submission_or_after_the_end():
    world, _ = at_work()
    world.say(JobFinished(status=JobStatus.FAILED, reason="given up"))
    for job in (JobState(job_id="job"), world.state):
        assert (next_look(job), timed_facts(job, NEVER), list(due_facts(job, NEVER))) == (None, [], [])


def test_a_late_report_of_a_delay_is_ignored():
    world = closing()
    world.delay(world.queue[-1], "no model")
    assert task_state(world, world.queue[-1]).troubles == ()


def test_an_answer_from_before_a_round_began_does_not_extend_it():
    world, task = at_work()
    world.send_back(task)
    world.pass_deadline()
    assert world.queue[-1].is_last_call


def test_an_agent_goes_on_if_its_question_is_not_answered_in_time():
    world, task = at_work(human=HumanSpec(deadline_seconds=5, wait_for_answers=True))
    world.answer(task, result=Asked(question="Which?"))
    world.pass_deadline()
    assert (task_state(world, task).task.messages, world.proposed) == (world.one(EditWork)[0].messages, [])
