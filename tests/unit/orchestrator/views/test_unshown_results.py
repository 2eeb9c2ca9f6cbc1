"""A command asks git nothing about the results that it does not show."""

import shutil
from unittest.mock import Mock

import pytest

from codeconvoy.orchestrator.actions.applying.diff import read_diff
from codeconvoy.orchestrator.ui.cli import status_results
from codeconvoy.orchestrator.views.lookup import NO_JOB_IN_CLONE
from codeconvoy.orchestrator.views.results.inbox import read_inbox_of
from codeconvoy.orchestrator.views.results.user_branch import UserRepository
from tests.support.samples.git_repos import git, repository
from tests.support.worlds.goal_jobs import goal_jobs

pytestmark = pytest.mark.slow


@pytest.fixture
def jobs(tmp_path, monkeypatch):
    """Has a result for `topic` and for `main` of the shop, and one for the blog."""
    shop = repository(tmp_path / "shop", {"a.txt": b"1\n"})
    blog = shutil.copytree(shop, tmp_path / "blog")
    git(shop, "branch", "topic")
    monkeypatch.chdir(shop)
    with goal_jobs(shop, lambda *_: {"a.txt": "2\n"}, "") as running:
        running.repo = blog
        running.run("Post")
        running.repo = shop
        for branch in ("topic", "main"):
            git(shop, "switch", branch)
            running.run(f"Edit {branch}")
        monkeypatch.setattr(status_results, "read_fleet", lambda read, **_: running.wait(read(running.fleet)))
        yield running


@pytest.fixture
def compared(jobs, monkeypatch):
    """Collects the repository and the branch of each result that is compared."""
    branches = []
    observe = UserRepository.observe

    def collect(self, branch, *others):
        branches.append(f"{branch.repository.rpartition('/')[2]}:{branch.name}")
        return observe(self, branch, *others)

    monkeypatch.setattr(UserRepository, "observe", collect)
    return branches


def test_a_diff_compares_only_its_own_branch_and_parses_no_file(jobs, compared, monkeypatch):
    monkeypatch.setattr(UserRepository, "find_meetings", Mock(side_effect=AssertionError))
    diff = jobs.wait(read_diff(jobs.fleet, None, jobs.repo))
    assert compared == ["shop:main"]
    assert jobs.wait(read_inbox_of(jobs.fleet, diff.job)).branch == "main"
    assert compared == ["shop:main"] * 2


def test_status_leaves_out_the_other_projects_of_a_shared_fleet(
    jobs, compared, tmp_path, monkeypatch, capsys
):
    def show(directory, data):
        monkeypatch.chdir(directory)
        monkeypatch.setenv("CONVOY_DATA", str(data))
        compared.clear()
        status_results.show_results(has_workers=True)
        return sorted(compared)

    everything = ["blog:main", "shop:main", "shop:topic"]
    assert show(jobs.repo, tmp_path / "shared") == everything[1:]
    assert "topic" in capsys.readouterr().out
    assert show(jobs.repo, jobs.repo / ".convoy") == everything, "all its jobs have begun here"
    clone = repository(tmp_path / "clone", {"a.txt": b"1\n"})
    assert show(clone, tmp_path / "shared") == everything
    git(clone, "remote", "add", "origin", "https://example.invalid/clone.git")
    monkeypatch.setenv("CONVOY_KAFKA", "127.0.0.1:1")
    monkeypatch.setenv("CONVOY_REDIS", "redis://127.0.0.1:1")
    assert show(clone, tmp_path / "shared") == []
    assert NO_JOB_IN_CLONE in capsys.readouterr().out
