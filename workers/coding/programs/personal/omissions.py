"""Names the parts of a user's setup that their agent does not get. No value of a setting is shown."""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import Any, NamedTuple

import jmespath

from codeconvoy.workers.presets.presets import Personal

_NAMES_SHOWN = 4
_CONNECTION_PREFIXES = ("ANTHROPIC_", "CLAUDE_CODE_USE_", "CLAUDE_CODE_OAUTH_", "AWS_")
"""The prefixes of variables that choose the model's server, which the worker applies itself."""


class Omission(NamedTuple):
    """One thing that stays behind, and how to bring it."""

    kind: str
    name: str
    remedy: str


def omitted_settings(
    personal: Personal, settings: Mapping[str, Any], shared_variables: Collection[str]
) -> Iterator[Omission]:
    for kind, omitted in personal.omitted.items():
        entries = jmespath.search(omitted.key, settings)
        if isinstance(entries, dict):
            yield from (Omission(kind, name, omitted.remedy) for name, value in entries.items() if value)
        elif entries:
            yield Omission(kind, "", omitted.remedy)
    passed = {*personal.variables, *shared_variables}
    for name in settings.get("env") or ():
        if name not in passed and not name.startswith(_CONNECTION_PREFIXES):
            yield Omission("variables", name, "set them in CONVOY_SANDBOX_VARIABLES")


def committed_entries(
    personal: Personal, read_committed: Callable[[str], Iterable[Any]]
) -> Iterator[Omission]:
    """Yield the omissions that the project makes up for, given a reader of its settings files by name."""
    for kind, omitted in personal.omitted.items():
        for settings in read_committed(omitted.project_file) if omitted.project_file else ():
            if isinstance(entries := jmespath.search(omitted.key, settings), dict):
                yield from (Omission(kind, name, omitted.remedy) for name in entries)


def describe_omissions(omissions: Iterable[Omission]) -> str:
    """Return one line, in which the things of one kind share their remedy."""
    groups: dict[tuple[str, str], list[str]] = {}
    for kind, name, remedy in dict.fromkeys(omissions):
        groups.setdefault((kind, remedy), []).append(name)
    parts = []
    for (kind, remedy), names in groups.items():
        subject = f"{kind} {', '.join(names[:_NAMES_SHOWN])}".strip()
        if len(names) > _NAMES_SHOWN:
            subject += f" and {len(names) - _NAMES_SHOWN} more"
        parts.append(f"{subject} ({remedy})")
    return "; ".join(parts)
