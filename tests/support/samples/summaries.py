"""The summary of a result as the terminal's front ends show it, without the size of its diff."""

from rich.text import Text

from codeconvoy.orchestrator.ui.cli.terminal.brief_summary import brief_summary
from codeconvoy.orchestrator.ui.cli.terminal.inbox import inbox_lines
from codeconvoy.orchestrator.ui.cli.terminal.result_summary import summary_lines
from codeconvoy.orchestrator.ui.cli.terminal.summary import job_rows
from codeconvoy.orchestrator.views.results.summary import summarize_job, summarize_result


def status_screen(inbox, now, width, height, *, can_review=False):
    return inbox_lines(inbox, summarize_result(inbox, now), now, width, height, can_review=can_review)


def last_screen(view, inbox, now, console):
    return brief_summary(view, inbox, summarize_job(view, inbox, now), now, console)


def named_rows(view, now, **options):
    """Return the name and the value of each row below the goals of a job."""
    return [(row.name, row.value) for row in job_rows(view, now, **options)]


def piped_rows(view, now=0, inbox=None):
    """Return the name and the value of each line that ends a job in a pipe."""
    head = summary_lines(summarize_job(view, inbox, now), Text(view.status), 10_000, 40)
    return [
        *((line.plain[:10].strip(), line.plain[10:]) for line in head),
        *named_rows(view, now, inbox=inbox),
    ]
