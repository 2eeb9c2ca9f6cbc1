"""Compares the tests in the old and the new versions of a change's files. Nothing is run."""

from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from difflib import SequenceMatcher
from hashlib import blake2b
from posixpath import basename
from typing import NamedTuple

from codeconvoy.schemas.parts.findings import CheckFinding, FindingKind
from codeconvoy.workers.weakening.source_tests import (
    SourceTest,
    TestFile,
    belongs_to_tests,
    is_collected,
    read_tests,
)

MIN_SIMILARITY = 0.7
"""The share of words that a renamed and edited test has in common with its old version."""
MAX_COMPARED = 2_000
"""Pairs of tests whose similarity is measured. Beyond that, a renamed and edited test counts as deleted."""
_MAX_WORDS = 500


class EditedFile(NamedTuple):
    """Both versions of a file. A version is None if the file does not exist in it."""

    path: str
    before: bytes | None
    after: bytes | None


class Versions(NamedTuple):
    """A test before and after a change, which may have moved or renamed it."""

    old: SourceTest
    new: SourceTest


@dataclass(frozen=True, slots=True)
class TestDiff:
    """The effect of a change on the existing tests."""

    __test__ = False
    deleted: Sequence[SourceTest]
    kept: Sequence[Versions]
    support: Sequence[str]
    """The files in which fixtures, helpers or data of existing tests have changed."""
    other_imports: Sequence[str]
    """The files in which a name that existing tests use may now be imported from elsewhere."""
    test_paths: Sequence[str]
    """The edited files that belong to the tests."""
    changes_code: bool
    edits: Mapping[str, SourceTest | None]
    """The old test by a digest of its edit or move. None for fixtures and imports, which any test may use."""

    @property
    def weakened(self) -> list[tuple[SourceTest, FindingKind]]:
        """The old tests that are deleted, skipped or emptied."""
        weakened = [(test, FindingKind.DELETED) for test in self.deleted]
        for old, new in self.kept:
            if Counter(new.skips) - Counter(old.skips):
                weakened.append((old, FindingKind.SKIPPED))
            elif new.is_empty and not old.is_empty:
                weakened.append((old, FindingKind.EMPTIED))
        return weakened

    @property
    def findings(self) -> list[CheckFinding]:
        return [CheckFinding(kind=kind, name=str(test)) for test, kind in self.weakened]

    @property
    def edited(self) -> list[SourceTest]:
        """The old tests whose code, or enclosing group, was edited without being skipped or emptied."""
        named = {test for test, _ in self.weakened}
        changed = (old for old, new in self.kept if (old.code, old.setting) != (new.code, new.setting))
        return [old for old in changed if old not in named]

    @property
    def affected(self) -> list[SourceTest]:
        """The old tests that were edited or moved, or whose file has other fixtures or imports now.

        Empty if they can't all be named, as after an edit of data that any test may read.
        """
        files = {*self.support, *self.other_imports}
        edited = set(self.edits.values())
        tests = [old for old, _ in self.kept if old in edited or old.path in files]
        if files <= {test.path for test in tests} and all(test.name for test in tests):
            return tests
        return []

    @property
    def moves_tests(self) -> bool:
        """Whether a test has another file or name, under which the check may not run it."""
        return bool(self.test_paths) and any(str(old) != str(new) for old, new in self.kept)

    @property
    def alters_tests(self) -> bool:
        """Whether existing tests, their fixtures or imports were edited, so the old versions may fail."""
        return bool(self.test_paths and (self.edited or self.support or self.other_imports))


def compare_tests(files: Sequence[EditedFile]) -> TestDiff:
    parsed = [(file, _read(file.path, file.before), _read(file.path, file.after)) for file in files]
    old = [test for _, before, _ in parsed for test in before.tests]
    deleted, kept = _pair(old, [test for _, _, after in parsed for test in after.tests])
    receivers = {new.path for _, new in kept}
    own = [(file, before, after) for file, before, after in parsed if belongs_to_tests(file.path)]
    moved = {tuple(before.support) for file, before, _ in own if file.after is None}
    arrived = {tuple(after.support) for file, _, after in own if file.before is None}
    support = []
    edits = dict[str, SourceTest | None]()
    for file, before, after in own:
        if file.before is None:  # pytest applies a conftest.py to tests that don't import it
            is_used = file.path in receivers or basename(file.path) == "conftest.py"
            has_changed = is_used and bool(after.support) and tuple(after.support) not in moved
        elif file.after is None:
            has_changed = not before.tests and tuple(before.support) not in arrived
        else:
            has_changed = before.support != after.support
        if has_changed:
            support.append(file.path)
            edits[digest_of(file.path, "support", after.support)] = None
    used = {word for test, _ in kept for word in test.code if word.isidentifier()}
    imports = {
        file.path: digest_of(file.path, "imports", sorted(names))
        for file, before, after in own
        if file.after is not None and (file.before is not None or file.path in receivers)
        if (names := _other_imports(before, after, used))
    }
    edits |= dict.fromkeys(imports.values())
    for first, last in kept:
        if (str(first), first.code, first.setting) != (str(last), last.code, last.setting):
            edits[digest_of(str(first), str(last), last.code, last.setting)] = first
    return TestDiff(
        deleted=deleted,
        kept=kept,
        support=support,
        other_imports=list(imports),
        test_paths=[file.path for file, _, _ in own],
        changes_code=len(own) < len(files),
        edits=edits,
    )


def _read(path: str, content: bytes | None) -> TestFile:
    if content is None:
        return TestFile()
    return read_tests(path, content)


def digest_of(*parts: Sequence[str]) -> str:
    return blake2b(ascii(parts).encode(), digest_size=8).hexdigest()


def _other_imports(before: TestFile, after: TestFile, used: set[str]) -> list[str]:
    """Return the words of imports that are gone, and the new ones that existing tests use."""
    old = Counter(before.imports)
    new = Counter(after.imports)
    return [*(old - new), *used.intersection(new - old)]


_KEYS: Sequence[Callable[[SourceTest], Hashable]] = (
    lambda test: (str(test), test.code),
    str,
    lambda test: (test.name, test.code),
    lambda test: test.code,
    lambda test: test.name or basename(test.path),
)
"""The keys by which two versions of a test are matched, the best evidence first."""


def _pair(old: list[SourceTest], new: list[SourceTest]) -> tuple[list[SourceTest], list[Versions]]:
    """Return the old tests without a new version, and the pairs."""
    pairs = []
    for key in _KEYS:
        waiting = defaultdict[Hashable, list[SourceTest]](list)
        left = []
        for test in new:
            waiting[key(test)].append(test)
        for test in old:
            if (successor := next(_successors(test, waiting[key(test)]), None)) is None:
                left.append(test)
            else:
                waiting[key(test)].remove(successor)
                pairs.append(Versions(test, successor))
        old = left
        new = [test for tests in waiting.values() for test in tests]
    if len(old) * len(new) > MAX_COMPARED:
        return old, pairs
    deleted = []
    for test in old:
        scored = [(_similarity(test, other), other) for other in _successors(test, new)]
        score, successor = max(scored, key=lambda pair: pair[0], default=(0.0, None))
        if successor is None or score < MIN_SIMILARITY:
            deleted.append(test)
        else:
            new.remove(successor)
            pairs.append(Versions(test, successor))
    return deleted, pairs


def _successors(old: SourceTest, candidates: Sequence[SourceTest]) -> Iterator[SourceTest]:
    """Return the candidates that an old test may have become. If runners found it, they must find these."""
    return (new for new in candidates if is_collected(new.path) or not is_collected(old.path))


def _similarity(old: SourceTest, new: SourceTest) -> float:
    first, second = (
        [token for token in test.code if token[:1].isalnum() or token[:1] in '_"'][:_MAX_WORDS]
        for test in (old, new)
    )
    return SequenceMatcher(None, first, second, autojunk=False).ratio()
