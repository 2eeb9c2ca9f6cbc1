"""`convoy retry`: continues a job or a task that has not finished its work."""

from functools import partial
from typing import Annotated

import typer

from codeconvoy.orchestrator.actions.retry import Retried, RetriedAuthor, retry, retry_task
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.hosting.local.reservations import has_working_fleet
from codeconvoy.orchestrator.ui.cli.arguments import JobOrTaskId, VerboseOption
from codeconvoy.orchestrator.ui.cli.common import (
    Output,
    OutputOption,
    print_json,
    print_note,
    stderr,
    stdout,
    stored_fleet,
    with_fleet,
)
from codeconvoy.orchestrator.ui.cli.running import resume, run_spec
from codeconvoy.orchestrator.ui.cli.watching import follow, watch_job
from codeconvoy.orchestrator.views.lookup import find_job, find_job_or_task
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_spec import JobSpec


def retry_job(
    job: JobOrTaskId = None,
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
    """Continue the unfinished tasks of a job, or one task.

    Coding agents continue from their edits and conversations. If no fleet is running, one is started.
    The exit code is 0 if all work is done, else 1. For a task of a running job, the command returns at once.

    ```sh
    convoy retry
    convoy retry 5f0c --budget 10
    convoy retry 8680e1d2
    ```
    """
    was_down = not has_working_fleet(load_settings(), print_note)
    with stored_fleet(writes=True):
        found, task = with_fleet(lambda fleet: find_job_or_task(fleet.jobs(), job))
        if task is None:
            _retry(found.job_id, budget, output, is_verbose)
        else:
            retried = with_fleet(partial(_plan_task, wanted=task.task.task_id, budget=budget))
            _continue_task(retried, output, is_verbose=is_verbose, was_down=was_down)


async def _plan_task(fleet: Fleet, wanted: str, budget: float | None) -> RetriedAuthor:
    """Call `retry_task`, after the job's end if it is ending."""
    retried = await retry_task(fleet, wanted, budget)
    if not retried.is_ending:
        return retried
    await _wait_for_end(fleet, retried.job)
    return await retry_task(fleet, wanted, budget)


def _continue_task(retried: RetriedAuthor, output: Output, *, is_verbose: bool, was_down: bool) -> None:
    job, state = retried.job, retried.state
    short = state.task.task_id[:SHORT_ID]
    assert job.spec is not None, "a job with tasks has a spec"
    if (spec := retried.successor) is not None:
        print_note(f"Continuing task {short} in a new job{_new_budget(spec)}")
        run_spec(spec, output, is_verbose=is_verbose)
    elif was_down:  # no other command keeps a fleet running for that job
        resume(job.job_id, job.spec, output, is_verbose=is_verbose)
    elif output is Output.JSON:
        print_json({"job_id": job.job_id, "task_id": state.task.task_id})
    else:
        what = "is at work already" if state.status.is_open else "goes on"
        stdout().print(f"Task {short} {what}. Follow its agent: convoy task show {short} --follow")


def _new_budget(spec: JobSpec) -> str:
    return f", with a new budget of ${spec.budget.usd:.2f}" if spec.budget.usd else ""


async def _wait_for_end(fleet: Fleet, job: JobState) -> JobState:
    stderr().print(f"Waiting for job {job.job_id} to end…")
    return await follow(fleet, job.job_id, lambda before, view: None)


def _retry(job: str, budget: float | None, output: Output, is_verbose: bool) -> None:
    retried = with_fleet(partial(_plan, wanted=job, budget=budget))
    found, spec = retried.job, retried.successor
    if spec is not None:
        stderr().print(f"Continuing job {found.job_id} ({found.status}){_new_budget(spec)}")
        run_spec(spec, output, is_verbose=is_verbose)
    elif found.ended or found.spec is None:
        stderr().print(f"Job {found.job_id} has succeeded: nothing is left to do")
        watch_job(found.job_id, output, is_verbose=is_verbose)
    else:
        resume(found.job_id, found.spec, output, is_verbose=is_verbose)


async def _plan(fleet: Fleet, wanted: str, budget: float | None) -> Retried:
    """Call `retry`, after the job's end if it is ending.

    Raises:
        BadInput: there is no such job, or a running one would need another budget.
    """
    retried = await retry(fleet, await find_job(fleet.jobs(), wanted), budget)
    if retried.is_ending:
        return await retry(fleet, await _wait_for_end(fleet, retried.job), budget)
    return retried
