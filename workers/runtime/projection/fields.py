"""The projection's fields in Redis, besides those of the workspaces (see `workspace_layout`).

    c:WORKSPACE:NUMBER          a change
    v:WORKSPACE:NUMBER:PATH     what a path has held before, from 0 on
    p:WORKSPACE:DIGEST          when the fleet last changed a path; without a digest, any path
    t:TASK                      where a task's latest results and draft are on `results`

The first two are written once, so that a landing costs the same after a thousand changes as after ten.
"""

import msgspec

from codeconvoy.schemas import ids
from codeconvoy.schemas.text import decoding
from codeconvoy.workers.runtime.projection.protocol import Change

CHANGE = "c:"
CHANGED_AT = "p:"
_DIGEST_CHARS = 12


class Stored(msgspec.Struct, frozen=True, array_like=True):
    """The offsets on the `results` topic of a task's latest results and of its latest draft.

    The results are those of the latest round that has any. The draft may be of another round.
    """

    round: int = 0
    offsets: tuple[int, ...] = ()
    """The offsets on `results`, in order."""
    draft_round: int = 0
    draft: tuple[int, ...] = ()
    """The offset of the draft, or those of all its parts and deltas."""
    incomplete: str = ""
    """The hash of a newer draft of which parts are missing."""
    parts: tuple[int, ...] = ()
    """The offsets of its parts so far."""
    began_at: int = 0
    """`StoredResult.began_at` of the draft."""


def change_field(workspace: str, number: int) -> str:
    return f"{CHANGE}{workspace}:{number}"


def version_field(workspace: str, path: str, number: int) -> str:
    return f"v:{workspace}:{number}:{path}"


def changed_at_field(workspace: str, path: str) -> str:
    digest = ids.sha256(ascii(path).encode())[:_DIGEST_CHARS] if path else ""
    return f"{CHANGED_AT}{workspace}:{digest}"


def results_field(task_id: str) -> str:
    return f"t:{task_id}"


def change_in(raw: bytes) -> Change:
    return _CHANGES.decode(raw)


def results_in(raw: bytes | None) -> Stored:
    if raw is not None:
        return _STORED.decode(raw)
    return Stored()


_CHANGES = msgspec.msgpack.Decoder(decoding.analysed(Change))
_STORED = msgspec.msgpack.Decoder(decoding.analysed(Stored))
