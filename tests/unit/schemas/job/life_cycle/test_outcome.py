"""A job succeeds only if all requested work is done, and every check that applies has passed."""

import pytest

from codeconvoy.schemas.group.record import member_of
from codeconvoy.schemas.job.life_cycle.outcome import outcome_of
from codeconvoy.schemas.job.steering.conversations import FINISH
from codeconvoy.schemas.job_facts import JobStatus, TaskDropped
from codeconvoy.schemas.job_spec import Budget, GroupSpec
from codeconvoy.schemas.parts.reports import AgentReport
from codeconvoy.schemas.results import Worked
from tests.support.samples.submitted import old_log
from tests.support.worlds.steered_job import SteeredJob, goal

UNFINISHED = AgentReport(is_incomplete=True, caveats=("Refunds are missing", "So is tax"))


def outcomes(job: SteeredJob) -> str:
    return " ".join(outcome_of(job.state, unit) for unit in job.state.units.values())


def stop(job: SteeredJob, name: str) -> None:
    job.stop(name)
    job.answer_voids()


def test_an_incomplete_goal_lands_and_the_job_names_what_is_missing():
    job = SteeredJob(goal("a"), goal("b", "a"))
    job.land("a", report=UNFINISHED)
    assert outcomes(job) == "incomplete open"
    job.land("b")
    job.ends(JobStatus.PARTIAL, "1 of 2 tasks done; a is incomplete: Refunds are missing; So is tax")


def test_incomplete_goals_count_even_without_changes_or_caveats():
    job = SteeredJob(goal("a"), goal("b"))
    for name in "ab":
        job.answer(job[name].task, result=Worked(report=AgentReport(is_incomplete=True)))
    job.ends(JobStatus.PARTIAL)
    assert job.state.reason == "0 of 2 tasks done; a and 1 more are incomplete"


def test_only_the_last_report_counts():
    job = SteeredJob(goal("a"), goal("b"))
    job.land("a", report=UNFINISHED)
    job.tell("a")
    job.land("a", report=AgentReport(caveats=("I guessed the rate",)))
    job.land("b")
    job.ends(JobStatus.SUCCEEDED, "2 of 2 tasks done")


def test_a_stopped_goal_and_those_that_were_skipped_for_it_are_no_failure():
    job = SteeredJob(goal("a"), goal("b"), goal("c", "a", "b"), goal("d", "c"))
    job.land("b")
    stop(job, "a")
    assert outcomes(job) == "given_up done given_up given_up"
    job.ends(JobStatus.SUCCEEDED, "1 of 4 tasks done, 2 skipped; a: stopped by ann")


@pytest.mark.parametrize("is_dropped", [False, True])
def test_a_goal_that_also_needs_a_failed_one_has_failed_until_that_is_dropped(is_dropped):
    job = SteeredJob(goal("a"), goal("b"), goal("c", "a", "b"), goal("d"))
    stop(job, "a")
    job.void(job["b"].task)
    if is_dropped:
        job.say(TaskDropped(task_id=job["b"].task.task_id, round=1, by="ann"))
    job.land("d")
    assert outcomes(job) == ("given_up " * 3 if is_dropped else "given_up failed failed ") + "done"
    job.ends(JobStatus.SUCCEEDED if is_dropped else JobStatus.PARTIAL)


def test_a_stop_at_the_limit_of_cost_is_a_failure():
    job = SteeredJob(goal("a"), goal("b"), budget=Budget(task_usd=0.5))
    job.land("b")
    job.spend(job["a"].task, 0.5)
    job.spend(job["a"].task, 0)
    job.answer_voids()
    job.ends(JobStatus.PARTIAL)


def test_a_goal_that_fails_after_it_was_stopped_and_continued_is_a_failure():
    job = SteeredJob(goal("a"), goal("b"))
    stop(job, "a")
    job.resume("a")
    job.void(job["a"].task)
    assert outcomes(job) == "failed open"


@pytest.mark.parametrize(("is_stopped", "status"), [(False, JobStatus.SUCCEEDED), (True, JobStatus.PARTIAL)])
def test_an_old_job_ends_as_it_did(is_stopped, status):
    job = SteeredJob(goal("a"), goal("b"), submit=old_log(without="judges_outcomes"))
    job.land("a", report=UNFINISHED)
    stop(job, "b") if is_stopped else job.land("b")
    job.ends(status)
    assert "incomplete" not in job.state.reason


def test_a_goal_learns_what_its_need_has_left_undone():
    job = SteeredJob(goal("a"), goal("b", "a"))
    job.answer(job["a"].task, result=Worked(report=UNFINISHED))
    assert "Refunds are missing" in job["b"].task.answers[0].text


def test_the_command_retry_continues_an_incomplete_goal_in_its_job():
    job = SteeredJob(goal("a"), goal("b"))
    job.land("a", report=UNFINISHED)
    assert job.resume("a") is None
    assert [message.text for message in job["a"].unread] == [FINISH]
    job.land("a", report=AgentReport())
    job.land("b")
    job.ends(JobStatus.SUCCEEDED)


def test_an_old_job_refuses_to_retry_an_incomplete_goal():
    job = SteeredJob(goal("a"), goal("b"), submit=old_log(without="judges_outcomes"))
    job.land("a", report=UNFINISHED)
    assert "is done" in job.resume("a").reason


def test_a_dropped_incomplete_goal_is_no_failure():
    job = SteeredJob(goal("a"), goal("b"))
    job.land("a", report=UNFINISHED)
    job.say(TaskDropped(task_id=job["a"].task.task_id, round=1, by="ann"))
    job.land("b")
    job.ends(JobStatus.SUCCEEDED, "1 of 2 tasks done")


def test_a_group_waits_for_the_incomplete_goal_of_a_target_and_not_for_a_stopped_one():
    job = SteeredJob(goal("a"), goal("b"), group=GroupSpec(name="fees"))
    job.land("a", report=UNFINISHED)
    stop(job, "b")
    job.ends(JobStatus.PARTIAL)
    assert member_of(job.state).unfinished_goals == (job["a"].task.goal_id,)
