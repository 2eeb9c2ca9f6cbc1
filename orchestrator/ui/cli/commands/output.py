"""`convoy output`: the whole output of a job's `prepare`, checks and tests."""

import sys
from collections.abc import Sequence
from typing import Annotated

import typer

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import SHORT_ID, plain
from codeconvoy.orchestrator.ui.cli.arguments import JobId
from codeconvoy.orchestrator.ui.cli.command_text import readable
from codeconvoy.orchestrator.ui.cli.common import Output, OutputOption, not_empty, print_json, stderr
from codeconvoy.orchestrator.ui.cli.connecting import with_fleet
from codeconvoy.orchestrator.views.lookup import find_job, find_task
from codeconvoy.orchestrator.views.titles import subject_of
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import TaskState
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.results import Checked
from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.tasks.command_outputs import read_output


def show_output(
    job: JobId = None,
    task: Annotated[
        str | None,
        typer.Option(
            metavar="ID",
            help="Print only the output of this task.",
            callback=not_empty("--task", "`convoy tasks` lists the ids"),
        ),
    ] = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Print the whole output of a job's prepare, checks and tests.

    ```sh
    convoy output | less
    convoy output --task 5f0c81
    ```
    """

    async def work(fleet: Fleet) -> None:
        records = fleet.records()
        is_empty = True
        for state in await _select(fleet, job, task):
            for round_ in range(1, state.task.round + 1):
                if text := await read_output(records, state.task.task_id, round_):
                    _print(state.task, round_, text, output)
                    is_empty = False
                elif not kind_of(state.task.work).takes_messages:  # an author's rounds may run nothing
                    stderr().print(f"No output of {_title(state.task, round_)}")
        if is_empty:
            stderr().print("There is no output. It is stored when a task's round ends, and kept for 30 days.")

    with_fleet(work)


async def _select(fleet: Fleet, job: str | None, task: str | None) -> Sequence[TaskState]:
    if task is None:
        states = (await find_job(fleet.jobs(), job)).tasks.values()
        return [state for state in states if kind_of(state.task.work).runs_commands]
    owner, state = await find_task(fleet.jobs(), task)
    if not owner.job_id.startswith(job or ""):
        raise BadInput("--task", f"it belongs to job {owner.job_id}", "Leave out the job")
    return [state]


def _title(task: Task, round_: int) -> str:
    return plain(f"{task.role} {_subject(task)} (task {task.task_id[:SHORT_ID]}, round {round_})")


def _subject(task: Task) -> str:
    return subject_of(task) or ("check" if kind_of(task.work).result is Checked else "")


def _print(task: Task, round_: int, text: str, output: Output) -> None:
    if output is Output.JSON:
        print_json(
            {
                "task_id": task.task_id,
                "round": round_,
                "role": task.role,
                "about": _subject(task),
                "output": text,
            }
        )
    else:
        sys.stdout.write(f"=== {_title(task, round_)}\n{readable(text)}\n")
