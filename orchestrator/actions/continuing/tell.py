"""Sends a message or an answer to the agent of a task, or plans the follow-up if its job has ended.

A rule is a message to all agents of a job.
"""

import dataclasses
from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.continuing.continuation import Continuation
from codeconvoy.orchestrator.actions.continuing.successor import plan_successor
from codeconvoy.orchestrator.actions.send_request import send_command
from codeconvoy.orchestrator.actions.uploads import store_uploads
from codeconvoy.orchestrator.fleet.client_records import user_name
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.job_file.attachment_checks import attachment_problems, check_recipient
from codeconvoy.orchestrator.job_file.task_commands import check_text
from codeconvoy.orchestrator.views.lookup import continuing_jobs, find_job, latest_retry, latest_task, task_in
from codeconvoy.schemas import ids
from codeconvoy.schemas.commands import AnswerCommand, RuleCommand, TellCommand
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import JobState, TaskState
from codeconvoy.schemas.job.steering.conversations import with_message
from codeconvoy.schemas.job.steering.follow_up import follow_up
from codeconvoy.schemas.job.steering.planner_retry import retry_with_message
from codeconvoy.schemas.job.steering.task_commands import takes_messages
from codeconvoy.schemas.job.user_rules import check_rules
from codeconvoy.schemas.job_facts import JobStatus, MessageSent
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.parts.attachments import Attachment, joined, without_contents
from codeconvoy.schemas.parts.messages import ReviewComment, files_of_comments, new_rule
from codeconvoy.workers.job_projection.job_search import family_of, jobs_for_task
from codeconvoy.workers.result.identity import BranchFinder


async def tell(
    fleet: Fleet,
    wanted: str,
    text: str,
    *,
    is_answer: bool = False,
    usd: float | None = None,
    seen: int | None = None,
    question: int = 0,
    attachments: Sequence[Attachment] = (),
    interrupts: bool = False,
) -> Continuation:
    """Send a text to the agent of a task, or of the latest task that continues it.

    Args:
        wanted: the task's id, or its first characters.
        is_answer: the text answers the agent's open question.
        usd: the budget of a follow-up; None: the job's again.
        seen: the number of the last message that the user has seen. With it, a repeated call has no effect.
        question: the number of the question that the user has read, if it must still be the open one.
        interrupts: a running agent is stopped for the message, and continues with it.

    Raises:
        BadInput: the text is empty or too long, or the task can't take it.
        Unavailable: no orchestrator answers.
    """
    jobs = await jobs_for_task(fleet.jobs(), wanted)
    job, state = latest_task(jobs, task_in(jobs, wanted)[1].task.task_id)
    task = state.task
    if seen is not None and any(message.number > seen and message.text == text for message in task.messages):
        return Continuation(job, state, is_repeated=True)
    if question and (state.question is None or state.question.number != question):
        raise BadInput("question", "it is not open any more", "Send a message to the agent instead")
    command = _command_for(state, text, user_name(), is_answer=is_answer, interrupts=interrupts)
    check_recipient(fleet.roles.get(task.role), attachments)
    command = replace(command, attachments=without_contents(attachments))
    if not takes_messages(job):
        if state.status.is_open and not job.ended:
            return Continuation(job, state, is_ending=True)
        spec = plan_follow_up(jobs, {task.task_id: text}, command.by, usd, command.attachments)
        await store_uploads(fleet, attachments)
        return Continuation(job, state, await plan_successor(fleet, job, spec))
    assert job.spec is not None, "a job with tasks has a spec"
    if usd not in (None, job.spec.budget.usd):
        raise BadInput("--budget", f"job {job.job_id} has not ended, and keeps its budget", "Leave it out")
    await store_uploads(fleet, attachments)
    key = "" if seen is None else ids.derived("message", task.task_id, seen, text)
    return Continuation(job, state, taken_by=await send_command(fleet, command, key))


async def tell_planner(
    fleet: Fleet, job: JobState, text: str, usd: float | None = None, attachments: Sequence[Attachment] = ()
) -> Continuation:
    """Plan a retry that passes the user's message to the planner of a job that has ended.

    If the job is still ending, plan nothing, and return a continuation with `is_ending`.

    Raises:
        BadInput: the text is empty or too long, or no step of the job can continue.
    """
    check_text(text)
    job = await find_job(fleet.jobs(), job.job_id)  # the caller may have waited for its end
    if not job.ended:
        return Continuation(job, is_ending=True)
    spec = retry_with_message(job, text)
    spec = replace(spec, attachments=joined(spec.attachments, attachments))
    return Continuation(job, successor=await plan_successor(fleet, job, spec, usd))


async def add_rule(
    fleet: Fleet, job: JobState, text: str, attachments: Sequence[Attachment] = ()
) -> JobState:
    """Give a rule to the running and later agents of a job, or of its latest retry. Return that job.

    Raises:
        BadInput: the text is empty, the job's rules would be too long, or the job has ended.
        Unavailable: no orchestrator answers.
    """
    check_text(text)
    job = latest_retry(job, await family_of(fleet.jobs(), job))
    if job.ended:
        remedy = f'Continue it with the rule: convoy retry {job.job_id[:SHORT_ID]} --rule "…"'
        if job.status is JobStatus.SUCCEEDED:
            remedy = "Name a task to resume its agent"
        raise BadInput("job", f"{job.job_id} has ended, so no agent would get the rule", remedy)
    named = without_contents(attachments)
    if named and job.spec is not None:
        if text in job.rule_texts:
            raise BadInput("text", "the job has this rule already", "Send the files with another text")
        for problem in attachment_problems(replace(job.spec, attachments=named), fleet.roles):
            raise problem
        await store_uploads(fleet, attachments)
    await send_command(fleet, RuleCommand(job_id=job.job_id, text=text, by=user_name(), attachments=named))
    return job


async def add_rules(
    fleet: Fleet, retry: Continuation, texts: Sequence[str], attachments: Sequence[Attachment] = ()
) -> Continuation:
    """Add rules, which are instructions for all agents of a job, to the outcome of `convoy retry`.

    If the retry is a new job, the rules go into its spec. If the old job is still open, they are sent to it.

    Raises:
        BadInput: a text is empty, the rules would be too long, or the job has succeeded.
        Unavailable: no orchestrator answers.
    """
    if (spec := retry.successor) is None:
        for text in texts:
            await add_rule(fleet, retry.job, text, attachments)
        return retry
    for text in texts:
        check_text(text)
    rules = tuple(dict.fromkeys((*spec.retry.rules, *texts)))
    check_rules(map(new_rule, rules))
    spec = replace(spec, attachments=joined(spec.attachments, attachments))
    return dataclasses.replace(retry, successor=replace(spec, retry=replace(spec.retry, rules=rules)))


def _command_for(
    state: TaskState, text: str, by: str, *, is_answer: bool, interrupts: bool
) -> TellCommand | AnswerCommand:
    check_text(text)
    job_id = state.task.job_id
    task_id = state.task.task_id
    question = 0
    if is_answer:
        question = state.question.number if state.question else 1
    with_message(state, MessageSent(task_id=task_id, text=text, by=by, question=question))
    if is_answer:
        return AnswerCommand(job_id=job_id, task_id=task_id, text=text, by=by, question=question)
    return TellCommand(job_id=job_id, task_id=task_id, text=text, by=by, interrupts=interrupts)


def plan_follow_up(
    jobs: Sequence[JobState],
    texts: Mapping[str, str],
    by: str,
    usd: float | None = None,
    attachments: tuple[Attachment, ...] = (),
    comments: Mapping[str, tuple[ReviewComment, ...]] | None = None,
) -> JobSpec:
    """Return one job in which each of some finished tasks gets a message, in its stored conversation.

    Args:
        jobs: the jobs of these tasks with their families, and the open jobs.
        texts: the message for each task id. The new job has the settings of the latest of their jobs.
        by: the sender's name.
        usd: the new job's budget; None: the same amount again.
        attachments: the stored files that go with each message.
        comments: the comments in the message of each task id, if the messages are a review.

    Raises:
        BadInput: a task is unknown, still running, or can't take its message.
    """
    states: dict[str, TaskState] = {}
    sources: list[JobState] = []
    for task_id, text in texts.items():
        check_text(text)
        job, state = latest_task(jobs, task_id)
        if takes_messages(job) or state.status.is_open:
            raise BadInput(
                "TASK", f"job {job.job_id} has not ended", f"Wait for it: convoy watch {job.job_id}"
            )
        sent = MessageSent(task_id=state.task.task_id, text=text, by=by, attachments=attachments)
        if comments:
            sent = replace(sent, comments=comments.get(task_id, ()))
            sent = replace(sent, attachments=joined(attachments, files_of_comments(sent.comments)))
        states[sent.task_id] = with_message(states.get(sent.task_id, state), sent)
        sources.append(job)
    if len(set(map(BranchFinder().repository_of, sources))) != 1:
        raise BadInput("TASK", "a follow-up needs tasks of exactly one repository", "Start one for each")
    recipients = list(states.values())
    latest = max(sources, key=lambda job: job.submitted_at)
    spec = follow_up(latest, recipients, len(continuing_jobs(jobs, recipients)), jobs)
    if usd is None:
        return spec
    return replace(spec, budget=spec.budget.with_usd(usd))
