"""Handles the forms that a browser posts to the board, such as start, cancel, retry and apply.

Each handler does what a command of `convoy` does, and is safe if the form is sent twice.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from codeconvoy.orchestrator.actions.applying.apply import (
    ApplyOptions,
    ApplyOutcome,
    PendingApply,
    find_applied_work,
    find_apply_target,
    prepare_apply,
)
from codeconvoy.orchestrator.actions.applying.merge_check import ApplyCheck, checking_here
from codeconvoy.orchestrator.actions.applying.record_applied import after_apply
from codeconvoy.orchestrator.actions.applying.record_refusal import after_refusal
from codeconvoy.orchestrator.actions.applying.selection import apply_together, prepare_goal, prepare_whole
from codeconvoy.orchestrator.actions.by_hand.rescue import rescue
from codeconvoy.orchestrator.actions.by_hand.resolve import resolve
from codeconvoy.orchestrator.actions.by_hand.vote import accept_plan, approve_pilot, cast_vote
from codeconvoy.orchestrator.actions.continuing.continuation import Continuation
from codeconvoy.orchestrator.actions.publishing.choices import GoalNeeded
from codeconvoy.orchestrator.actions.publishing.publish import publish_work_of
from codeconvoy.orchestrator.client.control import Steer
from codeconvoy.orchestrator.client.groups import GroupSteering
from codeconvoy.orchestrator.client.steering import Steering, Stopped, Undone
from codeconvoy.orchestrator.client.threads import in_thread
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.ui.board.forms import Form
from codeconvoy.orchestrator.ui.board.pages.conflict import check_version, edited_content, find_conflict
from codeconvoy.orchestrator.ui.board.pages.group import find_group
from codeconvoy.orchestrator.ui.board.pages.new_job import job_of_form, read_allowed
from codeconvoy.orchestrator.ui.board.urls import (
    change_url,
    conflict_url,
    group_url,
    job_url,
    result_url,
    task_url,
)
from codeconvoy.orchestrator.ui.board.visit import Visit
from codeconvoy.orchestrator.views.lookup import continuations, latest_retry
from codeconvoy.orchestrator.views.needs_person.conflict_sides import Side
from codeconvoy.orchestrator.views.pull_requests.pull_status import status_with_ci
from codeconvoy.orchestrator.views.results.job_result import read_job_changes
from codeconvoy.orchestrator.views.results.whole_result import read_whole_result_of
from codeconvoy.schemas import ids
from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_spec import PullRequestSpec
from codeconvoy.schemas.options.table import JobOptions
from codeconvoy.schemas.parts.agent_choice import PARTS
from codeconvoy.schemas.parts.attachments import joined
from codeconvoy.workers.sandbox.command_log import CommandLog


@dataclass(frozen=True, slots=True)
class ActionResult:
    message: str
    url: str
    leaves_page: bool = False
    """The browser goes to that page. Otherwise the page with the form shows the result, too."""
    is_warning: bool = False
    """A part of the action has failed, or the user has to finish it."""


type Action = Callable[[Visit, Form], Awaitable[ActionResult]]


async def start_job(visit: Visit, form: Form) -> ActionResult:
    spec = await asyncio.to_thread(job_of_form, form, visit.fleet, await read_allowed(visit))
    visit.options.check_job(spec)
    # The form holds a random field, so only a repetition has the same key.
    hashes = (file.sha256 for file in spec.all_attachments)
    key = ids.derived("board", repr(sorted(form.fields.items())), *hashes)
    job_id = await visit.control.start(spec, key=key)
    return ActionResult("Started.", result_url(job_id), leaves_page=True)


async def cancel_job(visit: Visit, form: Form) -> ActionResult:
    job = await visit.job()
    if job.ended:
        return ActionResult(f"The job has ended already: {status_with_ci(job)}.", job_url(job.job_id))
    await visit.control.steering(visit.fleet).cancel(job.job_id, form.text("reason"))
    return ActionResult("Cancelling. What is ready stays in the result.", job_url(job.job_id))


async def retry_job(visit: Visit, form: Form) -> ActionResult:
    job = await visit.job()
    if (latest := latest_retry(job, await visit.family(job))).job_id != job.job_id:
        return ActionResult(
            "The job was retried already. This is the retry.", job_url(latest.job_id), leaves_page=True
        )
    message = (
        f"The job has {status_with_ci(job)}: nothing is left to do." if job.ended else "The job goes on."
    )
    retry = partial(Steering.retry, wanted=job.job_id, budget=form.amount("budget"))
    return await _steer(visit, retry, message)


async def update_result(visit: Visit, form: Form) -> ActionResult:
    job = await visit.job()
    update = partial(Steering.update, wanted=job.job_id, here=Path.cwd())
    continuation = await steer_checked(visit, update)
    if continuation.successor is None and continuation.job.ended:
        return ActionResult("The result is up to date.", result_url(continuation.job_id))
    return ActionResult("Updating the result.", result_url(continuation.job_id), leaves_page=True)


async def give_rule(visit: Visit, form: Form) -> ActionResult:
    job = await visit.job()
    text = form.text("text")
    if all(rule.text != text for rule in job.rules):
        await visit.control.steer(partial(Steering.tell, wanted=job.job_id, text=text))
    return ActionResult("Running and later agents get the rule.", job_url(job.job_id))


async def accept_pilot(visit: Visit, form: Form) -> ActionResult:
    job = await visit.job()
    await approve_pilot(visit.fleet, job.job_id)
    await visit.control.resume(job)
    return ActionResult("Approved. The campaign goes on.", job_url(job.job_id))


async def start_plan(visit: Visit, form: Form) -> ActionResult:
    job = await visit.job()
    edited: str | None = form.text("plan")
    if edited == form.text("shown"):  # the form hides secrets, which the steps must not lose
        edited = None
    await accept_plan(visit.fleet, job, form.number("question"), edited)
    await visit.control.resume(job)
    return ActionResult("The plan has started.", result_url(job.job_id))


async def apply_result(visit: Visit, form: Form) -> ActionResult:
    job = await visit.job()
    root = await _find_working_tree(visit, form, job)
    read = partial(read_whole_result_of, visit.fleet, job)
    return await _apply(visit, form, job, await prepare_whole(visit.fleet, read, root, form.has("squash")))


async def approve_group(visit: Visit, form: Form) -> ActionResult:
    group = await find_group(visit)
    url = group_url(group.members[0].job_id)
    if group.is_approved:
        return ActionResult("The pilot is approved already.", url)
    control = visit.control
    steering = GroupSteering(visit.fleet, group.owner, group.spec.name)
    async with in_thread(control.attend_group(await steering.open_specs())):
        await steering.approve()
        if control.starts_workers:
            for job_id in await steering.unfinished_jobs():
                await asyncio.to_thread(control.keep_fleet, job_id)
    return ActionResult("Approved. The other targets begin.", url)


async def apply_job(visit: Visit, form: Form) -> ActionResult:
    job = await visit.job()
    root = await _find_working_tree(visit, form, job)
    pending = await prepare_apply(visit.fleet, job, root, squash=form.has("squash"))
    return await _apply(visit, form, job, [pending])


async def apply_goal(visit: Visit, form: Form) -> ActionResult:
    job, state = await visit.task()
    root = await _find_working_tree(visit, form, job)
    return await _apply(visit, form, job, [await prepare_goal(visit.fleet, job, state, root)])


async def adapt_goal(visit: Visit, form: Form) -> ActionResult:
    _, state = await visit.task()
    await visit.control.steering(visit.fleet).put_first(state.task.task_id)
    return await update_result(visit, form)


async def _find_working_tree(visit: Visit, form: Form, job: JobState) -> Path:
    fleet = visit.fleet
    remedy = f"Run `convoy apply {job.job_id[:SHORT_ID]}` in your clone"
    if not visit.options.is_personal:
        raise BadInput("board", "it is shared, so it changes no working tree", remedy)
    target = await asyncio.to_thread(find_apply_target, await read_job_changes(fleet, job), fleet.cache)
    if target is None or target.branch != form.text("branch"):
        raise BadInput("repository", f"it is not on the branch {form.text('branch')!r}", remedy)
    return target.root


async def _apply(visit: Visit, form: Form, job: JobState, parts: Sequence[PendingApply]) -> ActionResult:
    fleet = visit.fleet
    commits = "-".join(part.plan.commit for part in parts)
    if form.has("commit") and commits != form.text("commit"):  # a script may leave it out
        raise BadInput("job", "its result has changed since the page was loaded", "Read the page again")
    check = ApplyCheck(checking_here(visit.options.settings, CommandLog()))
    options = ApplyOptions(check, leaves_conflicts=False)
    action = parts[-1].take_out if form.has("take_out") else partial(apply_together, parts)
    try:
        applied = await asyncio.to_thread(action, options)
    except (BadInput, Unavailable) as error:
        if not form.has("take_out"):
            await after_refusal(fleet, parts, error)
        raise
    notes = await after_apply(fleet, job)
    message = "\n".join(f"{line}." for line in (applied.summary, *applied.notes, *notes))
    return ActionResult(message, result_url(job.job_id), is_warning=applied.outcome is ApplyOutcome.CONFLICTS)


async def open_pull_request(visit: Visit, form: Form) -> ActionResult:
    job = (await read_job_changes(visit.fleet, await visit.job())).latest
    wanted = job.spec.pull_request if job.spec else None
    published = await publish_work_of(visit.fleet, job, wanted or PullRequestSpec())
    message = f"{published.phrase[:1].upper()}{published.phrase[1:]}"
    return ActionResult(message, result_url(job.job_id), is_warning=published.has_failed)


async def undo_job(visit: Visit, form: Form) -> ActionResult:
    job = await visit.job()
    undone = await visit.control.steering(visit.fleet).undo(job.job_id)
    message = "Dropped."
    if visit.options.is_personal and (pending := await find_applied_work(visit.fleet, job, None)):
        message += f" Your branch {pending.branch} still has this work."
    return _report_drop(message, undone, job)


def _report_drop(message: str, undone: Undone, job: JobState) -> ActionResult:
    if undone.published.has_failed:
        message += f"\nThe result was {undone.published.phrase}"
    return ActionResult(message, result_url(job.job_id), is_warning=undone.published.has_failed)


async def send_message(visit: Visit, form: Form) -> ActionResult:
    _, shown = await visit.task()
    text = form.text("text")
    seen = form.number("seen")
    question = form.number("question")
    tell = partial(
        Steering.tell,
        wanted=shown.task.task_id,
        text=text,
        is_answer=bool(question),
        seen=seen,
        question=question,
        attachments=joined(form.files.get("attach", ())),
        limits=_read_choice(form),
    )
    return await _steer(visit, tell)


def _read_choice(form: Form) -> JobOptions:
    """Return the agent, model and effort that a visitor has changed."""
    agent, model, effort = (form.text(name).strip() or None for name in PARTS)
    return JobOptions(agent=agent, model=model, effort=effort)


async def stop_task(visit: Visit, form: Form) -> ActionResult:
    _, state = await visit.task()
    stopped = await visit.control.steering(visit.fleet).cancel(state.task.task_id)
    assert isinstance(stopped, Stopped), "a task was named"
    message = "Stopped. Its edits are kept." if stopped.is_stopped else f"{stopped.summary}."
    return ActionResult(message, task_url(stopped.state.task))


async def drop_goal(visit: Visit, form: Form) -> ActionResult:
    job, state = await visit.task()
    try:
        undone = await visit.control.steering(visit.fleet).undo(state.task.task_id, keeps_drop=True)
    except GoalNeeded as needed:
        message = (
            "The goal is dropped, but other work needs its changes. Update the result to have agents adapt "
            f"that work, drop that work too, or restore the goal.\nThe reason: {needed.cause}"
        )
        return ActionResult(message, result_url(job.job_id), is_warning=True)
    return _report_drop("Dropped.", undone, job)


async def restore_goal(visit: Visit, form: Form) -> ActionResult:
    _, state = await visit.task()
    continuation = await steer_checked(visit, partial(Steering.retry, wanted=state.task.task_id))
    return ActionResult("The goal is no longer dropped.", result_url(continuation.job_id), leaves_page=True)


async def continue_task(visit: Visit, form: Form) -> ActionResult:
    job, state = await visit.task()
    task = state.task
    if (later := continuations(await visit.family(job)).get(task.task_id)) is not None:
        return ActionResult(
            "This later job continues the task already.", job_url(later.job_id), leaves_page=True
        )
    if task.round != form.number("round"):
        return ActionResult("The task was continued already.", task_url(task))
    retry = partial(Steering.retry, wanted=task.task_id, limits=_read_choice(form))
    return await _steer(visit, retry, "Its agent goes on.")


async def vote(visit: Visit, form: Form) -> ActionResult:
    job, state = await visit.task()
    approved = form.choice("vote", ("approve", "reject")) == "approve"
    if not state.status.is_open:
        raise BadInput("vote", "it is decided already", "The task's page shows all votes")
    await cast_vote(visit.fleet, job, state, approved=approved, comment=form.text("comment"))
    await visit.control.resume(job)
    return ActionResult("Approved." if approved else "Rejected.", job_url(job.job_id))


async def rescue_draft(visit: Visit, form: Form) -> ActionResult:
    _, state = await visit.task()
    done = await rescue(visit.fleet, state, visit.options.settings)
    workspace = state.task.workspace
    if done.answer.kind is AnswerKind.SENT_BACK and not done.answer.check_output:
        return ActionResult(
            "The draft has a conflict.", conflict_url(workspace, done.task_id), leaves_page=True
        )
    return _landed("draft", workspace, done.answer, done.published)


async def resolve_conflict(visit: Visit, form: Form) -> ActionResult:
    opened = await find_conflict(visit)
    fleet = visit.fleet
    check_version(opened, form)
    side = form.choice("take", ("ours", "theirs", "edited"))
    edited = partial(edited_content, opened, form, fleet.redact)
    resolution = edited if side == "edited" else Side(side)
    conflict = opened.conflict
    job = await fleet.jobs().job(conflict.job_id) if conflict.job_id else None
    resolved = await resolve(fleet, opened, resolution, force=form.has("force"))
    answer = resolved.answer
    if job is not None and answer.kind is AnswerKind.SENT_BACK and answer.check_output:
        message = f"Your resolution fails the check. Correct it, and land it again.\n{answer.check_output}"
        return ActionResult(message, conflict_url(conflict.workspace, conflict.task_id), is_warning=True)
    if job is not None and resolved.is_accepted:
        await visit.control.resume(job)
        message = f"Resolved: {answer.reason}." if answer.reason else "Resolved."
        return ActionResult(message, job_url(conflict.job_id), leaves_page=True)
    return _landed("resolution", conflict.workspace, answer, resolved.published)


def _landed(what: str, workspace: str, answer: Answer, published: str) -> ActionResult:
    if answer.kind is not AnswerKind.LANDED:
        reason = f"it was not accepted: {answer.reason}\n{answer.check_output}".strip()
        raise BadInput(what, reason, "Nothing was changed")
    url = change_url(workspace, answer.change) if answer.change else "/"
    return ActionResult(f"Accepted, {published}.", url, leaves_page=True)


async def steer_checked(visit: Visit, steer: Steer) -> Continuation:
    """Run `steer`, such as a retry or a message, unless it needs a new job that is not allowed.

    If `steer` asks for a new job, the board's `check_job` may raise before that job is submitted.
    """

    async def checked(steering: Steering) -> Continuation:
        continuation = await steer(steering)
        if continuation.successor is not None:
            visit.options.check_job(continuation.successor)
        return continuation

    return await visit.control.steer(checked)


async def _steer(visit: Visit, steer: Steer, message: str = "") -> ActionResult:
    continuation = await steer_checked(visit, steer)
    state = continuation.state
    url = job_url(continuation.job_id)
    if continuation.is_in_new_job:
        subject = "the goal" if state else "the unfinished goals"
        return ActionResult(f"Continuing {subject}.", url, leaves_page=True)
    if continuation.is_repeated:
        message = "This message was sent already."
    return ActionResult(message or continuation.receipt, task_url(state.task) if state else url)
