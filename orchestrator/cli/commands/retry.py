"""`convoy retry`: continues a job that has not finished its work."""

from functools import partial
from typing import Annotated

import typer

from codeconvoy.orchestrator.actions.retry import plan_retry
from codeconvoy.orchestrator.cli.arguments import JobArgument
from codeconvoy.orchestrator.cli.common import Output, OutputOption, stderr, stored_fleet, with_fleet
from codeconvoy.orchestrator.cli.running import resume, run_spec
from codeconvoy.orchestrator.cli.watching import follow, watch_job
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.views.lookup import find_job, latest_retry
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.workers.llm.safeguards.usage_limit import forget_usage_limits


def retry_job(
    job: JobArgument,
    budget: Annotated[
        float | None,
        typer.Option(
            min=0,
            metavar="DOLLARS",
            help="The most that the remaining work may cost; 0: no limit. Default: the job's budget again.",
        ),
    ] = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Continue the unfinished tasks of a job.

    Coding agents continue from their edits and conversations. If no fleet is running, one is started.
    The exit code is 0 if all work is done, else 1.

    ```sh
    convoy retry 5f0c
    convoy retry 5f0c --budget 10
    ```
    """
    with stored_fleet(writes=True):
        _retry(job, budget, output)


def _retry(job: str, budget: float | None, output: Output) -> None:
    found, spec = with_fleet(partial(_plan, wanted=job, budget=budget))
    if spec is not None:
        limit = f", with a new budget of ${spec.budget.usd:.2f}" if spec.budget.usd else ""
        stderr().print(f"Continuing job {found.job_id} ({found.status}){limit}")
        run_spec(spec, output)
    elif found.ended or found.spec is None:
        stderr().print(f"Job {found.job_id} has succeeded: nothing is left to do")
        watch_job(found.job_id, output)
    else:
        resume(found.job_id, found.spec, output)


async def _plan(fleet: Fleet, wanted: str, budget: float | None) -> tuple[JobState, JobSpec | None]:
    """Return a job's latest retry, and the job that continues it; None if it is running or has succeeded.

    Raises:
        BadInput: there is no such job, or a running one would need another budget.
    """
    projection = fleet.jobs()
    job = latest_retry(await find_job(projection, wanted), await projection.jobs())
    if job.spec is None:
        raise BadInput("job", f"{job.job_id} was never accepted", "Submit it again")
    await forget_usage_limits(fleet.redis, fleet.redis_prefix)  # the user may have raised one
    if not job.ended and job.ends_as is None:
        if budget not in (None, job.spec.budget.usd):
            remedy = f"Leave out --budget, or first run: convoy cancel {job.job_id}"
            raise BadInput("--budget", f"job {job.job_id} has not ended, and keeps its budget", remedy)
        return job, None
    if not job.ended:
        stderr().print(f"Waiting for job {job.job_id} to end…")
        job = await follow(fleet, job.job_id, lambda before, look: None)
    return job, None if job.status is JobStatus.SUCCEEDED else await plan_retry(fleet, job, budget)
