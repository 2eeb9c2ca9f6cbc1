"""Lets a command take several Typer options as one parameter: a dataclass, or `JobFlags`."""

import dataclasses
import inspect
from collections.abc import Callable, Iterator
from functools import wraps
from typing import Any, get_args

from codeconvoy.orchestrator.ui.cli.options.job_flags import JobFlags


def with_option_groups(command: Callable[..., None]) -> Callable[..., None]:
    """Decorate a command so that Typer sees each field of its grouped parameters as an option.

    A grouped parameter is a dataclass such as `RunOptions`, or is marked with `JobFlags`. The parsed options
    are put together again before the command is called.
    """
    signature = inspect.signature(command)

    @wraps(command)
    def grouped(*arguments: Any, **values: Any) -> None:
        for name, parameter in signature.parameters.items():
            if _is_group(parameter.annotation):
                values[name] = _take_group(parameter.annotation, values)
        command(*arguments, **values)

    flat = [field for parameter in signature.parameters.values() for field in _flatten(parameter)]
    grouped.__signature__ = signature.replace(parameters=flat)  # type: ignore[attr-defined]
    grouped.__annotations__ = {parameter.name: parameter.annotation for parameter in flat}
    return grouped


def _job_flags(annotation: Any) -> JobFlags | None:
    return next((mark for mark in get_args(annotation) if isinstance(mark, JobFlags)), None)


def _is_group(annotation: Any) -> bool:
    return dataclasses.is_dataclass(annotation) or _job_flags(annotation) is not None


def _flatten(parameter: inspect.Parameter) -> Iterator[inspect.Parameter]:
    if flags := _job_flags(parameter.annotation):
        yield from flags.parameters()
        return
    if not dataclasses.is_dataclass(parameter.annotation):
        yield parameter
        return
    for field in dataclasses.fields(parameter.annotation):
        yield from _flatten(
            inspect.Parameter(
                field.name, parameter.KEYWORD_ONLY, default=field.default, annotation=field.type
            )
        )


def _take_group(group: Any, values: dict[str, Any]) -> Any:
    """Remove the members of a group from the values, and return them as one value."""
    if flags := _job_flags(group):
        return flags.take(values)
    own = {}
    for field in dataclasses.fields(group):
        if _is_group(field.type):
            own[field.name] = _take_group(field.type, values)
        elif field.name in values:
            own[field.name] = values.pop(field.name)
    return group(**own)
