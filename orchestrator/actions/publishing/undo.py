"""`convoy undo`: has the git worker revert the changes of a job or a goal, and publishes the result branch.

1. The drop is recorded first. From then on `convoy apply` does not bring the work, even if this process dies.
2. The git worker replays the other changes without it, and the gate checks the files once.
3. If other work needs the goal, the drop is withdrawn, unless the caller keeps it open.
4. An open drop ends with an update, whose agents adapt the other work, with a drop of that work, or
   when the user takes it back.
"""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from difflib import get_close_matches

from codeconvoy.orchestrator.actions.applying.record_applied import record_applied
from codeconvoy.orchestrator.actions.project.saved_output import naming_output, save_output
from codeconvoy.orchestrator.actions.publishing.choices import GoalNeeded, record_choice
from codeconvoy.orchestrator.actions.publishing.own_rounds import run_task
from codeconvoy.orchestrator.actions.publishing.publish import PublishOutcome, known_pull_request, publish
from codeconvoy.orchestrator.fleet.client_records import user_name, write_fact
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.log_reader import LogReader
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.views.jobs.job_view import read_job_views
from codeconvoy.orchestrator.views.lookup import current_job, latest_task
from codeconvoy.orchestrator.views.results.inbox import read_inbox_of
from codeconvoy.orchestrator.views.results.job_result import read_goal_changes, read_job_changes
from codeconvoy.orchestrator.views.results.landed_sets import list_parts, refuse_part
from codeconvoy.orchestrator.views.results.left_work import has_unstarted_goals, is_fruitless_follow_up
from codeconvoy.orchestrator.views.titles import goal_title, quoted_titles
from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job.state import JobState, TaskState
from codeconvoy.schemas.job_facts import TaskDropped
from codeconvoy.schemas.parts.choices import GoalChoice
from codeconvoy.schemas.proposals import ProposalRecord, Proposed
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import RevertWork
from codeconvoy.schemas.text.paths import normalise
from codeconvoy.schemas.topics import partition_of
from codeconvoy.workers.checks.runs.failures import quote_failure
from codeconvoy.workers.job_projection.job_search import jobs_around, jobs_for_task
from codeconvoy.workers.result.goals import authors_of_changes
from codeconvoy.workers.result.ledger import ResultLedger
from codeconvoy.workers.result.resets import taken_out
from codeconvoy.workers.runtime.projection.protocol import Change
from codeconvoy.workers.tasks.command_outputs import read_log
from codeconvoy.workers.tasks.proposal_writer import wait_for

_ASK_AGENT = "To remove only a part, ask the agent in a comment"
DROP_SECONDS = 30.0
_OUTPUT_SECONDS = 10.0
_TRIES = 5
"""The most attempts to land a revert, while other changes land in its files."""


@dataclass(frozen=True, slots=True)
class Undone:
    change: int
    """The last change of the workspace after the undo."""
    summary: str
    published: PublishOutcome
    job: JobState
    is_reverted: bool = True
    """False if a stopped goal was dropped that had no change to take back."""


async def undo(
    fleet: Fleet,
    job: JobState,
    paths: tuple[str, ...],
    state: TaskState | None = None,
    *,
    keeps_drop: bool = False,
) -> Undone:
    """Revert a job's changes on its result branch: those of the files in `paths`, or all if that is empty.

    With a task's `state`, only those of its goal, and the rest of the job may still be running. A goal that
    has stopped is also dropped, unless files are named.

    Raises:
        GoalNeeded: other work needs the goal. With `keeps_drop`, it counts as dropped all the same.
        BadInput: the work has not ended, has not changed one of the files, or can't be taken back.
        Unavailable: no git worker has answered in time.
    """
    if state is None and not paths and has_unstarted_goals(job):
        await write_fact(
            fleet, job.job_id, TaskDropped(task_id=job.job_id, round=0, by=user_name()), "unstarted"
        )
        await _await_drop(fleet, job, lambda now: now.has_dropped_unstarted)
        summary = f"Dropped the goals that job {job.job_id[:SHORT_ID]} never started"
        return Undone(job.change, summary, PublishOutcome(), job, is_reverted=False)
    if state is None and not paths and await _has_only_stopped(fleet, job):
        await _drop(fleet, job, [member for member in job.tasks.values() if member.status.is_unfinished])
        summary = f"Dropped follow-up {job.job_id[:SHORT_ID]}. The earlier work of its goals stays"
        return Undone(job.change, summary, PublishOutcome(), job, is_reverted=False)
    if state is None:
        return await _undo_job(fleet, job, paths)
    undone = await _undo_goal(fleet, job, paths, state, keeps_drop=keeps_drop)
    if paths or not undone.is_reverted:
        return undone
    for holder, dropped in await _find_open_drops(fleet, undone.job):
        try:
            further = await _undo_goal(fleet, holder, (), dropped, keeps_drop=True)
        except GoalNeeded as needed:
            return replace(undone, summary=f"{undone.summary}; other work still needs {needed.goal_id}")
        undone = replace(further, summary=f"{undone.summary}; {further.summary}")
    return undone


async def _find_open_drops(fleet: Fleet, job: JobState) -> list[tuple[JobState, TaskState]]:
    """Return a task of each dropped goal that the job's workspace still has, the latest goal first."""
    view = await fleet.workspaces().view(job.spec.workspace) if job.spec else None
    if view is None or not view.choices.dropped:
        return []
    ledger = ResultLedger(view, await fleet.workspaces().changes(view.name))
    jobs = {other.job_id: other for other in await jobs_around(fleet.jobs(), job)}
    authors = authors_of_changes(jobs.values())
    states = filter(None, (authors.get(change.task_id) for change in reversed(ledger.open_drops)))
    return list({state.task.goal_id: (jobs[state.task.job_id], state) for state in states}.values())


async def _undo_goal(
    fleet: Fleet, job: JobState, paths: tuple[str, ...], state: TaskState, *, keeps_drop: bool
) -> Undone:
    changes = await read_goal_changes(fleet, job, state)
    short = state.task.goal_id[:SHORT_ID]
    last_job, last = latest_task(await jobs_for_task(fleet.jobs(), state.task.task_id), state.task.task_id)
    members = [member for member in last_job.tasks.values() if member.unit == last.unit]
    if any(member.status.is_open for member in (*changes.goal, *members)):
        reason = f"{short} is still in progress"
        raise BadInput("goal", reason, f"Stop it first: convoy cancel {short}")
    unfinished = [member for member in members if member.has_work_left and not paths]
    # A planner must not plan a dropped step again, also if that step was finished.
    declined = [last] if last_job.planner and not paths and last not in unfinished else []
    if changes.own:
        job_ids = {member.task.job_id for member in changes.goal}
        owner = [member for member in changes.jobs if member.job_id in job_ids][-1]
        tasks = tuple(dict.fromkeys(change.task_id for change in changes.own))
        try:
            undone = await _revert(
                fleet, owner, paths, tasks, goal_id=state.task.goal_id, keeps_drop=keeps_drop
            )
        except GoalNeeded:
            await _drop(fleet, last_job, unfinished if keeps_drop else ())
            raise
        if not paths and await _has_other_applied_work(fleet, owner, state.task.goal_id, tasks):
            stays = "what you had applied before its follow-up stays: use `git revert` for that"
            undone = replace(undone, summary=f"{undone.summary}; {stays}")
        if not paths and (parts := list_parts(changes.jobs, state.task.goal_id)):
            titles = quoted_titles([goal_title(part.task) for part in parts])
            undone = replace(undone, summary=f"{undone.summary}; that includes the rest of its set: {titles}")
    elif unfinished:
        title = quoted_titles([goal_title(state.task)])
        summary = f"Dropped goal {title}. To continue it after all: convoy retry {short}"
        undone = Undone(last_job.change, summary, PublishOutcome(), last_job, is_reverted=False)
    else:
        refuse_part(changes.goal, "undo")
        raise BadInput("goal", f"{short} has changed nothing", "`convoy apply` brings nothing of it anyway")
    await _drop(fleet, last_job, (*unfinished, *declined))
    return undone


async def _has_other_applied_work(fleet: Fleet, job: JobState, goal_id: str, tasks: Sequence[str]) -> bool:
    inbox = await read_inbox_of(fleet, job)
    applied = inbox.applied_changes(goal_id) if inbox else []
    return any(change.task_id not in tasks and ledger.kept_paths(change) for ledger, change in applied)


async def _undo_job(fleet: Fleet, job: JobState, paths: tuple[str, ...]) -> Undone:
    """Take back a job's own changes where they are now. The goals that it has only carried stay."""
    jobs = await jobs_around(fleet.jobs(), job)
    holder = current_job(job, jobs)
    if not (job.ended and holder.spec and holder.following.wave):
        return await _revert(fleet, job, paths)
    tasks = (state.task for other in jobs for state in other.tasks.values())
    own = [task for task in tasks if task.origin_job_id == job.job_id]
    names = {name for task in own for name in (task.task_id, task.rescue_id)}
    changes = await fleet.workspaces().changes(holder.spec.workspace)
    if not (landed := [change.task_id for change in changes if change.task_id in names]):
        reason = f"the work of {job.job_id[:SHORT_ID]} is now a part of other jobs' goals"
        raise BadInput(
            "job", reason, 'Drop one of those: convoy undo GOAL. Or ask its agent: convoy tell GOAL "…"'
        )
    return await _revert(fleet, holder, paths, tuple(dict.fromkeys(landed)))


async def _drop(fleet: Fleet, job: JobState, states: Sequence[TaskState]) -> None:
    """Mark tasks as given up, and wait until the next command would see that."""
    for state in states:
        task = state.task
        fact = TaskDropped(task_id=task.task_id, round=task.round, by=user_name())
        await write_fact(fleet, job.job_id, fact, f"{task.task_id}/{task.round}")
    task_ids = [state.task.task_id for state in states]
    await _await_drop(
        fleet, job, lambda now: all(now.tasks[task_id].is_marked_dropped for task_id in task_ids)
    )


async def _await_drop(fleet: Fleet, job: JobState, is_marked: Callable[[JobState], bool]) -> None:
    async def marked_job() -> JobState | None:
        now = await fleet.jobs().job(job.job_id) or job
        if is_marked(now):
            return now
        return None

    if await wait_for(marked_job, DROP_SECONDS) is None:
        reason = f"it has not shown the goal as dropped within {DROP_SECONDS:.0f} s"
        raise Unavailable("projection", reason, "See `convoy status`, and check that `convoy projector` runs")


async def _has_only_stopped(fleet: Fleet, job: JobState) -> bool:
    """Return whether a job is a stopped follow-up that has landed nothing, not even a rescued draft."""
    if job.spec is None or not is_fruitless_follow_up(job):
        return False
    rescues = {member.task.rescue_id for member in job.tasks.values()}
    changes = await fleet.workspaces().changes(job.spec.workspace, job.since)
    return not any(change.task_id in rescues for change in changes)


async def _revert(
    fleet: Fleet,
    job: JobState,
    paths: tuple[str, ...],
    tasks: tuple[str, ...] = (),
    *,
    goal_id: str = "",
    keeps_drop: bool = False,
) -> Undone:
    """Take back the changes of these tasks, or else of the whole job."""
    if job.spec is None or not (job.ended or tasks):
        raise BadInput(
            "job", f"{job.job_id} is {job.status}", "Wait for its end, or `convoy cancel` it first"
        )
    workspace = job.spec.workspace
    paths = tuple(normalise(path, "--file") for path in paths)
    if paths:
        await fleet.workspaces().snapshot(workspace, (), after=job.change)
    changes = await fleet.workspaces().changes(workspace)
    drafts = set() if tasks else {member.task.rescue_id for member in job.tasks.values()}
    rescues = tuple(change.task_id for change in changes if change.task_id in drafts)
    reason = f"undone by {user_name()}"
    work = RevertWork(job_id=job.job_id, paths=paths, reason=reason, tasks=tasks, rescues=rescues)
    _check_changed(work, changes)
    log = LogReader(fleet.bus.reader(), fleet.codec, fleet.topics)
    begin = (await log.ends(fleet.topics.proposals))[partition_of(workspace, fleet.topics.partitions)]
    await record_applied(fleet, job)
    authors = authors_of_changes([job])
    titles = quoted_titles(goal_title(authors[name].task) for name in tasks if name in authors)
    view = await fleet.workspaces().view(workspace)
    own = [change for change in changes if work.covers(change.job_id, change.task_id) and not change.commit]
    pending = [one for one in own if view and not paths and one.number not in view.applied]
    await record_choice(fleet, workspace, GoalChoice.DROP, pending)
    task_id, answer = await _land_revert(fleet, job, work, titles)
    failure = await _describe_failed_check(fleet, task_id, answer)
    refusal = _find_refusal(answer, failure, "goal" if tasks else "job", goal_id if pending == own else "")
    if refusal is None:  # no revert reaches what a reset has taken out, so its drop stays recorded
        last_out = taken_out(changes)
        pending = [change for change in pending if change.number > last_out]
    if not (keeps_drop and isinstance(refusal, GoalNeeded)):
        await record_choice(fleet, workspace, GoalChoice.AS_LANDED, pending)
    if refusal is not None:
        raise refusal
    proposed = await _proposed(log, workspace, task_id, begin)
    if not proposed.edits and isinstance(proposed.result, Worked) and proposed.result.stayed:
        raise BadInput("job", proposed.summary, "Drop the later jobs first, or edit the files")
    if not job.ended and (await fleet.jobs().job(job.job_id) or job).ends_as is None:
        published = PublishOutcome("the job goes on, and publishes its branch without these changes")
    else:
        pull_request = await known_pull_request(fleet, job)
        published = await publish(fleet, workspace, answer.change, pull_request, skips_ref=True)
    if job.ended and job.spec.check and not job.has_gate:
        phrase = f"{published.phrase}; the rest is unchecked, since the job has no gate"
        published = PublishOutcome(phrase, published.has_failed)
    summary = proposed.summary
    for other in () if tasks or paths else await _relatives_with_changes(fleet, job):
        summary += f"; job {other} of the same work keeps its changes: convoy undo {other}"
    return Undone(answer.change, summary, published, job)


async def _land_revert(fleet: Fleet, job: JobState, work: RevertWork, titles: str) -> tuple[str, Answer]:
    """Run a revert, and compute it anew if it conflicts with a change that has landed meanwhile."""
    assert job.spec is not None, "the job has changes"
    for _ in range(_TRIES):
        task_id, answer = await run_task(fleet, job.spec.workspace, work, job.change, goal=titles)
        if answer.kind is not AnswerKind.SENT_BACK or answer.check_output:
            break
    return task_id, answer


async def _describe_failed_check(fleet: Fleet, task_id: str, answer: Answer) -> str:
    """Quote the failure for which the gate has refused a revert, and save its whole output."""
    if not answer.check_output:
        return ""
    path = ""
    with suppress(Unavailable, TimeoutError):  # the refusal itself matters more
        async with asyncio.timeout(_OUTPUT_SECONDS):
            if stored := await read_log(fleet.records(), task_id, 1, is_gate=True):
                path = await asyncio.to_thread(save_output, fleet.cache, stored.output)
    return naming_output(quote_failure(answer.check_output), path, "\n")


def _find_refusal(answer: Answer, failure: str, subject: str, pending_goal: str) -> BadInput | None:
    """Return the error for a revert that has not landed."""
    if (refusal := answer.refusal) is not None:
        if pending_goal and refusal.field == "TASK":
            return GoalNeeded(refusal.reason, pending_goal)
        on_board = f"Drop the later work first. {_ASK_AGENT}" if refusal.field == "TASK" else ""
        return BadInput(subject, f"its changes stay: {refusal.reason}", refusal.remedy, on_board=on_board)
    if failure:
        if pending_goal:
            return GoalNeeded(f"the check fails without them:\n{failure}", pending_goal)
        reason = f"its changes stay, because the check fails without them:\n{failure}"
        remedy = "Drop the work that needs them first, or use `git revert` on the branch"
        return BadInput(subject, reason, remedy)
    if answer.kind is not AnswerKind.LANDED:
        return BadInput(
            subject,
            f"its changes stay: {answer.reason}",
            "Drop single files: --file PATH",
            on_board=_ASK_AGENT,
        )
    return None


async def _relatives_with_changes(fleet: Fleet, job: JobState) -> list[str]:
    """Return the short ids of the other jobs that `diff` and `apply` count as one with this job."""
    views = await read_job_views(fleet, (await read_job_changes(fleet, job)).jobs)
    kept = (view.job for view in views if view.job.tally.changes and (not view.undone or view.undone.left))
    return [other.job_id[:SHORT_ID] for other in kept if other.job_id != job.job_id]


def _check_changed(work: RevertWork, changes: Sequence[Change]) -> None:
    """Refuse a named file that the job or the goal has not changed."""
    own = (change for change in changes if work.covers(change.job_id, change.task_id))
    changed = {file.path for change in own for file in change.files}
    for path in work.paths:
        if path not in changed:
            near = get_close_matches(path, changed, 1) or sorted(changed)[:1]
            remedy = f"It has changed {near[0]}, for example" if near else "It has changed no file"
            subject = "goal" if work.tasks else "job"
            raise BadInput("--file", f"the {subject} has not changed {path!a}", remedy)


async def _proposed(log: LogReader, workspace: str, task_id: str, start: int) -> Proposed:
    """Return the git worker's proposal. Without edits it makes no change, and is only on the log."""
    async for _, record in log.of_key(log.topics.proposals, workspace, ProposalRecord, start):
        if record.task_id == task_id and isinstance(record.payload, Proposed):
            return record.payload
    raise Unavailable("log", f"the proposal of task {task_id} is gone", "See `convoy log FILE`")
