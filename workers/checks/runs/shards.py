"""Splits a command of the check into shards, and joins their outcomes. Pure.

A command can be split if its text uses `CONVOY_SHARD`, as `jest --shard=$CONVOY_SHARD/$CONVOY_SHARDS` does.

Suppose that a suite has taken 600 s on one core, and that three idle runners have four cores each. They have
twelve places, so the suite gets twelve shards of 50 s. If the same suite had used all four cores, it would
get three shards. A suite of 20 s gets only four, since a shorter shard is not worth its start.
"""

import math
import sys
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace

from codeconvoy.schemas.parts.gate_records import CheckOutcome
from codeconvoy.schemas.parts.named_checks import SHARD_VARIABLE, SHARDS_VARIABLE
from codeconvoy.workers.checks.runs.causes import describe_failed
from codeconvoy.workers.checks.runs.check_writes import join_writes
from codeconvoy.workers.checks.runs.junit import JunitReport, ReportedTest, combine
from codeconvoy.workers.checks.runs.outcome import CommandOutcome, MachineUsage, end_of

MAX_SHARDS = 64
MIN_PIECE_SECONDS = 5.0
"""A command that takes less stays on its runner, and no shard is planned to be shorter."""
START_SHARE = 0.25
"""A shard must run tests for at least this share of the time that it spends on installing and building."""
WAITING_CORES = 0.15
"""A command that uses less of a core mostly waits, and so needs no core of its own."""
MEMORY_SHARE = 0.5
"""Pieces are planned to use this share of a machine's memory. Their checkouts are in memory, too."""


@dataclass(frozen=True, slots=True)
class Shard:
    number: int = 1
    """Counts from 1."""
    count: int = 1

    @property
    def variables(self) -> dict[str, str]:
        return {SHARD_VARIABLE: str(self.number), SHARDS_VARIABLE: str(self.count)}

    def __str__(self) -> str:
        return f"shard {self.number} of {self.count}"


WHOLE = Shard()


@dataclass(frozen=True, slots=True)
class MeasuredRun:
    """The measured time, cores and memory of one run of a check's command, over all of its shards."""

    seconds: float
    """The sum over the shards."""
    usage: MachineUsage
    """That of one shard."""
    is_minimum: bool = False
    """The run has failed or was stopped, perhaps long before its end."""


@dataclass(frozen=True, slots=True)
class Cost:
    """The time, cores and memory that a check's command is expected to need, from earlier runs."""

    work_seconds: float
    """The time that shards can share."""
    start_seconds: float = 0.0
    """The time that each shard needs, such as a build."""
    cores: int = 1
    memory_bytes: int = 0
    is_minimum: bool = False
    """No run has passed here, so the command may take much longer."""

    @property
    def is_quick(self) -> bool:
        return self.seconds_of(WHOLE) < MIN_PIECE_SECONDS

    def seconds_of(self, shard: Shard) -> float:
        return self.start_seconds + self.work_seconds / shard.count


UNMEASURED = Cost(math.inf, cores=sys.maxsize)
"""Stands for a command that has never run here, and so may need a whole machine."""


@dataclass(frozen=True, slots=True)
class RunnerRoom:
    """The present load of one runner."""

    machine: str
    """Runners with the same value share their cores."""
    cores: int
    idle_cores: int
    memory_bytes: int
    commands: int
    """The commands that this runner runs or is about to run."""


def estimate_cost(runs: Mapping[int, MeasuredRun]) -> Cost | None:
    """Return a command's cost from its latest run with each number of shards; None without any run.

    If one shard has taken 120 s and five have taken 520 s in all, each further shard costs 100 s.
    """
    if not runs:
        return None
    longest = max(runs, key=lambda shards: runs[shards].seconds)
    runs = {shards: run for shards, run in runs.items() if not run.is_minimum} or {longest: runs[longest]}
    fewest, most = min(runs), max(runs)
    growth = (runs[most].seconds - runs[fewest].seconds) / (most - fewest) if most > fewest else 0.0
    start = min(max(0.0, growth), runs[fewest].seconds / fewest)
    # Runs that have shared their cores understate what a command would use.
    cores = max(run.usage.cores for run in runs.values())
    return Cost(
        work_seconds=runs[fewest].seconds - fewest * start,
        start_seconds=start,
        cores=math.ceil(cores - WAITING_CORES),
        memory_bytes=max(run.usage.memory_bytes for run in runs.values()),
        is_minimum=runs[fewest].is_minimum,
    )


def count_places(room: RunnerRoom, cost: Cost | None) -> int:
    """Return how many further shards of a command a runner can start now, given its cores and memory.

    If the command's `cost` is unknown, that is 1 for an idle runner, and otherwise 0.
    """
    if cost is None:
        return int(room.commands == 0)
    fitting = int(MEMORY_SHARE * room.memory_bytes / max(cost.memory_bytes, 1))
    places = min(room.cores, max(fitting, 1)) - room.commands
    return max(0, min(places, _places_on_machine(room, cost)))


def count_all_places(rooms: Collection[RunnerRoom], cost: Cost | None) -> int:
    """Return how many further shards of a command all these runners can start now.

    Runners on one machine share its idle cores, so those count only once.
    """
    places = Counter[str]()
    for room in rooms:
        together = places[room.machine] + count_places(room, cost)
        places[room.machine] = min(together, _places_on_machine(room, cost))
    return places.total()


def _places_on_machine(room: RunnerRoom, cost: Cost | None) -> int:
    if cost is None or cost.cores == 0:
        return MAX_SHARDS
    return room.idle_cores // min(cost.cores, room.cores)


def count_useful_shards(cost: Cost, install_seconds: float = 0.0) -> int:
    """Return the largest number of shards at which each still spends enough of its time on tests.

    Each shard first has to start, and to run `prepare` for `install_seconds`. See `START_SHARE`.
    """
    shortest = max(MIN_PIECE_SECONDS, START_SHARE * (cost.start_seconds + install_seconds))
    return min(MAX_SHARDS, max(1, int(cost.work_seconds / shortest)))


def count_shards(cost: Cost | None, places_here: int, places: int, install_seconds: float) -> int:
    """Choose into how many shards a command is split, given how many could start now.

    `places` shards could start on all runners, and `places_here` on this one. Those on this runner share one
    run of `prepare`, so `install_seconds` counts only against using further runners.
    """
    if cost is None:
        return min(MAX_SHARDS, max(1, places))
    here = min(places_here, count_useful_shards(cost))
    return max(1, here, min(places, count_useful_shards(cost, install_seconds)))


def measure_run(outcomes: Collection[CommandOutcome], shards: int) -> MeasuredRun | None:
    """Estimate the time, cores and memory of a run with `shards` shards from those that have ended.

    Return None if one of them has failed before it ran its tests.
    """
    if any(one.status is not CheckOutcome.PASSED and not _has_run_tests(one) for one in outcomes):
        return None
    seconds = shards * sum(one.seconds for one in outcomes) / len(outcomes)
    is_minimum = not all(one.has_passed for one in outcomes)
    sampled = [one.usage for one in outcomes if one.usage is not None]
    if not sampled:
        return MeasuredRun(seconds, MachineUsage(cores=1.0), is_minimum)
    cores = sum(usage.cores for usage in sampled) / len(sampled)
    return MeasuredRun(seconds, MachineUsage(cores, max(usage.memory_bytes for usage in sampled)), is_minimum)


def _has_run_tests(outcome: CommandOutcome) -> bool:
    return outcome.timed_out or bool(outcome.junit and outcome.junit.passed)


def join_shards(ended: Mapping[Shard, CommandOutcome]) -> CommandOutcome:
    """Return one outcome for the shards of a command. It has passed only if each of them has."""
    if WHOLE in ended:
        return ended[WHOLE]
    outcomes = list(ended.values())
    if unstarted := [one for one in outcomes if one.failed_prerequisite is not None]:
        return unstarted[0]
    in_order = sorted(ended.items(), key=lambda item: item[0].number)
    failed = {shard: one for shard, one in in_order if not one.has_passed}
    shown = failed or dict(in_order)
    # A missing program decides whether another runner is tried, and a hang whether the run is a verdict.
    worst = max(shown.values(), key=lambda one: (one.timed_out, one.may_lack_tool))
    slowest = worst if worst.timed_out else max(outcomes, key=lambda one: one.seconds)
    junit = None if worst.timed_out else _join_reports(ended)
    failed_tests = sorted(map(str, junit.failed)) if junit else []
    return replace(
        worst,
        output=end_of("\n\n".join(f"[{shard}]\n{one.output}" for shard, one in shown.items())),
        excerpt="\n".join(one.excerpt for one in failed.values()),
        cause=describe_failed(failed_tests) if failed_tests else worst.cause,
        junit=junit,
        tests_passed=sum(one.tests_passed for one in outcomes),
        seconds=slowest.seconds,
        shard_seconds=sum(one.seconds for one in outcomes),
        last_output_seconds=slowest.last_output_seconds,
        provenance=worst.provenance.of_whole_check([one.provenance for one in outcomes]),
        failures=tuple(dict.fromkeys(failure for one in failed.values() for failure in one.failures)),
        writes=join_writes(one.writes for one in outcomes),
    )


def _join_reports(ended: Mapping[Shard, CommandOutcome]) -> JunitReport | None:
    """Join the shards' reports, so that no failed test of one shard can excuse the failure of another.

    A shard that passes without a report has had no test.
    """
    reports: Sequence[JunitReport] = [one.junit for one in ended.values() if one.junit is not None]
    if not reports:
        return None
    if problem := next((report.problem for report in reports if report.problem), ""):
        return JunitReport(problem=problem)
    joined = combine(reports)
    for shard, one in ended.items():
        if one.has_passed or (one.junit and one.junit.failed):
            continue
        if one.junit is None:
            return JunitReport(problem=f"{shard} has failed, and wrote no report")
        if joined.failed:
            joined = replace(joined, failed=joined.failed | {ReportedTest.of_command("a shard")})
    return joined
