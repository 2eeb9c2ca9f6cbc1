"""`convoy tell` and `convoy answer`: messages to the agent of a task, and rules for a job."""

import sys
from functools import partial
from typing import Annotated

import typer

from codeconvoy.orchestrator.actions.tell import tell, tell_if_job
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.hosting.local.reservations import has_working_fleet
from codeconvoy.orchestrator.job_file.task_commands import check_text
from codeconvoy.orchestrator.ui.cli.arguments import TaskId, VerboseOption
from codeconvoy.orchestrator.ui.cli.common import (
    Output,
    OutputOption,
    not_empty,
    print_json,
    print_note,
    stdout,
    stored_fleet,
    with_fleet,
)
from codeconvoy.orchestrator.ui.cli.running import resume, run_spec
from codeconvoy.orchestrator.views.lookup import default_recipient
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import JobState

Recipient = Annotated[
    str | None,
    typer.Argument(
        metavar="TASK|JOB",
        help="The id of a task or a job, or its first characters. Default: the latest job, or its only goal.",
        callback=not_empty("TASK", "`convoy tasks` lists the ids"),
    ),
]
TextArgument = Annotated[str | None, typer.Argument(metavar="TEXT", help="The text; - reads it from stdin.")]
FollowUpBudget = Annotated[
    float | None,
    typer.Option(
        min=0,
        metavar="DOLLARS",
        help="If the job has ended: the budget of the follow-up; 0: no limit. Default: the job's again.",
    ),
]


def tell_agent(
    task: Recipient = None,
    text: TextArgument = None,
    budget: FollowUpBudget = None,
    output: OutputOption = Output.TEXT,
    is_verbose: VerboseOption = False,
) -> None:
    """Send a message to the agent of a task, or a rule to all agents of a job.

    A finished agent continues in its own conversation. If its job has ended, that is a new job, which this
    command watches. The exit code is then 0 if it succeeded, else 1. A rule also reaches the job's later
    agents, and those of its retries.

    ```sh
    convoy tell 5f0c81 "Keep the old name as an alias"
    convoy tell 5f0c81 - --budget 2 < failure.log
    convoy tell 94394f "Add no dependencies"
    ```
    """
    _send(task, text, budget, output, is_verbose=is_verbose, is_answer=False)


def answer_agent(
    task: TaskId = None,
    text: TextArgument = None,
    budget: FollowUpBudget = None,
    output: OutputOption = Output.TEXT,
    is_verbose: VerboseOption = False,
) -> None:
    """Answer the question of an agent.

    If its job has ended, a new job continues the task, as for `convoy tell`.

    ```sh
    convoy answer "Use SQLite"
    convoy answer 5f0c81 "Use PostgreSQL"
    ```
    """
    _send(task, text, budget, output, is_verbose=is_verbose, is_answer=True)


def _send(
    task: str | None,
    given: str | None,
    budget: float | None,
    output: Output,
    *,
    is_verbose: bool,
    is_answer: bool,
) -> None:
    if task is None:
        raise BadInput("TEXT", "it is missing", "Write what the agent should know, in quotes")
    text = task if given is None else given
    if text == "-":
        text = sys.stdin.buffer.read().decode(errors="replace")
    check_text(text)
    was_down = not has_working_fleet(load_settings(), print_note)
    with stored_fleet(writes=True):
        if given is None:
            task = with_fleet(lambda fleet: default_recipient(fleet.jobs(), text, is_answer=is_answer))
        if not is_answer and (
            ruled := with_fleet(partial(tell_if_job, wanted=task, text=text, usd=budget), writes=True)
        ):
            _show_rule(ruled, output, is_verbose=is_verbose, was_down=was_down)
            return
        told = with_fleet(lambda fleet: tell(fleet, task, text, is_answer=is_answer, usd=budget), writes=True)
        job, task_id = told.job, told.task.task_id
        assert job.spec is not None, "a job with tasks has a spec"
        if (spec := told.follow_up) is not None:
            limit = f", with a budget of ${spec.budget.usd:.2f}" if spec.budget.usd else ""
            print_note(f"Job {job.job_id} has ended. A new job continues the task{limit}")
            run_spec(spec, output, is_verbose=is_verbose)
        elif was_down or told.taken_by != job.job_id:  # no other command keeps a fleet running for that job
            resume(told.taken_by, job.spec, output, is_verbose=is_verbose)
        elif output is Output.JSON:
            print_json({"job_id": told.taken_by, "task_id": task_id})
        else:
            stdout().print(f"Sent. Follow the agent: convoy task show {task_id[:SHORT_ID]} --follow")


def _show_rule(job: JobState, output: Output, *, is_verbose: bool, was_down: bool) -> None:
    if was_down and job.spec is not None:
        resume(job.job_id, job.spec, output, is_verbose=is_verbose)
    elif output is Output.JSON:
        print_json({"job_id": job.job_id})
    else:
        stdout().print(f"All running and later agents of job {job.job_id[:SHORT_ID]} get the rule")
