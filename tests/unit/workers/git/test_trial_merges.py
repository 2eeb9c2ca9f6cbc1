"""Merges in memory see all of a repository except its index."""

import pygit2
import pytest

from codeconvoy.workers.git.merged import conflicting_paths, is_merged
from codeconvoy.workers.git.source import borrow_objects
from codeconvoy.workers.result.comparison import compare_result
from tests.support.samples.git_repos import commit, git, repository


@pytest.fixture
def repo(tmp_path):
    """Both `main` and `result` have added a line to the same file."""
    repo = repository(tmp_path / "repo", {"log": b"first\n"})
    git(repo, "switch", "-qc", "result")
    commit(repo, {"log": b"first\ntheirs\n"}, "Theirs")
    git(repo, "switch", "-q", "main")
    commit(repo, {"log": b"first\nours\n"}, "Ours")
    return repo


def tips(repo):
    return git(repo, "rev-parse", "result", "main").split()


def test_a_result_is_compared_with_a_split_index(repo):
    git(repo, "update-index", "--split-index")
    opened = pygit2.Repository(repo)
    assert compare_result(opened, "w", git(repo, "rev-parse", "main^"), *tips(repo)).conflicts == ("log",)
    assert not is_merged(opened, *tips(repo))


@pytest.mark.parametrize("file", [".gitattributes", ".git/info/attributes"])
def test_attributes_apply(repo, file):
    (repo / file).parent.mkdir(exist_ok=True)
    (repo / file).write_text("log merge=union\n")
    assert conflicting_paths(pygit2.Repository(repo), *tips(repo)) == []


def test_borrowed_objects_are_merged(repo, tmp_path):
    empty = pygit2.init_repository(tmp_path / "empty")
    borrow_objects(empty, repo / ".git")
    assert conflicting_paths(empty, *tips(repo)) == ["log"]


def test_a_shallow_clone_is_merged(repo, tmp_path):
    fork = git(repo, "rev-parse", "main")
    for branch in ("result", "main"):
        git(repo, "switch", "-qC", branch, fork)
        commit(repo, {"log": f"{branch}\n".encode()})
    git(tmp_path, "clone", "--depth=2", "--no-single-branch", repo.as_uri(), "clone")
    assert conflicting_paths(pygit2.Repository(tmp_path / "clone"), *tips(repo)) == ["log"]
