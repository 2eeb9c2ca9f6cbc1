"""Splits a draft that is too large for one record of `results`, and joins its parts again."""

from collections.abc import Iterator, Sequence

import msgspec

from codeconvoy.schemas import decoding, ids
from codeconvoy.schemas.proposals import DraftPart, StoredResult, Void

PART_BYTES = 4_000_000


def split_draft(draft: StoredResult) -> Iterator[StoredResult]:
    """Yield the records that together hold a draft, in the order in which they must be written."""
    packed = msgspec.msgpack.encode(draft)
    digest, starts = ids.sha256(packed), range(0, len(packed), PART_BYTES)
    header = msgspec.structs.replace(draft.proposal, payload=Void(reason="a part of a draft"))
    for number, start in enumerate(starts):
        content = packed[start : start + PART_BYTES]
        part = DraftPart(sha256=digest, number=number, count=len(starts), content=content)
        yield StoredResult(proposal=header, is_draft=True, part=part)


def join_draft(records: Sequence[StoredResult]) -> StoredResult | None:
    """Return the draft that these records hold; None if some of them have expired."""
    parts = [record.part for record in records if record.part is not None]
    if not parts:
        return records[0] if records else None
    packed = b"".join(part.content for part in parts)
    if ids.sha256(packed) != parts[0].sha256:
        return None
    return decoding.from_msgpack(packed, type=StoredResult)
