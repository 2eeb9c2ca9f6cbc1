"""Takes the changes of a job back: a task for the git worker, which belongs to no job, and a publication."""

import uuid
from dataclasses import dataclass
from difflib import get_close_matches

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.log_reader import LogReader
from codeconvoy.orchestrator.jobs.submit import user_name, write
from codeconvoy.schemas import ids
from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job.work_kinds import kind_of, lane_of
from codeconvoy.schemas.paths import normalise
from codeconvoy.schemas.proposals import ProposalRecord, Proposed, Terms
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import PublishWork, RevertWork, Task, Work
from codeconvoy.schemas.topics import partition_of
from codeconvoy.workers.bus.protocol import Outgoing
from codeconvoy.workers.tasks.proposal_writer import wait_for

ANSWER_SECONDS = 120.0
NOT_PUBLISHED = "not published"


@dataclass(frozen=True, slots=True)
class Undone:
    """What became of it."""

    change: int
    """The last change of the workspace by then."""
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
    task_id, answer = await _answer(fleet, workspace, work, job.change)
    if (refusal := answer.refusal) is not None:
        raise BadInput("job", f"its changes stay: {refusal.reason}", refusal.remedy)
    if answer.kind is not AnswerKind.LANDED:
        raise BadInput("job", f"its changes stay: {answer.reason}", "Undo single files: --file PATH")
    made = await _proposed(log, workspace, task_id, begin)
    if not made.edits and isinstance(made.result, Worked) and made.result.stayed:
        raise BadInput("job", made.summary, "Undo the later jobs first, or edit the files")
    return Undone(answer.change, made.summary, await publish(fleet, workspace, answer.change))


async def _check_changed(fleet: Fleet, workspace: str, job: JobState, paths: tuple[str, ...]) -> None:
    """See that the job has changed these files.

    Raises:
        BadInput: it has not changed one of them.
        Unavailable: the projection is too far behind.
    """
    workspaces = fleet.workspaces()
    await workspaces.snapshot(workspace, (), after=job.change)
    changes = await workspaces.changes(workspace)
    changed = {file.path for one in changes if one.job_id == job.job_id for file in one.files}
    for path in paths:
        if path not in changed:
            near = get_close_matches(path, changed, 1) or sorted(changed)[:1]
            remedy = f"It has changed {near[0]}, for example" if near else "It has changed no file"
            raise BadInput("--file", f"the job has not changed {path!a}", remedy)


async def _proposed(log: LogReader, workspace: str, task_id: str, start: int) -> Proposed:
    """What the git worker has proposed. Without edits it makes no change, and is only on the log."""
    async for _, record in log.of_key(log.topics.proposals, workspace, ProposalRecord, start):
        if record.task_id == task_id and isinstance(record.payload, Proposed):
            return record.payload
    raise Unavailable("log", f"the proposal of task {task_id} is gone", "See `convoy log FILE`")


async def publish(fleet: Fleet, workspace: str, change: int) -> str:
    """Have a workspace published, with this change at least. Gives where it is, or why it is not.

    Raises:
        Unavailable: no git worker has answered in time.
    """
    _, published = await _answer(fleet, workspace, PublishWork(), change)
    if published.kind is not AnswerKind.LANDED:
        whole = published.refusal  # the answer's own reason may be cut
        reason = f"{whole.field}: {whole.reason}. {whole.remedy}" if whole else published.reason
        return f"{NOT_PUBLISHED}: {reason}"
    view = await fleet.workspaces().view(workspace)
    return f"published on {view.base.branch}" if view else ""


async def _answer(fleet: Fleet, workspace: str, work: Work, after: int) -> tuple[str, Answer]:
    """Have the git worker do something, and wait for the answer. Gives the task's id, too."""
    task_id = ids.derived("by-hand", workspace, type(work).__name__, uuid.uuid4().hex)
    task = Task(
        task_id=task_id,
        job_id="",
        workspace=workspace,
        role=kind_of(work).role,
        path="",
        round=1,
        goal="",
        after=after,
        terms=Terms(strategies=(Strategy.THREE_WAY,)),
        work=work,
    )
    await write(fleet, [Outgoing(fleet.topics.tasks(task.role), lane_of(task), fleet.codec.encode(task))])

    async def look() -> Answer | None:
        return (await fleet.workspaces().round(workspace, task_id)).answer

    answer = await wait_for(look, ANSWER_SECONDS)
    if answer is None:
        reason = f"it has not answered within {ANSWER_SECONDS:.0f} s"
        raise Unavailable("git worker", reason, "Is `convoy worker git` running? The task stays on its queue")
    return task_id, answer
