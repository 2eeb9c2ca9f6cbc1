"""The table of all commands. It names their functions, so that a command loads only its own module."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from importlib import import_module
from types import ModuleType
from typing import Any

import typer


class Panel(StrEnum):
    """The sections of `convoy --help`."""

    START = "Start here"
    JOBS = "Jobs and conflicts"
    HISTORY = "What happened, and why"
    PROCESSES = "Processes of a fleet on several machines"
    OPERATIONS = "Operations"
    ALONE = "Without a fleet"


@dataclass(frozen=True, slots=True)
class Command:
    """A function of a module in `commands/`. Its docstring is its help."""

    module: str
    function: str
    panel: Panel
    settings: Mapping[str, Any] = field(default_factory=dict)
    """Further arguments of `Typer.command`."""

    def add_to(self, app: typer.Typer, name: str) -> None:
        """Import the command, and add it to a command line."""
        function = getattr(_load(self.module), self.function)
        app.command(name, rich_help_panel=self.panel, **self.settings)(function)


@dataclass(frozen=True, slots=True)
class Group:
    """A command with subcommands, such as `convoy task show`."""

    module: str
    functions: Mapping[str, str]
    """The function of each subcommand."""
    panel: Panel
    help: str

    def add_to(self, app: typer.Typer, name: str) -> None:
        """Import the subcommands, and add them to a command line."""
        group = typer.Typer(no_args_is_help=True, rich_markup_mode="markdown")
        for subcommand, function in self.functions.items():
            group.command(subcommand)(getattr(_load(self.module), function))
        app.add_typer(group, name=name, help=self.help, rich_help_panel=self.panel)


def _load(module: str) -> ModuleType:
    return import_module(f"{__package__}.commands.{module}")


_OPTIONS_FIRST = {"context_settings": {"allow_interspersed_args": False}}
_UNPARSED = {
    "add_help_option": False,
    "context_settings": {"ignore_unknown_options": True, "allow_extra_args": True},
}

COMMANDS: Mapping[str, Command | Group] = {
    "init": Command("init", "init", Panel.START),
    "up": Command("up", "up", Panel.START),
    "run": Command("run", "run", Panel.START),
    "submit": Command("run", "submit_job", Panel.START),
    "watch": Command("jobs", "watch", Panel.START),
    "jobs": Command("jobs", "jobs", Panel.JOBS),
    "cancel": Command("jobs", "cancel_job", Panel.JOBS),
    "status": Command("status", "status", Panel.START),
    "down": Command("status", "down", Panel.START),
    "board": Command("board", "board", Panel.START),
    "plan": Command("plan", "plan", Panel.START),
    "retry": Command("retry", "retry_job", Panel.JOBS),
    "tasks": Command("tasks", "tasks", Panel.JOBS),
    "task": Group(
        "tasks",
        {"show": "show", "rescue": "rescue_draft"},
        Panel.JOBS,
        "Show a task, or rescue the edits of a failed one.",
    ),
    "tell": Command("talk", "tell_agent", Panel.JOBS),
    "answer": Command("talk", "answer_agent", Panel.JOBS),
    "output": Command("output", "show_output", Panel.JOBS),
    "undo": Command("undo", "undo_job", Panel.JOBS),
    "publish": Command("publish", "publish_job", Panel.JOBS),
    "pr": Group("pr", {"fix": "fix"}, Panel.JOBS, "Work on the pull request of a job."),
    "conflicts": Group(
        "conflicts",
        {"list": "list_conflicts", "show": "show", "resolve": "resolve_conflict"},
        Panel.JOBS,
        "List, show and resolve conflicts that wait for a person.",
    ),
    "approve": Command("decide", "approve", Panel.JOBS),
    "reject": Command("decide", "reject", Panel.JOBS),
    "why": Command("why", "why", Panel.HISTORY),
    "state": Command("inspect", "state", Panel.HISTORY),
    "log": Command("inspect", "log", Panel.HISTORY),
    "audit": Command("audit", "audit_command", Panel.HISTORY),
    "orchestrator": Command("processes", "orchestrator", Panel.PROCESSES),
    "projector": Command("processes", "projector", Panel.PROCESSES),
    "detector": Command("processes", "detector", Panel.PROCESSES),
    "worker": Command("processes", "worker", Panel.PROCESSES),
    "host": Command("processes", "host", Panel.PROCESSES),
    "doctor": Command("doctor", "doctor", Panel.START),
    "roles": Command("doctor", "roles", Panel.OPERATIONS),
    "acl": Command("acl", "acl", Panel.OPERATIONS),
    "dlq": Group(
        "dlq",
        {"list": "list_letters", "show": "show_letter", "retry": "retry_letters", "skip": "skip_record"},
        Panel.OPERATIONS,
        "List, show and retry records that could not be handled.",
    ),
    "rebuild": Command("rebuild", "rebuild_projection", Panel.OPERATIONS),
    "migrate": Command("migrate", "migrate", Panel.OPERATIONS),
    "clean": Command("clean", "clean", Panel.OPERATIONS),
    "forget": Command("forget", "forget", Panel.OPERATIONS),
    "shell": Command("shell", "shell", Panel.ALONE, _OPTIONS_FIRST),
    "merge": Command("merge", "merge", Panel.ALONE, _UNPARSED),
}
"""The commands by name, in the order in which each panel of `convoy --help` lists them."""
