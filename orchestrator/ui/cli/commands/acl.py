"""`convoy acl`: the rights to grant on a secured Kafka."""

from typing import Annotated

import typer

from codeconvoy.orchestrator.admin.operations.rights import commands, grants
from codeconvoy.orchestrator.fleet.connection import roles_of
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.fleet.wording import plain
from codeconvoy.orchestrator.ui.cli.common import Output, OutputOption, print_json, stdout
from codeconvoy.schemas.topics import Topics

TOOL = 'kafka-acls.sh --bootstrap-server "$CONVOY_KAFKA" --command-config admin.properties'


def acl(
    processes: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[PROCESS]...",
            help="orchestrator, projector, detector, roles as for `convoy worker`, submitter (programs that "
            "submit jobs) or operator (commands of `convoy`). Default: all.",
        ),
    ] = None,
    principal: Annotated[
        str, typer.Option(help="The Kafka user of each process. {prefix} and {process} are replaced.")
    ] = "User:{prefix}-{process}",
    output: OutputOption = Output.TEXT,
) -> None:
    """Print the rights that each process needs in Kafka.

    The output is a script that calls kafka-acls.sh, with an administrator's settings from admin.properties.

    ```sh
    convoy acl | sh
    convoy acl isort --principal 'User:CN={process}'
    ```
    """
    settings = load_settings()
    topics = Topics(settings.prefix, settings.partitions)
    needed = grants(
        topics,
        roles_of(settings),
        processes or (),
        principal,
        settings.ceilings.has_daily,
        settings.pool_map.names,
    )
    if output is Output.JSON:
        print_json(needed)
        return
    for grant in needed:
        stdout().print(f"# {grant.process}")
        for options in commands(grant):
            stdout().print(f"{TOOL} {plain(options)}", soft_wrap=True)
