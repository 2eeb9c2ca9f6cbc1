"""Takes back a job or a goal: a task for the git worker, which belongs to no job, and a publication."""

from collections.abc import Sequence
from dataclasses import dataclass
from difflib import get_close_matches

from codeconvoy.orchestrator.actions.own_rounds import run_task
from codeconvoy.orchestrator.actions.publish import publish
from codeconvoy.orchestrator.fleet.client_records import user_name
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.log_reader import LogReader
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.views.job_result import read_goal_changes, read_job_changes
from codeconvoy.orchestrator.views.job_view import read_job_views
from codeconvoy.orchestrator.views.undone import UNDONE, rescue_id
from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.excerpts import MAX_QUOTE_CHARS, last_lines
from codeconvoy.schemas.job.state import JobState, TaskState
from codeconvoy.schemas.paths import normalise
from codeconvoy.schemas.proposals import ProposalRecord, Proposed
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import RevertWork
from codeconvoy.schemas.topics import partition_of
from codeconvoy.workers.runtime.projection.protocol import Change


@dataclass(frozen=True, slots=True)
class Undone:
    """The result of `undo`."""

    change: int
    """The last change of the workspace after the undo."""
    summary: str
    published: str
    """Where the result is, or why it is not published."""
    job: JobState


async def undo(fleet: Fleet, job: JobState, paths: tuple[str, ...], state: TaskState | None = None) -> Undone:
    """Take a job's changes of these files back, of all files if none are named.

    With a task's `state`, only those of its goal, and the rest of the job may still be running.

    Raises:
        BadInput: the work has not ended, has not changed one of the files, or can't be taken back.
        Unavailable: no git worker has answered in time.
    """
    tasks: tuple[str, ...] = ()
    if state is not None:
        job, tasks = await _landed_tasks(fleet, job, state)
    if job.spec is None or not (job.ended or tasks):
        raise BadInput(
            "job", f"{job.job_id} is {job.status}", "Wait for its end, or `convoy cancel` it first"
        )
    workspace = job.spec.workspace
    paths = tuple(normalise(path, "--file") for path in paths)
    if paths:
        await fleet.workspaces().snapshot(workspace, (), after=job.change)
    changes = await fleet.workspaces().changes(workspace)
    drafts = set() if tasks else {rescue_id(member.task) for member in job.tasks.values()}
    rescues = tuple(change.task_id for change in changes if change.task_id in drafts)
    reason = f"undone by {user_name()}"
    work = RevertWork(job_id=job.job_id, paths=paths, reason=reason, tasks=tasks, rescues=rescues)
    _check_changed(work, changes)
    log = LogReader(fleet.bus.reader(), fleet.codec, fleet.topics)
    begin = (await log.ends(fleet.topics.proposals))[partition_of(workspace, fleet.topics.partitions)]
    task_id, answer = await run_task(fleet, workspace, work, job.change)
    subject = "TASK" if tasks else "job"
    if (refusal := answer.refusal) is not None:
        raise BadInput(subject, f"its changes stay: {refusal.reason}", refusal.remedy)
    if output := last_lines(answer.check_output, MAX_QUOTE_CHARS):
        reason = f"its changes stay, because the check fails without them:\n{output}"
        raise BadInput(
            subject, reason, "Undo the work that needs them first, or use `git revert` on the branch"
        )
    if answer.kind is not AnswerKind.LANDED:
        raise BadInput(subject, f"its changes stay: {answer.reason}", "Undo single files: --file PATH")
    proposed = await _proposed(log, workspace, task_id, begin)
    if not proposed.edits and isinstance(proposed.result, Worked) and proposed.result.stayed:
        raise BadInput("job", proposed.summary, "Undo the later jobs first, or edit the files")
    if not job.ended and (await fleet.jobs().job(job.job_id) or job).ends_as is None:
        published = "the job goes on, and publishes its branch without these changes"
    else:
        published = await publish(fleet, workspace, answer.change, job.spec.pull_request, skips_ref=True)
    if job.ended and job.spec.check and not job.has_gate:
        published += "; the rest is unchecked, since the job has no gate"
    summary = proposed.summary
    for other in () if tasks or paths else await _relatives_with_changes(fleet, job):
        summary += f"; job {other} of the same work keeps its changes: convoy undo {other}"
    return Undone(answer.change, summary, published, job)


async def _relatives_with_changes(fleet: Fleet, job: JobState) -> list[str]:
    """Return the short ids of the other jobs that `diff` and `apply` count as one with this job."""
    views = await read_job_views(fleet, (await read_job_changes(fleet, job)).jobs)
    kept = (view.job for view in views if view.job.tally.changes and view.status != UNDONE)
    return [other.job_id[:SHORT_ID] for other in kept if other.job_id != job.job_id]


async def _landed_tasks(fleet: Fleet, job: JobState, state: TaskState) -> tuple[JobState, tuple[str, ...]]:
    """Return the last job of a goal, and the ids of the tasks that have landed changes for it."""
    changes, short = await read_goal_changes(fleet, job, state), state.task.task_id[:SHORT_ID]
    if any(member.status.is_open for member in changes.goal):
        raise BadInput(
            "TASK", f"the goal of {short} is still in progress", f"Stop it first: convoy cancel {short}"
        )
    if not changes.own:
        raise BadInput("TASK", f"nothing of {short} has landed", "`convoy apply` brings nothing of it anyway")
    job_ids = {member.task.job_id for member in changes.goal}
    last = [member for member in changes.jobs if member.job_id in job_ids][-1]
    return last, tuple(dict.fromkeys(change.task_id for change in changes.own))


def _check_changed(work: RevertWork, changes: Sequence[Change]) -> None:
    """Refuse a named file that the job or the goal has not changed."""
    own = (change for change in changes if work.covers(change.job_id, change.task_id))
    changed = {file.path for change in own for file in change.files}
    for path in work.paths:
        if path not in changed:
            near = get_close_matches(path, changed, 1) or sorted(changed)[:1]
            remedy = f"It has changed {near[0]}, for example" if near else "It has changed no file"
            raise BadInput(
                "--file", f"the {'goal' if work.tasks else 'job'} has not changed {path!a}", remedy
            )


async def _proposed(log: LogReader, workspace: str, task_id: str, start: int) -> Proposed:
    """Return the git worker's proposal. Without edits it makes no change, and is only on the log."""
    async for _, record in log.of_key(log.topics.proposals, workspace, ProposalRecord, start):
        if record.task_id == task_id and isinstance(record.payload, Proposed):
            return record.payload
    raise Unavailable("log", f"the proposal of task {task_id} is gone", "See `convoy log FILE`")
