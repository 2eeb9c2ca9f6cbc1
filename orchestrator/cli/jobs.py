"""`convoy run | submit | watch | jobs | cancel`."""

import asyncio
import os
import time
from collections import deque
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Annotated

import typer
from msgspec.structs import replace
from rich.console import Console
from rich.live import Live

from codeconvoy.orchestrator.actions.cancel import cancel
from codeconvoy.orchestrator.actions.submit import Preview, preview, submit, workspace_of
from codeconvoy.orchestrator.cli import job_view
from codeconvoy.orchestrator.cli.board import board_of_run
from codeconvoy.orchestrator.cli.common import (
    SHORT_ID,
    Output,
    OutputOption,
    Panel,
    counted,
    duration,
    not_empty,
    plain,
    print_json,
    print_table,
    stderr,
    stdout,
    with_fleet,
)
from codeconvoy.orchestrator.cli.interrupts import attend, interruptible
from codeconvoy.orchestrator.cli.job_view import Look
from codeconvoy.orchestrator.cli.notifications import Notifier
from codeconvoy.orchestrator.cli.outages import read_patiently
from codeconvoy.orchestrator.cli.own_fleet import detach, running_fleet
from codeconvoy.orchestrator.cli.pr_options import (
    AllowCiOption,
    AllowUncommittedOption,
    IssueOption,
    PrBaseOption,
    PrForkOption,
    PrOption,
    PrRemoteOption,
    PullRequestOptions,
    TrustOption,
)
from codeconvoy.orchestrator.cli.run_options import RunOptions, spec_of_arguments, spec_of_file
from codeconvoy.orchestrator.cli.starting_point import (
    AgentOption,
    ArbiterOption,
    BudgetOption,
    CheckOption,
    CheckReportOption,
    NoPreflightOption,
    ParallelOption,
    PrepareOption,
    QuorumOption,
    RecheckOption,
    ReviewOption,
    TesterOption,
    UncommittedOption,
)
from codeconvoy.orchestrator.cli.worker_view import explain_standstill, server_lines
from codeconvoy.orchestrator.fleet.client import user_name
from codeconvoy.orchestrator.fleet.connection import check_partitions, credentials_of, roles_of
from codeconvoy.orchestrator.fleet.fleet import Fleet, now_ms
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.job_file.accept_checks import accept_warnings
from codeconvoy.orchestrator.job_file.loading import roles_asked
from codeconvoy.orchestrator.local.leases import has_fleet, has_standing_fleet
from codeconvoy.orchestrator.local.outages import is_disturbed
from codeconvoy.orchestrator.processes.access import SUBMITTER, prepare_topics
from codeconvoy.orchestrator.project.terminal import is_interactive
from codeconvoy.orchestrator.views.gate import gate_json, read_gate
from codeconvoy.orchestrator.views.left_work import draft_commands
from codeconvoy.orchestrator.views.results import agents_at_work, goal_of, label_of, short_goal
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job.preflight import needs_confirmation
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.workers.agents.coding.progress import RedisActivities
from codeconvoy.workers.disk_space import ignoring_full_disk
from codeconvoy.workers.projection.protocol import Jobs

POLL_SECONDS = 0.2
SETTLE_SECONDS = 5.0
"""How long a job may take to be found by its whole id."""
UNHEARD_SECONDS = 30.0
"""How long a job that was just submitted may take to reach the projection."""
QUIET_SECONDS = 60.0
"""Without progress, until a hint is printed."""
LAST_EVENTS = 8
PATHS_SHOWN = 20
ID_LENGTH = 36
"""Of a whole job id."""

JobFile = Annotated[Path, typer.Argument(metavar="JOB.yaml", help="The job file.", show_default=False)]
given_job = not_empty("job", "Give its id, or its first characters: `convoy jobs` lists them")
_START_UNCHECKED = "Start the agents anyway, and land their changes unchecked until the check passes?"

JobId = Annotated[
    str | None,
    typer.Argument(help="The job's id, or its first characters. Default: the latest.", callback=given_job),
]


def run(
    what: Annotated[
        list[str] | None, typer.Argument(metavar="JOB.yaml | GOAL…", help="A job file, or goals.")
    ] = None,
    *,
    agent: AgentOption = None,
    plan: Annotated[bool, typer.Option("--plan", help="The first agent splits the goal into tasks.")] = False,
    check: CheckOption = None,
    check_report: CheckReportOption = None,
    recheck: RecheckOption = None,
    prepare: PrepareOption = None,
    budget: BudgetOption = None,
    parallel: ParallelOption = None,
    include_uncommitted: UncommittedOption = False,
    no_preflight: NoPreflightOption = False,
    no_gate: Annotated[
        bool, typer.Option("--no-gate", help="Land changes at once; check them at the end.")
    ] = False,
    workspace: Annotated[
        str, typer.Option(help="With goals: open or continue this workspace, with its own branch.")
    ] = "",
    review: ReviewOption = None,
    tester: TesterOption = None,
    quorum: QuorumOption = None,
    arbiter: ArbiterOption = None,
    output: OutputOption = Output.TEXT,
    is_detached: Annotated[
        bool, typer.Option("--detach", help="Print the job's id, and return. The job outlives this terminal.")
    ] = False,
    wait_for_answers: Annotated[
        bool | None,
        typer.Option(
            "--wait-for-answers/--no-wait-for-answers",
            help="Wait if an agent asks a question. Default: only at a terminal.",
            show_default=False,
        ),
    ] = None,
    issue: IssueOption = None,
    trust: TrustOption = None,
    pr: PrOption = False,
    pr_base: PrBaseOption = "",
    pr_remote: PrRemoteOption = "",
    pr_fork: PrForkOption = "",
    allow_ci_changes: AllowCiOption = False,
    allow_uncommitted: AllowUncommittedOption = False,
) -> None:
    """Run a job, and watch it to its end.

    Each goal gets a coding agent of its own. All work on the repository of this directory at
    the same time, and the result is one branch.

    Without `convoy up`, a fleet is started, and stops after its last job. Ctrl-C then publishes what has
    landed, and `convoy retry` continues.
    `convoy init` saves the options for goals in convoy.toml.

    The exit code is 0 if the job succeeded, else 1.

    ```sh
    convoy run job.yaml
    convoy run --agent claude-code "Add type hints to storage" "Fix test_retry"
    convoy run --agent claude-code --issue 12 --issue 15 --pr
    ```
    """
    options = RunOptions(
        agent=tuple(agent) if agent else None,
        plan=plan,
        review=tuple(review) if review else None,
        tester=tester,
        quorum=quorum,
        arbiter=arbiter,
        check=check,
        check_report=check_report,
        recheck=recheck,
        prepare=prepare,
        budget=budget,
        parallel=parallel,
        workspace=workspace,
        include_uncommitted=include_uncommitted,
        no_preflight=no_preflight,
        no_gate=no_gate,
        wait_for_answers=wait_for_answers,
        issues=tuple(issue or ()),
        trust=tuple(trust or ()),
        pull_request=PullRequestOptions(pr, pr_base, pr_remote, pr_fork, allow_ci_changes, allow_uncommitted),
    )
    spec = spec_of_arguments(what or (), options, load_settings().cache)
    if is_detached:
        _submit_detached(spec, output)
        return
    asks = output is Output.TEXT and is_interactive() and not spec.retry.job
    run_spec(replace(spec, human=replace(spec.human, confirms_unchecked=asks)), output)


def run_spec(spec: JobSpec, output: Output) -> JobState:
    """Submit a job and watch it, on a fleet of its own if none is running. Exit with 1 unless it succeeds."""
    is_starting = not has_standing_fleet(load_settings())
    looked = _preview(spec, runs_here=is_starting)

    async def begin(fleet: Fleet) -> str:
        job_id = await _submit(fleet, looked, is_starting=is_starting)
        if output is Output.TEXT:
            _show_submitted(stderr(), looked, job_id, await workspace_of(fleet, looked, job_id))
        return job_id

    ended = _run_to_end(looked.spec, begin, output)
    if (
        needs_confirmation(ended)
        and not ended.is_cancel_requested
        and typer.confirm(_START_UNCHECKED, err=True)
    ):
        human = replace(spec.human, confirms_unchecked=False)
        return run_spec(replace(spec, human=human, preflight=False), output)
    _exit_with(ended)
    return ended


def resume(job_id: str, spec: JobSpec, output: Output) -> None:
    """Watch a job that has not ended, on a fleet that has its roles. Exit with 1 unless it succeeds."""

    async def begin(fleet: Fleet) -> str:
        return job_id

    _exit_with(_run_to_end(spec, begin, output))


def _run_to_end(spec: JobSpec, begin: Callable[[Fleet], Awaitable[str]], output: Output) -> JobState:
    async def work(fleet: Fleet) -> JobState:
        return await attend(
            fleet, show_link(begin(fleet)), lambda job_id: _watch(fleet, job_id, output, is_new=True), then
        )

    with (
        running_fleet(load_settings(), roles_asked(spec), spec.parallel) as then,
        board_of_run() as show_link,
    ):
        return with_fleet(work, prepares=True)


def submit_job(
    job: JobFile,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Show the tasks, and submit nothing.")] = False,
    include_uncommitted: UncommittedOption = False,
    output: OutputOption = Output.TEXT,
) -> None:
    """Submit a job, and print its id.

    Without `convoy up`, a fleet is started, and stops after its last job.

    ```sh
    convoy submit job.yaml --dry-run
    JOB=$(convoy submit job.yaml) && convoy watch $JOB
    ```
    """
    options = RunOptions(include_uncommitted=include_uncommitted)
    spec = spec_of_file(job, options, load_settings().cache)
    if dry_run:
        _show_preview(_preview(spec), output)
    else:
        _submit_detached(spec, output)


def _submit_detached(spec: JobSpec, output: Output) -> None:
    """Submit a job to a fleet that runs until its end, and print its id."""
    settings = load_settings()
    is_starting = not has_standing_fleet(settings)
    looked = _preview(spec, runs_here=is_starting)

    async def work(fleet: Fleet) -> tuple[str, str]:
        job_id = await _submit(fleet, looked, is_starting=is_starting)
        await asyncio.to_thread(detach, settings, job_id)
        return job_id, await workspace_of(fleet, looked, job_id)

    with running_fleet(settings, roles_asked(looked.spec), looked.spec.parallel):
        job_id, workspace = with_fleet(work, prepares=True)
    if output is Output.JSON:
        name = workspace or looked.spec.workspace
        if not workspace:
            stderr().print(f"Note: the fleet may still choose a later workspace than {name}")
        print_json(
            {
                "job_id": job_id,
                "workspace": name,
                "workspace_is_final": bool(workspace),
                "tasks": len(looked.tasks),
            }
        )
    else:
        _show_submitted(stderr(), looked, job_id, workspace)
        if is_starting:
            stderr().print(f"Watch it: convoy watch {job_id[:SHORT_ID]}. Stop the fleet: convoy down")
        stdout().print(job_id)


def watch(job: JobId = None, output: OutputOption = Output.TEXT) -> None:
    """Watch a job to its end.

    The exit code is 0 if the job succeeded, else 1.

    ```sh
    convoy watch
    convoy watch 5f0c -o json | jq .status
    ```
    """
    was_down = not has_fleet(load_settings())

    async def work(fleet: Fleet) -> JobState:
        projection = fleet.jobs()
        if was_down and not (found := await find_job(projection, job)).ended:
            reason = f"none is working on job {found.job_id}"
            raise Unavailable("fleet", reason, f"Continue it: convoy retry {found.job_id}")
        # One that was submitted a moment ago may not have reached the projection.
        whole = job if job is not None and len(job) == ID_LENGTH else ""
        job_id = whole or (await find_job(projection, job)).job_id
        with interruptible(job_id):
            return await _watch(fleet, job_id, output)

    _exit_with(with_fleet(work))


def jobs(output: OutputOption = Output.TEXT) -> None:
    """List all jobs, the latest first.

    ```sh
    convoy jobs
    convoy jobs -o json | jq '.[0].reason'
    ```
    """

    async def work(fleet: Fleet) -> None:
        found = await fleet.jobs().jobs()
        if output is Output.JSON:
            print_json([job_view.as_json(job, now_ms()) for job in found])
            return
        length = job_view.unique_length([job.job_id for job in found])
        rows = [
            (
                job.job_id[:length],
                str(job.status),
                duration(job_view.elapsed_seconds(job, now_ms())),
                str(job.tally.changes),
                str(job.tally.conflicts),
                job_view.budget_line(job) or "–",
                plain(short_goal(goal_of(job.spec))) if job.spec else "",
            )
            for job in found
        ]
        print_table(("job", "status", "elapsed", "changes", "conflicts", "spent", "goal"), rows)

    with_fleet(work)


def cancel_job(
    job: Annotated[str, typer.Argument(help="The job's id, or its first characters.", callback=given_job)],
    reason: Annotated[str, typer.Option(help="The reason, which is stored with the job.")] = "",
    no_wait: Annotated[bool, typer.Option("--no-wait", help="Don't wait until it has ended.")] = False,
    output: OutputOption = Output.TEXT,
) -> None:
    """Cancel a job. What has landed stays on its branch.

    ```sh
    convoy cancel 5f0c --reason "wrong branch"
    ```
    """

    async def work(fleet: Fleet) -> JobState:
        projection = fleet.jobs()
        found = await find_job(projection, job)
        if found.ended:
            return found
        await cancel(fleet, found.job_id, user_name(), reason)
        return found if no_wait else await _watch(fleet, found.job_id, output)

    ended = with_fleet(work, writes=True)
    if ended.ended and ended.status is not JobStatus.CANCELLED:
        when = "has ended with another status" if ended.is_cancel_requested else "had ended already"
        stderr().print(f"The job {when}: {ended.status}")
        raise typer.Exit(1)


def register(app: typer.Typer) -> None:
    """Add the commands of this module."""
    for name, command, panel in (
        ("run", run, Panel.START),
        ("submit", submit_job, Panel.START),
        ("watch", watch, Panel.START),
        ("jobs", jobs, Panel.JOBS),
        ("cancel", cancel_job, Panel.JOBS),
    ):
        app.command(name, rich_help_panel=panel)(command)


async def find_job(projection: Jobs, wanted: str | None) -> JobState:
    """The job with this id, or the only one whose id begins so; None: the latest.

    One that was submitted a moment ago may not have reached the projection: a whole id is waited for.

    Raises:
        BadInput: there is none, or there are several.
    """
    if wanted is None:
        latest = await projection.jobs()
        if not latest:
            raise BadInput("job", "there is no job yet", _SEE_JOBS)
        return latest[0]
    given_job(wanted)
    clock = asyncio.get_running_loop().time
    deadline = clock() + (SETTLE_SECONDS if len(wanted) == ID_LENGTH else 0)
    while True:
        if (exact := await projection.job(wanted)) is not None:
            return exact
        if clock() >= deadline:
            break
        await asyncio.sleep(POLL_SECONDS)
    found = [job for job in await projection.jobs() if job.job_id.startswith(wanted)]
    if not found:
        raise BadInput("job", f"there is no job {wanted!r}", _SEE_JOBS)
    if len(found) > 1:
        raise BadInput("job", f"{len(found)} ids begin with {wanted!r}", "Use more characters of the id")
    return found[0]


_SEE_JOBS = "`convoy jobs` lists them, `convoy submit` makes one"


def _preview(job: JobSpec, *, runs_here: bool = False) -> Preview:
    """Look at a job before it is submitted. If only this machine will work on it, it must have all roles."""
    from codeconvoy.workers.roles.factory import check_declared  # imports all agents

    settings = load_settings()
    known = roles_of(settings)
    job = replace(job, human=replace(job.human, at_terminal=is_interactive()))
    looked = preview(job, known, settings.cache)
    for warning in accept_warnings(looked.spec):
        stderr().print(f"Warning: {plain(warning)}", soft_wrap=True)
    credentials = credentials_of(settings, known, os.environ)
    for name in roles_asked(looked.spec):
        try:
            check_declared(known[name], credentials)
        except BadInput as bad:
            if runs_here:
                raise
            stderr().print(
                f"Note: role {name} can't run on this machine, so its tasks wait for another worker: "
                f"{plain(bad.field)}: {plain(bad.reason)}. {plain(bad.remedy)}"
            )
    return looked


async def _submit(fleet: Fleet, looked: Preview, *, is_starting: bool = False) -> str:
    await prepare_topics(fleet, [SUBMITTER])
    await check_partitions(fleet.bus, fleet.topics)
    async for line in server_lines(fleet, looked.spec, is_own_fleet=is_starting):
        stderr().print(line, soft_wrap=True)
    return await submit(fleet, looked.submitted, is_starting=is_starting)


def _show_submitted(console: Console, looked: Preview, job_id: str, workspace: str) -> None:
    planned = counted(len(looked.tasks), "task") if looked.tasks else f"planned by {looked.spec.planner}"
    files = f"{counted(len(looked.files), 'file')}, " if looked.files else ""
    console.print(f"Job {job_id}: {files}{planned}, workspace {workspace or 'not chosen yet'}")
    if looked.spec.directory:
        console.print(f"  agents, prepare and the check start in {plain(looked.spec.directory)}/")
    for skip in looked.skipped:
        console.print(f"  skipped {plain(skip.path)}: {plain(skip.reason)}")


def _show_preview(looked: Preview, output: Output) -> None:
    if output is Output.JSON:
        print_json(
            {
                "repository": looked.spec.repository,
                "commit": looked.commit,
                "workspace": looked.spec.workspace,
                "files": looked.files,
                "absent": looked.absent,
                "skipped": [{"path": skip.path, "reason": skip.reason} for skip in looked.skipped],
                "tasks": looked.tasks,
                "planner": looked.spec.planner,
            }
        )
        return
    console = stdout()
    console.print(f"repository  {looked.spec.repository} at {looked.commit[:12]}")
    later = "" if looked.names_workspace else ", or a later one of this ref"
    console.print(f"workspace   {looked.spec.workspace}{later}")
    roles = sorted({task.role for task in looked.tasks})
    planned = f"{len(looked.tasks)}, by {', '.join(roles)}" if looked.tasks else f"from {looked.spec.planner}"
    console.print(f"files       {len(looked.files)}")
    console.print(f"tasks       {planned}")
    _show_some(console, [job_view.spec_line(task, looked.spec.goal) for task in looked.tasks])
    _show_some(console, [f"{plain(path)}: does not exist yet" for path in looked.absent])
    _show_some(console, [f"{plain(skip.path)}: skipped: {plain(skip.reason)}" for skip in looked.skipped])
    console.print("Nothing was submitted.")


def _show_some(console: Console, lines: list[str]) -> None:
    for line in lines[:PATHS_SHOWN]:
        console.print(f"  {line}")
    if len(lines) > PATHS_SHOWN:
        console.print(f"  … and {len(lines) - PATHS_SHOWN} more (all of them with -o json)")


def _exit_with(job: JobState) -> None:
    if job.status is not JobStatus.SUCCEEDED:
        raise typer.Exit(1)


async def _watch(fleet: Fleet, job_id: str, output: Output, *, is_new: bool = False) -> JobState:
    """Show a job until it has ended, and return it. The end of an `is_new` job is always notified of."""
    notifier = Notifier(fleet, os.environ)

    async def follow_job(show: Callable[[Look | None, Look], None], *, every_look: bool = False) -> JobState:
        def show_and_notify(before: Look | None, look: Look) -> None:
            notifier.update(look.job, is_new=is_new)
            show(before, look)

        ended = await follow(fleet, job_id, show_and_notify, every_look=every_look)
        await notifier.finish()
        return ended

    console = stdout()
    if output is Output.JSON:
        return await follow_job(lambda _, look: _print_json(look))
    if not console.is_terminal:
        ended = await follow_job(lambda before, look: _print_changes(console, before, look))
        console.print()
    else:
        lines: deque[str] = deque(maxlen=LAST_EVENTS)
        with Live(console=console, auto_refresh=False, transient=True) as live:

            def show(before: Look | None, look: Look) -> None:
                start = look.job.imported.start if look.job.imported else ""
                for line in job_view.changes(before.job if before else None, look.job):
                    # These stay on the screen, above the view.
                    if line == plain(start) or "\n" in line or line.startswith("Warning: "):
                        console.print(line, soft_wrap=True)
                    else:
                        lines.append(line)
                lines.extend(job_view.gate_events(before, look))
                live.update(job_view.progress(look, now_ms(), tuple(lines)), refresh=True)

            ended = await follow_job(show, every_look=True)
    gate = await read_patiently(lambda: read_gate(fleet.workspaces(), ended))
    for name, value in job_view.summary(ended, now_ms(), os.getcwd(), gate):
        console.print(f"{name:<10}{value}", soft_wrap=True)
    for state, command in await draft_commands(fleet, ended):
        console.print(f"{'draft':<10}{plain(label_of(state))}: {command}", soft_wrap=True)
    return ended


def _print_json(look: Look) -> None:
    print_json(job_view.as_json(look.job, now_ms()) | {"gate": gate_json(look.gate)})


def _print_changes(console: Console, before: Look | None, look: Look) -> None:
    for line in (
        *job_view.changes(before.job if before else None, look.job),
        *job_view.edits(before, look),
        *job_view.gate_events(before, look),
    ):
        console.print(f"{time.strftime('%H:%M:%S')} {line}", soft_wrap=True)


async def follow(
    fleet: Fleet, job_id: str, show: Callable[[Look | None, Look], None], *, every_look: bool = False
) -> JobState:
    """Look at a job until it has ended, and show it when something has changed (or at every look).

    Raises:
        Unavailable: the job does not reach the projection.
    """
    projection, activities = fleet.jobs(), RedisActivities(fleet.redis, fleet.redis_prefix)
    workspaces, settings = fleet.workspaces(), load_settings()
    before: Look | None = None
    clock = asyncio.get_running_loop().time
    changed_at, told = clock(), False

    async def read() -> Look | None:
        if (job := await projection.job(job_id)) is None:
            return None
        return Look(job, await activities.read(agents_at_work(job)), await read_gate(workspaces, job))

    while True:
        look = await read_patiently(read)
        if not told and clock() - changed_at > SETTLE_SECONDS and is_disturbed(settings):
            changed_at = clock()  # the cause is printed already
        if look is None and before is None and clock() - changed_at > UNHEARD_SECONDS:
            reason = f"job {job_id} has not reached it after {UNHEARD_SECONDS:.0f} s"
            raise Unavailable(
                "projection", reason, "Is `convoy projector` running? `convoy watch` takes the job up again"
            )
        if look is not None:
            job = look.job
            known = (before.job.facts, before.activities, before.gate) if before is not None else None
            has_changed = (job.facts, look.activities, look.gate) != known
            if every_look or has_changed:
                with ignoring_full_disk():
                    show(before, look)
            if has_changed:
                before, changed_at, told = look, clock(), False
            if job.ended:
                return job
            told = told or bool(job.pause_reason(now_ms()))
        if not told and clock() - changed_at > QUIET_SECONDS:
            told = True
            standstill = await explain_standstill(fleet, before)
            with ignoring_full_disk():
                stderr().print(f"No progress for {QUIET_SECONDS:.0f} s. {standstill}")
        await asyncio.sleep(POLL_SECONDS)
