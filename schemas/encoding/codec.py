"""Encodes and decodes records as Avro, with the `.avsc` files of this package.

There are two framings. The default is Avro's single-object encoding: C3 01, the schema's CRC-64-AVRO
fingerprint (8 bytes, little-endian), the body. If a schema registry is configured, Confluent's wire format is
written (00, the schema's id in 4 bytes, big-endian, the body), and both are read. Dead letters always use
single-object encoding, because they travel in a header.

Bytes are decoded only with the current schemas and the released ones, because a recursive schema from outside
could crash the decoder. Each released schema is stored once, in Avro's canonical form, as
`released/FINGERPRINT.avsc`. `make schemas` records a release.
"""

import json
import struct
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from functools import cache, lru_cache
from importlib import resources
from importlib.resources.abc import Traversable
from io import BytesIO
from typing import Any, Protocol, Self

import fastavro
import msgspec
from fastavro.schema import fingerprint, to_parsing_canonical_form

from codeconvoy.schemas.dead_letters import DeadLetter
from codeconvoy.schemas.encoding.record_rules import problem
from codeconvoy.schemas.errors import Flaw, TooLarge, Undecodable, Unencodable
from codeconvoy.schemas.events import Event
from codeconvoy.schemas.job_facts import JobFact
from codeconvoy.schemas.proposals import ProposalRecord, StoredResult
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.text import decoding
from codeconvoy.schemas.topics import MAX_LARGE_RECORD_BYTES, MAX_RECORD_BYTES, Topics

Record = ProposalRecord | StoredResult | Event | JobFact | Task | DeadLetter

FILES: Mapping[type[Record], str] = {
    ProposalRecord: "proposal.avsc",
    StoredResult: "stored_result.avsc",
    Event: "event.avsc",
    JobFact: "job_fact.avsc",
    Task: "task.avsc",
    DeadLetter: "dead_letter.avsc",
}
MAX_BYTES: Mapping[type, int] = {
    ProposalRecord: MAX_LARGE_RECORD_BYTES,
    StoredResult: MAX_LARGE_RECORD_BYTES,
    Event: MAX_RECORD_BYTES,
    JobFact: MAX_RECORD_BYTES,
    Task: MAX_RECORD_BYTES,
    DeadLetter: MAX_RECORD_BYTES,
}
"""The size limit of an encoded record of each kind."""
_UNIONS: Mapping[type[Record], tuple[str, ...]] = {
    ProposalRecord: ("payload", "result"),
    StoredResult: ("proposal.payload", "result"),
    Event: ("payload",),
    JobFact: ("payload", "result", "action"),
    Task: ("work",),
    DeadLetter: (),
}
"""The fields of each kind of record that hold unions of records, from the outermost to the innermost."""

_KINDS = {f"codeconvoy.{kind.__name__}": kind for kind in FILES}
"""Each kind of record, by the name of its schema."""
_RELEASED = resources.files("codeconvoy.schemas").joinpath("released")
RELEASES = "releases.jsonl"
"""The file that lists the fingerprints of each release on one line, oldest first."""

_TAG = "-type"
"""The field in which a struct names its branch of a union."""

_SINGLE_OBJECT = b"\xc3\x01"
_CONFLUENT = b"\x00"
_MALFORMED = (ValueError, TypeError, AttributeError, LookupError, OverflowError, struct.error)
"""The errors that fastavro and msgspec raise for values of the wrong type."""

Schema = dict[str, Any]


class Registry(Protocol):
    """The operations of a schema registry that the codec needs."""

    def register(self, subject: str, schema: str) -> int:
        """Register a schema under a subject unless it exists there, and return its id.

        Raises:
            Unavailable: the registry can't be reached, or refuses.
        """
        ...

    def schema(self, schema_id: int) -> str | None:
        """Return the schema with this id, or None if there is none.

        Raises:
            Unavailable: the registry can't be reached.
        """
        ...


@dataclass(frozen=True, slots=True)
class _WriterSchema:
    """A schema that bytes may have been written with."""

    kind: type[Record]
    text: str
    reader_text: str | None = None
    """The current schema of the kind, if this one is older."""


@dataclass(frozen=True, slots=True)
class SchemaSet:
    """The schemas of this version: the current ones, and every one that was ever released."""

    current: Mapping[type[Record], str]
    released: Traversable = _RELEASED

    @classmethod
    @cache
    def of_package(cls) -> Self:
        """Load the `.avsc` files that this package ships."""
        folder = resources.files("codeconvoy.schemas")
        current = {kind: folder.joinpath(name).read_text("utf-8") for kind, name in FILES.items()}
        return cls(current)


def schemas_version() -> int:
    """Return the number of the newest released schemas, which are the current ones."""
    return len(_RELEASED.joinpath(RELEASES).read_text("utf-8").splitlines())


class _KnownSchemas:
    """Finds a current or a released Avro schema by its fingerprint.

    Many `convoy` commands decode no record, and most decode only current ones. So a schema is read when it is
    first needed.
    """

    def __init__(self, schemas: SchemaSet) -> None:
        self._schemas = schemas
        self._found: dict[bytes, _WriterSchema] = {}

    def get(self, mark: bytes) -> _WriterSchema | None:
        if mark not in self._found and (schema := self._find(mark)):
            self._found[mark] = schema
        return self._found.get(mark)

    def _find(self, mark: bytes) -> _WriterSchema | None:
        for kind, text in self._schemas.current.items():
            if _fingerprint(text) == mark:
                return _WriterSchema(kind, text)
        file = self._schemas.released.joinpath(f"{mark.hex()}.avsc")
        if not file.is_file():
            return None
        text = file.read_text("utf-8")
        kind = _KINDS[json.loads(text)["name"]]
        return _WriterSchema(kind, text, self._schemas.current[kind])


@dataclass(frozen=True, slots=True)
class Codec:
    """Encodes and decodes every record. Call `Codec.create` once in each process."""

    _current: Mapping[type[Record], _WriterSchema]
    _markers: dict[type[Record], bytes]
    """The single-object header of each kind that has been encoded so far: marker and fingerprint."""
    _writers: _KnownSchemas
    _registry: Registry | None = None
    _ids: Mapping[tuple[type[Record], str], int] = field(default_factory=dict)
    """The registry's ids of the current schemas, by kind and (for tasks) role."""
    _by_id: dict[int, _WriterSchema] = field(default_factory=dict)
    """The schemas of the registry ids that have been seen so far."""

    @classmethod
    def create(
        cls,
        registry: Registry | None = None,
        topics: Topics | None = None,
        roles: Iterable[str] = (),
        schemas: SchemaSet | None = None,
    ) -> Self:
        """Create a codec. With a registry, register the schemas now and use Confluent's framing.

        Args:
            registry: where to register, under the subjects `<topic>-value`.
            topics: names the topics (default: the default prefix).
            roles: the roles whose task topics are registered.
            schemas: other schemas than the package's, for tests of compatibility.

        Raises:
            Unavailable: the registry can't be used.
        """
        texts = schemas or SchemaSet.of_package()
        current = {kind: _WriterSchema(kind, text) for kind, text in texts.current.items()}
        ids = {} if registry is None else _register(registry, topics or Topics(), roles, texts.current)
        by_id = {id_: current[kind] for (kind, _), id_ in ids.items()}
        return cls(current, {}, _KnownSchemas(texts), registry, ids, by_id)

    def encode(self, record: Record) -> bytes:
        """Return the record's bytes, with their header.

        Raises:
            TooLarge: they would be over the cap of this kind.
            Unencodable: `decode` would refuse them.
        """
        writer = self._current[type(record)]
        value = self._header(record) + _write_body(record, writer)
        if violation := problem(record):
            raise Unencodable(violation)
        if len(value) > (cap := MAX_BYTES[writer.kind]):
            raise TooLarge(f"{writer.kind.__name__} of {len(value)} bytes, over the cap of {cap}")
        return value

    def decode[R: Record](self, value: bytes, kind: type[R]) -> R:
        """Decode exactly one record from the bytes.

        Raises:
            Undecodable: the bytes are not one complete, valid record of this kind.
            Unavailable: the registry was asked about an id and can't be reached.
        """
        if len(value) > (cap := MAX_BYTES[kind]):
            raise Undecodable(Flaw.OVERSIZE, f"{len(value)} bytes, over the cap of {cap}")
        writer, start = self._read_header(value)
        if writer.kind is not kind:
            raise Undecodable(
                Flaw.WRONG_TYPES, f"it holds a {writer.kind.__name__}, where a {kind.__name__} belongs"
            )
        record = _read_body(value, start, writer, kind)
        if violation := problem(record):
            raise Undecodable(Flaw.WRONG_TYPES, violation)
        return record

    def _header(self, record: Record) -> bytes:
        """Return the record's header. Tasks of an unregistered role use single-object encoding."""
        kind = type(record)
        role = record.role if isinstance(record, Task) else ""
        id_ = self._ids.get((kind, role)) if self._ids else None
        if id_ is None:
            if kind not in self._markers:
                self._markers[kind] = _SINGLE_OBJECT + _fingerprint(self._current[kind].text)
            return self._markers[kind]
        return _CONFLUENT + id_.to_bytes(4, "big")

    def _read_header(self, value: bytes) -> tuple[_WriterSchema, int]:
        if value.startswith(_SINGLE_OBJECT):
            mark = value[2:10]
            start = 10
            if len(value) < start:
                raise Undecodable(Flaw.TRUNCATED, "it ends within the fingerprint")
            writer = self._writers.get(mark)
            if writer is None:
                raise Undecodable(Flaw.UNKNOWN_SCHEMA, f"no schema has the fingerprint {mark.hex()}")
            return writer, start
        if self._registry is not None and value.startswith(_CONFLUENT):
            if len(value) < 5:
                raise Undecodable(Flaw.TRUNCATED, "it ends within the schema id")
            return self._by_schema_id(self._registry, int.from_bytes(value[1:5], "big")), 5
        if value == _SINGLE_OBJECT[:1]:
            raise Undecodable(Flaw.TRUNCATED, "it ends within the marker")
        raise Undecodable(Flaw.NO_MARKER, f"it begins with {value[:2].hex() or 'nothing'}")

    def _by_schema_id(self, registry: Registry, id_: int) -> _WriterSchema:
        writer = self._by_id.get(id_)
        if writer is None:
            text = registry.schema(id_)
            writer = self._writers.get(_fingerprint(text)) if text else None
            if writer is None:
                raise Undecodable(Flaw.UNKNOWN_SCHEMA, f"this version does not know the schema of id {id_}")
            self._by_id[id_] = writer
        return writer


def _write_body(record: Record, writer: _WriterSchema) -> bytes:
    """Encode a record without its header.

    Raises:
        Unencodable: a value does not have the type of its field.
    """
    body = BytesIO()
    try:
        plain = msgspec.to_builtins(record, builtin_types=(bytes,))
        _untag(plain, _UNIONS[writer.kind])
        fastavro.schemaless_writer(body, _parse_schema(writer.text), plain)
    except _MALFORMED as error:
        raise Unencodable(f"{writer.kind.__name__}: {error}") from error
    return body.getvalue()


def _read_body[R: Record](value: bytes, start: int, writer: _WriterSchema, kind: type[R]) -> R:
    plain = _read_builtins(value, start, writer)
    _tag(plain, _UNIONS[writer.kind])
    try:
        return decoding.convert(plain, kind)
    except msgspec.ValidationError as error:
        raise Undecodable(Flaw.WRONG_TYPES, str(error)) from error


def _read_builtins(value: bytes, start: int, writer: _WriterSchema) -> dict[str, Any]:
    """Decode a body into dicts and lists. A union of records becomes a pair of name and fields."""
    source = BytesIO(value)
    source.seek(start)
    try:
        reader_schema = _parse_schema(writer.reader_text) if writer.reader_text else None
        plain = fastavro.schemaless_reader(
            source,
            _parse_schema(writer.text),
            reader_schema,
            return_record_name=True,
            return_record_name_override=True,
        )
    except (EOFError, *_MALFORMED) as error:
        # Within a number fastavro raises IndexError at the end, as for a branch that does not exist.
        ended = isinstance(error, EOFError | IndexError) and source.tell() == len(value)
        flaw = Flaw.TRUNCATED if ended else Flaw.WRONG_TYPES
        raise Undecodable(flaw, f"{writer.kind.__name__}: {error or 'it ends too early'}") from error
    if source.tell() != len(value):
        raise Undecodable(Flaw.TRAILING_BYTES, f"{len(value) - source.tell()} bytes follow the record")
    assert isinstance(plain, dict)  # every schema of ours is a record
    return plain


def _tag(plain: dict[str, Any], fields: tuple[str, ...]) -> None:
    """Turn fastavro's (name, fields) into the tagged dicts that msgspec reads."""
    for name in fields:
        plain, name = _parent(plain, name)
        branch = plain.get(name)
        if not isinstance(branch, tuple):
            continue
        tag, inner = branch
        inner[_TAG] = tag
        plain[name] = inner
        plain = inner


def _untag(plain: dict[str, Any], fields: tuple[str, ...]) -> None:
    """Turn tagged dicts into (name, fields), so that fastavro need not try every branch of a union."""
    for name in fields:
        plain, name = _parent(plain, name)
        inner = plain.get(name)
        if not isinstance(inner, dict):
            continue
        plain[name] = (inner.pop(_TAG), inner)
        plain = inner


def _parent(plain: dict[str, Any], name: str) -> tuple[dict[str, Any], str]:
    """Resolve a dotted name: return the record that holds the field, and the field's own name."""
    *records, name = name.split(".")
    for record in records:
        plain = plain[record]
    return plain, name


@cache
def _parse_schema(text: str) -> Schema:
    parsed = fastavro.parse_schema(json.loads(text))
    assert isinstance(parsed, dict)
    return parsed


@lru_cache(maxsize=1_000)
def _fingerprint(text: str) -> bytes:
    """Return the CRC-64-AVRO of the schema's canonical form, little-endian."""
    return bytes.fromhex(fingerprint(to_parsing_canonical_form(json.loads(text)), "CRC-64-AVRO"))


def _register(
    registry: Registry, topics: Topics, roles: Iterable[str], texts: Mapping[type[Record], str]
) -> dict[tuple[type[Record], str], int]:
    """Register the schema of each topic's values. Return the ids, by kind and (for tasks) role."""
    topic_names: dict[tuple[type[Record], str], str] = {
        (ProposalRecord, ""): topics.proposals,
        (StoredResult, ""): topics.results,
        (Event, ""): topics.events,
        (JobFact, ""): topics.jobs,
    }
    topic_names |= {(Task, role): topics.tasks(role) for role in roles}
    return {
        place: registry.register(f"{topic}-value", texts[place[0]]) for place, topic in topic_names.items()
    }
