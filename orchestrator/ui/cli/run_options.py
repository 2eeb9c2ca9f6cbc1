"""The options of `convoy run`, and whether its arguments are goals or a job file."""

import os
import re
from collections.abc import Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, cast

import typer

from codeconvoy.orchestrator.actions.project.job_of_goals import check_campaign
from codeconvoy.orchestrator.client.options import JobOptions, make_job, read_job, refuse_issue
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
from codeconvoy.orchestrator.ui.cli.common import Output, OutputOption, is_interactive, print_note
from codeconvoy.orchestrator.ui.cli.goal_checks import check_goals, check_quotes
from codeconvoy.orchestrator.ui.cli.pr_options import (
    CiCheckOption,
    CiOption,
    IssueOption,
    PullRequestOptions,
    TrustOption,
)
from codeconvoy.orchestrator.ui.cli.starting_point import project_defaults
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import MAX_PARALLEL, JobSpec

if TYPE_CHECKING:
    from codeconvoy.orchestrator.actions.pull_requests.issues import IssueGoal

_PATH = re.compile(r"\S*\.(?:ya?ml|json)|[\w~./-]*[./][\w-]+", re.ASCII)


@dataclass(frozen=True, slots=True, kw_only=True)
class RunOptions:
    """The options of `convoy run`. None stands for an absent option, so an empty one overrides a default."""

    agent: AgentOption = None
    model: Annotated[
        str | None,
        typer.Option(metavar="NAME", help="The agent's model, such as sonnet.", rich_help_panel=Panel.AGENTS),
    ] = None
    plan: Annotated[
        bool,
        typer.Option(
            "--plan", help="Have the first agent split the goal into tasks.", rich_help_panel=Panel.AGENTS
        ),
    ] = False
    script: Annotated[
        str | None,
        typer.Option(
            metavar="COMMAND",
            help="Make the change with this shell command. An agent only does what it leaves.",
            rich_help_panel=Panel.AGENTS,
        ),
    ] = None
    until: Annotated[
        str | None,
        typer.Option(
            metavar="COMMAND",
            help="Work on the problems that this command lists, until none is left.",
            rich_help_panel=Panel.CAMPAIGN,
        ),
    ] = None
    groundwork: Annotated[
        str | None,
        typer.Option(
            metavar="GOAL",
            help="A first task, such as a shared helper. The others wait for it, and see its diff.",
            rich_help_panel=Panel.CAMPAIGN,
        ),
    ] = None
    pilot: Annotated[
        int | None,
        typer.Option(
            min=0,
            metavar="TASKS",
            help="Do this many tasks, show their diff and a forecast, and wait for approval.",
            rich_help_panel=Panel.CAMPAIGN,
        ),
    ] = None
    forbid_silencing: Annotated[
        bool,
        typer.Option(
            "--forbid-silencing",
            help="Refuse changes that hide problems, for example with `noqa`.",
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
    each: Annotated[
        bool,
        typer.Option(
            "--each",
            help="Run the last argument as a goal in each of the others: clones, folders, URLs, or @FILE. "
            "--budget and --pilot then count for the whole group.",
            rich_help_panel=Panel.GROUP,
        ),
    ] = False
    name: Annotated[
        str | None, typer.Option(metavar="GROUP", help="The group's name.", rich_help_panel=Panel.GROUP)
    ] = None
    agent_setup: Annotated[
        bool,
        typer.Option(
            "--agent-setup",
            help="Let an agent write a target's settings if detection falls short.",
            rich_help_panel=Panel.GROUP,
        ),
    ] = False
    max_targets: Annotated[
        int | None,
        typer.Option(
            min=1,
            max=MAX_PARALLEL,
            metavar="N",
            help="Targets at work at once. Default: 4.",
            rich_help_panel=Panel.GROUP,
        ),
    ] = None
    max_prs: Annotated[
        int | None,
        typer.Option(
            min=0,
            metavar="N",
            help="Open pull requests; 0: no limit. Default: 25.",
            rich_help_panel=Panel.GROUP,
        ),
    ] = None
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
        typer.Option(
            metavar="ROLE", help="The role that takes over each failed task.", rich_help_panel=Panel.AGENTS
        ),
    ] = None
    parallel: ParallelOption = None
    include_uncommitted: UncommittedOption = False
    no_preflight: NoPreflightOption = False
    no_gate: Annotated[
        bool,
        typer.Option(
            "--no-gate",
            help="Accept changes unchecked, and run the check at the job's end.",
            rich_help_panel=Panel.CHECK,
        ),
    ] = False
    workspace: Annotated[
        str,
        typer.Option(
            help="Start or continue a separate result with this name.",
            rich_help_panel=Panel.START,
        ),
    ] = ""
    owner: Annotated[
        str | None,
        typer.Option(metavar="NAME", help="Whom the job is for. Default: you.", rich_help_panel=Panel.START),
    ] = None
    label: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME=VALUE", help="A label to find the job by.", rich_help_panel=Panel.START),
    ] = None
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
    ci: CiOption = False
    ci_check: CiCheckOption = None

    def for_client(self) -> JobOptions:
        values = asdict(self) | asdict(self.pull_request)
        return cast(JobOptions, {name: values[name] for name in JobOptions.__annotations__})


def spec_of_arguments(arguments: Sequence[str], options: RunOptions, cache: Path) -> JobSpec:
    """Return the job that a command line asks for.

    Raises:
        BadInput: the arguments are neither goals for an agent nor one job file.
    """
    if (options.name, options.max_targets, options.max_prs) != (None, None, None) or options.agent_setup:
        raise BadInput("--each", "it is missing, and other options need it", "Add --each and the targets")
    if options.until is not None:
        issue_flag = "--issue" if options.issue else ""
        task_source = "--plan" if options.plan else issue_flag
        check_campaign(arguments, options.until, task_source)
    if not (arguments or options.issue):
        raise BadInput("GOAL", "there is nothing to do", "Give a job file, goals, or --issue NUMBER")
    check_quotes(arguments)
    if are_goals(arguments, options):
        return _spec_of_goals(arguments, options, cache)
    if len(arguments) == 1 and os.path.exists(arguments[0]):
        return read_job(Path(arguments[0]), options.for_client(), cache, print_note)
    raise _no_job_file(arguments)


def are_goals(arguments: Sequence[str], options: RunOptions) -> bool:
    """Return whether the arguments of `convoy run` are meant as goals, and not as a job file."""
    return bool(options.agent) or not any(map(_is_meant_as_file, arguments))


def _spec_of_goals(goals: Sequence[str], options: RunOptions, cache: Path) -> JobSpec:
    project = project_defaults()
    _, defaults = project
    if not (options.agent or defaults.agents):
        if options.plan:
            raise BadInput("--agent", "no agent is named to plan", "Use --agent NAME, or run `convoy init`")
        if options.issue or options.until:
            raise BadInput("--agent", "no agent is named", "Use --agent NAME, or run `convoy init`")
        raise _no_job_file(goals, ". `convoy init` saves the agent for this project")
    check_goals(goals)
    return make_job(
        Path.cwd(), goals, options.for_client(), cache, print_note, project=project, confirm_issue=_confirm
    )


def _confirm(goal: "IssueGoal") -> None:
    if not is_interactive():
        refuse_issue(goal)
    if not typer.confirm("Give this text to an agent?", err=True):
        raise BadInput(f"--issue {goal.number}", "it was not confirmed", "Give the goal in your own words")


def _is_meant_as_file(argument: str) -> bool:
    """Return whether an argument is a path. A misspelled job file must not become a goal that is paid for."""
    return os.path.exists(argument) or _PATH.fullmatch(argument) is not None


def _no_job_file(arguments: Sequence[str], hint: str = "") -> BadInput:
    reason = "one job file is expected" if len(arguments) > 1 else f"there is no file {arguments[0]!r}"
    return BadInput("JOB.yaml", reason, f"Check the path, or use --agent NAME to give goals{hint}")
