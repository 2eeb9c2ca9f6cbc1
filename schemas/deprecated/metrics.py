"""Serves the metrics of earlier versions, computed from their successors at each scrape."""

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass

from prometheus_client import Metric
from prometheus_client.registry import Collector
from typing_extensions import override

Relabel = Callable[[Mapping[str, str]], Mapping[str, str] | None]
"""Returns the old labels of a successor's series, or None if that series does not count."""


def _agents(*states: str) -> Relabel:
    return lambda labels: {"service": labels["role"]} if labels["state"] in states else None


OLD_METRICS: Mapping[str, Mapping[str, Relabel]] = {
    "convoy_agents": {
        "convoy_in_flight": _agents("working"),
        "convoy_queued": _agents("waiting", "stuck"),
        "convoy_blocked_keys": _agents("stuck"),
    },
    "convoy_lag_records": {"convoy_lag": lambda labels: {"service": labels["engine"]}},
    "convoy_wasted_tokens": {"convoy_moved_tokens": lambda labels: {**labels, "what": "wasted"}},
}
"""The old metrics with their relabelling functions, by the name of the metric that replaces them."""


@dataclass(frozen=True, slots=True)
class OldMetrics(Collector):
    """The metrics that a gauge or counter has replaced."""

    successor: Collector

    @override
    def collect(self) -> Iterator[Metric]:
        [family] = self.successor.collect()
        suffix = "_total" if family.type == "counter" else ""
        for name, relabel in OLD_METRICS[family.name].items():
            sums = defaultdict[tuple[tuple[str, str], ...], float](float)
            for sample in family.samples:
                if sample.name == family.name + suffix and (labels := relabel(sample.labels)) is not None:
                    sums[tuple(labels.items())] += sample.value
            old = Metric(name, f"Deprecated: use {family.name}{suffix}", family.type)
            for pairs, value in sums.items():
                old.add_sample(name + suffix, dict(pairs), value)
            yield old
