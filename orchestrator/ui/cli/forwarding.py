"""Runs a command such as `convoy status` in the container, if this clone's fleet is in one.

Every command imports this module, so its imports have to stay fast.
"""

from collections.abc import Sequence

from codeconvoy.orchestrator.fleet.garbage_collector import loading_modules
from codeconvoy.orchestrator.ui.cli.command_table import COMMANDS, HelpSection
from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.machine.operating_system import needs_container
lazy from codeconvoy.orchestrator.hosting.container.launcher import run_in_container
lazy from codeconvoy.orchestrator.ui.cli.common import print_note

_OF_THIS_MACHINE = ("acl", "container", "help", "merge")


def is_for_clone(arguments: Sequence[str]) -> bool:
    """Return whether a command needs the clone's fleet or a sandbox, unlike `help` or `acl`."""
    match arguments:
        case [_, "--help" | "-h", *_] | ["mcp", "--install", *_]:
            return False
        case [name, *_] if name in COMMANDS:
            return name not in _OF_THIS_MACHINE and COMMANDS[name].section is not HelpSection.PROCESSES
    return False


def forward_to_container(arguments: Sequence[str]) -> int | None:
    """Run a command in the container, and return its exit code. Return None if it has to run here."""
    if not (is_for_clone(arguments) and needs_container()):
        return None
    with loading_modules():
        from codeconvoy.orchestrator.fleet.settings import load_settings
        from codeconvoy.orchestrator.hosting.container.plain_commands import reaches_container

    try:
        settings = load_settings()
        if not reaches_container(settings):
            return None
    except BadInput, OSError:  # the command reports that, unless one of its options replaces the setting
        return None
    return run_in_container(arguments, settings, print_note)
