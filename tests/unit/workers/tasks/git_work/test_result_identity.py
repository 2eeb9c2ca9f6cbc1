"""A result stays with its branch, in any worktree and under any name."""

import pytest

from codeconvoy.orchestrator.actions.applying.apply import find_apply_target, prepare_apply
from codeconvoy.orchestrator.actions.continuing.retry import plan_retry
from codeconvoy.orchestrator.actions.continuing.tell import plan_follow_up, tell
from codeconvoy.orchestrator.views.results.inbox import read_inbox, read_inbox_of
from codeconvoy.orchestrator.views.results.job_result import read_job_changes
from codeconvoy.schemas.errors import AgentError, BadInput
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.workers.job_projection.stored_jobs import StoredJobs
from codeconvoy.workers.result.identity import RepositoryIdentity
from tests.support.samples.git_repos import commit, git, repository
from tests.support.worlds.daily_jobs import texts_of
from tests.support.worlds.goal_jobs import goal_ids, goal_jobs

pytestmark = pytest.mark.slow


@pytest.fixture
def repo(tmp_path):
    path = repository(tmp_path / "shop", {"base": b"base"})
    git(path, "switch", "-qc", "feature")
    return path


@pytest.fixture
def meanwhile():
    """Functions that are called while an agent works."""
    return []


@pytest.fixture
def jobs(repo, meanwhile, monkeypatch):
    def write(task, request, files):
        for action in meanwhile:
            action()
        return {request: "agent"}

    monkeypatch.setenv("CONVOY_OWNER", "ann")
    recent = StoredJobs.recent  # results must be found however old they are
    monkeypatch.setattr(StoredJobs, "recent", lambda self, ended=0: recent(self, 0))
    with goal_jobs(repo, write, "") as running:
        yield running


def files(repo, job):
    assert job.status is JobStatus.SUCCEEDED, job.reason
    return texts_of(repo, job.published.branch).keys() - {"base"}


def listed(jobs, directory):
    inbox = jobs.wait(read_inbox(jobs.fleet, directory))
    return [goal.title for goal in inbox.goals] if inbox else []


def move_to_worktree(jobs, repo):
    git(repo, "switch", "-q", "main")
    jobs.repo = repo.parent / "second"
    git(repo, "worktree", "add", "-q", str(jobs.repo), "feature")
    return jobs.repo


def remove_worktree(jobs, repo):
    git(repo, "worktree", "remove", str(jobs.repo))
    git(repo, "switch", "-q", "feature")
    jobs.repo = repo


def run_as_earlier_version(jobs, goal):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(RepositoryIdentity, "identify", lambda *_: None)
        patch.setattr(RepositoryIdentity, "is_linked_worktree", False)
        return jobs.run(goal)


@pytest.mark.smoke
def test_a_result_follows_its_branch_into_a_worktree(jobs, repo):
    jobs.run("a")
    second = move_to_worktree(jobs, repo)
    assert (listed(jobs, second), listed(jobs, repo)) == (["a"], [])
    job = jobs.run("b")
    changes = jobs.wait(read_job_changes(jobs.fleet, job))
    assert find_apply_target(changes, jobs.fleet.cache).root == second
    jobs.wait(prepare_apply(jobs.fleet, job, second)).apply()
    assert texts_of(repo, "feature").keys() == {"base", "a", "b"}
    assert texts_of(repo, "main").keys() == {"base"}


def test_a_result_outlives_its_worktree(jobs, repo):
    move_to_worktree(jobs, repo)
    first = jobs.run("a")
    remove_worktree(jobs, repo)
    assert listed(jobs, repo) == ["a"]
    assert jobs.wait(prepare_apply(jobs.fleet, first, None)).target.root == repo
    commit(repo, {"mine": b"mine"})
    assert files(repo, jobs.tell(goal_ids(first)["a"], "b")) == {"a", "b", "mine"}
    assert files(repo, jobs.run("c")) == {"a", "b", "c", "mine"}


def test_a_job_outlives_its_worktree_and_the_name_of_its_branch(jobs, repo, meanwhile):
    def tidy():
        remove_worktree(jobs, repo)
        git(repo, "branch", "-m", "better")
        git(repo, "branch", "feature")
        commit(repo, {"mine": b"mine"})

    move_to_worktree(jobs, repo)
    meanwhile.append(tidy)
    assert files(repo, jobs.run("a")) == {"a", "mine"}
    assert listed(jobs, repo) == ["a"]


@pytest.mark.parametrize("owner", ["", "ann"])
def test_a_renamed_branch_keeps_its_result_and_no_other_gets_it(jobs, repo, owner):
    jobs.run("a", owner=owner)
    git(repo, "branch", "-m", "better")
    git(repo, "branch", "-c", "copy")
    git(repo, "branch", "feature")
    for other in ("copy", "feature"):
        git(repo, "switch", "-q", other)
        assert listed(jobs, repo) == []
        assert files(repo, jobs.run(other, owner=owner)) == {other}
        assert listed(jobs, repo) == [other]
    git(repo, "switch", "-q", "better")
    assert listed(jobs, repo) == ["a"]
    assert files(repo, jobs.run("b", owner=owner)) == {"a", "b"}


def test_a_recorded_rename_needs_no_reflog(jobs, repo):
    jobs.run("a", ref="feature")
    git(repo, "branch", "-m", "better")
    jobs.run("b")
    git(repo, "reflog", "expire", "--expire=all", "--all")
    git(repo, "branch", "-m", "best")
    assert listed(jobs, repo) == ["a", "b"]
    assert files(repo, jobs.run("c")) == {"a", "b", "c"}


def test_work_is_carried_through_renames_there_and_back(jobs, repo):
    jobs.run("a", ref="feature")
    for name, goal in (("better", "b"), ("feature", "c")):
        git(repo, "branch", "-m", name)
        git(repo, "commit", "--amend", "-m", goal)
        jobs.run(goal)
    assert files(repo, jobs.run("d")) == {"a", "b", "c", "d"}


def test_update_and_follow_ups_use_the_new_name(jobs, repo):
    first = jobs.run("a", owner="ann")
    goal = goal_ids(first)["a"]
    git(repo, "branch", "-m", "better")
    assert jobs.wait(tell(jobs.fleet, goal, "b")).successor.ref == "better"
    commit(repo, {"mine": b"mine"})
    assert files(repo, jobs.update(first)) == {"a", "mine"}
    # The orchestrator starts follow-ups without asking git.
    assert files(repo, jobs.finish(plan_follow_up([first], {goal: "b"}, "ann"))) == {"a", "b", "mine"}


def test_a_retry_uses_the_new_name(jobs, repo, meanwhile):
    def fail():
        raise AgentError("it gives up")

    jobs.run("a")
    meanwhile.append(fail)
    failed = jobs.run("b")
    meanwhile.clear()
    git(repo, "branch", "-m", "better")
    assert files(repo, jobs.finish(jobs.wait(plan_retry(jobs.fleet, failed)))) == {"a", "b"}


def test_detached_worktrees_stay_apart(jobs, repo):
    git(repo, "switch", "-q", "--detach")
    jobs.run("a", owner="ann")
    jobs.repo = repo.parent / "second"
    git(repo, "worktree", "add", "-q", "--detach", str(jobs.repo))
    assert files(repo, jobs.run("b", owner="ann")) == {"b"}
    assert (listed(jobs, repo), listed(jobs, jobs.repo)) == (["a"], ["b"])


def test_an_old_result_of_a_linked_worktree_continues(jobs, repo):
    move_to_worktree(jobs, repo)
    run_as_earlier_version(jobs, "a")
    assert files(repo, jobs.run("b")) == {"a", "b"}
    remove_worktree(jobs, repo)
    assert listed(jobs, repo) == ["a", "b"]
    assert files(repo, jobs.run("c")) == {"a", "b", "c"}


def test_an_old_result_follows_only_the_rename_of_its_own_branch(jobs, repo):
    git(repo, "branch", "-m", "abandoned")
    git(repo, "switch", "-qc", "feature")
    commit(repo, {"mine": b"mine"})
    run_as_earlier_version(jobs, "a")
    assert listed(jobs, repo) == ["a"]
    git(repo, "branch", "-m", "better")
    assert files(repo, jobs.run("b")) == {"a", "b", "mine"}


def test_the_advice_for_a_deleted_branch_brings_its_result(repo, jobs):
    git(repo, "config", "user.name", "Ann")
    git(repo, "config", "user.email", "ann@example.org")
    first = jobs.run("a")
    git(repo, "switch", "-q", "main")
    git(repo, "branch", "-d", "feature")
    commit(repo, {"a": b"mine"})
    with pytest.raises(BadInput, match="git branch feature && convoy update"):
        jobs.apply(first.job_id, leaves_conflicts=False)
    with pytest.raises(BadInput, match="git branch feature && convoy update"):
        jobs.update(first)
    git(repo, "branch", "feature")
    jobs.update(first)
    jobs.apply(first.job_id)
    assert texts_of(repo, "main")["a"] == "agent"
    git(repo, "branch", "-d", "feature")
    assert not jobs.wait(read_inbox_of(jobs.fleet, first)).is_pending


def test_an_update_reaches_the_result_of_a_branch_that_a_rename_has_replaced(repo, jobs):
    first = jobs.run("a", owner="ann")
    git(repo, "switch", "-qc", "second")
    jobs.run("b", owner="ann")
    git(repo, "branch", "-M", "feature")
    commit(repo, {"a": b"mine"})
    assert texts_of(repo, jobs.update(first).published.branch)["a"] == "agent"
    inbox = jobs.wait(read_inbox(jobs.fleet, repo))
    assert (inbox.next_step.command, len(inbox.to_apply)) == ("convoy apply", 2)
