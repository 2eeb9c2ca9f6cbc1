"""`convoy plan`."""

import os
import shlex
from itertools import chain, count
from pathlib import Path
from typing import Annotated

import typer
from msgspec.structs import replace

from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.fleet.wording import counted, plain
from codeconvoy.orchestrator.job_file.plans import job_file_text, planned_job
from codeconvoy.orchestrator.ui.cli.arguments import VerboseOption
from codeconvoy.orchestrator.ui.cli.common import Output, OutputOption, print_json, stdout
from codeconvoy.orchestrator.ui.cli.connecting import with_fleet
from codeconvoy.orchestrator.ui.cli.goals.piped_input import attach_stdin
from codeconvoy.orchestrator.ui.cli.options.errors import naming_options
from codeconvoy.orchestrator.ui.cli.options.groups import with_option_groups
from codeconvoy.orchestrator.ui.cli.options.job_flags import JobFlags
from codeconvoy.orchestrator.ui.cli.run.arguments import spec_of_arguments
from codeconvoy.orchestrator.ui.cli.run.job import run_spec
from codeconvoy.orchestrator.ui.cli.run.options import RunOptions
from codeconvoy.orchestrator.ui.cli.terminal.plans import overview_lines
from codeconvoy.orchestrator.views.jobs.plan import plan_of
from codeconvoy.orchestrator.views.lookup import find_job
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.options.table import JobOptions
from codeconvoy.schemas.parts.agent_choice import PARTS


@with_option_groups
def plan(
    goal: Annotated[str, typer.Argument(metavar="GOAL", help="The goal to split.", show_default=False)] = "",
    *,
    file: Annotated[
        Path | None, typer.Option(metavar="PATH", help="The new job file. Default: plan.yaml, plan-2.yaml, …")
    ] = None,
    job: Annotated[str, typer.Option(metavar="ID", help="Save the plan of this earlier job instead.")] = "",
    options: Annotated[
        JobOptions,
        JobFlags(*PARTS, "check", "prepare", "budget", "attach", "include_uncommitted", "no_preflight"),
    ],
    output: OutputOption = Output.TEXT,
    is_verbose: VerboseOption = False,
) -> None:
    """Have a coding agent split a goal into tasks.

    The first agent reads the repository. Its plan is written as a job file, for you to edit and run.

    ```sh
    convoy plan --agent claude-code "Move the storage to SQLite"
    convoy run plan.yaml
    ```
    """
    if bool(goal) == bool(job):
        raise BadInput("GOAL", "either a goal or --job is expected", "Give one of them")
    _new_file(file)  # fail before the planner is paid
    if job:
        planned = with_fleet(lambda fleet: find_job(fleet.jobs(), job))
    else:
        options["plan"] = True
        options["attach"] = attach_stdin(options.get("attach"), [goal])
        with naming_options(options, has_job_file=False):
            spec = spec_of_arguments([goal], RunOptions(job=options), load_settings().cache)
            planned = run_spec(replace(spec, plan_only=True), output, is_verbose=is_verbose)
    _write(planned, file or _new_file(None), output)


def _new_file(requested: Path | None) -> Path:
    names = chain(["plan.yaml"], (f"plan-{number}.yaml" for number in count(2)))
    path = requested or Path(next(name for name in names if not os.path.lexists(name)))
    if os.path.lexists(path):
        raise BadInput("--file", f"{str(path)!r} exists already", "Remove it, or choose another name")
    if not (os.path.isdir(path.parent) and os.access(path.parent, os.W_OK)):
        raise BadInput("--file", f"{str(path.parent)!r} is not a writable folder", "Choose another path")
    return path


def _write(job: JobState, path: Path, output: Output) -> None:
    spec = planned_job(job)
    try:
        with path.open("x", encoding="utf-8") as file:
            file.write(job_file_text(spec))
    except OSError as error:
        remedy = f"The plan is stored: convoy plan --job {job.job_id} --file PATH"
        raise BadInput("--file", f"{str(path)!r} can't be written: {error.strerror}", remedy) from error
    if output is Output.JSON:
        print_json({"job_id": job.job_id, "file": str(path.absolute()), "plan": spec.tasks})
    else:
        for line in overview_lines(shown, str(path)) if (shown := plan_of(job)) else ():
            stdout().print(line, soft_wrap=True)
        name = plain(shlex.quote(str(path)))
        tasks = counted(len(spec.tasks), "task")
        stdout().print(f"Wrote {tasks} to {name}. Read it, then: convoy run {name}", soft_wrap=True)
