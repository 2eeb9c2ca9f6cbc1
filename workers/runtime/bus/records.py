"""Decodes Kafka records into typed values, and builds the records of tasks and of facts about jobs.

A log's records are folded under their keys. A record whose value names a different workspace, file or job
than its key would be folded into the wrong state, so it is treated as undecodable.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass

from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.errors import Flaw, Undecodable
from codeconvoy.schemas.events import Event
from codeconvoy.schemas.job.work_kinds import lane_of, queue_of
from codeconvoy.schemas.job_facts import FactPayload, JobFact
from codeconvoy.schemas.proposals import ProposalRecord, StoredResult
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.topics import (
    JOB_HEADER,
    ORDINAL_HEADER,
    OWNER_HEADER,
    PRIORITY_HEADER,
    Topics,
    file_key,
)
from codeconvoy.workers.runtime.bus.protocol import Outgoing, Record


def decoded[R: (ProposalRecord, StoredResult, Event, JobFact)](
    codec: Codec, record: Record, kind: type[R]
) -> R:
    """Return the typed value of a record.

    Raises:
        Undecodable: its bytes are not one record of this kind, or its key does not match its value.
    """
    value = codec.decode(record.value, kind)
    own = key_of(value)
    if own != record.key:
        raise Undecodable(
            Flaw.WRONG_TYPES, f"its key is {record.key[:200]!r}, but its value belongs to {own[:200]!r}"
        )
    return value


def outgoing_task(
    codec: Codec,
    topics: Topics,
    task: Task,
    partition: int | None = None,
    *,
    pool: str = "",
    ordinal: int = 0,
) -> Outgoing:
    """Return the Kafka record that queues a task on the topic of its role and pool.

    Its headers hold the priority, owner, job and `ordinal`, by which a worker chooses the next task to start.
    """
    value = codec.encode(task)
    headers = {PRIORITY_HEADER: task.priority, OWNER_HEADER: task.owner, JOB_HEADER: task.job_id}
    headers[ORDINAL_HEADER] = ordinal
    given = {name: str(header).encode() for name, header in headers.items() if header}
    return Outgoing(topics.tasks(queue_of(task, pool)), lane_of(task), value, given, partition)


@dataclass(frozen=True, slots=True)
class FactRecords:
    """Builds records for the `jobs` topic. Each holds a `JobFact` that names `source` as its writer."""

    encode: Callable[[JobFact], bytes]
    topic: str
    source: str

    def outgoing(self, job_id: str, fact_id: str, payload: FactPayload, timestamp: int) -> Outgoing:
        fact = JobFact(
            fact_id=fact_id, job_id=job_id, timestamp=timestamp, source=self.source, payload=payload
        )
        return Outgoing(self.topic, job_id, self.encode(fact))


class ReadAhead[R: (ProposalRecord, StoredResult, Event, JobFact)]:
    """Decodes each record of a batch once, for a fold that looks at the batch before it folds it."""

    def __init__(self, codec: Codec, kind: type[R]) -> None:
        self._codec = codec
        self._kind: type[R] = kind
        self._values: dict[tuple[str, bytes], R] = {}
        self._is_folding = False

    def peek(self, records: Iterable[Record]) -> Iterator[R]:
        if self._is_folding:  # a new batch: drop what a stopped partition has left of the last one
            self._values = {}
            self._is_folding = False
        for record in records:
            with suppress(Undecodable):
                value = decoded(self._codec, record, self._kind)
                self._values[record.key, record.value] = value
                yield value

    def take(self, record: Record) -> R:
        """Return a record's decoded value, from the cache if `peek` has decoded it, and remove it from there.

        Raises:
            Undecodable: as for `decoded`.
        """
        self._is_folding = True
        return self._values.pop((record.key, record.value), None) or decoded(self._codec, record, self._kind)


def key_of(value: ProposalRecord | StoredResult | Event | JobFact) -> str:
    match value:
        case ProposalRecord(workspace=workspace):
            return workspace
        case StoredResult(proposal=proposal):
            return proposal.task_id
        case Event(workspace=workspace, file_path=path):
            return file_key(workspace, path)
        case JobFact(job_id=job_id):
            return job_id
