"""Runs the workspace's check on an agent's edits, before they are proposed."""

from collections.abc import Sequence
from dataclasses import dataclass

from codeconvoy.schemas.errors import AgentError
from codeconvoy.workers.checkouts.snapshots import SnapshotTree
from codeconvoy.workers.checkouts.update import FileChange, with_edits
from codeconvoy.workers.tasks.snapshot_commands import SnapshotCommands, output_of


@dataclass(frozen=True, slots=True)
class AgentCheck:
    """The check of a workspace, as a job's agents run it."""

    command: str
    """The check; empty if the workspace has none."""
    seconds: float
    """The time limit of one run."""
    commands: SnapshotCommands
    prepare: str = ""
    """The job's command that installs dependencies."""

    async def failure(self, tree: SnapshotTree, edits: Sequence[FileChange]) -> str:
        """The output of the check if it fails because of these edits; else empty."""
        if not self.command or not edits:
            return ""
        output = await self._failure(with_edits(tree, edits))
        return output if output and not await self._failure(tree) else ""

    async def _failure(self, tree: SnapshotTree) -> str:
        """The output of the check if it fails on a snapshot; else empty."""
        try:
            outcome = await self.commands.run(
                self.command, tree, self.seconds, prepare=self.prepare, tests=False
            )
        except AgentError as error:  # the edits may name a dependency that can't be installed
            if error.retryable:
                raise
            return error.reason
        if outcome.sandbox == "none" or outcome.exit_code == 0:
            return ""
        return output_of(outcome) or f"exit status {outcome.exit_code}"
