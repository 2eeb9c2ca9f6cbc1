"""Persistent collections: a changed copy is cheap, and the original stays as it is.

The states of the folds are frozen values. Copying a dict of all tasks of a job at every fact would
make a job's cost grow with the square of its size.
"""

from collections.abc import Callable, ItemsView, Iterable, Iterator, Mapping, ValuesView
from typing import overload


class PersistentMap[V](Mapping[str, V]):
    """An immutable mapping from strings to values other than None, in insertion order.

    Only the latest version owns a dict. A new version takes that dict over, and leaves the old values of the
    changed keys with its predecessor. So the cost of an update or a comparison does not depend on the map's
    size. Reading an earlier version costs one step for each later change. Updating an earlier version, or
    removing a key, copies the dict. (Baker, "Shallow binding makes functional arrays fast", 1991.)

    Do not derive a new version from one that is being iterated over.
    """

    __slots__ = ("_dict", "_later")

    def __init__(self, items: Mapping[str, V] | None = None) -> None:
        self._dict: dict[str, V] | None = dict(items or {})
        """The contents; None if a later version has taken them over."""
        self._later: tuple[Mapping[str, V | None], PersistentMap[V]] | None = None
        """This version's values of the changed keys (None: absent), and the next version."""

    def updated(self, changes: Mapping[str, V | None]) -> PersistentMap[V]:
        """Return a copy with these values set. None removes a key, which must exist."""
        if not changes:
            return self
        successor: PersistentMap[V] = PersistentMap.__new__(PersistentMap)
        successor._later = None
        now = self._dict
        # Removed keys would come back in another place: versions before and after have a dict each.
        if now is None or None in changes.values():
            successor._dict = _change(self._whole() if now is None else now.copy(), changes)
            if now is not None:
                self._later = {key: now.get(key) for key in changes}, successor
            return successor
        self._later = {key: now.get(key) for key in changes}, successor
        self._dict = None
        successor._dict = now
        now.update(changes)  # type: ignore[arg-type]  # there is no None among them
        return successor

    def changed_since(self, before: PersistentMap[V] | None) -> dict[str, tuple[V | None, V | None]]:
        """Return the old and the new value of each key that has changed since an earlier version.

        None stands for a missing key. The cost depends only on the number of changes.
        """
        if before is None:
            return {key: (None, value) for key, value in self.items()}
        were: dict[str, V | None] = {}
        at: PersistentMap[V] = before
        while at is not self:
            if at._later is None:  # it is not an earlier one
                keys = dict.fromkeys((*before, *self))
                were = {key: before.get(key) for key in keys}
                break
            changes, at = at._later
            for key, was in changes.items():
                were.setdefault(key, was)
        return {key: (was, now) for key, was in were.items() if (now := self.get(key)) is not was}

    def _whole(self) -> dict[str, V]:
        """Return the contents as a dict: the map's own if it is the latest version, or else a new one."""
        if self._dict is not None:
            return self._dict
        undone: list[Mapping[str, V | None]] = []
        at: PersistentMap[V] = self
        while at._dict is None:
            assert at._later is not None, "whoever took the dict was noted"
            changes, at = at._later
            undone.append(changes)
        whole = at._dict.copy()
        for changes in reversed(undone):
            _change(whole, changes)
        return whole

    def __getitem__(self, key: str) -> V:
        value = self.get(key)
        if value is None:
            raise KeyError(key)
        return value

    @overload
    def get(self, key: str, /) -> V | None: ...
    @overload
    def get(self, key: str, /, default: V) -> V: ...
    @overload
    def get[D](self, key: str, /, default: D) -> V | D: ...
    def get(self, key: str, /, default: object = None) -> object:
        at: PersistentMap[V] = self
        while (now := at._dict) is None:
            assert at._later is not None, "whoever took the dict was noted"
            changes, at = at._later
            if key in changes:
                value = changes[key]
                if value is None:
                    return default
                return value
        return now.get(key, default)

    def lookup(self) -> Callable[[str], V | None]:
        """Return a faster `get`, which is valid until another version is derived from this one."""
        if self._dict is not None:
            return self._dict.get
        return self.get

    def __contains__(self, key: object) -> bool:
        if self._dict is not None:
            return key in self._dict
        return self.get(str(key)) is not None

    def __len__(self) -> int:
        return len(self._whole())

    def __iter__(self) -> Iterator[str]:
        return iter(self._whole())

    def items(self) -> ItemsView[str, V]:
        return self._whole().items()

    def values(self) -> ValuesView[V]:
        return self._whole().values()

    def __repr__(self) -> str:
        return f"PersistentMap({dict(self.items())!r})"


def _change[V](whole: dict[str, V], changes: Mapping[str, V | None]) -> dict[str, V]:
    """Set these values in a dict; None removes a key."""
    for key, value in changes.items():
        if value is None:
            del whole[key]
        else:
            whole[key] = value
    return whole


class MapBuilder[V]:
    """Collects changes to a `PersistentMap`, and makes one new version of all of them."""

    __slots__ = ("_base", "_changes", "_len", "_under")

    def __init__(self, base: PersistentMap[V]) -> None:
        self._base = base
        self._under = base.lookup()
        self._changes: dict[str, V] = {}
        self._len = len(base)

    def frozen(self) -> PersistentMap[V]:
        if self._changes:
            self._base = self._base.updated(self._changes)
            self._changes = {}
            self._under = self._base.lookup()
        return self._base

    def put(self, key: str, value: V) -> None:
        if key not in self:
            self._len += 1
        self._changes[key] = value

    def get(self, key: str) -> V | None:
        value = self._changes.get(key)
        if value is None:
            return self._under(key)
        return value

    def __getitem__(self, key: str) -> V:
        value = self.get(key)
        if value is None:
            raise KeyError(key)
        return value

    def __contains__(self, key: str) -> bool:
        return self.get(key) is not None

    def __len__(self) -> int:
        return self._len

    def items(self) -> ItemsView[str, V]:
        return self.frozen().items()

    def values(self) -> ValuesView[V]:
        return self.frozen().values()


type _Node = tuple[int, tuple[int, str], _Node | None, _Node | None]
"""A node of a leftist heap: rank, item, left and right."""


class PersistentHeap:
    """An immutable min-heap of pairs of a time and a name. Adding and removing take logarithmic time."""

    __slots__ = ("_root",)

    def __init__(self, items: Iterable[tuple[int, str]] = ()) -> None:
        self._root: _Node | None = None
        for item in items:
            self._root = _merged(self._root, (1, item, None, None))

    def pushed(self, item: tuple[int, str]) -> PersistentHeap:
        return self._made(_merged(self._root, (1, item, None, None)))

    def without_first(self) -> PersistentHeap:
        assert self._root is not None, "it is empty"
        return self._made(_merged(self._root[2], self._root[3]))

    @property
    def first(self) -> tuple[int, str] | None:
        if self._root is not None:
            return self._root[1]
        return None

    def until(self, time: int) -> Iterator[tuple[int, str]]:
        """Yield the pairs up to a time, in no order, without visiting the later ones."""
        stack = [self._root]
        while stack:
            node = stack.pop()
            if node is not None and node[1][0] <= time:
                yield node[1]
                stack += node[2:]

    @staticmethod
    def _made(root: _Node | None) -> PersistentHeap:
        heap = PersistentHeap.__new__(PersistentHeap)
        heap._root = root
        return heap

    def __iter__(self) -> Iterator[tuple[int, str]]:
        """Yield all pairs, in no order."""
        stack = [self._root]
        while stack:
            node = stack.pop()
            if node is not None:
                yield node[1]
                stack += node[2:]

    def __eq__(self, other: object) -> bool:
        return isinstance(other, PersistentHeap) and sorted(self) == sorted(other)

    def __hash__(self) -> int:
        return hash(tuple(sorted(self)))

    def __repr__(self) -> str:
        return f"PersistentHeap({sorted(self)!r})"


def _merged(one: _Node | None, other: _Node | None) -> _Node | None:
    if one is None or other is None:
        return one or other
    if other[1] < one[1]:
        one, other = other, one
    left = one[2]
    right = _merged(one[3], other)
    if right is not None and (left is None or left[0] < right[0]):
        left, right = right, left
    return (right[0] + 1 if right is not None else 1, one[1], left, right)
