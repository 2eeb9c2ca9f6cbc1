"""Takes the changes of a job back: a task for the git worker, which belongs to no job, and a publication."""

from dataclasses import dataclass
from difflib import get_close_matches

from codeconvoy.orchestrator.actions.own_rounds import run_task
from codeconvoy.orchestrator.actions.publish import publish
from codeconvoy.orchestrator.fleet.client_records import user_name
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.log_reader import LogReader
from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.excerpts import MAX_QUOTE_CHARS, last_lines
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.paths import normalise
from codeconvoy.schemas.proposals import ProposalRecord, Proposed
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import RevertWork
from codeconvoy.schemas.topics import partition_of


@dataclass(frozen=True, slots=True)
class Undone:
    """The result of `undo`."""

    change: int
    """The last change of the workspace after the undo."""
    summary: str
    published: str
    """Where the result is, or why it is not published."""


async def undo(fleet: Fleet, job: JobState, paths: tuple[str, ...]) -> Undone:
    """Take a job's changes of these files back, of all files if none are named.

    Raises:
        BadInput: the job has not ended, has not changed one of the files, or its changes can't be taken back.
        Unavailable: no git worker has answered in time.
    """
    if not job.ended or job.spec is None:
        raise BadInput(
            "job", f"{job.job_id} is {job.status}", "Wait for its end, or `convoy cancel` it first"
        )
    workspace = job.spec.workspace
    paths = tuple(normalise(path, "--file") for path in paths)
    if paths:
        await _check_changed(fleet, workspace, job, paths)
    log = LogReader(fleet.bus.reader(), fleet.codec, fleet.topics)
    begin = (await log.ends(fleet.topics.proposals))[partition_of(workspace, fleet.topics.partitions)]
    reason = f"undone by {user_name()}"
    work = RevertWork(job_id=job.job_id, paths=paths, reason=reason)
    task_id, answer = await run_task(fleet, workspace, work, job.change)
    if (refusal := answer.refusal) is not None:
        raise BadInput("job", f"its changes stay: {refusal.reason}", refusal.remedy)
    if output := last_lines(answer.check_output, MAX_QUOTE_CHARS):
        reason = f"its changes stay, because the check fails without them:\n{output}"
        raise BadInput("job", reason, "Undo the later jobs first, or use `git revert` on the branch")
    if answer.kind is not AnswerKind.LANDED:
        raise BadInput("job", f"its changes stay: {answer.reason}", "Undo single files: --file PATH")
    proposed = await _proposed(log, workspace, task_id, begin)
    if not proposed.edits and isinstance(proposed.result, Worked) and proposed.result.stayed:
        raise BadInput("job", proposed.summary, "Undo the later jobs first, or edit the files")
    published = await publish(fleet, workspace, answer.change, job.spec.pull_request)
    return Undone(answer.change, proposed.summary, published)


async def _check_changed(fleet: Fleet, workspace: str, job: JobState, paths: tuple[str, ...]) -> None:
    """Check that the job has changed these files.

    Raises:
        BadInput: it has not changed one of them.
        Unavailable: the projection is too far behind.
    """
    workspaces = fleet.workspaces()
    await workspaces.snapshot(workspace, (), after=job.change)
    changes = await workspaces.changes(workspace)
    changed = {file.path for change in changes if change.job_id == job.job_id for file in change.files}
    for path in paths:
        if path not in changed:
            near = get_close_matches(path, changed, 1) or sorted(changed)[:1]
            remedy = f"It has changed {near[0]}, for example" if near else "It has changed no file"
            raise BadInput("--file", f"the job has not changed {path!a}", remedy)


async def _proposed(log: LogReader, workspace: str, task_id: str, start: int) -> Proposed:
    """Return the git worker's proposal. Without edits it makes no change, and is only on the log."""
    async for _, record in log.of_key(log.topics.proposals, workspace, ProposalRecord, start):
        if record.task_id == task_id and isinstance(record.payload, Proposed):
            return record.payload
    raise Unavailable("log", f"the proposal of task {task_id} is gone", "See `convoy log FILE`")
