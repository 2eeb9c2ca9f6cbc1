"""Names, modes and kinds of files that can't be handled: left out, named, and never lost."""

import os
from pathlib import Path

import pytest

from codeconvoy.schemas.events import Mode
from codeconvoy.schemas.proposals import Proposed
from codeconvoy.schemas.tasks import PublishWork
from codeconvoy.workers.git.selection import select
from codeconvoy.workers.git.source import open_source
from tests.support.samples.git_repos import commit, git, repository, tree_of
from tests.support.worlds.git_world import GitWorld

pytestmark = pytest.mark.slow

PLAIN = ["plain.txt", "sp ace.txt", "caf\u00e9.txt", "dot..txt", "日本.txt", "aux.txt", "emoji-😀.txt"]
PLAIN += ["per%cent.txt", "dollar$HOME.txt", "semi;colon.txt", 'quo"te.txt', "d/plain.txt"]
UNSAFE = [
    "cafe\u0301-nfd.txt",
    "-dash.txt",
    "a:b.txt",
    "tab\t.txt",
    "end.txt.",
    "back\\slash.txt",
    "d/new\nline",
]
NOT_UTF8 = [b"latin-\xe9.txt", b"dir-\xff/x.txt", b"dir-\xff/plain", b"only/\xfe"]


def fill(repo: Path, content: bytes) -> None:
    """One file of every name."""
    for name in [*map(os.fsencode, PLAIN + UNSAFE), *NOT_UTF8]:
        path = os.path.join(os.fsencode(repo), name)
        os.makedirs(os.path.dirname(path), exist_ok=True)
        with open(path, "wb") as file:
            file.write(content)


@pytest.fixture
def repo(tmp_path: Path) -> Path:
    repo = repository(tmp_path / "repo", {"run.sh": b"#!\n", "zero.txt": b""})
    fill(repo, b"one\n")
    (repo / "run.sh").chmod(0o755)
    (repo / "link.txt").symlink_to("plain.txt")
    (repo / "out.txt").symlink_to("../../outside")
    repository(repo / "module", {"x": b"x"})
    commit(repo, {})
    return repo


@pytest.mark.smoke
def test_one_odd_name_never_fails_a_job(repo: Path) -> None:
    before = tree_of(repo, "main")
    world = GitWorld(repo)
    imported = world.imported("*")
    assert imported.files == tuple(sorted([*PLAIN, "run.sh", "zero.txt"]))
    assert len(imported.skipped) == len(UNSAFE) + len(NOT_UTF8) + 3
    assert "latin-\\xe9.txt" in {skip.path for skip in imported.skipped}
    files = {path: b"two\n" for path in imported.files if path != "run.sh"}
    world.edit(files)
    world.edit({"run.sh": b"#!/bin/sh\n"}, mode=Mode.EXECUTABLE)
    world.publish()
    after = tree_of(repo, "out")
    assert {path: mode for path, (mode, _) in after.items()} == {
        path: mode for path, (mode, _) in before.items()
    }
    assert {path for path in after if after[path] != before[path]} == set(imported.files)
    git(repo, "fsck", "--strict")


@pytest.mark.smoke
def test_attributes_of_files_without_a_usable_name_are_no_hindrance(repo: Path) -> None:
    (repo / os.fsdecode(b"dir-\xff") / ".gitattributes").write_bytes(b"* text\n")
    commit(repo, {".gitattributes": b"*.txt text\n*.txt. filter=lfs\n"})
    assert select(open_source(str(repo), "main", repo), ["run.sh"]).files
    world = GitWorld(repo)
    world.imported("run.sh")
    (repo / os.fsdecode(NOT_UTF8[0])).write_bytes(b"two\r\n")
    commit(repo, {"plain.txt": b"two\n", "end.txt.": b"version https://git-lfs.github.com/spec/\n"})
    world.publish()
    assert tree_of(repo, "out") == tree_of(repo, "main")


def test_what_people_do_to_such_files_is_published(repo: Path) -> None:
    world = GitWorld(repo)
    world.imported("*")
    world.edit({"plain.txt": b"two\n"})
    world.publish()
    fill(repo, b"three\n")
    os.unlink(os.path.join(os.fsencode(repo), NOT_UTF8[0]))
    (repo / "plain.txt").write_bytes(b"one\n")
    (repo / "out.txt").unlink()
    (repo / "out.txt").symlink_to("/etc/elsewhere")
    commit(repo / "module", {"x": b"newer"})
    (repo / os.fsdecode(b"new-\xe9")).write_bytes(b"new\n")
    commit(repo, {})
    world.publish()
    assert tree_of(repo, "out") == {**tree_of(repo, "main"), "plain.txt": ("100644", b"two\n")}


def test_a_commit_of_nothing_else_is_published_too(repo: Path) -> None:
    world = GitWorld(repo)
    world.imported("*")
    world.edit({"plain.txt": b"two\n"})
    world.publish()
    git(repo, "checkout", "--quiet", "--detach", "out")
    (repo / os.fsdecode(b"new-\xe9")).write_bytes(b"new\n")
    theirs = commit(repo, {})
    git(repo, "update-ref", "refs/heads/out", theirs)
    world.edit({"plain.txt": b"three\n"})
    world.publish()
    assert tree_of(repo, "out") == {**tree_of(repo, theirs), "plain.txt": ("100644", b"three\n")}


def test_a_file_in_place_of_a_directory_of_such_files_is_refused(repo: Path) -> None:
    world = GitWorld(repo)
    world.imported("*")
    refusal = world.open("plain.txt", paths=("only",))
    assert not isinstance(refusal, Proposed)
    assert "is a directory" in refusal.reason  # type: ignore[union-attr]
    # An agent that was not asked to may make it all the same.
    world.edit({"only": b"x\n"})
    assert "names are not UTF-8" in world.refused(PublishWork())
    world.edit({"only": None})
    world.publish()
    assert tree_of(repo, "out") == tree_of(repo, "main")
