"""Submodules in checkouts: where they come from, and what becomes of edits in them."""

import pytest

from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.coding.rounds.drafts import left_out_patches
from codeconvoy.workers.snapshots.snapshots import describe_missing, read_commit
from codeconvoy.workers.snapshots.submodules import host_of, resolve_url
from tests.support.samples.git_repos import commit, git, repository
from tests.support.servers.static_git_server import serve_repositories
from tests.support.worlds.checkout_world import CheckoutWorld, collect, move, shell

pytestmark = pytest.mark.slow

STATE = "git status --short; git submodule foreach --recursive 'git log; git tag'"
STATE += "; git grep --recurse-submodules ."


@pytest.fixture
def repo(tmp_path):
    repository(tmp_path / "deep", {"z": b"z\n"})
    lib = repository(tmp_path / "lib", {"x": b"x\n", "y": b"y\n", ".gitignore": b"*.o\n"})
    shell(lib, "git submodule add ../deep; git commit -m Deep; git tag -am Release v3")
    repo = repository(tmp_path / "repo", {"a": b"a\n", ".gitattributes": b"x eol=crlf\n"})
    shell(repo, "git submodule add --name my.lib ../lib libs/lib; git commit -m Lib")
    shell(repo, "git submodule update --init --recursive")
    return repo


@pytest.fixture
def server(repo, tmp_path):
    """The URL of all three repositories, and the paths that were requested."""
    for name in ("repo", "lib", "deep"):
        git(tmp_path, "clone", "--bare", name, f"served/{name}")
    with serve_repositories(tmp_path / "served") as served:
        yield served


@pytest.mark.parametrize("source", ["repo", "linked"])
def test_submodules_are_as_in_a_recursive_clone(repo, tmp_path, source):
    shell(repo, "git clone --recurse-submodules $PWD ../clone; git worktree add ../linked")
    private = commit(repo / "libs/lib", {"x": b"not recorded in the superproject\n"})
    checkout = CheckoutWorld(tmp_path, tmp_path / source).open()
    git(checkout.path, "submodule", "update", "--init", "--recursive")  # many a `prepare` begins with it
    assert shell(checkout.path, STATE) == shell(tmp_path / "clone", STATE)
    assert private not in git(checkout.path / "libs/lib", "cat-file", "--batch-all-objects", "--batch-check")
    (checkout.path / "libs/lib/x.o").touch()
    found = collect(checkout)
    assert (found.edits, found.left_out, found.reads) == ((), {}, {"a": 0})


@pytest.mark.smoke
def test_edits_in_a_submodule_are_named_and_apply_as_a_patch(repo, tmp_path):
    checkout = CheckoutWorld(tmp_path, repo).open()
    shell(checkout.path, "echo '# mine' >> .gitmodules; cd libs/lib; echo 2 >> x; mv y new; echo 2 > deep/z")
    found = collect(checkout)
    assert found.edits == ()
    assert found.left_out.keys() == {
        ".gitmodules",
        *(f"libs/lib/{name}" for name in ("x", "y", "new", "deep/z")),
    }
    patches = left_out_patches(checkout, found.left_out, 10**6)
    (tmp_path / "patch").write_bytes(b"".join(one.patch for one in patches))
    git(repo, "apply", "../patch")
    contents = "cat .gitmodules; cd libs/lib; ls; cat x new deep/z"
    assert shell(repo, contents).split() == shell(checkout.path, contents).split()


@pytest.mark.smoke
def test_a_staged_commit_of_a_submodule_is_named(repo, tmp_path):
    checkout = CheckoutWorld(tmp_path, repo).open()
    git(checkout.path, "update-index", "--cacheinfo", f"160000,{'1' * 40},libs/lib")
    assert "1" * 40 in collect(checkout).left_out["libs/lib"]


@pytest.mark.extended
@pytest.mark.parametrize(
    "script",
    [
        "cd libs/lib; echo 2 > x; git commit -am Next",
        "git rm libs/lib",
        "git submodule add ../deep",
        "git mv libs/lib lib",
    ],
)
def test_a_running_checkout_follows_what_people_do_to_submodules(repo, tmp_path, script):
    place = CheckoutWorld(tmp_path, repo)
    checkout = place.open()
    shell(repo, f"({script}); git commit -am Submodules")
    place.world.imported("a")
    assert move(checkout, 1).snapshot == 1
    assert shell(checkout.path, STATE) == shell(repo, STATE)
    assert (collect(checkout).edits, collect(checkout).left_out) == ((), {})


def test_a_submodule_is_empty_until_the_user_has_cloned_it(repo, tmp_path):
    git(tmp_path, "clone", "repo", "source")
    place = CheckoutWorld(tmp_path, tmp_path / "source")
    first = place.open("first")
    assert shell(first.path, "git status --short; ls -A libs/lib") == ""
    assert "git submodule update" in describe_missing(first.tree)
    shell(tmp_path / "source", "git submodule update --init --recursive")
    assert (place.open().path / "libs/lib/deep/z").exists()


def test_submodules_are_fetched_only_from_allowed_hosts(server, tmp_path):
    url, requested = server
    tree = read_commit(f"{url}/repo", "main", tmp_path / "cache")
    assert "add 127.0.0.1 to CONVOY_SUBMODULE_HOSTS" in tree.missing["libs/lib"]
    assert {path.split("/")[1] for path in requested} == {"repo"}
    tree = read_commit(f"{url}/repo", "main", tmp_path / "cache", ("127.0.0.1",))
    assert "libs/lib/deep/z" in tree.files
    assert not tree.missing


def test_gitmodules_opens_no_other_repository_of_the_machine(repo, tmp_path):
    declared = f'[submodule "../../../lib"]\npath = libs/lib\nurl = {tmp_path}/lib\n'
    commit(repo, {".gitmodules": declared.encode()})
    git(tmp_path, "clone", "repo", "source")
    (tmp_path / "source/.git/modules").mkdir()
    assert read_commit(str(tmp_path / "source"), "main", tmp_path / "cache").missing.keys() == {"libs/lib"}


@pytest.mark.parametrize(
    ("url", "host"),
    [
        ("https://Git.example:8443/a", "git.example"),
        ("git@git.example:a/b", "git.example"),
        ("ssh://git@git.example/a", "git.example"),
        ("https://git.example@other.example/a", "other.example"),
        ("https://git.example:1@other.example/a", ""),
        ("git.example:x@[other.example]:a", ""),
        ("file://git.example/a", ""),
        ("git.example::a", ""),
        ("../a", ""),
    ],
)
def test_the_host_of_a_url(url, host):
    assert host_of(url) == host


def test_allowed_hosts_are_names(monkeypatch):
    monkeypatch.setenv("CONVOY_SUBMODULE_HOSTS", "Git.example, other.example")
    assert load_settings().sandbox.submodule_hosts == ("git.example", "other.example")
    monkeypatch.setenv("CONVOY_SUBMODULE_HOSTS", "https://git.example")
    with pytest.raises(BadInput, match="without scheme"):
        load_settings()


def test_a_relative_url_stays_on_its_host():
    assert resolve_url("../lib.git", "git@git.example:team/app.git") == "git@git.example:team/lib.git"
    assert host_of(resolve_url("../../other.example/a", "https://git.example/app")) == "git.example"
