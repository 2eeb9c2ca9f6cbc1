"""A workspace around a real repository, with checkouts of it."""

import asyncio
import os
import subprocess
from collections.abc import Mapping
from pathlib import Path

from codeconvoy.workers.checkouts.checkout import Checkout
from codeconvoy.workers.checkouts.checkouts import Checkouts
from codeconvoy.workers.checkouts.collecting import Collected
from codeconvoy.workers.checkouts.moving import Moved
from codeconvoy.workers.git.file_reader import FileReader
from tests.support.fakes.host_git import HostGit
from tests.support.samples.git_repos import git, repository
from tests.support.worlds.git_world import GitWorld


class CheckoutWorld:
    """Everything is below one directory that exists."""

    def __init__(
        self, root: Path, files: Mapping[str, bytes] | Path, ref: str = "main", hosts: tuple[str, ...] = ()
    ) -> None:
        """Begin with a new repository of these files, or with an existing one."""
        repo = files if isinstance(files, Path) else repository(root / "repo", files)
        self.root = root
        self.world = GitWorld(repo, ref)
        self.world.open("**")
        self.checkouts = Checkouts(FileReader(self.world.log, self.world.cache, hosts))

    def open(self, name: str = "checkout") -> Checkout:
        """A checkout of the newest snapshot, in a new directory."""
        (self.root / name).mkdir()
        return asyncio.run(self.checkouts.open("w", self.root / name, git=HostGit(self.root / name)))


def collect(checkout: Checkout) -> Collected:
    found: list[Collected] = []  # asyncio.run would make a text of what it returns

    async def keep() -> None:
        found.append(await checkout.collect())

    asyncio.run(keep())
    return found[0]


def edits(checkout: Checkout) -> dict[str, bytes | None]:
    """The contents of all files that a program has changed. None: deleted."""
    return {edit.path: edit.content for edit in collect(checkout).edits}


def move(checkout: Checkout, number: int, **options: bool) -> Moved:
    return asyncio.run(checkout.move_to(number, **options))


def shell(directory: Path, script: str) -> str:
    """Run a script apart from the machine's git settings. Returns what it prints."""
    return git(
        directory, "-c", "protocol.file.allow=always", "-c", f"alias.script=!set -e; {script}", "script"
    )


def as_agent(checkout: Checkout, script: str) -> None:
    """Run a script in a checkout. `c NAME` appends to that file, and commits under that title."""
    commit = 'c() { echo x >> "$1"; git add -A; git commit -qm "$@"; }'
    environment = {"PATH": os.environ["PATH"], "GIT_EDITOR": "true"}
    subprocess.run(["sh", "-ec", f"{commit}; {script}"], cwd=checkout.path, env=environment, check=True)
