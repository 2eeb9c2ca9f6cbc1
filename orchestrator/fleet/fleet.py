"""The clients that a process or command of a fleet works with."""

import time
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from redis.asyncio import Redis

from codeconvoy.orchestrator.fleet.old_format import refuse_old_format
from codeconvoy.orchestrator.fleet.settings import SandboxSettings
from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import SERVICE_ROLES
from codeconvoy.schemas.roles import Role
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.bus.protocol import Bus, Reader
from codeconvoy.workers.bus.tracing import OFF, Tracing
from codeconvoy.workers.git.identity_settings import IdentitySettings
from codeconvoy.workers.llm.prompt_store import KEEP, Keep, RedisPrompts
from codeconvoy.workers.llm.provider import Credentials
from codeconvoy.workers.projection.change_feed import ChangeFeed
from codeconvoy.workers.projection.contents import Contents, RedisBlobs
from codeconvoy.workers.projection.job_projector import JOBS
from codeconvoy.workers.projection.jobs import StoredJobs
from codeconvoy.workers.projection.projector import WORKSPACES
from codeconvoy.workers.projection.record_reader import RecordReader
from codeconvoy.workers.projection.stored_fields import StoredFields
from codeconvoy.workers.projection.workspaces import StoredWorkspaces
from codeconvoy.workers.redact import BY_SHAPE, Redactor
from codeconvoy.workers.store.partition_state import RedisStore

STATES_VERSION = 11
"""Of the folds' rules and of how their states are laid out. A process takes no state of another version:
it folds its own from the log, in silence. What Redis holds of others can be deleted."""


def now_ms() -> int:
    """Milliseconds since the epoch."""
    return time.time_ns() // 1_000_000


def state_name(name: str) -> str:
    """Under which name the states of a fold are stored."""
    return f"{name}.{STATES_VERSION}"


@dataclass(frozen=True, slots=True)
class Fleet:
    """What every process of a fleet is made of."""

    bus: Bus
    redis: Redis
    redis_prefix: str
    codec: Codec
    topics: Topics
    roles: Mapping[str, Role]
    credentials: Credentials
    cache: Path
    now: Callable[[], int] = now_ms
    redact: Redactor = BY_SHAPE
    """Knows the secrets of this process."""
    tracing: Tracing = OFF
    keep: Keep = KEEP
    """How long prompts and replies are kept."""
    unsandboxed: bool = False
    """True: tests and agents are run also without a sandbox, or without one of its limits."""
    servers: tuple[str, ...] = ()
    """Hosts of the broker and of Redis."""
    own_machine: bool = False
    """Workers follow their user's personal settings."""
    sandbox: SandboxSettings = field(default_factory=SandboxSettings)
    identity: IdentitySettings = field(default_factory=IdentitySettings)
    """In whose name git workers commit and sign."""
    gate_checks: int = 1
    """Checks that a runner starts side by side for the gate of one workspace."""
    folders: tuple[Path, ...] = ()
    """Where the fleet writes on this machine."""

    def store(self, name: str) -> RedisStore:
        """Where the fold engine of this name keeps its states."""
        return RedisStore(self.redis, self.redis_prefix, state_name(name))

    def workspaces(self, reader: Reader | None = None) -> StoredWorkspaces:
        """Reads workspaces. A reader that is given stays its owner's."""
        log = RecordReader(reader or self.bus.reader(), self.codec, self.topics)
        contents = Contents(log, RedisBlobs(self.redis, self.redis_prefix))
        return StoredWorkspaces(StoredFields(self.store(WORKSPACES)), contents, self.topics.partitions)

    def jobs(self) -> StoredJobs:
        """Reads jobs."""
        return StoredJobs(StoredFields(self.store(JOBS)), self.topics.partitions)

    def prompts(self) -> RedisPrompts:
        """Where the conversations with models are kept."""
        return RedisPrompts(self.redis, self.redis_prefix, self.keep)

    def all_roles(self) -> tuple[str, ...]:
        """Every role that can have a queue, sorted."""
        return tuple(sorted({*self.roles, *SERVICE_ROLES}))

    def change_feed(self) -> ChangeFeed:
        """Where the projector publishes what has changed."""
        return ChangeFeed(self.redis, self.redis_prefix)

    async def prepare(self, names: Collection[str] | None = None) -> None:
        """Create the topics that are missing, and check those that are there.

        Args:
            names: only these topics; None: all.

        Raises:
            BadInput: a topic has another partition count than the settings say, or needs a migration.
            Unavailable: the broker can't be reached, or one is missing and this user may not create it.
        """
        settings = {
            item.name: item.config
            for item in self.topics.settings(self.all_roles())
            if names is None or item.name in names
        }
        if self.topics.jobs in settings:
            await refuse_old_format(self.bus, self.topics, self.codec)
        await self.bus.create_topics(settings, self.topics.partitions)
        counts = await self.bus.partition_counts(list(settings))
        if (wrong := wrong_partitions(self.topics, counts)) is not None:
            raise wrong


def wrong_partitions(topics: Topics, counts: Mapping[str, int]) -> BadInput | None:
    """What to tell where a topic has another partition count than the settings say."""
    # Users' clients may have created these before the first process of the fleet. No history depends on them.
    any_count = {topics.submissions, topics.submission_answers}
    for name, count in counts.items():
        if count != topics.partitions and name not in any_count:
            return BadInput(
                "partitions",
                f"topic {name} has {count} partitions, the settings say {topics.partitions}",
                f"Set CONVOY_PARTITIONS={count}, or use another CONVOY_PREFIX: a changed count "
                "would split the history of files",
            )
    return None
