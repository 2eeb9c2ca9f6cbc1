"""A repository has one directory for its local fleet, which `git clean` spares."""

import pytest

from codeconvoy.orchestrator.fleet.settings import find_data
from codeconvoy.orchestrator.hosting.local.data_directory import create_data
from tests.support.samples.git_repos import commit, git, repository


@pytest.fixture
def repo(tmp_path):
    return repository(tmp_path / "shop", {"base": b"base"})


def add_worktree(repo, path):
    git(repo, "worktree", "add", "-q", "--detach", str(path))
    return path


def test_worktrees_share_the_directory_unless_they_have_an_old_one(repo, tmp_path):
    second = add_worktree(repo, tmp_path / "second")
    assert find_data(second / "src") == repo / ".convoy"
    (second / ".convoy/kafka").mkdir(parents=True)
    assert find_data(second) == second / ".convoy"


def test_the_worktrees_of_a_bare_repository_share_it(repo, tmp_path):
    bare = tmp_path / "bare.git"
    git(repo, "clone", "-q", "--bare", ".", str(bare))
    assert find_data(add_worktree(bare, tmp_path / "second")) == bare / ".convoy"


def test_a_submodule_shares_it_with_its_own_worktrees(repo, tmp_path):
    library = repository(tmp_path / "library", {"base": b"base"})
    git(repo, "-c", "protocol.file.allow=always", "submodule", "add", "-q", str(library), "lib")
    second = add_worktree(repo / "lib", tmp_path / "second")
    assert find_data(second) == find_data(repo / "lib") == repo / "lib/.convoy"


@pytest.mark.parametrize("command", [("clean", "-xdf"), ("clean", "-Xdf"), ("stash", "--all")])
def test_git_neither_shows_nor_removes_an_existing_directory(repo, command):
    data = repo / ".convoy"
    (data / "kafka").mkdir(parents=True)
    (data / "kafka/log").write_text("jobs")
    create_data(data)
    git(repo, *command)
    assert (data / "kafka/log").read_text() == "jobs"
    assert git(repo, "status", "--porcelain") == ""
    assert find_data(data / "logs") == data


def test_it_stays_hidden_if_the_project_includes_all_folders(repo):
    commit(repo, {".gitignore": b"!*/\n"})
    create_data(repo / ".convoy")
    assert git(repo, "status", "--porcelain") == ""
