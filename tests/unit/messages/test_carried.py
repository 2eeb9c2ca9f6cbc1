"""What an author reads if its finished work no longer fits the user's branch."""

from types import SimpleNamespace

import pygit2
import pytest

from codeconvoy.schemas.findings import CheckFinding, FindingKind
from codeconvoy.schemas.job.branch.weakening import weakening_feedback
from codeconvoy.schemas.proposals import Terms
from codeconvoy.schemas.reasons import BranchMoved, FailsAtGate, as_feedback
from codeconvoy.workers.coding.wording.messages import again_message
from codeconvoy.workers.git.new_commits import (
    DROPPED,
    POSTPONED,
    PUT_BEFORE,
    describe_changes,
    describe_new_commits,
    describe_pushed_commits,
)
from tests.support.samples.git_repos import commit, git, repository

CHOICES = {"dropped_goal": DROPPED, "postponed_goal": POSTPONED, "goal_put_before": PUT_BEFORE}
REASONS = {
    "conflict": "it conflicts in cart.py",
    "failed_check": FailsAtGate("test_total fails", None, "NameError: name 'total' is not defined"),
}


@pytest.mark.parametrize("name", CHOICES)
def test_the_work_that_the_user_has_moved_is_named(message, name):
    cause = describe_changes(CHOICES[name], [SimpleNamespace(summary="Add a fee")])
    task = SimpleNamespace(feedback=(as_feedback(BranchMoved(cause, REASONS["conflict"])),), terms=Terms())
    message(f"carried/{name}", again_message(task))


@pytest.mark.parametrize("name", REASONS)
def test_the_commits_that_touch_its_files_come_first(tmp_path, message, name):
    repo = repository(tmp_path / "shop", {"cart.py": b"total = 1\n"})
    base = git(repo, "rev-parse", "HEAD")
    renamed = commit(
        repo, {"cart.py": b"amount = 1\n"}, "Rename total to amount\n\nInvoices have totals, too."
    )
    tip = commit(repo, {"README": b"Shop\n"}, "Add a README\n\nConvoy-Workspace: w\nConvoy-Change: 1")
    commits = describe_new_commits(pygit2.Repository(str(repo)), "main", tip, [base], {"cart.py"})
    task = SimpleNamespace(feedback=(as_feedback(BranchMoved(commits, REASONS[name])),), terms=Terms())
    text = again_message(task).replace(renamed[:12], "1" * 12).replace(tip[:12], "2" * 12)
    message(f"carried/{name}", text)


def test_a_reviewers_commit_names_its_author(tmp_path, message):
    repo = repository(tmp_path / "shop", {"CHANGES.md": b"- Paging\n"})
    base = git(repo, "rev-parse", "HEAD")
    tip = commit(repo, {"CHANGES.md": b"- Paging\n- Refunds\n"}, "Add refunds")
    git(repo, "switch", "--detach", base)
    commit(repo, {"CHANGES.md": b"- Pages of orders\n"}, "Reword the entry")
    git(repo, "commit", "--amend", "--no-edit", "--author", "Bob <bob@example.org>")
    pushed = git(repo, "rev-parse", "HEAD")
    opened = pygit2.Repository(str(repo))
    commits = describe_new_commits(opened, "main", tip, [base], {"CHANGES.md"})
    cause = f"{commits}\n\n{describe_pushed_commits(opened, pushed, [tip])}"
    feedback = as_feedback(BranchMoved(cause, "it conflicts in CHANGES.md"))
    text = again_message(SimpleNamespace(feedback=(feedback,), terms=Terms()))
    message("carried/reviewers_commit", text.replace(tip[:12], "1" * 12).replace(pushed[:12], "2" * 12))


def test_a_test_that_follows_a_rename_need_not_be_restored(message):
    finding = CheckFinding(kind=FindingKind.OUTDATED, name="test_total")
    answer = SimpleNamespace(
        reason="the check failed, and the change now weakens test_total", weakened=[finding]
    )
    feedback = weakening_feedback(answer, names_sections=True)
    task = SimpleNamespace(feedback=(feedback,), terms=Terms(was_questioned=True))
    message("carried/adapted_test", again_message(task))
