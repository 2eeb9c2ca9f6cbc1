"""Makes text from users, agents and repositories safe and readable on a page."""

import re
from datetime import UTC, datetime

from codeconvoy.orchestrator.fleet.wording import counted, duration
from codeconvoy.orchestrator.views.results import goal_of, subject_of
from codeconvoy.schemas.excerpts import without_colours
from codeconvoy.schemas.job.state import JobState, TaskState
from codeconvoy.schemas.tasks import AddTestsWork, CheckWork, EditWork, ReviewWork, TrialWork
from codeconvoy.workers.redact import MARK, Redact

MAX_LINE_CHARS = 2_000
# Control characters, and those that reverse the text after them: code would read other than it runs.
_INVISIBLE = re.compile("[\0-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069\ud800-\udfff]")


def displayed(text: str, redact: Redact) -> str:
    """Return a text without secrets, and with its invisible characters spelled out."""
    return _INVISIBLE.sub(lambda found: ascii(found[0])[1:-1], redact(text))


def redacted_lines(text: str, redact: Redact) -> list[str]:
    """Return the lines of a text without secrets. A secret of several lines does not change their number."""
    lines, redacted = (one.removesuffix("\n").split("\n") for one in (text, redact(text)))
    if len(redacted) != len(lines):
        kept = set(redacted)
        redacted = [line if line in kept else MARK for line in lines]
    return [_cut(line.removesuffix("\r")) for line in redacted] if text else []


def first_line(text: str) -> str:
    """Return the first line of a text that has one. Pages shorten it by CSS, so no secret is cut in half."""
    return text.strip().partition("\n")[0]


def terminal_text(output: str) -> str:
    """Return the output of a command without colours. Each state of a progress bar becomes a line."""
    return without_colours(output).replace("\r\n", "\n").replace("\r", "\n")


def task_title(state: TaskState) -> str:
    """Return what a task is about, in a line."""
    task = state.task
    match task.work:
        case EditWork() if not task.path:
            return first_line(task.goal)
        case ReviewWork(ballots=ballots):
            return f"{'Arbitration' if ballots else 'Review'}: {task.path or first_line(task.goal)}"
        case AddTestsWork() | TrialWork():
            return f"Tests: {first_line(task.goal)}"
        case CheckWork(is_preflight=is_preflight):
            return "Preflight" if is_preflight else "Check"
    return subject_of(task) or type(task.work).__name__.removesuffix("Work")


def job_title(job: JobState) -> str:
    """Return what a job is about, in a line."""
    if job.spec is None:
        return job.job_id
    goals = [task.goal for task in job.spec.tasks if task.goal]
    others = len(goals) - 1 if job.spec.goal in ("", "\n".join(goals)) else 0
    title = first_line(goal_of(job.spec)) or job.job_id
    return f"{title}, and {counted(others, 'more goal')}" if others > 0 else title


def ago(then: int, now: int) -> str:
    """Describe a time in the past. Both are in milliseconds since the epoch."""
    minutes = (now - then) // 60_000
    if minutes < 24 * 60:
        return (
            "just now" if minutes < 1 else f"{minutes} min ago" if minutes < 60 else f"{minutes // 60} h ago"
        )
    return f"{datetime.fromtimestamp(then / 1000, UTC):%Y-%m-%d}"


def short_duration(seconds: float) -> str:
    """Format a time for a live page, on which tenths of a second would flicker."""
    return (
        f"{seconds:.0f} s" if 1 <= seconds < 59.5 else duration(round(seconds) if seconds >= 1 else seconds)
    )


def _cut(line: str) -> str:
    more = len(line) - MAX_LINE_CHARS
    return f"{line[:MAX_LINE_CHARS]} … and {more:,} more characters" if more > 0 else line
