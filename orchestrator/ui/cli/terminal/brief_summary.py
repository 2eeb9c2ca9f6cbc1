"""Formats the end of a job for a terminal: its goals, caveats and warnings, and at most eight other lines."""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from rich.console import Console
from rich.text import Text

from codeconvoy.orchestrator.fleet.wording import SHORT_ID, plain
from codeconvoy.orchestrator.ui.cli.terminal.cells import NAME_WIDTH, named_row, one_line
from codeconvoy.orchestrator.ui.cli.terminal.goal_table import goal_lines
from codeconvoy.orchestrator.ui.cli.terminal.inbox import next_rows_of_job
from codeconvoy.orchestrator.ui.cli.terminal.reports import report_lines
from codeconvoy.orchestrator.ui.cli.terminal.screen import headline
from codeconvoy.orchestrator.ui.cli.terminal.summary import git_rows, summary, without_job_commands
from codeconvoy.orchestrator.views.jobs.goals import GoalView, goals_of
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.results.inbox import BranchInbox, goals_now
from codeconvoy.orchestrator.views.titles import reason_of
from codeconvoy.schemas.job.state import JobState

MAX_LINES = 8
WHOLE_WARNINGS = 3
"""The number of warnings that are never cut, since their subject and remedy often come last."""
_ROUTINE = frozenset(
    (
        *("job", "status", "elapsed", "spent", "branch", "problems"),  # the headline has them
        *("reason", "answer", "diff", "open", "tasks", "goal"),  # shown in another way
        *("refused", "next", "then", "for", "drop"),  # always shown, as the last rows
        *("changed", "new", "merged", "conflicts", "sent back", "reviews", "adapted", "prepare", "draft"),
    )
)
"""The rows of the whole summary that call for no decision. All others are shown as far as they fit."""

_Row = tuple[str, list[str]]


def is_worth_review(job: JobState) -> bool:
    return bool(job.tally.changes) or any(
        state.unit and state.status.is_unfinished for state in job.tasks.values()
    )


def brief_summary(
    view: JobView, inbox: BranchInbox | None, now: int, console: Console, *, is_kept: bool = True
) -> list[Text]:
    """Return the lines that stay in the scrollback. One more is left for the offer of a review."""
    width, height = console.size
    goals = goals_now(view, inbox)
    whole = list(summary(view, now, inbox=inbox))
    advice = _last_rows(view, inbox, goals)
    if not is_kept:
        whole = without_job_commands(whole)
        advice = git_rows(view, inbox)
    answers = [named_row(name, value) for name, value in whole if name == "answer"]
    last = [named_row(name, value) for name, value in advice]
    last = [line for row in last for line in row.wrap(console, width)]
    room = MAX_LINES - 1 - len(last)
    if is_worth_review(view.job):
        room -= 1
    if any(goal.authors for goal in goals):  # else `prepare` or the check may have failed before any agent
        whole = [row for row in whole if row[0] != "output"]
    rows = _notable_rows([("reason", _reason(view.job, goals)), *whole], console)
    warnings = [row for row in rows if row[0] == "warning"][:WHOLE_WARNINGS]
    rows = [row for row in rows if row not in warnings]
    if not is_kept:  # no command can show the rest later
        room = sum(len(lines) for _, lines in rows)
    notable = _fit(rows, room, width, f"convoy watch {view.job.job_id[:SHORT_ID]} -v")
    for name, lines in warnings:
        notable += (named_row(name, lines[0]), *(named_row("", line) for line in lines[1:]))
    if len(notable) < room:
        notable += [named_row(name, value) for name, value in whole if name == "open"]
    table = goal_lines(_with_costs(goals, view), width, max(2, height - MAX_LINES - 1))
    return [headline(view, goals, now, width), *table, *report_lines(goals, width), *answers, *notable, *last]


def _reason(job: JobState, goals: Sequence[GoalView]) -> str:
    """Return why a job has ended, unless that only repeats the words of its blocked agents."""
    is_blocked = [bool(goal.blocker) for goal in goals if not goal.state.is_done]
    if is_blocked and all(is_blocked) and job.closing.remarks == ():
        return ""
    return plain(reason_of(job, count=""))


def _with_costs(goals: Sequence[GoalView], view: JobView) -> list[GoalView]:
    """Give the goals the tasks of a view that has their history, and so their costs."""
    own = {goal.goal_id: goal for goal in goals_of(view)}
    return [
        replace(goal, authors=own[goal.goal_id].authors, helpers=own[goal.goal_id].helpers)
        if goal.goal_id in own
        else goal
        for goal in goals
    ]


def _last_rows(
    view: JobView, inbox: BranchInbox | None, goals: Sequence[GoalView]
) -> Iterable[tuple[str, str]]:
    own = {goal.goal_id for goal in goals}
    others = [goal for goal in inbox.goals if goal.goal_id not in own] if inbox else []
    if inbox and any(goal.awaits_apply or goal.state.is_pending for goal in others):
        yield "result", f"for {one_line(inbox.branch)}, with other jobs: {inbox.progress}"
    yield from next_rows_of_job(view, inbox)


def _notable_rows(named: Sequence[tuple[str, str]], console: Console) -> list[_Row]:
    """Return the first row, and those that are not routine. An indented row continues the one before."""
    rows: list[_Row] = []
    is_shown = True
    for number, (name, value) in enumerate(named):
        if name[:1].strip():
            is_shown = bool(value) and (number == 0 or name not in _ROUTINE)
            if is_shown:
                rows.append((name, []))
        if is_shown:
            lines = Text(value).wrap(console, max(1, console.width - NAME_WIDTH))
            rows[-1][1].extend(line.plain.rstrip() for line in lines if line.plain.strip())
    return [row for row in rows if row[1]]


def _fit(rows: Sequence[_Row], room: int, width: int, command: str) -> list[Text]:
    """Give each row one line, and the first rows what is left. If any is cut, name the command for all."""
    is_cut = sum(len(lines) for _, lines in rows) > room
    if is_cut:
        room = max(0, room - 1)
    spare = max(0, room - len(rows))
    fitted: list[Text] = []
    for name, lines in rows[:room]:
        more = lines[1 : 1 + spare]
        spare -= len(more)
        fitted += (named_row(name, lines[0]), *(named_row("", line) for line in more))
        if 1 + len(more) < len(lines):
            fitted[-1].truncate(width - 1)
            fitted[-1].append("…")
    if is_cut:
        hidden = ", ".join(dict.fromkeys(name for name, _ in rows[room:]))
        hint = f"{command}  ({hidden})" if hidden else command
        fitted.append(named_row("more", hint))
        fitted[-1].truncate(width, overflow="ellipsis")
    return fitted
