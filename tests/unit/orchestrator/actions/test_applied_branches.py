"""`convoy clean` offers to delete a result branch only if nothing of it would be lost."""

import io
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest

from codeconvoy.orchestrator.actions.applying.applied_branches import find_applied_branches, read_branch_jobs
from codeconvoy.orchestrator.ui.cli.commands import clean
from codeconvoy.schemas.job_facts import JobStatus
from tests.support.agents.shop_agent import FILES, ShopAgent
from tests.support.samples.git_repos import commit, git, repository
from tests.support.worlds.daily_jobs import DailyJobs, daily_jobs
from tests.support.worlds.goal_jobs import goal_jobs


@pytest.fixture
def jobs(tmp_path: Path) -> Iterator[DailyJobs]:
    with daily_jobs(repository(tmp_path / "repo", {"a.txt": b"one\n"})) as running:
        yield running


def test_a_branch_is_offered_while_it_is_applied_and_unused(jobs):
    repo = jobs.repo
    job = jobs.end_of(jobs.submit("b.txt"))
    branch = job.published.branch

    def offered(*others) -> list[str]:
        return [found.name for found in find_applied_branches([job, *others], jobs.fleet.cache)]

    assert offered() == []
    git(repo, "switch", "--detach", branch)
    assert offered() == []
    git(repo, "switch", "main")
    git(repo, "merge", "--squash", branch)
    commit(repo, {}, "Reworded")
    assert offered() == [branch]
    assert offered(msgspec.structs.replace(job, status=JobStatus.RUNNING)) == []
    git(repo, "switch", branch)
    assert offered() == []
    commit(repo, {"mine.txt": b"x"})
    git(repo, "switch", "main")
    assert offered() == []


@pytest.mark.extended
@pytest.mark.parametrize(
    ("typed", "yes", "is_deleted"),
    [("y\n", False, True), ("\n", False, False), (None, False, False), (None, True, True)],
)
def test_it_is_deleted_only_with_consent(jobs, tmp_path, monkeypatch, typed, yes, is_deleted):
    job = jobs.end_of(jobs.submit("b.txt"))
    git(jobs.repo, "merge", job.published.branch)
    monkeypatch.setenv("CONVOY_DATA", str(tmp_path / "data"))
    monkeypatch.setenv("CONVOY_CACHE", str(tmp_path / "other-cache"))
    monkeypatch.setattr(clean, "_read_jobs", lambda settings: ([job], 1))
    monkeypatch.setattr(clean, "is_interactive", lambda: typed is not None)
    monkeypatch.setattr("sys.stdin", io.StringIO(typed))
    clean.clean(yes=yes)
    assert (git(jobs.repo, "branch", "--list", "convoy/*") == "") is is_deleted


@pytest.mark.extended
def test_the_branches_that_carries_have_left_go_with_the_last_one_unless_a_person_has_added_to_them(tmp_path):
    repo = repository(tmp_path / "shop", FILES)
    commit(repo, {"mine": b"first\n"}, "My own work")
    with goal_jobs(repo, ShopAgent(), "") as jobs:
        ended = [jobs.run("sign bob")]
        for name in (b"ann", b"eve"):
            commit(repo, {"list": b"names: %s\n" % name}, "Sign the list")
            ended.append(jobs.update(ended[-1]))
        first, second, last = (job.published.branch for job in ended)

        def offered() -> set[str]:
            read = jobs.wait(read_branch_jobs(jobs.fleet))
            return {found.name for found in find_applied_branches(read, jobs.fleet.cache)}

        assert offered() == set()
        git(repo, "merge", last)
        assert offered() == {first, second, last}
        git(repo, "branch", "--delete", last)
        git(repo, "switch", first)
        commit(repo, {"idea": b"x"})
        git(repo, "switch", "main")
        assert offered() == {second}
        git(repo, "branch", "-D", first, second)
        assert jobs.wait(read_branch_jobs(jobs.fleet)) == []
