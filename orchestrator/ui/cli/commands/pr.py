"""`convoy pr`: has agents fix the feedback on pull requests, and merges or closes pull requests."""

import math
from typing import Annotated

import typer

from codeconvoy.orchestrator.client.fix_request import FixOptions, workspace_of_pull
from codeconvoy.orchestrator.ui.cli.arguments import (
    AllowCiOption,
    CiCheckOption,
    TrustOption,
    VerboseOption,
    dollars_option,
)
from codeconvoy.orchestrator.ui.cli.common import Output, OutputOption, not_empty
from codeconvoy.orchestrator.ui.cli.connecting import stored_fleet, with_fleet
from codeconvoy.orchestrator.ui.cli.groups.names import named_group
from codeconvoy.orchestrator.ui.cli.pulls.fixes import FixWatch
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.parts.pull_records import PullRequestState
lazy from codeconvoy.orchestrator.ui.cli.pulls.ending import end_pulls

GroupArgument = Annotated[
    str,
    typer.Argument(
        metavar="JOB|GROUP",
        help="The id of any job of a pull request, a group's name, or GROUP:ROW.",
        callback=not_empty("GROUP", "Give a group's name or a job's id"),
    ),
]
YesOption = Annotated[bool, typer.Option("--yes", help="Don't ask for confirmation.")]


def fix(
    pull_request: Annotated[
        str | None,
        typer.Argument(
            metavar="[PR]",
            help="The pull request's number or URL, a job's id, or a group's name. Default: the latest.",
            callback=not_empty("PR", "Give its number or URL"),
        ),
    ] = None,
    watch: Annotated[bool, typer.Option("--watch", help="Continue until it is merged or closed.")] = False,
    budget: Annotated[
        float | None,
        dollars_option("Dollars for all fixes; 0: no limit. Default: the job's, or else 10 with --watch."),
    ] = None,
    rounds: Annotated[int, typer.Option(min=1, metavar="N", help="The most jobs to start for fixes.")] = 5,
    interval: Annotated[
        float | None,
        typer.Option(
            min=1,
            max=3_600,
            metavar="SECONDS",
            help="The time between two polls of the forge. Default: it grows while nothing changes.",
        ),
    ] = None,
    trust: TrustOption = None,
    allow_ci_changes: AllowCiOption = False,
    ci_check: CiCheckOption = None,
    output: OutputOption = Output.TEXT,
    is_verbose: VerboseOption = False,
) -> None:
    """Have agents fix the review comments and failed CI results of a pull request.

    A comment on a line goes to the agent that wrote the line, in its own conversation. The fix passes the
    job's reviews and check, is pushed, and the comment gets a reply. With --watch, a pull request that
    conflicts with its base gets a merge of that base when its turn comes. This command does not merge the
    pull request.

    The fleet does this work. Ctrl-C ends the work; if the terminal is killed, the work goes on until
    `convoy cancel`. With a group and --watch, each open pull request gets an equal share of --budget.

    The exit code is 0 if nothing is left to fix or the pull request has ended, else 1.

    ```sh
    convoy pr fix
    convoy pr fix 17 --watch --budget 20
    ```
    """
    if not all(map(math.isfinite, (budget or 0, interval or 0))):
        bad_flag = "--budget" if math.isfinite(interval or 0) else "--interval"
        raise BadInput(bad_flag, "it is not a number", "Give one")
    options = FixOptions(
        is_lasting=watch,
        rounds=rounds,
        interval_seconds=interval or 0.0,
        trust=tuple(trust or ()),
        allow_ci_changes=allow_ci_changes,
        checks=tuple(dict.fromkeys(ci_check or ())),
    )
    requests = FixWatch(options, budget, output, is_verbose)
    with stored_fleet(writes=True), named_group(pull_request, output) as group:
        if group is not None:
            group.fix(requests.run)
            return
        workspace = with_fleet(lambda fleet: workspace_of_pull(fleet, pull_request))
        if problems := requests.run([workspace]):
            raise problems[workspace] or typer.Exit(1)


def merge(group: GroupArgument, yes: YesOption = False, output: OutputOption = Output.TEXT) -> None:
    """Merge the pull requests of a group or a job that are green and finished, if the forge allows it.

    The pull requests are listed first, and you are asked. Exactly the listed commits are merged, with your
    token and each repository's default method, or one that its rulesets allow. No rule of the forge is
    bypassed.

    The pull requests join the fleet's merge queue, which runs the local check on each, merged with its base
    and with those ahead of it. A pull request that fails this check is left out. If the forge has its own
    merge queue, they are added to that instead.

    The exit code is 1 if a pull request is left out, unless its target is dropped.

    ```sh
    convoy pr merge httpx
    convoy pr merge 3f9c2a1b
    ```
    """
    end_pulls(group, PullRequestState.MERGED, output, is_confirmed=yes)


def close(group: GroupArgument, yes: YesOption = False, output: OutputOption = Output.TEXT) -> None:
    """Close the pull request of a job, or cancel a group's open work and close all its pull requests.

    The pull requests are listed first, and you are asked. Their branches stay. The pull request of a dropped
    target is closed only if you name that target.

    The exit code is 1 if a pull request stays open, unless its target is dropped.

    ```sh
    convoy pr close httpx
    ```
    """
    end_pulls(group, PullRequestState.CLOSED, output, is_confirmed=yes)
