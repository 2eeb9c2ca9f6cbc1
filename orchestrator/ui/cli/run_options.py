"""Makes a job of the arguments of `convoy run`: goals with the project's defaults, or a job file."""

import os
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Annotated

import msgspec
import typer

from codeconvoy.orchestrator.actions.project.defaults import JobDefaults
from codeconvoy.orchestrator.actions.project.goals import (
    check_campaign,
    choose_ref,
    job_of_goals,
)
from codeconvoy.orchestrator.job_file.loading import load
from codeconvoy.orchestrator.ui.cli.arguments import (
    AgentOption,
    ArbiterOption,
    BudgetOption,
    CheckOption,
    CheckReportOption,
    NoPreflightOption,
    Panel,
    ParallelOption,
    PrepareOption,
    QuorumOption,
    RecheckOption,
    ReviewOption,
    TesterOption,
    UncommittedOption,
    VerboseOption,
)
from codeconvoy.orchestrator.ui.cli.common import Output, OutputOption, print_note
from codeconvoy.orchestrator.ui.cli.goal_checks import check_goals, check_quotes
from codeconvoy.orchestrator.ui.cli.pr_options import IssueOption, PullRequestOptions, TrustOption, for_ref
from codeconvoy.orchestrator.ui.cli.starting_point import project_defaults, starting_point
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import AcceptSpec, IssueLink, JobSpec
from codeconvoy.schemas.paths import check_workspace

_PATH = re.compile(r"\S*\.(?:ya?ml|json)|[\w~./-]*[./][\w-]+", re.ASCII)


@dataclass(frozen=True, slots=True, kw_only=True)
class RunOptions:
    """The options of `convoy run`. None stands for an absent option, so an empty one overrides a default."""

    agent: AgentOption = None
    plan: Annotated[
        bool,
        typer.Option(
            "--plan", help="The first agent splits the goal into tasks.", rich_help_panel=Panel.AGENTS
        ),
    ] = False
    until: Annotated[
        str | None,
        typer.Option(
            metavar="COMMAND",
            help="Work on the problems that this command lists, until none is left.",
            rich_help_panel=Panel.CAMPAIGN,
        ),
    ] = None
    pilot: Annotated[
        int | None,
        typer.Option(
            min=0,
            metavar="TASKS",
            help="Do so many tasks, show their diff and a forecast, and wait.",
            rich_help_panel=Panel.CAMPAIGN,
        ),
    ] = None
    forbid_silencing: Annotated[
        bool,
        typer.Option(
            "--forbid-silencing",
            help="Land no change that hides problems, as `noqa` does.",
            rich_help_panel=Panel.CAMPAIGN,
        ),
    ] = False
    is_dry_run: Annotated[
        bool,
        typer.Option(
            "--dry-run",
            help="Show the problems and tasks, and submit nothing.",
            rich_help_panel=Panel.CAMPAIGN,
        ),
    ] = False
    check: CheckOption = None
    check_report: CheckReportOption = None
    recheck: RecheckOption = None
    prepare: PrepareOption = None
    budget: BudgetOption = None
    task_budget: Annotated[
        float | None,
        typer.Option(
            min=0,
            metavar="DOLLARS",
            help="Stop a task that has cost this much; the job goes on.",
            rich_help_panel=Panel.AGENTS,
        ),
    ] = None
    escalate: Annotated[
        str | None,
        typer.Option(metavar="ROLE", help="Takes over each task that fails.", rich_help_panel=Panel.AGENTS),
    ] = None
    parallel: ParallelOption = None
    include_uncommitted: UncommittedOption = False
    no_preflight: NoPreflightOption = False
    no_gate: Annotated[
        bool,
        typer.Option(
            "--no-gate", help="Land changes at once; check them at the end.", rich_help_panel=Panel.CHECK
        ),
    ] = False
    workspace: Annotated[
        str,
        typer.Option(
            help="Open or continue this workspace, with its own branch.",
            rich_help_panel=Panel.START,
        ),
    ] = ""
    review: ReviewOption = None
    tester: TesterOption = None
    quorum: QuorumOption = None
    arbiter: ArbiterOption = None
    output: OutputOption = Output.TEXT
    is_verbose: VerboseOption = False
    is_detached: Annotated[
        bool,
        typer.Option(
            "--detach",
            help="Print the job's id, and return. The job outlives this terminal.",
            rich_help_panel=Panel.WATCH,
        ),
    ] = False
    wait_for_answers: Annotated[
        bool | None,
        typer.Option(
            "--wait-for-answers/--no-wait-for-answers",
            help="Wait if an agent asks a question. Default: only at a terminal.",
            show_default=False,
            rich_help_panel=Panel.WATCH,
        ),
    ] = None
    issue: IssueOption = None
    trust: TrustOption = None
    pull_request: PullRequestOptions = field(default_factory=PullRequestOptions)

    def over(self, defaults: JobDefaults) -> JobDefaults:
        """Return the defaults of convoy.toml, overridden by the options of the same names."""
        return defaults.overridden(**{key: getattr(self, key, None) for key in defaults.__struct_fields__})


def spec_of_arguments(arguments: Sequence[str], options: RunOptions, cache: Path) -> JobSpec:
    """Return the job that a command line asks for.

    Raises:
        BadInput: the arguments are neither goals for an agent nor one job file.
    """
    if options.until is not None:
        check_campaign(
            arguments, options.until, "--plan" if options.plan else "--issue" * bool(options.issue)
        )
    if not (arguments or options.issue):
        raise BadInput("GOAL", "there is nothing to do", "Give a job file, goals, or --issue NUMBER")
    check_quotes(arguments)
    if are_goals(arguments, options):
        spec = _spec_of_goals(arguments, options, cache)
    elif len(arguments) == 1 and os.path.exists(arguments[0]):
        spec = spec_of_file(Path(arguments[0]), options, cache)
    else:
        raise _no_job_file(arguments)
    if options.wait_for_answers is not None:
        human = msgspec.structs.replace(spec.human, wait_for_answers=options.wait_for_answers)
        spec = msgspec.structs.replace(spec, human=human)
    if options.task_budget is not None:
        budget = msgspec.structs.replace(spec.budget, task_usd=options.task_budget)
        spec = msgspec.structs.replace(spec, budget=budget)
    if options.escalate is not None:
        spec = msgspec.structs.replace(spec, escalate=options.escalate)
    spec = msgspec.structs.replace(spec, accept=_accept_of(spec.accept, options))
    return msgspec.structs.replace(
        spec,
        pilot=spec.pilot if options.pilot is None else options.pilot,
        forbid_silencing=spec.forbid_silencing or options.forbid_silencing,
        preflight=spec.preflight and not options.no_preflight,
        gate=spec.gate and not options.no_gate,
    )


def are_goals(arguments: Sequence[str], options: RunOptions) -> bool:
    """Return whether the arguments of `convoy run` are meant as goals, and not as a job file."""
    return bool(options.agent) or not any(map(_is_meant_as_file, arguments))


def _accept_of(accept: AcceptSpec, options: RunOptions) -> AcceptSpec:
    """Return a job's `accept`, overridden by the options."""
    given = {
        "reviewers": tuple(options.review) if options.review else None,
        "tester": options.tester,
        "quorum": options.quorum,
        "arbiter": options.arbiter,
    }
    return msgspec.structs.replace(
        accept, **{key: value for key, value in given.items() if value is not None}
    )


def spec_of_file(path: Path, options: RunOptions, cache: Path) -> JobSpec:
    """Return the job of a job file, overridden by the options. convoy.toml does not apply."""
    if options.until:
        raise BadInput("--until", f"{str(path)!r} is a file, not a goal", "Set until in the job file")
    if options.plan:
        raise BadInput("GOAL", f"{str(path)!r} is a file, not a goal to plan", "Set planner in the job file")
    if options.issue:
        raise BadInput("--issue", f"{str(path)!r} has its own tasks", "Leave out the job file")
    spec = _overridden(load(path), options)
    include = options.include_uncommitted
    ref = choose_ref(
        spec.repository, spec.ref, cache, print_note, include_uncommitted=include, job_file=path.resolve()
    )
    pull_request = for_ref(
        options.pull_request.over(spec.pull_request), spec.repository, spec.ref, ref, cache
    )
    return msgspec.structs.replace(spec, ref=ref, pull_request=pull_request)


def _overridden(spec: JobSpec, options: RunOptions) -> JobSpec:
    names = ("prepare", "prepare_inputs", "check", "check_report", "recheck", "parallel")
    chosen = options.over(
        JobDefaults(budget=spec.budget.usd, **{name: getattr(spec, name) for name in names})
    )
    return msgspec.structs.replace(
        spec,
        budget=msgspec.structs.replace(spec.budget, usd=chosen.budget),
        workspace=options.workspace or spec.workspace,
        **{name: getattr(chosen, name) for name in names},
    )


def _spec_of_goals(goals: Sequence[str], options: RunOptions, cache: Path) -> JobSpec:
    folder, defaults = project_defaults()
    if not (options.agent or defaults.agents):
        if options.plan:
            raise BadInput("--agent", "no agent is named to plan", "Use --agent NAME, or run `convoy init`")
        if options.issue or options.until:
            raise BadInput("--agent", "no agent is named", "Use --agent NAME, or run `convoy init`")
        raise _no_job_file(goals, ". `convoy init` saves the agent for this project")
    check_goals(goals)
    if options.workspace:
        check_workspace(options.workspace)
    start = starting_point(cache, include_uncommitted=options.include_uncommitted)
    chosen = options.over(defaults.moved(folder, start.path))
    pull_request = for_ref(options.pull_request.over(None), start.repository, "HEAD", start.ref, cache)
    issues: Mapping[int, str] = {}
    if options.issue:
        from codeconvoy.orchestrator.ui.cli.issues import goals_of_issues  # slow to import

        issues = goals_of_issues(
            start.repository, options.issue, options.pull_request.remote, options.trust or (), cache
        )
    goals = (*goals, *issues.values())
    spec = job_of_goals(
        start, chosen, goals, workspace=options.workspace, plan=options.plan, until=options.until
    )
    return _with_issues(msgspec.structs.replace(spec, pull_request=pull_request), tuple(issues))


def _with_issues(spec: JobSpec, issues: Sequence[int]) -> JobSpec:
    """Link a job's last tasks to these issues. If the tasks are still to be planned, link the whole job."""
    names = [f"issue-{number}" if spec.tasks else "" for number in issues]
    first = max(0, len(spec.tasks) - len(issues))
    named = (
        msgspec.structs.replace(task, id=name) for task, name in zip(spec.tasks[first:], names, strict=False)
    )
    spec = msgspec.structs.replace(spec, tasks=(*spec.tasks[:first], *named))
    if spec.pull_request is None:
        return spec
    closes = tuple(IssueLink(issue=number, task=name) for number, name in zip(issues, names, strict=True))
    return msgspec.structs.replace(
        spec, pull_request=msgspec.structs.replace(spec.pull_request, closes=closes)
    )


def _is_meant_as_file(argument: str) -> bool:
    """Return whether an argument is a path. A misspelled job file must not become a goal that is paid for."""
    return os.path.exists(argument) or _PATH.fullmatch(argument) is not None


def _no_job_file(arguments: Sequence[str], hint: str = "") -> BadInput:
    reason = "one job file is expected" if len(arguments) > 1 else f"there is no file {arguments[0]!r}"
    return BadInput("JOB.yaml", reason, f"Check the path, or use --agent NAME to give goals{hint}")
