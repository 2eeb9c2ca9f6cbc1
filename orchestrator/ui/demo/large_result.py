"""Prints the result of `make demo-large`, which fails unless its agents have really collided."""

import shlex
import warnings
from collections.abc import Iterator
from itertools import takewhile
from pathlib import Path

from rich.console import Console

from codeconvoy.orchestrator.admin.audit.report import Report
from codeconvoy.orchestrator.fleet.fleet import now_ms
from codeconvoy.orchestrator.ui.cli.commands.audit import show
from codeconvoy.orchestrator.ui.cli.terminal.summary import job_rows
from codeconvoy.orchestrator.ui.demo.repository import uncompilable
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import JobStatus

LEAST_FILES = 5
"""The fewest files that each role changes in a successful demo."""
LEAST_CONFLICTS = 10
"""The fewest proposals that meet concurrent changes in a successful demo."""
LEAST_REWORKS = 1
"""The fewest proposals that git cannot merge in a successful demo."""


def conclude(job: JobState, audited: Report, console: Console) -> list[str]:
    """Print the last screen. Return the ways in which the job differs from a successful demo."""
    # The demo's fleet ends with it, so only git can show the result afterwards.
    rows = [("status", str(job.status))]
    shown = takewhile(lambda row: row.name != "diff", job_rows(JobView(job), now_ms()))
    rows += ((row.name, row.value) for row in shown)
    if job.spec is not None and (published := job.published) is not None:
        commits = f"{published.base_commit[:12]}..{published.branch}"
        rows.append(("next", shlex.join(("git", "-C", job.spec.repository, "log", "--stat", commits))))
    for name, value in rows:
        console.print(f"{name:<10}{value}", soft_wrap=True)
    console.print("\nAudit: comparing all files, events and commits with the log of proposals")
    show(audited)
    problems = list(_missing(job))
    if audited.clean and not problems:
        console.print("\nThe agents edited the same files at once, and none overwrote another unseen.")
    return problems


def _missing(job: JobState) -> Iterator[str]:
    if job.spec is None or job.published is None or job.status is not JobStatus.SUCCEEDED:
        yield f"the job ended as {job.status}: {job.reason}"
    if job.tally.conflicts < LEAST_CONFLICTS:
        yield f"{job.tally.conflicts} conflicts, expected at least {LEAST_CONFLICTS}"
    if (reworked := job.tally.resolved.get(Strategy.REWORK, 0)) < LEAST_REWORKS:
        yield f"{reworked} conflicts resolved by rework, expected at least {LEAST_REWORKS}"
    if job.spec is None or job.published is None:
        return
    changed = JobView(job).files_changed
    for role in job.spec.pipeline.generate:
        if (count := len(changed.get(role, ()))) < LEAST_FILES:
            yield f"{role} changed {count} files, expected at least {LEAST_FILES}"
    with warnings.catch_warnings():
        # Old code is full of them, and they are not errors.
        warnings.simplefilter("ignore", SyntaxWarning)
        yield from uncompilable(Path(job.spec.repository), job.published.commit)
