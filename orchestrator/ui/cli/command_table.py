"""The table of all commands. It names their functions, so that a command loads only its own module."""

import sys
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from importlib import import_module
from types import ModuleType
from typing import Any

import typer

from codeconvoy.orchestrator.ui.cli.short_help import short_help_with
from codeconvoy.workers.machine.operating_system import require_linux


class HelpSection(StrEnum):
    """The sections of `convoy help all`."""

    START = "Start here"
    JOBS = "Jobs and conflicts"
    HISTORY = "What happened, and why"
    PROCESSES = "Processes of a fleet on several machines"
    OPERATIONS = "Operations"
    ALONE = "Without a fleet"


@dataclass(frozen=True, slots=True)
class Command:
    """One command of `convoy`, named by its module in `commands/` and its function there.

    The function's docstring is the command's help.
    """

    module: str
    function: str
    section: HelpSection
    settings: Mapping[str, Any] = field(default_factory=dict)
    """Further arguments of `Typer.command`."""
    is_local: bool = False
    """It runs a sandbox or a part of a fleet, or manages their files. Windows can't import its module."""

    def add_to(self, app: typer.Typer, name: str) -> None:
        if self.is_local and sys.platform == "win32":
            register = app.command(name, help="Needs Linux.", rich_help_panel=self.section, **_UNPARSED)
            register(lambda: require_linux(f"convoy {name}"))
            return
        function = getattr(_load(self.module), self.function)
        app.command(name, rich_help_panel=self.section, **self.settings)(function)


@dataclass(frozen=True, slots=True)
class Group:
    """A command with subcommands, such as `convoy task show`."""

    module: str
    functions: Mapping[str, str]
    """The function of each subcommand."""
    section: HelpSection
    help: str

    def add_to(self, app: typer.Typer, name: str) -> None:
        group = typer.Typer(no_args_is_help=True, rich_markup_mode="markdown")
        for subcommand, function in self.functions.items():
            group.command(subcommand)(getattr(_load(self.module), function))
        app.add_typer(group, name=name, help=self.help, rich_help_panel=self.section)


def _load(module: str) -> ModuleType:
    return import_module(f"{__package__}.commands.{module}")


_OPTIONS_FIRST = {"context_settings": {"allow_interspersed_args": False}}
_UNPARSED: Mapping[str, Any] = {
    "add_help_option": False,
    "context_settings": {"ignore_unknown_options": True, "allow_extra_args": True},
}
_RUN_HELP = short_help_with(
    "--agent --model --effort --budget --check --attach --plan --review --until --issue --pr --ci --detach"
)
_TICKETS_HELP = short_help_with(
    "--label --agent --model --budget --max-targets --max-prs --ci --merge --pr-reviewer --once --dry-run"
)
_RETRY_HELP = short_help_with("--budget --rule --max-time --max-rounds --internet")

COMMANDS: Mapping[str, Command | Group] = {
    "init": Command("init", "init", HelpSection.START, is_local=True),
    "up": Command("up", "up", HelpSection.START, is_local=True),
    "run": Command("run", "run", HelpSection.START, _RUN_HELP),
    "submit": Command("run", "submit_job", HelpSection.START),
    "watch": Command("jobs", "watch", HelpSection.START),
    "jobs": Command("jobs", "jobs", HelpSection.JOBS),
    "cancel": Command("jobs", "cancel_job", HelpSection.JOBS),
    "status": Command("status", "status", HelpSection.START),
    "down": Command("down", "down", HelpSection.START),
    "board": Command("board", "board", HelpSection.START),
    "mcp": Command("mcp", "mcp", HelpSection.START),
    "plan": Command("plan", "plan", HelpSection.START),
    "tickets": Command("tickets", "tickets", HelpSection.START, _TICKETS_HELP),
    "retry": Command("retry", "retry_job", HelpSection.JOBS, _RETRY_HELP),
    "update": Command("update", "update_result", HelpSection.JOBS),
    "tasks": Command("tasks", "tasks", HelpSection.JOBS),
    "task": Group(
        "tasks",
        {"show": "show", "rescue": "rescue_draft"},
        HelpSection.JOBS,
        "Show a task, or rescue the edits of a failed one.",
    ),
    "tell": Command("talk", "tell_agent", HelpSection.JOBS),
    "answer": Command("talk", "answer_agent", HelpSection.JOBS),
    "output": Command("output", "show_output", HelpSection.JOBS),
    "diff": Command("result", "show_diff", HelpSection.START),
    "apply": Command("result", "apply_job", HelpSection.START),
    "open": Command("open", "open_worktree", HelpSection.JOBS, is_local=True),
    "undo": Command("undo", "undo_job", HelpSection.JOBS),
    "publish": Command("publish", "publish_job", HelpSection.JOBS),
    "pr": Group(
        "pr",
        {"fix": "fix", "merge": "merge", "close": "close"},
        HelpSection.JOBS,
        "Work on the pull requests of a job or a group.",
    ),
    "conflicts": Group(
        "conflicts",
        {"list": "list_conflicts", "show": "show", "resolve": "resolve_conflict"},
        HelpSection.JOBS,
        "List, show and resolve conflicts that wait for a person.",
    ),
    "approve": Command("decide", "approve", HelpSection.JOBS),
    "reject": Command("decide", "reject", HelpSection.JOBS),
    "why": Command("why", "why", HelpSection.HISTORY),
    "state": Command("inspect", "state", HelpSection.HISTORY),
    "log": Command("inspect", "log", HelpSection.HISTORY),
    "audit": Command("audit", "audit_command", HelpSection.HISTORY),
    "orchestrator": Command("processes", "orchestrator", HelpSection.PROCESSES, is_local=True),
    "projector": Command("processes", "projector", HelpSection.PROCESSES, is_local=True),
    "detector": Command("processes", "detector", HelpSection.PROCESSES, is_local=True),
    "worker": Command("processes", "worker", HelpSection.PROCESSES, is_local=True),
    "host": Command("processes", "host", HelpSection.PROCESSES, is_local=True),
    "doctor": Command("doctor", "doctor", HelpSection.START, is_local=True),
    "help": Command("help", "show_help", HelpSection.START),
    "roles": Command("doctor", "roles", HelpSection.OPERATIONS, is_local=True),
    "acl": Command("acl", "acl", HelpSection.OPERATIONS),
    "dlq": Group(
        "dlq",
        {"list": "list_letters", "show": "show_letter", "retry": "retry_letters", "skip": "skip_record"},
        HelpSection.OPERATIONS,
        "List, show and retry records that could not be handled.",
    ),
    "rebuild": Command("rebuild", "rebuild_projection", HelpSection.OPERATIONS),
    "migrate": Command("migrate", "migrate", HelpSection.OPERATIONS, is_local=True),
    "clean": Command("clean", "clean", HelpSection.OPERATIONS, is_local=True),
    "prune": Command("prune", "prune_history", HelpSection.OPERATIONS, is_local=True),
    "forget": Command("forget", "forget", HelpSection.OPERATIONS, is_local=True),
    "shell": Command("shell", "shell", HelpSection.ALONE, _OPTIONS_FIRST, is_local=True),
    "container": Command("container", "container", HelpSection.ALONE, _OPTIONS_FIRST, is_local=True),
    "merge": Command("merge", "merge", HelpSection.ALONE, _UNPARSED),
}
"""The commands by name, in the order in which each section of `convoy help all` lists them."""

EVERYDAY: Mapping[str, Mapping[str, str]] = {
    "Goals on your machine: say what you want, and get one branch, the result": {
        "init": "Detect how to install and test this project",
        "run": 'Give each goal an agent: convoy run "Add paging" "Fix test_retry"',
        "diff": "Show the result of a job",
        "update": "Bring the result up to date with your branch",
        "apply": "Bring the result into your branch",
        "undo": "Drop a goal, or a whole job",
    },
    "Tickets for a team: label an issue, and get a pull request": {
        "tickets": "Keep working on labelled issues: convoy tickets acme/shop",
        "pr": "Fix, merge or close the pull requests",
    },
    "A fleet on Kafka: keep workers running, and let any program submit jobs": {
        "up": "Start Kafka, Redis and a whole fleet on this machine",
        "host": "Run the core components on your own Kafka and Redis",
        "worker": "Add a worker for one role: convoy worker claude-code",
        "submit": "Submit a job file, and print the job's id",
    },
    "In all three, follow and steer the work": {
        "status": "Show which goals are ready, what needs you, and what comes next",
        "watch": "Follow a job to its end",
        "board": "Watch, answer and decide in the browser",
        "tell": "Send a message to an agent, also after its job has ended",
        "answer": "Answer the question of an agent",
        "approve": "Accept a change on which the reviewers disagree (or `reject` it)",
        "cancel": "Stop a job, or one of its agents",
        "retry": "Continue what has failed or was stopped",
        "why": "Show who wrote a line, and why",
        "doctor": "Check this machine and the fleet, which runs your jobs",
    },
}
"""The commands that `convoy --help` lists, by heading. It has to fit 40 lines, and loads none of them."""
