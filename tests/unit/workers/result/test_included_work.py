"""A result of `--include-uncommitted` follows its branch, and brings only the agents' work."""

import os
import subprocess

import pytest

from codeconvoy.orchestrator.actions.applying.diff import read_diff
from codeconvoy.orchestrator.actions.continuing.retry import plan_retry
from codeconvoy.orchestrator.actions.project.uncommitted import WorkingTree
from codeconvoy.orchestrator.views.results.inbox import read_inbox
from codeconvoy.schemas.errors import AgentError, BadInput
from tests.support.agents.shop_agent import CHECK, FILES, ShopAgent
from tests.support.samples.git_repos import git, repository
from tests.support.worlds.daily_jobs import texts_of
from tests.support.worlds.goal_jobs import goal_ids, goal_jobs

pytestmark = pytest.mark.slow


@pytest.fixture
def repo(tmp_path):
    path = repository(tmp_path / "shop", FILES)
    git(path, "config", "user.name", "Ann")
    git(path, "config", "user.email", "ann@example.org")
    (path / "plan").write_text("private\n")
    return path


@pytest.fixture
def agent():
    return ShopAgent()


@pytest.fixture
def jobs(repo, agent):
    with goal_jobs(repo, agent, "") as running:
        yield running
    assert not git(repo, "log", "--oneline", "--full-history", "--", "plan")


def run(jobs, *goals, **fields):
    tree = WorkingTree(jobs.repo)
    return jobs.run(*goals, ref=tree.commit(tree.changes()), **fields)


def commit_only(repo, path, text):
    (repo / path).write_text(text)
    git(repo, "add", path)
    git(repo, "commit", "-m", "Mine", "--", path)


def advice(jobs):
    return jobs.wait(read_inbox(jobs.fleet, jobs.repo)).next_step.command


def follow_refusal(jobs, reason):
    with pytest.raises(BadInput) as refused:
        jobs.apply()
    assert refused.value.reason.endswith(reason)
    command = refused.value.remedy.partition("again: ")[2]
    subprocess.run(["sh", "-c", command], env=os.environ | {"GIT_EDITOR": "echo Mine >"}, check=True)


@pytest.mark.smoke
@pytest.mark.parametrize("squash", [False, True])
def test_the_files_stay_staged_edited_or_untracked(repo, jobs, squash):
    (repo / "api").write_text("staged\n")
    git(repo, "add", "api")
    (repo / "list").unlink()
    job = run(jobs, "write a")
    (repo / "api").write_text("edited since\n")
    commands = (("status", "--short"), ("diff",), ("diff", "--cached"))
    before = [git(repo, *command) for command in commands]
    assert jobs.update(job) is None
    diff = jobs.wait(read_diff(jobs.fleet, None, repo))
    assert (diff.files, diff.extras, diff.notes) == (("a",), (), ())
    assert jobs.apply(squash=squash).notes == ("Your own changes stay uncommitted: api, list, plan",)
    assert git(repo, "diff", "--name-only", "HEAD~", "HEAD") == "a"
    assert [git(repo, *command) for command in commands] == before
    assert (advice(jobs), jobs.apply().outcome) == ("", "already_applied")


def test_a_file_that_the_agent_has_edited_is_to_be_committed(repo, jobs):
    (repo / "list").write_text("names: ann\n")
    git(repo, "add", "plan")
    run(jobs, "sign bob")
    assert advice(jobs) == "convoy apply"
    follow_refusal(jobs, "edits your uncommitted list")
    jobs.apply()
    assert texts_of(repo, "HEAD")["list"] == "names: ann bob\n"
    assert git(repo, "status", "--short") == "A  plan"


@pytest.mark.sandbox
@pytest.mark.parametrize("is_discarded", [False, True])
def test_a_file_that_the_check_needs_is_committed_or_done_without(repo, jobs, is_discarded):
    (repo / "api").write_text("sum\n")
    job = run(jobs, "call a", check=CHECK)
    if is_discarded:
        git(repo, "restore", "api")
        with pytest.raises(BadInput, match="convoy update"):
            jobs.apply()
        jobs.update(job)
    else:
        follow_refusal(jobs, "fails without your uncommitted api")
    jobs.apply()
    assert texts_of(repo, "HEAD")["a.call"] == (repo / "api").read_text()


@pytest.mark.parametrize(("included", "now"), [("", " cay"), (" ann", " ann cay"), (" ann", "")])
def test_an_update_adapts_to_what_was_committed_or_discarded(repo, jobs, included, now):
    (repo / "list").write_text(f"names:{included}\n")
    job = run(jobs, "sign bob")
    if now:
        commit_only(repo, "list", f"names:{now}\n")
    else:
        git(repo, "restore", "list")
    assert advice(jobs).startswith("convoy update")
    updated = jobs.update(job)
    assert "plan" in texts_of(repo, updated.published.branch)
    assert (jobs.update(updated), advice(jobs)) == (None, "convoy apply")
    jobs.apply()
    assert texts_of(repo, "HEAD")["list"] == f"names:{now} bob\n"
    assert jobs.audit().clean


@pytest.mark.parametrize(
    "command", ["stash --include-untracked", "clean --force", "branch -m other", "commit --amend -m New"]
)
def test_the_files_never_return_with_the_result(repo, jobs, command):
    job = run(jobs, "write a")
    git(repo, *command.split())
    status = git(repo, "status", "--short")
    commit_only(repo, "mine", "")
    assert jobs.update(job).status == "succeeded"
    jobs.apply()
    assert ("a" in texts_of(repo, "HEAD"), git(repo, "status", "--short"), len(jobs.rounds)) == (
        True,
        status,
        1,
    )


def test_a_commit_during_the_job_reaches_the_result(repo, jobs, agent):
    agent.meanwhile = lambda: commit_only(repo, "list", "names: cay\n")
    files = texts_of(repo, run(jobs, "sign bob").published.branch)
    assert (files["list"], files["plan"]) == ("names: cay bob\n", "private\n")


def test_a_retry_and_a_follow_up_still_have_the_files(repo, jobs, agent):
    def fail():
        raise AgentError("it is too hard")

    agent.meanwhile = fail
    failed = run(jobs, "write a", max_rounds=1)
    retried = jobs.finish(jobs.wait(plan_retry(jobs.fleet, failed)))
    assert {"plan", "a"} <= texts_of(repo, retried.published.branch).keys()
    jobs.apply()
    told = jobs.tell(goal_ids(failed)["write a"], "write b")
    assert {"plan", "a", "b"} <= texts_of(repo, told.published.branch).keys()
    jobs.apply()
    assert "b" in texts_of(repo, "HEAD")


def test_further_jobs_get_only_their_own_files_and_are_applied_together(repo, jobs):
    run(jobs, "write a")
    assert "plan" not in texts_of(repo, jobs.run("write b").published.branch)
    assert "a" in texts_of(repo, run(jobs, "write c").published.branch)
    (repo / "plan").write_text("newer\n")
    assert texts_of(repo, run(jobs, "write d").published.branch)["plan"] == "newer\n"
    assert jobs.wait(read_diff(jobs.fleet, None, repo)).files == tuple("abcd")
    jobs.apply()
    assert texts_of(repo, "HEAD").keys() == {*FILES, *"abcd"}
    assert ((repo / "plan").read_text(), advice(jobs)) == ("newer\n", "")


def test_the_second_of_two_conflicting_jobs_is_updated(repo, jobs):
    first = jobs.run("sign bob")
    second = run(jobs, "sign cay")
    with pytest.raises(BadInput, match="one by one"):
        jobs.apply()
    jobs.apply(first.job_id)
    jobs.update(second)
    jobs.apply()
    assert texts_of(repo, "HEAD")["list"] == "names: bob cay\n"


def test_a_named_result_leaves_the_files_out_and_shows_a_conflict_with_them(repo, jobs):
    (repo / "list").write_text("names: ann\n")
    run(jobs, "sign bob", workspace="mine")
    for names, is_ready in (("cay", False), ("ann", True)):
        commit_only(repo, "list", f"names: {names}\n")
        [goal] = jobs.wait(read_inbox(jobs.fleet, repo)).goals
        assert (goal.status == "ready") == is_ready
    jobs.apply_as_advised()
    assert texts_of(repo, "HEAD")["list"] == "names: ann bob\n"
