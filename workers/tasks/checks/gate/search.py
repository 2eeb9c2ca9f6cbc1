"""Decides the gate's next move from the runs of the check so far. Pure, and no part of any log.

Queued proposals are stacked on the head. Prefix n is the head with the first n of them, so prefix 0 is the
head. The whole stack is checked first. If it fails, shorter prefixes are checked, until one can land or the
first proposal fails alone.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import takewhile

from codeconvoy.schemas.gate_records import Basis, CheckOutcome
from codeconvoy.workers.tasks.checks.blame import Blame, Observation, assign_blame
from codeconvoy.workers.tasks.checks.commands.outcome import CommandOutcome
from codeconvoy.workers.tasks.checks.gate.regressions import Regressions, find_regressions
from codeconvoy.workers.tasks.checks.time_limits import describe_overdue, is_overdue

FAILURES, FLAKY_FAILURES = 2, 4
"""Failed runs before a head is red or a proposal is blamed: normally, and once the check has been flaky."""
MAX_RECHECKED = 50
"""Failed tests with which the culprit is searched."""
SINGLY_SHARE = 0.5
"""The share of a whole run's time that may be spent on running failed tests one by one."""


@dataclass(frozen=True, kw_only=True)
class CheckRun(CommandOutcome):
    """An outcome of the check, with its place in the search. `junit` is None unless it lists a test."""

    tests: tuple[str, ...] = ()
    """The tests to which the run was limited; empty: it was the whole check."""
    is_cut_short: bool = False
    """The run was stopped before the gate's time limit, because it took far longer than the others."""
    arguments: Mapping[str, str] = field(default_factory=dict)
    """The argument of `recheck` for each failed test; empty if the test can't be named."""
    order: int = 0
    """A run with a higher number has begun after this one had ended."""
    proposals: int = 0
    """The number that were stacked on the head for it. Some of them may have landed since."""

    @property
    def failed_tests(self) -> frozenset[str]:
        return frozenset(map(str, self.junit.failed if self.junit else ()))


@dataclass(frozen=True, slots=True)
class Evidence:
    """All that the search knows of a stack."""

    runs: Sequence[Sequence[CheckRun]]
    """The runs on each prefix, from the head to the whole stack."""
    width: int = 1
    """The number of runs that may start together."""
    is_flaky: bool = False
    """The check has passed and failed on one tree before."""
    can_recheck: bool = False
    risky: frozenset[int] = frozenset()
    """The positions, from 1, of the proposals that must never land unchecked."""
    is_half_landed: bool = False
    """The head is inside a batch, so it may be red only because the rest of that batch is missing."""
    deleted: Mapping[int, Collection[str]] = field(default_factory=dict)
    """The paths that each prefix deletes."""
    may_be_slow: bool = False
    """The first proposal's `Terms.may_be_slow`."""

    @property
    def size(self) -> int:
        return len(self.runs) - 1

    def whole_runs(self, prefix: int) -> list[CheckRun]:
        """Return the runs of the whole check. A single proposal fails only by the full time limit."""
        return [run for run in self.runs[prefix] if not (run.tests or (run.is_cut_short and prefix <= 1))]

    def recheck(self, prefix: int, tests: tuple[str, ...]) -> CheckRun | None:
        """Return the latest run of exactly these tests."""
        return next((run for run in reversed(self.runs[prefix]) if run.tests == tests), None)

    def regressions(self, prefix: int, run: CheckRun) -> Regressions:
        """Return the tests that are worse in a run on a prefix than on the head."""
        if run.junit is None:
            return Regressions()
        head = [run.junit for run in latest_failures(self.whole_runs(0)) if run.junit]
        return find_regressions(head, run.junit, self.deleted.get(prefix, ()), is_alone=prefix == 1)


@dataclass(frozen=True, slots=True)
class RunChecks:
    """Check these prefixes side by side."""

    prefixes: tuple[int, ...]
    tests: tuple[str, ...] = ()
    """The tests to run; empty: the whole check."""


@dataclass(frozen=True, slots=True)
class LandBatch:
    """Land a prefix."""

    size: int
    basis: Basis = Basis.PASSED


@dataclass(frozen=True, slots=True)
class BlameFirst:
    """Send the first proposal back."""

    run: CheckRun
    regressions: Regressions = field(default_factory=Regressions)
    is_unproven: bool = False
    """The proposal is not at fault, but it must not land unchecked, and the head is red."""
    overdue: str = ""
    """Set if the run has not failed, but was cut short. It compares the durations."""


def latest_failures(runs: Sequence[CheckRun]) -> list[CheckRun]:
    return list(takewhile(lambda run: not run.has_passed, reversed(runs)))[::-1]


def judge_head(evidence: Evidence) -> bool | None:
    """Return whether the head is green; None if that takes another run. A pass overrules earlier failures."""
    runs = evidence.whole_runs(0)
    if runs and runs[-1].has_passed:
        return True
    return (
        False if len(latest_failures(runs)) >= (FLAKY_FAILURES if evidence.is_flaky else FAILURES) else None
    )


def next_move(evidence: Evidence) -> RunChecks | LandBatch | BlameFirst:
    runs = [(prefix, run) for prefix in range(1, evidence.size + 1) for run in evidence.whole_runs(prefix)]
    if passed := [prefix for prefix, run in runs if run.has_passed]:
        return LandBatch(passed[-1])
    if (alone := [run for run in evidence.runs[1] if not run.tests]) and alone[-1].is_cut_short:
        return _on_cut_short(evidence, alone[-1])
    if not runs:
        return RunChecks((*_spread(0, evidence.size, evidence.width - 1), evidence.size))
    is_green, head = judge_head(evidence), evidence.whole_runs(0)
    if is_green:
        return _find_culprit(evidence, runs[0][0])
    # The head may have been red only during an outage.
    if is_green is None or head[-1].order < min(run.order for _, run in runs):
        return RunChecks((0,))
    if not head[-1].failed_tests:
        return RunChecks((0,)) if head[-2].failed_tests else _on_red_head(evidence)
    if no_worse := [prefix for prefix, run in runs if _is_no_worse(evidence, prefix, run)]:
        return LandBatch(no_worse[-1], Basis.NO_NEW_FAILURES)
    return _find_culprit(evidence, runs[0][0])


def _on_cut_short(evidence: Evidence, stopped: CheckRun) -> RunChecks | BlameFirst:
    """Ask the first proposal's author if the head is much quicker. Otherwise give it the full time limit."""
    if evidence.may_be_slow:
        return RunChecks((1,))
    if not (head := evidence.whole_runs(0)) or head[-1].order < stopped.order:
        return RunChecks((0,))
    if is_overdue(stopped, head[-1]):
        return BlameFirst(stopped, overdue=describe_overdue(stopped, head[-1]))
    return RunChecks((1,))


def _is_no_worse(evidence: Evidence, prefix: int, run: CheckRun) -> bool:
    """Return whether the red head explains a failed run."""
    if (
        run.status is not CheckOutcome.FAILED
        or run.junit is None
        or run.is_incomplete
        or evidence.regressions(prefix, run).names
    ):
        return False
    # If all tests pass, a later step of the check fails, which the head may never have reached.
    on_head = (run.junit.tests for run in latest_failures(evidence.whole_runs(0)) if run.junit)
    return bool(run.junit.failed) or (prefix == 1 and run.junit.tests >= max(on_head))


def _on_red_head(evidence: Evidence) -> RunChecks | LandBatch | BlameFirst:
    """Let proposals land, since it may take several of them to fix the head."""
    untried = [prefix for prefix in range(1, evidence.size + 1) if not evidence.whole_runs(prefix)]
    if evidence.is_half_landed and untried:
        return RunChecks(tuple(untried[: evidence.width]))
    if size := min(evidence.risky, default=evidence.size + 1) - 1:
        return LandBatch(size, Basis.UNCHECKED)
    return RunChecks((1,)) if 1 in untried else BlameFirst(evidence.whole_runs(1)[-1], is_unproven=True)


def _find_culprit(evidence: Evidence, failing: int) -> RunChecks | BlameFirst:
    """Narrow down the shortest prefix that has failed."""
    whole = evidence.whole_runs(failing)[-1]
    tests = tuple(sorted(evidence.regressions(failing, whole).failed))[:MAX_RECHECKED]
    # A proposal that has failed alone needs no search, unless rechecks have led to it.
    is_searching = failing > 1 or evidence.recheck(1, tests) is not None
    can_recheck = evidence.can_recheck and "" not in map(whole.arguments.get, tests)
    if can_recheck and tests and is_searching and (move := _recheck(evidence, failing, tests, whole)):
        return move
    return _prove(evidence) if failing == 1 else RunChecks(_spread(0, failing, evidence.width))


def _recheck(
    evidence: Evidence, failing: int, tests: tuple[str, ...], whole: CheckRun
) -> RunChecks | BlameFirst | None:
    """Search with the tests that have failed in `whole`. Return None if that needs whole runs."""
    runs = {n: run for n in range(failing + 1) if (run := evidence.recheck(n, tests))}
    # Only the report counts: the command also fails on a prefix that doesn't have such a test yet.
    first_bad = min((n for n, run in runs.items() if run.failed_tests.intersection(tests)), default=None)
    if first_bad is None:
        if failing not in runs:
            return RunChecks((failing,), tests)
        # Tests that pass alone are flaky, or fail only after others. A second whole run tells which.
        failures = sum(len(evidence.whole_runs(prefix)) for prefix in range(1, evidence.size + 1))
        return RunChecks((failing,)) if runs[failing].has_passed and failures == 1 else None
    if first_bad == 0:
        return None
    last_good = max((n for n in runs if n < first_bad), default=-1)
    if first_bad - last_good > 1:
        return RunChecks(_spread(last_good, first_bad, evidence.width), tests)
    if last_good > 0:
        return _recheck_singly(evidence, last_good, runs[last_good], whole) or RunChecks((last_good,))
    return _prove(evidence, tests if _is_recheck_enough(evidence, runs[0], runs[1]) else ())


def _is_recheck_enough(evidence: Evidence, without: CheckRun, alone: CheckRun) -> bool:
    """Return whether the rechecks without the first proposal and with it alone suffice to blame it."""
    # Only a whole report can be compared with that of a red head.
    if not judge_head(evidence) or evidence.is_flaky:
        return False
    # If nothing has run on the head, the failed test may be an old one that never passes by itself.
    if without.junit is None and not alone.failed_tests.issuperset(alone.tests):
        return False
    # The agent must also get the failure of a test that fails only after others.
    return all(
        whole.failed_tests.intersection(run.tests) <= run.failed_tests
        for prefix in range(1, evidence.size + 1)
        for whole in evidence.whole_runs(prefix)
        for run in evidence.runs[prefix]
        if run.junit
    )


def _recheck_singly(
    evidence: Evidence, prefix: int, together: CheckRun, whole: CheckRun
) -> RunChecks | BlameFirst | None:
    """Look for an earlier culprit if a recheck has run nothing, as pytest does if one test is missing.

    Return None if there is none, or if a run for each test would run `prepare`, or take too long.
    """
    is_slow = together.has_prepared or len(together.tests) * together.seconds > SINGLY_SHARE * whole.seconds
    if together.junit is not None or is_slow:
        return None
    failed = []
    for test in together.tests:
        if (run := evidence.recheck(prefix, (test,))) is None:
            return RunChecks((prefix,), (test,))
        if test in run.failed_tests:
            failed.append(test)
    return _recheck(evidence, prefix, tuple(failed), whole) if 0 < len(failed) < len(together.tests) else None


def _prove(evidence: Evidence, tests: tuple[str, ...] = ()) -> RunChecks | BlameFirst:
    """Blame the first proposal, or ask for the run that the evidence lacks. `tests` may suffice for it."""
    head, alone = evidence.whole_runs(0)[-1], evidence.whole_runs(1)
    before = [
        (prefix, evidence.regressions(prefix, run).names)
        for prefix in range(1, evidence.size + 1)
        for run in evidence.runs[prefix]
        if not run.tests and run.order < head.order
    ]
    failures = [run for run in evidence.runs[1] if run.tests == tests] if tests else alone
    history = [
        *(Observation.FAILS_WITH for _ in before),
        Observation.PASSES_WITHOUT,  # a red head passes the tests that are regressions
        *(Observation.FAILS_WITH for run in failures[-1:] if run.order > head.order),
    ]
    if (blame := assign_blame(history)) is not Blame.CHANGE:
        return RunChecks((1,), tests) if blame is Blame.RUN_WITH else RunChecks((0,))
    regressions = evidence.regressions(1, failures[-1])
    # Without names, the failure of a longer prefix is no proof: that may have its own culprit. A change that
    # always fails, each time in another test, is at fault all the same.
    is_steady = len(alone) >= FLAKY_FAILURES
    if not any(
        regressions.names & names or (prefix == 1 and (is_steady or not (regressions.names and names)))
        for prefix, names in before
    ):
        return RunChecks((0,))
    # If a stack fails by chance, all of its parts pass, and the search always ends at its last proposal.
    may_be_chance = not tests and len(before) == 1 and len(alone) == FAILURES and alone[0].proposals > 1
    if may_be_chance or (evidence.is_flaky and not is_steady):
        return RunChecks((1,))
    return BlameFirst(failures[-1], regressions)


def _spread(low: int, high: int, count: int) -> tuple[int, ...]:
    """Return at most `count` evenly spaced numbers between `low` and `high`, without these two."""
    count = min(count, high - low - 1)
    return tuple(low + (high - low) * part // (count + 1) for part in range(1, count + 1))
