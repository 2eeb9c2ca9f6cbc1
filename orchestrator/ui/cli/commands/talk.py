"""`convoy tell` and `convoy answer`: messages to the agent of a task, and rules for a job."""

import sys
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from codeconvoy.orchestrator.actions.continuing.limits import refuse_for_group
from codeconvoy.orchestrator.actions.project.attaching import TypedText, attach_to_message
from codeconvoy.orchestrator.client.steering import Steering
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.job_file.task_commands import check_text
from codeconvoy.orchestrator.ui.cli.arguments import TaskId, VerboseOption, dollars_option
from codeconvoy.orchestrator.ui.cli.common import (
    Output,
    OutputOption,
    not_empty,
    print_json,
    print_note,
    stdout,
)
from codeconvoy.orchestrator.ui.cli.connecting import terminal_control
from codeconvoy.orchestrator.ui.cli.goals.files import from_stdin
from codeconvoy.orchestrator.ui.cli.goals.piped_input import attach_stdin
from codeconvoy.orchestrator.ui.cli.groups.names import named_group
from codeconvoy.orchestrator.ui.cli.options.groups import with_option_groups
from codeconvoy.orchestrator.ui.cli.options.job_flags import JobFlags
from codeconvoy.orchestrator.ui.cli.run.job import run_continuation
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.options.table import JobOptions
from codeconvoy.schemas.parts.agent_choice import PARTS
from codeconvoy.schemas.text.decoding import decode_text

Recipient = Annotated[
    str | None,
    typer.Argument(
        metavar="TASK|JOB",
        help="The id of a task or a job, or its first characters. Default: the latest job, or its only goal.",
        callback=not_empty("TASK", "`convoy tasks` lists the ids"),
    ),
]
TextArgument = Annotated[str | None, typer.Argument(metavar="TEXT", help="The text; - reads it from stdin.")]


@dataclass(frozen=True, slots=True, kw_only=True)
class MessageOptions:
    budget: Annotated[
        float | None,
        dollars_option("The follow-up's budget, if the job has ended; 0: no limit. Default: as for the job."),
    ] = None
    output: OutputOption = Output.TEXT
    is_verbose: VerboseOption = False
    attach: Annotated[
        list[str] | None,
        typer.Option(metavar="FILE", help="Send this file along; - for stdin. May be repeated."),
    ] = None
    limits: Annotated[JobOptions, JobFlags(*PARTS, "internet")]


@with_option_groups
def tell_agent(task: Recipient = None, text: TextArgument = None, *, options: MessageOptions) -> None:
    """Send a message to the agent of a task, or a rule to all agents of a job.

    A finished agent continues in its own conversation. If its job has ended, the message starts a new job,
    which this command watches. The exit code is then 0 if that job succeeded, else 1. A rule also reaches the
    job's later agents, and those of its retries. With a group's name, the rule reaches all jobs of the group.

    ```sh
    convoy tell 5f0c81 "Keep the old name as an alias"
    convoy tell 5f0c81 - --budget 2 < failure.log
    convoy tell 5f0c81 "It still crashes" --attach crash.log
    convoy tell 5f0c81 "Look for a race" --effort max
    convoy tell 94394f "Add no dependencies"
    ```
    """
    _send(task, text, options, is_answer=False)


@with_option_groups
def answer_agent(task: TaskId = None, text: TextArgument = None, *, options: MessageOptions) -> None:
    """Answer the question of an agent.

    If its job has ended, a new job continues the task, as for `convoy tell`.

    ```sh
    convoy answer "Use SQLite"
    convoy answer 5f0c81 "Use PostgreSQL"
    ```
    """
    _send(task, text, options, is_answer=True)


def _send(task: str | None, argument: str | None, options: MessageOptions, *, is_answer: bool) -> None:
    if task is None:
        raise BadInput("TEXT", "it is missing", "Write what the agent should know, in quotes")
    text = task if argument is None else argument
    files = attach_stdin(options.attach, [text])
    typed = TypedText(text, (Path.cwd(),))
    if text == "-":
        text = decode_text(sys.stdin.buffer.read(), "standard input", "replace")  # a log may have stray bytes
        if "\ufffd" in text:
            print_note("Warning: standard input is not all UTF-8, so some of its characters are lost")
        typed = from_stdin(text)
    check_text(text)
    attachments = attach_to_message(typed, files, load_settings().cache, print_note)
    wanted = None if argument is None else task
    group_name = None if is_answer else wanted
    with named_group(group_name, options.output, may_be_task=True) as group:
        if group is not None:
            if attachments:
                remedy = "Repeat its `convoy run --each` with --attach, or tell one of its tasks"
                raise BadInput("--attach", "a rule for a group can't have files", remedy)
            refuse_for_group(options.limits)
            group.tell(text, options.budget)
            return
    tell = partial(
        Steering.tell,
        wanted=wanted,
        text=text,
        budget=options.budget,
        is_answer=is_answer,
        attachments=attachments,
        limits=options.limits,
    )
    with terminal_control().steer_attended(tell) as (continuation, needs_workers):
        job_id = continuation.job_id
        state = continuation.state
        if needs_workers:
            run_continuation(continuation, options.output, is_verbose=options.is_verbose)
        elif options.output is Output.JSON:
            task_field = {"task_id": state.task.task_id} if state else {}
            print_json({"job_id": job_id} | task_field)
        elif state is None:
            stdout().print(f"All running and later agents of job {job_id[:SHORT_ID]} get the rule")
        else:
            stdout().print(continuation.receipt)
            stdout().print(f"Follow the agent: convoy task show {state.task.goal_id[:SHORT_ID]} --follow")
