"""The tickets of a group at one moment, and the interface through which the intake changes them."""

from collections.abc import Collection, Mapping
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Protocol

from codeconvoy.orchestrator.actions.pull_requests.issues import IssueGoal
from codeconvoy.orchestrator.actions.tickets.news import NewsSource
from codeconvoy.orchestrator.views.groups.group import awaits_ci
from codeconvoy.orchestrator.views.pull_requests.pull_status import status_of
from codeconvoy.schemas.group.life import plan_group
from codeconvoy.schemas.group.record import JobGroup
from codeconvoy.schemas.group.step_facts import gather_target_facts
from codeconvoy.schemas.next_step import decide_step
from codeconvoy.schemas.parts.pull_records import PullStage
from codeconvoy.schemas.parts.ticket_records import IssueProgress, TicketIssue
from codeconvoy.schemas.pull_request.acceptance import is_accepted, is_approved
from codeconvoy.schemas.pull_request.merge_waits import awaits_queue
from codeconvoy.schemas.pull_request.record import PullRecord
from codeconvoy.schemas.text.advice import FORGE
from codeconvoy.schemas.ticket.life import TargetAction
from codeconvoy.schemas.ticket.seen import TicketMerging, TicketRecord


@dataclass(frozen=True)
class TicketBacklog:
    """A group's tickets at one moment: its working set, and the finished tickets that were asked for.

    Finished tickets leave the working set, so that reading a group does not get slower as they add up.
    """

    group: JobGroup | None = None
    pulls: Mapping[str, PullRecord] = field(default_factory=dict)

    @cached_property
    def records(self) -> dict[str, TicketRecord]:
        """The record of each ticket, by the name of its issue, such as `acme/shop#12`.

        The records lack the goal and the agent's question and answer, which `TicketLog.with_words` adds.
        """
        if self.group is None:
            return {}
        records = {}
        steps = plan_group(self.group, self.pulls)
        is_working = any(step.is_busy for step in steps.values())
        for name, step in steps.items():
            target = self.group.targets[name]
            if target.issue is not None:
                facts = gather_target_facts(target, step, is_group_working=is_working)
                record = TicketRecord(
                    target=target,
                    step=step,
                    next_step=decide_step(facts, FORGE),
                    pull_stage=PullStage.UNKNOWN if target.present_pull else None,
                )
                if target.present_pull and (pull := self.pulls.get(target.present_pull.url)):
                    record = _add_pull(record, pull)
                records[target.issue.name] = record
        return records

    def is_busy(self, now: int) -> bool:
        """Return whether a ticket will go on without a person: its job, CI or merge queue is at work."""
        is_pull_busy = any(awaits_ci(pull, now) or awaits_queue(pull, now) for pull in self.pulls.values())
        return is_pull_busy or any(record.step.is_busy for record in self.records.values())


def _add_pull(record: TicketRecord, pull: PullRecord) -> TicketRecord:
    status = status_of(pull, FORGE)
    seen = pull.report.seen
    return replace(
        record,
        pull_stage=status.stage,
        pull_phrase="" if status.stage is PullStage.UNKNOWN else status.phrase,
        pull_detail=status.detail,
        is_pull_approved=seen is not None and is_approved(pull.report.memory, seen),
        merging=_choose_merging(pull),
    )


def _choose_merging(pull: PullRecord) -> TicketMerging:
    seen = pull.report.seen
    if pull.report.is_queued:
        return TicketMerging.QUEUED
    if not pull.merges:
        return TicketMerging.BY_PEOPLE
    if seen and seen.hold:
        return TicketMerging.HELD
    if seen and is_accepted(pull.report.memory, seen) and not seen.lacks_approvals:
        return TicketMerging.ACCEPTED
    return TicketMerging.ON_APPROVAL


class TicketLog(Protocol):
    """How `convoy tickets` reads its group's tickets from the fleet, and gets the lock to change them."""

    def locked(self) -> AbstractAsyncContextManager[TicketWriter]:
        """Take the lock that lets one `convoy tickets` poll for the group at a time, and yield the writer."""
        ...

    async def read(self, numbers: Collection[int]) -> TicketBacklog:
        """Return the group's current tickets, and the finished ones with these issue numbers.

        The result includes everything that was written to Kafka before this call.
        """
        ...

    async def read_erased(self, issues: Collection[str]) -> Mapping[str, IssueProgress]:
        """Return the last handled label event and comment of each of these issues whose jobs were deleted."""
        ...

    async def with_words(self, record: TicketRecord) -> TicketRecord:
        """Return a ticket's record with its goal, and its agent's question and answer, read from its job."""
        ...

    async def explain_failure(self, record: TicketRecord) -> str:
        """Return the details of an agent's failure; empty if the job has failed for another reason."""
        ...


class TicketWriter(Protocol):
    """Changes the tickets, while the intake holds the lock."""

    async def confirm_lock(self) -> None:
        """Raise if this process has lost the group's lock, which keeps other `convoy tickets` out."""
        ...

    async def start(self, issue: TicketIssue, goal: IssueGoal) -> None:
        """Submit the job for a labelled issue, unless a job was submitted for the same label event."""
        ...

    async def brief(self, record: TicketRecord, source: NewsSource) -> None:
        """Send the new comments and edits of a ticket's issue as a rule to its job, which has not started."""
        ...

    async def apply(self, record: TicketRecord, action: TargetAction, source: NewsSource) -> None:
        """Carry out an action on a ticket, such as a retry, a drop or a message to its agent.

        Raise `BadInput` if the action is impossible.
        """
        ...
