"""The `.git` of a checkout, compared with a clone by the git command."""

import gc
import os
import shutil
from pathlib import Path

import pytest

from codeconvoy.workers.coding.rounds.drafts import left_out_patches
from codeconvoy.workers.git import history_cache as history
from codeconvoy.workers.snapshots.snapshots import read_commit
from tests.support.samples.git_repos import commit, git, repository
from tests.support.worlds.checkout_world import CheckoutWorld, collect, edits, move, shell

pytestmark = pytest.mark.slow


@pytest.fixture
def repo(tmp_path):
    repo = repository(tmp_path / "repo", {"a": b"1\n", "d/b": b"b\n"})
    git(repo, "tag", "-am", "Release", "v1.0")
    commit(repo, {"a": b"1\n2\n"}, "Second")
    git(repo, "tag", "light")
    commit(repo, {"a": b"1\n2\n3\n"}, "Third")
    shell(repo, "git switch -qc private; echo secret >> a; git commit -qam Private; git tag -am No v9")
    shell(repo, "git switch -q main; echo stashed >> a; git stash -q; git gc -q")
    return repo


def objects(directory):
    return set(git(directory, "cat-file", "--batch-all-objects", "--batch-check").splitlines())


SOURCES = {
    "clone": ("cp -a . ../source", "main"),
    "bare": ("git clone -q --bare . ../source", "main"),
    "shallow": ("git clone -q --depth 2 file://$PWD ../source", "main"),
    "borrowing": ("git clone -q --shared . ../source", "main"),
    "linked work tree": ("git worktree add -q -b topic/x ../source main~", "topic/x"),
    "work tree of a shallow clone": (
        "git clone -q --depth 1 file://$PWD ../first; git -C ../first worktree add -q -b x ../source",
        "x",
    ),
}


@pytest.mark.extended
@pytest.mark.parametrize(("script", "ref"), SOURCES.values(), ids=SOURCES)
def test_a_checkout_has_what_a_clone_of_its_ref_has_and_no_more(repo, tmp_path, script, ref):
    shell(repo, script)
    checkout = CheckoutWorld(tmp_path, tmp_path / "source", ref).open()
    git(tmp_path, "clone", "--no-local", "--single-branch", "--branch", ref, "source", "clone")
    if ref != "main":
        git(tmp_path / "clone", "fetch", "--update-shallow", "origin", "main:main")
    git(tmp_path / "clone", "switch", "--create", "convoy-work")
    asked = "git log -p; git tag; git describe --always --dirty; git blame a; git branch; git fsck --strict"
    assert shell(checkout.path, asked) == shell(tmp_path / "clone", asked)
    assert objects(checkout.path) == objects(tmp_path / "clone")


@pytest.mark.smoke
@pytest.mark.parametrize(("omitted", "commits"), [("blob:none", "3"), ("tree:0", "1")])
def test_a_partial_clone_gives_the_history_that_it_has(repo, tmp_path, omitted, commits):
    git(repo, "config", "uploadpack.allowFilter", "true")
    git(tmp_path, "clone", f"--filter={omitted}", f"file://{repo}", "source")
    checkout = CheckoutWorld(tmp_path, tmp_path / "source").open()
    assert shell(checkout.path, "git status --short; git rev-list --count HEAD") == commits


@pytest.mark.smoke
def test_a_clone_that_was_deepened_gives_its_whole_history(repo, tmp_path):
    git(tmp_path, "clone", "--depth=1", f"file://{repo}", "source")
    CheckoutWorld(tmp_path, tmp_path / "source").open("first")
    git(tmp_path / "source", "fetch", "--unshallow")
    checkout = CheckoutWorld(tmp_path, tmp_path / "source").open()
    assert git(checkout.path, "describe") == git(repo, "describe")


def test_another_workspace_of_the_same_cache_shows_nothing(repo, tmp_path):
    private = CheckoutWorld(tmp_path, repo, "private").open("private")
    checkout = CheckoutWorld(tmp_path, repo).open()
    assert len(objects(private.path) - objects(checkout.path)) == 4  # tag, commit, tree and blob


def test_later_commits_and_tags_of_people_appear(repo, tmp_path):
    place = CheckoutWorld(tmp_path, repo)
    running = place.open("running")
    git(repo, "tag", "-am", "Release", "v2.0")
    tagged = place.open("tagged")
    assert git(tagged.path, "describe") == "v2.0"
    place.world.edit({"d/b": None, "d": b"a file\n", "d.x/new": b"n\n"})
    theirs = commit(repo, {"a": b"theirs\n", "odd:name": b"o\n"})
    place.world.imported("a")
    move(running, 2)
    published = place.world.publish().commit
    for checkout in (running, place.open()):
        assert git(checkout.path, "blame", "-l", "a").startswith(theirs)
        assert git(checkout.path, "rev-parse", "HEAD:") == git(repo, "rev-parse", f"{published}:")
        assert shell(checkout.path, "git status --short; git fsck --strict --no-dangling") == ""


def test_a_running_checkout_keeps_its_store_when_other_workspaces_are_read(repo, tmp_path):
    place = CheckoutWorld(tmp_path, repo)
    checkout = place.open()
    place.checkouts.snapshots._known.clear()
    place.world.edit({"a": b"new\n"})
    move(checkout, 1)
    assert git(checkout.path, "show", "HEAD:a") == "new"


def test_existing_objects_are_not_written_again(repo, tmp_path):
    cache = tmp_path / "cache"
    first = read_commit(str(repo), "main", cache)
    commit(repo, {"a": b"4\n"})
    second = read_commit(str(repo), "main", cache)
    second.with_file("d/new", b"n\n").commit()
    old, new = (
        {pack.stat().st_ino: pack for pack in Path(*tree.shared).rglob("*.pack")} for tree in (first, second)
    )
    assert old.keys() < new.keys()
    (added,) = new.keys() - old.keys()
    assert int.from_bytes(new[added].read_bytes()[8:12]) == 3  # commit, tree and blob
    assert len(list(Path(*second.shared).glob("*/objects/??/*"))) == 5  # tag, commit, two trees and blob


@pytest.mark.extended
@pytest.mark.parametrize(
    ("days", "room", "stays"), [(0, 0, True), (2, 0, False), (2, 10**6, True), (15, 10**6, False)]
)
def test_old_copies_are_removed_without_harm_to_checkouts(repo, tmp_path, monkeypatch, days, room, stays):
    monkeypatch.setattr(history, "MAX_BYTES", room)
    checkout = CheckoutWorld(tmp_path, repo).open()
    (kept,) = (tmp_path / "cache/history").iterdir()
    os.utime(kept, (0, kept.stat().st_mtime - days * 86_400))
    read_commit(str(repo), "private", tmp_path / "cache")
    assert kept.exists() == stays
    shutil.rmtree(repo)
    assert git(checkout.path, "show", "v1.0:a") == "1"
    del checkout
    gc.collect()
    assert not os.listdir(tmp_path / "cache/checkouts")


def test_an_old_commit_that_a_program_looks_at_is_no_edit(repo, tmp_path):
    place = CheckoutWorld(tmp_path, repo)
    checkout = place.open()
    place.world.edit({"d/b": b"theirs\n"})
    git(checkout.path, "checkout", "v1.0")
    (named,) = left_out_patches(checkout, collect(checkout).left_out, 1000)
    assert (named.path, named.patch) == (".git/HEAD", b"")
    shell(checkout.path, "git checkout --force convoy-work; git gc")
    assert move(checkout, 1).snapshot == 1
    assert (edits(checkout), git(checkout.path, "status", "--short")) == ({}, "")


def test_files_that_no_proposal_can_name_are_there_to_be_read(repo, tmp_path):
    (repo / "python").symlink_to("/usr/bin/python3")
    commit(repo, {"12:00.txt": b"noon\n", "d/\udcff": b"latin\n"})
    place = CheckoutWorld(tmp_path, repo)
    place.world.edit({"d/b": b"2\n"})
    checkout = place.open()
    assert (
        shell(checkout.path, "git status --short; cat 12* d/*; readlink python")
        == "noon\n2\nlatin\n/usr/bin/python3"
    )
    found = collect(checkout)
    assert (found.edits, found.left_out, found.reads.keys() - {"python"}) == ((), {}, {"d/b"})


def test_a_work_tree_of_a_shallow_clone_is_published_from_its_own_head(repo, tmp_path):
    shell(repo, SOURCES["work tree of a shallow clone"][0])
    base = commit(tmp_path / "source", {"a": b"on x\n"})
    place = CheckoutWorld(tmp_path, tmp_path / "source", "HEAD")
    assert git(place.open().path, "rev-parse", "x") == base
    place.world.edit({"a": b"work\n"})
    place.world.publish()
    assert git(tmp_path / "source", "rev-parse", "out~") == base
