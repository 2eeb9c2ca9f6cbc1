"""Remembers the prefix to which `convoy migrate` has copied old topics."""

from pathlib import Path

import msgspec

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.text import decoding

_FILE = "migrated.json"


def migrated_prefixes(data: Path, kafka: str) -> dict[str, str]:
    """Return the topic prefix to which `convoy migrate` has copied each old prefix, from `migrated.json`.

    `data` is the fleet's directory. `kafka` is the value of CONVOY_KAFKA: empty for a local broker.

    Raises:
        BadInput: the file that lists them is damaged.
    """
    return _read(data).get(kafka, {})


def remember_migration(data: Path, kafka: str, old: str, new: str) -> None:
    """Make the commands that use this directory and broker take the new prefix for the old one."""
    known = _read(data)
    partial = data / f".{_FILE}"
    known.setdefault(kafka, {})[old] = new
    partial.write_bytes(msgspec.json.encode(known))
    partial.replace(data / _FILE)


def _read(data: Path) -> dict[str, dict[str, str]]:
    try:
        return decoding.from_json((data / _FILE).read_bytes(), type=dict[str, dict[str, str]])
    except OSError:  # without the new prefix, the old topics are refused
        return {}
    except msgspec.DecodeError as error:
        raise BadInput(str(data / _FILE), str(error), "Remove it, and run `convoy migrate` again") from error
