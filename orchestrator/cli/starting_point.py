"""Decides what a command starts from: the user's folder, convoy.toml and uncommitted changes."""

import os
from pathlib import Path
from typing import Annotated

import typer

from codeconvoy.orchestrator.cli.common import plain, print_note, stderr
from codeconvoy.orchestrator.project.defaults import JobDefaults, find_defaults
from codeconvoy.orchestrator.project.goals import StartingPoint, find_start
from codeconvoy.orchestrator.project.working_tree import find_root
from codeconvoy.schemas.job_spec import MAX_PARALLEL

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


def starting_point(cache: Path, ref: str = "HEAD", *, include_uncommitted: bool) -> StartingPoint:
    """Call `find_start`, and print its warnings."""
    return find_start(cache, ref, print_note, include_uncommitted=include_uncommitted)


def project_defaults() -> tuple[Path, JobDefaults]:
    """Return the folder and the defaults of the nearest convoy.toml, and print which file that is."""
    here = Path.cwd()
    path, defaults = find_defaults(here, find_root(here))
    if path is not None:
        stderr().print(plain(f"Using {os.path.relpath(path)}"))
    return (path.parent if path else here), defaults
