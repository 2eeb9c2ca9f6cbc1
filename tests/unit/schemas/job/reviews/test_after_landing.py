"""A file that has landed is reviewed and tested, and its changes or its tests are reverted if they fail."""

import pytest
from msgspec.structs import replace

from codeconvoy.schemas.ids import task_id
from codeconvoy.schemas.job.reviews.stages import judgements
from codeconvoy.schemas.job.state_parts.features import Discussion
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import Pipeline, RetriedTask, Retry, TaskKind
from codeconvoy.schemas.proposals import Judged
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import EditWork, RevertWork, ReviewWork, TestWork
from tests.support.worlds.job_world import JOB, NO_TESTS, JobWorld, spec
from tests.support.worlds.steered_job import SteeredJob, goal

TESTS_ONLY = Pipeline(review=())
TEST_PATH = "tests/convoy/test_a.py"
EDIT = goal("a", path="a.py")
TEST = goal("t", path="a.py", kind=TaskKind.TEST)


def landed(*others, pipeline=TESTS_ONLY, **fields):
    job = SteeredJob(EDIT, *others, pipeline=pipeline, **fields)
    job.land("a")
    return job


def test_the_ids_of_tasks_follow_from_the_visits_of_their_unit():
    """Stored answers name these ids."""
    job = landed(pipeline=Pipeline())
    job.votes()
    job.writes(job.one(TestWork))
    job.runs("regressed")
    review, _, run, revert = (task.task_id for task in job.queue[-4:])
    assert review == task_id(JOB, "review", "reviewer", "a.py", 1)
    assert run == task_id(JOB, "run", "runner", "a.py", 3)
    assert revert == task_id(JOB, "revert", "git", "a.py", 4)


def test_a_rejection_goes_to_the_last_author_who_changed_the_file():
    job = landed(goal("b", path="a.py"), goal("c", path="a.py"), pipeline=NO_TESTS, max_rounds=2)
    job.land("b")
    job.answer(job["c"].task, result=Worked())
    job.votes(False)
    assert job.statuses == "done dispatched done"
    job.land("b", reply="Corrected")
    job.votes()
    assert job["b"].discussion == Discussion()


def test_a_file_counts_as_reviewed_at_its_earliest_approval():
    job = landed(goal("b"), goal("c"), pipeline=Pipeline(review=("x", "y", "z"), test=()))
    job.votes(False)
    for name in "bc":
        job.land(name)
        job.votes()
    assert list(judgements(job.state.units["a.py"])) == [Judged(path="a.py", snapshot=2)]


def test_a_failed_review_and_a_failed_revert_are_both_named():
    job = landed(pipeline=NO_TESTS)
    job.void(job.one(ReviewWork)[0], "crashed")
    job.void(job.one(RevertWork)[0], "no disk")
    job.ends(JobStatus.PARTIAL, "crashed")
    assert "no disk" in job.state.reason


def test_a_file_fails_with_its_tester():
    job = landed()
    job.void(job.one(TestWork)[0], "crashed")
    assert job.stages == {"a.py": "failed"}
    assert "crashed" in job.state.units["a.py"].untested


@pytest.mark.parametrize(("task", "stage"), [(EDIT, "done"), (TEST, "failed")])
def test_existing_tests_that_cannot_run_are_not_reverted(task, stage):
    world = JobWorld(spec(files=(), tasks=(task,), pipeline=TESTS_ONLY))
    world.imports("a.py", TEST_PATH)
    if task is EDIT:
        world.writes(world.one(EditWork))
    world.answer(world.one(TestWork)[0], result=Worked())
    world.runs("not_executed", cause="no torch\ndetails")
    (unit,) = world.state.units.values()
    assert (unit.stage, unit.untested) == (stage, "no torch")


def test_a_task_that_only_writes_tests_is_blamed_for_their_failure():
    job = SteeredJob(TEST, max_rounds=2)
    for _ in range(2):
        job.writes(job.one(TestWork))
        job.runs("regressed")
    job.reverts()
    assert job.stages == {"a.py#agent": "failed"}


def test_only_the_first_obstacles_are_counted(monkeypatch):
    monkeypatch.setattr("codeconvoy.schemas.job.reviews.after_landing.MAX_OBSTACLES", 1)
    job = SteeredJob(*(replace(TEST, id=name) for name in "abc"))
    for cause in ("first", "other", "first"):
        job.writes(job.one(TestWork))
        job.runs("not_executed", cause=cause)
    assert job.state.obstacles == {"first": 2}
    assert list(job.stages) == ["a.py#agent", "a.py#agent 2", "a.py#agent 3"]


@pytest.mark.parametrize(("follow_up", "earlier"), [("", ("earlier",)), ("key", ())])
def test_a_retry_reverts_the_earlier_work_too_and_a_follow_up_does_not(follow_up, earlier):
    job = landed(
        pipeline=NO_TESTS,
        retry=Retry(follow_up=follow_up, tasks=(RetriedTask(index=0, continues=("earlier",)),)),
    )
    job.votes(False)
    assert job.one(RevertWork)[1].tasks == (job["a"].task.task_id, *earlier)


def test_a_rejected_task_reverts_nothing_in_a_file_that_has_its_own_review():
    job = landed(goal("idle", path="a.py"), goal("b", path="b.py"), pipeline=NO_TESTS)
    job.answer(job["b"].task, result=Worked(), changed=["a.py"])
    job.votes(False)
    assert job.stages == {"a.py": "generate", "b.py": "failed"}


def test_a_changed_test_file_makes_both_judgements_stale_but_is_not_rewritten():
    job = landed(pipeline=Pipeline())
    job.votes()
    job.tests()
    job.closes(TEST_PATH)
    unit = job.state.units["a.py"]
    assert (unit.reviewed, unit.tested, job.state.tally.stale) == (-1, -1, 1)
    job.votes()
    assert job.doing() == ["RunWork"]


def test_tests_are_rewritten_if_any_author_has_changed_the_file_since():
    job = landed(goal("b", path="a.py"), max_rounds=2)
    job.land("b")
    job.writes(job.one(TestWork))
    job.runs("regressed")
    job.land("b")
    assert job.doing() == ["TestWork"]


def test_a_file_that_lands_after_the_budget_is_used_up_gets_no_review():
    job = SteeredJob(EDIT, goal("b"), pipeline=NO_TESTS)
    job.void(job["b"].task, is_over_budget=True)
    job.land("a")
    assert job.doing() == []
