"""Work that goes on in a workspace after people have squashed its branch into the ref."""

import pytest

from codeconvoy.schemas.proposals import Proposed
from codeconvoy.schemas.tasks import PublishWork, RevertWork
from tests.support.samples.git_repos import commit, git, repository
from tests.support.worlds.daily_jobs import texts_of
from tests.support.worlds.git_world import GitWorld

UNDO = RevertWork(job_id="first", paths=(), reason="undone")


@pytest.fixture
def repo(tmp_path):
    return repository(tmp_path / "shop", {"a": b"base"})


@pytest.fixture
def world(repo):
    world = GitWorld(repo)
    world.imported("a")
    world.edit({"new": b"first"}, job="first")
    world.publish()
    return world


def squash(repo):
    git(repo, "merge", "--squash", "out")
    commit(repo, {}, "Squashed")


@pytest.mark.extended
@pytest.mark.parametrize("is_ref_moving", [False, True])
@pytest.mark.parametrize("text", [None, "second"])
def test_a_later_edit_of_squashed_work_reaches_the_ref(repo, world, text, is_ref_moving):
    squash(repo)
    world.imported("a")
    world.edit({"new": text and text.encode()})
    if is_ref_moving:
        commit(repo, {"a": b"meanwhile"})
    assert world.publish() == world.publish()
    squash(repo)
    assert texts_of(repo, "main").get("new") == text


def test_the_squash_of_undone_work_does_not_bring_it_back(repo, world):
    squash(repo)
    world.do(UNDO, job="")
    world.do(PublishWork(skips_ref=True))
    assert "new" not in texts_of(repo, "out")


def test_merged_work_can_be_undone(repo, world):
    git(repo, "merge", "--no-ff", "--no-edit", "out")
    assert isinstance(world.do(UNDO, job="")[0], Proposed)
    world.publish()
    git(repo, "merge", "--no-edit", "out")
    assert "new" not in texts_of(repo, "main")
