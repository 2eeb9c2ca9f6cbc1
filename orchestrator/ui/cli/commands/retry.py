"""`convoy retry`: continues a job that has not finished its work."""

from functools import partial
from typing import Annotated

import typer

from codeconvoy.orchestrator.actions.retry import Retried, retry
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.ui.cli.arguments import JobId, VerboseOption
from codeconvoy.orchestrator.ui.cli.common import Output, OutputOption, stderr, stored_fleet, with_fleet
from codeconvoy.orchestrator.ui.cli.running import resume, run_spec
from codeconvoy.orchestrator.ui.cli.watching import follow, watch_job
from codeconvoy.orchestrator.views.lookup import find_job
from codeconvoy.schemas.errors import BadInput


def retry_job(
    job: JobId = None,
    budget: Annotated[
        float | None,
        typer.Option(
            min=0,
            metavar="DOLLARS",
            help="The most that the remaining work may cost; 0: no limit. Default: the job's budget again.",
        ),
    ] = None,
    output: OutputOption = Output.TEXT,
    is_verbose: VerboseOption = False,
) -> None:
    """Continue the unfinished tasks of a job.

    Coding agents continue from their edits and conversations. If no fleet is running, one is started.
    The exit code is 0 if all work is done, else 1.

    ```sh
    convoy retry
    convoy retry 5f0c --budget 10
    ```
    """
    with stored_fleet(writes=True):
        _retry(job, budget, output, is_verbose)


def _retry(job: str | None, budget: float | None, output: Output, is_verbose: bool) -> None:
    retried = with_fleet(partial(_plan, wanted=job, budget=budget))
    found, spec = retried.job, retried.successor
    if spec is not None:
        limit = f", with a new budget of ${spec.budget.usd:.2f}" if spec.budget.usd else ""
        stderr().print(f"Continuing job {found.job_id} ({found.status}){limit}")
        run_spec(spec, output, is_verbose=is_verbose)
    elif found.ended or found.spec is None:
        stderr().print(f"Job {found.job_id} has succeeded: nothing is left to do")
        watch_job(found.job_id, output, is_verbose=is_verbose)
    else:
        resume(found.job_id, found.spec, output, is_verbose=is_verbose)


async def _plan(fleet: Fleet, wanted: str | None, budget: float | None) -> Retried:
    """Call `retry`, after the job's end if it is ending.

    Raises:
        BadInput: there is no such job, or a running one would need another budget.
    """
    retried = await retry(fleet, await find_job(fleet.jobs(), wanted), budget)
    job = retried.job
    if job.ended or job.spec is None:
        return retried
    if job.ends_as is not None:
        stderr().print(f"Waiting for job {job.job_id} to end…")
        return await retry(fleet, await follow(fleet, job.job_id, lambda before, view: None), budget)
    if budget not in (None, job.spec.budget.usd):
        remedy = f"Leave out --budget, or first run: convoy cancel {job.job_id}"
        raise BadInput("--budget", f"job {job.job_id} has not ended, and keeps its budget", remedy)
    return retried
