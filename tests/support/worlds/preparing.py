"""Runs `prepare` and checks on a small generated project, as a worker with a given environment would."""

import asyncio
import os
from contextlib import AsyncExitStack
from dataclasses import dataclass
from pathlib import Path

from codeconvoy.schemas.proposals import LeftOut
from codeconvoy.workers.checkouts.collecting import Collected
from codeconvoy.workers.checkouts.sandboxed_git import SandboxedGit
from codeconvoy.workers.checkouts.shared_secrets import SharedSecrets
from codeconvoy.workers.checks.check_setup import CheckSetup
from codeconvoy.workers.checks.runs.preparation import Preparations
from codeconvoy.workers.checks.runs.project_sandbox import ProjectSandbox
from codeconvoy.workers.checks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.coding.rounds.drafts import collect_unfinished
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.sandbox.forwarding import Forwarding
from codeconvoy.workers.sandbox.limits import FOR_CHECKOUTS
from codeconvoy.workers.sandbox.policy import SandboxPolicy
from codeconvoy.workers.sandbox.sandbox import open_sandbox
from codeconvoy.workers.sandbox.toolchains.toolchains import find_toolchains
from codeconvoy.workers.snapshots.snapshots import Snapshots
from tests.support.worlds.checkout_world import CheckoutWorld


def plant(root: Path, files: dict[str, str]) -> None:
    """Write files below a directory. Scripts become executable."""
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
        (root / name).chmod(0o755 if text.startswith("#!") else 0o644)


@dataclass(frozen=True)
class ScriptRun:
    """What a script has done in an agent's sandbox."""

    output: str
    made: Collected
    failures: list[str]
    left_out: tuple[LeftOut, ...]
    """As a draft would store them."""


class Project:
    """A workspace, and the home of its worker's user."""

    def __init__(self, root: Path, files: dict[str, bytes]) -> None:
        self.root = root
        self.home = root / "home"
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

    def as_agent(self, script: str, vendors=()) -> ScriptRun:
        """Run a script that must succeed, in the sandbox of an agent without internet access."""
        tree = self.tree()

        async def run() -> ScriptRun:
            policy = self.preparations.policy.for_project(tree.clone)
            async with await open_sandbox(FOR_CHECKOUTS, policy) as sandbox:
                git = SandboxedGit(sandbox)
                checkout = await self.checkouts.checkouts.open("w", sandbox.checkout, git=git)
                checkout.secrets = SharedSecrets(tree, policy.toolchains.shared_files)
                async with AsyncExitStack() as stack:
                    ways = Forwarding(sandbox, vendors)
                    stack.push_async_callback(ways.close)
                    project = ProjectSandbox(sandbox, FOR_CHECKOUTS, read_only=checkout.tree.shared)
                    outcome = await project.run(script, await ways.to_registries((), lambda: tree.files))
                assert outcome.has_passed, (outcome.output, ways.failures)
                made, left_out = await collect_unfinished(checkout)
                return ScriptRun(outcome.output, made, [*map(str, ways.failures)], left_out)

        return asyncio.run(run())

    def check(self, command: str, prepare: str = "", tree=None, inputs=()) -> str:
        """Return the output of a command that must succeed."""
        commands = SnapshotCommands(self.preparations, CheckSetup(prepare=prepare, prepare_inputs=inputs))
        outcome = asyncio.run(commands.run(command, tree or self.tree(), 200))
        assert outcome.exit_code == 0, outcome.output
        return outcome.output
