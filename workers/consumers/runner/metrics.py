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
        self._retest_age = Gauge(
            "convoy_retest_age_seconds",
            "Seconds since the oldest running local check of a pull request has begun; 0: there is none",
            ["pool"],
            registry=registry,
        )

    def follow(
        self,
        pool: str,
        is_well: Callable[[], bool],
        cores: Cores,
        count_wanted_runs: Callable[[], int],
        measure_retest_age: Callable[[], float],
    ) -> None:
        """Register the callbacks from which the metrics read the load of this process's runner in `pool`."""

        def is_idle() -> bool:
            """A runner can take no piece if it is sick, or if other workers have all cores of its machine."""
            return cores.commands == 0 and is_well() and cores.room().idle_cores > 0

        self._runners.labels(pool, "busy").set_function(lambda: float(cores.commands > 0))
        self._runners.labels(pool, "idle").set_function(lambda: float(is_idle()))
        self._waiting.labels(pool).set_function(lambda: cores.count_waiting_pieces() + count_wanted_runs())
        self._retest_age.labels(pool).set_function(measure_retest_age)
        cores.report_seconds = self._seconds.labels(pool).inc
