"""Goals that are added to a running job."""

from codeconvoy.schemas.job_facts import GoalAdded
from codeconvoy.schemas.job_spec import TaskSpec
from tests.support.worlds.job_world import EDITS_ONLY, JobWorld, cast, spec

BANNER = GoalAdded(text="Add a banner", by="ann")


def two_goals(**fields):
    tasks = (TaskSpec(role="a", goal="Add paging"), TaskSpec(role="b", goal="Show prices"))
    return JobWorld(spec(files=(), tasks=tasks, pipeline=EDITS_ONLY, **fields))


def authors(world):
    return [(state.task.role, state.task.goal) for state in world.state.tasks.values() if state.unit]


def test_a_goal_is_added_once_before_or_after_the_start_and_the_roles_alternate():
    world = two_goals()
    cast(world, BANNER)
    world.imports()
    cast(world, BANNER)
    cast(world, GoalAdded(text="Fix the tax", by="ann"))
    expected = [("a", "Add paging"), ("b", "Show prices"), ("a", "Add a banner"), ("b", "Fix the tax")]
    assert authors(world) == expected
    assert [(task.role, task.goal) for task in world.waiting()] == expected
    assert [(task.role, task.goal) for task in world.state.spec.tasks] == expected  # for a retry


def test_an_added_goal_waits_for_a_free_agent():
    world = two_goals(parallel=2)
    world.imports()
    cast(world, BANNER)
    first, _ = world.waiting()
    world.answer(first)
    assert BANNER.text in [task.goal for task in world.waiting()]


def test_a_job_on_files_takes_no_goal():
    world = JobWorld(spec())
    world.imports()
    before = authors(world)
    cast(world, BANNER)
    assert authors(world) == before
    assert not world.state.spec.tasks
