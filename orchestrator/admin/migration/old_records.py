"""The records of format 0, with the fields that a migration needs.

`old_schemas.jsonl` holds each schema of events and job facts that f9bd88a read, in Avro's canonical form.
"""

import json
from importlib import resources
from io import BytesIO
from typing import Any

import fastavro
import msgspec
from fastavro.schema import fingerprint, to_parsing_canonical_form

from codeconvoy.schemas.encoding.codec import Registry
from codeconvoy.schemas.events import Usage
from codeconvoy.schemas.text import decoding


class OldHunk(msgspec.Struct):
    """One hunk of a patch in format 0: `removed` lines, from line `start` on, are replaced with `lines`."""

    start: int
    removed: int
    lines: bytes


class OldPatch(msgspec.Struct):
    """An edit in format 0, as hunks against its first parent version or as the whole new content.

    Without a `result_sha256`, the edit deleted the file.
    """

    result_sha256: str | None
    hunks: tuple[OldHunk, ...] = ()
    content: bytes | None = None
    executable: bool = False


class OldPayload(msgspec.Struct):
    """The payload of any event in format 0. It has the fields of all event types, each with a default."""

    patch: OldPatch | None = None
    summary: str = ""
    reason: str = ""
    commit: str = ""
    conflict_id: str = ""
    strategy: str = ""
    heads: tuple[str, ...] = ()
    losers: tuple[str, ...] = ()
    task_id: str = ""
    round: int = 0
    version: str = ""
    approved: bool = False
    lens: str = ""
    comments: tuple[str, ...] = ()
    outcome: str = ""
    output_tail: str = ""


class OldEvent(msgspec.Struct):
    """A record of the old `events` topic."""

    event_id: str
    event_type: str
    workspace: str
    file_path: str
    job_id: str
    task_id: str
    round: int
    agent_id: str
    role: str
    timestamp: int
    payload: OldPayload
    parent_event_ids: tuple[str, ...] = ()
    reads: tuple[dict[str, str], ...] = ()
    consistency: str = "eventual"
    usage: Usage | None = None


class OldFact(msgspec.Struct):
    """A record of the old `jobs` topic. The type of a payload or result is under its key `-type`."""

    fact_id: str
    job_id: str
    timestamp: int
    payload: dict[str, Any]


class OldCodec:
    """Decodes format 0, in single-object framing and in that of a schema registry."""

    def __init__(self, registry: Registry | None) -> None:
        self._registry = registry
        self.has_registry = registry is not None
        texts = resources.files(__package__).joinpath("old_schemas.jsonl").read_text().splitlines()
        self._schemas: dict[bytes, Any] = {
            _header(text): fastavro.parse_schema(json.loads(text)) for text in texts
        }

    def decode[R: (OldEvent, OldFact)](self, value: bytes, kind: type[R]) -> R | None:
        """Return the record, or None if the bytes are not such a record of format 0."""
        source = BytesIO(value)
        header = source.read(5 if value[:1] == b"\0" else 10)
        if self._registry is not None and value[:1] == b"\0" and header not in self._schemas:
            text = self._registry.schema(int.from_bytes(header))
            self._schemas[header] = self._schemas.get(_header(text)) if text else None
        if (schema := self._schemas.get(header)) is None:
            return None
        try:
            plain = fastavro.schemaless_reader(
                source, schema, None, return_record_name=True, return_record_name_override=True
            )
            return decoding.convert(_tagged(plain), kind)
        except EOFError, ValueError, LookupError, OverflowError:
            return None


def _header(schema: str) -> bytes:
    canonical = to_parsing_canonical_form(json.loads(schema))
    return b"\xc3\x01" + bytes.fromhex(fingerprint(canonical, "CRC-64-AVRO"))


def _tagged(value: Any) -> Any:
    """Turn fastavro's pairs of name and fields into the tagged objects that msgspec reads."""
    if isinstance(value, tuple):
        value = {"-type": value[0], **value[1]}
    if isinstance(value, dict):
        return {name: _tagged(inner) for name, inner in value.items()}
    return value
