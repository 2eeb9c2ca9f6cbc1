"""A checkout shows the ref, its upstream and the default branch as the user has them, and no other branch."""

import pytest

from codeconvoy.workers.snapshots.snapshots import read_commit
from tests.support.samples.git_repos import commit, git, repository
from tests.support.worlds.checkout_world import CheckoutWorld, as_agent, collect, edits, move, shell

pytestmark = pytest.mark.slow

REFS = "git for-each-ref --format='%(refname:short)' refs/heads refs/remotes refs/stash"


@pytest.fixture
def clone(tmp_path):
    """A clone on a pushed branch with one more commit. The server's main has moved on."""
    server = repository(tmp_path / "server", {"a": b"1\n"})
    git(tmp_path, "clone", "-q", "server", "clone")
    clone = tmp_path / "clone"
    commit(server, {"later": b"1\n"})
    shell(
        clone, "git switch -qc private; echo secret > a; git commit -qam Private; git push -q origin private"
    )
    shell(
        clone, "git switch -qc feature main; touch b; git add b; git commit -qm B; git push -qu origin HEAD"
    )
    commit(clone, {"c": b"1\n"})
    shell(clone, "git fetch -q; echo secret too > a; git stash -q")
    return clone


@pytest.mark.smoke
def test_comparisons_give_what_they_give_in_the_users_clone(clone, tmp_path):
    checkout = CheckoutWorld(tmp_path, clone, "feature").open()
    asked = "git diff main...HEAD; git diff origin/main; git log origin/HEAD; git diff @{upstream}"
    assert shell(checkout.path, asked) == shell(clone, asked)
    shown = ["convoy-work", "feature", "main", "origin/HEAD", "origin/feature", "origin/main"]
    assert shell(checkout.path, REFS).replace("origin\n", "origin/HEAD\n").split() == shown
    assert shell(checkout.path, "git fsck --strict --no-dangling; git remote") == ""
    assert "secret" not in git(checkout.path, "cat-file", "--batch-all-objects", "--batch")


@pytest.mark.smoke
@pytest.mark.parametrize("ref", ["main", "feature"])
def test_the_difference_from_the_ref_is_the_work_of_the_job(clone, tmp_path, ref):
    place = CheckoutWorld(tmp_path, clone, ref)
    checkout = place.open()
    asked = f"git diff --name-only {ref}...HEAD"
    place.world.edit({"landed": b"1\n"})
    move(checkout, 1)
    assert shell(checkout.path, asked) == "landed"
    (checked := tmp_path / "checked").mkdir()
    checkout.tree.with_file("queued", b"1\n").write(checked)
    assert shell(checked, asked).split() == ["landed", "queued"]
    assert git(checked, "rev-parse", ref) == git(clone, "rev-parse", ref)


def test_an_agent_may_stay_on_the_users_branch_unless_that_undoes_landed_work(clone, tmp_path):
    place = CheckoutWorld(tmp_path, clone, "main")
    checkout = place.open("first")
    as_agent(checkout, "git switch -q main; c mine")
    assert (collect(checkout).left_out, list(edits(checkout))) == ({}, ["mine"])
    place.world.edit({"landed": b"1\n"})
    checkout = place.open()
    as_agent(checkout, "git switch -q main; c mine")
    assert "convoy-work" in collect(checkout).left_out[".git/HEAD"]
    as_agent(checkout, "git merge -q convoy-work")
    assert (collect(checkout).left_out, list(edits(checkout))) == ({}, ["mine"])


def test_a_later_checkout_sees_what_was_fetched(clone, tmp_path):
    place = CheckoutWorld(tmp_path, clone, "feature")
    place.open("first")
    newest = commit(tmp_path / "server", {"later": b"2\n"})
    git(clone, "fetch")
    assert git(place.open().path, "rev-parse", "origin/main") == newest


@pytest.mark.parametrize(
    ("script", "ref", "shown"),
    [
        ("git remote remove origin; git branch -m main master", "feature", "feature master"),
        (
            "git branch -D main; git remote set-head origin -d",
            "feature",
            "feature origin/feature origin/main",
        ),
        (
            "git remote remove origin; git branch 'a\"#b' main; git branch -u 'a\"#b'",
            "HEAD",
            'a"#b feature main',
        ),
        ("git remote remove origin", "feature~", "main"),
        ("git remote remove origin; git branch -m main other", "feature", "feature"),
    ],
)
def test_the_default_branch_is_found_without_a_remote_head(clone, tmp_path, script, ref, shown):
    shell(clone, script)
    (tmp_path / "checkout").mkdir()
    read_commit(str(clone), ref, tmp_path / "cache").write(tmp_path / "checkout")
    assert shell(tmp_path / "checkout", REFS).split() == sorted(["convoy-work", *shown.split()])


@pytest.mark.parametrize(
    "head", ["git symbolic-ref HEAD refs/heads/stable", "git update-ref --no-deref HEAD stable"]
)
def test_a_bare_repository_or_mirror_is_shown_as_its_clone(clone, tmp_path, head):
    git(tmp_path, "clone", "-q", "--bare", "server", "bare")
    shell(tmp_path / "bare", f"git branch -m main stable; {head}")
    checkout = CheckoutWorld(tmp_path, tmp_path / "bare", "feature").open()
    assert (
        shell(checkout.path, "git diff --name-only stable...; git diff --name-only origin/stable...")
        == "b\nb"
    )
    assert "private" not in shell(checkout.path, REFS)


@pytest.mark.parametrize("script", ["git checkout -q main", "git checkout -qb fix origin/main; c a"])
def test_an_agent_that_stays_on_the_default_branch_does_not_undo_the_feature(clone, tmp_path, script):
    place = CheckoutWorld(tmp_path, clone, "feature")
    checkout = place.open()
    as_agent(checkout, script)
    assert list(collect(checkout).left_out) == [".git/HEAD"]
    as_agent(checkout, "git checkout -qb again feature; git merge -q origin/main")
    assert (collect(checkout).left_out, edits(checkout)) == ({}, {"later": b"1\n"})
