"""Sends a user's review comments to the agents, and reads sent comments and their answers from the jobs.

Agents that have finished share one follow-up. An agent whose job still runs gets its comments in that job.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.continuing.comments import CommentBatch, answers_of
from codeconvoy.orchestrator.actions.continuing.continuation import Continuation
from codeconvoy.orchestrator.actions.continuing.successor import plan_successor
from codeconvoy.orchestrator.actions.continuing.tell import plan_follow_up
from codeconvoy.orchestrator.actions.send_request import send_command
from codeconvoy.orchestrator.actions.uploads import store_uploads
from codeconvoy.orchestrator.fleet.client_records import user_name
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.job_file.attachment_checks import check_recipient
from codeconvoy.orchestrator.views.lookup import latest_task, task_in
from codeconvoy.orchestrator.views.tasks.task_view import TaskView
from codeconvoy.orchestrator.views.titles import task_title
from codeconvoy.schemas import ids
from codeconvoy.schemas.commands import TellCommand
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.job.steering.conversations import with_message
from codeconvoy.schemas.job.steering.task_commands import takes_messages
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.job_facts import MessageSent
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.parts.attachments import Upload
from codeconvoy.schemas.parts.messages import MAX_MESSAGE_BYTES, ReviewComment, UserMessage, files_of_comments
from codeconvoy.workers.job_projection.job_search import jobs_for_task, latest_first

type Review = Mapping[str, Sequence[ReviewComment]]
"""The comments for each goal id."""


@dataclass(frozen=True, slots=True)
class ReviewPlan:
    """How unsent review comments reach their agents: commands for running jobs, and one follow-up job."""

    commands: Sequence[TellCommand] = ()
    follow_up: JobSpec | None = None
    job: JobState | None = None
    """The job whose settings the follow-up has, or else a running one. None if nothing is left to send."""


@dataclass(frozen=True, slots=True)
class SentComment:
    """A review comment that was sent to an agent, with the job and the task that hold it.

    If several jobs hold the comment, this is the job that has answered it, or else the latest one.
    """

    comment: ReviewComment
    goal_id: str
    message: UserMessage
    job: JobState
    state: TaskState | None = None
    """None until the job has created its tasks."""

    @property
    def is_done(self) -> bool:
        state = self.state
        return state is not None and state.status is TaskStatus.DONE and self.message not in state.unread

    @property
    def needs_user(self) -> bool:
        return self.state is not None and TaskView(self.job, self.state).question is not None

    @property
    def answer(self) -> str:
        """The agent's answer to this one comment; empty if it has given none."""
        return answers_of(self.state).by_number.get(self.comment.number, "") if self.state else ""

    @property
    def general_answer(self) -> str:
        """The agent's reply to the whole review."""
        return answers_of(self.state).general if self.state and self.is_done else ""


async def send_review(fleet: Fleet, review: Review, uploads: Sequence[Upload] = ()) -> Continuation:
    """Send a user's review comments to the agents that still run, and plan a follow-up for the finished ones.

    A comment that was sent before is not sent again.

    `uploads` has the contents of the comments' attachments.

    Raises:
        BadInput: an agent can't take its comments.
        Unavailable: no orchestrator answers.
    """
    found = {job.job_id: job for goal_id in review for job in await jobs_for_task(fleet.jobs(), goal_id)}
    jobs = latest_first(found.values())
    plan = plan_review(jobs, review, user_name())
    if plan.job is None:
        return Continuation(task_in(jobs, next(iter(review)))[0], is_repeated=True)
    for goal_id, comments in review.items():
        _, state = latest_task(jobs, goal_id)
        check_recipient(fleet.roles.get(state.task.role), files_of_comments(comments))
    await store_uploads(fleet, uploads)
    successor = await plan_successor(fleet, plan.job, plan.follow_up) if plan.follow_up else None
    taken_by = ""
    for command in plan.commands:
        key = ids.derived("review", *(comment.id for comment in command.comments))
        taken_by = await send_command(fleet, command, key)
    return Continuation(plan.job, successor=successor, taken_by="" if successor else taken_by)


def plan_review(jobs: Sequence[JobState], review: Review, by: str) -> ReviewPlan:
    """Plan how to send the unsent comments of a review: one message for the agent of each goal.

    The agent of a running job gets a command. The agents of ended jobs share one follow-up. `by` is the
    sender.

    Raises:
        BadInput: an agent can't take its comments.
    """
    known = {sent.comment.id for sent in sent_comments(jobs, review)}
    unsent = [(goal_id, one) for goal_id in review for one in review[goal_id] if one.id not in known]
    if not unsent:
        return ReviewPlan()
    holders = {goal_id: latest_task(jobs, goal_id) for goal_id in dict(unsent)}
    # A running task keeps its earlier answers, so no number is used twice.
    batch = CommentBatch({state.task.task_id: _last_number(state) for _, state in holders.values()})
    for goal_id, comment in unsent:
        _, state = holders[goal_id]
        if batch.add(state.task.task_id, str(comment), record=comment) is None:
            reason = f"those on “{task_title(state)}” exceed one message of {MAX_MESSAGE_BYTES:,} bytes"
            raise BadInput("comments", reason, "Shorten or delete some of them")
    texts = batch.messages
    commands = []
    running = [(job, state) for job, state in holders.values() if takes_messages(job)]
    for job, state in running:
        task_id = state.task.task_id
        text = texts.pop(task_id)
        comments = batch.comments[task_id]
        with_message(state, MessageSent(task_id=task_id, text=text, by=by, comments=comments))  # may refuse
        command = TellCommand(job_id=job.job_id, task_id=task_id, text=text, by=by, comments=comments)
        commands.append(replace(command, attachments=files_of_comments(comments)))
    if not texts:
        return ReviewPlan(commands, job=running[-1][0])
    ended = latest_first(job for job, _ in holders.values() if not takes_messages(job))
    return ReviewPlan(commands, plan_follow_up(jobs, texts, by, comments=batch.comments), ended[0])


def _last_number(state: TaskState) -> int:
    return max((comment.number for message in state.task.messages for comment in message.comments), default=0)


def sent_comments(jobs: Sequence[JobState], goal_ids: Collection[str]) -> list[SentComment]:
    """Return the review comments that these jobs hold for some goals, the oldest first.

    Comments from a pull request are left out, since they are answered on the forge.
    """
    found: dict[str, SentComment] = {}
    for job in reversed(latest_first(job for job in jobs if job.refusal is None)):
        for sent in _comments_in(job):
            earlier = found.get(sent.comment.id)
            is_settled = earlier is not None and earlier.is_done
            if sent.comment.id and sent.goal_id in goal_ids and not is_settled:
                found[sent.comment.id] = sent
    return list(found.values())


def _comments_in(job: JobState) -> Iterator[SentComment]:
    for planned in job.spec.retry.tasks if job.spec else ():
        for message in planned.messages if planned.continues else ():
            yield from (SentComment(one, planned.continues[-1], message, job) for one in message.comments)
    for state in job.tasks.values():
        for message in state.task.messages if kind_of(state.task.work).takes_messages else ():
            yield from (SentComment(one, state.task.goal_id, message, job, state) for one in message.comments)
