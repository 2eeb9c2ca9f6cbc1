"""Runs the workspace's check on an agent's edits after a turn, before the edits are proposed.

If the job has a gate, only the quick commands run here, since most changes pass and the gate shares one run
among many. The commands run on a new copy of the files, and never in the agent's checkout.

A run with build caches is called warm. Its failure is shown to the agent, but does not count as a failed
turn. Only a failure without caches can count as one.
"""

import asyncio
import math
import time
from collections.abc import Awaitable, Callable, Hashable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import NamedTuple, Protocol

from cachetools import LRUCache

from codeconvoy.schemas.parts.gate_records import FLAKY_CHECK, CheckOutcome
from codeconvoy.schemas.parts.named_checks import check_commands, shell_line
from codeconvoy.workers.checks.blame import Blame, investigate
from codeconvoy.workers.checks.runs.outcome import CommandOutcome
from codeconvoy.workers.checks.runs.passes import Reuse
from codeconvoy.workers.checks.runs.running import RunningCommands
from codeconvoy.workers.checks.snapshot_commands import SnapshotCommands
from codeconvoy.workers.checks.time_limits import (
    OVERDUE_FACTOR,
    QUICK_SECONDS,
    describe_overdue,
    is_much_cheaper,
    is_overdue,
    overdue_after,
)
from codeconvoy.workers.checks.whole_check import run_check
from codeconvoy.workers.snapshots.snapshots import SnapshotTree
from codeconvoy.workers.snapshots.update import FileChange, with_edits
from codeconvoy.workers.tasks.run_while import run_while

RUNS_FOR_BLAME = 3
MAX_WARM_FAILURES = 3
"""The most distinct failures of warm runs that an agent is shown in one round without losing a turn."""
SHARE_TO_PROPOSE = 0.25
"""The time that a round keeps for proposing its edits, as a share of one run's time limit."""


class CheckFailure(NamedTuple):
    """A run of the check that has failed, or was stopped, because of an agent's edits."""

    command: str
    outcome: CommandOutcome
    overdue: str = ""
    """If the run was stopped early, a sentence that compares the durations; else empty."""
    is_warm: bool = False
    """The run has used caches, so it blames nobody."""


@dataclass(slots=True)
class JobChecks:
    """The durations and failures of a job's check, as one worker has seen them. All its agents share them."""

    durations: dict[str, float] = field(default_factory=dict)
    """The duration of each command, by its name: with a gate the shortest, and otherwise the latest."""
    scratch_seconds: float = 0.0
    """See `Checked.scratch_seconds`. If the gate has measured a longer time, that counts."""
    failures: LRUCache[Hashable, CheckFailure] = field(default_factory=lambda: LRUCache(64))
    """The failures that agents were shown, by snapshot and edits."""
    stopped: set[str] = field(default_factory=set)
    """The commands that were stopped at their time limit after a turn, and have not passed since."""

    def learn(self, durations: dict[str, float], scratch_seconds: float) -> None:
        """Add the durations that the preflight has measured, except for commands measured since."""
        self.durations.update(durations | self.durations)
        self.scratch_seconds = max(self.scratch_seconds, scratch_seconds)


class CacheTrust(Protocol):
    """Reads and clears a job's flag that failures of check runs with build caches are shown to agents.

    The flag is cleared once a change has failed with caches and passed from scratch: see `CacheMisled`.
    """

    async def is_trusted(self) -> bool: ...

    async def distrust(self) -> None: ...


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
    job: JobChecks = field(default_factory=JobChecks)
    agents: float = 1
    """The number of agents whose changes may share a run at the gate."""
    caches: CacheTrust | None = None
    may_be_slow: bool = False
    """The agent has been asked about an overdue run."""
    show: Callable[[tuple[str, ...], int], Awaitable[None]] = _show_nothing
    """Called each second with the running commands, and the check's start in milliseconds since the epoch."""
    round_ends: float = math.inf
    """The task's deadline on the loop's clock."""
    is_head_in_doubt: bool = False
    """The head has landed warm, or caches have misled its result. Only the gate then runs from scratch."""
    _warm_causes: set[str] = field(default_factory=set)
    _repeated: set[Hashable] = field(default_factory=set)
    """The keys of the rejected edits that have already been checked again in this round."""

    async def failure(self, tree: SnapshotTree, edits: Sequence[FileChange]) -> CheckFailure | None:
        """Run the check on `tree` with an agent's `edits`, and return a failure that they have caused.

        Also return None after an outage, or if no core is free in time. The gate or the job's last check then
        decides.
        """
        key = (tree.number, frozenset((edit.path, edit.after) for edit in edits))
        earlier = self.job.failures.get(key)
        if earlier is not None and key in self._repeated:
            return earlier
        edited = with_edits(tree, edits)
        if not edits or (commands := await self._select(edited, is_deciding=earlier is not None)) is None:
            return None
        commands = replace(commands, running=RunningCommands())
        began = int(time.time() * 1000)
        runs = list[CommandOutcome]()

        async def is_wanted() -> bool:
            await self.show(commands.running.labels, began)
            # Another agent's run may have shown meanwhile that a command is slow.
            return bool(runs or earlier) or all(map(self._is_due, check_commands(commands.setup.check)))

        seconds = (RUNS_FOR_BLAME + 1) * self.seconds
        if self.is_gated:  # finished work must not miss its deadline for a run that the gate makes anyway
            left = self.round_ends - asyncio.get_running_loop().time()
            seconds = min(seconds, left - self.seconds * SHARE_TO_PROPOSE)
        if earlier is None:
            judging = self._judge(commands, tree, edited, runs)
        else:
            judging = self._judge_again(commands, tree, edited, earlier)
        failure = None
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                failure = await run_while(is_wanted, judging, math.inf)
        if failure is None or failure.overdue:
            self.job.failures.pop(key, None)
            return failure
        if earlier is not None and not earlier.is_warm:
            self._repeated.add(key)
        self.job.failures[key] = failure
        return failure

    async def any_failure(self, tree: SnapshotTree, edits: Sequence[FileChange]) -> CheckFailure | None:
        """Run the whole check on `tree` with `edits`, and return any failure, even one that `tree` has."""
        setup = self.commands.setup
        if not setup.check:
            return None
        commands = replace(self.commands, is_fresh=setup.fresh_check)
        outcome = await run_check(commands, with_edits(tree, edits), self.seconds, Reuse.SAME_TREE)
        if outcome.status is CheckOutcome.FAILED and not outcome.may_be_outage:
            return CheckFailure(shell_line(setup.check), outcome)
        return None

    @property
    def _allowance(self) -> float:
        if self.is_gated:
            return QUICK_SECONDS
        return math.inf

    def _is_due(self, name: str) -> bool:
        return self.job.durations.get(name, self.job.scratch_seconds) < self._allowance

    async def _select(self, edited: SnapshotTree, *, is_deciding: bool) -> SnapshotCommands | None:
        """Return the commands that judge edits; None if there are none. A deciding run may take its time."""
        commands = self.commands
        setup = commands.setup
        named = check_commands(setup.check)
        due = {name: command for name, command in named.items() if self._is_due(name)}
        for name in sorted(self.job.stopped.intersection(named).difference(due)):
            commands.log.note(f"[left to the gate: {name or 'the check'} is too slow to run after each turn]")
        if not (due and setup.check):
            return None
        if is_deciding:
            commands = replace(commands, is_fresh=setup.fresh_check)
        elif self.is_gated and setup.fresh_check and self.agents == 1 and due == named:
            # Nobody shares the gate's run, so this one replaces it. Warm runs show a failure sooner there.
            warm_seconds = max(self.job.durations.values(), default=0.0)
            if self.is_head_in_doubt or is_much_cheaper(warm_seconds, self.job.scratch_seconds):
                return None
            commands = replace(commands, is_fresh=True)
        elif setup.fresh_check and self.caches is not None and not await self.caches.is_trusted():
            if self.is_head_in_doubt or self.job.scratch_seconds >= self._allowance:
                return None
            commands = replace(commands, is_fresh=True)
        elif self.is_gated and await commands.estimate_prepare(edited) >= self._allowance:
            return None
        # The report may come from a command that is left out.
        if due == named:
            return commands
        return commands.with_setup(check=due, check_report="")

    async def _judge(
        self, commands: SnapshotCommands, tree: SnapshotTree, edited: SnapshotTree, runs: list[CommandOutcome]
    ) -> CheckFailure | None:
        command = shell_line(commands.setup.check)
        durations = self.job.durations
        limit = self._first_limit(commands)
        installing = overdue_after(self.job.scratch_seconds) if self.is_gated else None
        first = await run_check(replace(commands, prepare_seconds=installing), edited, limit, Reuse.SAME_TREE)
        runs.append(first)
        if first.timed_out:
            # Otherwise each agent that waits for a core would find out the same before the next run begins.
            durations.update(first.durations | durations)
        if self.is_gated and first.timed_out:
            self._note_stop(first, limit)
            return None
        if self.is_gated and first.may_be_outage:  # the gate asks for free
            return None
        if first.is_lasting_outage:
            return None
        if first.timed_out and limit < self.seconds:
            without = await run_check(commands, tree, self.seconds, Reuse.NONE)
            durations.update(without.durations)
            if is_overdue(first, without):
                self.may_be_slow = True
                return CheckFailure(command, first, describe_overdue(first, without))
            if without.timed_out:
                return None
            first = await run_check(commands, edited, self.seconds, Reuse.SAME_TREE)
            runs[0] = first
        if first.has_passed:
            self._measure(first)
        if self._may_show_for_free(commands, first):
            if not await _passes_with_same_caches(commands, tree, limit, first):
                return None
            self._warm_causes.add(first.cause)
            return CheckFailure(command, first, is_warm=True)
        is_blamed = await self._investigate(commands, tree, edited, runs) is Blame.CHANGE
        if is_blamed:
            return CheckFailure(command, runs[-1])
        return None

    def _note_stop(self, run: CommandOutcome, limit: float) -> None:
        """Record a stopped run. One stop may be a hang in the edits, but a second shows a slow command."""
        self.commands.log.note(
            f"[left to the gate, which has more time: a run after a turn gets {limit:g} s]"
        )
        for name, seconds in run.durations.items():
            if seconds < self._allowance or name in run.passed_commands:
                continue
            if name in self.job.stopped:
                self.job.durations[name] = seconds
            self.job.stopped.add(name)

    def _measure(self, passed: CommandOutcome) -> None:
        """Record a run's durations. With a gate the shortest count, since agents slow each other down."""
        durations = self.job.durations
        self.job.stopped.difference_update(passed.durations)
        for name, seconds in passed.durations.items():
            durations[name] = min(seconds, durations.get(name, seconds)) if self.is_gated else seconds

    def _first_limit(self, commands: SnapshotCommands) -> float:
        if self.is_gated:
            return min(self.seconds, OVERDUE_FACTOR * self._allowance)
        usual = sum(self.job.durations.get(name, 0.0) for name in check_commands(commands.setup.check))
        if self.may_be_slow:
            return self.seconds
        return min(self.seconds, overdue_after(usual))

    def _may_show_for_free(self, commands: SnapshotCommands, run: CommandOutcome) -> bool:
        is_warm = commands.setup.fresh_check and not run.provenance.is_fresh
        is_new = run.cause not in self._warm_causes and len(self._warm_causes) < MAX_WARM_FAILURES
        return is_warm and is_new and run.status is CheckOutcome.FAILED

    async def _judge_again(
        self, commands: SnapshotCommands, tree: SnapshotTree, edited: SnapshotTree, earlier: CheckFailure
    ) -> CheckFailure | None:
        """Check unchanged edits again after their agent has seen them fail.

        If that failure came from a warm run, the edits are blamed only if the check passes without them.
        """
        outcome = await run_check(commands, edited, self.seconds, Reuse.NONE)
        if outcome.has_passed:
            await self._note_pass(earlier.outcome, is_warm=earlier.is_warm)
            return None
        if not outcome.has_verdict or outcome.may_be_outage:
            return None
        if earlier.is_warm and not (await run_check(commands, tree, self.seconds, Reuse.NONE)).has_passed:
            return None
        return CheckFailure(earlier.command, outcome)

    async def _note_pass(self, failure: CommandOutcome, *, is_warm: bool) -> None:
        """Report that edits have passed after a failure."""
        doubt = "flaky or a cache was outdated" if is_warm else "flaky"
        self.warn(f"{FLAKY_CHECK}, so it is {doubt}: {failure.cause}")
        if is_warm and self.caches is not None:
            await self.caches.distrust()

    async def _investigate(
        self, commands: SnapshotCommands, tree: SnapshotTree, edited: SnapshotTree, runs: list[CommandOutcome]
    ) -> Blame:
        """Judge the first run, and add those that blame needs. With `fresh_check`, they use no caches."""
        first = runs[0]
        unjudged = [first]
        # The runs for blame may differ only in the edits: if one has installed, all do.
        commands = replace(commands, is_fresh=commands.setup.fresh_check or first.provenance.has_prepared)

        async def fails_with_edits() -> bool:
            if not unjudged:
                runs.append(await run_check(commands, edited, self.seconds, Reuse.NONE))
            outcome = unjudged.pop() if unjudged else runs[-1]
            if outcome.earlier_failure:
                self.warn(f"{FLAKY_CHECK}, so it is flaky: {outcome.earlier_failure}")
            elif outcome.has_passed and outcome is not first:
                await self._note_pass(first, is_warm=not first.provenance.is_fresh)
            return outcome.has_verdict and not outcome.has_passed

        async def passes_without_edits() -> bool:
            outcome = await run_check(commands, tree, self.seconds, Reuse.NONE)
            # It had no caches, so it counts only if nothing has been measured yet.
            self.job.durations.update(outcome.durations | self.job.durations)
            return outcome.has_passed

        return await investigate(fails_with_edits, passes_without_edits)


async def _passes_with_same_caches(
    commands: SnapshotCommands, tree: SnapshotTree, seconds: float, failure: CommandOutcome
) -> bool:
    """Return whether the check passes with the same caches and without the edits. A stored pass counts."""
    control = await run_check(commands, tree, seconds, Reuse.SAME_TREE)
    if (
        control.provenance.has_older_pass
        and failure.provenance.has_build_cache
        and not control.provenance.has_build_cache
    ):
        control = await run_check(commands, tree, seconds, Reuse.NONE)
    return control.has_passed
