"""Edits that an agent has left in a stash or on another branch are found, and kept as patches."""

import asyncio
import subprocess

import pytest

from codeconvoy.workers.checkouts.side_work import find_side_work
from tests.support.fakes.host_git import HostGit
from tests.support.worlds.checkout_world import CheckoutWorld, as_agent, collect, move

FILES = {"a": b"1\n2\n3\n4\n5\n", "d/b": b"1\n"}
SIDE = "git switch -c my/side; c a; git switch -"


def side_work(checkout):
    return asyncio.run(find_side_work(checkout, collect(checkout).edits))


@pytest.mark.extended
@pytest.mark.parametrize(
    ("script", "found"),
    [
        ("c one; echo x >> a; git stash", {"a": "in stash@{0}"}),
        ("rm d/b; git stash; touch d/new; git stash -u", {"d/b": "in stash@{1}", "d/new": "in stash@{0}"}),
        ("chmod +x a; git stash", {"a": "in stash@{0}"}),
        ("echo x >> a; git stash; sed -i 1d a", {"a": "in stash@{0}"}),
        ("echo x >> a; git stash; git stash apply; sed -i 1d a", {}),
        ("echo x >> a; git stash; git stash drop", {}),
        (f"c one; {SIDE}; c one", {"a": "in branch my/side"}),
        (f"{SIDE}; git pack-refs --all", {"a": "in branch my/side"}),
        (f"{SIDE}; git gc", {"a": "in branch my/side"}),
        (
            "git config core.logAllRefUpdates 0; git switch -c s; c a; git switch convoy-work",
            {"a": "in branch s"},
        ),
        ("echo x >> a; git stash; git gc", {"a": "in stash@{0}"}),
        ("git switch --orphan new; c n; git switch convoy-work", {"n": "in branch new"}),
        ("c one; git checkout --orphan new", {}),
        ("c one; git branch old main; git tag mine; touch HEAD", {}),
        ("git switch -c side; git commit --allow-empty -m Nothing; git switch -", {}),
        ("ln -s a link; echo > 'é \"x\"'; git stash -u", dict.fromkeys(("link", 'é "x"'), "in stash@{0}")),
        (f"{SIDE}; git merge -; echo y > a; c one", {}),
        (f"{SIDE}; git merge --squash -", {}),
        (f"{SIDE}; git branch -D my/side", {}),
        ("git switch -c side; c one; git gc", {}),
        ("c one; git switch --detach; c one", {}),
        ("c one; rm -rf .git", {}),
    ],
)
def test_edits_that_the_files_lack_are_found(tmp_path, script, found):
    checkout = CheckoutWorld(tmp_path, FILES).open()
    as_agent(checkout, script)
    assert {file.path: file.reason for file in side_work(checkout)} == found


def test_commits_that_a_move_has_rewritten_are_still_the_agent_s_work(tmp_path):
    place = CheckoutWorld(tmp_path, FILES)
    checkout = place.open()
    as_agent(checkout, "git switch -c side; c mine")
    place.world.edit({"d/b": b"2\n"})
    assert move(checkout, 1).snapshot == 1
    as_agent(checkout, "git switch convoy-work")
    assert {file.path: file.reason for file in side_work(checkout)} == {"mine": "in branch side"}


def test_git_runs_only_if_the_agent_has_used_it_and_not_for_each_collection(tmp_path):
    place = CheckoutWorld(tmp_path, FILES)
    git = HostGit(tmp_path / "checkout")
    git.checkout.mkdir()
    checkout = asyncio.run(place.checkouts.open("w", git.checkout, git=git))
    as_agent(checkout, "echo x >> a; git status; git add a")
    assert (side_work(checkout), git.runs) == ((), 0)
    as_agent(checkout, "git switch -c side; c a")
    assert [collect(checkout).left_out for _ in range(3)] == [{}, {}, {}]
    assert git.runs == 1


@pytest.mark.extended
def test_the_patches_bring_the_edits_back(tmp_path):
    checkout = CheckoutWorld(tmp_path, FILES).open()
    as_agent(checkout, f"{SIDE}; git branch copy my/side; printf '\\0' > new; rm d/b; git stash -u")
    patch = b"".join(file.patch for file in side_work(checkout))
    subprocess.run(["git", "apply"], input=patch, cwd=checkout.path, check=True)
    assert (checkout.path / "new").read_bytes() == b"\0"
    assert not side_work(checkout)
