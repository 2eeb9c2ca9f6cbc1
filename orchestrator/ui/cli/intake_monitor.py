"""The metrics and the health that `convoy tickets` serves while it polls."""

import time
from collections.abc import Iterator
from contextlib import closing, contextmanager

from prometheus_client import CollectorRegistry, ProcessCollector, disable_created_metrics

from codeconvoy.orchestrator.client.tickets.intake import PollReport
from codeconvoy.orchestrator.hosting.processes.status_server import StatusServer
from codeconvoy.orchestrator.service.ticket_metrics import TicketMetrics
from codeconvoy.orchestrator.ui.cli.common import print_note
from codeconvoy.workers.runtime.engine.health import Health

HANGING_POLL_SECONDS = 1_800.0
"""A first poll may start hundreds of tickets, and wait for rate limits."""


class IntakeMonitor:
    """An intake is healthy while its polls end. If they fail, a restart would not help."""

    name = "tickets"

    def __init__(self, group: str, interval: int, now: int) -> None:
        self.registry = CollectorRegistry()
        self._metrics = TicketMetrics(self.registry, group, now)
        self._health = Health(time.monotonic, turn_limit=interval + HANGING_POLL_SECONDS)
        self.healths = {self.name: self._health}

    @property
    def is_hanging(self) -> bool:
        return self._health.is_hanging

    def problems(self) -> tuple[str, ...]:
        return self._health.problems()

    def record(self, report: PollReport) -> None:
        backlog = report.backlog
        if backlog.group is not None:
            self._metrics.count_tickets(backlog.records.values(), backlog.group.earlier_tickets)
            self._metrics.time_pulls(backlog.records.values(), backlog.pulls)
        elif not report.problems:  # a failed poll has no group either
            self._metrics.count_tickets((), {})
        self._metrics.count_poll(has_problems=bool(report.problems))
        self._health.turned(progressed=True, behind=False)

    @contextmanager
    def serving(self, host: str, port: int | None) -> Iterator[None]:
        if port is None:
            yield
            return
        disable_created_metrics()  # type: ignore[no-untyped-call]  # a second series for each counter
        ProcessCollector(registry=self.registry)
        with closing(StatusServer(self.registry, [self], host, port)) as server:
            print_note(f"Serving metrics and health at http://{host}:{server.port}")
            yield
