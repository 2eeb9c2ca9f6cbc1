"""Uncommitted changes are found and committed without a trace in the user's index, files or refs."""

import shutil

import pytest

from codeconvoy.orchestrator.actions.project.uncommitted import WorkingTree
from codeconvoy.schemas.errors import BadInput
from tests.support.samples.git_repos import commit, git, repository, tree_of

FILES = dict.fromkeys(("edited", "staged", "gone", "file", "folder/a", "linked/a", "kept/a", "run"), b"old\n")


@pytest.fixture
def repo(tmp_path):
    return repository(tmp_path / "repo", {**FILES, ".gitignore": b"*.env\n"})


def included(root):
    tree = WorkingTree(root)
    return tree.commit(tree.changes())


def all_but_objects(root):
    return {
        path: path.read_bytes() for path in root.rglob("*") if path.is_file() and "objects" not in path.parts
    }


def test_the_commit_is_what_git_add_all_would_make_and_nothing_is_touched(repo):
    for name in ("edited", "staged", "-new é\n*", "secret.env", "forced.env"):
        (repo / name).write_text("new\n")
    git(repo, "add", "--force", "staged", "forced.env")
    (repo / "staged").write_text("newer\n")
    (repo / "gone").unlink()
    (repo / "run").chmod(0o755)
    (repo / "file").rename(repo / "swap")
    (repo / "folder").rename(repo / "file")
    (repo / "swap").rename(repo / "folder")
    shutil.rmtree(repo / "linked")
    (repo / "linked").symlink_to("kept")
    before = all_but_objects(repo)
    made = included(repo)
    assert all_but_objects(repo) == before
    assert included(repo) == made
    assert git(repo, "rev-parse", f"{made}^") == git(repo, "rev-parse", "HEAD")
    assert tree_of(repo, made) == tree_of(repo, commit(repo, {}))


def test_files_outside_a_sparse_linked_worktree_are_not_deleted(repo, tmp_path):
    other = tmp_path / "other"
    git(repo, "worktree", "add", str(other))
    git(other, "sparse-checkout", "set", "kept")
    (other / "kept/a").write_text("new\n")
    assert git(repo, "diff", "--name-only", "HEAD", included(other)) == "kept/a"


def test_changes_that_only_the_index_shows_are_included_as_by_git(repo):
    commit(repo, {"keys": b"example\n"})
    git(repo, "config", "core.fileMode", "false")
    git(repo, "update-index", "--chmod=+x", "edited")
    git(repo, "rm", "--cached", "keys")
    (repo / ".gitignore").write_text("keys\n")
    (repo / "keys").write_text("secret\n")
    assert git(repo, "diff", included(repo), commit(repo, {})) == ""


def test_programs_of_the_repositorys_settings_never_run(repo, tmp_path):
    commit(repo, {".gitattributes": b"edited filter=crypt\n"})
    for key in ("filter.crypt.clean", "core.fsmonitor"):
        git(repo, "config", key, f"touch {tmp_path}/ran; echo")
    git(repo, "config", "filter.crypt.required", "true")
    (repo / "edited").write_text("new\n")
    with pytest.raises(BadInput, match="'edited' needs the filter 'crypt'"):
        included(repo)
    assert not (tmp_path / "ran").exists()


def test_changes_in_other_repositories_are_named_and_never_dropped(repo, tmp_path):
    library = repository(tmp_path / "library", {"a": b"old\n"})
    git(repo, "-c", "protocol.file.allow=always", "submodule", "add", str(library), "lib")
    commit(repo, {})
    assert WorkingTree(repo).changes() == []
    (repo / "lib/a").write_text("new\n")
    with pytest.raises(BadInput, match="'lib/' belong to another repository"):
        included(repo)
    moved = commit(repo / "lib", {})
    assert git(repo, "rev-parse", f"{included(repo)}:lib") == moved
    repository(repo / "nested", {"a": b""})
    with pytest.raises(BadInput, match="'nested/'"):
        included(repo)


def test_an_unresolved_conflict_is_refused(repo):
    theirs = commit(repo, {"edited": b"theirs\n"})
    git(repo, "reset", "--hard", "HEAD^")
    commit(repo, {"edited": b"ours\n"})
    git(repo, "read-tree", "-m", "HEAD^", "HEAD", theirs)
    with pytest.raises(BadInput, match="'edited' has an unresolved conflict"):
        included(repo)
