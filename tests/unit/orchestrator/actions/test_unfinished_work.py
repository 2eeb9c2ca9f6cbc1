"""A job that lacks a part of a goal, or a check, is partial until the user has continued or dropped that."""

from unittest.mock import AsyncMock

import pytest

from codeconvoy.orchestrator.actions.continuing.retry import retry, retry_task
from codeconvoy.orchestrator.actions.send_request import send_command
from codeconvoy.orchestrator.views.jobs.as_json import goal_json
from codeconvoy.orchestrator.views.results.inbox import read_inbox
from codeconvoy.orchestrator.views.results.left_work import has_work_left
from codeconvoy.orchestrator.views.results.summary import CheckVerdict, summarize_result
from codeconvoy.schemas.commands import RetryCommand
from codeconvoy.schemas.job.steering.conversations import FINISH
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.parts.reports import AgentReport
from tests.support.fakes.host_sandbox import run_checks_on_host
from tests.support.samples.git_repos import commit, repository
from tests.support.worlds.daily_jobs import texts_of
from tests.support.worlds.goal_jobs import goal_ids, goal_jobs

pytestmark = pytest.mark.slow

HALF = AgentReport(is_incomplete=True, caveats=("Refunds are missing",))


def agent(task, request, files):
    if task.carried:
        return {"api/fees": "adapted"}, HALF
    if request == FINISH:
        return {"api/refunds": "whole"}, AgentReport()
    if request == "rename":
        moved = {path.replace("web/", "site/"): text for path, text in files.items() if "web/" in path}
        gone = {path: None for path in files if "web/" in path}
        return {**gone, **moved, "site/page": "bad" if task.round == 1 else "mended"}
    if request == "replace":
        return {"web/page": None, "web/convoy.toml": None, "docs/convoy.toml": 'check = "true"'}
    return {"half": ({"api/refunds": "half"}, HALF), "nothing": ({}, HALF)}.get(request, {"api/fees": "35"})


@pytest.fixture
def jobs(tmp_path, monkeypatch):
    run_checks_on_host(monkeypatch)
    monkeypatch.setattr("codeconvoy.orchestrator.actions.continuing.retry.forget_usage_limits", AsyncMock())
    with goal_jobs(repository(tmp_path / "shop", {"api/limit": b"100"}), agent, "true") as running:
        yield running


def inbox_of(jobs):
    return jobs.wait(read_inbox(jobs.fleet, jobs.repo))


def states(jobs):
    return [goal_json(goal)["state"] for goal in inbox_of(jobs).goals]


def now(jobs, job):
    return jobs.wait(jobs.fleet.jobs().job(job.job_id))


@pytest.mark.parametrize("way", ["job", "goal", "topic"])
def test_a_retry_finishes_only_the_incomplete_goal(jobs, way):
    job = jobs.run("fees", "half")
    half = goal_ids(job)["half"]
    assert (job.status, states(jobs)) == (JobStatus.PARTIAL, ["ready", "incomplete"])
    assert texts_of(jobs.repo, job.published.branch)["api/refunds"] == "half"
    assert "Refunds are missing" in inbox_of(jobs).problem
    assert "retry" in inbox_of(jobs).list_actions(inbox_of(jobs).goals[1])
    if way == "topic":
        job_id = jobs.wait(send_command(jobs.fleet, RetryCommand(job_id=job.job_id, task_id=half)))
        again = jobs.wait(jobs.memory.end_of(job_id))
    else:
        planned = retry(jobs.fleet, job.job_id) if way == "job" else retry_task(jobs.fleet, half)
        again = jobs.finish(jobs.wait(planned).successor)
    assert (again.status, states(jobs)) == (JobStatus.SUCCEEDED, ["ready", "ready"])
    assert [task.goal_id for task in jobs.rounds[2:]] == [half]
    assert texts_of(jobs.repo, again.published.branch)["api/refunds"] == "whole"
    assert jobs.wait(retry(jobs.fleet, job.job_id)).successor is None


@pytest.mark.parametrize("goal", ["half", "nothing"])
def test_nothing_is_left_of_an_incomplete_goal_that_was_dropped(jobs, goal):
    job = jobs.run("fees", goal)
    assert has_work_left(job)
    assert inbox_of(jobs).problem
    jobs.undo(goal_ids(job)[goal])
    assert states(jobs) == ["ready", "dropped"]
    assert not has_work_left(now(jobs, job))


def test_an_incomplete_goal_can_be_updated_and_applied(jobs):
    job = jobs.run("half")
    commit(jobs.repo, {"other": b"new"})
    assert jobs.update(job).status is JobStatus.SUCCEEDED
    jobs.apply()
    assert (jobs.repo / "api/refunds").read_text() == "half"
    assert not inbox_of(jobs).problem


def test_a_goal_that_its_agent_could_not_carry_whole_makes_the_job_partial(jobs):
    jobs.run("fees")
    commit(jobs.repo, {"api/fees": b"conflicting"})
    job = jobs.run("rename")
    assert job.status is JobStatus.PARTIAL
    assert "“fees” is incomplete since it was carried" in job.reason


@pytest.mark.parametrize(
    ("settings", "words"),
    [
        (b'check = "no-such-tool"', "the check of web/ could not start"),
        (b'prepare = "false"\ncheck = "true"', "the check of web/ could not start"),
        (b"check = 3", "web/convoy.toml: check can't be 3"),
    ],
)
def test_a_job_is_partial_until_the_check_of_another_folder_can_run(jobs, settings, words):
    commit(jobs.repo, {"web/convoy.toml": settings})
    job = jobs.run("fees", directory="api")
    assert job.status is JobStatus.PARTIAL
    assert words in job.reason
    assert texts_of(jobs.repo, job.published.branch)["api/fees"] == "35"
    commit(jobs.repo, {"web/convoy.toml": b'check = "true"'})
    again = jobs.finish(jobs.wait(retry(jobs.fleet, job.job_id)).successor)
    assert (again.status, len(jobs.rounds)) == (JobStatus.SUCCEEDED, 1), again.reason


def test_a_folder_that_was_red_already_is_named_and_does_not_count(jobs):
    commit(jobs.repo, {"web/convoy.toml": b'check = "false"'})
    assert jobs.run("fees", directory="api").status is JobStatus.SUCCEEDED
    summary = summarize_result(inbox_of(jobs), 0)
    assert summary.check is CheckVerdict.PARTLY
    assert any("the check of web/ does not count" in point.text for point in summary.points)


@pytest.mark.parametrize(("goal", "page"), [("rename", "mended"), ("replace", None)])
def test_a_check_follows_its_renamed_folder_and_ends_with_its_deleted_one(jobs, goal, page):
    commit(jobs.repo, {"web/page": b"good", "web/convoy.toml": b'check = "grep -v bad page"'})
    job = jobs.run(goal, directory="api")
    assert job.status is JobStatus.SUCCEEDED, job.reason
    assert texts_of(jobs.repo, job.published.branch).get("site/page") == page
