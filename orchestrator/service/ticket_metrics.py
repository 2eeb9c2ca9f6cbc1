"""The Prometheus metrics of one group's tickets. Its intake renews them with each poll."""

import math
from collections import Counter
from collections.abc import Collection, Iterable, Mapping

from cachetools import LRUCache
from prometheus_client import CollectorRegistry, Gauge, Histogram
from prometheus_client import Counter as CounterMetric

from codeconvoy.schemas.pull_request.record import PullRecord
from codeconvoy.schemas.ticket.seen import TicketRecord
from codeconvoy.schemas.ticket.status import TicketPhase, phase_of, phase_of_state
from codeconvoy.schemas.ticket.waits import TicketWait, decide_wait

_MINUTES = (1, 2, 5, 10, 20, 30, 60, 120, 240, 480, 1_440, 4_320, 10_080)
_REMEMBERED_PULLS = 10_000


class TicketMetrics:
    """The Prometheus metrics of one group's tickets: their states, waits and cost, and the polls.

    The gauges are computed from the log, so they survive a restart. They have no value before the first poll.
    """

    def __init__(self, registry: CollectorRegistry, group: str, started_at: int) -> None:
        self._group = group
        self._started_at = started_at
        self._timed = LRUCache[str, bool](_REMEMBERED_PULLS)
        text = "Tickets by state, including the finished ones"
        self._tickets = Gauge("convoy_tickets", text, ["group", "state"], registry=registry)
        text = "The merged share of the tickets whose pull request was merged or rejected"
        self._merged = Gauge("convoy_tickets_merged_ratio", text, ["group"], registry=registry)
        self._seconds = Histogram(
            "convoy_ticket_pull_request_seconds",
            "Time from the poll that has found a label to the ticket's pull request",
            ["group"],
            buckets=[60 * minutes for minutes in _MINUTES],
            registry=registry,
        ).labels(group)
        text = "Polls of the issue tracker, by whether they could handle every repository and issue"
        polls = CounterMetric("convoy_ticket_polls", text, ["group", "outcome"], registry=registry)
        self._complete = polls.labels(group, "complete")
        self._incomplete = polls.labels(group, "incomplete")
        text = "1 if the last poll has failed: since the forge has refused access, or for another cause"
        failed = Gauge("convoy_ticket_poll_failed", text, ["group", "cause"], registry=registry)
        self._refused = failed.labels(group, "access")
        self._failed = failed.labels(group, "other")
        text = "Unfinished tickets, by what they wait for"
        self._waiting = Gauge("convoy_tickets_waiting", text, ["group", "waits_for"], registry=registry)
        text = "Dollars that the group has spent, including its finished tickets"
        self._cost = Gauge("convoy_tickets_cost_usd", text, ["group"], registry=registry)
        text = "The group's budget in dollars; NaN: it has none"
        self._budget = Gauge("convoy_tickets_budget_usd", text, ["group"], registry=registry)

    def count_poll(self, *, has_problems: bool, is_refused: bool, has_failed: bool) -> None:
        polls = self._incomplete if has_problems else self._complete
        polls.inc()
        self._refused.set(is_refused)
        self._failed.set(has_failed and not is_refused)

    def count_waits(self, records: Iterable[TicketRecord], checked_jobs: Collection[str]) -> None:
        counts = Counter(decide_wait(record, checked_jobs) for record in records)
        for wait in TicketWait:
            self._waiting.labels(self._group, wait).set(counts[wait])

    def count_cost(self, usd: float, budget_usd: float) -> None:
        self._cost.labels(self._group).set(usd)
        self._budget.labels(self._group).set(budget_usd or math.nan)

    def count_tickets(self, records: Iterable[TicketRecord], earlier: Mapping[str, int]) -> None:
        """Set the gauges of tickets by state, and of the share that was merged.

        `earlier` counts, by state, the finished tickets that are no longer among `records`.
        """
        counts = Counter(map(phase_of, records))
        for state, number in earlier.items():
            counts[phase_of_state(state)] += number
        for phase in TicketPhase:
            self._tickets.labels(self._group, phase).set(counts[phase])
        if decided := counts[TicketPhase.MERGED] + counts[TicketPhase.REJECTED]:
            self._merged.labels(self._group).set(counts[TicketPhase.MERGED] / decided)

    def time_pulls(self, records: Iterable[TicketRecord], pulls: Mapping[str, PullRecord]) -> None:
        """Add the time from a ticket's submission to its pull request to the histogram, once for each.

        Pull requests from before this process started are skipped, since an earlier one may have counted
        them.
        """
        for record in records:
            pull = record.target.present_pull
            if pull is None or pull.url not in pulls or self._timed.get(pull.url):
                continue
            opened_at = _opened_at(pulls[pull.url])
            if opened_at >= self._started_at:
                self._timed[pull.url] = True
                self._seconds.observe(max(0, opened_at - record.target.attempt[0].submitted_at) / 1000)


def _opened_at(pull: PullRecord) -> int:
    linked = (job for job in pull.jobs if job.link and job.link.number)
    return min((max(job.ended_at, job.notes.linked_at) for job in linked), default=0)
