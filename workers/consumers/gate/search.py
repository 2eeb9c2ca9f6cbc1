"""Decides the gate's next move from the check runs so far: run the check, land, postpone or send back.

The module is pure, and is no part of any fold, so its rules may change without affecting old logs.

Suppose that proposals A, B, C and D are queued on a green head, and that C breaks `test_total`. The gate
stacks them in that order. *Prefix* n is the head with the first n proposals, so prefix 0 is the head alone.
After each run, the gate calls `next_move` with all runs so far. With a single runner, the moves are:

    stack      move                         outcome
    A B C D    StartRun(4)                  fails, so the search bisects
    A B C D    StartRun(2)                  passes
    A B C D    LandBatch(2)                 A and B are part of the head now
    C D        StartRun(1)                  fails with C alone
    C D        SendBack(run, Doubt.EARLY)   C's agent gets the failure
    D          StartRun(1)                  passes
    D          LandBatch(1)

The failure of all four proposals was remembered as that of `C D`, which has the same files. C was sent back
without proof, since `test_total` might be flaky, so this round is *free*: it does not count against C's task.
If C comes back and fails again, the search checks the head alone (the *control run*), and then C once more.
Only if the head passes and C fails again is C *blamed*: it is sent back, and the round counts.

If the job has a `recheck` command, the search bisects by running only `test_total`. It then moves C to the
bottom of the stack (`PutFirst`), so that C's agent gets the failure without waiting for A and B to land.

The rules in full:

1. A prefix that has passed lands. The whole stack is checked first, unless its first proposal adds files to a
   folder in which earlier proposals have collided (see `collisions`). That proposal is checked alone.
2. After a failure, the search narrows the stack down until the suspect is the first proposal. Runs of
   `recheck`, and *warm* runs, which use caches, help to find the suspect, but can't blame it.
3. The first failure of a proposal alone on a green head goes to its agent for free. After that, blame takes a
   failure, a control run without that failure, and another failure of the proposal alone. If only shards have
   failed, `recheck` or a run without shards has to fail too.
4. A proposal that makes the check slow waits behind the others. If the check hangs with a proposal, or the
   project can't be installed with it, its agent gets a free round.
5. If the head is red and has a test report, a proposal lands if it breaks no further test. Without a report,
   only a passing prefix lands if the workspace has ever passed. If it never has, proposals land one at a
   time. A workspace with carried or updated goals counts as having passed. But if the user's commits have
   made its head red, those named commands of the check that still pass can judge the proposals.
6. If the stack may land after a warm run (see `warm`), warm runs come first, and a prefix that passes one
   lands. A failure that can't go to the agent for free is judged by runs from scratch. Before any blame, a
   head that has passed only with caches is checked from scratch too.
7. If that head fails from scratch, the queued proposals still land after warm runs. When the job's last check
   then fails, all goals are carried through the gate again.
"""

from collections.abc import Collection
from dataclasses import dataclass, field, replace

from codeconvoy.schemas.parts.gate_records import Basis, CheckOutcome
from codeconvoy.workers.checks.blame import (
    FLAKY_FAILURES,
    Blame,
    Observation,
    assign_blame,
    is_worse,
    latest_failures,
)
from codeconvoy.workers.checks.regressions import Regressions
from codeconvoy.workers.checks.time_limits import is_overdue
from codeconvoy.workers.consumers.gate.evidence import (
    CheckRun,
    Doubt,
    Evidence,
)

MAX_RECHECKED = 50
"""The most failed tests that are run again to find the proposal at fault."""


@dataclass(frozen=True, slots=True)
class StartRun:
    """The gate's move to run the check on the head with the first `prefix` proposals of the stack.

    `schedule` decides what runs beside it.
    """

    prefix: int
    tests: tuple[str, ...] = ()
    """The tests to run; empty: the whole check."""
    arguments: tuple[str, ...] = ()
    """The arguments with which `recheck` selects them."""
    is_warm: bool = False
    """The whole check may use caches."""
    is_unsplit: bool = False
    """No command is split into shards."""
    is_proof: bool = field(default=False, compare=False)
    """The run only decides whether the first proposal is to blame, so a user's message may stop it."""
    is_bisection: bool = field(default=False, compare=False)
    """A run on any other prefix below the shortest failure would narrow the search, too."""


@dataclass(frozen=True, slots=True)
class PutFirst:
    """The gate's move to put a suspected proposal first in the stack, to see whether it fails by itself."""

    position: int


@dataclass(frozen=True, slots=True)
class PutBack:
    """The gate's move that undoes `PutFirst`, since `recheck` does not show that the suspect fails alone."""


@dataclass(frozen=True, slots=True)
class LandBatch:
    """The gate's move to land the first `size` proposals of the stack."""

    size: int
    basis: Basis = Basis.PASSED


@dataclass(frozen=True, slots=True)
class Postpone:
    """The gate's move to check the stack's first proposal again later, and let the others overtake it."""

    doubt: Doubt
    run: CheckRun


@dataclass(frozen=True, slots=True)
class SendBack:
    """The gate's move to return the stack's first proposal to its author, with the failed `run`.

    With `Doubt.HEAD`, the head fails without the proposal too, and the proposal's job ends instead.
    """

    run: CheckRun
    doubt: Doubt | None = None
    regressions: Regressions = field(default_factory=Regressions)
    is_unproven: bool = False
    """The proposal is not at fault, but it must not land unchecked, and the head is red."""


type Move = StartRun | PutFirst | PutBack | LandBatch | Postpone | SendBack
_RUN_HEAD = StartRun(0)
_RUN_ALONE = StartRun(1)


def next_move(evidence: Evidence) -> Move:
    judged = [prefix for prefix in evidence.prefixes if evidence.verdicts(prefix)]
    if passed := [prefix for prefix in judged if evidence.verdicts(prefix)[-1].has_passed]:
        return LandBatch(passed[-1])
    if evidence.first.is_put_first:
        return _show_by_recheck(evidence) or PutBack()
    if evidence.warm_pass and not (judged or evidence.is_head_failing):
        return LandBatch(evidence.warm_pass)
    if move := _search_warm(evidence):
        return move
    if not judged:
        return _first_runs(evidence)
    if evidence.is_head_warm and evidence.is_green and not evidence.head.order:  # it has only the log's pass
        return _RUN_HEAD
    if evidence.is_green:
        return _find_culprit(evidence, judged[0])
    if judged[0] > 1 and _is_red_without_report(evidence):
        return _RUN_ALONE  # the next run of the head then confirms its failure, and is this run's control too
    if evidence.is_green is None or evidence.is_due(0):
        return _RUN_HEAD
    if evidence.has_red_report:
        return _land_no_worse(evidence, judged) or _find_culprit(evidence, judged[0])
    return _go_one_at_a_time(evidence)


def _first_runs(evidence: Evidence) -> StartRun:
    return _RUN_ALONE if evidence.first.may_collide else StartRun(evidence.prefixes[-1])


# Landing warm -------------------------------------------------------------------------------------


def _search_warm(evidence: Evidence) -> Move | None:
    """Return the next move of a search with caches; None if runs from scratch have to decide."""
    if not _is_warm_search_open(evidence):
        return None
    latest = {
        prefix: run
        for prefix in evidence.prefixes
        for run in evidence.runs_on(prefix)
        if run.is_warm and (run.has_passed or run.order >= evidence.first.since)
    }
    if not latest:
        return replace(_first_runs(evidence), is_warm=True)
    if passed := [prefix for prefix, run in latest.items() if run.has_passed]:
        return LandBatch(max(passed))
    failing = min(latest)
    run = latest[failing]
    if run.status is not CheckOutcome.FAILED or run.may_lack_tool:
        return None
    if failing > 1:
        return _recheck_warm(evidence, failing, run) or replace(_bisect(failing), is_warm=True)
    if not _may_show_early(evidence):
        return None
    if run.is_unconfirmed and _choose_recheck(evidence, run, run.failed_tests):
        return _show_by_recheck(evidence)
    return SendBack(run, Doubt.EARLY, Regressions(failed=run.failed_tests))


def _recheck_warm(evidence: Evidence, failing: int, run: CheckRun) -> Move | None:
    """Find the culprit of a warm failure by `recheck`, and show it to its agent; None if that fails."""
    guide = _choose_recheck(evidence, run, run.failed_tests)
    if guide is None or not _may_show_any_early(evidence):
        return None
    match _narrow(evidence, guide, failing):
        case 1:
            return _show_by_recheck(evidence)
        case int(culprit) if culprit in evidence.may_go_first:
            return PutFirst(culprit)
        case int(culprit):
            return StartRun(culprit - 1, is_warm=True)
        case other:
            return other


def _is_warm_search_open(evidence: Evidence) -> bool:
    """Return whether warm runs may land. A failed verdict ends that, unless a warm head then fails too."""
    failures = [run for prefix in evidence.prefixes for run in evidence.verdicts(prefix)]
    if evidence.first.is_slow:
        return False
    if not evidence.verdicts(0) or evidence.head.has_passed:
        return evidence.may_land_warm and not failures
    return evidence.is_head_warm and all(run.order < evidence.head.order for run in failures)


# A red head ---------------------------------------------------------------------------------------


def _is_red_without_report(evidence: Evidence) -> bool:
    """Return whether no snapshot has ever passed, and the head has just failed without a report."""
    if evidence.was_green or not evidence.verdicts(0):
        return False
    return evidence.head.status is CheckOutcome.FAILED and not evidence.has_red_report


def _land_no_worse(evidence: Evidence, judged: list[int]) -> Move | None:
    for prefix in reversed(judged):
        if not _is_worse(evidence, prefix, run := evidence.verdicts(prefix)[-1]):
            return _land_on_red(evidence, run, LandBatch(prefix, Basis.NO_NEW_FAILURES))
    return None


def _go_one_at_a_time(evidence: Evidence) -> Move:
    """Decide about the first proposal on a red head without a report."""
    candidates = evidence.prefixes if evidence.is_half_landed else (1, evidence.prefixes[-1])
    if untried := [prefix for prefix in candidates if not evidence.verdicts(prefix)]:
        return StartRun(untried[0])
    if evidence.is_due(1):
        return _RUN_ALONE
    head = evidence.head
    alone = evidence.verdicts(1)[-1]
    judges_by_command = evidence.is_pass_inherited and bool(head.passed_commands or alone.passed_commands)
    if (evidence.was_green and not judges_by_command) or head.failed_prerequisite is not None:
        if Doubt.HEAD not in evidence.first.expired:
            return Postpone(Doubt.HEAD, head)
        # The head may have recovered during the other runs.
        if head.order < alone.order:
            return _RUN_HEAD
        return SendBack(head, Doubt.HEAD)
    if _is_worse(evidence, 1, alone):
        return _judge_first(evidence)
    if evidence.needs_check:
        return _land_on_red(evidence, alone, SendBack(alone, is_unproven=True))
    return _land_on_red(evidence, alone, LandBatch(1, Basis.UNCHECKED))


def _land_on_red(evidence: Evidence, run: CheckRun, move: Move) -> Move:
    """Make a move that relies on a red head, if the head still fails in the same way after a run."""
    failures = latest_failures(evidence.verdicts(0))
    *_, before, latest = failures
    is_steady = _failure_of(before) == _failure_of(latest) or len(failures) >= FLAKY_FAILURES
    is_later = latest.order > run.order or latest is run  # a prefix may have exactly the head's files
    if is_steady and is_later:
        return move
    return _RUN_HEAD


def _failure_of(run: CheckRun) -> object:
    return run.status, run.failed_tests, run.failed_commands


def _is_worse(evidence: Evidence, prefix: int, run: CheckRun) -> bool:
    """Return whether a run has a failure that the head does not explain."""
    regressions = evidence.regressions(prefix, run)
    return run.is_cut_short or is_worse(
        run, evidence.head, regressions, has_report=evidence.has_red_report, is_alone=prefix == 1
    )


# The search ---------------------------------------------------------------------------------------


def _find_culprit(evidence: Evidence, failing: int) -> Move:
    """Narrow down the shortest prefix that has failed. The proposals before the culprit land on the way."""
    if failing == 1:
        return _judge_first(evidence)
    verdict = evidence.verdicts(failing)[-1]
    guide = _choose_recheck(evidence, verdict, evidence.regressions(failing, verdict).failed)
    if guide is None and evidence.prefers_warm:
        guide = StartRun(0, is_warm=True)
    match guide and _narrow(evidence, guide, failing):
        case 1:
            return _judge_first(evidence)
        case int(culprit):
            may_tell = guide and guide.tests and culprit in evidence.may_go_first
            return PutFirst(culprit) if may_tell and _may_show_any_early(evidence) else StartRun(culprit - 1)
        case other:
            return other or _bisect(failing)


def _bisect(failing: int) -> StartRun:
    return StartRun(failing // 2, is_bisection=True)


def _narrow(evidence: Evidence, guide: StartRun, failing: int) -> StartRun | int | None:
    """Return the next run of a guide, or else the position of the culprit; None if the guide is wrong.

    A guide is a kind of run that is much cheaper than a verdict. It is wrong if a test relies on others, and
    so fails by itself, or only after them.
    """
    signs = _read_guide(evidence, guide, failing)
    if signs.get(0, False) or not signs.get(failing, True):
        return None
    first_bad = min((prefix for prefix, fails in signs.items() if fails), default=failing)
    last_good = max((prefix for prefix in signs if prefix < first_bad), default=0)
    if first_bad - last_good > 1:
        return replace(guide, prefix=(last_good + first_bad) // 2)
    return first_bad


def _choose_recheck(evidence: Evidence, run: CheckRun, broken: Collection[str]) -> StartRun | None:
    """Return the `recheck` of a run's broken tests, without its prefix; None if they can't be selected."""
    failed = sorted(broken)[:MAX_RECHECKED]
    # pytest runs no test at all if one file is missing, so the tests of later proposals are left out.
    since = {test: evidence.first_prefix_with(run.arguments.get(test, "")) for test in failed}
    earliest = max(1, min(since.values(), default=0))
    tests = tuple(test for test in failed if since[test] <= earliest)
    arguments = tuple(sorted({run.arguments.get(test, "") for test in tests}))
    if evidence.can_recheck and tests and all(arguments):
        return StartRun(0, tests, arguments)
    return None


def _read_guide(evidence: Evidence, guide: StartRun, failing: int) -> dict[int, bool]:
    """Return whether the guide has failed, for each prefix on which it has run or can't run."""

    def has_failed(run: CheckRun) -> bool:
        # `recheck` also fails on a prefix that doesn't have such a test yet, and a warm run on a red head.
        if run.tests:
            return not run.failed_tests.isdisjoint(run.tests)
        return _is_worse(evidence, 1, run)

    without_tests = range(min(failing, _first_prefix_with_any(evidence, guide.arguments)))
    return dict.fromkeys(without_tests, False) | {
        prefix: has_failed(run)
        for prefix in range(failing + 1)
        for run in evidence.runs_on(prefix)
        if (run.tests, run.is_warm) == (guide.tests, guide.is_warm)
    }


def _first_prefix_with_any(evidence: Evidence, arguments: tuple[str, ...]) -> int:
    return min(map(evidence.first_prefix_with, arguments), default=0)


# The first proposal -------------------------------------------------------------------------------


def _judge_first(evidence: Evidence) -> Move:
    """Decide about the first proposal, which is suspected. Only its own verdicts can cost it a round."""
    move = _show_early(evidence) or _prove_blame(evidence)
    if isinstance(move, StartRun) and _plain_failures(evidence):
        return replace(move, is_proof=True)
    return move


def _prove_blame(evidence: Evidence) -> Move:
    alone = evidence.verdicts(1)
    control = evidence.head
    failures = [run for run in evidence.runs_on(1) if not run.has_passed]
    if failures and control.order <= failures[0].order:
        return _RUN_HEAD
    if evidence.is_due(1) or alone[-1].is_tentative:
        return _RUN_ALONE
    last = alone[-1]
    if last.is_lasting_outage:  # the head passes only because of earlier downloads
        return SendBack(last, Doubt.HEAD)
    first = evidence.first
    doubt = _doubt_about(last)
    if doubt is Doubt.SLOW and not (first.has_agent and is_overdue(last, control)):
        return Postpone(doubt, last)
    if doubt is Doubt.SLOW and doubt in first.free:
        return SendBack(last, doubt)
    if first.is_slow and last.timed_out and doubt is None:  # the run that was cut short was its first failure
        return SendBack(last)
    blame = assign_blame(_observations(evidence, last))
    if blame is Blame.RUN_WITH:
        return _RUN_ALONE
    if blame is Blame.RUN_WITHOUT:
        return _RUN_HEAD
    if evidence.is_flaky and doubt is None and len(alone) < FLAKY_FAILURES:
        return _RUN_ALONE
    return _rule_out_neighbours(evidence, last) or SendBack(last, doubt, evidence.regressions(1, last))


def _rule_out_neighbours(evidence: Evidence, last: CheckRun) -> StartRun | None:
    """Return the run that shows whether a failure of shards is only due to the split; None if it is not.

    A new test moves others to other shards, where an old one may miss a test on which it relies. `recheck`
    rules that out in seconds, if the tests fail with the change and not on the head. Otherwise it takes a run
    without shards, as the agent would make it.
    """
    counts = [shard.count for _, shard in last.split.failed]
    if last.status is not CheckOutcome.FAILED or min(counts, default=1) == 1:
        return None
    if guide := _choose_recheck(evidence, last, last.failed_tests):
        rechecks = [run for run in evidence.runs_on(1) if run.tests == guide.tests]
        move = _confirm_recheck(evidence, rechecks[-1]) if rechecks else replace(guide, prefix=1)
        if move is None or move.tests:
            return move
    return StartRun(1, is_unsplit=True)


def _may_show_early(evidence: Evidence) -> bool:
    return _may_show_any_early(evidence) and Doubt.EARLY in evidence.first.free


def _may_show_any_early(evidence: Evidence) -> bool:
    return bool(evidence.is_green or evidence.is_head_warm) and not evidence.is_flaky


def _show_by_recheck(evidence: Evidence) -> Move | None:
    """Show the first proposal's agent a failure that `recheck` repeats here; None if it does not."""
    if (failing := evidence.shortest_failure) is None or not _may_show_early(evidence):
        return None
    failure = next(run for run in reversed(evidence.runs_on(failing)) if not (run.tests or run.has_passed))
    if (guide := _choose_recheck(evidence, failure, failure.failed_tests)) is None:
        return None
    rechecks = [run for run in evidence.runs_on(1) if run.tests == guide.tests]
    if not rechecks:
        return replace(guide, prefix=1)
    run = rechecks[-1]
    if run.status is not CheckOutcome.FAILED or run.may_lack_tool or run.order < evidence.first.since:
        return None
    if move := _confirm_recheck(evidence, run):
        return move if move.tests else None
    run = replace(run, is_warm=failure.is_warm, is_partial=failure.is_partial)
    return SendBack(run, Doubt.EARLY, Regressions(failed=run.failed_tests))


def _show_early(evidence: Evidence) -> Move | None:
    """Show the agent a failure without proof, which would take two more runs."""
    failures = _plain_failures(evidence)
    if not (failures and _may_show_early(evidence)):
        return None
    run = failures[-1]
    if run.order < evidence.first.since:  # the user may have removed the cause, and retried
        return _RUN_ALONE
    if run.is_unconfirmed and _choose_recheck(evidence, run, run.failed_tests):
        return _show_by_recheck(evidence) or _RUN_ALONE
    if run.tests and (move := _confirm_recheck(evidence, run)):
        return move
    regressions = Regressions(failed=run.failed_tests) if run.tests else evidence.regressions(1, run)
    return SendBack(run, Doubt.EARLY, regressions)


def _confirm_recheck(evidence: Evidence, run: CheckRun) -> StartRun | None:
    """Return the run that is needed before an agent sees a failed `recheck`; None if there is none.

    A test that relies on others fails every `recheck`. The head shows that for an old test. A new one shows
    it by its error: `0 == 1` by itself, but `2 == 1` in the whole run, where it has found a later bug.
    """
    if not run.failed_tests.issuperset(run.tests):  # the agent would miss tests that fail only after others
        return _RUN_ALONE
    controls = [control for control in evidence.runs_on(0) if control.tests == run.tests]
    if not controls:
        arguments = tuple(sorted({run.arguments.get(test, "") for test in run.tests}))
        if _first_prefix_with_any(evidence, arguments):  # the head has none of these tests
            return None if _repeats_verdict(evidence, run) else _RUN_ALONE
        return StartRun(0, run.tests, arguments) if all(arguments) else _RUN_ALONE
    if controls[-1].junit is None:  # the tests are new in an old file
        return None if _repeats_verdict(evidence, run) else _RUN_ALONE
    return _RUN_ALONE if controls[-1].failed_tests else None


def _repeats_verdict(evidence: Evidence, recheck: CheckRun) -> bool:
    """Return whether each test of a `recheck` has failed with the same error in a whole run."""
    whole = (run for prefix in evidence.prefixes for run in evidence.runs_on(prefix) if not run.tests)
    errors = {(failure.test, failure.error) for run in whole for failure in run.failures}
    return all((failure.test, failure.error) in errors for failure in recheck.failures)


def _plain_failures(evidence: Evidence) -> list[CheckRun]:
    """Return the first proposal's failed runs. A hang, a failed install or a missing tool needs a control."""
    runs = evidence.verdicts(1) or evidence.runs_on(1)
    failures = [run for run in runs if not run.has_passed]
    if any(run.status is not CheckOutcome.FAILED or run.may_lack_tool for run in failures):
        return []
    return failures


def _doubt_about(run: CheckRun) -> Doubt | None:
    if run.failed_prerequisite is not None:
        return Doubt.INSTALL
    if run.is_cut_short:
        return Doubt.SLOW
    return None


def _observations(evidence: Evidence, last: CheckRun) -> list[Observation]:
    """Return the first proposal's failures, in their order around the latest run of the head."""
    if last.order <= evidence.head.order:
        return [Observation.FAILS_WITH, Observation.PASSES_WITHOUT]
    before = [Observation.FAILS_WITH] if _has_failed_before(evidence, last) else []
    return [*before, Observation.PASSES_WITHOUT, Observation.FAILS_WITH]


def _has_failed_before(evidence: Evidence, last: CheckRun) -> bool:
    """Return whether the first proposal has failed in the same way before the control run of the head."""
    tests = _broken_tests(evidence, 1, last)
    # A change that always fails, each time in another test, is at fault all the same.
    is_steady = len(evidence.verdicts(1)) >= FLAKY_FAILURES
    for prefix in evidence.prefixes:
        for run in evidence.runs_on(prefix):
            if run.order >= evidence.head.order or not _is_worse(evidence, prefix, run):
                continue
            earlier = _broken_tests(evidence, prefix, run)
            is_same = is_steady or not (tests and earlier) or not tests.isdisjoint(earlier)
            if prefix == 1 and run.was_alone and run.is_verdict and is_same:
                return True
            if tests and tests <= earlier:  # without names, a batch may have failed for another reason
                return True
    return False


def _broken_tests(evidence: Evidence, prefix: int, run: CheckRun) -> frozenset[str]:
    if run.junit is None and evidence.head.has_passed:
        return frozenset(run.name_failed_tests())
    return evidence.regressions(prefix, run).names
