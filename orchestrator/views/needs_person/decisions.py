"""Finds the split votes that wait for a person, and the votes on a task."""

from collections.abc import Sequence
from dataclasses import dataclass

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.reviews.earlier_votes import veto_in
from codeconvoy.schemas.job.reviews.voting import awaits_vote, ballots_of
from codeconvoy.schemas.job.state import JobState, TaskState
from codeconvoy.schemas.parts.votes import PERSON, Ballot


@dataclass(frozen=True, slots=True)
class OpenDecision:
    """A change on which the reviewers disagree, or of which a person has rejected an earlier version."""

    job_id: str
    task_id: str
    """The arbiter's task. Each version of the change gets a new one."""
    author: str
    """The author's task; empty if the vote is about one file."""
    path: str
    goal: str
    ballots: tuple[Ballot, ...]
    deadline: int
    """When the change counts as rejected, in milliseconds since the epoch; 0: not set yet."""
    rejection: Ballot | None = None
    """A person's vote against an earlier version."""
    reply: str = ""
    """The author's reply to the votes on earlier versions."""


def open_decisions(job: JobState) -> list[OpenDecision]:
    return [
        OpenDecision(
            job.job_id,
            task_id,
            state.author,
            state.task.path,
            state.task.goal,
            votes_on(job, state),
            max(0, state.deadline),
            veto_in(job, work.earlier_votes),
            work.reply,
        )
        for task_id, state in job.tasks.items()
        if awaits_vote(state) and (work := state.task.review) is not None
    ]


def decision_of(job: JobState, state: TaskState) -> OpenDecision:
    """Return the split vote that waits for a person on a task, or raise `BadInput`.

    `state` is the task that wrote the change, or the task of the arbiter, who decides the vote.
    """
    task_id = state.task.task_id
    decisions = open_decisions(job)
    for decision in decisions:
        if (
            task_id in (decision.task_id, decision.author)
            or job.tasks[decision.task_id].unit == state.unit == decision.path
        ):
            return decision
    waiting = ", ".join(decision.task_id for decision in decisions)
    if decisions:
        remedy = f"These tasks wait for a decision: {waiting}"
    else:
        remedy = "`convoy watch` shows when a vote is split"
    raise BadInput("TASK", f"task {task_id} is {state.status}, and waits for no decision", remedy)


def judged_author(job: JobState, state: TaskState) -> TaskState:
    """Return the task whose edits the task `state` reviews or tests; else `state` itself."""
    if state.author:
        return job.tasks[state.author]
    unit = job.units.get(state.unit)
    is_about_file = unit is not None and unit.authors and state.task.task_id not in unit.authors
    if unit is not None and is_about_file:
        return job.tasks[unit.authors[-1]]
    return state


def votes_on(job: JobState, state: TaskState) -> tuple[Ballot, ...]:
    """Return all reviewers' votes on the proposals of a task, oldest first.

    If the task is itself a review, return the votes that it was shown, and then its own.
    """
    if (work := state.task.review) is not None:
        return (*work.ballots, *ballots_of([state]))
    return ballots_of(voter for voter in job.tasks.values() if voter.author == state.task.task_id)


def arbitrations_of(job: JobState, path: str, change: int) -> Sequence[Ballot]:
    """Return the votes that people have cast on the file `path`, at change `change` or later.

    They are read from the job's tasks, since only the votes of agents are among the file's events.
    """
    voters = (task for task in job.tasks.values() if task.task.role == PERSON and task.task.path == path)
    return ballots_of(voter for voter in voters if voter.change >= change)
