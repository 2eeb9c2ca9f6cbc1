"""Keeps the facts about a job's pull request. They come after the job's end, and change nothing else."""

from msgspec.structs import replace

from codeconvoy.schemas import ids
from codeconvoy.schemas.job.state import RUNNER_ROLE
from codeconvoy.schemas.job.state_parts.features import PullNotes
from codeconvoy.schemas.job.step import Dispatch, Step
from codeconvoy.schemas.job_facts import (
    MergeAsked,
    PullFact,
    PullLinked,
    PullReported,
    RetestAsked,
    UpkeepAsked,
    UpkeepEnded,
)
from codeconvoy.schemas.parts.pull_records import Retest, RetestOutcome
from codeconvoy.schemas.tasks import RetestWork, Task


def with_fact(notes: PullNotes, fact: PullFact | MergeAsked, timestamp: int) -> PullNotes:
    match fact:
        case PullLinked():
            return notes.updated(link=fact.link, linked_at=timestamp, is_over=False)
        case UpkeepAsked() if fact.upkeep not in notes.upkeeps:
            return notes.updated(upkeeps=(*notes.upkeeps, fact.upkeep), is_over=False)
        case UpkeepEnded():
            ended = tuple(dict.fromkeys((*notes.ended_upkeeps, *fact.upkeeps)))
            return notes.updated(ended_upkeeps=ended, is_over=False)
        case MergeAsked():
            return notes.updated(
                merge_wish=fact.wish
            )  # a withdrawal after the merge must not resume the polls
        case PullReported() if notes.report is None or fact.report.number > notes.report.number:
            return notes.updated(report=fact.report, is_over=fact.report.stage.has_ended)
    return notes


def on_retest_asked(step: Step, asked: RetestAsked) -> None:
    """Store a new retest of a job's pull request, and dispatch it to a runner if it needs a run.

    The job does not wait for that task. If the task is lost, the retest is requested again.
    """
    job = step.job
    if job.spec is None:
        return
    notes, needs_run = with_request(job.pull, asked.retest)
    if notes is not job.pull:
        step.change(pull=notes)
    if not needs_run:
        return
    task = Task(
        task_id=ids.derived("retest", job.spec.workspace),
        job_id=job.job_id,
        workspace=job.spec.workspace,
        role=RUNNER_ROLE,
        path="",
        round=asked.retest.number,
        goal="",
        work=RetestWork(retest=asked.retest, checks=asked.checks),
        deadline_seconds=job.spec.round_seconds,
        priority=asked.priority,
        fresh_check=job.spec.fresh_check,
        owner=job.spec.owner,
        quiet_seconds=step.quiet_seconds,
    )
    step.commands.append(Dispatch(task))


def with_request(notes: PullNotes, asked: Retest) -> tuple[PullNotes, bool]:
    """Return the notes with `asked` as the pull request's latest retest, and whether a runner must run it."""
    last = notes.retest
    if last is not None and asked.number <= last.number:
        return notes, False
    if last is not None and asked.continues(last):  # its verdict may have arrived in the meantime
        return notes.updated(retest=replace(asked, outcome=last.outcome, cause=last.cause)), False
    return notes.updated(retest=asked), asked.outcome is RetestOutcome.PENDING


def with_verdict(notes: PullNotes, ended: Retest) -> PullNotes:
    """Return the notes with the verdict of `ended`, if the pending retest is about the same tree."""
    if notes.retest is None or not notes.retest.awaits(ended):
        return notes
    return notes.updated(retest=replace(notes.retest, outcome=ended.outcome, cause=ended.cause))
