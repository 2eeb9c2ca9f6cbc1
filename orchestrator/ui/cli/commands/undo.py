"""`convoy undo`: takes the changes of a job back, by a change of its own."""

from typing import Annotated

import typer

from codeconvoy.orchestrator.fleet.wording import plain
from codeconvoy.orchestrator.ui.cli.arguments import JobId
from codeconvoy.orchestrator.ui.cli.common import (
    Output,
    OutputOption,
    print_json,
    stdout,
    terminal_control,
    with_fleet,
)


def undo_job(
    job: JobId = None,
    files: Annotated[
        list[str] | None, typer.Option("--file", help="Only this file; can be repeated.")
    ] = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Take back the changes of a job.

    Changes of others stay. The result is published to the branch.

    ```sh
    convoy undo
    convoy undo 5f0c --file src/app.py
    ```
    """
    control = terminal_control()
    done = with_fleet(lambda fleet: control.steering(fleet).undo(job, files or ()), writes=True)
    if output is Output.JSON:
        print_json({"change": done.change, "summary": done.summary, "published": done.published})
        return
    stdout().print(plain(f"change {done.change}: {done.summary}"))
    stdout().print(plain(done.published), soft_wrap=True)
