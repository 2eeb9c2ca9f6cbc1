"""A result follows the user's branch: kept goals are carried onto its tip, with real git and a real check."""

import pytest

from codeconvoy.orchestrator.actions.applying.apply import prepare_apply
from codeconvoy.orchestrator.actions.continuing.retry import plan_retry
from codeconvoy.orchestrator.actions.continuing.update import update
from codeconvoy.orchestrator.views.lookup import find_job, find_task
from codeconvoy.orchestrator.views.needs_person.conflicts import conflicts_without_job
from codeconvoy.orchestrator.views.results.inbox import read_inbox
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import AcceptSpec
from codeconvoy.workers.runtime.engine.archive import ArchivingFold
from codeconvoy.workers.runtime.engine.archiver import Archiver
from codeconvoy.workers.tasks import ref_watch
from tests.support.agents.shop_agent import CHECK, FILES, ShopAgent
from tests.support.samples.git_repos import commit, git, repository
from tests.support.week.front_ends import agreed_command
from tests.support.worlds.daily_jobs import texts_of
from tests.support.worlds.goal_jobs import REVIEWER, goal_ids, goal_jobs


@pytest.fixture
def repo(tmp_path):
    path = repository(tmp_path / "shop", FILES)
    commit(path, {"mine": b"first\n"}, "My own work")
    return path


@pytest.fixture
def coder():
    return ShopAgent()


@pytest.fixture
def jobs(repo, coder, monkeypatch):
    monkeypatch.setattr(ref_watch, "read_tip", lambda *_: None)  # each commit comes too late for the agents
    with goal_jobs(repo, coder, CHECK) as running:
        yield running


def amend(repo):
    git(repo, "reset", "--quiet", "--soft", "HEAD~")
    commit(repo, {"mine": b"second\n"}, "My own work")


def sign(repo):
    commit(repo, {"list": b"names: ann\n"}, "Sign the list\n\nAnn comes first.")


def rename(repo):
    commit(repo, {"api": b"sum\n"}, "Rename total to sum")


def result_of(repo, job):
    """Return the files of a job that has succeeded on the tip of main."""
    assert job.status is JobStatus.SUCCEEDED, job.reason
    assert git(repo, "rev-list", f"{job.published.branch}..main") == ""
    return texts_of(repo, job.published.branch)


@pytest.mark.smoke
def test_a_follow_up_after_a_rewrite_has_all_goals_and_calls_only_its_own_agent(repo, jobs):
    first = jobs.run("call a", "write b")
    goal = goal_ids(first)["call a"]
    amend(repo)
    jobs.rounds.clear()
    second = jobs.tell(goal[:8], "write c")
    assert result_of(repo, second).keys() == {"api", "list", "mine", "a.call", "b", "c"}
    subjects = git(repo, "log", "--format=%s", f"main..{second.published.branch}").splitlines()
    assert sorted(subjects) == ["call a", "write b", "write c"]
    assert [task.goal_id for task in jobs.rounds] == [goal]
    for printed in (goal[:6], second.job_id[:8]):
        assert jobs.wait(find_task(jobs.fleet.jobs(), printed))[1].task.task_id == jobs.rounds[0].task_id
        assert jobs.wait(find_job(jobs.fleet.jobs(), printed)).job_id == second.job_id
    assert "b" in texts_of(repo, first.published.branch)
    assert jobs.audit().clean


@pytest.mark.parametrize("is_running", [False, True])
@pytest.mark.parametrize(
    ("move", "goal", "told", "path", "text"),
    [
        (sign, "sign bob", "Ann comes first.", "list", "names: ann bob\n"),
        (rename, "call a", "Rename total to sum", "a.call", "sum\n"),
    ],
)
def test_only_the_author_at_fault_is_called(repo, jobs, coder, is_running, move, goal, told, path, text):
    if is_running:
        coder.meanwhile = lambda: move(repo)
    first = last = jobs.run(goal, "write b")
    if not is_running:
        move(repo)
        last = jobs.update(first)
    files = result_of(repo, last)
    assert files[path] == text
    assert "b" in files
    (again,) = jobs.rounds[2:]
    assert again.goal_id == goal_ids(first)[goal]
    assert told in again.feedback[-1]
    assert jobs.update(first) is None
    assert not jobs.wait(conflicts_without_job(jobs.fleet))
    assert jobs.audit().clean


@pytest.mark.parametrize(("prepare", "is_carried"), [("", True), ("true", False)])
def test_a_stranger_without_a_check_carries_work_only_with_its_gate(repo, jobs, prepare, is_carried):
    jobs.run("call a", prepare=prepare)
    amend(repo)
    job = jobs.run("write b", check="")
    assert ("a.call" in result_of(repo, job)) is is_carried
    assert job.has_gate is is_carried


def test_changes_that_build_on_each_other_are_carried_in_their_order(repo, jobs):
    first = jobs.run("sign bob")
    jobs.run("sign cay")
    jobs.tell(goal_ids(first)["sign bob"], "sign dan")
    for _ in range(2):
        git(repo, "commit", "--quiet", "--amend", "-m", f"Reworded {_}")
        assert result_of(repo, jobs.update(first))["list"] == "names: bob cay dan\n"
    assert len(jobs.rounds) == 3


def test_a_goal_that_was_not_carried_is_named_and_the_next_job_tries_again(repo, jobs, coder):
    first = jobs.run("sign bob", "write b")
    sign(repo)
    coder.gives_up = True
    failed = jobs.update(first)
    assert failed.status is JobStatus.PARTIAL
    assert f"{goal_ids(first)['sign bob'][:8]} “sign bob”" in failed.reason
    assert texts_of(repo, first.published.branch)["list"] == "names: bob\n"
    coder.gives_up = False
    git(repo, "commit", "--quiet", "--amend", "-m", "Reworded")
    files = result_of(repo, jobs.run("write c"))
    assert files["list"] == "names: ann bob\n"
    assert files.keys() >= {"b", "c"}


def test_a_message_reaches_an_agent_that_has_failed_to_carry_its_goal(repo, jobs, coder):
    first = jobs.run("sign bob")
    sign(repo)
    coder.gives_up = True
    jobs.update(first)
    coder.gives_up = False
    jobs.rounds.clear()
    assert result_of(repo, jobs.tell(goal_ids(first)["sign bob"], "sign rob"))["list"] == "names: ann rob\n"
    assert len(jobs.rounds) == 1


def test_undone_and_applied_goals_are_not_carried(repo, jobs):
    first = jobs.run("write a")
    git(repo, "merge", "--quiet", "--squash", first.published.branch)
    commit(repo, {}, "Squashed")
    commit(repo, {"a": b"edited\n"})
    second = jobs.run("write b", "write c")
    jobs.undo(goal_ids(second)["write b"])
    amend(repo)
    files = result_of(repo, jobs.update(second))
    assert files["a"] == "edited\n"
    assert files.keys() == {"api", "list", "mine", "a", "c"}


@pytest.mark.parametrize("undone", ["goal", "old job", "carrying job"])
def test_an_undo_after_a_carry_takes_back_only_what_it_names(repo, jobs, undone):
    first = jobs.run("write a")
    jobs.run("write b")
    amend(repo)
    last = jobs.run("write c")
    jobs.undo(
        {"goal": goal_ids(first)["write a"], "old job": first.job_id, "carrying job": last.job_id}[undone]
    )
    kept = {"a", "b"} if undone == "carrying job" else {"b", "c"}
    assert texts_of(repo, last.published.branch).keys() == {"api", "list", "mine", *kept}


@pytest.mark.parametrize(
    ("move", "goal", "path", "text"),
    [(sign, "sign bob", "list", "names: ann bob\n"), (rename, "call a", "a.call", "sum\n")],
)
def test_a_named_workspace_keeps_its_branch_and_its_commits(repo, jobs, move, goal, path, text):
    first = jobs.run(goal, "write b", workspace="shared")
    move(repo)
    last = jobs.update(first)
    assert result_of(repo, last)[path] == text
    assert git(repo, "rev-list", f"{first.published.branch}..{first.published.commit}") == ""
    assert last.published.branch == first.published.branch
    assert len(jobs.rounds) == 3
    assert not jobs.wait(conflicts_without_job(jobs.fleet))
    assert jobs.audit().clean


def test_jobs_that_are_submitted_together_carry_a_goal_once(repo, jobs):
    jobs.run("sign bob")
    sign(repo)
    submitted = [jobs.submit(jobs.spec(f"write {name}")) for name in "ab"]
    ended = [jobs.wait(jobs.memory.end_of(job_id)) for job_id in submitted]
    for job in ended:
        assert result_of(repo, job)["list"] == "names: ann bob\n"
    assert len(jobs.rounds) == 4


def test_a_commit_on_the_result_branch_is_carried_too(repo, jobs):
    first = jobs.run("write a")
    git(repo, "switch", "--quiet", first.published.branch)
    commit(repo, {"a": b"polished\n"}, "Polish")
    git(repo, "switch", "--quiet", "main")
    amend(repo)
    assert result_of(repo, jobs.update(first))["a"] == "polished\n"
    assert len(jobs.rounds) == 1


def test_the_inbox_shows_each_goal_once_under_its_id_until_it_is_applied(repo, jobs, coder):
    def shown():
        jobs.wait(jobs.memory.settle())
        inbox = jobs.wait(read_inbox(jobs.fleet, repo))
        assert {goal.title: goal.goal_id for goal in inbox.goals} == goal_ids(first)
        return [goal.status for goal in inbox.goals], agreed_command(jobs, inbox)

    first = jobs.run("sign bob", "write b")
    sign(repo)
    assert shown() == (["in conflict", "ready"], "convoy update")
    coder.gives_up = True
    jobs.update(first)
    assert shown() == (["failed", "ready"], "convoy update")
    coder.gives_up = False
    jobs.update(first)
    assert shown() == (["ready", "ready"], "convoy apply")
    amend(repo)
    last = jobs.tell(goal_ids(first)["write b"], "write c")
    assert shown() == (["ready", "ready"], "convoy apply")
    git(repo, "merge", "--ff-only", last.published.branch)
    assert shown() == (["applied", "applied"], "")


def test_a_goal_that_was_not_carried_can_be_given_up(repo, jobs, coder):
    first = jobs.run("sign bob", "write b")
    sign(repo)
    coder.gives_up = True
    jobs.update(first)
    jobs.undo(goal_ids(first)["sign bob"])
    assert result_of(repo, jobs.run("write c"))["list"] == "names: ann\n"


def test_a_retry_carries_what_a_job_has_lacked(repo, jobs, coder):
    coder.meanwhile = lambda: sign(repo)
    coder.gives_up = True
    failed = jobs.run("sign bob", "write b")
    assert failed.status is JobStatus.PARTIAL
    coder.gives_up = False
    files = result_of(repo, jobs.finish(jobs.wait(plan_retry(jobs.fleet, failed))))
    assert files["list"] == "names: ann bob\n"
    assert [task.goal for task in jobs.rounds].count("write b") == 1


def test_no_author_is_paid_for_a_branch_that_fails_by_itself(repo, jobs):
    first = jobs.run("call a", "write b", preflight=True)
    commit(repo, {"broken.call": b"nothing\n"}, "Break the check")
    assert jobs.update(first).status is JobStatus.FAILED
    commit(repo, {"broken.call": None}, "Mend it")
    assert result_of(repo, jobs.update(first)).keys() >= {"a.call", "b"}
    assert len(jobs.rounds) == 2


def test_an_edit_follows_a_file_that_the_user_has_renamed(repo, jobs):
    first = jobs.run("sign bob")
    git(repo, "mv", "list", "names")
    amend(repo)
    assert result_of(repo, jobs.update(first))["names"] == "names: bob\n"
    assert len(jobs.rounds) == 1


def test_a_retry_of_a_failed_check_follows_a_branch_that_was_amended_to_mend_it(repo, jobs):
    commit(repo, {"broken.call": b"nothing\n"}, "Add a caller")
    failed = jobs.run("write a")
    assert failed.status is JobStatus.FAILED
    git(repo, "reset", "--quiet", "--soft", "HEAD~")
    commit(repo, {"broken.call": b"total\n"}, "Add a caller")
    assert "a" in result_of(repo, jobs.finish(jobs.wait(plan_retry(jobs.fleet, failed))))
    assert len(jobs.rounds) == 1


@pytest.mark.parametrize("command", ["tell", "update"])
def test_a_result_follows_a_rewrite_after_a_retry_that_has_stayed_in_its_workspace(repo, jobs, command):
    commit(repo, {"broken.call": b"nothing\n"}, "Break the check")
    failed = jobs.run("write a")
    commit(repo, {"broken.call": None}, "Mend it")
    retried = jobs.finish(jobs.wait(plan_retry(jobs.fleet, failed)))
    assert retried.spec.workspace == failed.spec.workspace
    git(repo, "reset", "--quiet", "--hard", "HEAD~2")
    last = jobs.tell(goal_ids(failed)["write a"], "write b") if command == "tell" else jobs.update(retried)
    assert "a" in result_of(repo, last)


def test_an_author_may_adapt_its_file_although_a_later_job_protects_it(repo, jobs):
    jobs.run("sign bob")
    sign(repo)
    assert result_of(repo, jobs.run("write a", protect=("list",)))["list"] == "names: ann bob\n"
    assert jobs.run("sign cay", protect=("list",)).status is JobStatus.FAILED


def test_a_deleted_result_is_not_called_up_to_date(repo, jobs):
    first = jobs.run("write a")
    git(repo, "branch", "-D", first.published.branch)
    sign(repo)
    with pytest.raises(BadInput, match="was deleted"):
        jobs.update(first)


def test_a_deletion_and_a_binary_file_are_carried(repo):
    with goal_jobs(repo, lambda *_: {"list": None, "logo": "\0logo"}, CHECK) as jobs:
        first = jobs.run("Replace the list with a logo")
        amend(repo)
        assert result_of(repo, jobs.update(first)) == {"api": "total\n", "mine": "second\n", "logo": "\0logo"}
        assert len(jobs.rounds) == 1


@pytest.mark.parametrize("gives_up", [False, True])
def test_a_retry_after_an_update_does_no_goal_a_second_time(repo, jobs, coder, gives_up):
    commit(repo, {"broken.call": b"nothing\n"}, "Break the check")
    failed = jobs.run("sign bob")
    commit(repo, {"broken.call": None}, "Mend it")
    sign(repo)
    coder.gives_up = gives_up
    updated = jobs.update(failed)
    coder.gives_up = False
    retried = jobs.finish(jobs.wait(plan_retry(jobs.fleet, failed)))
    assert result_of(repo, retried)["list"] == "names: ann bob\n"
    assert retried.published.branch == updated.published.branch
    assert all(task.carried for task in jobs.rounds[1:])


def test_only_an_adapted_change_is_reviewed_again_and_the_audit_follows_the_move(repo, jobs, coder):
    jobs.run("write a")
    coder.meanwhile = lambda: sign(repo)
    job = jobs.run("sign bob", "write b", accept=AcceptSpec(reviewers=(REVIEWER,)))
    assert result_of(repo, job)["list"] == "names: ann bob\n"
    assert [state.task.role for state in job.tasks.values()].count(REVIEWER) == 3
    assert jobs.audit().clean


def test_an_update_joins_one_that_is_under_way(repo, jobs):
    async def has_carried_one():
        job = await jobs.fleet.jobs().job(job_id)
        return job is not None and any(state.changed for state in job.tasks.values())

    first = jobs.run("sign bob", "write b")
    sign(repo)
    jobs.wait(jobs.memory.pause.acquire())
    job_id = jobs.submit(jobs.wait(update(jobs.fleet, first)).successor)
    jobs.wait(jobs.memory.until(has_carried_one))
    joined = jobs.wait(update(jobs.fleet, first))
    jobs.memory.pause.release()
    jobs.wait(jobs.memory.end_of(job_id))
    assert joined.job_id == job_id
    assert joined.successor is None
    assert not joined.is_ending


def test_an_archived_goal_is_told_carried_and_applied(repo, jobs, monkeypatch):
    monkeypatch.setattr(ArchivingFold, "idle_states", 0)
    monkeypatch.setattr(Archiver, "needs_sweep", lambda self, is_overdue: True)

    async def are_archived():
        return not await jobs.fleet.jobs().recent()

    first = jobs.run("call a", "write b")
    jobs.wait(jobs.memory.until(are_archived))
    amend(repo)
    jobs.tell(goal_ids(first)["call a"][:8], "write c")
    jobs.wait(jobs.memory.until(are_archived))
    jobs.wait(prepare_apply(jobs.fleet, first, repo)).apply()
    assert texts_of(repo, "main").keys() == {"api", "list", "mine", "a.call", "b", "c"}
    assert jobs.audit().clean


@pytest.mark.parametrize(
    "output",
    ["src/a.py . src/b.py .\\nFAILED src/a.py::test_sum", "src/b.py .\\n./a.py:3: in sum\\n1 failed"],
)
def test_a_workspace_without_a_gate_is_repaired_by_the_author_of_the_file_that_fails(repo, jobs, output):
    settings = {
        "workspace": "shared",
        "gate": False,
        "check": f"test ! -e src/a.py || grep -q total api || ! printf '{output}'",
    }
    first = jobs.run("write src/a.py", **settings)
    last = jobs.run("write src/b.py", **settings)
    rename(repo)
    jobs.update(last)
    assert jobs.rounds[2].goal_id == goal_ids(first)["write src/a.py"]
