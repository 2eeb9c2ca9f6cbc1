"""The entries of a snapshot, stored as a difference from a commit that many snapshots share."""

from collections import Counter
from collections.abc import Callable, ItemsView, Iterable, Iterator, Mapping, ValuesView
from functools import cached_property

from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.workspace.path_names import parents_of
from codeconvoy.workers.git.trees import Files

type Changes = Mapping[str, Entry | None]
"""New entries by path. None deletes a path."""
type Predicate = Callable[[str, Entry], bool]


class BaseFiles:
    """The git entries of one commit by path, which many `FileTable`s share, and cached queries about them."""

    def __init__(self, files: Files) -> None:
        self.files = files
        self.selections: dict[Predicate, Files] = {}
        self.totals: dict[str, int] = {}

    @cached_property
    def folders(self) -> Counter[str]:
        """The number of entries below each folder."""
        return _count_below(self.files)


class FileTable(Mapping[str, Entry]):
    """An immutable mapping from a snapshot's paths to git entries: a shared `base` plus its own `changes`.

    Only iteration takes time in proportion to the size of the base.
    """

    def __init__(self, base: BaseFiles, changes: Changes | None = None) -> None:
        self.base = base
        self.changes = changes or {}
        """Exactly the paths that differ from the base."""

    def __getitem__(self, path: str) -> Entry:
        entry = self.changes[path] if path in self.changes else self.base.files[path]
        if entry is None:
            raise KeyError(path)
        return entry

    def __contains__(self, path: object) -> bool:
        if path in self.changes:
            return self.changes[str(path)] is not None
        return path in self.base.files

    def __iter__(self) -> Iterator[str]:
        return iter(self._whole())

    def __len__(self) -> int:
        return self.total("files", lambda path, entry: 1)

    def items(self) -> ItemsView[str, Entry]:
        return self._whole().items()

    def values(self) -> ValuesView[Entry]:
        return self._whole().values()

    def changed(self, changes: Changes) -> FileTable:
        if not changes:
            return self
        merged = {**self.changes, **changes}
        for path, entry in changes.items():
            if entry == self.base.files.get(path):
                del merged[path]
        return FileTable(self.base, merged)

    def since(self, other: FileTable) -> dict[str, Entry | None]:
        """Return the changes that turn another table into this one."""
        paths = {*self.changes, *other.changes} if self.base is other.base else {*self, *other}
        return {path: entry for path in paths if (entry := self.get(path)) != other.get(path)}

    def select(self, predicate: Predicate) -> dict[str, Entry]:
        """Return the entries for which `predicate(path, entry)` is true.

        The result for the base is cached by the predicate, so pass a module-level function.
        """
        base = self.base
        if predicate not in base.selections:
            base.selections[predicate] = {
                path: entry for path, entry in base.files.items() if predicate(path, entry)
            }
        kept = {path: entry for path, entry in base.selections[predicate].items() if path not in self.changes}
        return kept | {path: entry for path, entry in present(self.changes).items() if predicate(path, entry)}

    def total(self, name: str, measure: Callable[[str, Entry], int]) -> int:
        """Return the sum of `measure(path, entry)` over all files. The base's sum is cached under `name`."""
        files = self.base.files
        totals = self.base.totals
        if name not in totals:
            totals[name] = sum(measure(path, entry) for path, entry in files.items())
        old = sum(measure(path, files[path]) for path in self.changes if path in files)
        return totals[name] - old + sum(measure(path, entry) for path, entry in present(self.changes).items())

    def has_folder(self, path: str) -> bool:
        return self.base.folders[path] + self._folder_changes[path] > 0

    @cached_property
    def _folder_changes(self) -> Counter[str]:
        counts = _count_below(path for path in self.changes if path not in self.base.files)
        counts.subtract(_count_below(path for path, entry in self.changes.items() if entry is None))
        return counts

    def _whole(self) -> Files:
        if self.changes:
            return present({**self.base.files, **self.changes})
        return self.base.files


def present(changes: Changes) -> dict[str, Entry]:
    return {path: entry for path, entry in changes.items() if entry is not None}


def is_submodule(path: str, entry: Entry) -> bool:
    return entry.mode is Mode.SUBMODULE


def _count_below(paths: Iterable[str]) -> Counter[str]:
    counts = Counter[str]()
    for folder, count in Counter(path.rpartition("/")[0] for path in paths).items():
        for parent in parents_of(f"{folder}/"):
            counts[parent] += count
    return counts
