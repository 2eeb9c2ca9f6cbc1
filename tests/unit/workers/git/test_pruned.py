"""A job whose base commit is amended and pruned while it runs."""

import asyncio
import shutil

import pytest

from codeconvoy.schemas.tasks import PublishWork
from codeconvoy.workers.git.file_reader import FileReader
from tests.support.samples.git_repos import commit, git, repository
from tests.support.worlds.checkout_world import CheckoutWorld, shell
from tests.support.worlds.git_world import GitWorld

PRUNE = (
    "echo amended > d/raw; git commit -a --amend -m Amended; "
    "git reflog expire --expire=now --all; git gc --prune=now"
)


@pytest.fixture
def repo(tmp_path):
    repo = repository(tmp_path / "repo", {"a": b"a\n"})
    commit(repo, {"d/raw": b"\0base"})  # binary, so that only git has it
    return repo


@pytest.mark.extended
@pytest.mark.parametrize("content", [b"\0base", b"\0taken in"])
def test_the_work_reaches_the_branch(repo, tmp_path, content):
    place = CheckoutWorld(tmp_path, repo)
    if content != b"\0base":
        commit(repo, {"d/raw": content})
        place.world.imported("a")
    pruned = git(repo, "rev-parse", "HEAD")
    shell(repo, f"{PRUNE}; ! git cat-file -e {pruned}")
    assert git(place.open().path, "rev-parse", "HEAD") == pruned
    seen = asyncio.run(FileReader(place.world.log, place.world.cache).snapshot("w", ["d/raw"]))
    assert seen.files["d/raw"].content == content
    shell(repo, f"! git cat-file -e {pruned}")  # readers write nothing
    place.world.edit({"a": b"work\n"})
    place.world.publish()
    shutil.rmtree(place.world.cache)
    assert shell(repo, "git fsck --strict --no-dangling; git show out:a main:d/raw") == "work\namended"


def test_a_job_without_changes_restores_nothing(repo, tmp_path):
    world = CheckoutWorld(tmp_path, repo).world
    pruned = git(repo, "rev-parse", "HEAD")
    shell(repo, PRUNE)
    assert world.publish().commits == 0
    assert pruned not in git(repo, "cat-file", "--batch-all-objects", "--batch-check")


@pytest.mark.extended
@pytest.mark.parametrize(("depth", "loss"), [(1, "true"), (9, "rm -r ../cache")], ids=["shallow", "no copy"])
def test_work_that_cannot_be_published_is_named(repo, tmp_path, depth, loss):
    git(tmp_path, "clone", f"--depth={depth}", f"file://{repo}", "source")
    world = CheckoutWorld(tmp_path, tmp_path / "source").world
    world.edit({"a": b"work\n", "new": b"n\n"})
    shell(tmp_path / "source", f"git remote set-head origin -d; git remote rm origin; {PRUNE}; {loss}")
    assert "--workspace w --raw PATH` prints each unpublished file: a, new" in world.refused(PublishWork())
    assert git(tmp_path / "source", "fsck") == ""


def test_a_job_without_checkouts_needs_no_writable_cache(repo, caplog):
    world = GitWorld(repo)
    world.cache.touch()
    world.imported("a")
    world.edit({"a": b"work\n"})
    assert world.publish().commits == 1
    assert "not protected against pruning" in caplog.text
