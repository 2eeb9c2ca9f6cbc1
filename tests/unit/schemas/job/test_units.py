"""What belongs to which unit of a job, and what is taken back if one of them is rejected."""

from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import TaskKind, TaskSpec
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import EditWork, RevertWork, ReviewWork, TestWork
from tests.support.worlds.job_world import EDITS_ONLY, NO_TESTS, JobWorld, spec


def test_of_a_rejected_file_only_its_own_changes_are_taken_back() -> None:
    tasks = tuple(TaskSpec(role="g", path=path, also=("util.py",)) for path in ("a.py", "b.py"))
    world = JobWorld(spec(files=(), tasks=tasks, pipeline=NO_TESTS, max_rounds=1))
    world.imports("a.py", "b.py", "util.py")
    rejected = world.one(EditWork, "a.py")
    for found in (rejected, world.one(EditWork, "b.py")):
        world.writes(found, found[0].path, "util.py")
    world.votes(path="b.py")
    world.votes(False, path="a.py")
    work = world.one(RevertWork)[1]
    assert (work.paths, work.tasks) == (("a.py", "util.py"), (rejected[0].task_id,))
    world.reverts()
    assert JobView(world.state).files_changed == {"g": {"b.py", "util.py"}}
    world.ends(JobStatus.PARTIAL)


def test_nothing_rejected_stays_in_a_file_that_is_judged_on_its_own() -> None:
    tasks = (TaskSpec(role="g", path="a.py", also=("b.py",)), TaskSpec(role="g", path="b.py"))
    world = JobWorld(spec(files=(), tasks=tasks, pipeline=NO_TESTS, max_rounds=1))
    world.imports("a.py", "b.py")
    first = world.one(EditWork, "a.py")
    second = world.one(EditWork, "b.py")
    world.writes(first, "a.py", "b.py")
    world.writes(second)
    world.votes(False, path="a.py")
    assert world.one(RevertWork)[1].paths == ("a.py",), "b.py is judged on its own"
    world.reverts()
    world.votes(False, path="b.py")
    work = world.one(RevertWork)[1]
    assert (work.paths, set(work.tasks)) == (("b.py",), {first[0].task_id, second[0].task_id})
    world.reverts()
    world.ends(JobStatus.FAILED)


def test_a_rejected_change_that_others_have_built_on_is_told() -> None:
    world = JobWorld(spec(pipeline=NO_TESTS, max_rounds=1))
    world.imports("a.py")
    world.writes(world.one(EditWork))
    world.votes(approved=False)
    world.answer(world.one(RevertWork)[0], result=Worked(stayed=("a.py",)))
    assert JobView(world.state).files_changed == {"generator": {"a.py"}}
    reason = "0 of 1 files done; a.py: review: it is wrong; others have built on a.py, which stay"
    world.ends(JobStatus.PARTIAL, reason)


def test_a_file_that_a_task_reads_or_tests_is_edited_if_a_glob_matches_it() -> None:
    tasks = (
        TaskSpec(role="g", path="api.md", reads=("src/app.py", "src/old.py", "setup.py")),
        TaskSpec(role="t", path="src/app.py", kind=TaskKind.TEST),
    )
    globs = {"files": ("src/*.py",), "exclude": ("old.py",)}
    world = JobWorld(spec(tasks=tasks, pipeline=EDITS_ONLY, **globs))
    world.imports("src/app.py", "src/util.py", "src/old.py", "setup.py", "api.md")
    edited = [task.path for task in world.queue if isinstance(task.work, EditWork)]
    assert edited == ["api.md", "src/app.py", "src/util.py"]


def test_a_role_writes_two_tests_of_one_file() -> None:
    tasks = tuple(
        TaskSpec(role="t", path="a.py", kind=TaskKind.TEST, goal=goal) for goal in ("edge cases", "errors")
    )
    world = JobWorld(spec(files=(), tasks=tasks))
    world.imports("a.py")
    written = [task for task in world.queue if isinstance(task.work, TestWork)]
    assert len({task.task_id for task in written}) == len(world.state.units) == 2


def test_a_job_has_time_for_a_person_and_then_for_the_rest() -> None:
    world = JobWorld(spec(pipeline=NO_TESTS, deadline_seconds=600))
    world.imports("a.py")
    task, _ = world.one(EditWork)
    world.send_back(task, "clash", Strategy.THREE_WAY, Strategy.REWORK)
    began = world.now
    ends = world.now + 86_400_000
    for _ in range(100):
        world.pass_deadline()
    assert began < world.now < ends
    state = world.state.tasks[task.task_id]
    world.answer(state.task, result=Worked(), changed=["a.py"])
    assert world.state.deadline == world.now + 600_000
    assert world.one(ReviewWork)
    world.votes()
    world.ends(JobStatus.SUCCEEDED)
