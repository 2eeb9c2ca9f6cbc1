"""Names the parts of a user's setup that their agent does not get. No value of a setting is shown."""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from fnmatch import fnmatchcase
from typing import Any, NamedTuple

import jmespath

from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.workers.presets.presets import Personal

_NAMES_SHOWN = 10


class Omission(NamedTuple):
    """A part of the user's setup that their agent does not get, with advice on how to pass it on."""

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
        if name not in passed and not _is_irrelevant(personal, f"env.{name}"):
            yield Omission("variables", name, "set them in CONVOY_SANDBOX_VARIABLES")


def shell_settings(personal: Personal, environment: Mapping[str, str]) -> dict[str, Any]:
    """Return `{"env": NAMES}` for the variables in the user's shell that configure the agent's program.

    They can then be reported like the `env` table of a settings file. The result is empty if the environment
    has the preset's `session_variable`.
    """
    if personal.session_variable in environment:
        return {}
    names = sorted(name for name, value in environment.items() if value)
    return {"env": [name for name in names if name.startswith(personal.variable_prefixes)]}


def other_settings(personal: Personal, settings: Mapping[str, Any]) -> Iterator[Omission]:
    """Yield an `Omission` for each key of a settings file that the program's preset does not list.

    Such keys are not copied into the sandbox, since they may hold secrets.
    """
    known = {"env", *personal.keys, *(omitted.key for omitted in personal.omitted.values())}
    split_tables = {key.partition(".")[0] for key in known if "." in key}
    for name, value in settings.items():
        keys = [name]
        if name in split_tables and isinstance(value, dict):
            keys = [f"{name}.{inner}" for inner in value]
        for key in keys:
            if key not in known and not _is_irrelevant(personal, key):
                yield Omission("settings", key, f"commit them in {personal.project_settings[0]}")


def _is_irrelevant(personal: Personal, key: str) -> bool:
    return any(fnmatchcase(key, glob) for glob in personal.irrelevant)


def committed_entries(
    personal: Personal, read_committed: Callable[[str], Iterable[Any]]
) -> Iterator[Omission]:
    """Yield an `Omission` for each entry that the project's committed settings have, too.

    The agent gets those from its checkout, so they are not really missing. `read_committed` returns the
    committed settings files with a given name.
    """
    for kind, omitted in personal.omitted.items():
        for settings in read_committed(omitted.project_file) if omitted.project_file else ():
            if isinstance(entries := jmespath.search(omitted.key, settings), dict):
                yield from (Omission(kind, name, omitted.remedy) for name in entries)
    for settings in read_committed(personal.project_settings[0]) if personal.project_settings else ():
        if isinstance(settings, dict):
            yield from other_settings(personal, settings)


def describe_omissions(omissions: Iterable[Omission]) -> str:
    """Return one line that names what an agent does not get, as in `KIND a, b (REMEDY); KIND c (REMEDY)`."""
    groups: dict[tuple[str, str], list[str]] = {}
    for kind, name, remedy in dict.fromkeys(omissions):
        groups.setdefault((kind, remedy), []).append(name)
    parts = []
    for (kind, remedy), names in groups.items():
        subject = f"{kind} {first_names(names, _NAMES_SHOWN)}".strip()
        parts.append(f"{subject} ({remedy})")
    return "; ".join(parts)
