"""The Prometheus gauge of open pull requests. Only the process that polls them counts them."""

from collections import Counter
from collections.abc import Sequence

from prometheus_client import CollectorRegistry, Gauge

from codeconvoy.schemas.pull_records import PullStage
from codeconvoy.schemas.pull_request.record import PullRecord


class PullMetrics:
    """One process's count of pull requests."""

    def __init__(self, registry: CollectorRegistry) -> None:
        text = "Open pull requests, by what they wait for"
        self._gauge = Gauge("convoy_pull_requests", text, ["stage"], registry=registry)
        self.count(())

    def count(self, records: Sequence[PullRecord]) -> None:
        counts = Counter(record.report.stage for record in records)
        for stage in PullStage:
            if not stage.has_ended:
                self._gauge.labels(stage).set(counts[stage])
