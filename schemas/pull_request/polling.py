"""Decides how often a pull request is polled. Polls slow down while nothing changes."""

from codeconvoy.schemas.parts.pull_records import CiOutcome, RetestOutcome
from codeconvoy.schemas.pull_request.queue import QueuePermit
from codeconvoy.schemas.pull_request.record import PullRecord

REQUEST_MS = 4_000
"""The quiet pull requests of a host share one request in this time: 900 an hour. GitHub allows 5,000."""
REQUESTS_PER_LOOK = 14
GLANCES_PER_LOOK = 10
"""A glance reads only the pull request and its base's tip. A check that is run again does not show there."""
QUIET_MS = 600_000
"""A pull request is quiet if it has not changed for this long."""
GREEN_QUIET_MS = 300_000
"""A green pull request is quiet sooner, since only people will change it."""
MIN_SECONDS = 3.0
"""The shortest interval, for each pull request of the host that is not quiet. A forge may need more."""
MAX_SECONDS = 60.0
"""The interval that polls slow down to, unless the host has too many pull requests for it."""
_SLOWDOWN = 4
_NEAR_PLACES = 2


def is_quiet(record: PullRecord, now: int) -> bool:
    quiet_ms = GREEN_QUIET_MS if record.last_report.is_green else QUIET_MS
    return record.is_reported and not _own_interval(record) and now >= record.last_report.at + quiet_ms


def may_glance(record: PullRecord, now: int) -> bool:
    """Return whether a cheap poll is enough, which reads only the pull request and the tip of its base.

    It is enough if the pull request has not changed for a while, and only waits for people.
    """
    entry = record.last_report.memory.entry
    if entry and entry.joined_at:  # a forge's queue may remove it without a sign
        return False
    if record.last_report.memory.issue_hold:
        return False
    return is_quiet(record, now) and record.report.stage.is_with_reviewers and not record.report.unsent


def holds_up_others(record: PullRecord) -> bool:
    """Return whether other pull requests in the merge queue may be waiting for this one.

    That is so if it is the next to be merged, or if it is accepted and has got an update from its base.
    """
    report = record.last_report
    entry = report.memory.entry
    if entry is None or not entry.accepted_at:
        return False
    return entry.updated_at > 0 or (entry.joined_at > 0 and report.place == 1)


def is_far_back(record: PullRecord, permit: QueuePermit) -> bool:
    """Return whether a pull request only waits far back in the merge queue, and so needs few polls.

    It is polled anyway when the queue permits it to act. Each merge changes its place, so `is_quiet` would
    never hold for it.
    """
    is_waiting = record.is_reported and record.last_report.is_queued and not permit.is_active
    return is_waiting and permit.place > _NEAR_PLACES and not _own_interval(record)


def depends_on_base(record: PullRecord, permit: QueuePermit) -> bool:
    """Return whether a new commit on the base matters to a pull request.

    It does if the commit outdates a running retest or a green status, or may repair a base that is red.
    """
    if permit.is_active or holds_up_others(record):
        return True
    outcome = record.retest.outcome if record.retest else None
    if outcome in (RetestOutcome.RED_BASE, RetestOutcome.NO_WORSE):
        return True
    status = record.last_report.memory.status
    return outcome is RetestOutcome.PASSED and status is not None and status.outcome is CiOutcome.SUCCEEDED


def poll_seconds(record: PullRecord, least_seconds: float, now: int) -> float:
    """Return the time between two polls. Only a user's own interval can be below `least_seconds`."""
    unchanged = (now - record.last_report.at) / 1000
    return _own_interval(record) or max(least_seconds, min(unchanged / _SLOWDOWN, MAX_SECONDS))


def _own_interval(record: PullRecord) -> float:
    return record.upkeep.interval_seconds if record.upkeep else 0.0
