"""Formats the end of a job for a terminal: its summary, and the few rows that call for a decision."""

from collections import defaultdict
from collections.abc import Iterator, Sequence

from rich.console import Console
from rich.text import Text

from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.ui.cli.terminal.cells import Importance, count_rows, named_row, one_line
from codeconvoy.orchestrator.ui.cli.terminal.result_summary import (
    MOST_NOTE_LINES,
    least_height,
    summary_lines,
)
from codeconvoy.orchestrator.ui.cli.terminal.screen import status_text
from codeconvoy.orchestrator.ui.cli.terminal.summary import job_rows
from codeconvoy.orchestrator.views.jobs.goals import GoalView
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.jobs.plan import has_plan
from codeconvoy.orchestrator.views.results.inbox import BranchInbox
from codeconvoy.orchestrator.views.results.summary import Summary
from codeconvoy.schemas.job.state import JobState

RESERVED_LINES = 2
"""For the offer of a review, and the shell's prompt."""
_PLAN_LINES = 24
"""The most lines of a plan's summary, also on a taller screen."""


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
    """Return the summary of an ended job, shortened to fit the terminal's height.

    It is printed after the live view closes. `result` is the `Summary` of the job's goals. `Importance`
    decides which other rows are kept.
    """
    width, height = console.size
    has_steps = has_plan(view.job) and len(result.goals) > 1
    if has_steps:
        height = min(height, _PLAN_LINES)
    rows: defaultdict[Importance, list[tuple[str, str]]] = defaultdict(list)
    for row in job_rows(view, now, inbox=inbox):
        if row.value:
            rows[row.importance].append((row.name, row.value))
    advice = [*_result_rows(inbox, result.goals), *rows[Importance.NEXT]]
    answers = [] if has_steps else [named_row(*row) for row in rows[Importance.ANSWER]]
    last = [line for row in advice for line in named_row(*row).wrap(console, width)]
    notes = rows[Importance.NOTABLE]
    height -= len(last) + RESERVED_LINES
    spare = height - least_height(result) - (MOST_NOTE_LINES if notes else 0)
    places = [named_row(*row) for row in rows[Importance.IF_ROOM]]
    while places and count_rows(places, width) > spare:
        places.pop(0)
    more = f"convoy status {view.job.job_id[:SHORT_ID]}"
    status = status_text(view, inbox)
    head = summary_lines(result, status, width, height - count_rows(places, width), more, notes)
    return [*head, *answers, *places, *last]


def _result_rows(inbox: BranchInbox | None, goals: Sequence[GoalView]) -> Iterator[tuple[str, str]]:
    """Yield the count of the whole result, which the live screen has shown, if that has further goals."""
    own = {goal.goal_id for goal in goals}
    if inbox and any(goal.goal_id not in own for goal in inbox.kept_goals):
        yield "result", f"for {one_line(inbox.branch)}, with other jobs: {inbox.progress}"
