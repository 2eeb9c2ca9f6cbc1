"""Detects changes of convoy.toml, so that a coding agent that starts jobs can't raise its own limits."""

from contextlib import suppress
from pathlib import Path

from codeconvoy.orchestrator.fleet.settings import find_root
from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.project_settings.defaults import FILE_NAME, JobDefaults, find_defaults


class PinnedDefaults:
    """Remembers a folder's convoy.toml as it is when this object is made, and refuses any later version.

    A file that appears later is refused too, since the calling agent may have written it.
    """

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._first: tuple[Path, JobDefaults] | None = None
        with suppress(BadInput):  # each later call reports it
            self._first = self._find()

    def read(self) -> tuple[Path, JobDefaults]:
        """Return the path of convoy.toml and its settings, if they are still as when this object was made.

        Raises:
            BadInput: there is none, it is invalid, or it has changed.
        """
        if (current := self._find()) != self._first:
            reason = f"it {'has changed' if self._first else 'was written'} since this server started"
            raise BadInput(FILE_NAME, reason, "Ask the user to read the file, and to restart this session")
        return current

    def _find(self) -> tuple[Path, JobDefaults]:
        file, defaults = find_defaults(self.directory, find_root(self.directory))
        if file is None:
            reason = f"{self.directory} has none, so nobody has chosen an agent, a check and a budget"
            raise BadInput(
                FILE_NAME, reason, "Ask the user to run `convoy init`, and to restart this session"
            )
        return file, defaults
