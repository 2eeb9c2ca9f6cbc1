"""The forms of the board. Each calls an action, as the command line does, and is safe to send twice."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.apply import ApplyOutcome, apply, find_apply_target
from codeconvoy.orchestrator.actions.cancel import cancel, cancel_task
from codeconvoy.orchestrator.actions.publish import NOT_PUBLISHED, publish_work_of
from codeconvoy.orchestrator.actions.rescue import rescue
from codeconvoy.orchestrator.actions.resolve import resolve
from codeconvoy.orchestrator.actions.retry import retry, retry_task
from codeconvoy.orchestrator.actions.submit import preview, submit
from codeconvoy.orchestrator.actions.tell import about_line, add_rule, tell
from codeconvoy.orchestrator.actions.undo import undo
from codeconvoy.orchestrator.actions.vote import approve_pilot, cast_vote
from codeconvoy.orchestrator.fleet.client import user_name
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.ui.board.forms import Form
from codeconvoy.orchestrator.ui.board.pages.conflict import edited_content, find_conflict, version_of
from codeconvoy.orchestrator.ui.board.pages.new_job import job_of_form
from codeconvoy.orchestrator.ui.board.urls import change_url, conflict_url, job_url, task_url
from codeconvoy.orchestrator.ui.board.visit import Visit
from codeconvoy.orchestrator.views.conflict_sides import Side
from codeconvoy.orchestrator.views.job_result import read_job_changes
from codeconvoy.orchestrator.views.lookup import continuations, latest_retry
from codeconvoy.schemas import ids
from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import JobSpec, PullRequestSpec


@dataclass(frozen=True, slots=True)
class ActionResult:
    """What an action has done, and the page that shows it."""

    message: str
    url: str
    leaves_page: bool = False
    """The browser goes to that page. Otherwise the page with the form shows the result, too."""
    is_warning: bool = False
    """A part of the action has failed, or the user has to finish it."""


Action = Callable[[Visit, Form], Awaitable[ActionResult]]


async def start_job(visit: Visit, form: Form) -> ActionResult:
    """Start a job of goals, as `convoy run GOAL…` does."""
    spec = await asyncio.to_thread(job_of_form, form, visit.fleet)
    # The form holds a random field, so only a repetition has the same key.
    return await _start(visit, spec, "Started.", ids.derived("board", repr(sorted(form.fields.items()))))


async def cancel_job(visit: Visit, form: Form) -> ActionResult:
    """Cancel a job, as `convoy cancel` does."""
    job = await visit.job()
    if job.ended:
        return ActionResult(f"The job has ended already: {job.status}.", job_url(job.job_id))
    if not job.is_cancel_requested:
        await cancel(visit.fleet, job.job_id, user_name(), form.text("reason"))
    return ActionResult("Cancelling. What has landed stays on the branch.", job_url(job.job_id))


async def retry_job(visit: Visit, form: Form) -> ActionResult:
    """Continue the unfinished tasks of a job, as `convoy retry` does."""
    job = await visit.job()
    if (latest := latest_retry(job, await visit.jobs())).job_id != job.job_id:
        return ActionResult("This job continues it already.", job_url(latest.job_id), leaves_page=True)
    if (spec := (await retry(visit.fleet, job, form.amount("budget"))).successor) is None:
        remedy = "Only a job that has ended with work left can be retried"
        raise BadInput("job", f"it is {job.status}", remedy)
    return await _start(visit, spec, "A new job continues the unfinished tasks.")


async def give_rule(visit: Visit, form: Form) -> ActionResult:
    """Give a rule to all agents of a job, as `convoy tell JOB` does."""
    job, text = await visit.job(), form.text("text")
    if all(rule.text != text for rule in job.rules):
        await add_rule(visit.fleet, job, text)
    return ActionResult("Running and later agents get the rule.", job_url(job.job_id))


async def accept_pilot(visit: Visit, form: Form) -> ActionResult:
    """Let a campaign go on after its pilot, as `convoy approve JOB` does."""
    job = await visit.job()
    await approve_pilot(visit.fleet, job.job_id)
    return ActionResult("Approved. The campaign goes on.", job_url(job.job_id))


async def apply_job(visit: Visit, form: Form) -> ActionResult:
    """Merge a job's result into the current branch of its repository, as `convoy apply` does."""
    job, fleet = await visit.job(), visit.fleet
    remedy = f"Run `convoy apply {job.job_id[:SHORT_ID]}` in your clone"
    if not visit.options.is_personal:
        raise BadInput("board", "it is shared, so it changes no working tree", remedy)
    target = await asyncio.to_thread(find_apply_target, await read_job_changes(fleet, job), fleet.cache)
    if target is None or target.branch != form.text("branch"):
        raise BadInput("repository", f"it is not on the branch {form.text('branch')!r}", remedy)
    applied = await apply(fleet, job, target.root, squash=form.has("squash"))
    message = "\n".join(f"{line}." for line in (applied.summary, *applied.notes))
    has_conflicts = applied.outcome is ApplyOutcome.CONFLICTS
    return ActionResult(message, job_url(job.job_id), is_warning=has_conflicts)


async def open_pull_request(visit: Visit, form: Form) -> ActionResult:
    """Push a job's branch and open or update its pull request, as `convoy publish --pr` does."""
    job = (await read_job_changes(visit.fleet, await visit.job())).latest
    wanted = job.spec.pull_request if job.spec else None
    published = await publish_work_of(visit.fleet, job, wanted or PullRequestSpec())
    return _published("", published, job.job_id)


async def undo_job(visit: Visit, form: Form) -> ActionResult:
    """Take a job's changes back, as `convoy undo` does."""
    job = await visit.job()
    undone = await undo(visit.fleet, job, ())
    return _published(f"Change {undone.change}: {undone.summary}.\n", undone.published, job.job_id)


def _published(before: str, published: str, job_id: str) -> ActionResult:
    message = f"{before}{published[:1].upper()}{published[1:]}"
    return ActionResult(message, job_url(job_id), is_warning=published.startswith(NOT_PUBLISHED))


async def send_message(visit: Visit, form: Form) -> ActionResult:
    """Send a message, an answer or a comment on a line, as `convoy tell` and `convoy answer` do."""
    _, shown = await visit.task()
    text, seen, question = form.text("text"), form.number("seen"), form.number("question")
    if form.has("path"):
        text = about_line(text, form.text("path"), form.number("number"), form.text("line"))
    told = await tell(
        visit.fleet, shown.task.task_id, text, is_answer=bool(question), seen=seen, question=question
    )
    continued = "A new job continues the task."
    if told.follow_up is not None:
        return await _start(visit, told.follow_up, continued)
    if told.taken_by != told.job.job_id:
        return ActionResult(continued, job_url(told.taken_by), leaves_page=True)
    return ActionResult(
        "This message was sent already." if told.is_repeated else "Sent.", task_url(told.task)
    )


async def stop_task(visit: Visit, form: Form) -> ActionResult:
    """Stop the agent of one task, as `convoy cancel TASK` does."""
    _, state = await visit.task()
    stopped = await cancel_task(visit.fleet, state.task.task_id)
    message = "Stopped. Its edits are kept." if stopped.is_stopped else f"{stopped.summary}."
    return ActionResult(message, task_url(stopped.state.task))


async def continue_task(visit: Visit, form: Form) -> ActionResult:
    """Continue a stopped or failed task, as `convoy retry TASK` does."""
    _, state = await visit.task()
    task = state.task
    if (later := continuations(await visit.jobs()).get(task.task_id)) is not None:
        return ActionResult("This job continues it already.", job_url(later.job_id), leaves_page=True)
    if task.round != form.number("round"):
        return ActionResult("It was continued already.", task_url(task))
    retried = await retry_task(visit.fleet, task.task_id)
    if retried.is_ending:
        raise BadInput("job", "it is ending", "Try again after its end")
    if retried.successor is not None:
        return await _start(visit, retried.successor, "A new job continues the task.")
    return ActionResult("Its agent goes on.", task_url(task))


async def vote(visit: Visit, form: Form) -> ActionResult:
    """Decide a split vote, as `convoy approve` and `convoy reject` do."""
    job, state = await visit.task()
    approved = form.choice("vote", ("approve", "reject")) == "approve"
    if not state.status.is_open:
        raise BadInput("vote", "it is decided already", "The task's page shows all votes")
    await cast_vote(visit.fleet, job, state, approved=approved, comment=form.text("comment"))
    return ActionResult("Approved." if approved else "Rejected.", job_url(job.job_id))


async def rescue_draft(visit: Visit, form: Form) -> ActionResult:
    """Propose the edits of a failed or cancelled task, as `convoy task rescue` does."""
    _, state = await visit.task()
    done, workspace = await rescue(visit.fleet, state), state.task.workspace
    if done.answer.kind is AnswerKind.SENT_BACK and not done.answer.check_output:
        return ActionResult(
            "The draft has a conflict.", conflict_url(workspace, done.task_id), leaves_page=True
        )
    return _landed("draft", workspace, done.answer, done.published)


async def resolve_conflict(visit: Visit, form: Form) -> ActionResult:
    """Resolve a conflict, as `convoy conflicts resolve` does."""
    opened, fleet = await find_conflict(visit), visit.fleet
    if form.text("version") != version_of(opened):
        reason = "its files have changed since the page was loaded"
        raise BadInput("conflict", reason, "Nothing was resolved. Copy your edits, and reload the page")
    side = form.choice("take", ("ours", "theirs", "edited"))
    edited = partial(edited_content, opened, form, fleet.redact)
    resolved = await resolve(
        fleet, opened, edited if side == "edited" else Side(side), force=form.has("force")
    )
    conflict, answer = opened.conflict, resolved.answer
    if conflict.job_id and resolved.is_accepted:
        message = f"Resolved: {answer.reason}." if answer.reason else "Resolved."
        return ActionResult(message, job_url(conflict.job_id), leaves_page=True)
    return _landed("resolution", conflict.workspace, answer, resolved.published)


def _landed(what: str, workspace: str, answer: Answer, published: str) -> ActionResult:
    if answer.kind is not AnswerKind.LANDED:
        reason = f"it has not landed: {answer.reason}\n{answer.check_output}".strip()
        raise BadInput(what, reason, "Nothing was changed")
    url = change_url(workspace, answer.change) if answer.change else "/"
    return ActionResult(f"Landed, {published}.", url, leaves_page=True)


async def _start(visit: Visit, spec: JobSpec, message: str, key: str = "") -> ActionResult:
    fleet = visit.fleet
    # Somebody is watching, so the job waits for answers as it does at a terminal.
    spec = replace(spec, human=replace(spec.human, at_terminal=True))
    looked = await asyncio.to_thread(preview, spec, fleet.roles, fleet.cache)
    await asyncio.to_thread(visit.options.provide_workers, looked.spec)
    job_id = await submit(fleet, looked.submitted, key=key)
    return ActionResult(message, job_url(job_id), leaves_page=True)
