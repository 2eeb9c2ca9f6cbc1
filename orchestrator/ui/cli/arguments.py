"""The arguments and options that several commands have."""

from typing import Annotated, Any

import typer

from codeconvoy.orchestrator.fleet.wording import JOB_ID_REMEDY
from codeconvoy.orchestrator.ui.cli.common import not_empty
from codeconvoy.orchestrator.ui.cli.options.job_flags import job_flag
from codeconvoy.schemas.options.option import Panel

given_job = not_empty("job", JOB_ID_REMEDY)


def dollars_option(text: str) -> Any:
    return typer.Option(min=0, metavar="DOLLARS", help=text)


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
        help="The task's id, or its first characters. Default: this branch's only suitable task.",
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


AgentOption = Annotated[list[str] | None, job_flag("agent")]
CheckOption = Annotated[str | None, job_flag("check")]
CheckReportOption = Annotated[str | None, job_flag("check_report")]
RecheckOption = Annotated[str | None, job_flag("recheck")]
PrepareOption = Annotated[str | None, job_flag("prepare")]
BudgetOption = Annotated[float | None, job_flag("budget")]
ParallelOption = Annotated[int | None, job_flag("parallel")]
UncommittedOption = Annotated[bool, job_flag("include_uncommitted")]
NoPreflightOption = Annotated[bool, job_flag("no_preflight")]
TrustOption = Annotated[list[str] | None, job_flag("trust")]
AllowCiOption = Annotated[bool, job_flag("allow_ci_changes")]
CiCheckOption = Annotated[list[str] | None, job_flag("ci_check")]
VerboseOption = Annotated[
    bool,
    typer.Option(
        "--verbose",
        "-v",
        help="Also print each step of tasks, merges and checks.",
        rich_help_panel=Panel.WATCH,
    ),
]
