"""Formats the present state of a job."""

from rich.progress_bar import ProgressBar
from rich.table import Table
from rich.text import Text

from codeconvoy.orchestrator.fleet.wording import SHORT_ID, counted, duration, plain, short_line
from codeconvoy.orchestrator.ui.cli.terminal.gate import gate_lines
from codeconvoy.orchestrator.ui.cli.terminal.reviews import decision_lines
from codeconvoy.orchestrator.ui.cli.terminal.tasks import needs_line
from codeconvoy.orchestrator.views.cost import budget_line
from codeconvoy.orchestrator.views.job_view import JobView
from codeconvoy.orchestrator.views.waiting import describe_activity
from codeconvoy.schemas.job_facts import JobStatus

STATUS_STYLE = {
    JobStatus.RUNNING: "cyan",
    JobStatus.ENDING: "cyan",
    JobStatus.SUCCEEDED: "green",
    JobStatus.PARTIAL: "yellow",
}
"""The colour of each status. Any other status is red."""
ACTIVITIES_SHOWN = 12
TROUBLES_SHOWN = 3
CONFLICTS_SHOWN = 5
BLOCKED_SHOWN = 5


def status_line(view: JobView, now: int) -> str:
    """Describe the state of a job in one line."""
    job = view.job
    ended = sum(unit.stage.ended for unit in job.units.values())
    conflicts = f", {counted(count, 'conflict')} open" if (count := len(view.conflicts)) else ""
    paid = f", {line}" if (line := budget_line(job)) else ""
    return (
        f"{job.status} {duration(view.elapsed_seconds(now))}: {ended}/{len(job.units)} units, "
        f"{counted(job.tally.changes, 'change')}{conflicts}{paid}"
    )


def progress(view: JobView, now: int, events: tuple[str, ...]) -> Table:
    """Render a running job: units by stage, tasks by role, what it waits for, and the last events."""
    job = view.job
    grid = Table.grid(padding=(0, 2))
    ended = sum(unit.stage.ended for unit in job.units.values())
    total = len(job.units)
    grid.add_row("job", Text(f"{job.job_id}  {status_line(view, now)}", STATUS_STYLE.get(job.status, "red")))
    grid.add_row("units", ProgressBar(total=max(total, 1), completed=ended, width=40))
    grid.add_row("", Text("  ".join(f"{stage} {count}" for stage, count in view.unit_counts.items())))
    for role, found in view.task_counts.items():
        grid.add_row(role, Text("  ".join(f"{status} {count}" for status, count in found.items())))
    if reason := job.pause_reason(now):
        grid.add_row("paused", Text(plain(reason), "yellow"))
    for task_id, activity in list(view.observed.activities.items())[:ACTIVITIES_SHOWN]:
        grid.add_row("", Text(describe_activity(job.tasks[task_id], activity)))
    for state in [one for one in job.tasks.values() if one.waits_for_needs][:BLOCKED_SHOWN]:
        grid.add_row("", Text(needs_line(view.task(state))))
    for i, line in enumerate(gate_lines(job, view.observed.gate, now)):
        grid.add_row("" if i else "gate", Text(line))
    for trouble in [one for one in view.troubles if one.status.is_open][:TROUBLES_SHOWN]:
        grid.add_row("", Text(short_line(str(trouble)), "yellow"))
    for path, strategy in list(view.conflicts.items())[:CONFLICTS_SHOWN]:
        grid.add_row("conflict", Text(f"{plain(path)}: {strategy}", "yellow"))
    for task_id, question in list(view.questions.items())[:CONFLICTS_SHOWN]:
        grid.add_row("question", Text(f"{task_id[:SHORT_ID]}: {short_line(question.text)}", "yellow"))
    for decision in view.decisions[:1]:
        grid.add_row("decision", Text("\n".join(decision_lines(decision)), "yellow"))
    for line in events:
        grid.add_row("", Text(line, "dim"))
    return grid
