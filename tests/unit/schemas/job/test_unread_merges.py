"""A finished goal that only has to read a merge is not lost if the budget ends first."""

from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.job.state import TaskStatus
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import TaskSpec
from codeconvoy.schemas.results import Worked
from tests.support.samples.submitted import old_log, submitted
from tests.support.worlds.job_world import EDITS_ONLY, JobWorld, spec


def begin(submit=submitted, **fields):
    tasks = tuple(TaskSpec(role="agent", goal=goal) for goal in "abc")
    world = JobWorld(spec(files=(), tasks=tasks, pipeline=EDITS_ONLY, **fields), submit)
    world.imports()
    return world, *world.waiting()


def meet(world, task, *, to_confirm=True):
    strategies = task.terms.strategies[2:]
    world.answer(
        task, AnswerKind.SENT_BACK, to_confirm=to_confirm, strategies=strategies, contested=("a.py",)
    )


def status(world, task):
    return world.state.tasks[task.task_id].status


def test_a_merge_that_is_found_after_the_budget_has_ended_gets_its_round():
    world, first, second, third = begin()
    world.void(first, is_over_budget=True)
    meet(world, second)
    meet(world, third, to_confirm=False)
    assert (status(world, second), status(world, third)) == (TaskStatus.DISPATCHED, TaskStatus.FAILED)
    world.answer(world.waiting()[0], result=Worked(), changed=["a.py"])
    assert status(world, second) is TaskStatus.DONE
    world.ends(JobStatus.BUDGET_EXHAUSTED)


def test_a_goal_keeps_its_place_in_the_line_for_a_claim():
    world, first, second, third = begin()
    world.grants_claims = False
    meet(world, second)
    meet(world, third, to_confirm=False)
    world.void(first, is_over_budget=True)
    assert (status(world, second), status(world, third)) == (TaskStatus.WAITING, TaskStatus.VOIDED)
    world.say(world.grant_of(second.task_id))
    assert status(world, second) is TaskStatus.DISPATCHED


def test_a_goal_keeps_its_place_in_the_line_for_an_agent():
    world, first = begin(parallel=1)
    world.merges(first)
    (second,) = (task for task in world.waiting() if task.task_id != first.task_id)
    meet(world, first)
    world.void(second, is_over_budget=True)
    assert [task.task_id for task in world.waiting() if task.is_confirmation] == [first.task_id]


def test_no_round_begins_in_an_old_log():
    world, first, second, _ = begin(old_log(without="lands_unread_merges"))
    world.void(first, is_over_budget=True)
    meet(world, second)
    assert status(world, second) is TaskStatus.FAILED


def test_no_round_begins_after_a_cancel():
    world, _, second, _ = begin()
    world.cancel()
    meet(world, second)
    assert not status(world, second).is_open
