"""Prometheus metrics that show whether further runners would help."""

from collections.abc import Callable

from prometheus_client import CollectorRegistry, Counter, Gauge

from codeconvoy.workers.checks.runs.cores import Cores


class RunnerMetrics:
    """The metrics of the runners of one process."""

    def __init__(self, registry: CollectorRegistry) -> None:
        self._runners = Gauge(
            "convoy_runners",
            "Runners by state: busy with a command, or idle",
            ["pool", "state"],
            registry=registry,
        )
        self._waiting = Gauge(
            "convoy_pieces_waiting",
            "Pieces of checks that would start now if there were more runners",
            ["pool"],
            registry=registry,
        )
        self._seconds = Counter(
            "convoy_check_seconds", "Seconds that runners have spent on commands", ["pool"], registry=registry
        )

    def follow(
        self, pool: str, is_well: Callable[[], bool], cores: Cores, count_wanted_runs: Callable[[], int]
    ) -> None:
        """Show the load of one pool's runner from now on. A sick runner is neither busy nor idle."""
        self._runners.labels(pool, "busy").set_function(lambda: float(cores.commands > 0))
        self._runners.labels(pool, "idle").set_function(lambda: float(cores.commands == 0 and is_well()))
        self._waiting.labels(pool).set_function(lambda: cores.count_waiting_pieces() + count_wanted_runs())
        cores.report_seconds = self._seconds.labels(pool).inc
