"""`convoy retry`: continues a job or a task that has not finished its work."""

from typing import Annotated

import typer

from codeconvoy.orchestrator.actions.continuing.limits import refuse_for_group
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.ui.cli.arguments import JobOrTaskId, VerboseOption, dollars_option
from codeconvoy.orchestrator.ui.cli.common import Output, OutputOption, print_json, print_note, stdout
from codeconvoy.orchestrator.ui.cli.connecting import terminal_control
from codeconvoy.orchestrator.ui.cli.groups.names import named_group
from codeconvoy.orchestrator.ui.cli.options.groups import with_option_groups
from codeconvoy.orchestrator.ui.cli.options.job_flags import JobFlags
from codeconvoy.orchestrator.ui.cli.run.job import run_continuation
from codeconvoy.orchestrator.ui.cli.watching import watch_job
from codeconvoy.orchestrator.views.pull_requests.pull_status import status_with_ci
from codeconvoy.schemas.options.option import InRetry
from codeconvoy.schemas.options.table import JobOptions, options_with
from codeconvoy.schemas.parts.agent_choice import PARTS

_LIMITS = JobFlags(*PARTS, *(option.name for option in options_with(InRetry.REPLACEABLE)))


@with_option_groups
def retry_job(
    job: JobOrTaskId = None,
    budget: Annotated[
        float | None,
        dollars_option(
            "The most that the remaining work may cost; 0: no limit. Default: the job's budget again."
        ),
    ] = None,
    rule: Annotated[
        list[str] | None,
        typer.Option(metavar="TEXT", help="A rule for all agents of the job. May be repeated."),
    ] = None,
    output: OutputOption = Output.TEXT,
    is_verbose: VerboseOption = False,
    *,
    limits: Annotated[JobOptions, _LIMITS],
) -> None:
    """Continue the unfinished tasks of a job, or one task.

    Coding agents continue from their edits and conversations. If no fleet is running, one is started.

    The job keeps its limits, unless you give others. An agent, model or effort that came from convoy.toml is
    read from that file again. If the agent changes, the new one gets the edits, the goal with its messages,
    and the last report.

    With a group's name, all its unfinished targets continue, and --budget is the group's new total.

    The exit code is 0 if all work is done, else 1. For a task of a running job, the command doesn't wait.

    ```sh
    convoy retry
    convoy retry 5f0c --budget 10 --max-time 6h
    convoy retry 5f0c --rule "Keep the public signatures"
    convoy retry 8680e1d2 --agent codex --effort high
    ```
    """
    rules = rule or ()
    with named_group(job, output, may_be_task=True) as group:
        if group is not None:
            refuse_for_group(limits)
            group.retry(budget, rules)
            return
    with terminal_control().steer_attended(
        lambda steering: steering.retry(job, budget, rules, limits)
    ) as outcome:
        continuation, needs_workers = outcome
        job_id = continuation.job_id
        state = continuation.state
        if continuation.job.ended and not needs_workers:
            print_note(f"Job {job_id} has {status_with_ci(continuation.job)}: nothing is left to do")
            watch_job(job_id, output, is_verbose=is_verbose)
        elif needs_workers or state is None:
            run_continuation(continuation, output, is_verbose=is_verbose)
            if (spec := continuation.successor) and spec.group:
                with named_group(f"{continuation.job.owner}/{spec.group.name}", output) as group:
                    if group is not None:
                        group.finish_target(spec)
        elif output is Output.JSON:
            print_json({"job_id": job_id, "task_id": state.task.task_id})
        elif continuation.is_restored:
            stdout().print(f"The running job restores the goal. Watch it: convoy watch {job_id[:SHORT_ID]}")
        else:
            short = state.task.goal_id[:SHORT_ID]
            news = "is at work already" if state.status.is_open else "goes on"
            stdout().print(f"Task {short} {news}. Follow its agent: convoy task show {short} --follow")
