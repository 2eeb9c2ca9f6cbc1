"""One example of each record, as bytes in hex, in `tests/data/golden`: a file for each release.

The bytes are compared on every run, since a change of them is a change of the wire format. `make schemas`
writes the file of a new release, and the others are only read.
"""

import hashlib
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any, get_args

import msgspec
import msgspec.inspect as shape

from codeconvoy.schemas.dead_letters import DeadLetter
from codeconvoy.schemas.encoding.codec import Codec, Record, schemas_version
from codeconvoy.schemas.encoding.record_rules import EVENT_TYPES
from codeconvoy.schemas.events import Event, Payload
from codeconvoy.schemas.job_facts import FactPayload, JobFact
from codeconvoy.schemas.proposals import ProposalPayload, ProposalRecord, Proposed, StoredResult
from codeconvoy.schemas.results import Result
from codeconvoy.schemas.tasks import Task, Work

FOLDER = Path(__file__).parent.parent / "data" / "golden"

PATH_FIELDS = {"file_path", "path", "test_path", "reads", "also", "paths"}
"""Fields that hold paths, where they hold text."""


def example(of: shape.Type, name: str = "") -> Any:
    """A value of the type: always the same, without nulls, one item in each array."""
    if isinstance(of, shape.StructType):
        fields = {field.name: example(field.type, field.name) for field in of.fields}
        if of.cls is Event:
            fields["event_type"] = min(EVENT_TYPES[type(fields["payload"])])
        return of.cls(**fields)
    if isinstance(of, shape.UnionType):
        return example(next(branch for branch in of.types if not isinstance(branch, shape.NoneType)), name)
    if isinstance(of, shape.VarTupleType):
        return (example(of.item_type, name),)
    if isinstance(of, shape.DictType):
        return {"key": example(of.value_type, name)}
    if isinstance(of, shape.FrozenDictType):
        return frozendict(key=example(of.value_type, name))
    if isinstance(of, shape.EnumType):
        return list(of.cls)[-1]
    if isinstance(of, shape.StrType):
        if name.endswith("sha256"):
            return hashlib.sha256(name.encode()).hexdigest()
        if name in PATH_FIELDS:
            return f"src/é/{name}.py"
        return name
    simple = {shape.BytesType: b"\x00\xff\r\n", shape.IntType: 7, shape.FloatType: 0.5, shape.BoolType: True}
    return simple[type(of)]


def examples() -> Iterator[tuple[str, Record]]:
    """An example of every payload of every record, with its name."""
    event: Event = example(shape.type_info(Event))
    for payload_type in get_args(Payload):
        payload = example(shape.type_info(payload_type))
        yield (
            f"Event.{payload_type.__name__}",
            msgspec.structs.replace(event, payload=payload, event_type=min(EVENT_TYPES[payload_type])),
        )
    fact: JobFact = example(shape.type_info(JobFact))
    for fact_type in get_args(FactPayload):
        yield (
            f"JobFact.{fact_type.__name__}",
            msgspec.structs.replace(fact, payload=example(shape.type_info(fact_type))),
        )
    proposal: ProposalRecord = example(shape.type_info(ProposalRecord))
    for proposal_type in get_args(ProposalPayload):
        yield (
            f"ProposalRecord.{proposal_type.__name__}",
            msgspec.structs.replace(proposal, payload=example(shape.type_info(proposal_type))),
        )
    proposed: Proposed = example(shape.type_info(Proposed))
    for result_type in get_args(Result):
        result = msgspec.structs.replace(proposed, result=example(shape.type_info(result_type)))
        yield (
            f"StoredResult.{result_type.__name__}",
            StoredResult(proposal=msgspec.structs.replace(proposal, payload=result)),
        )
    task: Task = example(shape.type_info(Task))
    for work_type in get_args(Work):
        yield (
            f"Task.{work_type.__name__}",
            msgspec.structs.replace(task, work=example(shape.type_info(work_type))),
        )
    letter: DeadLetter = example(shape.type_info(DeadLetter))
    yield "DeadLetter", letter


def newest_file() -> Path:
    return FOLDER / f"v{schemas_version()}.json"


def write_newest() -> None:
    """Write the golden bytes of the current schemas."""
    codec = Codec.create()
    golden = {name: codec.encode(record).hex() for name, record in examples()}
    newest_file().write_text(json.dumps(golden, indent=2) + "\n")
