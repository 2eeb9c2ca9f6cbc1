"""Erases a workspace and its jobs from a fleet: `convoy forget`.

Kafka can't delete records from the middle of a partition. So a *mark* is written to the `dead-letters` topic.
It lists the keys to forget, with the present end offsets, and readers skip the earlier records with those
keys. The states in Redis are erased. The topics are deleted only as a whole, if no other workspace is on
them.
"""

import asyncio
import dataclasses
import uuid
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property, partial

from codeconvoy.orchestrator.admin.audit.refold import Refold
from codeconvoy.orchestrator.admin.operations.broker_admin import BrokerAdmin
from codeconvoy.orchestrator.admin.operations.group_erasure import empty_groups, read_groups, record_costs
from codeconvoy.orchestrator.fleet.client_records import write, write_fact
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.log_reader import LogReader, reader_of
from codeconvoy.orchestrator.fleet.pools import fleet_pools
from codeconvoy.orchestrator.hosting.processes.access import access_by_process
from codeconvoy.orchestrator.service.orchestrator import NAME as ORCHESTRATOR
from codeconvoy.orchestrator.service.submissions import SUBMISSIONS
from codeconvoy.schemas.errors import BadInput, PartitionLost
from codeconvoy.schemas.group.record import JobGroup
from codeconvoy.schemas.job.cost import account_of, costs_by_job
from codeconvoy.schemas.job.state import RUNNER_ROLE, JobState
from codeconvoy.schemas.job.work_kinds import queue_of
from codeconvoy.schemas.job_facts import CostsForgotten
from codeconvoy.schemas.parts.attachments import joined
from codeconvoy.schemas.queues import queue_name
from codeconvoy.schemas.ticket.erased import issue_keys
from codeconvoy.schemas.topics import Topics, check_queue, file_key, partition_of, split_file_key
from codeconvoy.workers.consumers.detector.answers import DETECTOR
from codeconvoy.workers.consumers.job_projector import JOBS, JobProjector
from codeconvoy.workers.consumers.projector import RESULTS, WORKSPACES
from codeconvoy.workers.job_projection.group_index import HISTORY, NO_JOB, dump_erased
from codeconvoy.workers.job_projection.stored_jobs import StoredJobs
from codeconvoy.workers.llm.safeguards.budget_scopes import group_name
from codeconvoy.workers.runtime.bus.forgotten import GROUPS, ISSUES, Ends, ForgetMark
from codeconvoy.workers.runtime.bus.protocol import TopicPartition
from codeconvoy.workers.runtime.engine.archive import ARCHIVED, archived_in
from codeconvoy.workers.runtime.engine.recent_outputs import PREFIX as SENT
from codeconvoy.workers.runtime.projection.job_index import by_workspace, diff_fields, job_of
from codeconvoy.workers.runtime.projection.stored_fields import StoredFields
from codeconvoy.workers.runtime.projection.workspace_index import entries_of
from codeconvoy.workers.runtime.projection.workspace_layout import FORGOTTEN, dump_marks, head_field, head_in
from codeconvoy.workers.runtime.store.partition_state import (
    INDEX,
    MemoryStore,
    RedisStore,
    Write,
    load_live_marks,
)
from codeconvoy.workers.runtime.store.reads import batches

ATTEMPTS = 5
"""Tries to erase a partition's fields, since its process may claim it again meanwhile."""
WRITERS = (SUBMISSIONS, ORCHESTRATOR, DETECTOR)
STORES = (*WRITERS, WORKSPACES, RESULTS, JOBS)
"""The jobs are erased last, so that a command that was interrupted finds them again."""
SETTLE_SECONDS = 2.0
"""The time for outputs that a fold is already writing to reach their logs."""
KEYS_PER_MARK = 10_000

type FindChanges = Callable[[RedisStore, int], Awaitable[Mapping[str, bytes | None]]]


@dataclass(frozen=True)
class Erasure:
    """The workspaces, jobs and tasks that one `convoy forget` or `convoy prune` erases, by name or id."""

    workspaces: frozenset[str]
    jobs: frozenset[str]
    tasks: frozenset[str]

    @cached_property
    def ids(self) -> frozenset[str]:
        return self.jobs | self.tasks

    def keys_by_topic(self, topics: Topics) -> Mapping[str, Collection[str]]:
        return {
            topics.results: self.tasks,
            topics.jobs: self.jobs,
            topics.events: self.workspaces,
            topics.proposals: self.workspaces,
        }

    def in_store(self, name: str) -> Erasure:
        """Return the part of this erasure for the Redis store `name`: the workspaces, or jobs and tasks.

        They are kept apart because a workspace may have the id of a job that stays as its name.
        """
        if name in (DETECTOR, WORKSPACES):
            return Erasure(self.workspaces, frozenset(), frozenset())
        return Erasure(frozenset(), self.jobs, self.tasks)

    def has_field(self, field: str) -> bool:
        """Return whether a field of a partition's Redis hash belongs to an erased workspace, job or task.

        A field's name is KIND:KEY, where KEY is a file's key or an id. Some have more behind a separator.
        """
        _, colon, rest = field.partition(":")
        key = rest.partition("\x1f")[0]
        return bool(colon) and (split_file_key(key)[0] in self.workspaces or key in self.ids)

    def has_entry(self, entry: str) -> bool:
        if entry.startswith(ARCHIVED):
            return self.has_field(entry)
        subject = job_of(entry)  # an entry of `workspace_index` ends with its workspace instead
        return subject in self.workspaces or subject in self.ids


@dataclass(frozen=True, slots=True)
class Known:
    """What a fleet holds of a workspace that is to be forgotten: its jobs, tasks, costs and neighbours."""

    workspace: str
    jobs: frozenset[str]
    running: tuple[str, ...]
    """The unfinished jobs that work in the workspace, or carry changes out of it, sorted."""
    others: tuple[str, ...]
    """Other workspaces on the same log that are not forgotten, sorted."""
    tasks: frozenset[str] = frozenset()
    """The keys on `results`: those of the tasks, and of the attachments that no other workspace has."""
    roles: frozenset[str] = frozenset()
    group_scopes: frozenset[str] = frozenset()
    """The names of the budgets of the groups that have no other jobs. The log restores them."""
    origins: tuple[str, ...] = ()
    """The other workspaces that these jobs have carried goals from, unless they are forgotten; sorted."""
    handed_on: Mapping[str, CostsForgotten] = dataclasses.field(default_factory=dict)
    """The costs that each job of another workspace has to remember, since it shares their ceiling."""
    group_usd: Mapping[str, float] = dataclasses.field(default_factory=dict)
    """The dollars that each of the groups without other jobs has spent, by its name."""
    issue_keys: frozenset[str] = frozenset()

    @property
    def erasure(self) -> Erasure:
        return Erasure(frozenset({self.workspace}), self.jobs, self.tasks)


async def look(fleet: Fleet, workspace: str) -> Known:
    """Read the logs, and return the jobs, tasks and costs that belong to a workspace.

    Raises:
        BadInput: the logs hold nothing of it.
        Unavailable: the broker can't be reached.
    """
    projection = await _jobs_of(fleet)
    users = await _jobs_using(projection, workspace)
    own = [job for job in users if _is_in(job, workspace)]
    on_log = set[str]()
    remembered = {job.spec.workspace for job in (*own, *await projection.recent()) if job.spec}
    log = reader_of(fleet)
    hidden = (await log.marks()).hidden
    for number, end in (await log.ends(fleet.topics.proposals)).items():
        async for record in log.records(TopicPartition(fleet.topics.proposals, number), 0, end):
            on_log.add(record.key)
            if not hidden.covers(record):
                remembered.add(record.key)
    if workspace not in remembered | on_log:
        # A key with a colon is that of a foreign record.
        known = ", ".join(sorted(name for name in remembered if ":" not in name)) or "none"
        remedy = f"It is usually the result branch's name after convoy/. There are: {known}"
        raise BadInput("WORKSPACE", f"there is no workspace {workspace!r}", remedy)
    tasks = [state.task for job in own for state in job.tasks.values()]
    others = remembered - {workspace}
    job_ids = frozenset(job.job_id for job in own)
    groups = await read_groups(projection, job_ids)
    ending = [one for one in groups if not await projection.has_group_job(one.owner, one.spec.name, job_ids)]
    return Known(
        workspace,
        job_ids,
        tuple(sorted(job.job_id for job in users if not job.ended)),
        tuple(sorted(others)),
        frozenset(task.task_id for task in tasks) | await _own_attachments(projection, own, workspace),
        frozenset(queue_of(state.task, job.pool) for job in own for state in job.tasks.values()),
        frozenset(group_name(group.owner, group.spec.name) for group in ending),
        tuple(sorted(others & {task.carried.workspace for task in tasks if task.carried})),
        await _costs_to_hand_on(projection, own, workspace),
        {group.spec.name: group.ledger.total.usd for group in ending if group.ledger.total.usd},
        issue_keys(own),
    )


async def _own_attachments(projection: StoredJobs, jobs: Sequence[JobState], workspace: str) -> set[str]:
    if keys := _attachment_keys(jobs):
        keys -= _attachment_keys([job for job in await projection.jobs() if not _is_in(job, workspace)])
    return keys


def _attachment_keys(jobs: Sequence[JobState]) -> set[str]:
    of_jobs = (job.spec.all_attachments for job in jobs if job.spec)
    of_tasks = (state.task.stored_files for job in jobs for state in job.tasks.values())
    return {file.key for file in joined(*of_jobs, *of_tasks)}


async def _is_projected(fleet: Fleet) -> bool:
    marks = await load_live_marks(fleet.store(JOBS), fleet.topics.partitions)
    return all(mark.fields[0] is not None for mark in marks.values())


async def _jobs_of(fleet: Fleet) -> StoredJobs:
    """Return a reader of jobs; of the log if Redis lacks them, since a stopped fleet has no projector."""
    if await _is_projected(fleet):
        return fleet.jobs()
    log = reader_of(fleet)
    store = MemoryStore()
    for number, end in (await log.ends(fleet.topics.jobs)).items():
        await Refold(log, JobProjector(fleet.codec, fleet.topics), number, store).up_to(end)
    return StoredJobs(StoredFields(store), fleet.topics.partitions)


async def _jobs_using(
    projection: StoredJobs, workspace: str, but: frozenset[str] = frozenset()
) -> list[JobState]:
    """Return the jobs of a workspace, and the open ones that carry changes out of it."""
    jobs = await projection.load(set(await projection.find([by_workspace(workspace)])) - but)
    return [job for job in jobs if _is_in(job, workspace) or not job.ended]


def _is_in(job: JobState, workspace: str) -> bool:
    return job.spec is not None and job.spec.workspace == workspace


async def _costs_to_hand_on(
    projection: StoredJobs, jobs: Sequence[JobState], workspace: str
) -> dict[str, CostsForgotten]:
    facts: dict[str, CostsForgotten] = {}
    for account in set(map(account_of, jobs)):
        sharing = await projection.on_account(account)
        costs = costs_by_job([job for job in sharing if _is_in(job, workspace)])
        if any(costs.values()):
            facts |= {
                job.job_id: CostsForgotten(usd_by_job=costs) for job in sharing if not _is_in(job, workspace)
            }
    return facts


def check_still(known: Known) -> None:
    """Raise `BadInput` if a job is still running in the workspace that is to be forgotten."""
    if known.running:
        remedy = "Wait for its end, or `convoy cancel` it"
        raise BadInput("WORKSPACE", f"job {known.running[0]} runs in {known.workspace!r}", remedy)


async def erase_states(fleet: Fleet, known: Known) -> int:
    """Mark a workspace and its jobs as forgotten, and erase their states in Redis.

    Return the number of deleted fields. Two marks are written to `dead-letters`, because consumers write
    their recent outputs again after a restart, and a repeated submission would start an erased job anew. The
    first mark ends those repeats while the states still exist. Only the final mark hides the records.

    Raises:
        BadInput: the workspace has got another job meanwhile.
        PartitionLost: a process takes a partition back again and again.
    """
    groups = await record_group_costs(fleet, known.jobs)
    for job_id, costs in known.handed_on.items():
        await write_fact(fleet, job_id, costs, known.workspace)
    await _mark(fleet, known, is_final=False)
    erased = await stop_repeats(fleet, known.erasure)
    await _mark(fleet, known, is_final=True)
    erased += await erase_fields(fleet, known.erasure)
    await empty_groups(fleet, await _jobs_of(fleet), groups)
    return erased


async def stop_repeats(fleet: Fleet, erasure: Erasure) -> int:
    """Delete from Redis the erased work's recent outputs, which consumers would write to Kafka again.

    Call this after the first, non-final marks are written. Return the number of deleted fields.
    """
    erased = sum([await _change_all(fleet, name, partial(_recent_outputs_of, erasure)) for name in WRITERS])
    await asyncio.sleep(SETTLE_SECONDS)
    return erased


async def erase_fields(fleet: Fleet, erasure: Erasure) -> int:
    """Delete from Redis the states of the erased workspaces, jobs and tasks. Return the number of fields.

    Call this after the final marks are written. The fields of marks that have expired are deleted, too.
    """
    log = reader_of(fleet)
    finders: dict[str, FindChanges] = {name: partial(_erasure_of, erasure, name) for name in STORES}
    # These read the marks after the partition is taken, or they might undo another command's work.
    finders[WORKSPACES] = partial(_erasure_of_workspaces, erasure, log)
    finders[JOBS] = partial(_erasure_of_jobs, erasure, log)
    return sum([await _change_all(fleet, name, find) for name, find in finders.items()])


async def record_group_costs(fleet: Fleet, erased: frozenset[str]) -> Sequence[JobGroup]:
    """Add the costs of the jobs to be `erased` to their groups' totals, and return those groups."""
    groups = await read_groups(await _jobs_of(fleet), erased)
    for group in groups:
        await record_costs(fleet, group, erased, partial(_jobs_of, fleet))
    return groups


async def _mark(fleet: Fleet, known: Known, *, is_final: bool) -> None:
    topics = fleet.topics
    ends = await _read_ends(fleet, known)
    if await _is_projected(fleet) and (new := await _jobs_using(fleet.jobs(), known.workspace, known.jobs)):
        reason = f"job {new[0].job_id} has begun in {known.workspace!r} meanwhile"
        raise BadInput("WORKSPACE", reason, "The workspace is kept. Try again after the job has ended")
    # The lasting keys come first: once the jobs are hidden, an interrupted command can't find them again.
    keys = {ISSUES: known.issue_keys, **known.erasure.keys_by_topic(topics)}
    marks = marks_of(keys, ends, is_final=is_final)
    await write(fleet, [mark.outgoing(topics.dead_letters) for mark in marks])


def marks_of(
    keys: Mapping[str, Collection[str]], ends: Ends, *, is_final: bool, run: str = ""
) -> list[ForgetMark]:
    return [
        ForgetMark(topic, some, ends, is_final, run)
        for topic in keys
        for some in batches(sorted(keys[topic]), KEYS_PER_MARK)
    ]


async def _read_ends(fleet: Fleet, known: Known) -> Ends:
    topics = fleet.topics
    runners = (queue_name(RUNNER_ROLE, pool) for pool in (await fleet_pools(fleet)).names)
    queues = map(topics.tasks, sorted(filter(None, {*fleet.all_roles(), *known.roles, *runners})))
    names = [topics.submissions, topics.jobs, topics.proposals, topics.results, topics.events, *queues]
    return await read_ends(fleet, names)


async def read_ends(fleet: Fleet, names: Sequence[str]) -> Ends:
    counts = await fleet.bus.partition_counts(names)
    partitions = [TopicPartition(name, number) for name, count in counts.items() for number in range(count)]
    ends: dict[str, dict[int, int]] = {}
    for at, end in (await fleet.bus.reader().ends(partitions)).items():
        if end:
            ends.setdefault(at.topic, {})[at.partition] = end
    return ends


async def _change_all(fleet: Fleet, name: str, find: FindChanges) -> int:
    """Take each partition of a fold, and change its fields. Return the number of deleted ones.

    Its process notices the loss, drops what it holds in memory, and reads the marks again.
    """
    store = fleet.store(name)
    partitions = fleet.topics.partitions
    if name == SUBMISSIONS:  # users may have created that topic, with any number
        partitions = max((await fleet.bus.partition_counts([fleet.topics.submissions])).values(), default=0)
    loaded = await load_live_marks(store, partitions)
    return sum([await _change(store, number, find) for number, state in loaded.items() if state.owner])


async def _change(store: RedisStore, partition: int, find: FindChanges, attempts: int = ATTEMPTS) -> int:
    owner = f"forget/{uuid.uuid4().hex[:12]}"
    offset = await store.take(partition, owner)
    if changes := await find(store, partition):
        try:
            await store.commit(owner, [Write(partition, offset, offset, changes)])
        except PartitionLost:
            if attempts == 1:
                raise
            return await _change(store, partition, find, attempts - 1)
    return sum(1 for value in changes.values() if value is None)


async def _recent_outputs_of(erasure: Erasure, store: RedisStore, partition: int) -> dict[str, bytes | None]:
    files = (file_key(workspace, "") for workspace in erasure.workspaces)
    named = [name.encode() for name in (*files, *erasure.jobs) if name]
    return {
        field: None async for field, raw in store.scan(partition, SENT) if any(name in raw for name in named)
    }


async def _erasure_of(
    erasure: Erasure, fold: str, store: RedisStore, partition: int
) -> dict[str, bytes | None]:
    own = erasure.in_store(fold)
    fields = [
        name
        async for name, _ in store.scan(partition, "")
        if not name.startswith((FORGOTTEN, SENT)) and own.has_field(name)
    ]
    fields += filter(own.has_entry, await store.find(partition, [INDEX]))
    return dict.fromkeys(fields) | await _recent_outputs_of(erasure, store, partition)


async def _erasure_of_workspaces(
    erasure: Erasure, log: LogReader, store: RedisStore, partition: int
) -> dict[str, bytes | None]:
    """Return the changes that leave the projection of workspaces as a rebuild would."""
    topics = log.topics
    changes = await _erasure_of(erasure, WORKSPACES, store, partition)
    for name in erasure.workspaces:
        if partition == partition_of(name, topics.partitions):
            head, archived = (await store.load(partition, [head_field(name), ARCHIVED + name])).fields
            if head is None and archived is not None:
                head = archived_in(archived).kept.get(head_field(name))
            changes.update(dict.fromkeys(entries_of(name, head_in(head).base)))
    stored = {name: value async for name, value in store.scan(partition, FORGOTTEN)}
    at = TopicPartition(topics.proposals, partition)
    return changes | diff_fields(stored, dump_marks((await log.marks()).hidden, at, topics.partitions))


async def _erasure_of_jobs(
    erasure: Erasure, log: LogReader, store: RedisStore, partition: int
) -> dict[str, bytes | None]:
    """Return the changes that leave the projection of jobs as a rebuild would."""
    histories = await store.find(partition, [HISTORY])
    stored = {entry: value for entry, value in histories.items() if job_of(entry) == NO_JOB}
    wanted = dump_erased((await log.marks()).hidden.keys_on(GROUPS), partition, log.topics.partitions)
    return await _erasure_of(erasure, JOBS, store, partition) | diff_fields(stored, wanted)


def check_alone(known: Known, *, is_local: bool = False) -> None:
    """Raise `BadInput` if the log can't be deleted as a whole, because other workspaces are on it."""
    if known.others:
        reason = f"other workspaces are on the same topics: {', '.join(known.others)}"
        remedy = "Leave out --topics, or forget those first. Each CONVOY_PREFIX has its own log"
        if is_local:
            remedy = "Forget those first, or erase all of them: convoy clean --history"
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
        check_queue(name.removeprefix(start))
    except BadInput:
        return False
    return name.startswith(start)


async def erase_caches(fleet: Fleet, known: Known) -> int:
    """Delete the workspace's expiring Redis keys, such as budgets and cached files. Return their number.

    A submission's key determines the ids of its job and tasks. So a job with the same key would inherit the
    spent budget, and its agents the old briefings and snapshots.
    """
    return await erase_keys(fleet, known.erasure, known.group_scopes)


async def erase_keys(fleet: Fleet, erasure: Erasure, group_scopes: Collection[str] = ()) -> int:
    def is_own(name: str) -> bool:
        kind, _, subject = name.partition(":")
        if kind == "blob":
            return split_file_key(subject)[0] in erasure.workspaces
        first = subject.partition(":")[0]
        return (bool(first) and first in erasure.ids) or subject in group_scopes

    return await _delete_keys(fleet, is_own)


async def erase_redis(fleet: Fleet) -> int:
    """Delete all keys of the fleet in Redis, and return their number."""
    return await _delete_keys(fleet, lambda _: True)


async def _delete_keys(fleet: Fleet, is_chosen: Callable[[str], bool]) -> int:
    """Delete some keys of the fleet. `is_chosen` gets each name without the prefix and without braces."""
    patterns = (f"{fleet.redis_prefix}:*", f"{{{fleet.redis_prefix}:*")  # some keys begin with a hash tag
    keys = [
        key
        for pattern in patterns
        async for key in fleet.redis.scan_iter(match=pattern, count=1_000)
        if is_chosen(key.decode(errors="replace").partition(":")[2].replace("}", ""))
    ]
    for key in keys:
        await fleet.redis.unlink(key)
    return len(keys)
