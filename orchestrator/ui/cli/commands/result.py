"""`convoy diff` and `convoy apply`: show the result of a job, and bring it into the current branch."""

import sys
from pathlib import Path
from typing import Annotated

import typer

from codeconvoy.orchestrator.actions.apply import Applied, ApplyOutcome, apply
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import SHORT_ID, plain
from codeconvoy.orchestrator.ui.cli.arguments import JobId
from codeconvoy.orchestrator.ui.cli.common import (
    Output,
    OutputOption,
    print_content,
    print_json,
    print_note,
    stdout,
    text_json,
    with_fleet,
)
from codeconvoy.orchestrator.ui.cli.terminal.patches import coloured
from codeconvoy.orchestrator.views.job_result import JobDiff, read_job_diff
from codeconvoy.orchestrator.views.lookup import find_job


def show_diff(job: JobId = None, output: OutputOption = Output.TEXT) -> None:
    """Show what a job has changed.

    Its retries and follow-ups are included, and the work of other jobs on the same branch is not.

    ```sh
    convoy diff
    convoy diff 5f0c | git apply --stat
    ```
    """
    is_for_reader = output is Output.TEXT and sys.stdout.isatty()

    async def work(fleet: Fleet) -> JobDiff:
        return await read_job_diff(fleet, await find_job(fleet.jobs(), job), with_binary=not is_for_reader)

    diff = with_fleet(work)
    if output is Output.JSON:
        values = {"job_id": diff.job.job_id, "files": diff.files, "is_undone": diff.is_undone}
        print_json({**values, **text_json("diff", diff.patch), "notes": diff.notes})
        return
    print_content(diff.patch, coloured)
    if not diff.files and not diff.is_undone:
        print_note(f"Job {diff.job.job_id[:SHORT_ID]} has changed nothing")
    for note in diff.notes:
        print_note(note)


def apply_job(
    job: JobId = None,
    squash: Annotated[bool, typer.Option("--squash", help="Make one commit of it.")] = False,
    output: OutputOption = Output.TEXT,
) -> None:
    """Merge the result of a job into the current branch.

    Nothing is done if that would touch uncommitted work. Conflicts are left as git leaves them, and the exit
    code is then 1.

    ```sh
    convoy apply
    convoy apply 5f0c --squash
    ```
    """

    async def work(fleet: Fleet) -> Applied:
        return await apply(fleet, await find_job(fleet.jobs(), job), Path.cwd(), squash=squash)

    applied = with_fleet(work)
    if output is Output.JSON:
        print_json(applied)
    else:
        stdout().print(plain(applied.summary), soft_wrap=True)
        for note in applied.notes:
            print_note(note)
    if applied.outcome is ApplyOutcome.CONFLICTS:
        raise typer.Exit(1)
