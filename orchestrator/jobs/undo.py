"""Takes the changes of a job back: a task for the git worker, which belongs to no job, and a publication."""

import uuid
from dataclasses import dataclass
from difflib import get_close_matches

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.log_reader import LogReader
from codeconvoy.orchestrator.jobs.job_results import describe_link
from codeconvoy.orchestrator.jobs.own_rounds import has_gate, send_task, wait_for_answer
from codeconvoy.orchestrator.jobs.submit import user_name
from codeconvoy.schemas import ids
from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.excerpts import MAX_QUOTE_CHARS, last_lines
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.job_spec import TASK_SECONDS, PullRequestSpec
from codeconvoy.schemas.paths import normalise
from codeconvoy.schemas.proposals import ProposalRecord, Proposed, Terms
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import CheckWork, PublishWork, RevertWork, Task, Work
from codeconvoy.schemas.topics import partition_of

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
    if output := last_lines(answer.check_output, MAX_QUOTE_CHARS):
        reason = f"its changes stay, because the check fails without them:\n{output}"
        raise BadInput("job", reason, "Undo the later jobs first, or use `git revert` on the branch")
    if answer.kind is not AnswerKind.LANDED:
        raise BadInput("job", f"its changes stay: {answer.reason}", "Undo single files: --file PATH")
    made = await _proposed(log, workspace, task_id, begin)
    if not made.edits and isinstance(made.result, Worked) and made.result.stayed:
        raise BadInput("job", made.summary, "Undo the later jobs first, or edit the files")
    published = await publish(fleet, workspace, answer.change, job.spec.pull_request)
    return Undone(answer.change, made.summary, published)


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


async def publish(
    fleet: Fleet, workspace: str, change: int, pull_request: PullRequestSpec | None = None
) -> str:
    """Have a workspace published, with this change at least. Gives where it is, or why it is not.

    Raises:
        Unavailable: no git worker has answered in time.
    """
    work = PublishWork(pull_request=pull_request)
    seconds = TASK_SECONDS if pull_request else 0  # a push and a rate limit take their time
    _, published = await _answer(fleet, workspace, work, change, seconds)
    if published.kind is AnswerKind.LANDED and await _check_head(fleet, workspace):
        _, published = await _answer(fleet, workspace, work, change, seconds)
    if published.kind is not AnswerKind.LANDED:
        whole = published.refusal  # the answer's own reason may be cut
        reason = f"{whole.field}: {whole.reason}. {whole.remedy}" if whole else published.reason
        return f"{NOT_PUBLISHED}: {reason}"
    view = await fleet.workspaces().view(workspace)
    if view is not None and view.base.gate is not None and view.published and view.published.change < change:
        output = last_lines(view.gate.red_output, MAX_QUOTE_CHARS)
        return f"{NOT_PUBLISHED}: the latest changes have not passed the check\n{output}".strip()
    link = view.published.pull_request if pull_request and view and view.published else None
    if link is not None and link.problem:
        return f"{NOT_PUBLISHED}: {link.problem}"
    pushed = f"; pull request: {describe_link(link)}" if link else ""
    return f"published on {view.base.branch}{pushed}" if view else ""


async def _check_head(fleet: Fleet, workspace: str) -> bool:
    """Have the head checked if a gate keeps it from the branch. Return whether that was needed."""
    view = await fleet.workspaces().view(workspace)
    if view is None or view.base.gate is None or view.gate.green in (None, view.changes):
        return False
    work = CheckWork(command=view.base.check, prepare=view.base.gate.prepare)
    await _answer(fleet, workspace, work, view.changes, 2 * view.base.gate.seconds)
    return True


async def _answer(
    fleet: Fleet, workspace: str, work: Work, after: int, seconds: int = 0
) -> tuple[str, Answer]:
    """Send a task, and return its id and its answer. `seconds` is the deadline of one that takes long."""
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
        terms=Terms(strategies=(Strategy.THREE_WAY,), is_gated=await has_gate(fleet, workspace)),
        deadline_seconds=seconds or TASK_SECONDS,
        work=work,
    )
    await send_task(fleet, task)
    wait = ANSWER_SECONDS + seconds
    answer = await wait_for_answer(fleet, workspace, task_id, 1, wait)
    if answer is None:
        remedy = f"Is `convoy worker {task.role}` running? The task stays on its queue"
        raise Unavailable(f"{task.role} worker", f"it has not answered within {wait:.0f} s", remedy)
    return task_id, answer
