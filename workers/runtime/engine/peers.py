"""Tracks a role's other workers, to send them failed tasks and decide whether a sick worker may leave."""

import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace

from codeconvoy.schemas.text.excerpts import MAX_CAUSE_CHARS
from codeconvoy.schemas.topics import JOB_HEADER
from codeconvoy.workers.credentials.redact import Redact
from codeconvoy.workers.machine.program_digest import has_further_program
from codeconvoy.workers.machine.relocation import FailedTry, Relocation, Suspicion
from codeconvoy.workers.runtime.engine.lanes import Delivery
from codeconvoy.workers.runtime.engine.loans import Message, StepSucceeded, WorkerStatus
from codeconvoy.workers.runtime.engine.sickness import Sickness

logger = logging.getLogger(__name__)


@dataclass(eq=False, repr=False)
class Peers:
    """The last known statuses of the other workers of this role, and the messages to send to them."""

    worker: str
    instance: str
    sickness: Sickness
    redact: Redact
    own_programs: Callable[[], str]
    own_fault: str = ""
    """Why this worker has last reported that it is sick; empty if it is well."""
    outbox: list[tuple[str, Message]] = field(default_factory=list)
    """The messages to send, each with its recipient."""
    _others: Mapping[str, WorkerStatus] = field(default_factory=dict)

    def update(self, others: Mapping[str, WorkerStatus], own_fault: str) -> None:
        # An engine that was restarted still finds its former self for some seconds.
        self._others = {name: other for name, other in others.items() if other.instance != self.instance}
        self.own_fault = own_fault

    @property
    def is_alone(self) -> bool:
        return not self._others

    @property
    def should_leave(self) -> bool:
        """Whether this worker should leave its consumer group: it is sick, and another worker is healthy.

        So the last worker stays in the group, or rejoins it, even if it is sick.
        """
        return bool(self.own_fault and self._well())

    def candidates(self) -> list[str]:
        """Return the other workers to which a task that has failed here may be sent: the healthy ones.

        If all workers including this one are sick, return all others, since their faults may differ.
        """
        if self.own_fault and not self._well():
            return list(self._others)
        return self._well()

    def relocation_for(self, delivery: Delivery) -> Relocation:
        def report(failed: FailedTry) -> None:
            if failed.worker != self.worker:
                self.outbox.append((failed.worker, StepSucceeded(*delivery.at, self.instance)))

        return Relocation(
            delivery.failed_tries,
            self.candidates,
            report,
            instance=self.instance,
            with_more_programs=self._with_more_programs,
        )

    def note_failure(self, delivery: Delivery, suspicion: Suspicion, seconds: float) -> None:
        reason = " ".join(self.redact(suspicion.reason).split())[:MAX_CAUSE_CHARS]
        logger.warning("trying another worker: %s fails on %s: %s", suspicion.step, self.instance, reason)
        delivery.failed_tries += (
            FailedTry(self.worker, self.instance, suspicion.step, seconds, suspicion.among),
        )
        job = delivery.record.headers.get(JOB_HEADER, b"")
        self.sickness.note_failure(delivery.at, job, replace(suspicion, reason=reason))

    def _with_more_programs(self) -> list[str]:
        own = self.own_programs()
        return [name for name in self.candidates() if has_further_program(self._others[name].programs, own)]

    def _well(self) -> list[str]:
        return [name for name, other in self._others.items() if not other.is_sick]
