"""`convoy update`: brings a result up to the tip of the user's branch."""

from pathlib import Path
from typing import Annotated

import typer

from codeconvoy.orchestrator.fleet.wording import plain
from codeconvoy.orchestrator.ui.cli.arguments import JobOrTaskId, VerboseOption
from codeconvoy.orchestrator.ui.cli.common import Output, OutputOption, stdout, terminal_control
from codeconvoy.orchestrator.ui.cli.run_job import run_spec
from codeconvoy.orchestrator.ui.cli.watching import watch_job


def update_result(
    job: JobOrTaskId = None,
    budget: Annotated[
        float | None,
        typer.Option(
            min=0,
            metavar="DOLLARS",
            help="The most that agents may cost; 0: no limit. Default: the job's budget again.",
        ),
    ] = None,
    output: OutputOption = Output.TEXT,
    is_verbose: VerboseOption = False,
) -> None:
    """Bring a result up to date with your branch.

    Goals that merge and pass the check cost no model call. A conflict or a failing check goes to the agent
    of that goal. A pull request gets a merge of its base, without a force push.

    The exit code is 0 if the result has all of its goals afterwards, else 1.

    ```sh
    convoy update
    convoy update 5f0c --budget 2
    ```
    """
    with terminal_control().steer_attended(
        lambda steering: steering.update(job, Path.cwd(), budget)
    ) as outcome:
        continuation, _ = outcome
        latest = continuation.job
        if continuation.successor is not None:
            run_spec(continuation.successor, output, is_verbose=is_verbose, offers_review=True)
        elif output is Output.JSON:
            watch_job(latest.job_id, output, is_verbose=is_verbose)
        else:
            assert latest.spec is not None, "the job has a result"
            stdout().print(plain(f"The result is up to date with {latest.spec.ref}"))
