"""Lists the paths that a project's folder has had, so that its fleet still works after a move or a copy.

The list is the file `.convoy/places`. `moved_project` explains its use.
"""

import json
import os
import re
from contextlib import suppress
from pathlib import Path

from codeconvoy.orchestrator.fleet.settings import DATA_NAME

_FILE = "places"


def read_places(data: Path) -> list[Path]:
    """Return the paths that the project around the fleet's directory `data` has had, the present one last.

    A fleet whose directory is not a project's `.convoy` has none.
    """
    if (data := data.resolve()).name != DATA_NAME:
        return []
    return [*(_listed_places(data) or _place_of_broker(data)), data.parent]


def record_place(data: Path) -> bool:
    """Append the project's present path to `.convoy/places`. Return whether it was moved or copied."""
    places = read_places(data)
    if places and _listed_places(data)[-1:] != places[-1:]:
        # `convoy clean` must work on a full disk.
        with suppress(OSError), (data / _FILE).open("ab") as file:
            file.writelines(bytes(place) + b"\n" for place in places[-2:])
    return len(set(places[-2:])) > 1


def _listed_places(data: Path) -> list[Path]:
    with suppress(OSError):
        return [Path(os.fsdecode(line)) for line in (data / _FILE).read_bytes().splitlines() if line]
    return []


def _place_of_broker(data: Path) -> list[Path]:
    """Return where the broker has run last, since earlier versions kept no list."""
    with suppress(OSError, ValueError):
        properties = (data / "kafka/server.properties").read_text()
        if found := re.search(rf"(?m)^log\.dirs=(.+)/{re.escape(DATA_NAME)}/kafka/logs$", properties):
            return [Path(json.loads(f'"{found[1]}"'))]
    return []
