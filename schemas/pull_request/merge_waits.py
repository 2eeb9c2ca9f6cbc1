"""Decides for how long a command or a fleet on demand waits for the merge queue."""

from codeconvoy.schemas.ids import SHORT_ID
from codeconvoy.schemas.parts.gate_records import MAX_CHECK_SECONDS
from codeconvoy.schemas.parts.pull_records import PullReport, PullStage, RetestOutcome
from codeconvoy.schemas.parts.queue_records import PullAcceptance
from codeconvoy.schemas.pull_request.acceptance import is_accepted, select_valid
from codeconvoy.schemas.pull_request.record import PullRecord
from codeconvoy.schemas.pull_request.retest import describe_retest
from codeconvoy.schemas.text.advice import AdvisedCommand, Audience, Remedy, advise_tell

STALL_MS = 2 * 3_600_000
"""A queue that makes no progress for this long probably waits for a person. A lost retest takes one hour."""


def choose_stall_limit(record: PullRecord) -> int:
    """Return the milliseconds without progress after which waiting for a pull request ends.

    A running local check reports nothing until it ends, so its own time limit is added.
    """
    if record.retest is not None and record.retest.outcome is RetestOutcome.PENDING:
        return STALL_MS + MAX_CHECK_SECONDS * 1000
    return STALL_MS


def awaits_queue(record: PullRecord, now: int) -> bool:
    """Return whether an accepted pull request is on its way to the merge, and needs only a running fleet."""
    report = record.report
    entry = report.memory.entry
    has_place = record.merges and entry is not None and entry.accepted_at > 0
    is_under_way = report.is_queued or (has_place and _needs_nobody(record))
    return is_under_way and now < record.last_report.at + choose_stall_limit(record)


def measure_time_in_chain(record: PullRecord, now: int) -> int:
    """Return for how many milliseconds a pull request has been in the merge queue's chain; 0 if it is not.

    The chain holds the pull requests that are being tested for their merge. A queued pull request outside it
    may be waiting behind a related one that needs another approval.
    """
    report = record.report
    entry = report.memory.entry
    if not report.is_queued or entry is None or not entry.joined_at:
        return 0
    return max(0, now - entry.joined_at)


def has_seen(report: PullReport, acceptance: PullAcceptance) -> bool:
    """Return whether a report takes a `convoy pr merge` into account."""
    return any(one.key == acceptance.key for one in report.memory.acceptances)


def is_in_forge_queue(report: PullReport) -> bool:
    """Return whether the forge's own queue has a pull request, or the fleet has just added it there."""
    if report.seen is None or report.seen.forge_queue is None:
        return False
    attempt = report.memory.merge_attempt
    return report.seen.forge_queue.has_pull or (attempt is not None and not attempt.refusal)


def why_give_up(record: PullRecord, acceptance: PullAcceptance, audience: Audience) -> str:
    """Return why `convoy pr merge` stops waiting for a pull request's merge; empty if it keeps waiting."""
    report = record.report
    if report.stage is PullStage.CLOSED:
        return "it was closed"
    if report.is_refused or (record.running and not record.running.is_update):
        return report.explain(audience)
    if report.seen is None or record.running:
        return ""
    if not has_seen(report, acceptance):
        has_lapsed = acceptance.key in report.memory.former_acceptances
        return "its base branch has changed, or this command was suspended. Try again" if has_lapsed else ""
    if not select_valid([acceptance], report.seen):
        return "its code has changed since it was listed. Read that, and try again"
    if not is_accepted(report.memory, report.seen):
        return "a reviewer has requested changes"
    if report.is_queued or _needs_nobody(record):
        return ""
    return _explain_stop(record, report.seen.head, audience)


def _needs_nobody(record: PullRecord) -> bool:
    report = record.report
    if report.stage in (PullStage.CONFLICT, PullStage.FIX):
        return record.upkeep is not None and record.upkeep.is_lasting
    return report.stage in (PullStage.CI, PullStage.UNKNOWN) and not report.is_refused


def _explain_stop(record: PullRecord, head: str, audience: Audience) -> str:
    report = record.report
    retest = record.retest
    has_failed = retest is not None and (retest.head, retest.outcome) == (head, RetestOutcome.FAILED)
    if retest and has_failed and report.stage is PullStage.CONFLICT:
        # An update runs neither a check that the pull request writes, nor the other folders' in a group.
        update = Remedy("To repair it", AdvisedCommand("update", record.jobs[0].job_id[:SHORT_ID]))
        remedies = (update, Remedy("If that passes", advise_tell()))
        return audience.explain(describe_retest(retest, record.link.settings.base), remedies)
    return (
        "; ".join(filter(None, (report.explain(audience), *report.remarks)))
        or "it is no longer green and finished"
    )
