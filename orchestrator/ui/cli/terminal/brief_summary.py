"""Formats the end of a job for a terminal: its summary, and the few rows that call for a decision."""

from collections.abc import Iterable, Iterator, Sequence

from rich.console import Console
from rich.text import Text

from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.ui.cli.terminal.cells import count_rows, named_row, one_line
from codeconvoy.orchestrator.ui.cli.terminal.inbox import next_rows_of_job
from codeconvoy.orchestrator.ui.cli.terminal.result_summary import (
    MOST_NOTE_LINES,
    least_height,
    summary_lines,
)
from codeconvoy.orchestrator.ui.cli.terminal.screen import status_text
from codeconvoy.orchestrator.ui.cli.terminal.summary import summary
from codeconvoy.orchestrator.views.jobs.goals import GoalView
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.jobs.plan import has_plan
from codeconvoy.orchestrator.views.results.inbox import BranchInbox
from codeconvoy.orchestrator.views.results.summary import Summary
from codeconvoy.schemas.job.state import JobState

_RESERVED_LINES = 2
"""For the offer of a review, and the shell's prompt."""
_PLAN_LINES = 24
"""The most lines of a plan's summary, also on a taller screen."""
_IF_ROOM = ("moved", "merged", "branch", "open")
_ROUTINE = frozenset(
    (
        *("job", "spent", "problems"),  # the verdict has them
        *("answer", "question", "diff", "tasks", *_IF_ROOM),  # shown in another way
        *("refused", "next", "then", "for", "drop"),  # always shown, as the last rows
        *("changed", "new", "sent back", "reviews", "adapted", "prepare", "draft", "revised"),
    )
)
"""The rows of the whole summary that call for no decision. All others are shown as far as they fit."""


def is_worth_review(job: JobState) -> bool:
    return bool(job.tally.changes) or any(
        state.unit and state.status.is_unfinished for state in job.tasks.values()
    )


def brief_summary(
    view: JobView,
    inbox: BranchInbox | None,
    result: Summary,
    now: int,
    console: Console,
) -> list[Text]:
    """Return the lines that stay in the scrollback. `result` is the summary of the job's goals."""
    width, height = console.size
    has_steps = has_plan(view.job) and len(result.rows) > 1
    if has_steps:
        height = min(height, _PLAN_LINES)
    goals = [row.goal for row in result.rows]
    whole = list(summary(view, now, inbox=inbox))
    advice = _last_rows(view, inbox, goals)
    answers = [named_row(name, value) for name, value in whole if name == "answer" and not has_steps]
    last = [line for name, value in advice for line in named_row(name, value).wrap(console, width)]
    if any(goal.authors for goal in goals) and "setup" not in dict(whole):  # else the trial run has the cause
        whole = [row for row in whole if row[0] != "output"]
    notes = list(_notable_rows(whole))
    height -= len(last) + _RESERVED_LINES
    spare = height - least_height(result) - (MOST_NOTE_LINES if notes else 0)
    places = [named_row(name, value) for name, value in whole if name in _IF_ROOM]
    while places and count_rows(places, width) > spare:
        places.pop(0)
    more = f"convoy status {view.job.job_id[:SHORT_ID]}"
    head = summary_lines(result, status_text(view), width, height - count_rows(places, width), more, notes)
    return [*head, *answers, *places, *last]


def _last_rows(
    view: JobView, inbox: BranchInbox | None, goals: Sequence[GoalView]
) -> Iterable[tuple[str, str]]:
    own = {goal.goal_id for goal in goals}
    others = [goal for goal in inbox.goals if goal.goal_id not in own] if inbox else []
    if inbox and any(goal.awaits_apply or goal.state.is_pending for goal in others):
        yield "result", f"for {one_line(inbox.branch)}, with other jobs: {inbox.progress}"
    yield from next_rows_of_job(view, inbox)


def _notable_rows(rows: Iterable[tuple[str, str]]) -> Iterator[tuple[str, str]]:
    """Yield the rows that are not routine. One without a name continues the one before."""
    is_shown = False
    for name, value in rows:
        if name:
            is_shown = name not in _ROUTINE
        if is_shown and value:
            yield name, value
