"""Shows values in `--help` by their names (`--check COMMAND`) instead of their Python types."""

from typing import Any

from typer.core import TyperArgument, TyperGroup, TyperOption
from typing_extensions import override


class NamedValues(TyperGroup):
    """The root command. It names the values of all commands below it."""

    @override
    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        _name_values(self, ctx)
        return super().parse_args(ctx, args)


def _name_values(command: Any, context: Any) -> None:
    for parameter in command.get_params(context):
        if isinstance(parameter, TyperArgument):
            _name_argument(parameter)
        elif parameter.metavar is None:
            parameter.metavar = _value_name(parameter, context)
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
    name = argument.metavar = argument.metavar or argument.name.upper()
    usage = name.rstrip(".…").strip("[]") + ("…" if argument.nargs != 1 else "")
    # Typer (0.29) has no setting for the type of an argument, or for the braces around a required one.
    argument.display_type_rich = lambda ctx: None
    argument.get_usage_pieces = lambda ctx: [usage if argument.required else f"[{usage}]"]
