"""The options with which commands ask for a pull request."""

from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

import typer
from msgspec.structs import replace

from codeconvoy.orchestrator.job_file.pull_request_checks import MAX_ISSUE_NUMBER
from codeconvoy.orchestrator.ui.cli.arguments import Panel
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import PullRequestSpec
from codeconvoy.workers.git.remotes import find_remotes
from codeconvoy.workers.git.source import open_source, ref_name

AllowCiOption = Annotated[
    bool,
    typer.Option(
        "--allow-ci-changes", help="Push changed CI configuration, too.", rich_help_panel=Panel.PULL_REQUEST
    ),
]
IssueOption = Annotated[
    list[int] | None,
    typer.Option(
        min=1,
        max=MAX_ISSUE_NUMBER,
        metavar="NUMBER",
        help="Makes a goal of an issue. May be repeated.",
        rich_help_panel=Panel.PULL_REQUEST,
    ),
]
TrustOption = Annotated[
    list[str] | None,
    typer.Option(
        metavar="LOGIN",
        help="Treat this user like one with write access.",
        rich_help_panel=Panel.PULL_REQUEST,
    ),
]


@dataclass(frozen=True, slots=True)
class PullRequestOptions:
    """The options that open a pull request, or override the one of a job."""

    is_wanted: Annotated[
        bool,
        typer.Option(
            "--pr",
            help="Push the branch, and open or update its pull request.",
            rich_help_panel=Panel.PULL_REQUEST,
        ),
    ] = False
    base: Annotated[
        str,
        typer.Option(
            "--pr-base",
            metavar="BRANCH",
            help="The branch to merge into. Default: yours.",
            rich_help_panel=Panel.PULL_REQUEST,
        ),
    ] = ""
    remote: Annotated[
        str,
        typer.Option(
            "--pr-remote",
            metavar="REMOTE",
            help="Has the issues, and gets the pull request. Default: as for git pull.",
            rich_help_panel=Panel.PULL_REQUEST,
        ),
    ] = ""
    fork: Annotated[
        str,
        typer.Option(
            "--pr-fork",
            metavar="REMOTE",
            help="Gets the branch. Default: as for git push.",
            rich_help_panel=Panel.PULL_REQUEST,
        ),
    ] = ""
    allow_ci_changes: AllowCiOption = False
    allow_uncommitted: Annotated[
        bool,
        typer.Option(
            "--allow-uncommitted",
            help="Push the files of --include-uncommitted, too.",
            rich_help_panel=Panel.PULL_REQUEST,
        ),
    ] = False

    def over(self, known: PullRequestSpec | None) -> PullRequestSpec | None:
        """Return a job's `pull_request`, overridden by the options.

        Raises:
            BadInput: an option is about a pull request that nobody has asked for.
        """
        if known is None and not self.is_wanted:
            if self.base or self.fork or self.allow_ci_changes or self.allow_uncommitted:
                raise BadInput("--pr", "it is missing, and other options need it", "Add --pr")
            return None
        names = ("base", "remote", "fork", "allow_ci_changes", "allow_uncommitted")
        given = {name: value for name in names if (value := getattr(self, name))}
        return replace(known or PullRequestSpec(), **given)


def for_ref(
    wanted: PullRequestSpec | None, repository: str, ref: str, chosen: str, cache: Path
) -> PullRequestSpec | None:
    """Keep the defaults of `ref` if the job starts from `chosen`, a commit of the uncommitted files on it.

    Raises:
        BadInput: those files may not be pushed.
    """
    if wanted is None or chosen == ref:
        return wanted
    if not wanted.allow_uncommitted:
        reason = "the pull request would publish your uncommitted files"
        raise BadInput("--include-uncommitted", reason, "Commit them, or add --allow-uncommitted")
    source = open_source(repository, ref, cache)
    return find_remotes(source.repo, ref_name(source, ref), wanted)
