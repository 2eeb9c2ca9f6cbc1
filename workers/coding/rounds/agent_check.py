"""Runs the workspace's check on an agent's edits, before they are proposed.

It runs on a new copy of the files, as in the gate, and never in the agent's checkout. So the gate can reuse a
pass that has used no cache.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace

from codeconvoy.schemas.gate_records import FLAKY_CHECK
from codeconvoy.schemas.named_checks import shell_line
from codeconvoy.workers.isolation.snapshots.snapshots import SnapshotTree
from codeconvoy.workers.isolation.snapshots.update import FileChange, with_edits
from codeconvoy.workers.tasks.checks.blame import Blame, investigate
from codeconvoy.workers.tasks.checks.commands.outcome import CommandOutcome
from codeconvoy.workers.tasks.checks.commands.passes import Reuse
from codeconvoy.workers.tasks.checks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.tasks.checks.whole_check import run_check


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
        return shell_line(setup.check) or (setup.prepare if self.commands.is_fresh else "")

    async def failure(self, tree: SnapshotTree, edits: Sequence[FileChange]) -> CommandOutcome | None:
        """Return the check's outcome if these edits are to blame for a failure.

        With `fresh_check`, only the first run may use caches. After an outage, the gate or the job's last
        check decides.
        """
        if not self.command or not edits:
            return None
        edited, runs = with_edits(tree, edits), list[CommandOutcome]()

        async def run(files: SnapshotTree) -> CommandOutcome:
            commands, reuse = self.commands, Reuse.SAME_TREE
            if runs:  # the runs for blame may differ only in the edits: if one has installed, all do
                is_fresh = commands.setup.fresh_check or runs[0].has_prepared
                commands, reuse = replace(commands, is_fresh=is_fresh), Reuse.NONE
            runs.append(outcome := await run_check(commands, files, self.seconds, reuse, stops_early=True))
            if outcome.earlier_failure:
                self.warn(f"{FLAKY_CHECK}, so it is flaky: {outcome.earlier_failure}")
            return outcome

        async def fails_with_edits() -> bool:
            outcome = await run(edited)
            if len(runs) > 1 and outcome.has_passed and not outcome.earlier_failure:
                self.warn(f"{FLAKY_CHECK}, so it is flaky or a cache was outdated: {runs[0].cause}")
            return outcome.has_verdict and not outcome.has_passed

        async def passes_without_edits() -> bool:
            return (await run(tree)).has_passed

        return runs[-1] if await investigate(fails_with_edits, passes_without_edits) is Blame.CHANGE else None
