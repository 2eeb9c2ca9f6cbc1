"""Files that differ from their blobs: those of Git LFS, and those with `eol=crlf`."""

import asyncio
import shutil

import pytest

from codeconvoy.workers.coding.rounds.drafts import left_out_patches
from codeconvoy.workers.snapshots import lfs
from codeconvoy.workers.snapshots.snapshots import read_commit
from tests.support.samples.git_repos import commit, git, repository
from tests.support.servers.static_git_server import serve_repositories
from tests.support.worlds.checkout_world import CheckoutWorld, collect, edits, move, shell

pytestmark = pytest.mark.git_lfs

LOGO = b"\x89PNG\0" * 1000


@pytest.fixture
def repo(tmp_path):
    repo = repository(tmp_path / "repo", {"a": b"a\n"})
    shell(repo, "git lfs install --local; git lfs track '*.png'")
    commit(repo, {"logo.png": LOGO, "icon.png": b"\0icon"})
    return repo


@pytest.mark.parametrize("name", ["repo", "linked"])
def test_lfs_files_have_their_content(repo, tmp_path, name):
    git(repo, "worktree", "add", "../linked")
    checkout = CheckoutWorld(tmp_path, tmp_path / name).open()
    assert (checkout.path / "logo.png").read_bytes() == LOGO
    assert (
        shell(checkout.path, "rm logo.png; git checkout -q logo.png; touch *.png; git status --short") == ""
    )
    assert (checkout.path / "logo.png").read_bytes() == LOGO
    assert (collect(checkout).edits, collect(checkout).left_out) == ((), {})


def test_an_lfs_file_moves_as_its_pointer(repo, tmp_path):
    place = CheckoutWorld(tmp_path, repo)
    mover = place.open("mover")
    other = place.open("other")
    later = place.open("later")
    shell(mover.path, "mv logo.png moved.png")
    found = asyncio.run(mover.collect(limit=200))
    made = {edit.path: edit.content for edit in found.edits}
    assert made == {"logo.png": None, "moved.png": mover.content_of("logo.png")}
    later.write_edits(found.edits)
    move(other, place.world.edit(made).change)
    git(repo, "merge", place.world.publish().commit)
    assert {(path / "moved.png").read_bytes() for path in (other.path, later.path, repo)} == {LOGO}


def test_a_file_that_leaves_lfs_lands_with_its_content(repo, tmp_path):
    checkout = CheckoutWorld(tmp_path, repo).open()
    shell(checkout.path, "mv icon.png icon.raw")
    assert edits(checkout) == {"icon.png": None, "icon.raw": b"\0icon"}
    shell(checkout.path, "git lfs untrack '*.png'")
    assert edits(checkout)["logo.png"] == LOGO


def test_new_lfs_content_is_named_and_applies_as_a_patch(repo, tmp_path):
    checkout = CheckoutWorld(tmp_path, repo).open()
    made = {"logo.png": LOGO + b"more", "new.png": b"\0new"}
    for path, content in made.items():
        (checkout.path / path).write_bytes(content)
    found = collect(checkout)
    assert (found.edits, found.left_out.keys()) == ((), made.keys())
    patches = left_out_patches(checkout, found.left_out, 10**6)
    (tmp_path / "patch").write_bytes(b"".join(one.patch for one in patches))
    git(repo, "apply", "../patch")
    assert {path: (repo / path).read_bytes() for path in made} == made


def test_content_that_is_absent_or_over_the_limit_stays_a_pointer(repo, tmp_path, monkeypatch):
    monkeypatch.setattr(lfs, "MAX_LFS_BYTES", 100)
    checkout = CheckoutWorld(tmp_path, repo).open()
    assert checkout.tree.missing == {
        "logo.png": "it is a pointer: all LFS content together is over 100 bytes"
    }
    assert (checkout.path / "logo.png").read_bytes().startswith(b"version ")
    shutil.rmtree(repo / ".git/lfs")
    assert "git lfs pull" in read_commit(str(repo), "main", tmp_path / "cache").missing["icon.png"]


def test_content_of_a_url_is_downloaded_from_that_url(repo, tmp_path, monkeypatch):
    commit(repo, {".lfsconfig": f"[lfs]\nurl = file://{tmp_path}/elsewhere\n".encode()})
    shutil.copytree(repo / ".git", tmp_path / "served/repo.git")
    monkeypatch.chdir(repo)
    with serve_repositories(tmp_path / "served") as (url, _):
        tree = read_commit(f"{url}/repo.git", "main", tmp_path / "cache")
        shutil.rmtree(tmp_path / "served/repo.git/lfs")
        without = read_commit(f"{url}/repo.git", "main", tmp_path / "another cache")
    (tmp_path / "checkout").mkdir()
    tree.write(tmp_path / "checkout")
    assert (tmp_path / "checkout/logo.png").read_bytes() == LOGO
    assert "no such object" in without.missing["logo.png"]


def test_line_ends_are_converted_on_disk_only(tmp_path):
    files = {
        ".gitattributes": b"*.bat text=auto eol=crlf\n",
        "a.bat": b"1\n2\n3\n",
        "raw.bat": b"\0\n",
        "b": b"b\n",
    }
    place = CheckoutWorld(tmp_path, files)
    checkout = place.open()
    git(tmp_path, "clone", "repo", "clone")
    assert shell(checkout.path, "cat *; git status --short") == shell(tmp_path / "clone", "cat *")
    (checkout.path / "a.bat").write_bytes(b"mine\r\n2\r\n3\r\n")
    place.world.edit({"a.bat": b"1\n2\ntheirs\n"})
    assert not move(checkout, 1).conflicts
    assert (checkout.path / "a.bat").read_bytes() == b"mine\r\n2\r\ntheirs\r\n"
    assert edits(checkout) == {"a.bat": b"mine\n2\ntheirs\n"}
