"""Finds out whether a command's argument names a group. For a job's id, that loads and reads nothing."""

from typing import TYPE_CHECKING

from codeconvoy.orchestrator.fleet.client_records import current_owner
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.ui.cli.common import Output, terminal_control, with_fleet
from codeconvoy.schemas.job.scheduling.group import NAME

if TYPE_CHECKING:
    from codeconvoy.orchestrator.ui.cli.group_commands import GroupCommands


def own_name() -> str:
    return load_settings().owner or current_owner()


def named_group(argument: str | None, output: Output) -> "GroupCommands | None":
    """Return the commands for the user's group `NAME`, or for `OWNER/NAME`; None if there is none."""
    named_owner, slash, name = (argument or "").rpartition("/")
    if not NAME.fullmatch(name) or not terminal_control().may_have_jobs:
        return None
    owner = named_owner if slash else own_name()
    if with_fleet(lambda fleet: fleet.jobs().group(owner, name)) is None:
        return None
    from codeconvoy.orchestrator.ui.cli.group_commands import GroupCommands  # slow to import

    return GroupCommands(owner, name, output)
