"""Reads the settings files of coding agents."""

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.text import decoding
from codeconvoy.schemas.text.file_limits import parse_document, read_limited


class UnsupportedSetting(BadInput):
    """A user's setting selects a way of reaching the model that the worker does not support."""

    def __init__(self, setting: str, remedy: str = "") -> None:
        default = "Set the role's options base_url and key to a server with the vendor's API"
        super().__init__(setting, "it is not supported", remedy or default)


class AgentSettings(NamedTuple):
    """The content of a program's settings file, and the name by which messages show that file."""

    name: str
    content: Mapping[str, Any]
    is_users: bool = False
    """The file is in the user's home, and not in a project."""


def dotted_keys(settings: Mapping[str, Any], prefix: str = "") -> Iterator[tuple[str, Any]]:
    """Yield each value that is no table, with a key such as `permissions.deny`."""
    for name, value in settings.items():
        yield from (
            dotted_keys(value, f"{prefix}{name}.") if isinstance(value, dict) else [(prefix + name, value)]
        )


def is_on(value: str) -> bool:
    return value.strip().lower() in ("1", "true", "yes", "on")


def read_settings[T](path: Path, shape: type[T]) -> T:
    """Read a program's JSON or TOML file. A missing file is an empty one.

    Raises:
        BadInput: the file can't be read.
    """
    try:
        text = read_limited(path).decode("utf-8-sig") if path.is_file() else ""
        return decoding.convert(parse_document(text, path.name), shape)
    except (OSError, ValueError, msgspec.ValidationError) as error:
        raise BadInput(str(path), f"can't be read: {error}", "Correct the file") from error


def convert_settings[T](settings: object, shape: type[T], source: object) -> T:
    """Convert parsed settings to the type `shape`, or raise `BadInput` that names their `source` file."""
    try:
        return decoding.convert(settings, shape)
    except msgspec.ValidationError as error:
        raise BadInput(str(source), f"can't be read: {error}", "Correct the file") from error


def merge_settings(
    lower: Mapping[str, Any], upper: Mapping[str, Any], *, joins_lists: bool = False
) -> dict[str, Any]:
    """Return the settings `lower` with `upper` on top. Nested tables are merged key by key.

    A list in `upper` replaces the one in `lower`. With `joins_lists`, it is appended instead.
    """
    merged = dict(lower)
    for name, value in upper.items():
        match merged.get(name), value:
            case dict(below), dict():
                merged[name] = merge_settings(below, value, joins_lists=joins_lists)
            case list(below), list() if joins_lists:
                merged[name] = below + value
            case _:
                merged[name] = value
    return merged
