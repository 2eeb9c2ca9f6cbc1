"""The options with which commands ask for a pull request."""

from dataclasses import dataclass
from typing import Annotated

import typer

from codeconvoy.orchestrator.job_file.pull_request_checks import MAX_ISSUE_NUMBER
from codeconvoy.orchestrator.ui.cli.arguments import Panel
from codeconvoy.schemas.errors import BadInput


def _named_checks(names: list[str] | None) -> list[str] | None:
    if not all(name.strip() for name in names or ()):
        raise BadInput("--ci-check", "it is empty", "Give the name of a check, as the forge shows it")
    return names


CiOption = Annotated[
    bool,
    typer.Option(
        "--ci",
        help="Wait until CI is green. The fleet fixes red checks, conflicts and review comments.",
        rich_help_panel=Panel.PULL_REQUEST,
    ),
]
CiCheckOption = Annotated[
    list[str] | None,
    typer.Option(
        metavar="NAME",
        help="Make CI the last check, and require this check of it. May be repeated.",
        callback=_named_checks,
        rich_help_panel=Panel.PULL_REQUEST,
    ),
]
AllowCiOption = Annotated[
    bool,
    typer.Option(
        "--allow-ci-changes",
        help="Push even if agents have changed the CI configuration.",
        rich_help_panel=Panel.PULL_REQUEST,
    ),
]
IssueOption = Annotated[
    list[int] | None,
    typer.Option(
        min=1,
        max=MAX_ISSUE_NUMBER,
        metavar="NUMBER",
        help="Use this issue as a goal. May be repeated.",
        rich_help_panel=Panel.PULL_REQUEST,
    ),
]
TrustOption = Annotated[
    list[str] | None,
    typer.Option(
        metavar="LOGIN",
        help="Let agents read this user's text, although the user has no write access.",
        rich_help_panel=Panel.PULL_REQUEST,
    ),
]


@dataclass(frozen=True, slots=True)
class PullRequestOptions:
    """The options that open a pull request, or override the one of a job."""

    pr: Annotated[
        bool,
        typer.Option(
            "--pr",
            help="Push the branch, and open or update its pull request.",
            rich_help_panel=Panel.PULL_REQUEST,
        ),
    ] = False
    pr_base: Annotated[
        str,
        typer.Option(
            "--pr-base",
            metavar="BRANCH",
            help="The branch to merge into. Default: yours; with --each, the remote's default branch.",
            rich_help_panel=Panel.PULL_REQUEST,
        ),
    ] = ""
    pr_remote: Annotated[
        str,
        typer.Option(
            "--pr-remote",
            metavar="REMOTE",
            help="The remote with the issues and the pull request. Default: as for git pull.",
            rich_help_panel=Panel.PULL_REQUEST,
        ),
    ] = ""
    pr_fork: Annotated[
        str,
        typer.Option(
            "--pr-fork",
            metavar="REMOTE",
            help="The remote to push the branch to. Default: as for git push.",
            rich_help_panel=Panel.PULL_REQUEST,
        ),
    ] = ""
    pr_title: Annotated[
        str,
        typer.Option(
            "--pr-title",
            metavar="TEXT",
            help="The pull request's title. Default: from the goal.",
            rich_help_panel=Panel.PULL_REQUEST,
        ),
    ] = ""
    pr_body: Annotated[
        str,
        typer.Option(
            "--pr-body",
            metavar="TEXT",
            help="Markdown for the top of its text.",
            rich_help_panel=Panel.PULL_REQUEST,
        ),
    ] = ""
    pr_label: Annotated[
        list[str] | None,
        typer.Option(
            "--pr-label",
            metavar="NAME",
            help="A label on the forge. May be repeated.",
            rich_help_panel=Panel.PULL_REQUEST,
        ),
    ] = None
    pr_reviewer: Annotated[
        list[str] | None,
        typer.Option(
            "--pr-reviewer",
            metavar="LOGIN",
            help="Request a review of this user, or of ORG/TEAM. May be repeated.",
            rich_help_panel=Panel.PULL_REQUEST,
        ),
    ] = None
    allow_ci_changes: AllowCiOption = False
    allow_uncommitted: Annotated[
        bool,
        typer.Option(
            "--allow-uncommitted",
            help="Push even if the branch includes your uncommitted files.",
            rich_help_panel=Panel.PULL_REQUEST,
        ),
    ] = False
