"""The clients that a process or command of a fleet works with."""

import time
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from functools import cached_property, partial
from pathlib import Path
from typing import Any

from redis.asyncio import Redis

from codeconvoy.orchestrator.fleet.old_format import refuse_old_format
from codeconvoy.schemas import ids
from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job.state import SERVICE_ROLES
from codeconvoy.schemas.job_facts import Heartbeat
from codeconvoy.schemas.roles import Role
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.coding.turns.activities import RedisActivities
from codeconvoy.workers.consumers.job_projector import JOBS, JobProjector
from codeconvoy.workers.consumers.projector import (
    RESULTS,
    WORKSPACES,
    ResultIndex,
    WorkspaceProjector,
)
from codeconvoy.workers.credentials.redact import PATTERN_REDACTOR, Redactor
from codeconvoy.workers.job_projection.protocol import Jobs
from codeconvoy.workers.job_projection.stored_jobs import StoredJobs
from codeconvoy.workers.llm.prompt_retention import KEEP, Keep
from codeconvoy.workers.llm.prompt_store import RedisPrompts
from codeconvoy.workers.llm.provider import Credentials
from codeconvoy.workers.roles.worker_settings import WorkerSettings
from codeconvoy.workers.runtime.bus.protocol import Bus, Producer, Reader, TopicPartition
from codeconvoy.workers.runtime.bus.records import FactRecords
from codeconvoy.workers.runtime.bus.tracing import OFF, Tracing
from codeconvoy.workers.runtime.engine.archive import ArchivingFold
from codeconvoy.workers.runtime.engine.fold_consumer import FoldConsumer
from codeconvoy.workers.runtime.projection.archive_reader import ArchiveReader
from codeconvoy.workers.runtime.projection.change_feed import ChangeFeed, ChangeWaiters
from codeconvoy.workers.runtime.projection.contents import BlobCache, Contents, RedisBlobs
from codeconvoy.workers.runtime.projection.protocol import Workspaces
from codeconvoy.workers.runtime.projection.record_reader import RecordReader
from codeconvoy.workers.runtime.projection.stored_fields import LogEnds, StoredFields
from codeconvoy.workers.runtime.projection.task_records import TaskRecords
from codeconvoy.workers.runtime.projection.tree_listings import TreeListings
from codeconvoy.workers.runtime.projection.workspaces import StoredWorkspaces
from codeconvoy.workers.runtime.store.partition_state import RedisStore, StateStore
from codeconvoy.workers.tasks.proposal_writer import ProposalWriter
lazy from codeconvoy.workers.git.file_reader import FileReader

STATES_VERSION = 45
"""The version of the folds' rules and of the layout of their states. A process loads no state of another
version: it folds the log again, without output. The orchestrator retires the states of older versions."""
PROJECTORS: Mapping[str, Callable[[Codec, Topics], FoldConsumer[Any]]] = {
    WORKSPACES: WorkspaceProjector,
    RESULTS: ResultIndex,
    JOBS: JobProjector,
}


def now_ms() -> int:
    """Milliseconds since the epoch."""
    return time.time_ns() // 1_000_000


def state_name(name: str, layout: int = STATES_VERSION) -> str:
    return f"{name}.{layout}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Fleet:
    """A connected fleet: its settings and clients, and the readers and writers that are built on them."""

    bus: Bus
    redis: Redis
    redis_prefix: str
    codec: Codec
    topics: Topics
    roles: Mapping[str, Role]
    credentials: Credentials
    settings: WorkerSettings
    now: Callable[[], int] = now_ms
    redact: Redactor = PATTERN_REDACTOR
    """Redacts the secrets of this process."""
    tracing: Tracing = OFF
    keep: Keep = KEEP
    """How long prompts and replies are kept."""
    is_standing: bool = False
    """A person starts its workers. A fleet on demand starts those that a job needs."""
    _readers: list[Reader] = field(default_factory=list, init=False, repr=False, compare=False)
    _trees: TreeListings = field(default_factory=TreeListings, init=False, repr=False, compare=False)
    _projections: dict[str, StoredFields] = field(default_factory=dict, init=False, repr=False, compare=False)

    @property
    def cache(self) -> Path:
        """The directory for mirrors of repositories."""
        return self.settings.cache

    @property
    def is_reading_archive(self) -> bool:
        return any(fields.archive.is_reading for fields in self._projections.values() if fields.archive)

    def store(self, name: str, layout: int = STATES_VERSION) -> RedisStore:
        return RedisStore(self.redis, self.redis_prefix, state_name(name, layout))

    def projection(self, name: str) -> StoredFields:
        if name not in self._projections:
            fold = PROJECTORS[name](self.codec, self.topics)
            archive = ArchiveReader(fold, self.bus) if isinstance(fold, ArchivingFold) else None
            request_restore = self._request_job if name == JOBS else None
            self._projections[name] = StoredFields(
                self._projected(name),
                used_partitions=partial(self._used_partitions, fold.topic),
                archive=archive,
                request_restore=request_restore,
            )
        return self._projections[name]

    def _projected(self, name: str) -> StateStore:
        return self.store(name)

    def _blobs(self) -> BlobCache:
        return RedisBlobs(self.redis, self.redis_prefix)

    async def _request_job(self, job_id: str) -> None:
        """Write a fact that changes nothing. `convoy acl` lets workers write `jobs`, but not read it."""
        now = self.now()
        fact_id = ids.derived("restore", job_id, now)
        facts = self.facts("reader")
        producer = self.bus.producer(facts.source)
        try:
            await producer.write([facts.outgoing(job_id, fact_id, Heartbeat(at=0), now)])
        finally:
            await producer.close()

    async def _used_partitions(self, topic: str) -> set[int]:
        """Return the partitions with records; none if Kafka is unavailable, since lists work without it."""
        try:
            if not (count := (await self.bus.partition_counts([topic])).get(topic)):
                return set()
            ends = await self._shared_reader().ends([TopicPartition(topic, n) for n in range(count)])
        except Unavailable:
            return set()
        return {at.partition for at, end in ends.items() if end}

    def workspaces(self, reader: Reader | None = None) -> StoredWorkspaces:
        """Return the object that reads the workspaces' states, changes and files from Redis and Kafka.

        If the caller passes a Kafka `reader`, the caller has to close it.
        """
        log = RecordReader(reader or self._shared_reader(), self.codec, self.topics)
        contents = Contents(log, self._blobs())
        return StoredWorkspaces(
            self.projection(WORKSPACES), contents, self.topics.partitions, trees=self._trees
        )

    def records(self, reader: Reader | None = None) -> TaskRecords:
        """Return the reader of proposals, results and drafts. A given `reader` is the caller's to close."""
        reader = reader or self._shared_reader()
        topics = self.topics
        ends = LogEnds(reader, topics.results, topics.partitions)
        return TaskRecords(self.projection(RESULTS), ends, RecordReader(reader, self.codec, topics))

    def _shared_reader(self) -> Reader:
        """Return the one reader of single records. Each has a thread until the bus closes, and views poll."""
        if not self._readers:
            self._readers.append(self.bus.reader())
        return self._readers[0]

    def files(self, workspaces: Workspaces | None = None) -> FileReader:
        """Return the reader of the files of snapshots."""
        return FileReader(workspaces or self.workspaces(), self.cache, self.settings.sandbox.submodule_hosts)

    def writer(
        self, source: str, workspaces: Workspaces | None = None, waiters: ChangeWaiters | None = None
    ) -> ProposalWriter:
        """Open a writer of proposals and results, whose records name `source` as their origin."""
        return ProposalWriter(
            workspaces=workspaces or self.workspaces(),
            producer=self.bus.producer(source),
            encode=self.codec.encode,
            topic=self.topics.proposals,
            results=self.topics.results,
            jobs=self.topics.jobs,
            source=source,
            now=self.now,
            tracing=self.tracing,
            waiters=waiters or ChangeWaiters(),
        )

    def facts(self, source: str) -> FactRecords:
        return FactRecords(self.codec.encode, self.topics.jobs, source)

    def jobs(self) -> StoredJobs:
        return StoredJobs(self.projection(JOBS), self.topics.partitions)

    def job_log_ends(self, reader: Reader) -> LogEnds:
        """Return the reader of the end offsets of `jobs`. `reader` is the caller's to close."""
        return LogEnds(reader, self.topics.jobs, self.topics.partitions)

    def activities(self) -> RedisActivities:
        """Return the reader of what running agents do."""
        return RedisActivities(self.redis, self.redis_prefix)

    def prompts(self) -> RedisPrompts:
        """Return the store of the conversations with models."""
        return RedisPrompts(self.redis, self.redis_prefix, self.keep)

    def kept_prompts(self) -> RedisPrompts | None:
        """Return the store to add conversations to, or None if this fleet keeps none."""
        if self.keep.seconds:
            return self.prompts()
        return None

    def all_roles(self) -> tuple[str, ...]:
        """Return every role that can have a queue, sorted."""
        return tuple(sorted({*self.roles, *SERVICE_ROLES}))

    def change_feed(self) -> ChangeFeed:
        return ChangeFeed(self.redis, self.redis_prefix, STATES_VERSION)

    async def prepare(self, names: Collection[str] | None = None) -> None:
        """Create the missing topics, and check the others: only `names`, if those are given.

        Raises:
            BadInput: a topic's partition count differs from the settings, or needs a migration.
            Unavailable: the broker can't be reached, or one is missing and this user may not create it.
        """
        queues = self.all_roles() if names is None else tuple(filter(None, map(self.topics.queue_in, names)))
        settings = {
            item.name: item.config
            for item in self.topics.settings(queues)
            if names is None or item.name in names
        }
        if self.topics.jobs in settings:
            await refuse_old_format(self.bus, self.topics, self.codec)
        await self.bus.create_topics(settings, self.topics.partitions)
        counts = await self.bus.partition_counts(list(settings))
        if (wrong := wrong_partitions(self.topics, counts)) is not None:
            raise wrong


def wrong_partitions(topics: Topics, counts: Mapping[str, int]) -> BadInput | None:
    # Users' clients may have created these before the first process of the fleet. No history depends on them.
    any_count = {topics.submissions, topics.submission_answers, topics.submission_updates}
    for name, count in counts.items():
        if count != topics.partitions and name not in any_count:
            return BadInput(
                "partitions",
                f"topic {name} has {count} partitions, but the settings specify {topics.partitions}",
                f"Set CONVOY_PARTITIONS={count}, or use another CONVOY_PREFIX: a changed count "
                "would split the history of files",
            )
    return None


class JobLogClient:
    """A base class for code that reads and writes the topic `jobs`. Each client opens at first use."""

    def __init__(self, fleet: Fleet, source: str) -> None:
        self._fleet = fleet
        self._source = source

    @cached_property
    def _jobs(self) -> Jobs:
        return self._fleet.jobs()

    @cached_property
    def _producer(self) -> Producer:
        return self._fleet.bus.producer(self._source)

    @cached_property
    def _ends(self) -> LogEnds:
        return self._fleet.job_log_ends(self._fleet.bus.reader())
