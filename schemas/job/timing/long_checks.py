"""Lets a check outlast the default time limits while it makes progress. A limit that the user has set holds.

Suppose that a suite takes two hours, and a round has its default of one hour:

1. The sandbox stops a command only after 40 minutes without output and without work for the processor, or
   after `MAX_CHECK_SECONDS`. The records name the 40 minutes `quiet_seconds`.
2. The runner writes `CheckRunning` to the job's log once a minute. The job then counts the deadlines of its
   runner's tasks from now. It does the same for its own deadline, as after a landing.
3. If the runner dies, its reports end, and so the deadlines pass at their usual times.
"""

from msgspec.structs import replace

from codeconvoy.schemas.job.state import RUNNER_ROLE, TaskStatus
from codeconvoy.schemas.job.step import Step

MAX_CHECKING_SECONDS = 48 * 3_600
"""For this long after a landing, checks can move a job's deadline. So a gate that never decides ends, too."""


def on_check_running(step: Step) -> None:
    job = step.job
    extend_while_checking(step)
    if not step.quiet_seconds:
        return
    deadline = job.pauses.seen_at + 1000 * step.spec.round_seconds
    for state in list(step.tasks.values()):
        is_running = state.status is TaskStatus.DISPATCHED and state.task.role == RUNNER_ROLE
        if (is_running or state.status is TaskStatus.QUEUED) and 0 < state.deadline < deadline:
            step.put_task(replace(state, deadline=deadline))


def extend_while_checking(step: Step) -> None:
    """Start a job's default time limit again while a check runs, for at most `MAX_CHECKING_SECONDS`."""
    now = step.job.pauses.seen_at
    since = step.job.gate.checking_since or now
    if step.job.switches.waits_for_checks and now - since < 1000 * MAX_CHECKING_SECONDS:
        step.extend_deadline(checking_since=since)
