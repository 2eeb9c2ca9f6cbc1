"""Lets a dataclass declare the options of a command, which then gets them as one value."""

import dataclasses
import inspect
from collections.abc import Callable, Iterator
from functools import wraps
from typing import Any


def with_option_groups(command: Callable[..., None]) -> Callable[..., None]:
    """Replace each parameter whose type is a dataclass by the fields of that class, for Typer to parse."""
    signature = inspect.signature(command)

    @wraps(command)
    def grouped(*arguments: Any, **values: Any) -> None:
        for name, parameter in signature.parameters.items():
            if dataclasses.is_dataclass(parameter.annotation):
                values[name] = _take_group(parameter.annotation, values)
        command(*arguments, **values)

    flat = [field for parameter in signature.parameters.values() for field in _flatten(parameter)]
    grouped.__signature__ = signature.replace(parameters=flat)  # type: ignore[attr-defined]
    grouped.__annotations__ = {parameter.name: parameter.annotation for parameter in flat}
    return grouped


def _flatten(parameter: inspect.Parameter) -> Iterator[inspect.Parameter]:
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
    """Remove the fields of a dataclass from the values, and return an instance of it."""
    own = {}
    for field in dataclasses.fields(group):
        if dataclasses.is_dataclass(field.type):
            own[field.name] = _take_group(field.type, values)
        elif field.name in values:
            own[field.name] = values.pop(field.name)
    return group(**own)
