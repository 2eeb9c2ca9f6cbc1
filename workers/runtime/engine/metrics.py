"""Prometheus metrics of the engines of a process. No job id or path is a label."""

import socket
from collections.abc import Sequence
from functools import cached_property

from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram

CALL_BUCKETS = (0.5, 1, 2.5, 5, 10, 20, 40, 80, 160, 320)
"""Histogram buckets, in seconds. Model calls last from one to a hundred seconds."""
COMMIT_BUCKETS = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 5, 30)


class Families:
    """Registers the Prometheus counters, gauges and histograms that all engines of a process share."""

    def __init__(self, registry: CollectorRegistry) -> None:
        def counter(name: str, text: str) -> Counter:
            return Counter(f"convoy_{name}", text, ["engine"], registry=registry)

        def gauge(name: str, text: str, labels: Sequence[str] = ("engine",)) -> Gauge:
            return Gauge(f"convoy_{name}", text, labels, registry=registry)

        def histogram(name: str, text: str, label: str, buckets: Sequence[float]) -> Histogram:
            return Histogram(f"convoy_{name}", text, [label], registry=registry, buckets=buckets)

        self.records = counter("records", "Records handled")
        self.dead_letters = counter("dead_letters", "Records that could not be handled")
        self.rebalances = counter("rebalances", "Assignments and revocations of partitions")
        self.stopped = gauge("stopped_partitions", "Partitions that are stopped at an unreadable record")
        self.lag = gauge("lag_records", "Records of the topic that have not been read yet")
        self.commit_seconds = histogram(
            "commit_seconds", "Seconds to write the outputs and states of a batch", "engine", COMMIT_BUCKETS
        )
        self.agents = gauge(
            "agents",
            "Agents by state: working on a task, waiting for a slot, or stuck, since their task needs "
            "something that is unavailable",
            ["role", "state"],
        )
        self.sick = gauge(
            "worker_sick",
            "1 while a worker has a full disk, or fails where another one succeeds, else 0",
            ["role", "host"],
        )
        self.task_seconds = histogram(
            "task_seconds", "Seconds that an agent worked on a task", "role", CALL_BUCKETS
        )


class EngineMetrics:
    """The Prometheus metrics of one engine: the process's metrics, labelled with the engine's name."""

    def __init__(self, families: Families, name: str) -> None:
        """A pool engine's `name` is its role."""
        self._families = families
        self._name = name
        self.records = families.records.labels(name)
        self.dead_letters = families.dead_letters.labels(name)
        self.rebalances = families.rebalances.labels(name)
        self.stopped = families.stopped.labels(name)
        self.lag = families.lag.labels(name)

    @cached_property
    def commit_seconds(self) -> Histogram:
        return self._families.commit_seconds.labels(self._name)

    @cached_property
    def task_seconds(self) -> Histogram:
        return self._families.task_seconds.labels(self._name)

    @cached_property
    def _agents(self) -> tuple[Gauge, Gauge, Gauge]:
        working, waiting, stuck = (
            self._families.agents.labels(self._name, state) for state in ("working", "waiting", "stuck")
        )
        return working, waiting, stuck

    @cached_property
    def _sick(self) -> Gauge:
        return self._families.sick.labels(self._name, socket.gethostname())

    def show_sickness(self, *, is_sick: bool) -> None:
        self._sick.set(float(is_sick))

    def show_agents(self, working: int, waiting: int, stuck: int) -> None:
        for gauge, count in zip(self._agents, (working, waiting, stuck), strict=True):
            gauge.set(count)
