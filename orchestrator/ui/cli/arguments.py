"""The arguments and options that several commands have."""

from enum import StrEnum
from typing import Annotated

import typer

from codeconvoy.orchestrator.ui.cli.common import not_empty
from codeconvoy.orchestrator.views.lookup import JOB_ID_REMEDY
from codeconvoy.schemas.job_spec import MAX_PARALLEL


class Panel(StrEnum):
    """The groups of options in a command's help. They appear in the order of their first options."""

    AGENTS = "Agents and limits"
    CAMPAIGN = "Campaigns"
    GROUP = "Many repositories"
    CHECK = "The check"
    REVIEW = "Reviews"
    START = "Starting point"
    PULL_REQUEST = "Pull requests"
    WATCH = "Watching"


given_job = not_empty("job", JOB_ID_REMEDY)
JobId = Annotated[
    str | None,
    typer.Argument(
        help="The job's id, its first characters, or GROUP:ROW. Default: the current branch's.",
        callback=given_job,
    ),
]
JobOrTaskId = Annotated[
    str | None,
    typer.Argument(
        metavar="[JOB|TASK]",
        help="The id of a job or a task, its first characters, or GROUP:ROW. Default: the current branch's.",
        callback=given_job,
    ),
]


TaskId = Annotated[
    str | None,
    typer.Argument(
        metavar="TASK",
        help="The task's id, or its first characters. Default: the current branch's only matching one.",
        callback=not_empty("TASK", "`convoy tasks` lists the ids"),
    ),
]


WorkspaceOption = Annotated[
    str | None,
    typer.Option(
        "--workspace",
        "-w",
        help="The file's workspace. Default: the one that changed the file last.",
        callback=not_empty("--workspace", "Name one, as `convoy jobs -o json` does, or leave it out"),
    ),
]
AtOption = Annotated[
    str | None,
    typer.Option(
        metavar="CHANGE|TIME",
        help="The number of a change, or an ISO time, in UTC if it has no zone. Default: now.",
        callback=not_empty("--at", "Give the number of a change, or a time"),
    ),
]


SupervisedOption = Annotated[
    bool, typer.Option(hidden=True, help="Drain also when standard input closes: the parent is gone.")
]


AgentOption = Annotated[
    list[str] | None,
    typer.Option(
        metavar="NAME",
        help="The coding agent, such as claude-code. Several share the goals.",
        rich_help_panel=Panel.AGENTS,
    ),
]
ReviewOption = Annotated[
    list[str] | None,
    typer.Option(
        metavar="ROLE",
        help="A role that reviews each change before it is accepted. Several vote.",
        rich_help_panel=Panel.REVIEW,
    ),
]
TesterOption = Annotated[
    str | None,
    typer.Option(
        metavar="ROLE", help="The role that adds tests to each change.", rich_help_panel=Panel.REVIEW
    ),
]
QuorumOption = Annotated[
    int | None,
    typer.Option(
        min=1, metavar="N", help="Approvals that a change needs. Default: all.", rich_help_panel=Panel.REVIEW
    ),
]
ArbiterOption = Annotated[
    str | None,
    typer.Option(
        metavar="ROLE",
        help="The role that decides a split vote, or `human` for you.",
        rich_help_panel=Panel.REVIEW,
    ),
]
CheckOption = Annotated[
    str | None,
    typer.Option(
        metavar="COMMAND", help="The command that the result must pass.", rich_help_panel=Panel.CHECK
    ),
]
CheckReportOption = Annotated[
    str | None,
    typer.Option(
        metavar="GLOB", help="The JUnit XML files that the check writes.", rich_help_panel=Panel.CHECK
    ),
]
RecheckOption = Annotated[
    str | None,
    typer.Option(
        metavar="COMMAND",
        help="A command that reruns the tests in its arguments.",
        rich_help_panel=Panel.CHECK,
    ),
]
PrepareOption = Annotated[
    str | None,
    typer.Option(
        metavar="COMMAND", help="The command that installs the dependencies.", rich_help_panel=Panel.CHECK
    ),
]
BudgetOption = Annotated[
    float | None,
    typer.Option(
        min=0,
        metavar="DOLLARS",
        help="The most that a job may cost; 0: no limit.",
        rich_help_panel=Panel.AGENTS,
    ),
]
ParallelOption = Annotated[
    int | None,
    typer.Option(
        min=1,
        max=MAX_PARALLEL,
        metavar="N",
        help="The most agents that run concurrently. Default: 4 of each role.",
        rich_help_panel=Panel.AGENTS,
    ),
]
UncommittedOption = Annotated[
    bool,
    typer.Option(
        "--include-uncommitted",
        help="Start from your working tree, not from your last commit.",
        rich_help_panel=Panel.START,
    ),
]
NoPreflightOption = Annotated[
    bool,
    typer.Option(
        "--no-preflight", help="Skip the trial run of `prepare` and the check.", rich_help_panel=Panel.CHECK
    ),
]
VerboseOption = Annotated[
    bool,
    typer.Option(
        "--verbose",
        "-v",
        help="Also print each step of tasks, merges and checks.",
        rich_help_panel=Panel.WATCH,
    ),
]
