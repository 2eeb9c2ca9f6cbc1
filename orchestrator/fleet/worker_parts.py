"""What the handler of any worker is made of: readers of the fleet's state, and a writer.

Commands use it, too, for what a person does by hand. So it imports no agent.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Self

from redis.asyncio import Redis

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.settings import SandboxSettings
from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.bus.protocol import Producer, Reader
from codeconvoy.workers.bus.tracing import OFF, Tracing
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.git.identity_settings import IdentitySettings
from codeconvoy.workers.llm.prompt_store import RedisPrompts
from codeconvoy.workers.projection.change_feed import ChangeWaiters
from codeconvoy.workers.projection.projector import RESULTS
from codeconvoy.workers.projection.protocol import Jobs, Records, Workspaces
from codeconvoy.workers.projection.record_reader import RecordReader
from codeconvoy.workers.projection.stored_fields import LogEnds, StoredFields
from codeconvoy.workers.projection.task_records import TaskRecords
from codeconvoy.workers.redact import BY_SHAPE, Redact
from codeconvoy.workers.tasks.proposal_writer import ProposalWriter
from codeconvoy.workers.tasks.task_handler import Executor, TaskHandler


@dataclass(frozen=True, slots=True)
class WorkerParts:
    """What the handler of any worker is made of."""

    agent_id: str
    """The process, as the logs name it: its role and instance."""
    codec: Codec
    topics: Topics
    workspaces: Workspaces
    records: Records
    jobs: Jobs
    producer: Producer
    reader: Reader
    """Of the logs. Closed with the handler, as the producer."""
    redis: Redis
    redis_prefix: str
    cache: Path
    """The directory for mirrors of repositories."""
    now: Callable[[], int]
    """Milliseconds since the epoch."""
    redact: Redact = BY_SHAPE
    tracing: Tracing = OFF
    unsandboxed: bool = False
    """True: tests and agents are run also without a sandbox, or without one of its limits."""
    own_machine: bool = False
    """The worker follows its user's personal settings."""
    sandbox: SandboxSettings = field(default_factory=SandboxSettings)
    servers: tuple[str, ...] = ()
    """Hosts of the fleet's broker and Redis: agents never reach them."""
    waiters: ChangeWaiters = field(default_factory=ChangeWaiters)
    """The process's own, if it listens to the change feed."""
    identity: IdentitySettings = field(default_factory=IdentitySettings)
    """In whose name git workers commit and sign."""
    gate_checks: int = 1
    """Checks that a runner starts side by side for the gate of one workspace."""
    transcripts: RedisPrompts | None = None
    """None: the fleet keeps no conversations."""
    folders: tuple[Path, ...] = ()
    """Where the fleet writes on this machine."""
    is_broker_away: Callable[[], bool] = lambda: False

    @classmethod
    def of(cls, fleet: Fleet, agent_id: str, waiters: ChangeWaiters | None = None) -> Self:
        """The parts of a worker of this fleet. Its handler closes the clients that are opened for it."""
        reader, topics = fleet.bus.reader(), fleet.topics
        ends = LogEnds(reader, topics.results, topics.partitions)
        log = RecordReader(reader, fleet.codec, topics)
        return cls(
            agent_id=agent_id,
            codec=fleet.codec,
            topics=topics,
            workspaces=fleet.workspaces(reader),
            records=TaskRecords(StoredFields(fleet.store(RESULTS)), ends, log),
            jobs=fleet.jobs(),
            producer=fleet.bus.producer(agent_id),
            reader=reader,
            redis=fleet.redis,
            redis_prefix=fleet.redis_prefix,
            cache=fleet.cache,
            folders=fleet.folders,
            now=fleet.now,
            transcripts=fleet.prompts() if fleet.keep.seconds else None,
            redact=fleet.redact,
            identity=fleet.identity,
            tracing=fleet.tracing,
            unsandboxed=fleet.unsandboxed,
            own_machine=fleet.own_machine,
            sandbox=fleet.sandbox,
            gate_checks=fleet.gate_checks,
            servers=fleet.servers,
            waiters=waiters or ChangeWaiters(),
        )

    @property
    def writer(self) -> ProposalWriter:
        """Writes what tasks came to."""
        return ProposalWriter(
            self.workspaces,
            self.producer,
            self.codec.encode,
            self.topics.proposals,
            self.topics.results,
            self.topics.jobs,
            self.agent_id,
            self.now,
            self.tracing,
            self.waiters,
        )

    @property
    def files(self) -> FileReader:
        """Reads snapshots."""
        return FileReader(self.workspaces, self.cache, self.sandbox.submodule_hosts)

    def handler(self, executor: Executor) -> TaskHandler:
        """An executor, in what all tasks have in common."""
        return TaskHandler(
            executor,
            self.codec,
            self.workspaces,
            self.records,
            self.writer,
            self.redact,
            self.tracing,
            self.reader,
            self.folders,
            self.is_broker_away,
        )
