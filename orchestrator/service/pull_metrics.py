"""The Prometheus gauges of open pull requests. Only the process that polls them counts them."""

from collections import Counter
from collections.abc import Callable, Sequence

from prometheus_client import CollectorRegistry, Gauge

from codeconvoy.schemas.parts.pull_records import PullStage
from codeconvoy.schemas.pull_request.merge_waits import measure_time_in_chain
from codeconvoy.schemas.pull_request.record import PullRecord


class PullMetrics:
    """The Prometheus gauges of the open pull requests that this process polls, such as their stages."""

    def __init__(self, registry: CollectorRegistry, now: Callable[[], int]) -> None:
        self._now = now
        text = "Open pull requests, by what they wait for"
        self._gauge = Gauge("convoy_pull_requests", text, ["stage"], registry=registry)
        text = "Open pull requests that the fleet is not allowed to read or change"
        self._refused = Gauge("convoy_refused_pull_requests", text, registry=registry)
        text = "The longest time for which a pull request has been at the front of a merge queue"
        self._wait = Gauge("convoy_merge_queue_wait_seconds", text, registry=registry)
        self.count(())

    def count(self, records: Sequence[PullRecord]) -> None:
        counts = Counter(record.report.stage for record in records)
        for stage in PullStage:
            if not stage.has_ended:
                self._gauge.labels(stage).set(counts[stage])
        self._refused.set(len([record for record in records if record.report.is_refused]))
        waits_ms = (measure_time_in_chain(record, self._now()) for record in records)
        self._wait.set(max(waits_ms, default=0) / 1000)
