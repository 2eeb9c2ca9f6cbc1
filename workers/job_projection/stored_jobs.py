"""Reads jobs from the projection."""

import asyncio
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence, Set
from dataclasses import dataclass, replace
from functools import partial
from heapq import nlargest
from typing import override

from codeconvoy.schemas.budget import Ledger
from codeconvoy.schemas.group.record import GroupMember, JobGroup
from codeconvoy.schemas.job.cost import account_ledger
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.parts.group_records import GroupRecord
from codeconvoy.schemas.parts.messages import UserMessage
from codeconvoy.schemas.parts.step_notes import StepNotes
from codeconvoy.schemas.pull_request.record import PullJob, PullRecord
from codeconvoy.schemas.results import Imported
from codeconvoy.schemas.text.decoding import from_msgpack
from codeconvoy.schemas.topics import group_key, partition_of
from codeconvoy.workers.job_projection import group_index, pull_index
from codeconvoy.workers.job_projection.job_search import latest_first
from codeconvoy.workers.job_projection.protocol import RECENT_JOBS, Jobs
from codeconvoy.workers.runtime.projection import job_index
from codeconvoy.workers.runtime.projection import job_layout as job_states
from codeconvoy.workers.runtime.projection.archive_reader import read_each
from codeconvoy.workers.runtime.projection.job_index import JobSummary
from codeconvoy.workers.runtime.projection.stored_fields import StoredFields
from codeconvoy.workers.runtime.store.reads import ReadFields


@dataclass(frozen=True, slots=True)
class StoredJobs(Jobs):
    fields: StoredFields
    """The stored fields of the projection of jobs."""
    partitions: int

    @override
    async def job(self, job_id: str) -> JobState | None:
        state = await job_states.load(job_id, self._reading(job_id))
        if state.facts:
            return state
        return None

    @override
    async def refreshed(self, known: JobState) -> JobState | None:
        (raw,) = await self._reading(known.job_id)([job_states.job_field(known.job_id)])
        known_header = job_states.JobHeader(known.facts, known.status, known.updated_at)
        if raw is not None and job_states.header_in(raw) == known_header:
            return known
        return await self.job(known.job_id)

    @override
    async def jobs(self) -> Sequence[JobState]:
        return await self.load(await self.summaries())

    @override
    async def summaries(self) -> Mapping[str, JobSummary]:
        entries = await self.fields.find(self.partitions, [job_index.SUMMARY])
        found = ((job_index.job_of(name), job_index.summary_in(raw)) for name, raw in entries.items())
        return dict(sorted(found, key=lambda pair: (pair[1].submitted_at, pair[0]), reverse=True))

    @override
    async def load(self, job_ids: Iterable[str]) -> Sequence[JobState]:
        fields, ordered = await self.fields.locate(self.partitions, [*filter(None, job_ids)])
        return latest_first(filter(None, await read_each(replace(self, fields=fields).job, ordered)))

    @override
    async def recent(self, ended: int = RECENT_JOBS) -> Sequence[JobState]:
        stored = await self.fields.scan(self.partitions, job_states.job_field(""))
        headers = {job_states.key_of(name): job_states.header_in(raw) for name, raw in stored.items()}
        ends = [(header.updated_at, job_id) for job_id, header in headers.items() if header.status.ended]
        job_ids = [job_id for job_id, header in headers.items() if header.is_open]
        return await self.load(job_ids + [job_id for _, job_id in nlargest(ended, ends)])

    @override
    async def find(self, prefixes: Sequence[str], limit: int | None = None) -> Sequence[str]:
        entries = await self.fields.find(self.partitions, prefixes, limit) if prefixes else {}
        return list(dict.fromkeys(map(job_index.job_of, sorted(entries))))

    @override
    async def group(
        self, owner: str, name: str, ends: Sequence[int] = (), tickets: Collection[str] = ()
    ) -> JobGroup | None:
        await self.reach(ends)
        members = await self._members([group_index.by_group(owner, name)])
        targets = {member.target for member in members.values()}
        keys = {*tickets, *(member.ticket for member in members.values())} - {""}
        of_tickets = await self._members([group_index.by_ticket(owner, key, name) for key in keys])
        for member in of_tickets.values():
            if member.target in targets or member.ticket in tickets:
                members[member.job_id] = member
        if not members:
            return None
        ordered = sorted(members.values(), key=lambda job: (job.submitted_at, job.job_id))
        # The record is read last, so that it includes each job that was seen with a mark.
        return replace(await self.group_without_jobs(owner, name), members=ordered)

    @override
    async def group_without_jobs(self, owner: str, name: str) -> JobGroup:
        own = group_index.record_entry(group_key(owner, name))
        old = group_index.history_of(owner, name)
        found = dict(await self.fields.find(self.partitions, [own, old], limit=1))
        stored = group_index.record_in(found.pop(own, None))
        return JobGroup((), stored, [group_index.record_in(found[min(found)])] if found else ())

    async def group_records(self) -> Mapping[tuple[str, str], GroupRecord]:
        """Return the stored records of all groups, by owner and name."""
        entries = await self.fields.find(self.partitions, [group_index.RECORD])
        return {group_index.group_of(entry): group_index.record_in(raw) for entry, raw in entries.items()}

    async def has_group_job(self, owner: str, name: str, besides: Set[str] = frozenset()) -> bool:
        """Return whether a group has a job other than `besides`, even one outside its working set."""
        for prefix in (group_index.by_group(owner, name), group_index.by_ticket_owner(owner)):
            members = (await self._members([prefix])).values()
            if any(member.group.name == name and member.job_id not in besides for member in members):
                return True
        return False

    async def _members(self, prefixes: Sequence[str]) -> dict[str, GroupMember]:
        entries = await self.fields.find(self.partitions, prefixes) if prefixes else {}
        return {member.job_id: member for member in map(group_index.member_in, entries.values())}

    @override
    async def open_jobs(self, owner: str, ends: Sequence[int] = ()) -> Sequence[str]:
        await self.reach(ends)
        return await self.find([job_index.open_of(owner)])

    @override
    async def queued_jobs(self, owner: str, ends: Sequence[int] = ()) -> Sequence[str]:
        await self.reach(ends)
        return await self.find([job_index.queued_of(owner)])

    @override
    async def queue_lengths(self) -> Mapping[str, int]:
        return Counter(map(job_index.owner_of, await self.fields.find(self.partitions, [job_index.QUEUED])))

    @override
    async def carrying_jobs(self) -> Sequence[JobState]:
        job_ids = []
        for job_id in await self.find([job_index.OPEN]):
            (header,) = await self._reading(job_id)([job_states.job_field(job_id)])
            if job_states.has_carried(header):
                job_ids.append(job_id)
        return await self.load(job_ids) if job_ids else ()

    @override
    async def account(self, first_job: str, ends: Sequence[int]) -> Ledger:
        await self.reach(ends)
        return account_ledger(await self.on_account(first_job))

    async def on_account(self, first_job: str) -> Sequence[JobState]:
        """Return a job and the later jobs, such as its retries, that share its spending ceiling."""
        return await self.load({first_job, *await self.find([job_index.by_account(first_job)])})

    @override
    async def pull_requests(
        self, workspaces: Iterable[str], ends: Sequence[int] = ()
    ) -> Mapping[str, PullRecord]:
        if not (prefixes := [*map(pull_index.by_pull_request, workspaces)]):
            return {}
        await self.reach(ends)
        jobs = map(pull_index.pull_job_in, (await self.fields.find(self.partitions, prefixes)).values())
        by_workspace: dict[str, list[PullJob]] = {}
        for job in sorted(jobs, key=lambda job: (job.submitted_at, job.job_id)):
            by_workspace.setdefault(job.workspace, []).append(job)
        return {workspace: PullRecord(own) for workspace, own in by_workspace.items()}

    @override
    async def open_pull_requests(self) -> Mapping[str, PullRecord]:
        entries = await self.fields.find(self.partitions, [pull_index.OPEN_PULL])
        return await self.pull_requests(set(map(pull_index.workspace_of, entries)))

    async def reach(self, ends: Sequence[int]) -> None:
        """Wait until the projection has reached these offsets of the partitions of `jobs`."""

        async def wait(partition: int, end: int) -> None:
            await self.fields.read(partition, (), lambda offset, _: offset >= end)

        await asyncio.gather(*(wait(partition, end) for partition, end in enumerate(ends) if end))

    @override
    async def waiting_groups(self) -> set[tuple[str, str]]:
        return set(map(group_index.group_of, await self.fields.find(self.partitions, [group_index.WAITING])))

    @override
    async def spec(self, job_id: str) -> JobSpec | None:
        (raw,) = await self._reading(job_id)([job_states.part_field(job_id, "spec")])
        return None if raw is None else from_msgpack(raw, type=JobSpec | None)

    @override
    async def working_agents(self, job_id: str) -> int:
        (header,) = await self._reading(job_id)([job_states.job_field(job_id)])
        return len(job_states.slots_in(header).working)

    @override
    async def unpaid_rounds(self, job_id: str) -> Mapping[str, int]:
        (header,) = await self._reading(job_id)([job_states.job_field(job_id)])
        return job_states.slots_in(header).unpaid_rounds

    @override
    async def imported(self, job_id: str) -> Imported | None:
        (raw,) = await self._reading(job_id)([job_states.part_field(job_id, "imported")])
        return None if raw is None else from_msgpack(raw, type=Imported | None)

    @override
    async def messages(self, job_id: str, task_id: str) -> Sequence[UserMessage]:
        (raw,) = await self._reading(job_id)([job_states.messages_field(job_id, task_id)])
        return () if raw is None else from_msgpack(raw, type=tuple[UserMessage, ...])

    @override
    async def notes(self, job_id: str) -> StepNotes:
        (raw,) = await self._reading(job_id)([job_states.part_field(job_id, "notes")])
        return StepNotes() if raw is None else from_msgpack(raw, type=StepNotes)

    @override
    async def ledger(self, job_id: str, after: int) -> Ledger:
        (raw,) = await self.fields.read(
            partition_of(job_id, self.partitions),
            [job_states.part_field(job_id, "ledger")],
            lambda offset, _: offset > after,
            f"offset {after} of jobs",
            key=job_id,
        )
        return Ledger() if raw is None else from_msgpack(raw, type=Ledger)

    def _reading(self, job_id: str) -> ReadFields:
        return partial(self.fields.read, partition_of(job_id, self.partitions), key=job_id)
