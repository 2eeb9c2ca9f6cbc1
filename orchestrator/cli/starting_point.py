"""Decides what a command starts from: the user's folder, convoy.toml and uncommitted changes."""

import os
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

import typer

from codeconvoy.orchestrator.cli.common import counted, plain, stderr
from codeconvoy.orchestrator.project.defaults import FILE_NAME, JobDefaults, find_defaults
from codeconvoy.orchestrator.project.working_tree import WorkingTree, find_root, start_folder
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.excerpts import first_names
from codeconvoy.schemas.job_spec import MAX_PARALLEL
from codeconvoy.workers.git.source import Local, locate, open_source, ref_tip

PATHS_SHOWN = 10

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


@dataclass(frozen=True, slots=True)
class StartingPoint:
    """The fields of a job that follow from where the user is."""

    repository: str
    ref: str
    directory: str

    @property
    def path(self) -> Path:
        """The start folder in the user's working tree."""
        return Path(self.repository, self.directory)


def starting_point(cache: Path, ref: str = "HEAD", *, include_uncommitted: bool) -> StartingPoint:
    """Return the repository around the current folder, and warn of what a job there will not see.

    Raises:
        BadInput: there is no repository with a commit, or the changes can't be included.
    """
    here = Path.cwd()
    root = find_root(here)
    ref = choose_ref(str(root), ref, cache, include_uncommitted=include_uncommitted)
    directory = start_folder(open_source(str(root), ref, cache), here.relative_to(root))
    if root / directory != here:
        stderr().print(plain(f"Warning: this folder has no committed file. Starting in {root / directory}"))
    return StartingPoint(str(root), ref, directory)


def choose_ref(
    repository: str, ref: str, cache: Path, *, include_uncommitted: bool, job_file: Path | None = None
) -> str:
    """Return a commit with the uncommitted changes on a ref, or else warn of them and return the ref.

    Raises:
        BadInput: the changes can't be included.
    """
    try:
        source = open_source(repository, ref, cache) if isinstance(locate(repository), Local) else None
    except BadInput:
        if include_uncommitted:
            raise
        return ref  # reported with the job's other mistakes, in their usual order
    if source is None or not source.repo.workdir or ref_tip(source, "HEAD") != source.commit:
        if include_uncommitted:
            reason = f"{ref!r} of {repository} is not checked out on this machine"
            raise BadInput("--include-uncommitted", reason, "Check it out, or leave out the option")
        return ref
    root = Path(source.repo.workdir)
    try:
        tree = WorkingTree(root)
        # These files are read from the working tree, so their changes apply in any case.
        paths = [path for path in tree.changes() if Path(path).name != FILE_NAME and root / path != job_file]
    except BadInput as bad:
        if include_uncommitted:
            raise
        stderr().print(plain(f"Warning: {bad}"))
        return ref
    changes = f"uncommitted changes in {counted(len(paths), 'file')}"
    if paths and include_uncommitted:
        ref = tree.commit(paths)
        stderr().print(f"Including {changes} as commit {ref[:12]}: {_listed(paths)}")
    elif paths:
        stderr().print(f"Warning: {changes} are left out: {_listed(paths)}")
        stderr().print("Commit them, or add --include-uncommitted")
    return ref


def project_defaults() -> tuple[Path, JobDefaults]:
    """Return the folder and the defaults of the nearest convoy.toml, and print which file that is."""
    here = Path.cwd()
    path, defaults = find_defaults(here, find_root(here))
    if path is not None:
        stderr().print(plain(f"Using {os.path.relpath(path)}"))
    return (path.parent if path else here), defaults


def _listed(paths: Sequence[str]) -> str:
    return plain(first_names(paths, PATHS_SHOWN))
