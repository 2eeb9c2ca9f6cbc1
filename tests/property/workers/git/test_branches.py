"""Published branches on random histories: agents edit, people commit to the ref and push to the branch."""

import random
import tempfile
from pathlib import Path

import pygit2
import pytest

from codeconvoy.schemas.events import Mode
from codeconvoy.schemas.proposals import Proposed
from codeconvoy.schemas.tasks import PublishWork
from codeconvoy.workers.git.incoming import contains
from codeconvoy.workers.git.trailers import of_commit
from codeconvoy.workers.git.trees import files_of
from tests.support.extended import sampled
from tests.support.samples.git_repos import commit, git, repository
from tests.support.seeds import seeds
from tests.support.worlds.git_world import GitWorld

PATHS = ["a", "b", "d/a", "d/b", "d", "e/f/g", "e", "x.txt", "D/a"]
LINES = [b"%d\n" % number for number in range(12)]


class History:
    """Whatever may happen to a workspace and its repository, by a seed."""

    def __init__(self, seed: int, directory: Path) -> None:
        self.random = random.Random(seed)
        files = {"a": b"".join(LINES), "d/b": b"".join(LINES), "x.txt": b"x\n"}
        self.repo = repository(directory / "repo", files)
        git(self.repo, "checkout", "--quiet", "--detach")
        self.world = GitWorld(self.repo)
        self.world.imported("*")
        self.git = pygit2.Repository(str(self.repo))
        self.theirs: list[str] = []

    def run(self) -> None:
        for _ in range(self.random.randint(5, 25)):
            self.random.choice([*[self.edit] * 5, self.commit, self.commit, self.publish])()
        self.publish()

    def content(self, before: bytes) -> bytes:
        """Another line in a text, or a new text."""
        lines = before.splitlines(keepends=True)
        if len(lines) < 2 or self.random.random() < 0.2:
            return b"".join(self.random.sample(LINES, 4))
        lines[self.random.randrange(len(lines))] = b"line %d\n" % self.random.randrange(1_000)
        return b"".join(lines)

    def edit(self) -> None:
        files: dict[str, bytes | None] = {}
        for path in self.random.sample(PATHS, self.random.randint(1, 3)):
            versions = self.world.log.held.get(path)
            is_there = versions is not None and versions[-1].entry is not None
            before = self.world.log.content(versions[-1]) if versions and is_there else b""
            files[path] = None if is_there and self.random.random() < 0.3 else self.content(before or b"")
        self.world.edit(files, mode=self.random.choice([Mode.FILE, Mode.FILE, Mode.EXECUTABLE]))

    def commit(self) -> None:
        """A person commits to the ref or the branch, at times after a merge of both."""
        branch = self.random.choice(["main", "out"])
        if not git(self.repo, "branch", "--list", branch):
            return
        git(self.repo, "checkout", "--quiet", branch)
        files: dict[str, bytes | None] = {}
        for path in git(self.repo, "ls-files").splitlines():
            if self.random.random() < 0.3 and not (self.repo / path).is_symlink():
                gone = self.random.random() < 0.2
                files[path] = None if gone else self.content((self.repo / path).read_bytes())
        self.theirs.append(commit(self.repo, files))
        git(self.repo, "checkout", "--quiet", "--detach")

    def publish(self) -> None:
        payload, _ = self.world.do(PublishWork())
        if not isinstance(payload, Proposed):
            assert "could not be merged" in payload.reason  # type: ignore[union-attr]
            published = self.world.log.workspace.published
            if published is None or not published.change:
                git(self.repo, "branch", "--delete", "--force", "out")
            else:
                git(self.repo, "branch", "--force", "out", published.commit)
            return
        if not git(self.repo, "branch", "--list", "out"):
            assert self.world.log.workspace.changes == 0
            return
        tip = git(self.repo, "rev-parse", "out")
        self.check(tip)

    def check(self, tip: str) -> None:
        """Each commit's tree is what the workspace held after its change, and nobody's commit is lost."""
        seen = set()
        walker = self.git.walk(pygit2.Oid(hex=tip))
        walker.simplify_first_parent()
        for made in walker:
            found = of_commit(made)
            if found is None:
                continue
            assert files_of(self.git, str(made.id)) == self.world.files(found.change), found
            seen.add(found.change)
        assert seen == set(range(1, self.world.log.workspace.changes + 1))
        assert files_of(self.git, tip) == self.world.files()
        for change in self.world.log.landed:
            assert not change.commit or contains(self.git, tip, change.commit)


@pytest.mark.extended
@pytest.mark.seeded
@pytest.mark.parametrize("start", sampled(range(0, 24, 6), 1))
def test_each_commit_holds_what_the_workspace_held(start: int) -> None:
    for seed in seeds(24)[start : start + 6]:
        with tempfile.TemporaryDirectory() as name:
            try:
                History(seed, Path(name)).run()
            except AssertionError as error:
                raise AssertionError(f"seed {seed}") from error
