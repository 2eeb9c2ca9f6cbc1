"""The index of jobs, which finds them whether they are archived or not.

    ~j:JOB                  its summary
    ~t:TASK JOB             it has a task whose id begins so
    ~n:NAME RANK JOB        it has a task with this `id` of a job file
    ~b:DIGEST RANK JOB      it works for this owner, path and ref; with a URL or a commit, for this owner
    ~h:DIGEST JOB           it has read a repository of this host, or has reached its forge
    ~w:WORKSPACE JOB        it works in the workspace, or has carried changes into it or out of it
    ~c:ID JOB               it continues this job or task
    ~m:ACCOUNT JOB          it shares the ceiling of this earlier job
    ~g:NAME OWNER JOB       it is in the working set of this group; holds its `GroupMember`
    ~k:OWNER KEY NAME JOB   it is for a ticket with this key, finished or not; holds its `GroupMember`
    ~e:NAME OWNER RANK JOB  it holds a `GroupHistory` of this group; `ERASED_JOB` if a mark does
    ~q:NAME OWNER JOB       it waits for its turn in this group, or the fleet has yet to look at its change
    ~r:OWNER JOB            it is open, and is neither queued nor waits in a group
    ~u:OWNER PLACE JOB      it is queued; the next job to start has the lowest place
    ~s:KEY RANK JOB         it has an agent's settings for this owner and project
    ~p:WORKSPACE JOB        it has worked for the workspace's pull request; holds its `PullJob`
    ~o:WORKSPACE JOB        it has not heard of the end of that pull request

The entries are in the partition of their job. The latest job has the lowest rank. `~a:` is the archive's.
"""

import re
from collections.abc import Iterable, Iterator, Mapping

import msgspec

from codeconvoy.schemas import decoding, ids
from codeconvoy.schemas.git_hosts import host_part
from codeconvoy.schemas.group.erased import groups_in
from codeconvoy.schemas.group.record import GroupMember, member_of
from codeconvoy.schemas.group_records import GroupHistory
from codeconvoy.schemas.job.life_cycle.project_setup import setup_key
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.pull_request.record import PullJob, pull_job_of
from codeconvoy.schemas.topics import partition_of
from codeconvoy.workers.runtime.store.partition_state import INDEX

SUMMARY = f"{INDEX}j:"
WAITING = f"{INDEX}q:"
OPEN = f"{INDEX}r:"
QUEUED = f"{INDEX}u:"
OPEN_PULL = f"{INDEX}o:"
HISTORY = f"{INDEX}e:"
ERASED_JOB = "~"
"""It sorts after any id, so a job's own history applies as long as the job exists."""
_END = "\x1f"
_ID_CHARS = 8
_COMMIT = re.compile("[0-9a-f]{40}")
_LAST_MS = 16**11 - 1


class JobSummary(msgspec.Struct, frozen=True, array_like=True):
    """The fields by which jobs are sorted and filtered."""

    submitted_at: int
    owner: str = ""
    labels: Mapping[str, str] = {}


def summary_in(raw: bytes) -> JobSummary:
    return decoding.from_msgpack(raw, type=JobSummary)


def by_task(prefix: str) -> str:
    return f"{INDEX}t:{prefix[:_ID_CHARS]}"


def by_name(name: str) -> str:
    return f"{INDEX}n:{name}{_END}"


def by_ref(owner: str, repository: str = "", ref: str = "") -> str:
    """Return the index prefix of an owner's jobs on a repository and ref.

    An owner's jobs on a URL or a commit share one prefix, since a working directory identifies neither.
    """
    is_branch = repository.startswith("/") and not _COMMIT.fullmatch(ref)
    branch = (repository.rstrip("/"), ref.removeprefix("refs/heads/")) if is_branch else ()
    digest = ids.sha256(ascii((owner, *branch)).encode())
    return f"{INDEX}b:{digest[:_ID_CHARS]}{_END}"


def by_host(repository: str, *, with_forge: bool) -> str:
    """Return the index prefix of the jobs that have reached the host of a URL, or the forge of a clone."""
    host = host_part(repository)
    address = (host, with_forge) if host else repository
    return f"{INDEX}h:{ids.sha256(ascii(address).encode())[:_ID_CHARS]}{_END}"


def by_repository(repository: str) -> str:
    """Return the index prefix of the jobs that have read a URL, or the remote of a clone."""
    return f"{INDEX}url:{ids.sha256(ascii(repository).encode())[:_ID_CHARS]}{_END}"


def by_workspace(name: str) -> str:
    return f"{INDEX}w:{name}{_END}"


def by_continued(job_or_task: str) -> str:
    return f"{INDEX}c:{job_or_task}{_END}"


def by_account(first_job: str) -> str:
    return f"{INDEX}m:{first_job}{_END}"


def by_group(owner: str, name: str) -> str:
    return f"{INDEX}g:{name}{_END}{owner}{_END}"


def by_ticket(owner: str, key: str, group: str = "") -> str:
    """Return the index prefix of an owner's tickets with a key: in one group, or else in all."""
    in_all_groups = f"{INDEX}k:{owner}{_END}{key}{_END}"
    return f"{in_all_groups}{group}{_END}" if group else in_all_groups


def history_of(owner: str, name: str) -> str:
    return f"{HISTORY}{name}{_END}{owner}{_END}"


def by_setup(key: str) -> str:
    return f"{INDEX}s:{key}{_END}"


def open_of(owner: str) -> str:
    return f"{OPEN}{owner}{_END}"


def queued_of(owner: str) -> str:
    return f"{QUEUED}{owner}{_END}"


def owner_of(queued_entry: str) -> str:
    return queued_entry.removeprefix(QUEUED).partition(_END)[0]


def by_pull_request(workspace: str) -> str:
    return f"{INDEX}p:{workspace}{_END}"


def pull_job_in(raw: bytes) -> PullJob:
    return decoding.from_msgpack(raw, type=PullJob)


def workspace_of(open_pull_entry: str) -> str:
    return open_pull_entry.removeprefix(OPEN_PULL).partition(_END)[0]


def member_in(raw: bytes) -> GroupMember:
    return decoding.from_msgpack(raw, type=GroupMember)


def history_in(raw: bytes) -> GroupHistory:
    return decoding.from_msgpack(raw, type=GroupHistory)


def group_of(waiting_entry: str) -> tuple[str, str]:
    """Return the owner and the name of the group in which a job waits."""
    name, owner, _ = waiting_entry.removeprefix(WAITING).split(_END, 2)
    return owner, name


def job_of(entry: str) -> str:
    return entry.removeprefix(SUMMARY).rpartition(_END)[2]


def links_of(job: JobState, *, is_whole: bool = True) -> Iterator[str]:
    """Yield the prefixes that find the jobs which this one continues, and those which continue it.

    Unless `is_whole`, a goal that the job has carried into another workspace is followed only from there on.
    """
    yield by_continued(job.job_id)
    if job.spec is not None:
        retry = job.spec.retry
        if retry.job:
            yield SUMMARY + retry.job
        yield from (by_task(earlier) for task in retry.tasks for earlier in task.continues)
    for task_id, state in job.tasks.items():
        if is_whole or not _has_moved_goal(state):
            yield from map(by_task, state.task.continues)
        else:
            yield by_workspace(state.task.workspace)
        if state.unit:
            yield by_continued(task_id)


def _has_moved_goal(state: TaskState) -> bool:
    carried = state.task.carried
    has_landed = state.status is TaskStatus.DONE and bool(state.changed)
    return has_landed and carried is not None and carried.workspace != state.task.workspace


def dump(before: JobState | None, after: JobState) -> dict[str, bytes | None]:
    """Return the entries that differ between two states of a job."""
    was = before or JobState(job_id=after.job_id)
    old: dict[str, bytes] = {}
    new: dict[str, bytes] = {}
    if was.spec is None or was.spec is not after.spec:
        old = _of_job(was)
        new = _of_job(after)
    old |= _of_member(was) | _of_pull_request(was) | _of_open(was) | _of_setup(was)
    new |= _of_member(after) | _of_pull_request(after) | _of_open(after) | _of_setup(after)
    for earlier, state in after.tasks.changed_since(was.tasks).values():
        old |= dict.fromkeys(_of_task(was, earlier), b"")
        new |= dict.fromkeys(_of_task(after, state), b"")
    return diff_fields(old, new)


def diff_fields(old: dict[str, bytes], new: dict[str, bytes]) -> dict[str, bytes | None]:
    """Return the writes that turn `old` into `new`. None deletes a field."""
    return {name: new.get(name) for name in old | new if old.get(name) != new.get(name)}


def dump_erased(keys: Iterable[str], partition: int, partitions: int) -> dict[str, bytes]:
    """Return the entries of erased groups. Each replaces that of its last job, in the same partition."""
    entries: dict[str, bytes] = {}
    for group in groups_in(keys).values():
        if partition_of(group.last_job, partitions) == partition:
            entries |= _of_history(group.owner, group.name, ERASED_JOB, group.history)
    return entries


def _of_history(owner: str, name: str, job_id: str, history: GroupHistory) -> dict[str, bytes]:
    rank = f"{_LAST_MS - history.number:011x}{_END}"
    return {history_of(owner, name) + rank + job_id: msgspec.msgpack.encode(history)}


def _of_job(job: JobState) -> dict[str, bytes]:
    # Older workers have reported on tasks without a job, under an empty id.
    if not (job.facts and job.job_id):
        return {}
    summary = JobSummary(job.submitted_at)
    terms = []
    if (spec := job.spec) is not None:
        summary = JobSummary(job.submitted_at, spec.owner, spec.labels)
        continued = (spec.retry.job, *(earlier for task in spec.retry.tasks for earlier in task.continues))
        terms = [by_workspace(spec.workspace), by_ref(spec.owner, spec.repository, spec.ref) + _rank(job)]
        if job.branch_identity is not None:  # the job's worktree may be removed
            terms.append(by_ref(spec.owner, job.branch_identity.main_worktree, spec.ref) + _rank(job))
        terms += map(by_continued, filter(None, continued))
        if spec.retry.account:
            terms.append(by_account(spec.retry.account))
    return {SUMMARY + job.job_id: msgspec.msgpack.encode(summary)} | {
        term + job.job_id: b"" for term in terms
    }


def _of_open(job: JobState) -> dict[str, bytes]:
    if job.is_queued:
        place = f"{job.membership.queued_at:011x}{job.submissions.first.offset:016x}{_END}"
        return {queued_of(job.owner) + place + job.job_id: b""}
    if job.spec is None or job.ended or job.membership.is_waiting:
        return {}
    return {open_of(job.owner) + job.job_id: b""}


def _of_setup(job: JobState) -> dict[str, bytes]:
    if job.spec is None or job.setup is None or not job.setup.broken_file:
        return {}
    return {by_setup(setup_key(job.spec)) + _rank(job) + job.job_id: b""}


def _of_member(job: JobState) -> dict[str, bytes]:
    if (member := member_of(job)) is None:
        return {}
    name = member.group.name
    encoded = msgspec.msgpack.encode(member)
    entries = {}
    if member.ticket:
        entries[by_ticket(job.owner, member.ticket, name) + job.job_id] = encoded
    history = job.membership.history
    if history.number:
        entries |= _of_history(job.owner, name, job.job_id, history)
    if member.has_left:
        return entries
    entries[by_group(job.owner, name) + job.job_id] = encoded
    marked_by = member.finished.number if member.finished else 0
    awaits_mark = job.job_id in history.marks and history.number > marked_by
    if member.is_waiting or member.unsettled or awaits_mark:
        entries[WAITING + _END.join((name, job.owner, job.job_id))] = b""
    return entries


def _of_pull_request(job: JobState) -> dict[str, bytes]:
    if (part := pull_job_of(job)) is None:
        return {}
    entries = {by_pull_request(part.workspace) + job.job_id: msgspec.msgpack.encode(part)}
    if part.needs_polls:
        entries[OPEN_PULL + part.workspace + _END + job.job_id] = b""
    return entries


def _of_task(job: JobState, state: TaskState | None) -> Iterator[str]:
    if state is None:
        return
    task = state.task
    yield by_task(task.task_id) + _END + job.job_id
    if (work := task.import_work) and state.status is TaskStatus.DONE:
        if host_part(work.repository) or work.pull_request is not None:
            yield by_repository(work.repository) + job.job_id
        if host_part(work.repository):
            yield by_host(work.repository, with_forge=False) + job.job_id
        if work.pull_request is not None:
            yield by_host(work.repository, with_forge=True) + job.job_id
    if state.name:
        yield by_name(state.name) + _rank(job) + job.job_id
    if task.carried is not None:
        terms = (
            by_continued(task.goal_id),
            by_workspace(task.workspace),
            by_workspace(task.carried.workspace),
        )
        # With the task's number, so that deleting an entry deletes no other task's.
        yield from (f"{term}{state.number}{_END}{job.job_id}" for term in terms)


def _rank(job: JobState) -> str:
    return f"{_LAST_MS - job.submitted_at:011x}{_END}"
