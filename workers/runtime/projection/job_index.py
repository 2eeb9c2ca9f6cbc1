"""The index of jobs in Redis, which finds jobs by task, name, branch or owner, even if they are archived.

Each entry is a name that ends with a job's id. It is listed here with what it shows about that job:

    ~j:JOB                  its summary
    ~t:TASK JOB             it has a task whose id begins so
    ~n:NAME RANK JOB        it has a task with this `id` of a job file
    ~b:DIGEST RANK JOB      it works for this owner, path and ref; with a URL or a commit, for this owner
    ~h:DIGEST JOB           it has read a repository of this host, or has reached its forge
    ~w:WORKSPACE JOB        it works in the workspace, or has carried changes into it or out of it
    ~c:ID JOB               it continues this job or task
    ~m:ACCOUNT JOB          it shares the ceiling of this earlier job
    ~r:OWNER JOB            it is open, and is neither queued nor waits in a group
    ~u:OWNER PLACE JOB      it is queued; the next job to start has the lowest place
    ~s:KEY RANK JOB         it has an agent's settings for this owner and project

The entries are in the partition of their job. The latest job has the lowest rank. `~a:` is the archive's.
"""

import re
from collections.abc import Iterator, Mapping

import msgspec

from codeconvoy.schemas import ids
from codeconvoy.schemas.job.life_cycle.project_setup import setup_key
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.text import decoding
from codeconvoy.schemas.text.git_hosts import host_part
from codeconvoy.workers.runtime.store.partition_state import INDEX

SUMMARY = f"{INDEX}j:"
OPEN = f"{INDEX}r:"
QUEUED = f"{INDEX}u:"
END = "\x1f"
_ID_CHARS = 8
_COMMIT = re.compile("[0-9a-f]{40}")
LAST_MS = 16**11 - 1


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
    return f"{INDEX}n:{name}{END}"


def by_ref(owner: str, repository: str = "", ref: str = "") -> str:
    """Return the index prefix of an owner's jobs on a repository and ref.

    An owner's jobs on a URL or a commit share one prefix, since a working directory identifies neither.
    """
    is_branch = repository.startswith("/") and not _COMMIT.fullmatch(ref)
    branch = (repository.rstrip("/"), ref.removeprefix("refs/heads/")) if is_branch else ()
    digest = ids.sha256(ascii((owner, *branch)).encode())
    return f"{INDEX}b:{digest[:_ID_CHARS]}{END}"


def by_host(repository: str, *, with_forge: bool) -> str:
    """Return the index prefix of the jobs that have read a repository on the same host as this URL.

    With `with_forge`, the prefix finds the jobs that have used the forge there for a pull request. For a
    local clone, its path takes the place of the host.
    """
    host = host_part(repository)
    address = (host, with_forge) if host else repository
    return f"{INDEX}h:{ids.sha256(ascii(address).encode())[:_ID_CHARS]}{END}"


def by_repository(repository: str) -> str:
    """Return the index prefix of the jobs that have read this URL, or the remote of this local clone."""
    return f"{INDEX}url:{ids.sha256(ascii(repository).encode())[:_ID_CHARS]}{END}"


def by_workspace(name: str) -> str:
    return f"{INDEX}w:{name}{END}"


def by_continued(job_or_task: str) -> str:
    return f"{INDEX}c:{job_or_task}{END}"


def by_account(first_job: str) -> str:
    return f"{INDEX}m:{first_job}{END}"


def by_setup(key: str) -> str:
    return f"{INDEX}s:{key}{END}"


def open_of(owner: str) -> str:
    return f"{OPEN}{owner}{END}"


def queued_of(owner: str) -> str:
    return f"{QUEUED}{owner}{END}"


def owner_of(queued_entry: str) -> str:
    return queued_entry.removeprefix(QUEUED).partition(END)[0]


def job_of(entry: str) -> str:
    return entry.removeprefix(SUMMARY).rpartition(END)[2]


def links_of(job: JobState, *, is_whole: bool = True) -> Iterator[str]:
    """Yield the index prefixes that find a job's earlier and later attempts, such as retries and follow-ups.

    Suppose that the job has carried a goal into another workspace. With `is_whole`, the prefixes find the
    goal's earlier jobs too. Without it, they find the jobs of the new workspace instead.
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
    """Return the index entries to write when a job changes from `before` to `after`. None deletes one."""
    was = before or JobState(job_id=after.job_id)
    old: dict[str, bytes] = {}
    new: dict[str, bytes] = {}
    if was.spec is None or was.spec is not after.spec:
        old = _of_job(was)
        new = _of_job(after)
    old |= _of_open(was) | _of_setup(was)
    new |= _of_open(after) | _of_setup(after)
    for earlier, state in after.tasks.changed_since(was.tasks).values():
        old |= dict.fromkeys(_of_task(was, earlier), b"")
        new |= dict.fromkeys(_of_task(after, state), b"")
    return diff_fields(old, new)


def diff_fields(old: dict[str, bytes], new: dict[str, bytes]) -> dict[str, bytes | None]:
    """Return the writes that turn `old` into `new`. None deletes a field."""
    return {name: new.get(name) for name in old | new if old.get(name) != new.get(name)}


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
        place = f"{job.membership.queued_at:011x}{job.submissions.first.offset:016x}{END}"
        return {queued_of(job.owner) + place + job.job_id: b""}
    if job.spec is None or job.ended or job.membership.is_waiting:
        return {}
    return {open_of(job.owner) + job.job_id: b""}


def _of_setup(job: JobState) -> dict[str, bytes]:
    if job.spec is None or job.setup is None or not job.setup.broken_file:
        return {}
    return {by_setup(setup_key(job.spec)) + _rank(job) + job.job_id: b""}


def _of_task(job: JobState, state: TaskState | None) -> Iterator[str]:
    if state is None:
        return
    task = state.task
    yield by_task(task.task_id) + END + job.job_id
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
        yield from (f"{term}{state.number}{END}{job.job_id}" for term in terms)


def _rank(job: JobState) -> str:
    return f"{LAST_MS - job.submitted_at:011x}{END}"
