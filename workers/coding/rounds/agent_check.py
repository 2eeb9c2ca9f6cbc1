"""Runs the workspace's check on an agent's edits, before they are proposed.

With a gate, only the commands that have proved quick run here, since the gate shares one run of the others
among many changes. They run on a new copy of the files, and never in the agent's checkout. So the gate can
reuse a pass that has used no cache.
"""

import asyncio
import math
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from codeconvoy.schemas.gate_records import FLAKY_CHECK
from codeconvoy.schemas.named_checks import check_commands, shell_line
from codeconvoy.workers.isolation.snapshots.snapshots import SnapshotTree
from codeconvoy.workers.isolation.snapshots.update import FileChange, with_edits
from codeconvoy.workers.tasks.checks.blame import Blame, investigate
from codeconvoy.workers.tasks.checks.commands.outcome import CommandOutcome
from codeconvoy.workers.tasks.checks.commands.passes import Reuse
from codeconvoy.workers.tasks.checks.commands.running import RunningCommands
from codeconvoy.workers.tasks.checks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.tasks.checks.time_limits import (
    QUICK_SECONDS,
    describe_overdue,
    is_overdue,
    overdue_after,
)
from codeconvoy.workers.tasks.checks.whole_check import run_check
from codeconvoy.workers.tasks.run_while import run_while

RUNS_FOR_BLAME = 3
SHARE_TO_PROPOSE = 0.25
"""The time that a round keeps for proposing its edits, as a share of one run's time limit."""


class CheckFailure(NamedTuple):
    """A run of the check for whose end an agent's edits are responsible."""

    command: str
    outcome: CommandOutcome
    overdue: str = ""
    """Set if the run has not failed, but was stopped early. It compares the durations."""


async def _show_nothing(commands: tuple[str, ...], since: int) -> None: ...


@dataclass(slots=True)
class AgentCheck:
    """The check of a workspace, as the agent of one round runs it."""

    commands: SnapshotCommands
    seconds: float
    """The whole time limit of one run."""
    warn: Callable[[str], None] = lambda warning: None
    """Receives the lines for the job's summary."""
    is_gated: bool = False
    durations: dict[str, float] = field(default_factory=dict)
    """The latest duration of each command, by its name. A job's agents in one worker share and update it."""
    may_be_slow: bool = False
    """The agent has been asked about an overdue run."""
    show: Callable[[tuple[str, ...], int], Awaitable[None]] = _show_nothing
    """Called each second with the running commands, and the check's start in milliseconds since the epoch."""
    round_ends: float = math.inf
    """The task's deadline on the loop's clock."""

    async def failure(self, tree: SnapshotTree, edits: Sequence[FileChange]) -> CheckFailure | None:
        """Return the check's failure if these edits are to blame for it.

        After an outage, or without a free core in time, the gate or the job's last check decides.
        """
        if not edits or (commands := await self._select(edited := with_edits(tree, edits))) is None:
            return None
        commands, began = replace(commands, running=RunningCommands()), int(time.time() * 1000)
        runs = list[CommandOutcome]()

        async def is_wanted() -> bool:
            await self.show(commands.running.labels, began)
            # Another agent's run may have shown meanwhile that a command is slow.
            return bool(runs) or all(map(self._is_due, check_commands(commands.setup.check)))

        seconds = (RUNS_FOR_BLAME + 1) * self.seconds
        if self.is_gated:  # finished work must not miss its deadline for a run that the gate makes anyway
            left = self.round_ends - asyncio.get_running_loop().time()
            seconds = min(seconds, left - self.seconds * SHARE_TO_PROPOSE)
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                return await run_while(is_wanted, self._judge(commands, tree, edited, runs), math.inf)
        return None

    def _is_due(self, name: str) -> bool:
        return not self.is_gated or self.durations.get(name, 0.0) < QUICK_SECONDS

    async def _select(self, edited: SnapshotTree) -> SnapshotCommands | None:
        """Return the commands that judge edits; None if there are none."""
        commands, setup = self.commands, self.commands.setup
        named = check_commands(setup.check)
        due = {name: command for name, command in named.items() if self._is_due(name)}
        if not (due and setup.check):
            return None
        if self.is_gated and await commands.estimate_prepare(edited) >= QUICK_SECONDS:
            return None
        # The report may come from a command that is left out.
        return commands if due == named else commands.with_setup(check=due, check_report="")

    async def _judge(
        self, commands: SnapshotCommands, tree: SnapshotTree, edited: SnapshotTree, runs: list[CommandOutcome]
    ) -> CheckFailure | None:
        command = shell_line(commands.setup.check)
        usual = sum(self.durations.get(name, 0.0) for name in check_commands(commands.setup.check))
        limit = self.seconds if self.may_be_slow else min(self.seconds, overdue_after(usual))
        first = await run_check(commands, edited, limit, Reuse.SAME_TREE)
        runs.append(first)
        if first.timed_out and limit < self.seconds:
            # Otherwise each agent that waits for a core would find out the same before the next run begins.
            self.durations.update(first.durations | self.durations)
            without = await run_check(commands, tree, limit if self.is_gated else self.seconds, Reuse.NONE)
            self.durations.update(without.durations)
            if is_overdue(first, without):
                self.may_be_slow = True
                return CheckFailure(command, first, describe_overdue(first, without))
            if self.is_gated or without.timed_out:
                return None
            runs[0] = first = await run_check(commands, edited, self.seconds, Reuse.SAME_TREE)
        if first.may_be_outage and self.is_gated:  # the gate retries for some minutes
            return None
        if first.has_passed:
            self.durations.update(first.durations)
        is_blamed = await self._investigate(commands, tree, edited, runs) is Blame.CHANGE
        return CheckFailure(command, runs[-1]) if is_blamed else None

    async def _investigate(
        self, commands: SnapshotCommands, tree: SnapshotTree, edited: SnapshotTree, runs: list[CommandOutcome]
    ) -> Blame:
        """Judge the first run, and add those that blame needs. With `fresh_check`, they use no caches."""
        first, unjudged = runs[0], runs.copy()
        # The runs for blame may differ only in the edits: if one has installed, all do.
        commands = replace(commands, is_fresh=commands.setup.fresh_check or first.has_prepared)

        async def run(files: SnapshotTree) -> CommandOutcome:
            if not unjudged:
                runs.append(await run_check(commands, files, self.seconds, Reuse.NONE))
            unjudged.clear()
            if runs[-1].earlier_failure:
                self.warn(f"{FLAKY_CHECK}, so it is flaky: {runs[-1].earlier_failure}")
            return runs[-1]

        async def fails_with_edits() -> bool:
            outcome = await run(edited)
            if outcome is not first and outcome.has_passed and not outcome.earlier_failure:
                self.warn(f"{FLAKY_CHECK}, so it is flaky or a cache was outdated: {first.cause}")
            return outcome.has_verdict and not outcome.has_passed

        async def passes_without_edits() -> bool:
            outcome = await run(tree)
            # It had no caches, so it counts only if nothing has been measured yet.
            self.durations.update(outcome.durations | self.durations)
            return outcome.has_passed

        return await investigate(fails_with_edits, passes_without_edits)
