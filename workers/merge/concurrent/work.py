"""The input of the search for undone work: an agent's edits, and the histories of the changed files."""

from collections.abc import Iterator, Mapping, Sequence, Set
from dataclasses import dataclass, field

from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.proposals import Notice
from codeconvoy.schemas.workspace.landing import Changed
from codeconvoy.workers.merge.edits.balance import TextChange
from codeconvoy.workers.merge.history.file_history import FileVersion, History, find_renames
from codeconvoy.workers.merge.lines.regions import is_binary_to_git


def make_notice(version: FileVersion) -> Notice:
    return Notice(path=version.moved_from or version.path, change=version.change)


@dataclass(frozen=True, slots=True)
class ConcurrentWork:
    """An agent's edits, together with the changes that landed while the agent was making them."""

    edits: Mapping[str, Changed]
    """The edits of the newest snapshot, by path."""
    histories: Mapping[str, History]
    contents: Mapping[str, bytes]
    """The contents of the histories and of the edits, by blob id."""
    exempt: Set[int] = frozenset()
    """The numbers of the changes that the edits may undo freely, such as the agent's own."""
    notices: Set[Notice] = frozenset()
    known: Set[int] = frozenset()
    """The numbers of the changes that the agent has asked for, or was sent back with."""
    paths: Mapping[int, Set[str]] = field(default_factory=dict)
    """All files of each change, by its number. Those without a history are not edited."""
    own_sides: Set[bytes] = frozenset()
    """The stripped lines that the agent has had on its side of conflicts."""

    def has_notice(self, version: FileVersion) -> bool:
        return version.change in self.known or make_notice(version) in self.notices

    def read(self, entry: Entry | None) -> bytes:
        if entry is None or entry.mode is Mode.SUBMODULE:
            return b""
        return self.contents[entry.blob]

    def is_text(self, entry: Entry | None) -> bool:
        """Return whether a version can be compared by lines. An absent file counts as an empty text."""
        if entry is None:
            return True
        if entry.mode not in (Mode.FILE, Mode.EXECUTABLE) or entry.blob not in self.contents:
            return False
        return not is_binary_to_git(self.read(entry))

    def is_deleted(self, path: str) -> bool:
        return path in self.edits and self.edits[path].after is None

    def list_histories(self) -> Sequence[History]:
        """Return each file's history once, although `histories` lists a renamed file under each path."""
        return list(dict.fromkeys(self.histories.values()))

    def read_edited_texts(self) -> list[TextChange]:
        return [
            TextChange(path, self.read(before), self.read(after))
            for path, before, after in self.edits.values()
            if self.is_text(before) and self.is_text(after)
        ]

    def pair_files(self) -> Iterator[tuple[History, FileVersion]]:
        """Yield the history and the agent's version of each file that both the agent and others changed.

        If the agent has renamed a file, the version has the new path.
        """
        edits = [edit for edit in self.edits.values() if edit.path in self.histories or edit.before is None]
        renames = find_renames(edits, self.contents)
        sources = set(renames.values())
        for path, _, after in edits:
            if path not in sources and (history := self.histories.get(renames.get(path, path))):
                yield history, FileVersion(path, after)
