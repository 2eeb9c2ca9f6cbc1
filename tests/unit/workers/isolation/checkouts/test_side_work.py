"""Edits that an agent has left in a stash or on another branch are found, and kept as patches."""

import asyncio
import subprocess

import pytest

from codeconvoy.workers.isolation.checkouts.side_work import find_side_work
from tests.support.checkout_world import CheckoutWorld, as_agent

FILES = {"a": b"1\n2\n3\n4\n5\n", "d/b": b"1\n"}
SIDE = "git switch -c my/side; c a; git switch -"


def side_work(checkout):
    return find_side_work(checkout, asyncio.run(checkout.collect()).edits)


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
        (f"{SIDE}; git gc", {"branch my/side": "it is packed or too large to be read"}),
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


def test_the_patches_bring_the_edits_back(tmp_path):
    checkout = CheckoutWorld(tmp_path, FILES).open()
    as_agent(checkout, f"{SIDE}; git branch copy my/side; printf '\\0' > new; rm d/b; git stash -u")
    patch = b"".join(file.patch for file in side_work(checkout))
    subprocess.run(["git", "apply"], input=patch, cwd=checkout.path, check=True)
    assert (checkout.path / "new").read_bytes() == b"\0"
    assert not side_work(checkout)
