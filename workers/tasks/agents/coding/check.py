"""Runs the workspace's check on an agent's edits, before they are proposed.

It runs on a new copy of the files, as in the gate, and never in the agent's checkout. So the gate can reuse a
pass that has used no cache.
"""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace

from codeconvoy.schemas.errors import AgentError, DownloadFailed
from codeconvoy.workers.isolation.checkouts.passes import Reuse
from codeconvoy.workers.isolation.checkouts.snapshots import SnapshotTree
from codeconvoy.workers.isolation.checkouts.update import FileChange, with_edits
from codeconvoy.workers.tasks.checks.snapshot_commands import SnapshotCommands, failure_of, failure_of_prepare
from codeconvoy.workers.tasks.checks.whole_check import run_check


@dataclass(frozen=True, slots=True)
class _Run:
    """One run of the check. If it could not be made, it has neither passed nor failed."""

    has_passed: bool = False
    failure: str = ""
    """The output, with the cause as its last line."""
    has_prepared: bool = False
    earlier_failure: str = ""


@dataclass(frozen=True, slots=True)
class AgentCheck:
    """The check of a workspace, as a job's agents run it."""

    commands: SnapshotCommands
    seconds: float
    """The time limit of one run."""
    warn: Callable[[str], None] = lambda warning: None
    """Receives the lines for the job's summary."""

    @property
    def command(self) -> str:
        """The command that judges edits; empty if there is none. Without a check, that may be `prepare`."""
        setup = self.commands.setup
        return setup.check or (setup.prepare if self.commands.is_fresh else "")

    async def failure(self, tree: SnapshotTree, edits: Sequence[FileChange]) -> str:
        """Return the output of the check if it fails because of these edits; else nothing.

        That takes a failure before and one after a pass without them: neither a flaky run nor an outage can
        cause all three. With `fresh_check`, only the first may use caches. The last line is the cause.
        """
        if not self.command or not edits:
            return ""
        edited = with_edits(tree, edits)
        first = await self._run(edited, Reuse.SAME_TREE, self.commands.is_fresh)
        if not first.failure:
            return ""
        is_fresh = self.commands.setup.fresh_check or first.has_prepared
        if not (await self._run(tree, Reuse.NONE, is_fresh)).has_passed:
            return ""
        again = await self._run(edited, Reuse.NONE, is_fresh)
        if again.has_passed and not again.earlier_failure:
            cause = first.failure.rpartition("\n")[2]
            self.warn(
                f"the check has failed and then passed, so it is flaky or a cache was outdated: {cause}"
            )
        return again.failure

    async def _run(self, tree: SnapshotTree, reuse: Reuse, is_fresh: bool) -> _Run:
        commands = replace(self.commands, is_fresh=is_fresh)
        try:
            run = await run_check(commands, tree, self.seconds, reuse, stops_early=True)
        except DownloadFailed:  # no edit is to blame; the gate or the job's last check runs it again
            return _Run()
        except AgentError as error:  # the edits may name a dependency that can't be installed
            if error.retryable:
                raise
            return _Run(failure=failure_of_prepare(error), has_prepared=True)
        if run.sandbox == "none":
            return _Run()
        if run.earlier_failure:
            self.warn(
                f"the check is flaky: it has failed and then passed on the same files: {run.earlier_failure}"
            )
        failure = await asyncio.to_thread(failure_of, run) if run.exit_code else ""
        return _Run(not run.exit_code, failure, run.has_prepared, run.earlier_failure)
