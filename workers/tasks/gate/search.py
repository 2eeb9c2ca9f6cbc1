"""Decides the gate's next move from the runs of the check so far. Pure, and no part of any log.

Queued proposals are stacked on the head. Prefix n is the head with the first n of them, so prefix 0 is the
head. The whole stack is checked first. If it fails, shorter prefixes are checked, until one can land or the
first proposal fails alone.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from codeconvoy.schemas.gate_records import Basis, CheckOutcome

FAILURES, FLAKY_FAILURES = 2, 4
"""Failed runs before a head is red or a proposal is blamed: normally, and once the check has been flaky."""
MAX_RECHECKED = 50
"""Failed tests with which the culprit is searched."""


@dataclass(frozen=True, slots=True)
class CheckRun:
    """The result of one run of the check."""

    outcome: CheckOutcome
    output: str = ""
    failed_tests: frozenset[str] | None = None
    """The failures in the run's test report; None: there is no report."""
    tests: tuple[str, ...] = ()
    """The tests to which the run was limited; empty: it was the whole check."""
    exit_code: int = 0
    is_cut_short: bool = False
    """The run was stopped before the gate's time limit, because it took far longer than those that pass."""
    arguments: Mapping[str, str] = field(default_factory=dict)
    """What `recheck` needs to run each failed test; empty for one that can't be named."""

    @property
    def has_passed(self) -> bool:
        """Whether the run has passed."""
        return self.outcome is CheckOutcome.PASSED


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

    @property
    def size(self) -> int:
        """The number of stacked proposals."""
        return len(self.runs) - 1

    def whole_runs(self, prefix: int) -> list[CheckRun]:
        """Return the runs of the whole check. The head and a single proposal get the full time limit."""
        return [run for run in self.runs[prefix] if not (run.tests or (run.is_cut_short and prefix <= 1))]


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

    output: str
    new_failures: tuple[str, ...] = ()


def judge_head(evidence: Evidence) -> bool | None:
    """Return whether the head is green; None if that takes another run. One pass counts."""
    runs = evidence.whole_runs(0)
    if any(run.has_passed for run in runs):
        return True
    return False if len(runs) >= (FLAKY_FAILURES if evidence.is_flaky else FAILURES) else None


def next_move(evidence: Evidence) -> RunChecks | LandBatch | BlameFirst:
    """Return what to do with a stack of at least one proposal."""
    runs = [(prefix, run) for prefix in range(1, evidence.size + 1) for run in evidence.whole_runs(prefix)]
    if not runs:
        return RunChecks((*_spread(0, evidence.size, evidence.width - 1), evidence.size))
    if passed := [prefix for prefix, run in runs if run.has_passed]:
        return LandBatch(passed[-1])
    is_green = judge_head(evidence)
    if is_green is None:
        return RunChecks((0,))
    if is_green:
        return _find_culprit(evidence, runs[0][0], frozenset())
    known = frozenset(test for run in evidence.whole_runs(0) for test in run.failed_tests or ())
    if not known:
        return _on_red_head(evidence)
    if no_worse := [prefix for prefix, run in runs if _fails_only(run, known)]:
        return LandBatch(no_worse[-1], Basis.NO_NEW_FAILURES)
    return _find_culprit(evidence, runs[0][0], known)


def _fails_only(run: CheckRun, known: frozenset[str]) -> bool:
    """Whether known failures explain a failed run. Without a failed test, it has another cause."""
    failed = run.failed_tests or frozenset()
    return run.outcome is CheckOutcome.FAILED and bool(failed) and failed <= known


def _on_red_head(evidence: Evidence) -> RunChecks | LandBatch | BlameFirst:
    """Let proposals land, since it may take several of them to mend the head."""
    untried = [prefix for prefix in range(1, evidence.size + 1) if not evidence.whole_runs(prefix)]
    if evidence.is_half_landed and untried:
        return RunChecks(tuple(untried[: evidence.width]))
    if size := min(evidence.risky, default=evidence.size + 1) - 1:
        return LandBatch(size, Basis.UNCHECKED)
    return RunChecks((1,)) if 1 in untried else BlameFirst(evidence.whole_runs(1)[-1].output)


def _find_culprit(evidence: Evidence, failing: int, known: frozenset[str]) -> RunChecks | BlameFirst:
    """Narrow down the shortest prefix that has failed. `known` are the tests that fail on the head."""
    failure = evidence.whole_runs(failing)[-1]
    tests = tuple(sorted((failure.failed_tests or frozenset()) - known))[:MAX_RECHECKED]
    if failing > 1:
        by_tests = _recheck(evidence, failing, tests) if evidence.can_recheck and tests else None
        return by_tests or RunChecks(_spread(0, failing, evidence.width))
    if evidence.is_flaky:  # then the failure of a longer prefix is no proof: that may have its own culprit
        is_certain = len(evidence.whole_runs(1)) >= FLAKY_FAILURES
    else:
        is_certain = sum(len(evidence.whole_runs(n)) for n in range(1, evidence.size + 1)) >= FAILURES
    return BlameFirst(failure.output, tests) if is_certain else RunChecks((1,))


def _recheck(evidence: Evidence, failing: int, tests: tuple[str, ...]) -> RunChecks | BlameFirst | None:
    """Search with the failed tests alone. Return None if they fail on the head when they are run alone."""
    runs = {n: run for n in range(failing) for run in evidence.runs[n] if run.tests == tests}
    # Only the report counts: the command also fails on a prefix that doesn't have such a test yet.
    first_bad = min(
        (n for n, run in runs.items() if set(tests) & (run.failed_tests or set())), default=failing
    )
    last_good = max((n for n in runs if n < first_bad), default=-1)
    if first_bad == 0:
        return None
    if first_bad - last_good > 1:
        return RunChecks(_spread(last_good, first_bad, evidence.width), tests)
    if last_good > 0:
        is_conclusive = runs[last_good].failed_tests is not None
        return RunChecks((last_good,)) if is_conclusive or first_bad < failing else None
    return RunChecks((1,)) if evidence.is_flaky else BlameFirst(runs[1].output, tests)


def _spread(low: int, high: int, count: int) -> tuple[int, ...]:
    """Return at most `count` evenly spaced numbers between `low` and `high`, without these two."""
    count = min(count, high - low - 1)
    return tuple(low + (high - low) * part // (count + 1) for part in range(1, count + 1))
