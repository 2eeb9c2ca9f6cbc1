"""Lets workspaces share the list of a large repository's files, instead of each writing it to Kafka.

A workspace's *base tree* is the tree of the commit with which it began.

1. The first workspace lists its whole base tree in `WorkspaceOpened` records. Its state keeps their offsets.
2. A later workspace `extends` that listing: it lists only the files that differ, and its state begins empty.
3. Before a worker writes a proposal, it appends `BaseListed` with the paths that the proposal is the first to
   touch. The state then has the same values for these paths as after a whole listing, so the same rules
   decide.
4. The fold refuses edits of a path that was not listed. Readers look such paths up in the two listings.

Listings are read by their offsets, which `convoy forget` leaves readable. `convoy prune` keeps the listings
that another workspace extends.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property

from msgspec.structs import replace

from codeconvoy.schemas.events import Entry
from codeconvoy.schemas.persistent_map import MapBuilder, PersistentMap
from codeconvoy.schemas.proposals import MAX_PROPOSAL_BYTES, BaseListed, BaseName, BasePath, WorkspaceOpened
from codeconvoy.schemas.workspace.path_names import Names, Spelling, count_name
from codeconvoy.schemas.workspace.state import File, Workspace

MAX_LISTING_AGE_MS = 7 * 86_400_000
"""An older listing is not extended, or it would keep `convoy prune` from ever cutting its partition."""
LISTED_BYTES = 120
"""The most bytes that a listed file takes in a record, without its path."""


@dataclass(frozen=True)
class ListedFiles:
    """The files that the `WorkspaceOpened` records of one workspace list, and those that they remove."""

    files: Mapping[str, Entry]
    removed: frozenset[str]
    names: PersistentMap[tuple[Spelling, ...]]

    @classmethod
    def of(cls, parts: Iterable[WorkspaceOpened]) -> ListedFiles:
        files: dict[str, Entry] = {}
        removed: set[str] = set()
        for part in parts:
            files.update((listed.path, listed.entry) for listed in part.files)
            removed.update(part.removed)
        names: Names = MapBuilder(PersistentMap())
        for path in files:
            count_name(names, path, 1)
        return cls(files, frozenset(removed), names.frozen())


@dataclass(frozen=True)
class BaseTree:
    """The files of a workspace's first commit: another workspace's whole list, plus its own differences."""

    whole: ListedFiles
    own: ListedFiles

    def entry(self, path: str) -> Entry | None:
        if path in self.own.removed:
            return None
        return self.own.files.get(path) or self.whole.files.get(path)

    def name(self, key: str) -> BaseName:
        """Return the files and directories whose `folded` path is this key."""
        live = (spelling for spelling in self._names.get(key) or () if spelling.files)
        paths = (BasePath(path=name.path, files=name.files, entry=self.entry(name.path)) for name in live)
        return BaseName(key=key, paths=tuple(paths))

    @cached_property
    def _names(self) -> Names:
        names = MapBuilder(self.whole.names)  # it is never frozen, since other workspaces share the map
        for path in self.own.removed:
            count_name(names, path, -1)
        for path in self.own.files:
            if path not in self.whole.files:
                count_name(names, path, 1)
        return names


def listed_names(commit: str, names: Iterable[BaseName]) -> Iterator[BaseListed]:
    """Split paths of a workspace's first commit into `BaseListed` records that stay within the size limit."""
    part: list[BaseName] = []
    size = 0
    for name in names:
        texts = (name.key, *(listed.path for listed in name.paths))
        more = sum(len(text.encode()) + LISTED_BYTES for text in texts)
        if part and size + more > MAX_PROPOSAL_BYTES:
            yield BaseListed(commit=commit, names=tuple(part))
            part = []
            size = 0
        part.append(name)
        size += more
    yield BaseListed(commit=commit, names=tuple(part))


def spellings_of(name: BaseName) -> tuple[Spelling, ...]:
    """Convert a `BaseName` to the value that `Workspace.names` stores for it.

    If no file has the name, the result is one spelling with 0 files, which shows that the name was listed.
    """
    taken = tuple(Spelling(listed.path, listed.files, listed.entry is not None) for listed in name.paths)
    return taken or (Spelling(name.key, 0, is_file=False),)


def add_listed(workspace: Workspace, listed: BaseListed) -> Workspace:
    """Return the workspace with the paths of a `BaseListed` record added to its state.

    A path that the state has already stays as it is, since changes may have landed on it.
    """
    base = workspace.base
    if base is None or base.extends is None or base.commit != listed.commit:
        return workspace
    new = [name for name in listed.names if not workspace.names.get(name.key)]
    names = {name.key: spellings_of(name) for name in new}
    files = {file.path: File(entry=file.entry, change=0) for name in new for file in name.paths if file.entry}
    return replace(workspace, names=workspace.names.updated(names), files=workspace.files.updated(files))
