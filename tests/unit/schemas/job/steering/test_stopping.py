"""Single tasks are stopped, dropped and continued while their job runs."""

import pytest
from msgspec.structs import replace

from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.job_facts import JobStatus, RoleUnavailable, TaskDropped
from codeconvoy.schemas.job_spec import AcceptSpec, Budget, TaskKind
from codeconvoy.schemas.tasks import ReviewWork
from tests.support.samples.submitted import old_log
from tests.support.worlds.job_world import NO_TESTS
from tests.support.worlds.steered_job import SteeredJob, goal


def test_the_first_reason_for_a_stop_stays_and_a_finished_task_is_not_stopped():
    job = SteeredJob(goal("a"), goal("b"))
    job.land("b")
    for name, reason in (("a", "too slow"), ("a", "again"), ("b", "late")):
        assert job.stop(name, reason) is None
    job.answer_voids()
    assert job.statuses == "cancelled done"
    assert "too slow" in job["a"].reason


def test_a_stop_holds_if_the_round_is_being_voided_already():
    job = SteeredJob(goal("a"), max_rounds=3)
    while not job.proposed:
        job.pass_deadline()
    job.stop("a")
    job.answer_voids()
    assert job.statuses == "cancelled"


def test_the_wait_for_a_person_does_not_count_after_a_stop():
    job = SteeredJob(goal("a"), goal("b"))
    job.ask("a")
    job.now += 5_000
    job.stop("a")
    assert job.has_full_time


def test_a_stopped_task_leaves_the_queue_for_agents():
    job = SteeredJob(*map(goal, "abc"), parallel=1)
    job.stop("b")
    assert job.state.slots.queue == (job["c"].task.task_id,)


@pytest.mark.parametrize(("name", "round_", "mark"), [("a", 1, 1), ("a", 2, None), ("b", 1, None)])
def test_only_the_present_round_of_a_failed_task_can_be_dropped(name, round_, mark):
    job = SteeredJob(goal("a"), goal("b"))
    job.void(job["a"].task)
    job.say(TaskDropped(task_id=job[name].task.task_id, round=round_, by="ann"))
    assert job[name].control.dropped_round == mark


def test_an_old_job_stops_its_own_authors_if_their_role_cannot_run():
    job = SteeredJob(goal("a"), replace(goal("b"), role="other"), submit=old_log(without="stops_any_role"))
    job.say(RoleUnavailable(role="agent", reason="no key"))
    assert job.statuses == "voided dispatched"


def test_a_job_fails_with_the_cause_if_its_planner_cannot_run():
    job = SteeredJob(planner="planner", plans_goals=True)
    job.say(RoleUnavailable(role="planner", reason="no key"))
    job.answer_voids()
    job.ends(JobStatus.FAILED, "no key")
    job.say(RoleUnavailable(role="late", reason="no key"))
    assert list(job.state.following.unavailable_roles) == ["planner"]


def test_only_a_call_of_the_present_round_stops_a_task_at_its_limit():
    job = SteeredJob(goal("a"), budget=Budget(task_usd=0.5), max_rounds=2)
    earlier = job["a"].task
    job.void(earlier, is_retryable=True)
    job.spend(job["a"].task, 0.5)
    job.spend(earlier, 0)
    job.spend(replace(earlier, task_id="unknown"), 1)
    assert job.statuses == "dispatched"
    job.spend(job["a"].task, 0)
    assert job.statuses == "voided"


def test_a_continued_task_has_all_its_rounds_again():
    job = SteeredJob(goal("a"), goal("b"), max_rounds=2)
    job.void(job["a"].task)
    assert [job.resume("a"), job.resume("a")] == [None, None]
    assert (job["a"].task.round, job["a"].task.terms.is_last_round) == (2, False)
    assert (job.stages["goal 1"], job.state.units["goal 1"].visits, job.state.inbox.addressed) == (
        "generate",
        1,
        (),
    )


def test_a_task_that_is_done_skipped_or_in_a_review_is_not_continued():
    job = SteeredJob(
        goal("a"), goal("b", path="f"), goal("c", path="f"), goal("d"), goal("e", "d"), pipeline=NO_TESTS
    )
    for name in "ab":
        job.land(name)
    for name in "cd":
        job.void(job[name].task)
    assert [job.resume(name).field for name in "ace"] == ["task_id"] * 3
    assert job.statuses == "done done failed failed skipped"


def test_a_dependant_returns_only_after_all_its_failed_needs():
    job = SteeredJob(*map(goal, "abc"), goal("t", "a", "b", path="f", kind=TaskKind.TEST))
    for name in "ab":
        job.void(job[name].task)
    job.resume("a")
    assert job["t"].status == "skipped"
    job.resume("b")
    unit = job.state.units[job["t"].unit]
    assert (job["t"].status, unit.stage, unit.tasks) == ("waiting", "test", (job["t"].task.task_id,))


def test_a_stopped_dependant_stays_stopped_when_its_need_is_continued():
    job = SteeredJob(goal("a"), goal("b", "a"), goal("c"))
    job.stop("b")
    job.void(job["a"].task)
    job.resume("a")
    assert job.statuses == "dispatched cancelled dispatched"


def test_a_review_ends_if_its_reviewer_has_no_money_for_another_round():
    job = SteeredJob(
        goal("a"), budget=Budget(task_usd=1), max_rounds=2, accept=AcceptSpec(reviewers=("judge",))
    )
    job.hold(job["a"].task)
    review, _ = job.one(ReviewWork)
    job.spend(review, 1)
    job.answer(review, AnswerKind.REFUSED)
    assert job.statuses == "failed"
