"""Lays out a workspace as fields of its partition's hash in Redis.

    w:WORKSPACE             the head: where it began, the number of its last change, and its gate
    f:WORKSPACE:PATH        what a path holds
    n:WORKSPACE:NAME        the spellings of a name (see `path_names`)
    r:WORKSPACE:TASK        the latest round of a task
    e:WORKSPACE:JOB         how far the end of a job has come
    forgotten:WORKSPACE     the ends of the logs when all of these were last erased, until that mark expires

So the cost of a record depends on the fields that it reads, not on the size of the workspace or its log.
A missing field is cached as a default value, which is never written.
"""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple, override

import msgspec

from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.parts.applied import NOTHING_APPLIED, AppliedChanges
from codeconvoy.schemas.parts.choices import NO_CHOICES, Choices
from codeconvoy.schemas.proposals import ProposalRecord
from codeconvoy.schemas.results import Published
from codeconvoy.schemas.text import decoding
from codeconvoy.schemas.workspace.base_tree import BaseTree, spellings_of
from codeconvoy.schemas.workspace.landing import RequiredKeys, required_keys
from codeconvoy.schemas.workspace.path_names import Spelling
from codeconvoy.schemas.workspace.state import (
    NEW_GATE,
    NO_FILE,
    NO_ROUND,
    OPEN,
    Base,
    Claim,
    File,
    GateState,
    JobEnd,
    Round,
    Workspace,
)
from codeconvoy.workers.runtime.bus.forgotten import Ends, MarkedKeys
from codeconvoy.workers.runtime.bus.protocol import TopicPartition
from codeconvoy.workers.runtime.bus.records import ReadAhead
from codeconvoy.workers.runtime.engine.archive import ArchivingFold
from codeconvoy.workers.runtime.engine.fold_consumer import Wanted
from codeconvoy.workers.runtime.store.reads import ReadFields

_HEAD = "w:"
FORGOTTEN = "forgotten:"
MAX_QUIET_OFFSETS = 1_000
"""The number of offsets after a workspace's last record for which its rounds keep it in Redis.

Rounds are deleted when their job ends, unless the job has moved to another workspace.
"""
PART_BYTES = 500
"""The approximate bytes that a path, name, round or job takes in memory."""


class _Part(NamedTuple):
    """Describes how one mapping of a workspace (files, names, rounds or jobs) is stored in Redis fields."""

    name: str
    """The field of `Workspace` and of `RequiredKeys`."""
    prefix: str
    kind: Any
    absent: Any
    """The value of a key that is not stored."""


_PARTS = (
    _Part("files", "f:", File, NO_FILE),
    _Part("names", "n:", tuple[Spelling, ...], ()),
    _Part("rounds", "r:", Round, NO_ROUND),
    _Part("jobs", "e:", JobEnd, OPEN),
)


class Head(msgspec.Struct, frozen=True, array_like=True):
    """A workspace's state without its files, names, rounds and jobs. It is stored in one Redis field."""

    base: Base | None = None
    changes: int = 0
    published: Published | None = None
    gate: GateState = NEW_GATE
    applied: AppliedChanges = NOTHING_APPLIED
    choices: Choices = NO_CHOICES
    claims: tuple[Claim, ...] = ()

    @classmethod
    def of(cls, workspace: Workspace) -> Head:
        return cls(*(getattr(workspace, name) for name in cls.__struct_fields__))


class WorkspaceFold[S](ArchivingFold[S]):
    """Base class of the consumers of `proposals`, which all store a workspace in the same Redis fields."""

    @override
    def key_of(self, field: str) -> str | None:
        if field[1] == ":":
            return field[2:].partition(":")[0]
        return None

    @override
    def shows_open_work(self, field: str, value: bytes, age: int) -> bool:
        if not field.startswith("r:"):
            return False
        known = round_in(value)
        if known.job_id or known.answer is None:
            return age < MAX_QUIET_OFFSETS
        return is_conflict(known.answer)  # it waits for a person, and is found by a scan


def is_conflict(answer: Answer) -> bool:
    return answer.kind is AnswerKind.SENT_BACK and not answer.check_output


def head_field(workspace: str) -> str:
    return _HEAD + workspace


def forgotten_field(workspace: str) -> str:
    return FORGOTTEN + workspace


def dump_forgotten(workspace: str, ends: Ends) -> dict[str, bytes]:
    return {forgotten_field(workspace): _pack(ends)}


def dump_marks(hidden: MarkedKeys, proposals: TopicPartition, partitions: int) -> dict[str, bytes]:
    fields: dict[str, bytes] = {}
    for workspace in hidden.keys_in(proposals, partitions):
        fields |= dump_forgotten(workspace, hidden.ends_of(proposals.topic, workspace))
    return fields


def ends_in(raw: bytes | None) -> Ends:
    if raw is None:
        return {}
    return decoding.from_msgpack(raw, type=dict[str, dict[int, int]])


def file_field(workspace: str, path: str) -> str:
    return f"f:{workspace}:{path}"


def name_field(workspace: str, key: str) -> str:
    return f"n:{workspace}:{key}"


def value_in_tree(tree: BaseTree, field: str) -> bytes | None:
    """Return the value of a file's or a name's Redis field according to the base tree; None if it has none.

    A workspace that shares another's list of files stores no fields for the paths that no proposal has
    touched.
    """
    kind, _, key = field.split(":", 2)
    if kind == "n":
        return _pack(spellings_of(tree.name(key)))
    if kind == "f" and (entry := tree.entry(key)) is not None:
        return _pack(File(entry=entry, change=0))
    return None


def round_field(workspace: str, task_id: str) -> str:
    return f"r:{workspace}:{task_id}"


def job_field(workspace: str, job_id: str) -> str:
    return f"e:{workspace}:{job_id}"


def head_in(raw: bytes | None) -> Head:
    if raw is not None:
        return _HEADS.decode(raw)
    return Head()


def file_in(raw: bytes | None) -> File:
    if raw is not None:
        return _FILES.decode(raw)
    return NO_FILE


def round_in(raw: bytes | None) -> Round:
    if raw is not None:
        return _ROUNDS.decode(raw)
    return NO_ROUND


def job_in(raw: bytes | None) -> JobEnd:
    if raw is not None:
        return _JOBS.decode(raw)
    return OPEN


def weight_of(workspace: Workspace) -> int:
    """Estimate the bytes that a workspace's loaded parts take in memory."""
    return PART_BYTES * (1 + sum(len(getattr(workspace, part.name)) for part in _PARTS))


def dump(before: Workspace | None, after: Workspace) -> dict[str, bytes | None]:
    """Return the Redis fields to write when a workspace changes from `before` to `after`; None deletes."""
    changes: dict[str, bytes | None] = {}
    for part in _PARTS:
        was = getattr(before, part.name) if before is not None else None
        for key, (old, now) in getattr(after, part.name).changed_since(was).items():
            is_absent = now is None or now == part.absent
            if not is_absent:
                changes[f"{part.prefix}{after.name}:{key}"] = _pack(now)
            elif old is not None and old != part.absent:
                changes[f"{part.prefix}{after.name}:{key}"] = None
    head = Head.of(after)
    if before is None or head != Head.of(before):
        changes[head_field(after.name)] = _pack(head)
    return changes


async def load_for(
    proposals: ReadAhead[ProposalRecord], wanted: Mapping[str, Wanted[Workspace]], read: ReadFields
) -> Mapping[str, Workspace]:
    """Load from Redis the parts of workspaces that their next records on `proposals` need.

    This implements `FoldConsumer.load`. Workspaces that lack nothing are left out of the result.
    """
    asked = {
        name: (request.state, [*map(required_keys, proposals.peek(request.records))])
        for name, request in wanted.items()
    }
    return await load(asked, read)


async def load(
    wanted: Mapping[str, tuple[Workspace | None, Sequence[RequiredKeys]]], read: ReadFields
) -> Mapping[str, Workspace]:
    """Load from Redis the files, names, rounds and jobs that some workspaces of one partition lack in memory.

    Args:
        wanted: by name, the workspace as far as it is in memory, and the keys that each record needs.

    Returns:
        The workspaces with their missing parts. Those that lacked nothing are left out.
    """
    fields: list[str] = []
    lacking: dict[str, list[list[str]]] = {}
    for name, (known, asked) in wanted.items():
        missing = [_missing(part, known, asked) for part in _PARTS]
        if known is None or any(missing):
            lacking[name] = missing
            fields.append(head_field(name))
            fields += [
                f"{part.prefix}{name}:{key}"
                for part, keys in zip(_PARTS, missing, strict=True)
                for key in keys
            ]
    if not fields:
        return {}
    values = iter(await read(fields))
    loaded: dict[str, Workspace] = {}
    for name, missing in lacking.items():
        head = head_in(next(values))
        known = wanted[name][0] or Workspace(name=name, **msgspec.structs.asdict(head))
        parts: dict[str, Any] = {}
        for part, decoder, keys in zip(_PARTS, _DECODERS, missing, strict=True):
            additions = {
                key: part.absent if (raw := next(values)) is None else decoder.decode(raw) for key in keys
            }
            parts[part.name] = getattr(known, part.name).updated(additions)
        loaded[name] = msgspec.structs.replace(known, **parts)
    return loaded


def _missing(part: _Part, known: Workspace | None, needs: Sequence[RequiredKeys]) -> list[str]:
    there = getattr(known, part.name) if known is not None else {}
    return sorted({key for need in needs for key in getattr(need, part.name) if key not in there})


_pack = msgspec.msgpack.encode
_HEADS = msgspec.msgpack.Decoder(decoding.analysed(Head))
_FILES = msgspec.msgpack.Decoder(decoding.analysed(File))
_ROUNDS = msgspec.msgpack.Decoder(decoding.analysed(Round))
_JOBS = msgspec.msgpack.Decoder(decoding.analysed(JobEnd))
_DECODERS = tuple(msgspec.msgpack.Decoder(decoding.analysed(part.kind)) for part in _PARTS)
