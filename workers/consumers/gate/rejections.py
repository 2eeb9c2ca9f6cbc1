"""Words the record with which the gate sends a proposal back. Pure."""

from collections.abc import Callable

from codeconvoy.schemas.parts.gate_records import CACHE_ADVICE, RED_HEAD, SLOW_ADVICE, CheckFailed
from codeconvoy.schemas.parts.reasons import FailedTests
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.workers.checks.runs.causes import NAMED_TESTS, describe_failed, shorten
from codeconvoy.workers.checks.time_limits import describe_overdue
from codeconvoy.workers.consumers.gate.evidence import Doubt, Evidence
from codeconvoy.workers.consumers.gate.recorded_checks import MAX_NAMED_TESTS
from codeconvoy.workers.consumers.gate.search import SendBack

_ADVICE = {
    Doubt.INSTALL: (
        "The project could not be set up with your change, in two tries. Without it, that works. If the "
        "cause is an outage and not your change, keep the change as it is, and just say so."
    ),
    Doubt.SLOW: SLOW_ADVICE,
    Doubt.EARLY: (
        "The check was not repeated. If a flaky test or an outage is the cause and your change is not, keep "
        "the change exactly as it is, and just say so: further runs then decide."
    ),
}
_TO_KEEP = (Doubt.INSTALL, Doubt.EARLY)
"""Their advice is to keep an innocent change. A job words that for a set, whose planner reads the output."""
_UNPROVEN = "it fails without the change too, and its merge lands only with a check that passes"


def rejection_of(
    move: SendBack,
    evidence: Evidence,
    head: int,
    proposal: int,
    clean: Callable[[str], str],
    *,
    is_joint: bool = False,
) -> CheckFailed:
    """Return the `CheckFailed` record that sends a proposal back, with the failure and advice for its agent.

    `proposal` is its offset, and `clean` removes secrets from a text.
    """
    run = move.run
    known = run.failed_tests - move.regressions.failed if move.regressions.names else frozenset()
    output = clean(run.explain(known))
    cause = run.cause
    named = run.name_failed_tests()
    if lost := sorted(move.regressions.lost):
        output += f"\n\nTests that run only without it: {_listed(lost, clean)}"
        cause = shorten(f"{first_names(lost, NAMED_TESTS)} did not run")
        named = []
    if failed := sorted(move.regressions.failed):
        if not {str(failure.test) for failure in run.list_failures(known)}.issuperset(failed):
            output += f"\n\nTests that fail only with it: {_listed(failed, clean)}"
        elif known:
            output += f"\n\nOther failed tests, which are not held against this change: {len(known)}"
        cause = describe_failed(failed)
        named = failed
    if move.is_unproven:
        cause = _UNPROVEN
        named = []
    if move.doubt is Doubt.HEAD:
        cause = f"{RED_HEAD}: {cause}"
    if move.doubt is Doubt.SLOW:
        cause = describe_overdue(run, evidence.head)
    is_early = move.doubt is Doubt.EARLY
    is_free = is_early or (move.doubt is not Doubt.HEAD and move.doubt in evidence.first.free)
    is_overdue = is_free and move.doubt is Doubt.SLOW
    is_worded_by_job = is_overdue or (is_joint and move.doubt in _TO_KEEP)
    if run.is_warm:
        output += f"\n\n{CACHE_ADVICE}"
    elif move.doubt in _ADVICE and not is_worded_by_job:
        output += f"\n\n{_ADVICE[move.doubt]}"
    return CheckFailed(
        head=head,
        proposal=proposal,
        output=output,
        cause=clean(cause),
        failed_tests=FailedTests.of(named, clean),
        is_overdue=is_overdue,
        is_free=is_free,
        is_early=is_early,
        is_head_red=move.doubt is Doubt.HEAD,
    )


def _listed(tests: list[str], clean: Callable[[str], str]) -> str:
    return first_names([shorten(clean(test)) for test in tests], MAX_NAMED_TESTS)
