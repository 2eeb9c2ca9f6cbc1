"""What `.gitattributes` ask for, compared with what git itself stores."""

from collections.abc import Mapping
from pathlib import Path

import pytest

from codeconvoy.schemas.proposals import Void
from codeconvoy.schemas.tasks import PublishWork
from codeconvoy.workers.git.attributes import Attributes
from tests.support.samples.git_repos import commit, git, repository, tree_of
from tests.support.worlds.git_world import GitWorld

LFS = b"*.svg filter=lfs diff=lfs merge=lfs -text\n"
POINTER = b"version https://git-lfs.github.com/spec/v1\noid sha256:%s\nsize 9\n" % (b"0" * 64)
SVG = b"<svg xmlns='http://www.w3.org/2000/svg'/>\n"


RULES = (
    *("text", "-text", "!text", "text=auto", "eol=lf", "eol=crlf", "-text eol=lf", "text=auto eol=crlf"),
    *("binary", "crlf", "-crlf", "crlf=input", "text=other", "diff"),
)
CONTENTS = (
    *(b"a\r\nb\r\n", b"a\r\nb\n", b"a\nb\n", b"\r\n", b"a\r\r\n", b"a\rb\r\n", b"nul\0\r\n", b""),
    *(b"\xff\xfe\r\n", b"\x01\x02\r\n", b"dos\r\n\x1a", b"x" * 300 + b"\x01\r\n", b"\x7f\r\n"),
)


@pytest.fixture(scope="module")
def stored_by_git(tmp_path_factory: pytest.TempPathFactory) -> Mapping[str, bytes]:
    """What git has made of each content under each rule: `0/1.txt` is the second one under the first."""
    files = {f"{at}/.gitattributes": f"*.txt {rule}\n".encode() for at, rule in enumerate(RULES)}
    files |= {f"{at}/{of}.txt": content for at in range(len(RULES)) for of, content in enumerate(CONTENTS)}
    repo = repository(tmp_path_factory.mktemp("rules") / "repo", files)
    return {path: content for path, (_, content) in tree_of(repo, "main").items()}


@pytest.mark.parametrize("rule", RULES)
@pytest.mark.parametrize("content", CONTENTS)
def test_line_ends_are_stored_as_git_stores_them(
    stored_by_git: Mapping[str, bytes], rule: str, content: bytes
) -> None:
    with Attributes({".gitattributes": f"*.txt {rule}\n".encode()}) as evaluated:
        stored = evaluated.stored("d/a.txt", content, lambda: b"")
    assert stored == stored_by_git[f"{RULES.index(rule)}/{CONTENTS.index(content)}.txt"]


def test_the_workspace_s_own_rules_count(tmp_path: Path) -> None:
    repo = repository(
        tmp_path / "repo",
        {".gitattributes": b"* text=auto\n*.bat eol=crlf\n", "raw/.gitattributes": b"* -text\n", "a": b"a\n"},
    )
    git(repo, "config", "core.autocrlf", "false")
    world = GitWorld(repo)
    world.imported("*")
    world.edit({"x": b"1\r\n2\r\n", "run.bat": b"1\r\n", "raw/x": b"1\r\n"})
    world.edit({"x": b"1\r\n2\r\n3\r\n", "new/.gitattributes": b"* -text\n", "new/x": b"1\r\n"})
    world.publish()
    held = {path: content for path, (_, content) in tree_of(repo, "out").items()}
    assert (held["x"], held["run.bat"], held["raw/x"]) == (b"1\n2\n3\n", b"1\n", b"1\r\n")
    assert held["new/x"] == b"1\r\n"
    # Who goes on from the published form has not changed the line ends.
    git(repo, "checkout", "--quiet", "--detach", "out")
    theirs = commit(repo, {"x": b"1\n2\n3\n4\n", "y": b"y\n"})
    git(repo, "update-ref", "refs/heads/out", theirs)
    world.publish()
    assert not any(one.merged_by for one in world.log.landed)
    assert tree_of(repo, "out")["x"][1] == b"1\n2\n3\n4\n"


def test_a_file_that_has_dos_line_ends_keeps_them_under_text_auto(tmp_path: Path) -> None:
    repo = repository(tmp_path / "repo", {"old.txt": b"1\r\n"})
    commit(repo, {".gitattributes": b"* text=auto\n"})
    world = GitWorld(repo)
    world.imported("*.txt")
    world.edit({"old.txt": b"1\r\n2\r\n"})
    world.publish()
    assert tree_of(repo, "out")["old.txt"][1] == b"1\r\n2\r\n"


# Filters ----------------------------------------------------------------------------------------------


@pytest.fixture
def world(tmp_path: Path) -> GitWorld:
    """A repository whose drawings are in Git LFS."""
    repo = repository(tmp_path / "repo", {"a.txt": b"x\n", "old.svg": POINTER})
    commit(repo, {".gitattributes": LFS})
    world = GitWorld(repo)
    world.imported("*")
    return world


def test_a_file_that_a_filter_stores_is_refused_before_any_work(world: GitWorld) -> None:
    skipped = {skip.path: skip.reason for skip in world.imported("*").skipped}
    assert skipped == {"old.svg": "is stored by the git filter 'lfs', which is never run here"}
    for named in ("logo.svg", "old.svg", "deep/down/logo.svg"):
        refusal = world.open("*.txt", paths=(named,))
        assert isinstance(refusal, Void)
        assert named in refusal.reason
        assert "'lfs'" in refusal.reason


@pytest.mark.parametrize("path", ["logo.svg", "old.svg", "d/logo.svg"])
def test_one_that_an_agent_makes_all_the_same_is_not_published(world: GitWorld, path: str) -> None:
    repo = Path(world.repository)
    world.edit({"a.txt": b"1\n"}, job="good")
    world.edit({path: SVG, "b.txt": b"b\n"}, job="bad")
    reason = world.refused(PublishWork())
    assert reason.startswith(f"{path}: ")
    assert "convoy undo bad" in reason
    assert git(repo, "branch", "--list", "out") == ""
    world.revert("bad", path)
    world.publish()
    assert tree_of(repo, "out").get(path) == tree_of(repo, "main").get(path)
    assert tree_of(repo, "out")["b.txt"][1] == b"b\n"
    assert path not in git(repo, "log", "--format=", "--name-only", "main..out").splitlines()


def test_a_pointer_that_people_commit_is_published(world: GitWorld) -> None:
    repo = Path(world.repository)
    world.edit({"a.txt": b"1\n"})
    commit(repo, {"old.svg": POINTER.replace(b"size 9", b"size 10")})
    world.publish()
    assert tree_of(repo, "out")["old.svg"] == tree_of(repo, "main")["old.svg"]


def test_a_pointer_may_move(world: GitWorld) -> None:
    world.edit({"old.svg": None, "new/place.svg": POINTER})
    world.publish()
    assert tree_of(Path(world.repository), "out")["new/place.svg"][1] == POINTER


def test_a_drawing_may_be_deleted(world: GitWorld) -> None:
    world.edit({"old.svg": None})
    world.publish()
    assert "old.svg" not in tree_of(Path(world.repository), "out")


def test_a_repository_without_attributes_asks_for_nothing() -> None:
    with Attributes({}) as attributes:
        assert attributes.filter_of("a.svg") == ""
        assert attributes.stored("a", b"\r\n", lambda: b"") == b"\r\n"
