"""`convoy up`: a whole fleet on one machine, with a live view."""

import asyncio
import os
import socket
import sys
from collections.abc import Mapping
from enum import StrEnum
from pathlib import Path
from typing import Annotated

import typer

from codeconvoy.orchestrator.fleet.build import build_name
from codeconvoy.orchestrator.fleet.garbage_collector import loading_modules
from codeconvoy.orchestrator.fleet.settings import Settings, load_settings
from codeconvoy.orchestrator.hosting.local.service_choice import Force
from codeconvoy.orchestrator.hosting.local.spares import fork_spares
from codeconvoy.orchestrator.ui.cli import main, make_app
from codeconvoy.orchestrator.ui.cli.arguments import SupervisedOption
from codeconvoy.orchestrator.ui.cli.common import print_note
lazy from codeconvoy.orchestrator.ui.cli.standing_fleet import run_standing_fleet

MAX_WORKERS = 64
_SPARES = 2
"""A job needs one process for the folds, and one for the workers."""


class BrokerChoice(StrEnum):
    """Which broker `convoy up` uses."""

    AUTO = "auto"
    KAFKA = "kafka"
    EMBEDDED = "embedded"


FORCES: Mapping[BrokerChoice, Force] = {
    BrokerChoice.AUTO: "",
    BrokerChoice.KAFKA: "kafka",
    BrokerChoice.EMBEDDED: "embedded",
}


def up(
    broker: Annotated[
        BrokerChoice,
        typer.Option(help="kafka: a real broker; embedded: a mock, which keeps nothing; auto: either."),
    ] = BrokerChoice.KAFKA,
    workers: Annotated[
        int,
        typer.Option(
            metavar="N", min=1, max=MAX_WORKERS, help="Workers for each role, each in a process of its own."
        ),
    ] = 1,
    roles: Annotated[
        str | None, typer.Option(help="Roles to start, separated by commas. Default: all that can run here.")
    ] = None,
    data: Annotated[
        Path | None,
        typer.Option(
            metavar="DIRECTORY", help="Directory for logs and data. Default: CONVOY_DATA, or .convoy."
        ),
    ] = None,
    separate: Annotated[
        bool,
        typer.Option("--separate", help="Give each component its own process. By default, all share two."),
    ] = False,
    no_view: Annotated[bool, typer.Option("--no-view", help="Print lines instead of a live view.")] = False,
    supervised: SupervisedOption = False,
    on_demand: Annotated[bool, typer.Option("--on-demand", hidden=True)] = False,
) -> None:
    """Start a fleet on this machine, until you press Ctrl-C or run `convoy down`.

    Kafka and Redis are started too, unless CONVOY_KAFKA and CONVOY_REDIS name your own. Commands that you run
    in the same directory, or anywhere in the same git repository, find the fleet.

    ```sh
    convoy up
    convoy up --broker embedded --roles pyupgrade,isort,lint-reviewer
    ```
    """
    settings = load_settings(**({"data": data} if data else {}))
    if on_demand:
        return _run_in_background(settings, FORCES[broker])
    run_standing_fleet(
        settings, FORCES[broker], roles, workers, separate=separate, live=not no_view, supervised=supervised
    )


def _run_in_background(settings: Settings, force: Force) -> None:
    """Run the fleet that another command has started. Standard input is a socket to that command."""
    with loading_modules():
        from codeconvoy.orchestrator.hosting.local.life_cycle import LocalFleet, running_services
        from codeconvoy.orchestrator.hosting.local.reservations import noting_failure
        from codeconvoy.orchestrator.ui.cli.boards import fleet_board
        from codeconvoy.orchestrator.ui.cli.notifications import follow_detached

        # The spares inherit the modules of their command, and the cached name of the build.
        make_app(["host"])
        build_name()
    spares = fork_spares(_SPARES, main)
    with noting_failure(settings.data), running_services(settings, force, print_note) as connection:
        starter = socket.socket(fileno=os.dup(sys.stdin.fileno()))
        with open(os.devnull, "rb") as nothing:  # otherwise this copy would keep the socket open
            os.dup2(nothing.fileno(), sys.stdin.fileno())
        fleet = LocalFleet(settings, connection, spares=spares)
        with fleet_board(settings, on_use=fleet.stay_for_visitor):
            asyncio.run(fleet.run_until_idle(starter, follow_detached))
