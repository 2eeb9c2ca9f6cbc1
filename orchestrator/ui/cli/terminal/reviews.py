"""Formats the reviews of a job, and the split votes that wait for its user."""

from collections.abc import Iterator

from codeconvoy.orchestrator.fleet.wording import SHORT_ID, counted, plain
from codeconvoy.orchestrator.views.decisions import OpenDecision, open_decisions
from codeconvoy.orchestrator.views.titles import short_goal
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.results import Reviewed, Tested

MAX_VOTE_CHARS = 400
_TRIALS = {
    "passed": "the check passes",
    "regressed": "the check fails",
    "failed": "the check fails, also without the change",
}


def review_progress(old: TaskState | None, new: TaskState) -> str:
    """Describe the step of a review that a task has taken between two views; empty if it took none."""
    is_new_round = old is None or old.task.round != new.task.round
    if old is not None and old.status is new.status and not is_new_round:
        return ""
    if new.status is TaskStatus.HELD:
        return "held until it is accepted"
    was_held = old is not None and old.status is TaskStatus.HELD
    if new.status.is_open and new.acceptance is not None:
        return "accepted" if was_held or is_new_round else ""
    if new.status.is_open:
        return f"round {new.task.round}: {new.reason}" if was_held else ""
    return _outcome(new) if new.author else ""


def _outcome(state: TaskState) -> str:
    match state.result:
        case Reviewed(approved=approved, comments=comments):
            return ": ".join(("approved" if approved else "rejected", *comments[:1]))
        case Tested(outcome=outcome, cause=cause):
            return _TRIALS.get(outcome, cause)
    return ""


def new_decisions(before: JobState | None, after: JobState) -> Iterator[str]:
    """Yield the lines of each split vote that has come up between two views."""
    for decision in open_decisions(after):
        if before is None or decision.task_id not in before.tasks:
            yield from decision_lines(decision)


def decision_lines(decision: OpenDecision) -> Iterator[str]:
    """Yield both sides of a split vote, and the commands that decide it."""
    task = decision.task_id[:SHORT_ID]
    subject, rejection = plain(decision.path or short_goal(decision.goal)), decision.rejection
    yield (
        f"a rejected change is proposed again: {subject}"
        if rejection
        else f"the reviewers disagree on {subject}"
    )
    earlier = [f"earlier, {rejection}"] if rejection else []
    reply = [f"the author replied: {decision.reply}"] if decision.reply else []
    for line in (*earlier, *reply, *map(str, decision.ballots)):
        text = " ".join(plain(line).split())
        yield f"  {text[:MAX_VOTE_CHARS]}{'…' * (len(text) > MAX_VOTE_CHARS)}"
    yield f"  look: convoy task show {task} [--diff]"
    yield f'  decide: convoy approve {task}, or convoy reject {task} "WHY"'


def review_summary(job: JobState) -> str:
    """Count the accepted changes and the votes of a job."""
    authors = {state.author for state in job.tasks.values() if state.author}
    accepted = sum(bool(job.tasks[author].changed) for author in authors)
    votes = f"{counted(job.tally.approvals, 'approval')}, {counted(job.tally.rejections, 'rejection')}"
    return f"{accepted} of {counted(len(authors), 'change')} accepted and landed; {votes}"
