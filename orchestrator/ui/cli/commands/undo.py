"""`convoy undo`: takes the changes of a job or a goal back, by a change of its own."""

from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer

from codeconvoy.orchestrator.actions.applying.apply import PendingApply, find_applied_work
from codeconvoy.orchestrator.actions.applying.record_applied import after_apply
from codeconvoy.orchestrator.client.steering import Undone
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import SHORT_ID, plain
from codeconvoy.orchestrator.ui.cli.applied import report_applied, terminal_options
from codeconvoy.orchestrator.ui.cli.arguments import JobOrTaskId
from codeconvoy.orchestrator.ui.cli.common import Output, OutputOption, is_attended, print_json, stdout
from codeconvoy.orchestrator.ui.cli.connecting import terminal_control, with_fleet


def undo_job(
    job: JobOrTaskId = None,
    files: Annotated[
        list[str] | None, typer.Option("--file", help="Undo only this file. May be repeated.")
    ] = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Take back the changes of a job, or drop one of its goals.

    The changes of other jobs and goals stay. The result passes the gate, and is published to the result
    branch. If you have already applied the work, you are asked at a terminal whether to revert it there too.
    A stopped goal that you drop is left out of `convoy status`, and of a retry of its job.

    ```sh
    convoy undo
    convoy undo 8680e1
    convoy undo 5f0c --file src/app.py
    ```
    """
    control = terminal_control()

    async def work(fleet: Fleet) -> tuple[Undone, PendingApply | None]:
        undone = await control.steering(fleet).undo(job, files or ())
        if not undone.is_reverted:
            return undone, None
        return undone, await find_applied_work(fleet, undone.job, Path.cwd())

    done, pending = with_fleet(work, writes=True)
    if output is Output.JSON:
        values = {"change": done.change, "summary": done.summary, "published": done.published.phrase}
        print_json({**values, "still_on": pending.branch if pending else ""})
        return
    if not done.is_reverted:
        stdout().print(done.summary, soft_wrap=True)
        return
    stdout().print(plain(f"change {done.change}: {done.summary}"))
    stdout().print(plain(done.published.phrase), soft_wrap=True)
    if pending is None:
        return
    fact = plain(f"Your branch {pending.branch} still has this work.")
    if is_attended() and typer.confirm(f"{fact} Take it out, by a new commit?", err=True):
        applied = pending.take_out(terminal_options(can_ask=True))
        notes = with_fleet(lambda fleet: after_apply(fleet, done.job))
        report_applied(replace(applied, notes=applied.notes + notes), output)
    else:
        command = f"convoy apply {done.job.job_id[:SHORT_ID]}"
        stdout().print(f"{fact} To take it out: {command}", soft_wrap=True)
