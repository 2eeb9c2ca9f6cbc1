"""Runs the workspace's check on an agent's edits, before they are proposed.

It runs on a fresh copy of the files, as in the gate, and never in the agent's checkout. So the gate can reuse
a pass.
"""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass

from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.results import Tested
from codeconvoy.workers.isolation.checkouts.passes import Reuse
from codeconvoy.workers.isolation.checkouts.snapshots import SnapshotTree
from codeconvoy.workers.isolation.checkouts.update import FileChange, with_edits
from codeconvoy.workers.tasks.checks.comparison import FAILED, REGRESSED, compare, result_of
from codeconvoy.workers.tasks.checks.snapshot_commands import SnapshotCommands, failure_of, failure_of_prepare
from codeconvoy.workers.tasks.checks.whole_check import run_check


@dataclass(frozen=True, slots=True)
class AgentCheck:
    """The check of a workspace, as a job's agents run it."""

    commands: SnapshotCommands
    seconds: float
    """The time limit of one run."""

    async def failure(self, tree: SnapshotTree, edits: Sequence[FileChange]) -> str:
        """Return the output of the check if it fails because of these edits; else nothing.

        That takes a failure before and one after a pass without them: neither a flaky run nor an outage can
        cause all three. The last line is the cause.
        """
        if not self.commands.setup.check or not edits:
            return ""

        async def unedited() -> SnapshotTree:
            return tree

        edited = with_edits(tree, edits)
        if (await compare(self._run, edited, [unedited])).outcome != REGRESSED:
            return ""
        again = await self._run(edited)
        return again.detail if again.outcome == FAILED else ""

    async def _run(self, tree: SnapshotTree) -> Tested:
        reuse = Reuse.SAME_INPUTS if tree.edited else Reuse.NONE  # blame needs a fresh run
        try:
            run = await run_check(self.commands, tree, self.seconds, reuse, stops_early=True)
        except AgentError as error:  # the edits may name a dependency that can't be installed
            if error.retryable:
                raise
            return Tested(outcome=FAILED, detail=failure_of_prepare(error))
        if (result := result_of(run)).outcome != FAILED:
            return result
        return Tested(outcome=FAILED, detail=await asyncio.to_thread(failure_of, run))
