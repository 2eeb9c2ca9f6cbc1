"""The short help of `convoy` itself, and the placeholders in all help, such as `--check COMMAND`."""

from typing import Any, override

import typer
from typer.core import TyperArgument, TyperGroup, TyperOption

from codeconvoy.orchestrator.ui.cli.command_table import EVERYDAY

_SHORT_HELP = """\
Usage: convoy COMMAND [OPTIONS]
Run many coding agents on one git repository. There are three ways in.

{commands}

Without an id, a command acts on the agents' work for your current branch.
`convoy help COMMAND` explains a command, and `convoy help all` lists them all."""


class RootCommand(TyperGroup):
    """The top-level `convoy` command, whose help lists only the everyday commands.

    It also gives every option and argument of its subcommands a placeholder, as in `--metrics-port PORT`.
    """

    @override
    def format_help(self, ctx: Any, formatter: Any) -> None:
        sections = (
            "\n".join((heading, *(f"  {name:<9}{summary}" for name, summary in commands.items())))
            for heading, commands in EVERYDAY.items()
        )
        typer.echo(_SHORT_HELP.format(commands="\n\n".join(sections)))

    @override
    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        _name_values(self, ctx)
        return super().parse_args(ctx, args)


def _name_values(command: Any, context: Any) -> None:
    for parameter in command.get_params(context):
        if isinstance(parameter, TyperArgument):
            _name_argument(parameter)
            continue
        if parameter.metavar is None:
            parameter.metavar = _value_name(parameter, context)
        # Typer (0.29) can't hide a range such as [1<=x<=2147483647]. An error still names it.
        parameter._get_number_range_help_str = lambda: None
    for below in getattr(command, "commands", {}).values():
        _name_values(below, context)


def _value_name(option: TyperOption, context: Any) -> str:
    """Return nothing for a flag, else the choices, else the option's last word: `--metrics-port PORT`."""
    if option.is_flag:
        return ""
    if option.type_descriptor.is_choice:
        return option.display_type(context).strip("<>")
    return max(option.opts, key=len).rpartition("-")[2].upper()


def _name_argument(argument: Any) -> None:
    name = argument.metavar or argument.name.upper()
    argument.metavar = name
    usage = name.rstrip(".…").strip("[]") + ("…" if argument.nargs != 1 else "")
    # Typer (0.29) has no setting for the type of an argument, or for the braces around a required one.
    argument.display_type_rich = lambda ctx: None
    argument.get_usage_pieces = lambda ctx: [usage if argument.required else f"[{usage}]"]
