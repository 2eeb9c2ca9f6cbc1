"""`convoy run` and `convoy submit`."""

import asyncio
from pathlib import Path
from typing import Annotated

import typer
from msgspec.structs import replace
from rich.console import Console

from codeconvoy.orchestrator.actions.submit import Preview
from codeconvoy.orchestrator.client.options import read_job
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.fleet.wording import counted, plain, short_line
from codeconvoy.orchestrator.ui.cli.arguments import UncommittedOption
from codeconvoy.orchestrator.ui.cli.common import (
    Output,
    OutputOption,
    is_interactive,
    print_json,
    print_note,
    stderr,
    stdout,
    terminal_control,
)
from codeconvoy.orchestrator.ui.cli.job_flags import job_flag
from codeconvoy.orchestrator.ui.cli.option_errors import naming_options
from codeconvoy.orchestrator.ui.cli.option_groups import with_option_groups
from codeconvoy.orchestrator.ui.cli.piped_input import attach_stdin
from codeconvoy.orchestrator.ui.cli.run_job import run_spec, submit_detached
from codeconvoy.orchestrator.ui.cli.run_options import RunOptions, are_goals, spec_of_arguments
from codeconvoy.orchestrator.ui.cli.terminal.tasks import spec_line
from codeconvoy.schemas.job.campaign.task_goal import title_of
from codeconvoy.schemas.options.table import JobOptions

PATHS_SHOWN = 20
JobFile = Annotated[Path, typer.Argument(metavar="JOB.yaml", help="The job file.", show_default=False)]


@with_option_groups
def run(
    what: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="JOB.yaml | GOAL…", help="A job file, or goals: as texts, Markdown files, or - for stdin."
        ),
    ] = None,
    *,
    options: RunOptions,
) -> None:
    """Run a job, and watch it to its end.

    Each goal gets a coding agent of its own. The agents work concurrently on the repository of this
    directory, and the result is one branch.

    If no fleet is running, one is started, and stops when it is idle. On such a fleet, Ctrl-C cancels the job
    and publishes the changes that are ready. `convoy retry` continues the job.

    Goals take their defaults from convoy.toml, which `convoy init` writes. Options override both convoy.toml
    and a job file.

    The exit code is 0 if the job succeeded, else 1. With --ci, its pull request must also be green or merged.

    ```sh
    convoy run job.yaml --budget 5
    convoy run --agent claude-code "Add type hints to storage" "Fix test_retry"
    convoy run plan.md --attach crash.log
    convoy run --until "mypy --strict src" --budget 200 "Add the missing types"
    convoy run --agent claude-code --issue 12 --issue 15 --pr --separate
    convoy run --pr --ci "Add paging to the orders API"
    ```
    """
    if files := attach_stdin(options.job.get("attach"), what or ()):
        options.job["attach"] = files
    if options.is_separate:
        from codeconvoy.orchestrator.ui.cli.run_separate import run_separate  # slow to import

        run_separate(what or (), options)
        return
    if options.each:
        from codeconvoy.orchestrator.ui.cli.run_group import run_group  # slow to import

        run_group(what or (), options)
        return
    with naming_options(options.job, has_job_file=not are_goals(what or (), options)):
        spec = spec_of_arguments(what or (), options, load_settings().cache)
        if options.is_dry_run:
            _show_preview(terminal_control().preview(spec, is_dry_run=True), options.output)
            return
        if spec.pull_request and options.output is Output.TEXT and is_interactive():
            from codeconvoy.orchestrator.ui.cli.pull_joining import ask_before_joining  # slow to import

            spec = ask_before_joining(spec)
        if options.is_detached:
            submit_detached(spec, options.output)
            return
        has_ci = spec.pull_request is not None and spec.pull_request.ci is not None
        asks = options.output is Output.TEXT and is_interactive() and not (spec.purpose.is_retry or has_ci)
        run_spec(
            replace(spec, human=replace(spec.human, confirms_unchecked=asks)),
            options.output,
            is_verbose=options.is_verbose,
            offers_review=True,
            waits_for_ci=True,
        )


def submit_job(
    job: JobFile,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Show the tasks, and submit nothing.")] = False,
    include_uncommitted: UncommittedOption = False,
    output: OutputOption = Output.TEXT,
    internet: Annotated[bool, job_flag("internet")] = False,
) -> None:
    """Submit a job, and print its id.

    If no fleet is running, one is started, and stops when it is idle.

    ```sh
    convoy submit job.yaml --dry-run
    JOB=$(convoy submit job.yaml) && convoy watch $JOB
    ```
    """
    options = JobOptions(include_uncommitted=include_uncommitted, internet=internet)
    spec = read_job(job, options, load_settings().cache, print_note)
    if dry_run:
        _show_preview(terminal_control().preview(spec, is_dry_run=True), output)
    else:
        submit_detached(spec, output)


def _show_preview(job_preview: Preview, output: Output) -> None:
    if job_preview.spec.until:
        _show_survey(job_preview, output)
        return
    if output is Output.JSON:
        print_json(
            {
                "repository": job_preview.spec.repository,
                "commit": job_preview.commit,
                "workspace": job_preview.spec.workspace,
                "files": job_preview.files,
                "absent": job_preview.absent,
                "skipped": [{"path": skip.path, "reason": skip.reason} for skip in job_preview.skipped],
                "tasks": job_preview.tasks,
                "planner": job_preview.spec.planner,
            }
        )
        return
    console = stdout()
    console.print(f"repository  {job_preview.spec.repository} at {job_preview.commit[:12]}")
    later = "" if job_preview.names_workspace else ", or a later one of this ref"
    console.print(f"workspace   {job_preview.spec.workspace}{later}")
    roles = sorted({task.role for task in job_preview.tasks})
    if job_preview.tasks:
        planned = f"{len(job_preview.tasks)}, by {', '.join(roles)}"
    else:
        planned = f"from {job_preview.spec.planner}"
    console.print(f"files       {len(job_preview.files)}")
    console.print(f"tasks       {planned}")
    _show_some(console, [spec_line(task, job_preview.spec.goal) for task in job_preview.tasks])
    _show_some(console, [f"{plain(path)}: does not exist yet" for path in job_preview.absent])
    _show_some(
        console, [f"{plain(skip.path)}: skipped: {plain(skip.reason)}" for skip in job_preview.skipped]
    )
    console.print("Nothing was submitted.")


def _show_survey(job_preview: Preview, output: Output) -> None:
    from codeconvoy.orchestrator.actions.project.survey import survey  # slow to import

    spec = job_preview.spec
    stderr().print(plain(f"Running `{spec.until}` in the sandbox…"))
    surveyed = asyncio.run(survey(spec, load_settings()))
    if output is Output.JSON:
        tasks = [
            {"title": title_of(share), "problems": share.problems, "equal": share.equal}
            for share in surveyed.shares
        ]
        values = {"repository": spec.repository, "commit": job_preview.commit, "workspace": spec.workspace}
        doubts = {"is_partial": surveyed.is_partial, "own_total": surveyed.own_total}
        counts = {"problems": surveyed.problems, "accepted": surveyed.accepted}
        print_json({**values, **counts, **doubts, "tasks": tasks})
        return
    console = stdout()
    files = {problem.path for problem in surveyed.problems}
    console.print(plain(f"repository  {spec.repository} at {job_preview.commit[:12]}"))
    hidden = "; the finder has stopped early, and may hide more" if surveyed.is_partial else ""
    if surveyed.own_total is not None:
        hidden += f"; the finder's own total is {surveyed.own_total:,}"
    console.print(f"problems    {len(surveyed.problems):,}, in {counted(len(files), 'file')}{hidden}")
    _show_some(console, [plain(str(problem)) for problem in surveyed.problems])
    if surveyed.accepted:
        console.print(f"accepted    {surveyed.accepted:,} more")
    if spec.groundwork:
        console.print(f"groundwork  {short_line(spec.groundwork)}")
    has_equal = any(share.equal for share in surveyed.shares)
    later = "; more if equal messages have no common cause" if has_equal else ""
    console.print(f"tasks       {len(surveyed.shares):,}, by {', '.join(spec.pipeline.generate)}{later}")
    _show_some(console, [plain(title_of(share)) for share in surveyed.shares])
    console.print("Nothing was submitted.")


def _show_some(console: Console, lines: list[str]) -> None:
    for line in lines[:PATHS_SHOWN]:
        console.print(f"  {line}")
    if len(lines) > PATHS_SHOWN:
        console.print(f"  … and {len(lines) - PATHS_SHOWN} more (all of them with -o json)")
