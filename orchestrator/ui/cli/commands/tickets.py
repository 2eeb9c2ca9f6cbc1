"""`convoy tickets`: works through the labelled issues of some repositories."""

from typing import Annotated

import typer

from codeconvoy.orchestrator.ui.cli.arguments import dollars_option
from codeconvoy.orchestrator.ui.cli.options.groups import with_option_groups
from codeconvoy.orchestrator.ui.cli.options.job_flags import JobFlags
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.options.table import JobOptions
lazy from codeconvoy.orchestrator.ui.cli.run.tickets import TicketsCommand, announce_intake

_FLAGS = JobFlags(
    "agent", "model", "effort", "owner", "trust", "ci", "ci_check", "merge", "merge_method",
    "pr_base", "pr_label", "pr_reviewer",
)  # fmt: skip


@with_option_groups
def tickets(
    repositories: Annotated[
        list[str], typer.Argument(metavar="REPOSITORY...", help="OWNER/NAME or a URL, all on one forge.")
    ],
    *,
    label: Annotated[
        str, typer.Option("--label", metavar="NAME", help="The label that starts work.")
    ] = "convoy",
    name: Annotated[str, typer.Option("--name", metavar="NAME", help="The name of the group.")] = "backlog",
    budget: Annotated[
        float | None, dollars_option("The total budget of all tickets. convoy.toml limits each one.")
    ] = None,
    max_targets: Annotated[
        int | None, typer.Option(min=1, metavar="N", help="Tickets at work at once. Default: 4.")
    ] = None,
    max_prs: Annotated[
        int | None, typer.Option(min=0, metavar="N", help="Open pull requests; 0: no limit. Default: 25.")
    ] = None,
    interval: Annotated[
        int, typer.Option(min=1, max=86_400, metavar="SECONDS", help="The pause between two polls.")
    ] = 60,
    metrics_port: Annotated[
        int | None,
        typer.Option(
            min=0,
            max=65_535,
            metavar="PORT",
            help="Port of /metrics and /healthz; 0: a free one. Default: CONVOY_METRICS_PORT, or none.",
        ),
    ] = None,
    is_once: Annotated[
        bool, typer.Option("--once", help="Poll once. If this starts the fleet, also wait for the work.")
    ] = False,
    is_dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Show what a poll would do, and change nothing.")
    ] = False,
    options: Annotated[JobOptions, _FLAGS],
) -> None:
    """Give each labelled issue an agent, and a pull request of its own.

    Progress, questions and failures appear on the issue, where people reply with `/convoy TEXT`.
    The command polls until it is stopped, and can be started again at any time.

    With --once or --dry-run, the exit code is 1 if a repository or an issue could not be handled.

    ```sh
    convoy tickets acme/shop --dry-run
    convoy tickets acme/shop --merge
    convoy tickets acme/shop acme/api --ci --budget 300 --max-prs 5
    ```
    """
    if metrics_port is not None and (is_once or is_dry_run):
        raise BadInput("--metrics-port", "a single poll serves no metrics", "Leave it out")
    if not (is_once or is_dry_run):
        announce_intake(name, metrics_port, options)
    given = {"name": name, "budget": budget, "max_targets": max_targets, "max_prs": max_prs}
    command = TicketsCommand(repositories, label, given, options, is_dry_run=is_dry_run)
    if is_dry_run:
        command.rehearse()
    else:
        command.run(interval, metrics_port, is_once=is_once)
