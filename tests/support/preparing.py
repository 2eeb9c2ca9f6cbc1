"""Runs `prepare` and checks on a small generated project, as a worker with a given environment would."""

import asyncio
import os
from pathlib import Path

from codeconvoy.workers.checkouts.preparation import Preparations
from codeconvoy.workers.checkouts.snapshots import Snapshots
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.sandbox.policy import SandboxPolicy
from codeconvoy.workers.tasks.snapshot_commands import SnapshotCommands, output_of
from codeconvoy.workers.toolchains.toolchains import find_toolchains
from tests.support.checkout_world import CheckoutWorld


def plant(root: Path, files: dict[str, str]) -> None:
    """Write files below a directory. Scripts become executable."""
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
        (root / name).chmod(0o755 if text.startswith("#!") else 0o644)


class Project:
    """A workspace, and the home of its worker's user."""

    def __init__(self, root: Path, files: dict[str, bytes]) -> None:
        self.root, self.home = root, root / "home"
        self.home.mkdir(exist_ok=True)
        self.checkouts = CheckoutWorld(root, files)
        self.world = self.checkouts.world
        self.snapshots = Snapshots(FileReader(self.world.log, self.world.cache))
        self.preparations = Preparations(root)

    def use(self, *path, settings=None, **variables) -> None:
        """Give the worker these folders before the test's own on its PATH, and these variables."""
        environment = {
            "HOME": str(self.home),
            "PATH": ":".join((*map(str, path), os.environ["PATH"])),
            **variables,
        }
        self.preparations = Preparations(
            self.root, SandboxPolicy(find_toolchains(environment, **settings or {}))
        )

    def tree(self):
        return asyncio.run(self.snapshots.read("w", self.world.log.workspace.changes))

    def prepare(self, command: str):
        return asyncio.run(self.preparations.get(command, self.tree()))

    def check(self, command: str, prepare: str = "", tree=None) -> str:
        """Return the output of a command that must succeed."""
        commands = SnapshotCommands(self.preparations)
        outcome = asyncio.run(commands.run(command, tree or self.tree(), 200, prepare=prepare, tests=False))
        assert outcome.exit_code == 0, output_of(outcome)
        return output_of(outcome)
