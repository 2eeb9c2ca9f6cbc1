"""Decides how often a pull request is polled. All open ones on a host share its rate limit."""

from collections.abc import Iterable

from codeconvoy.schemas.pull_records import PullStage
from codeconvoy.schemas.pull_request.record import PullRecord

REQUESTS_PER_HOUR = 800
"""The requests to one host while nothing changes. GitHub allows 5,000."""
REQUESTS_PER_LOOK = 12
GLANCES_PER_LOOK = 11
"""A glance reads only the pull request itself. A check that is run again does not show there."""
MIN_SECONDS = 2.0
QUIET_SECONDS = 60.0
"""The interval that polls slow down to, unless the rate limit needs a longer one."""
_SLOWDOWN = 4
_BURST = 20
_WAITS_FOR_PEOPLE = (PullStage.CHANGES_REQUESTED, PullStage.REVIEW, PullStage.MERGE)


def is_quiet(record: PullRecord, now: int) -> bool:
    """Return whether glances are enough, since only people will change the pull request."""
    report = record.report
    has_own_interval = record.upkeep is not None and record.upkeep.interval_seconds > 0
    is_recent = now < report.at + 1000 * QUIET_SECONDS
    return report.stage in _WAITS_FOR_PEOPLE and not (report.unsent or has_own_interval or is_recent)


def cycle_seconds(records: Iterable[PullRecord], now: int) -> float:
    """Return the time in which each of a host's pull requests can be polled once."""
    quiet = (REQUESTS_PER_LOOK + GLANCES_PER_LOOK) / (GLANCES_PER_LOOK + 1)
    requests = sum(quiet if is_quiet(record, now) else REQUESTS_PER_LOOK for record in records)
    return 3_600 * requests / REQUESTS_PER_HOUR


def poll_seconds(record: PullRecord, cycle: float, now: int) -> float:
    """Return the time between two polls, which grows with the time since the last change."""
    if record.upkeep is not None and record.upkeep.interval_seconds:
        return record.upkeep.interval_seconds
    unchanged = (now - record.last_report.at) / 1000
    return min(max(MIN_SECONDS, cycle / _BURST, unchanged / _SLOWDOWN), max(QUIET_SECONDS, cycle))
