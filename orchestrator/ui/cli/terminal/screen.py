"""Lays a job out on one screen: a headline, a line for each goal, and last what needs the user."""

from collections import Counter
from collections.abc import Iterator, Sequence

from rich.cells import cell_len
from rich.text import Text

from codeconvoy.orchestrator.fleet.wording import counted
from codeconvoy.orchestrator.ui.cli.terminal.campaign import count_line, outlook
from codeconvoy.orchestrator.ui.cli.terminal.cells import fitted, fitted_distinctly, one_line
from codeconvoy.orchestrator.ui.cli.terminal.gate import describe_flaky, describe_red
from codeconvoy.orchestrator.ui.cli.terminal.open_requests import request_lines, requests_of
from codeconvoy.orchestrator.views.cost import cents, spending
from codeconvoy.orchestrator.views.goals import GoalState, GoalView
from codeconvoy.orchestrator.views.job_view import JobView
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.reasons import short_form

MARKS = {
    GoalState.NEEDS_YOU: ("?", "bold yellow"),
    GoalState.FAILED: ("✗", "red"),
    GoalState.SENT_BACK: ("◐", "yellow"),
    GoalState.WORKING: ("●", "cyan"),
    GoalState.LANDING: ("◆", "blue"),
    GoalState.STOPPED: ("■", "dim"),
    GoalState.UNDONE: ("↶", "dim"),
    GoalState.LANDED: ("✓", "green"),
    GoalState.DONE: ("✓", "green"),
    GoalState.WAITING: ("○", "dim"),
}
"""The sign and the style of each state. The signs tell the states apart without colours."""
ID_CHARS = 6
_URGENCY = {state: rank for rank, state in enumerate(GoalState)}
_WIDTH_FOR_IDS, _WIDTH_FOR_ROLES, _MAX_ROLE_WIDTH = 30, 100, 16
_LEAST_BRANCH_WIDTH = 12
_GAP = "  "
# By the label of the work of a task that belongs to no goal.
_JOB_STEPS = {
    "import": "reading the repository",
    "preflight": "trying your commands before any agent starts",
    "plan": "an agent splits the goal into tasks",
    "check": "running the final check",
    "publish": "writing the branch",
}


def screen(
    view: JobView, goals: Sequence[GoalView], now: int, width: int, height: int, chosen: str = ""
) -> list[Text]:
    """Return at most `height` lines. The goal whose task is `chosen` is marked, and never left out."""
    top = [headline(view, goals, now, width), *_job_lines(view)]
    if reason := view.job.pause_reason(now):
        top.append(Text(f"  paused: {one_line(short_form(reason))}", "yellow"))
    room = height - len(top)
    requests = request_lines(requests_of(view), width, max(room - len(goals), room // 2))
    lines = [*top, *_goal_lines(goals, width, room - len(requests), chosen), *requests][:height]
    for line in lines:
        line.truncate(width, overflow="ellipsis")
    return lines


def headline(view: JobView, goals: Sequence[GoalView], now: int, width: int) -> Text:
    """Return the branch, progress, check, cost and time of a job. The branch is cut to fit `width`."""
    job, gate, counts = view.job, view.observed.gate, Counter(goal.state for goal in goals)
    parts = []
    if job.status is not JobStatus.RUNNING:
        style = {JobStatus.SUCCEEDED: "green", JobStatus.ENDING: ""}.get(job.status, "red")
        parts.append(Text(view.status, "" if view.undone else style))
    if (campaign := view.campaign) is not None:
        parts.append(Text(count_line(campaign)))
    elif goals:
        word = "done" if counts[GoalState.DONE] else "landed"
        parts.append(Text(f"{counts[GoalState.LANDED] + counts[GoalState.DONE]} of {len(goals)} {word}"))
    if counts[GoalState.FAILED]:
        parts.append(Text(f"{counts[GoalState.FAILED]} failed", "red"))
    if gate is not None and gate.red is not None:
        parts.append(Text("red", "red"))
    elif gate is not None and gate.green is not None:
        parts.append(Text("green", "green"))
    parts += (Text(part) for part in (spending(view), _clock(view.elapsed_seconds(now))) if part)
    rest = Text(" · ").join(parts)
    branch = one_line(view.branch)
    room = min(cell_len(branch), width - rest.cell_len - 3)
    return (
        Text.assemble((fitted(branch, room), "bold"), " · ", rest)
        if branch and room >= min(len(branch), _LEAST_BRANCH_WIDTH)
        else rest
    )


def _clock(seconds: float) -> str:
    minutes, rest = divmod(int(seconds), 60)
    return f"{minutes // 60}:{minutes % 60:02d}:{rest:02d}" if minutes >= 60 else f"{minutes}:{rest:02d}"


def _job_lines(view: JobView) -> Iterator[Text]:
    if (campaign := view.campaign) is not None and (parts := outlook(campaign)):
        yield Text(f"  {' · '.join(parts)}")
    if view.job.ended:
        return
    for state in view.job.tasks.values():
        if state.unit or not state.status.is_open:
            continue
        step, trouble = _JOB_STEPS.get(kind_of(state.task.work).label), view.task(state).trouble
        # The branch is written after each landing, and a line that comes and goes would move all others.
        if step and (trouble or state.task.task_id != view.job.gate.publishing):
            delay = f"; delayed: {one_line(short_form(trouble))}" if trouble else ""
            yield Text(f"  {step}{delay}", "yellow" if trouble else "dim")
    if (gate := view.observed.gate) is not None and gate.red is not None:
        yield Text(f"  {one_line(describe_red(gate))}", "red")
    elif gate is not None and gate.flaky:
        yield Text(f"  {one_line(describe_flaky(gate))}", "yellow")


def _goal_lines(goals: Sequence[GoalView], width: int, height: int, chosen: str) -> list[Text]:
    """Return a line for each goal. If they don't fit, show the most urgent ones, and count the rest."""
    if len(goals) <= height:
        return _table(goals, width, chosen)
    ranked = sorted(range(len(goals)), key=lambda index: _URGENCY[goals[index].state])
    room = max(0, height - 1)
    # Many failures must not hide all agents that are still spending money.
    failed = [index for index in ranked if goals[index].state is GoalState.FAILED]
    surplus = set(failed[max(1, room // 3) :])
    ranked.sort(key=lambda index: _URGENCY[GoalState.STOPPED if index in surplus else goals[index].state])
    ranked.sort(key=lambda index: not chosen or goals[index].task_id != chosen)
    hidden = Counter(goals[index].state for index in ranked[room:])
    states = ", ".join(f"{hidden[state]} {state}" for state in GoalState if hidden[state])
    more = Text(f"  … {counted(hidden.total(), 'other')}: {states}", "dim")
    return [*_table([goals[index] for index in sorted(ranked[:room])], width, chosen), more]


def _table(goals: Sequence[GoalView], width: int, chosen: str) -> list[Text]:
    if not goals:
        return []
    titles, roles = [one_line(goal.title) for goal in goals], [one_line(goal.role) for goal in goals]
    costs = [cents(usd) if (usd := goal.usd) else "" for goal in goals]
    has_roles = width >= _WIDTH_FOR_ROLES and len(set(roles)) > 1
    role_width = min(_MAX_ROLE_WIDTH, max(map(cell_len, roles))) if has_roles else 0
    cost_width = max(map(len, costs))
    id_width = ID_CHARS if width >= _WIDTH_FOR_IDS else 0
    others = (role_width, cost_width, id_width)
    room = width - len("  ● ") - len(_GAP) - sum(len(_GAP) + column for column in others if column)
    title_width = min(max(map(cell_len, titles)), room * 9 // 20)
    lines = []
    for goal, title, role, cost in zip(
        goals, fitted_distinctly(titles, title_width), roles, costs, strict=True
    ):
        mark, style = MARKS[goal.state]
        cells = (
            (title, title_width, ""),
            (role, role_width, "dim"),
            (one_line(goal.reason), room - title_width, style),
            (cost.rjust(cost_width), cost_width, ""),
            (goal.task_id[:ID_CHARS], id_width, "dim"),
        )
        row = Text(_GAP).join(Text(fitted(text, size), style) for text, size, style in cells if size > 0)
        pointer = "› " if chosen and goal.task_id == chosen else "  "
        lines.append(Text.assemble((pointer, "bold"), (mark, style), " ", row))
        lines[-1].rstrip()
    return lines
