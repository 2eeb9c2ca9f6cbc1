"""Erases a workspace from a fleet.

Kafka deletes records from the beginning of a partition or with their topic, never out of the middle, and a
fold begins at the beginning. So the states of a workspace are erased on their own, and its logs only as a
whole, if no other workspace is on them.
"""

import uuid
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass

from codeconvoy.orchestrator.admin.audit.refold import Refold
from codeconvoy.orchestrator.admin.operations.broker_admin import BrokerAdmin
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.log_reader import LogReader, reader_of
from codeconvoy.orchestrator.hosting.processes.access import access_by_process
from codeconvoy.orchestrator.service.orchestrator import NAME as ORCHESTRATOR
from codeconvoy.orchestrator.service.submissions import SUBMISSIONS
from codeconvoy.schemas.errors import BadInput, PartitionLost
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.topics import Topics, check_role, file_key, partition_of
from codeconvoy.workers.detector.answers import DETECTOR
from codeconvoy.workers.runtime.bus.protocol import TopicPartition
from codeconvoy.workers.runtime.engine.archive import ARCHIVED
from codeconvoy.workers.runtime.engine.recent_outputs import PREFIX as SENT
from codeconvoy.workers.runtime.projection.job_index import job_of
from codeconvoy.workers.runtime.projection.job_projector import JOBS, JobProjector
from codeconvoy.workers.runtime.projection.jobs import StoredJobs
from codeconvoy.workers.runtime.projection.projector import RESULTS, WORKSPACES
from codeconvoy.workers.runtime.projection.stored_fields import StoredFields
from codeconvoy.workers.runtime.projection.workspace_layout import FORGOTTEN, forgotten_field, head_field
from codeconvoy.workers.runtime.store.partition_state import (
    INDEX,
    MemoryStore,
    RedisStore,
    Write,
    load_live_marks,
)

ATTEMPTS = 5
"""Tries to erase a partition's fields, since its process may claim it again meanwhile."""
STORES = (WORKSPACES, RESULTS, JOBS, DETECTOR, SUBMISSIONS, ORCHESTRATOR)


@dataclass(frozen=True, slots=True)
class Known:
    """The data about a workspace that exists in the logs and elsewhere."""

    workspace: str
    jobs: frozenset[str]
    running: tuple[str, ...]
    """The workspace's unfinished jobs, sorted."""
    proposals: int
    """The number of the workspace's records on `proposals`."""
    others: tuple[str, ...]
    """Other workspaces on the same log that are not forgotten, sorted."""


async def look(fleet: Fleet, workspace: str) -> Known:
    """Count what the logs hold of a workspace.

    Raises:
        BadInput: the logs hold nothing of it.
        Unavailable: the broker can't be reached.
    """
    jobs = [job for job in await _read_jobs(fleet) if job.spec is not None]
    own = [job for job in jobs if job.spec is not None and job.spec.workspace == workspace]
    counts: Counter[str] = Counter()
    reader = fleet.bus.reader()
    try:
        log = LogReader(reader, fleet.codec, fleet.topics)
        for number, end in (await log.ends(fleet.topics.proposals)).items():
            async for record in log.records(TopicPartition(fleet.topics.proposals, number), 0, end):
                counts[record.key] += 1
    finally:
        await reader.close()
    names = {*counts, *(job.spec.workspace for job in jobs if job.spec is not None)}
    if workspace not in names:
        # A key with a colon is that of a foreign record.
        known = ", ".join(sorted(name for name in names if ":" not in name)) or "none"
        raise BadInput("WORKSPACE", f"the logs hold nothing of {workspace!r}", f"There are: {known}")
    return Known(
        workspace,
        frozenset(job.job_id for job in own),
        tuple(sorted(job.job_id for job in own if not job.ended)),
        counts[workspace],
        tuple([name for name in sorted(names - {workspace}) if not await _is_forgotten(fleet, name)]),
    )


async def _read_jobs(fleet: Fleet) -> Sequence[JobState]:
    """Return all jobs; from the log if Redis lacks them, since a stopped fleet has no projector."""
    count = fleet.topics.partitions
    marks = await load_live_marks(fleet.store(JOBS), count)
    if all(mark.fields[0] is not None for mark in marks.values()):
        return await fleet.jobs().jobs()
    log = reader_of(fleet)
    store = MemoryStore()
    for number, end in (await log.ends(fleet.topics.jobs)).items():
        await Refold(log, JobProjector(fleet.codec, fleet.topics), number, store).up_to(end)
    return await StoredJobs(StoredFields(store), count).jobs()


async def _is_forgotten(fleet: Fleet, workspace: str) -> bool:
    """Read the mark of an erased workspace. No projector is waited for: the fleet may be stopped."""
    partition = partition_of(workspace, fleet.topics.partitions)
    loaded = await fleet.store(WORKSPACES).load(partition, [forgotten_field(workspace)])
    return loaded.fields[0] is not None


def check_still(known: Known) -> None:
    """Check that no work is going on in the workspace.

    Raises:
        BadInput: a job of it runs.
    """
    if known.running:
        reason = f"job {known.running[0]} runs in {known.workspace!r}"
        raise BadInput("WORKSPACE", reason, "Wait for its end, or `convoy cancel` it")


async def erase_states(fleet: Fleet, known: Known) -> int:
    """Erase what the folds keep of the workspace and its jobs. Return the number of fields.

    Processes that hold some of it in memory notice that they have lost their partition, and reload it.

    Raises:
        PartitionLost: a process takes a partition back again and again.
    """
    states = [await fleet.jobs().job(job) for job in sorted(known.jobs)]
    ids = known.jobs | {task for state in states if state is not None for task in state.tasks}
    erased = 0
    for name in STORES:
        for number in range(fleet.topics.partitions):
            for attempt in range(ATTEMPTS):
                try:
                    erased += await _erase(fleet.store(name), number, known.workspace, ids)
                    break
                except PartitionLost:
                    if attempt + 1 == ATTEMPTS:
                        raise
    return erased


async def _fields_of(store: RedisStore, partition: int, workspace: str, ids: frozenset[str]) -> list[str]:
    named = [id_.encode() for id_ in ids]
    fields = [
        name
        async for name, raw in store.scan(partition, "")
        if not name.startswith(FORGOTTEN)
        and (
            belongs(name, workspace, ids)
            or (name.startswith(SENT) and any(encoded_id in raw for encoded_id in named))
        )
    ]
    entries = await store.find(partition, [INDEX])
    return fields + [name for name in entries if _is_entry_of(name, workspace, ids)]


def _is_entry_of(entry: str, workspace: str, ids: frozenset[str]) -> bool:
    if entry.startswith(ARCHIVED):
        return belongs(entry, workspace, ids)
    return job_of(entry) in ids


async def _erase(store: RedisStore, partition: int, workspace: str, ids: frozenset[str]) -> int:
    if not await _fields_of(store, partition, workspace, ids):
        return 0
    # The next owner would write the latest outputs again, those about the workspace as well.
    latest = [name async for name, _ in store.scan(partition, SENT)]
    owner = f"forget/{uuid.uuid4().hex[:12]}"
    offset = await store.take(partition, owner)
    # Until now, the last owner could archive or restore a state.
    fields = await _fields_of(store, partition, workspace, ids)
    changes: dict[str, bytes | None] = dict.fromkeys((*fields, *latest))
    if head_field(workspace) in changes or ARCHIVED + workspace in changes:
        changes[forgotten_field(workspace)] = b"1"
    await store.commit(owner, [Write(partition, offset, offset, changes)])
    return len(fields)


def belongs(field: str, workspace: str, ids: frozenset[str]) -> bool:
    """Return whether a field of a partition's hash is about a file of the workspace, or one of these jobs and
    tasks.

    A field is KIND:KEY, where the key is a file key or an id, with more behind a separator for some.
    """
    key = field.partition(":")[2].partition("\x1f")[0]
    return key == workspace or key.startswith(file_key(workspace, "")) or key in ids


def check_alone(known: Known, *, is_local: bool = False) -> None:
    """Check that the log can be deleted as a whole.

    Raises:
        BadInput: other workspaces are on it.
    """
    if known.others:
        reason = f"other workspaces are on the same topics: {', '.join(known.others)}"
        remedy = "Leave out --topics, or forget those first. Each CONVOY_PREFIX has its own log"
        if is_local:  # its Redis does not remember what was forgotten
            remedy = "Erase all of them: convoy clean --history"
        raise BadInput("--topics", reason, remedy)


def erase_log(fleet: Fleet, admin: BrokerAdmin) -> tuple[Sequence[str], Sequence[str]]:
    """Delete all topics and groups of the fleet, and return their names. Blocks.

    Raises:
        BadInput: processes of the fleet still run.
        Unavailable: the broker does not answer, or refuses.
    """
    prefix = f"{fleet.topics.prefix}."
    groups = own_groups(fleet.topics, admin.groups(prefix))
    if running := [group for group, count in admin.members(groups).items() if count]:
        remedy = "Stop the fleet first; a local one with `convoy down`"
        raise BadInput("--topics", f"processes are running: {', '.join(running)}", remedy)
    topics = own_topics(fleet.topics, admin.topics(prefix))
    admin.delete(topics, groups)
    return topics, groups


def own_topics(topics: Topics, existing: Sequence[str]) -> Sequence[str]:
    """Return the existing topics of this fleet, including the queues of former roles. Another fleet's topics
    may begin alike: `convoy.staging` is a valid prefix."""
    known = {item.name for item in topics.settings(())}
    return [name for name in existing if name in known or _is_of_role(name, f"{topics.prefix}.tasks.")]


def own_groups(topics: Topics, existing: Sequence[str]) -> Sequence[str]:
    known = {group for access in access_by_process(topics, {}).values() for group in access.consumes}
    return [name for name in existing if name in known or _is_of_role(name, topics.group("worker."))]


def _is_of_role(name: str, start: str) -> bool:
    try:
        check_role(name.removeprefix(start))
    except BadInput:
        return False
    return name.startswith(start)


async def erase_redis(fleet: Fleet) -> int:
    """Delete all keys of the fleet in Redis, and return their number."""
    patterns = (f"{fleet.redis_prefix}:*", f"{{{fleet.redis_prefix}:*")  # some keys begin with a hash tag
    keys = [key for pattern in patterns async for key in fleet.redis.scan_iter(match=pattern, count=1_000)]
    for key in keys:
        await fleet.redis.unlink(key)
    return len(keys)
