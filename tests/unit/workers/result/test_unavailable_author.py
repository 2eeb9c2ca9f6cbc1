"""A job does not wait for the author of an earlier goal whose role can't run."""

from contextlib import contextmanager

import pytest

from codeconvoy.orchestrator.actions.update import update
from codeconvoy.orchestrator.client import control
from codeconvoy.orchestrator.hosting.local.job_fleet import FleetKind
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_facts import JobStatus
from tests.support.fakes.host_sandbox import run_checks_on_host
from tests.support.samples.git_repos import commit, git, repository
from tests.support.worlds.daily_jobs import texts_of
from tests.support.worlds.goal_jobs import ROLE, goal_jobs

pytestmark = pytest.mark.slow


@contextmanager
def fleet_without_author(settings, roles, *arguments, **options):
    if ROLE in roles:
        raise BadInput("role", "it has no key", "Set one")
    yield FleetKind.ON_DEMAND


def update_without_author(jobs, job):
    jobs.wait(jobs.memory.pause.acquire())
    spec = jobs.wait(update(jobs.fleet, job)).successor
    job_id = jobs.submit(spec)
    with control.JobControl(jobs.fleet.settings, print).attend(spec, job_id) as attended:
        jobs.wait(attended.begin(jobs.fleet))
    return jobs.wait(jobs.memory.end_of(job_id))


def test_a_removed_role_is_not_awaited_if_its_goal_merges_but_fails_the_check(tmp_path, monkeypatch):
    monkeypatch.setattr(control, "fleet_for_job", fleet_without_author)
    run_checks_on_host(monkeypatch)
    repo = repository(tmp_path / "shop", {"a": b"base", "banned": b"bad"})
    with goal_jobs(repo, lambda task, path, files: {path: "agent"}, "! grep -f banned a") as jobs:
        assert ROLE not in jobs.fleet.roles
        first = jobs.run("a", "b")
        commit(repo, {"banned": b"agent"})
        assert "“a”. role coder can't run" in update_without_author(jobs, first).reason


def test_the_job_names_the_goal_and_the_next_update_carries_it(tmp_path, monkeypatch):
    monkeypatch.setattr(control, "fleet_for_job", fleet_without_author)
    repo = repository(tmp_path / "shop", {"a": b"base", "b": b"base"})
    with goal_jobs(repo, lambda task, path, files: {path: "agent"}, "") as jobs:
        first = jobs.run("a", "b")
        commit(repo, {"a": b"user"})
        job = update_without_author(jobs, first)
        assert job.status is JobStatus.PARTIAL
        assert "“a”. role coder can't run: it has no key. Set one. Try again: convoy update" in job.reason
        assert texts_of(repo, job.published.branch) == {"a": "user", "b": "agent"}

        jobs.memory.pause.release()
        assert texts_of(repo, jobs.update(job).published.branch) == {"a": "agent", "b": "agent"}


@pytest.mark.parametrize("winner", ["agent", "user"])
def test_a_named_branch_is_applied_only_once_its_goals_are_carried_or_given_up(tmp_path, monkeypatch, winner):
    monkeypatch.setattr(control, "fleet_for_job", fleet_without_author)
    repo = repository(tmp_path / "shop", {"a": b"base", "b": b"base"})
    git(repo, "config", "user.name", "Ann")
    git(repo, "config", "user.email", "ann@example.org")
    with goal_jobs(repo, lambda task, path, files: {path: "agent"}, "") as jobs:
        first = jobs.run("a", "b", branch="work")
        commit(repo, {"a": b"user"})
        job = update_without_author(jobs, first)
        with pytest.raises(BadInput, match="not carried"):
            jobs.apply()

        jobs.memory.pause.release()
        if winner == "agent":
            jobs.update(job)
            jobs.apply()
        else:
            jobs.apply(job.job_id)
        assert texts_of(repo, "main") == {"a": winner, "b": "agent"}
