"""Prometheus counters of ended jobs and of cost, by owner."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field

from prometheus_client import Metric
from prometheus_client.core import CounterMetricFamily

from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import JobStatus

MAX_OWNERS = 200
"""Owners with series of their own in one process. Submitters choose the names, so there must be a limit."""
IDLE_MS = 24 * 3_600_000
"""After this time without a running job, an owner may lose its series to a new one."""
NO_OWNER = "(none)"
OTHER_OWNERS = "(other)"


@dataclass(slots=True)
class _Totals:
    jobs: Counter[JobStatus] = field(default_factory=Counter)
    usd: float = 0.0
    active_at: int = 0
    is_new: bool = True
    """No scrape has included the owner yet."""


class OwnerMetrics:
    """Prometheus counters of each owner's ended jobs and cost since this process started."""

    def __init__(self) -> None:
        self._named: dict[str, _Totals] = {}
        self._unnamed = {NO_OWNER: _Totals(is_new=False), OTHER_OWNERS: _Totals(is_new=False)}

    def count(self, before: JobState, after: JobState) -> None:
        if after.spec is None:
            return
        totals = self._totals_of(after.spec.owner, after.updated_at)
        totals.active_at = max(totals.active_at, after.updated_at)
        totals.usd += max(0.0, after.ledger.spent.usd - before.ledger.spent.usd)
        if after.ended and not before.ended:
            totals.jobs[after.status] += 1

    def _totals_of(self, owner: str, now: int) -> _Totals:
        if not owner:
            return self._unnamed[NO_OWNER]
        if owner not in self._named and len(self._named) >= MAX_OWNERS:
            idlest = min(self._named, key=lambda name: self._named[name].active_at)
            if now - self._named[idlest].active_at < IDLE_MS:
                return self._unnamed[OTHER_OWNERS]
            del self._named[idlest]
        return self._named.setdefault(owner, _Totals())

    def collect(self) -> Iterator[Metric]:
        """Yield the counters. An owner's first scrape has zeros, since `increase` ignores a first value."""
        text = "Jobs that have ended, by owner and status"
        jobs = CounterMetricFamily("convoy_owner_jobs", text, labels=["owner", "status"])
        text = "Dollars that model calls have cost, by the owner of their job"
        cost = CounterMetricFamily("convoy_owner_cost_usd", text, labels=["owner"])
        for owner, totals in (self._named | self._unnamed).items():
            shown = _Totals() if totals.is_new else totals
            totals.is_new = False
            cost.add_metric([owner], shown.usd)
            for status in (status for status in JobStatus if status.ended):
                jobs.add_metric([owner, status], shown.jobs[status])
        yield jobs
        yield cost
