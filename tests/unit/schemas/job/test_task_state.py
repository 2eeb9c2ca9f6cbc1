"""What readers of a job learn from the state of a task."""

import pytest
from msgspec.structs import replace

from codeconvoy.schemas.job.state import JobState, TaskStatus, restored
from codeconvoy.schemas.job.timing.waits import next_wait
from codeconvoy.schemas.job_facts import MessageSent, StopRequested, TaskDropped
from codeconvoy.schemas.results import Asked
from tests.support.worlds.begun_jobs import at_work, goal_spec, task_state
from tests.support.worlds.job_world import cast


@pytest.mark.parametrize("is_blocker", [False, True])
def test_a_question_is_open_until_its_task_is_stopped(is_blocker):
    world, task = at_work(2)
    assert task_state(world, task).blocker == ""
    world.answer(task, result=Asked(question="Which?", is_blocker=is_blocker))
    state = task_state(world, task)
    assert (state.open_question.text, state.blocker) == ("Which?", "Which?" if is_blocker else "")
    cast(world, StopRequested(task_id=task.task_id, by="ann"))
    assert (task_state(world, task).open_question, task_state(world, task).blocker) == (None, "")


def test_a_task_is_dropped_until_it_is_continued():
    world, task = at_work(2)
    assert not task_state(world, task).status.is_unfinished
    world.void(task)
    world.say(TaskDropped(task_id=task.task_id, round=1, by="ann"))
    assert task_state(world, task).is_dropped
    cast(world, MessageSent(task_id=task.task_id, text="Again", by="ann"))
    world.void(task_state(world, task).task)
    assert not task_state(world, task).is_dropped


def test_a_script_is_open_until_its_task_has_landed_something():
    state = task_state(*at_work(script="codemod"))
    assert state.has_open_script
    assert not replace(state, changed=("a",)).has_open_script
    assert not replace(state, status=TaskStatus.DONE).has_open_script
    assert not task_state(*at_work()).has_open_script


def test_a_job_is_assembled_from_its_stored_tasks_and_units():
    job = at_work(2, owner="ann")[0].state
    empty = JobState(job_id="job")
    head = replace(job, tasks=empty.tasks, units=empty.units, deadlines=empty.deadlines)
    whole = restored(head, job.tasks.values(), job.units.values())
    assert (whole.tasks, whole.units, next_wait(whole)) == (job.tasks, job.units, next_wait(job))
    assert (whole.owner, empty.owner) == ("ann", "")


def test_a_task_that_waits_for_a_free_agent_does_not_wait_for_its_needs():
    first, second, third = goal_spec(3).tasks
    world, _ = at_work(parallel=1, tasks=(replace(first, id="base"), second, replace(third, needs=("base",))))
    assert [state.task.goal for state in world.state.tasks.values() if state.waits_for_needs] == [third.goal]
