"""Starts, admits or cancels the next job of each target of a group. All IO is behind `GroupFleet`.

A decision is made under a lock in Redis, after the projection has reached the end of the `jobs` topic. So it
takes all earlier decisions into account, whichever worker has made them. The worker keeps no state: a step
that is lost is taken again, and a job's id is derived from the job before it.

The projection lists a group as waiting while one of its jobs waits, or if the group has changed since a
worker last found nothing to do.
"""

from collections.abc import Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Protocol

from msgspec.structs import replace

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.group.command import ALLOW_CI_CHANGES, as_wanted, with_merge_switch
from codeconvoy.schemas.group.fold import compute_revision
from codeconvoy.schemas.group.life import AdmitJob, CancelJob, StartJob, TargetStep, plan_group
from codeconvoy.schemas.group.record import GroupTarget, JobGroup
from codeconvoy.schemas.group.totals import plan_totals
from codeconvoy.schemas.job_facts import (
    CancelRequested,
    FactPayload,
    GroupRecorded,
    JobAdmitted,
    TargetChanged,
)
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.parts.group_records import StartCause, TargetRequest
from codeconvoy.schemas.pull_request.record import REASON_CHARS, PullRecord

STARTS_PER_ITERATION = 8
"""Planning a job may fetch its base, and admissions wait meanwhile."""
type AddressedFact = tuple[str, FactPayload]
"""A job's id or the group's key, and a fact for its log."""


class GroupFleet(Protocol):
    """The reads and writes that `advance_group` needs for one group: its state, its lock and its jobs."""

    async def read(self, *, is_current: bool) -> tuple[JobGroup, Mapping[str, PullRecord]] | None:
        """Return the group and its pull requests; None if there is no such group.

        With `is_current`, first wait until the projection has reached the end of the `jobs` topic.
        """
        ...

    def locked(self) -> AbstractAsyncContextManager[bool]:
        """Try to take the lock that the groups of one owner share. Yield False if another worker has it."""
        ...

    async def spec(self, job_id: str) -> JobSpec: ...

    async def wanted(self, target: GroupTarget) -> JobSpec:
        """Return the job spec that the user's latest command for the group has given to a target."""
        ...

    async def write(self, facts: Sequence[AddressedFact]) -> None:
        """Append facts to the `jobs` topic. Raise if the lock has expired meanwhile."""
        ...

    async def start(self, group: JobGroup, target: GroupTarget, cause: StartCause) -> bool:
        """Submit a target's next job. Return False if none is needed; raise `BadInput` if none can start."""
        ...


async def advance_group(fleet: GroupFleet) -> bool:
    """Start, admit or cancel the jobs of a group that are due. Return whether a target is still busy."""
    if (seen := await fleet.read(is_current=False)) is None:
        return False
    steps = plan_group(*seen)
    if any(step.action for step in steps.values()) or _bookkeeping(*seen, steps):
        async with fleet.locked() as has_lock:
            if has_lock and (seen := await fleet.read(is_current=True)):
                await _take_steps(fleet, *seen)
    return any(step.is_busy for step in steps.values())


async def _take_steps(fleet: GroupFleet, group: JobGroup, pulls: Mapping[str, PullRecord]) -> None:
    steps = plan_group(group, pulls)
    facts = _bookkeeping(group, pulls, steps)
    starts = []
    for name, step in steps.items():
        target = group.targets[name]
        match step.action:
            case AdmitJob(job_id):
                facts.append((job_id, await _admission(fleet, group, target, job_id)))
            case CancelJob(job_id):
                request = CancelRequested(requested_by="its group", drops_target=target.is_dropped)
                facts.append((job_id, request))
            case StartJob(cause):
                starts.append((target, cause))
    if facts:
        await fleet.write(facts)
    for target, cause in starts[:STARTS_PER_ITERATION]:
        try:
            if not await fleet.start(group, target, cause):
                served = TargetChanged(request=TargetRequest.SERVED)
                await fleet.write([(target.request_holder.job_id, served)])
        except BadInput as error:
            await fleet.write([(target.latest.job_id, TargetChanged(problem=str(error)[:REASON_CHARS]))])


def _bookkeeping(
    group: JobGroup, pulls: Mapping[str, PullRecord], steps: Mapping[str, TargetStep]
) -> list[AddressedFact]:
    """Return the facts that complete a group's record, and then take an idle group out of the index."""
    if facts := plan_totals(group, pulls, steps):
        return list(facts.items())
    record = group.record
    due: list[AddressedFact] = []
    if not any(step.is_busy for step in steps.values()):
        record = replace(record, settled=compute_revision(record))
        due += ((job.job_id, TargetChanged(settled=job.unsettled)) for job in group.members if job.unsettled)
    if record != group.stored:
        due.append((group.key, GroupRecorded(record=record)))
    return due


async def _admission(fleet: GroupFleet, group: JobGroup, target: GroupTarget, job_id: str) -> JobAdmitted:
    job = next(job for job in target.jobs if job.job_id == job_id)
    spec = None
    if job.version < target.wanted.number:
        spec = as_wanted(await fleet.spec(job_id), await fleet.wanted(target))
    if job.is_continuation and group.command and ALLOW_CI_CHANGES in group.command.options:
        spec = spec or await fleet.spec(job_id)
        if spec.pull_request is not None:
            spec = replace(spec, pull_request=replace(spec.pull_request, allow_ci_changes=True))
    if switch := target.merge_switch:
        spec = with_merge_switch(spec or await fleet.spec(job_id), switch)
    if target.ticket and job is not target.jobs[0]:
        spec = _on_account_of(target, spec or await fleet.spec(job_id))
    return JobAdmitted(usd=group.spec.usd, rules=group.spec.rules, version=target.wanted.number, spec=spec)


def _on_account_of(ticket: GroupTarget, spec: JobSpec) -> JobSpec:
    """Return a job that shares one amount with its ticket's earlier jobs, whoever has planned it."""
    usd = min(filter(None, (ticket.budget_usd, spec.retry.account_usd)), default=0.0)
    return replace(spec, retry=replace(spec.retry, account=ticket.jobs[0].job_id, account_usd=usd))
