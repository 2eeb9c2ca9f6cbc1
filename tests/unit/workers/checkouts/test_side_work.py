"""Edits that an agent has left in a stash, branch, worktree or clone are found, and kept as patches."""

import asyncio
import subprocess

import pytest

from codeconvoy.workers.checkouts.side_work import find_side_work
from tests.support.fakes.host_git import HostGit
from tests.support.worlds.checkout_world import CheckoutWorld, as_agent, collect, move, shell

FILES = {"a": b"1\n2\n3\n4\n5\n", "d/b": b"1\n"}
SIDE = "git switch -c my/side; c a; git switch -"


def side_work(checkout, **options):
    return asyncio.run(find_side_work(checkout, collect(checkout).edits, **options))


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


WORKTREE = "git worktree add -b side ../outside/w; cd ../outside/w"
CLONE = "git clone . ../outside/c; cd ../outside/c; git config user.name a; git config user.email a@b"
OTHER = "git init .hidden/o; cd .hidden/o; git config user.name a; git config user.email a@b; c own"
BACK = "cd ../../checkout"
IN_WORKTREE = "in worktree outside/w"
IN_CLONE = "in clone outside/c"
COPIES = {
    "an ignored worktree": (
        "git worktree add .hidden/w; touch .hidden/w/n",
        {"n": "in worktree checkout/.hidden/w"},
    ),
    "a worktree that git does not ignore": (
        "git worktree add -d 'é w '; echo 2 > 'é w '/a; echo 2 > d/b",
        {"a": "in worktree checkout/é w "},
    ),
    "a worktree where no search goes": ("git worktree add ../w; rm ../w/a", {"a": "in worktree w"}),
    "commits and later edits": (f"{WORKTREE}; c a; c n; echo y >> n", dict.fromkeys("an", IN_WORKTREE)),
    "a detached worktree": (f"{WORKTREE}; git switch -d; c a", {"a": IN_WORKTREE}),
    "a worktree without a commit": (f"{WORKTREE}; git switch --orphan o; touch n", {"n": IN_WORKTREE}),
    "a worktree's stash": (f"{WORKTREE}; rm a; git stash", {"a": "in stash@{0}"}),
    "a worktree's former branch": (f"{WORKTREE}; c a; git switch -d main", {"a": "in branch side"}),
    "a deleted worktree": (f"{WORKTREE}; c a; {BACK}; rm -r ../outside/w", {"a": "in branch side"}),
    "two worktrees": (
        f"{WORKTREE}; touch n; git worktree add ../v; touch ../v/m",
        {"n": IN_WORKTREE, "m": "in worktree outside/v"},
    ),
    "a clone": (f"{CLONE}; c a; touch n", dict.fromkeys("an", IN_CLONE)),
    "a clone's branch and stash": (
        f"{CLONE}; {SIDE}; touch n; git stash -u",
        {"a": "in branch my/side of clone outside/c", "n": "in stash@{0} of clone outside/c"},
    ),
    "a nested clone": ("git clone . .hidden/c; touch .hidden/c/n", {"n": "in clone checkout/.hidden/c"}),
    "a shallow clone": (
        "c a; git clone --depth 1 file://$PWD ../outside/c; rm ../outside/c/d/b",
        {"d/b": IN_CLONE},
    ),
    "a copy": ("cp -a . ../outside/c; touch ../outside/c/n", {"n": IN_CLONE}),
    "a clone that has outlived .git": (f"{CLONE}; touch n; {BACK}; rm -rf .git", {"n": IN_CLONE}),
    "an unchanged worktree": (f"c a; {WORKTREE}; {BACK}; echo y > a", {}),
    "an unchanged clone": (f"c a; {CLONE}; {BACK}; echo y > a; git commit -a --amend -m Y", {}),
    "an older commit": ("c a; git worktree add -d w main", {}),
    "nothing checked out": ("git worktree add --no-checkout w; git clone -n . .hidden/c", {}),
    "copied work": (f"{WORKTREE}; c n; echo y > n; cp n ../../checkout", {}),
    "merged work": (f"{WORKTREE}; c a; {BACK}; git merge side; echo y > a", {}),
    "work that was pulled": (f"{CLONE}; c a; {BACK}; git pull ../outside/c; echo y > a", {}),
    "only output": (f"{CLONE}; mkdir .venv; touch .venv/x; ln -s $OLDPWD/node_modules .", {}),
    "another project": (f"{OTHER}; git clone . ../../../outside/o; touch n", {}),
    "installed packages": ("for p in .venv/src/p node_modules/p; do git clone . $p; touch $p/.ok; done", {}),
}


@pytest.mark.extended
@pytest.mark.parametrize(("script", "found"), COPIES.values(), ids=COPIES)
def test_edits_in_worktrees_and_clones_are_found(tmp_path, script, found):
    checkout = CheckoutWorld(tmp_path, {**FILES, ".gitignore": b".hidden/\n"}).open()
    as_agent(checkout, f"mkdir ../outside; {script}")
    files = side_work(checkout)
    assert sorted((file.path, file.reason.replace(f"{tmp_path}/", "")) for file in files) == sorted(
        found.items()
    )
    assert not collect(checkout).left_out
    if files:
        patch = b"".join(file.patch for file in files)
        subprocess.run(["git", "apply"], input=patch, cwd=checkout.path, check=True)
        assert not side_work(checkout)


@pytest.mark.extended
def test_a_worktree_that_git_cannot_read_is_named(tmp_path):
    checkout = CheckoutWorld(tmp_path, FILES).open()
    as_agent(checkout, "git worktree add w; touch w/n; rm -r .git/worktrees")
    assert [file.path for file in side_work(checkout)] == [f"worktree {checkout.path}/w"]


@pytest.mark.extended
def test_a_checkpoint_reads_a_worktree_and_leaves_it_as_it_is(tmp_path):
    checkout = CheckoutWorld(tmp_path, FILES).open()
    as_agent(checkout, "git worktree add -d w; echo new > w/n")
    before = sorted(checkout.path.rglob("*"))
    assert [file.path for file in side_work(checkout, is_thorough=False)] == ["n"]
    assert sorted(checkout.path.rglob("*")) == before
    assert shell(checkout.path / "w", "git status --porcelain").strip() == "?? n"
    assert not any((tmp_path / "outside").iterdir())


def test_commits_that_a_move_has_rewritten_are_still_the_agent_s_work(tmp_path):
    place = CheckoutWorld(tmp_path, FILES)
    checkout = place.open()
    as_agent(checkout, "git switch -c side; c mine")
    place.world.edit({"d/b": b"2\n"})
    assert move(checkout, 1).snapshot == 1
    as_agent(checkout, "git switch convoy-work")
    assert {file.path: file.reason for file in side_work(checkout)} == {"mine": "in branch side"}


def test_a_checkpoint_runs_git_only_if_the_agent_has_used_it(tmp_path):
    place = CheckoutWorld(tmp_path, FILES)
    git = HostGit(tmp_path / "checkout")
    git.checkout.mkdir()
    checkout = asyncio.run(place.checkouts.open("w", git.checkout, git=git))
    as_agent(checkout, "echo x >> a; git status; git add a")
    assert (side_work(checkout, is_thorough=False), git.runs) == ((), 0)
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
