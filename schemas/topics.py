"""The topics, their keys and their settings, in one table.

Every process and every other language must agree on these, or a file's history would be split:
the partitioner is Java's default (murmur2), the partition count is fixed at creation.
"""

import re
from dataclasses import dataclass
from functools import lru_cache

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.queues import split_queue

DEFAULT_PREFIX = "convoy"
DEFAULT_PARTITIONS = 12
PARTITIONER = "murmur2_random"

MAX_RECORD_BYTES = 1024 * 1024
"""Cap of an encoded value, before it is decoded and before it is produced."""
MAX_MESSAGE_BYTES = MAX_RECORD_BYTES + 64 * 1024
"""The broker's cap: a value with its key and headers."""
MAX_LETTER_BYTES = 8 * 1024 * 1024
"""The broker's size limit for a dead letter with its reason. Managed Kafka services allow no more."""
MAX_LARGE_MESSAGE_BYTES = MAX_LETTER_BYTES - 64 * 1024
"""The broker's cap of a proposal or result."""
MAX_LARGE_RECORD_BYTES = MAX_LARGE_MESSAGE_BYTES - 64 * 1024
"""Cap of an encoded proposal or result, which holds whole files."""
MAX_FILES_PER_JOB = 3_000
MAX_TASKS_PER_JOB = 10_000
PRIORITY_HEADER = "priority"
"""The header that holds a task's priority in decimal, so that a worker can order tasks without decoding."""
ORDINAL_HEADER = "ordinal"
"""The header that numbers the goals of a job in decimal, so that a worker can start the first ones first."""
OWNER_HEADER = "owner"
JOB_HEADER = "job"
"""With `OWNER_HEADER`, the header by which a worker shares its slots among tasks of equal priority."""
OPTIONAL_SETTINGS = frozenset({"compression.type"})
"""Settings of topics that a fleet works without. Some managed brokers refuse or ignore them."""

_ROLE = re.compile(r"[a-z][a-z0-9-]{0,39}\Z")
_FOREVER = {"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"}
_DAY_MS = 24 * 3600 * 1000
_WEEK = {"cleanup.policy": "delete", "retention.ms": str(7 * _DAY_MS)}
_MONTH = {"cleanup.policy": "delete", "retention.ms": str(30 * _DAY_MS)}


@dataclass(frozen=True, slots=True)
class TopicSettings:
    """The configuration that a topic is created with, and checked against at startup."""

    name: str
    config: dict[str, str]


def check_role(role: str) -> str:
    """Return the name of a role, after checking it.

    Raises:
        BadInput: the name can't be part of a topic name.
    """
    if not _ROLE.match(role):
        raise BadInput(
            "role",
            f"{role!r} is not a role name",
            "Use 1 to 40 lower-case letters, digits and dashes, a letter first",
        )
    return role


def check_queue(queue: str) -> str:
    """Return the name of a queue, or raise `BadInput` unless it is ROLE or ROLE.POOL."""
    role, _ = split_queue(queue)
    check_role(role)
    return queue


@dataclass(frozen=True, slots=True)
class Topics:
    """The names of the topics under a prefix."""

    prefix: str = DEFAULT_PREFIX
    partitions: int = DEFAULT_PARTITIONS

    @property
    def submissions(self) -> str:
        """Jobs as JSON, the only topic that users write. Key: any, or none."""
        return f"{self.prefix}.submissions"

    @property
    def submission_answers(self) -> str:
        """The answer to each submission, as JSON. Key: the submission's key."""
        return f"{self.prefix}.submissions.answers"

    @property
    def submission_updates(self) -> str:
        """Requests to a person and ends of jobs, as JSON. Key: the submission's key, or else the job's id."""
        return f"{self.prefix}.submissions.updates"

    @property
    def proposals(self) -> str:
        """The proposals of agents, git and people, kept for ever. Key: workspace."""
        return f"{self.prefix}.proposals"

    @property
    def results(self) -> str:
        """The results of tasks, stored before they are proposed. Key: task id."""
        return f"{self.prefix}.results"

    @property
    def events(self) -> str:
        """The event store: every fact about a file, kept for ever. Key: file key."""
        return f"{self.prefix}.events"

    @property
    def jobs(self) -> str:
        """Every fact about a job or a group, kept for ever. Key: job id, or group/NAME/OWNER."""
        return f"{self.prefix}.jobs"

    @property
    def dead_letters(self) -> str:
        """The raw bytes that could not be handled. Key: the original record's key."""
        return f"{self.prefix}.dead-letters"

    def tasks(self, role: str) -> str:
        """Return the topic of a queue's tasks. Key: file key, or the task's id if it has no path.

        The orchestrator spreads the tasks without a path over the partitions evenly, not by their key.
        """
        return f"{self.prefix}.tasks.{check_queue(role)}"

    def queue_in(self, topic: str) -> str:
        """Return the queue that a topic holds; empty if it is any other topic."""
        queue = topic.removeprefix(f"{self.prefix}.tasks.")
        try:
            return queue if self.tasks(queue) == topic else ""
        except BadInput:
            return ""

    def group(self, consumer: str) -> str:
        """Return the consumer group of a kind of process."""
        return f"{self.prefix}.{consumer}"

    def settings(self, roles: tuple[str, ...]) -> tuple[TopicSettings, ...]:
        """Return all topics of a fleet with these roles, with their settings."""
        kept = {
            # Uncompressed, so that the broker applies the limit to what a reader gets.
            self.submissions: _MONTH | _sized(MAX_RECORD_BYTES) | {"compression.type": "uncompressed"},
            self.submission_answers: _MONTH | _sized(MAX_MESSAGE_BYTES),
            self.submission_updates: _MONTH | _sized(MAX_MESSAGE_BYTES),
            self.proposals: _FOREVER | _sized(MAX_LARGE_MESSAGE_BYTES),
            self.results: _MONTH | _sized(MAX_LARGE_MESSAGE_BYTES),
            self.events: _FOREVER | _sized(MAX_MESSAGE_BYTES),
            self.jobs: _FOREVER | _sized(MAX_MESSAGE_BYTES),
            **{self.tasks(role): _WEEK | _sized(MAX_MESSAGE_BYTES) for role in roles},
            self.dead_letters: _FOREVER | _sized(MAX_LETTER_BYTES),
        }
        return tuple(TopicSettings(name, config) for name, config in kept.items())


def _sized(limit: int) -> dict[str, str]:
    return {"max.message.bytes": str(limit)}


def file_key(workspace: str, path: str) -> str:
    """Return the partition key of all records about a file. A workspace name contains no colon."""
    return f"{workspace}:{path}"


def split_file_key(key: str) -> tuple[str, str]:
    workspace, _, path = key.partition(":")
    return workspace, path


def group_key(owner: str, name: str) -> str:
    """Return the key of a group's own facts on `jobs`. Neither its name nor a job's id has a slash."""
    return f"group/{name}/{owner}"


def is_group_key(key: str) -> bool:
    return key.startswith("group/")


def split_group_key(key: str) -> tuple[str, str]:
    """Return the owner and the name."""
    name, _, owner = key.removeprefix("group/").partition("/")
    return owner, name


def murmur2(data: bytes) -> int:
    """Kafka's murmur2 (org.apache.kafka.common.utils.Utils.murmur2), as a signed 32-bit number."""
    mask = 0xFFFFFFFF
    length = len(data)
    h = (0x9747B28C ^ length) & mask
    for i in range(0, length - length % 4, 4):
        k = int.from_bytes(data[i : i + 4], "little")
        k = (k * 0x5BD1E995) & mask
        k ^= k >> 24
        k = (k * 0x5BD1E995) & mask
        h = ((h * 0x5BD1E995) & mask) ^ k
    tail = data[length - length % 4 :]
    if tail:
        h ^= int.from_bytes(tail, "little")
        h = (h * 0x5BD1E995) & mask
    h ^= h >> 13
    h = (h * 0x5BD1E995) & mask
    h ^= h >> 15
    if h & 0x80000000:
        return h - (1 << 32)
    return h


@lru_cache(maxsize=16_384)
def partition_of(key: str, partitions: int) -> int:
    """Return the partition that librdkafka's `murmur2_random` and Java's clients choose for a key."""
    return (murmur2(key.encode()) & 0x7FFFFFFF) % partitions
