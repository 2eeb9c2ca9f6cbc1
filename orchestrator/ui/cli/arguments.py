"""The arguments and options that several commands have."""

from typing import Annotated

import typer

from codeconvoy.orchestrator.ui.cli.common import not_empty
from codeconvoy.orchestrator.views.lookup import JOB_ID_REMEDY
from codeconvoy.schemas.job_spec import MAX_PARALLEL

given_job = not_empty("job", JOB_ID_REMEDY)
JobArgument = Annotated[
    str, typer.Argument(help="The job's id, or its first characters.", callback=given_job)
]
JobId = Annotated[
    str | None,
    typer.Argument(help="The job's id, or its first characters. Default: the latest.", callback=given_job),
]


TaskArgument = Annotated[
    str,
    typer.Argument(
        metavar="TASK",
        help="The task's id, or its first characters.",
        callback=not_empty("TASK", "`convoy tasks` lists the ids"),
    ),
]


WorkspaceOption = Annotated[
    str | None,
    typer.Option(
        "--workspace",
        "-w",
        help="The file's workspace. Default: the last that changed it, unless jobs named theirs.",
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
    typer.Option(metavar="NAME", help="The coding agent, such as claude-code. If repeated, they take turns."),
]
ReviewOption = Annotated[
    list[str] | None,
    typer.Option(metavar="ROLE", help="Reviews each change before it lands. If repeated, they vote."),
]
TesterOption = Annotated[str | None, typer.Option(metavar="ROLE", help="Adds tests to each change.")]
QuorumOption = Annotated[
    int | None, typer.Option(min=1, metavar="N", help="Approvals that a change needs. Default: all.")
]
ArbiterOption = Annotated[
    str | None, typer.Option(metavar="ROLE", help="Decides a split vote. With `human`, you do.")
]
CheckOption = Annotated[
    str | None, typer.Option(metavar="COMMAND", help="The result must pass this command.")
]
CheckReportOption = Annotated[
    str | None, typer.Option(metavar="GLOB", help="The JUnit XML files that the check writes.")
]
RecheckOption = Annotated[
    str | None, typer.Option(metavar="COMMAND", help="Runs the failed tests, which it gets as arguments.")
]
PrepareOption = Annotated[
    str | None, typer.Option(metavar="COMMAND", help="Installs what the project depends on.")
]
BudgetOption = Annotated[
    float | None, typer.Option(min=0, metavar="DOLLARS", help="The most that a job may cost; 0: no limit.")
]
ParallelOption = Annotated[
    int | None,
    typer.Option(min=1, max=MAX_PARALLEL, metavar="N", help="Agents at once. Default: 4 of each role."),
]
UncommittedOption = Annotated[
    bool,
    typer.Option("--include-uncommitted", help="Start from your working tree, not from your last commit."),
]
NoPreflightOption = Annotated[
    bool, typer.Option("--no-preflight", help="Don't try prepare and the check first.")
]
