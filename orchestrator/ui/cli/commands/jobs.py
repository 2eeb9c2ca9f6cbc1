"""`convoy watch`, `convoy jobs` and `convoy cancel`."""

from typing import TYPE_CHECKING, Annotated

import typer

from codeconvoy.orchestrator.fleet.fleet import Fleet, now_ms
from codeconvoy.orchestrator.fleet.wording import duration, plain
from codeconvoy.orchestrator.ui.cli.arguments import JobId, JobOrTaskId, VerboseOption
from codeconvoy.orchestrator.ui.cli.common import (
    Output,
    OutputOption,
    print_json,
    print_table,
    stderr,
    stdout,
    terminal_control,
    with_fleet,
)
from codeconvoy.orchestrator.ui.cli.terminal.tasks import unique_length
from codeconvoy.orchestrator.views.as_json import job_json
from codeconvoy.orchestrator.views.cost import spending
from codeconvoy.orchestrator.views.job_view import JobView, read_job_views
from codeconvoy.orchestrator.views.titles import goal_of, short_goal
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import JobStatus

if TYPE_CHECKING:
    from codeconvoy.orchestrator.client.steering import Stopped


def watch(job: JobId = None, output: OutputOption = Output.TEXT, is_verbose: VerboseOption = False) -> None:
    """Watch a job to its end.

    The exit code is 0 if the job succeeded, else 1.

    ```sh
    convoy watch
    convoy watch 5f0c -o json | jq .status
    ```
    """
    from codeconvoy.orchestrator.ui.cli.watching import watch_job  # `convoy jobs` must be quick

    watch_job(job, output, is_verbose=is_verbose)


def jobs(output: OutputOption = Output.TEXT) -> None:
    """List all jobs, the latest first.

    ```sh
    convoy jobs
    convoy jobs -o json | jq '.[0].reason'
    ```
    """

    async def work(fleet: Fleet) -> None:
        views = await read_job_views(fleet, await fleet.jobs().jobs())
        if output is Output.JSON:
            print_json([job_json(view, now_ms()) for view in views])
            return
        length = unique_length([view.job.job_id for view in views])
        rows = [_row(view, length) for view in views]
        print_table(("job", "status", "elapsed", "changes", "conflicts", "spent", "goal"), rows)

    with_fleet(work)


def _row(view: JobView, id_length: int) -> tuple[str, ...]:
    job = view.job
    return (
        job.job_id[:id_length],
        str(view.status),
        duration(view.elapsed_seconds(now_ms())),
        str(job.tally.changes),
        str(job.tally.conflicts),
        spending(view) or "–",
        plain(short_goal(goal_of(job.spec))) if job.spec else "",
    )


def cancel_job(
    job: JobOrTaskId = None,
    reason: Annotated[str, typer.Option(help="The reason, which is stored with the job or task.")] = "",
    no_wait: Annotated[bool, typer.Option("--no-wait", help="Don't wait until it has ended.")] = False,
    output: OutputOption = Output.TEXT,
    is_verbose: VerboseOption = False,
) -> None:
    """Cancel a job, or stop one task.

    Changes that have landed stay on the branch. A stopped task keeps its edits for `convoy retry`, and its
    job continues. The exit code is 1 if the job or task has ended in another way.

    ```sh
    convoy cancel 5f0c --reason "wrong branch"
    convoy cancel 8680e1d2
    ```
    """
    from codeconvoy.orchestrator.ui.cli.watching import show_to_end

    async def work(fleet: Fleet) -> "JobState | Stopped":
        cancelled = await terminal_control().steering(fleet).cancel(job, reason, waits=not no_wait)
        if not isinstance(cancelled, JobState) or cancelled.ended or no_wait:
            return cancelled
        return await show_to_end(fleet, cancelled.job_id, output, is_verbose=is_verbose)

    ended = with_fleet(work, writes=True)
    if not isinstance(ended, JobState):
        _show_stopped(ended, output)
    elif ended.ended and ended.status is not JobStatus.CANCELLED:
        when = "has ended with another status" if ended.is_cancel_requested else "had ended already"
        stderr().print(f"The job {when}: {ended.status}")
        raise typer.Exit(1)


def _show_stopped(stopped: "Stopped", output: Output) -> None:
    task = stopped.state.task
    if output is Output.JSON:
        values = {"job_id": task.job_id, "task_id": task.task_id, "status": stopped.state.status}
        print_json({**values, "is_stopped": stopped.is_stopped})
    else:
        (stdout() if stopped.is_stopped else stderr()).print(stopped.summary, soft_wrap=True)
    if not stopped.is_stopped:
        raise typer.Exit(1)
