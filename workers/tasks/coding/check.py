"""Runs the workspace's check on an agent's edits, before they are proposed."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass

from codeconvoy.schemas.errors import AgentError
from codeconvoy.workers.checkouts.snapshots import SnapshotTree
from codeconvoy.workers.checkouts.update import FileChange, with_edits
from codeconvoy.workers.tasks.snapshot_commands import SnapshotCommands, failure_of, failure_of_prepare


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
        """Return the output of the check if it fails because of these edits; else nothing.

        That takes a failure before and one after a pass without them: neither a flaky run nor an outage can
        cause all three. The last line is the cause.
        """
        if not self.command or not edits:
            return ""
        edited = with_edits(tree, edits)
        if not await self._failure(edited) or await self._failure(tree) != "":
            return ""
        return await self._failure(edited) or ""

    async def _failure(self, tree: SnapshotTree) -> str | None:
        """The output of the check if it fails on a snapshot; empty if it passes; None if it could not run."""
        try:
            outcome = await self.commands.run(
                self.command, tree, self.seconds, prepare=self.prepare, tests=False
            )
        except AgentError as error:  # the edits may name a dependency that can't be installed
            if error.retryable:
                raise
            return failure_of_prepare(error)
        if outcome.sandbox == "none":
            return None
        if outcome.exit_code == 0:
            return ""
        return await asyncio.to_thread(failure_of, outcome)
