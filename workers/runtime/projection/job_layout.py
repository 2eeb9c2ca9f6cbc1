"""Lays out jobs as fields of a partition's hash in Redis.

    j:JOB           the header: the job's own fields, and the numbers of its tasks and units
    o:JOB PART      the spec, what the import, the planner and git have answered, and the other large parts
    k:JOB NUMBER    each task
    u:JOB NUMBER    each unit
    m:JOB TASK      a copy of the messages to a task, which its worker polls

So folding one record rewrites only a few small fields, however large the job is.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, cast

import msgspec

from codeconvoy.schemas.budget import Ledger
from codeconvoy.schemas.errors import TornState
from codeconvoy.schemas.job.state import JobState, TaskState, Unit, restored
from codeconvoy.schemas.job.state_parts.campaign_progress import Campaign
from codeconvoy.schemas.job.state_parts.features import AgentSlots
from codeconvoy.schemas.job.state_parts.planning import Planning
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.parts.step_notes import StepNotes
from codeconvoy.schemas.persistent_map import PersistentMap
from codeconvoy.schemas.results import Imported, Planned, Published
from codeconvoy.schemas.text import decoding
from codeconvoy.workers.runtime.store.reads import ReadFields

_HEADER = "j:"
_PART = "o:"
_TASK = "k:"
_UNIT = "u:"
_MESSAGES = "m:"
_PARTS: Mapping[str, type[msgspec.Struct]] = {
    "spec": JobSpec,
    "imported": Imported,
    "planned": Planned,
    "published": Published,
    "ledger": Ledger,
    "campaign": Campaign,
    "notes": StepNotes,
    "planning": Planning,
}
_APART = {*_PARTS, "tasks", "units", "deadlines"}
"""Fields of a job that have fields of their own in Redis, or follow from others."""
_OWN = [field for field in msgspec.structs.fields(JobState) if field.name not in _APART]
_Header = msgspec.defstruct(
    "_Header",
    [
        # With defaults, since a header that an earlier version has stored lacks the newer fields.
        *((field.name, field.type, field.default) for field in _OWN),
        ("task_count", int),
        ("unit_count", int),
    ],
    kw_only=True,
)

TASK_BYTES = 1_500
"""The approximate bytes that a task takes in memory (measured)."""
UNIT_BYTES = 300
"""The approximate bytes that a unit takes in memory (measured)."""

_pack = msgspec.msgpack.encode


def job_field(job_id: str) -> str:
    return _HEADER + job_id


class JobHeader(msgspec.Struct, frozen=True):
    """The part of the header that shows whether a job is open or recent."""

    facts: int
    status: JobStatus
    updated_at: int

    @property
    def is_open(self) -> bool:
        return self.facts > 0 and not self.status.ended


def header_in(raw: bytes) -> JobHeader:
    return decoding.from_msgpack(raw, type=JobHeader)


def has_carried(header: bytes | None) -> bool:
    """Return whether a job, given by its stored header, has begun to move earlier goals onto a new commit."""
    if header is None:
        return False
    decoded: Any = _HEADERS.decode(header)
    return bool(decoded.following.wave)


def slots_in(header: bytes | None) -> AgentSlots:
    if header is None:
        return AgentSlots()
    decoded: Any = _HEADERS.decode(header)
    return cast(AgentSlots, decoded.slots)


def part_field(job_id: str, name: str) -> str:
    return _field(_PART, job_id, name)


def messages_field(job_id: str, task_id: str) -> str:
    return _field(_MESSAGES, job_id, task_id)


def key_of(field: str) -> str:
    return field.partition(":")[2].partition("\x1f")[0]


def _field(stem: str, job_id: str, what: str | int) -> str:
    return f"{stem}{job_id}\x1f{what}"


def weight_of(job: JobState) -> int:
    """Estimate the bytes that a job takes in memory."""
    return TASK_BYTES * (1 + len(job.tasks)) + UNIT_BYTES * len(job.units)


# Writing ------------------------------------------------------------------------------------------


def dump(before: JobState | None, after: JobState) -> dict[str, bytes | None]:
    """Return the Redis fields to write when a job changes from `before` to `after`.

    For the same `after`, the fields hold the same bytes in every process.
    """
    was = before or JobState(job_id=after.job_id)
    job_id = after.job_id
    own = {field.name: getattr(after, field.name) for field in _OWN}
    header = _Header(**own, task_count=len(after.tasks), unit_count=len(after.units))
    changes: dict[str, bytes | None] = {job_field(job_id): _pack(header)}
    for name in _PARTS:
        part = getattr(after, name)
        if part is not getattr(was, name):
            changes[part_field(job_id, name)] = _pack(part)
    for state in _changed(after.tasks, before.tasks if before else None):
        changes[_field(_TASK, job_id, state.number)] = _pack(state)
        if messages := state.task.messages:
            changes[messages_field(job_id, state.task.task_id)] = _pack(messages)
    for unit in _changed(after.units, before.units if before else None):
        changes[_field(_UNIT, job_id, unit.number)] = _pack(unit)
    return changes


def _changed[S](after: PersistentMap[S], before: PersistentMap[S] | None) -> Iterator[S]:
    """Return the values that differ. Entries are never removed."""
    return (now for _, now in after.changed_since(before).values() if now is not None)


# Reading ------------------------------------------------------------------------------------------


async def load_all(job_ids: Sequence[str], read: ReadFields) -> Mapping[str, JobState]:
    return {job_id: await load(job_id, read) for job_id in job_ids}


async def load(job_id: str, read: ReadFields) -> JobState:
    """Read a job's fields through `read`, and return its state; an empty state if the job is not stored.

    Raises:
        TornState: some of the job's fields are missing.
    """
    (raw,) = await read([job_field(job_id)])
    while raw is not None:
        tasks, units = _counts(raw)
        names = [
            job_field(job_id),
            *(part_field(job_id, name) for name in _PARTS),
            *(_field(_TASK, job_id, number) for number in range(tasks)),
            *(_field(_UNIT, job_id, number) for number in range(units)),
        ]
        raw, *values = await read(names)
        if raw is not None and _counts(raw) == (tasks, units):
            return _job(job_id, raw, values, tasks)
        # There are more by now. Only a single read is atomic.
    return JobState(job_id=job_id)


def _counts(raw: bytes) -> tuple[int, int]:
    header: Any = _HEADERS.decode(raw)
    return header.task_count, header.unit_count


def _job(job_id: str, raw: bytes, values: Sequence[bytes | None], tasks: int) -> JobState:
    header = _HEADERS.decode(raw)
    parts: dict[str, Any] = {
        name: decoding.from_msgpack(value, type=kind | None)
        for (name, kind), value in zip(_PARTS.items(), values, strict=False)
        if value is not None
    }
    rest = [value for value in values[len(_PARTS) :] if value is not None]
    if len(rest) < len(values) - len(_PARTS):
        raise TornState(f"the stored state of job {job_id!r} is incomplete")
    job = JobState(**{field.name: getattr(header, field.name) for field in _OWN}, **parts)
    return restored(job, map(_TASKS.decode, rest[:tasks]), map(_UNITS.decode, rest[tasks:]))


_HEADERS = msgspec.msgpack.Decoder(decoding.analysed(_Header))
_TASKS = msgspec.msgpack.Decoder(decoding.analysed(TaskState))
_UNITS = msgspec.msgpack.Decoder(decoding.analysed(Unit))
