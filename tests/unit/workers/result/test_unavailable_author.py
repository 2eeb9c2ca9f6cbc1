"""A job does not wait for the author of an earlier goal whose role can't run."""

import pytest

from codeconvoy.orchestrator.actions.continuing.update import update
from codeconvoy.orchestrator.hosting.local.author_needs import settle_authors
from codeconvoy.orchestrator.hosting.local.reservations import FleetRequest
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.workers.tasks.proposal_writer import wait_for
from tests.support.fakes.host_sandbox import run_checks_on_host
from tests.support.samples.git_repos import commit, git, repository
from tests.support.waits import WAIT_SECONDS
from tests.support.worlds.daily_jobs import texts_of
from tests.support.worlds.goal_jobs import ROLE, goal_ids, goal_jobs

pytestmark = pytest.mark.slow


def attending(name):
    return FleetRequest((), {}, attends=(name,))


def update_until_author(jobs, job):
    jobs.wait(jobs.memory.pause.acquire())
    job_id = jobs.submit(jobs.wait(update(jobs.fleet, job)).successor)

    async def find_needs():
        return await settle_authors(jobs.fleet, [attending(job_id)], {}, {}) or None

    assert jobs.wait(wait_for(find_needs, WAIT_SECONDS)) == {ROLE: attending(job_id)}
    return job_id


def update_without_author(jobs, job):
    job_id = update_until_author(jobs, job)
    assert not jobs.wait(
        settle_authors(jobs.fleet, [attending(job_id)], {ROLE: "it has no key. Set one"}, {})
    )
    return jobs.wait(jobs.memory.end_of(job_id))


def test_an_author_gets_the_environment_of_the_latest_command_that_attends_its_job(tmp_path):
    repo = repository(tmp_path / "shop", {"a": b"base"})
    with goal_jobs(repo, lambda task, path, files: {path: "agent"}, "") as jobs:
        first = jobs.run("a")
        commit(repo, {"a": b"user"})
        by_id = attending(update_until_author(jobs, first))
        by_key = attending("job-2")
        other = attending(first.job_id)
        assert jobs.wait(settle_authors(jobs.fleet, [by_id, by_key, other], {}, {})) == {ROLE: by_key}
        assert not jobs.wait(settle_authors(jobs.fleet, [other], {}, {})), "an interrupted job spends nothing"
        jobs.memory.pause.release()


def test_a_fix_learns_only_of_its_own_roles_that_cannot_run(tmp_path):
    repo = repository(tmp_path / "shop", {"a": b"base"})
    with goal_jobs(repo, lambda task, path, files: {path: "agent"}, "") as jobs:
        first = jobs.run("a")
        commit(repo, {"a": b"user"})
        job_id = update_until_author(jobs, first)
        refusals = dict.fromkeys(("another", "arbiter", ROLE), "it has no key")
        jobs.wait(settle_authors(jobs.fleet, [attending(job_id)], refusals, {job_id: {"arbiter", "sound"}}))
        assert jobs.wait(jobs.memory.end_of(job_id)).following.unavailable_roles.keys() == {"arbiter", ROLE}


def test_a_removed_role_is_not_awaited_if_its_goal_merges_but_fails_the_check(tmp_path, monkeypatch):
    run_checks_on_host(monkeypatch)
    repo = repository(tmp_path / "shop", {"a": b"base", "banned": b"bad"})
    with goal_jobs(repo, lambda task, path, files: {path: "agent"}, "! grep -f banned a") as jobs:
        assert ROLE not in jobs.fleet.roles
        first = jobs.run("a", "b")
        commit(repo, {"banned": b"agent"})
        assert "“a”. role coder can't run" in update_without_author(jobs, first).reason


def test_the_job_names_the_goal_and_the_next_update_carries_it(tmp_path):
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
def test_a_named_branch_is_applied_only_once_its_goals_are_carried_or_given_up(tmp_path, winner):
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
        if winner == "user":
            jobs.undo(goal_ids(first)["a"])
        jobs.update(job)
        jobs.apply()
        assert texts_of(repo, "main") == {"a": winner, "b": "agent"}
