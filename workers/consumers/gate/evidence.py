"""What the gate knows of a stack: the runs of the check on each prefix, and how they compare. Pure.

Queued proposals are stacked on the head. Prefix n is the head with the first n of them, so prefix 0 is the
head, and prefix 1 is the first proposal alone.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto

from codeconvoy.workers.checks.blame import judge_head
from codeconvoy.workers.checks.regressions import Regressions, regressions_of
from codeconvoy.workers.checks.runs.outcome import CommandOutcome
from codeconvoy.workers.checks.spread import Split


@dataclass(frozen=True, kw_only=True)
class CheckRun(CommandOutcome):
    """The outcome of one run of the check at the gate, with the kind of the run and its sequence number.

    `junit` is None unless the report lists a test.
    """

    tests: tuple[str, ...] = ()
    """The tests to which the run was limited; empty: it was the whole check."""
    is_warm: bool = False
    """The run was the whole check with caches, although the job wants verdicts from scratch."""
    is_cut_short: bool = False
    """The run was stopped before the gate's time limit, because it took far longer than the others."""
    arguments: Mapping[str, str] = field(default_factory=dict)
    """The argument of `recheck` for each failed test; empty if the test can't be named."""
    order: int = 0
    """The run's sequence number; 0: a stored pass. A pass with a higher one began after a failure ended."""
    was_alone: bool = False
    """The run checked a single proposal on top of the head of that time."""
    split: Split = field(default_factory=Split)
    is_partial: bool = False
    """See `Spread.is_partial`."""
    is_unconfirmed: bool = False
    """See `Spread.is_unconfirmed`."""

    @property
    def is_tentative(self) -> bool:
        """Whether this failure can't blame a proposal, although it helps to find the suspect.

        That is so if the run was stopped after its first failure, or has failed only on another runner.
        """
        return self.is_partial or self.is_unconfirmed

    @property
    def failed_tests(self) -> frozenset[str]:
        failed = self.junit.failed if self.junit else ()
        return frozenset(map(str, failed))

    @property
    def is_verdict(self) -> bool:
        """Whether this was a full run, on which the gate may land or blame a proposal.

        A run of selected tests is not. Nor is a run with caches, if the job wants its check run from scratch.
        """
        return not (self.tests or self.is_warm)


class Doubt(Enum):
    """A reason why a failure may not be the fault of a change."""

    HEAD = auto()
    """The head fails too."""
    INSTALL = auto()
    """`prepare` or a service fails, perhaps in an outage."""
    SLOW = auto()
    """The run was cut short, and might still have passed."""
    EARLY = auto()
    """No control run has followed the failure, so a flaky test, an outage or a cache may be its cause."""


@dataclass(frozen=True, slots=True)
class Standing:
    """The history of one queued proposal at the gate: how long it has waited, and its free rounds."""

    since: int = 0
    """The `order` of the first run after the proposal was queued or postponed."""
    expired: Collection[Doubt] = ()
    """The doubts, such as a red head, for which the proposal has been postponed long enough."""
    free: Collection[Doubt] = ()
    """The doubts for which the proposal may still go back to its agent without costing a round.

    Empty if its author is a person.
    """
    has_agent: bool = True
    is_slow: bool = False
    """A run with the same edits was cut short, perhaps on an older head."""
    may_collide: bool = False
    """It is not repaired yet, and adds files to a folder in which the proposals before it have collided."""
    is_put_first: bool = False
    """It has overtaken the others only because `recheck` points to it."""


@dataclass(frozen=True, slots=True)
class Evidence:
    """The input of the gate's search: the check runs on each prefix of a stack, and the head's history."""

    runs: Sequence[Sequence[CheckRun]]
    """The runs on each prefix, from the head to the whole stack."""
    first: Standing = Standing()
    may_go_first: Collection[int] = ()
    """The positions of the proposals whose agents may see a failure early, unless they were put first."""
    is_flaky: bool = False
    """The check has passed and failed on one tree before."""
    has_failed_lately: bool = False
    """See `CheckMemory.has_failed_lately`."""
    was_green: bool = False
    """A snapshot of the workspace has passed, or one of a workspace whose goals it has got."""
    is_pass_inherited: bool = False
    """The result has passed only before a carry or an update, so a red head is due to the user's commits."""
    has_head_passed: bool = False
    """The head itself has passed, so a failure of the head has an outside cause."""
    is_head_red: bool = False
    """The log has a failure of the head."""
    is_half_landed: bool = False
    """The head is inside a batch, so it may be red only because the rest of that batch is missing."""
    can_recheck: bool = False
    prefers_warm: bool = False
    """A run with caches is much cheaper than a verdict, and the job still trusts them."""
    may_land_warm: bool = False
    """See `warm.may_land_warm`."""
    warm_pass: int = 0
    """The longest prefix that may land by a warm pass, although the whole stack may not."""
    is_head_warm: bool = False
    """The head has landed warm, so it may be the cause of a failure from scratch."""
    needs_check: bool = False
    """The first proposal has a merge that must never land unchecked."""
    deleted: Mapping[int, Collection[str]] = field(default_factory=dict)
    """The paths that each prefix deletes."""
    added: Mapping[int, Collection[str]] = field(default_factory=dict)
    """The paths that the last proposal of each prefix creates."""

    @property
    def prefixes(self) -> range:
        """The numbers of proposals that could land together: from 1 to the size of the stack."""
        return range(1, len(self.runs))

    @property
    def head(self) -> CheckRun:
        """The latest full run of the check on the head alone, without any queued proposal."""
        return self.verdicts(0)[-1]

    @property
    def is_green(self) -> bool | None:
        return judge_head(self.verdicts(0), is_flaky=self.is_flaky)

    @property
    def is_head_failing(self) -> bool:
        """Whether the head's latest full run has failed. Without such a run: whether the log has it red."""
        verdicts = self.verdicts(0)
        return not verdicts[-1].has_passed if verdicts else self.is_head_red

    @property
    def shortest_failure(self) -> int | None:
        """The shortest prefix on which the whole check has failed, with caches or without."""
        for prefix in self.prefixes:
            if any(not (run.has_passed or run.tests) for run in self.runs_on(prefix)):
                return prefix
        return None

    @property
    def has_red_report(self) -> bool:
        """Whether the head has failed with a test report, so that new failures can be told from old.

        A report without any passed test does not count if tests have passed before: an outage that fails all
        tests would excuse any proposal.
        """
        head = self.head
        if head.junit is None or not head.junit.failed:
            return False
        had_passing_tests = any(run.junit and run.junit.passed for run in self.verdicts(0))
        is_outage = self.has_head_passed or (self.was_green and had_passing_tests)
        return bool(head.junit.passed) or not is_outage

    def runs_on(self, prefix: int) -> list[CheckRun]:
        """Return those check runs on the first `prefix` proposals that still count.

        If the head has failed and then passed again, as after an outage, failures up to the head's last
        failure are left out. While the head fails, tentative failures are left out, since only a whole report
        can be compared with the head's.
        """
        head = [run for run in self.runs[0] if run.is_verdict]
        if prefix == 0 or (head and not head[-1].has_passed):
            return [run for run in self.runs[prefix] if not run.is_tentative]
        trouble = max((run.order for run in head if not run.has_passed), default=-1)
        return [run for run in self.runs[prefix] if run.has_passed or run.order > trouble]

    def verdicts(self, prefix: int) -> list[CheckRun]:
        return [run for run in self.runs_on(prefix) if run.is_verdict]

    def first_prefix_with(self, argument: str) -> int:
        """Return the position of the proposal that creates a test's file; 0 if no proposal does.

        `argument` selects the test for `recheck`, as `tests/test_cart.py::test_total` does.
        """
        file = f"/{argument.partition('::')[0]}"  # the check may start in any folder
        creators = (
            prefix for prefix, paths in self.added.items() if any(f"/{path}".endswith(file) for path in paths)
        )
        return min(creators, default=0)

    def is_due(self, prefix: int) -> bool:
        """Return whether a prefix has had no full run since the first proposal was queued or postponed."""
        return not any(run.order >= self.first.since for run in self.verdicts(prefix))

    def regressions(self, prefix: int, run: CheckRun) -> Regressions:
        """Return the tests that fail or are missing in `run` on a prefix, compared with the head's run."""
        if run.junit is None:
            return Regressions()
        # In a stack, one's repair would excuse another's new failure. So would the end of an outage.
        may_reveal = prefix == 1 and not self.was_green
        return regressions_of(run, self.head, self.deleted.get(prefix, ()), may_reveal=may_reveal)
