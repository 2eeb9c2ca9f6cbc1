"""The metrics and the health that `convoy tickets` serves while it polls."""

import time
from collections.abc import Collection, Iterator
from contextlib import closing, contextmanager

from prometheus_client import CollectorRegistry, Gauge, ProcessCollector, disable_created_metrics

from codeconvoy.orchestrator.client.tickets.backlog import TicketBacklog
from codeconvoy.orchestrator.client.tickets.intake import PollReport
from codeconvoy.orchestrator.hosting.processes.status_server import StatusServer
from codeconvoy.orchestrator.service.ticket_metrics import TicketMetrics
from codeconvoy.orchestrator.ui.cli.common import print_note
from codeconvoy.schemas.ticket.waits import is_being_checked
from codeconvoy.workers.job_projection.protocol import Jobs
from codeconvoy.workers.runtime.engine.health import Health

HANGING_POLL_SECONDS = 1_800.0
"""A first poll may start hundreds of tickets, and wait for rate limits."""


class IntakeMonitor:
    """Records the Prometheus metrics and the health of `convoy tickets`.

    The process is unhealthy only if a poll hangs. A poll that fails does not count, since a restart would not
    help.
    """

    name = "tickets"

    def __init__(self, owner: str, group: str, interval: int, now: int) -> None:
        self.registry = CollectorRegistry()
        self._metrics = TicketMetrics(self.registry, group, now)
        self._health = Health(time.monotonic, iteration_limit=interval + HANGING_POLL_SECONDS)
        self.healths = {self.name: self._health}
        text = "1 while the polls of `convoy tickets` end, and 0 if one hangs"
        up = Gauge("convoy_ticket_intake_up", text, ["owner", "group"], registry=self.registry)
        up.labels(owner, group).set_function(lambda: not self.is_hanging)

    @property
    def is_hanging(self) -> bool:
        return self._health.is_hanging

    def problems(self) -> tuple[str, ...]:
        return self._health.problems()

    def record(self, report: PollReport, checked_jobs: Collection[str] = ()) -> None:
        backlog = report.backlog
        if backlog.group is not None:
            self._metrics.count_tickets(backlog.records.values(), backlog.group.earlier_tickets)
            self._metrics.time_pulls(backlog.records.values(), backlog.pulls)
            self._metrics.count_waits(backlog.records.values(), checked_jobs)
            self._metrics.count_cost(backlog.group.shown_usd, backlog.group.spec.usd)
        elif not report.problems:  # a failed poll has no group either
            self._metrics.count_tickets((), {})
            self._metrics.count_waits((), ())
            self._metrics.count_cost(0, 0)
        self._metrics.count_poll(
            has_problems=bool(report.problems), is_refused=report.is_refused, has_failed=report.has_failed
        )
        self._health.note_iteration(progressed=True, behind=False)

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


async def find_checked_jobs(jobs: Jobs, backlog: TicketBacklog) -> set[str]:
    """Return the ids of the running jobs of tickets whose edits are being checked, for a metric.

    The jobs are loaded for this, since the group's record does not show it.
    """
    running = [record.target.current.job_id for record in backlog.records.values() if record.step.is_running]
    return {job.job_id for job in await jobs.load(running) if is_being_checked(job)}
