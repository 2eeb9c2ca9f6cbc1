"""Formats the reviews of a job."""

from codeconvoy.orchestrator.fleet.wording import counted
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.results import Reviewed, Tested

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
    if new.waits_for_set:
        return "held until its set is checked"
    if new.status is TaskStatus.HELD:
        return "held until it is accepted"
    was_held = old is not None and old.status is TaskStatus.HELD
    if new.status.is_open and new.acceptance is not None:
        if was_held or is_new_round:
            return "accepted"
        return ""
    if new.status.is_open:
        if was_held and new.joint.work is None:
            return f"round {new.task.round}: {new.reason}"
        return ""
    if new.author:
        return _outcome(new)
    return ""


def _outcome(state: TaskState) -> str:
    match state.result:
        case Reviewed(approved=approved, comments=comments):
            return ": ".join(("approved" if approved else "rejected", *comments[:1]))
        case Tested(outcome=outcome, cause=cause):
            return _TRIALS.get(outcome, cause)
    return ""


def review_summary(job: JobState) -> str:
    authors = {state.author for state in job.tasks.values() if state.author}
    accepted = sum(1 for author in authors if job.tasks[author].changed)
    votes = f"{counted(job.tally.approvals, 'approval')}, {counted(job.tally.rejections, 'rejection')}"
    return f"{accepted} of {counted(len(authors), 'change')} accepted; {votes}"
