"""Splits a coding agent's draft (its edits and conversation) into records of `results`, and joins them again.

A draft takes several records if it is too large for one. A checkpoint may be stored as a delta, which copies
the unchanged files and the earlier conversation from the draft before it.
"""

from collections.abc import Iterator, Sequence
from itertools import groupby

import msgspec

from codeconvoy.schemas import ids
from codeconvoy.schemas.proposals import DraftPart, Proposed, StoredResult, Void
from codeconvoy.schemas.text import decoding

PART_BYTES = 4_000_000
BLOCK_BYTES = 65_536
"""Contents are compared in blocks of this size."""
MIN_COPY_BYTES = 32

_Delta = list[bytes | tuple[int, int]]
"""New bytes, and the start and end of bytes to copy from the packed base."""


def split_draft(draft: StoredResult, base: StoredResult | None = None) -> Iterator[StoredResult]:
    """Yield the records that hold a draft, or its delta from `base`, in the order of writing."""
    packed = msgspec.msgpack.encode(draft)
    digest = ids.sha256(packed)
    base_digest = ""
    if base is not None:
        packed_base = msgspec.msgpack.encode(base)
        base_digest = ids.sha256(packed_base)
        packed = msgspec.msgpack.encode(_delta(packed, packed_base, _blocks(base)))
    starts = range(0, len(packed), PART_BYTES)
    header = msgspec.structs.replace(draft.proposal, payload=Void(reason="a part of a draft"))
    for number, start in enumerate(starts):
        content = packed[start : start + PART_BYTES]
        part = DraftPart(sha256=digest, number=number, count=len(starts), content=content, base=base_digest)
        yield StoredResult(proposal=header, is_draft=True, part=part, began_at=draft.began_at)


def join_draft(records: Sequence[StoredResult]) -> StoredResult | None:
    """Return the draft that these records hold, with all deltas applied; None if it has expired.

    A delta from another base is skipped: a worker that has lost the task may still have written it.
    """
    if records and records[0].part is None:
        return records[0]
    packed = b""
    digest = ""
    parts = [record.part for record in records if record.part is not None]
    for (result, base), group in groupby(parts, lambda part: (part.sha256, part.base)):
        if base == digest:
            content = b"".join(part.content for part in group)
            content = _apply(decoding.from_msgpack(content, type=_Delta), packed) if base else content
            if ids.sha256(content) == result:
                packed = content
                digest = result
    if packed:
        return decoding.from_msgpack(packed, type=StoredResult)
    return None


def _blocks(draft: StoredResult) -> Iterator[bytes]:
    """Yield the bulk of a draft, in the order in which it is packed."""
    payload = draft.proposal.payload
    session = draft.session
    contents = [edit.content or b"" for edit in payload.edits] if isinstance(payload, Proposed) else []
    if session is not None:
        contents += (session.content, *(file.content for file in session.known))
    contents += (draft.objection.encode(), *(file.patch for file in draft.left_out))
    for content in contents:
        yield from (content[start : start + BLOCK_BYTES] for start in range(0, len(content), BLOCK_BYTES))


def _delta(packed: bytes, base: bytes, blocks: Iterator[bytes]) -> _Delta:
    copies = list[tuple[int, int, int]]()
    source = 0
    target = 0
    for block in blocks:
        if len(block) >= MIN_COPY_BYTES:
            origin = base.index(block, source)
            source = origin + len(block)
            # The search wraps around, since a changed file's old block may have matched far ahead.
            if (start := packed.find(block, target)) >= 0 or (start := packed.find(block)) >= 0:
                copies.append((start, origin, len(block)))
                target = start + len(block)
    delta = _Delta()
    done = 0
    for start, origin, length in sorted(copies):
        if start >= done:
            delta += (packed[done:start], (origin, origin + length))
            done = start + length
    return [*delta, packed[done:]]


def _apply(delta: _Delta, base: bytes) -> bytes:
    pieces = (step if isinstance(step, bytes) else base[step[0] : step[1]] for step in delta)
    return b"".join(pieces)
