"""Builds Typer options, such as `--agent` and `--budget`, from the table `OPTIONS` of a job's options."""

import inspect
from types import GenericAlias, NoneType
from typing import Annotated, Any

import typer

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.options.table import OPTIONS

_ONLY_ONCE = ("model", "effort")
"""Click would keep the last value, while `--model a GOAL --model b GOAL` looks like one for each goal."""


class JobFlags:
    """Names the job options that a command accepts, as in `Annotated[JobOptions, JobFlags("agent")]`."""

    def __init__(self, *names: str) -> None:
        self.names = names

    def parameters(self) -> list[inspect.Parameter]:
        return [_parameter(name) for name in self.names]

    def take(self, values: dict[str, Any]) -> dict[str, Any]:
        """Remove the named job options from a command's parsed `values`, and return them as a dict."""
        options = {name: values.pop(name) for name in self.names if name in values}
        for name in options.keys() & _ONLY_ONCE:
            value, *further = options[name] or [None]
            if further:
                remedy = "It applies to all goals of a command. Run one command for each"
                raise BadInput(OPTIONS[name].flag, "it is given more than once", remedy)
            options[name] = value and OPTIONS[name].field_value(value)
        return options


def job_flag(name: str) -> Any:
    """Return the `typer.Option` for the entry `name` of the table `OPTIONS`."""
    option = OPTIONS[name]

    def validate(value: Any) -> Any:
        if option.is_given(value):
            option.field_value(value)
        return value

    return typer.Option(
        f"{option.flag}/--no-{option.flag.removeprefix('--')}" if option.is_negatable else option.flag,
        help=option.help,
        metavar=option.metavar,
        min=option.min,
        max=option.max,
        callback=validate if option.convert and name not in _ONLY_ONCE else None,
        show_default=not option.is_negatable,
        rich_help_panel=option.panel,
    )


def _parameter(name: str) -> inspect.Parameter:
    """Return an option's parameter. Typer accepts no union, so it gets a list, or else the first type."""
    option = OPTIONS[name]
    item_type = str if name in _ONLY_ONCE else option.item_type
    kind = GenericAlias(list, item_type) if item_type else option.types[0]
    default = None if NoneType in option.types else option.types[0]()
    annotation = Annotated[kind, job_flag(name)]  # type: ignore[valid-type]
    return inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY, default=default, annotation=annotation)
