"""Lists dead letters, puts them back, and skips records that no process can read."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from codeconvoy.orchestrator.fleet.client_records import write
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.log_reader import reader_of
from codeconvoy.schemas.dead_letters import RETRIED_TO, DeadLetter
from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.encoding.codec import Record as AnyRecord
from codeconvoy.schemas.errors import BadInput, Undecodable
from codeconvoy.schemas.events import Event
from codeconvoy.schemas.job_facts import JobFact
from codeconvoy.schemas.proposals import ProposalRecord, StoredResult
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.runtime.bus.dead_letter import HEADER, all_letters, skip_mark
from codeconvoy.workers.runtime.bus.forgotten import MarkedKeys, is_before
from codeconvoy.workers.runtime.bus.protocol import Outgoing, Record, TopicPartition
from codeconvoy.workers.runtime.bus.tracing import context_in

READ_SECONDS = 5.0


@dataclass(frozen=True, slots=True)
class Letter:
    """A dead letter: a record that a process could not handle, and has copied to the dead-letters topic."""

    id: str
    """PARTITION/OFFSET on the dead-letters topic."""
    key: str
    value: bytes
    header: DeadLetter
    """The record's origin, and the reason why it was given up."""
    context: Mapping[str, bytes] = field(default_factory=dict)
    """The trace that it belongs to, as headers."""
    retried_to: str = ""
    """The topic to which an operator has sent it again."""


async def letters(fleet: Fleet) -> Mapping[str, Letter]:
    """Return the dead letters by id, in the order of their partitions and offsets.

    The tasks of forgotten workspaces are left out, since a retry would bring their jobs back.

    Raises:
        Unavailable: the broker can't be reached.
    """
    by_id = letters_in(await all_letters(fleet.bus, fleet.topics.dead_letters), fleet.codec)
    if not by_id:  # the topic may not exist yet
        return by_id
    hidden = (await reader_of(fleet).marks()).hidden
    return {id_: letter for id_, letter in by_id.items() if not _is_forgotten_task(fleet, hidden, letter)}


def _is_forgotten_task(fleet: Fleet, hidden: MarkedKeys, letter: Letter) -> bool:
    try:
        task = fleet.codec.decode(letter.value, Task)
    except Undecodable:
        return False
    origin = letter.header
    record = Record(origin.topic, origin.partition, origin.offset, letter.key, letter.value, {})
    return is_before(record, hidden.ends_of(fleet.topics.proposals, task.workspace))


def letters_in(records: Sequence[Record], codec: Codec) -> Mapping[str, Letter]:
    """Return the letters among the records of the dead-letters topic, and which of them were put back.

    Foreign records and duplicate letters are skipped.
    """
    by_id: dict[str, Letter] = {}
    known: set[tuple[str, str, int, int]] = set()
    marks: dict[str, str] = {}
    for record in records:
        if RETRIED_TO in record.headers:
            marks[record.key] = record.headers[RETRIED_TO].decode(errors="replace")
        elif HEADER in record.headers:
            try:
                dead_letter = codec.decode(record.headers[HEADER], DeadLetter)
            except Undecodable:
                continue
            origin = dead_letter.service, dead_letter.topic, dead_letter.partition, dead_letter.offset
            if origin in known:
                continue
            known.add(origin)
            id_ = f"{record.partition}/{record.offset}"
            by_id[id_] = Letter(id_, record.key, record.value, dead_letter, context_in(record.headers))
    return {id_: replace(letter, retried_to=marks.get(id_, "")) for id_, letter in by_id.items()}


async def retry(fleet: Fleet, chosen: Sequence[Letter]) -> None:
    """Write dead letters back to their original partitions, and mark them as retried.

    Nothing is written if one of them was retried before.

    Raises:
        BadInput: one was put back already.
        Unavailable: the broker can't be reached.
    """
    outputs: list[Outgoing] = []
    for letter in chosen:
        if letter.retried_to:
            raise BadInput(
                "ID", f"{letter.id} was put back already", "`convoy dlq list` shows the remaining ones"
            )
        dead_letter = letter.header
        outputs.append(
            Outgoing(dead_letter.topic, letter.key, letter.value, letter.context, dead_letter.partition)
        )
        where = f"{dead_letter.topic}/{dead_letter.partition}"
        outputs.append(Outgoing(fleet.topics.dead_letters, letter.id, b"", {RETRIED_TO: where.encode()}))
    if outputs:
        await write(fleet, outputs)


async def skip(fleet: Fleet, topic: str, partition: int, offset: int) -> None:
    """Write a mark to `dead-letters` that makes every process skip a record which it can't decode.

    Raises:
        BadInput: there is no such record, or it can be read.
        Unavailable: the broker can't be reached.
    """
    kind = kind_of(fleet.topics, topic)
    if not 0 <= partition < fleet.topics.partitions:
        raise BadInput(
            "PARTITION", f"there is no partition {partition}", f"Use 0 to {fleet.topics.partitions - 1}"
        )
    async with fleet.bus.reader() as reader:
        at = TopicPartition(topic, partition)
        low, high = await reader.watermarks(at)
        records: Sequence[Record] = ()
        if low <= offset < high:
            records = await reader.read(at, offset, 1, READ_SECONDS)
    if not records or records[0].offset != offset:
        remedy = "`convoy doctor` and the logs of the stopped process name the offset"
        raise BadInput("OFFSET", f"{topic}/{partition} has no record at {offset}", remedy)
    try:
        fleet.codec.decode(records[0].value, kind)
    except Undecodable as undecodable:
        if not undecodable.is_garbage:
            await write(fleet, [skip_mark(fleet.topics.dead_letters, topic, partition, offset)])
            return
    raise BadInput("OFFSET", "that record does not block any process", "There is nothing to skip")


def kind_of(topics: Topics, topic: str) -> type[AnyRecord]:
    """Return the type of a topic's records.

    Raises:
        BadInput: it is none of the topics that processes read.
    """
    logs: dict[str, type[AnyRecord]] = {
        topics.proposals: ProposalRecord,
        topics.results: StoredResult,
        topics.jobs: JobFact,
        topics.events: Event,
    }
    if topic in logs:
        return logs[topic]
    if topic.startswith(f"{topics.prefix}.tasks."):
        return Task
    known = f"{', '.join(logs)} or {topics.prefix}.tasks.ROLE"
    raise BadInput("TOPIC", f"{topic!r} is not read by the fleet", f"Use {known}")
