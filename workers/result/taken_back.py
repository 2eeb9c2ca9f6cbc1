"""Finds the files in which a goal's follow-ups have taken back all of its edits.

Suppose that a goal adds a line, and its follow-up removes that line again. Both changes stay on the result
branch, but together they leave nothing to apply, even if another goal has edited the file in between.
"""

import threading
from collections import Counter
from collections.abc import Sequence

import pygit2
from cachetools import LRUCache, cached

from codeconvoy.schemas.events import Entry
from codeconvoy.workers.git.contents import read_blob
from codeconvoy.workers.result.ledger import ResultLedger
from codeconvoy.workers.result.resets import taken_out
from codeconvoy.workers.runtime.projection.protocol import Change, SeenFile
lazy from codeconvoy.workers.result.file_versions import sides_of


def find_taken_back(ledger: ResultLedger, own: Sequence[Change], repo: pygit2.Repository | None) -> set[str]:
    """Return the files in which the kept changes of one goal cancel each other out.

    If other work lies between these changes, the answer needs the file's contents from `repo`.
    """
    last_out = taken_out(ledger.changes)  # the changes before a reset live on in their copies
    kept = {change.number: ledger.kept_paths(change) for change in own if change.number > last_out}
    counts = Counter(path for paths in kept.values() for path in paths)
    taken_back = set()
    for path in (path for path, count in counts.items() if count > 1):
        numbers = frozenset(number for number, paths in kept.items() if path in paths)
        span = ledger.changes[min(numbers) - 1 : max(numbers)]
        edits = [(change.number, file) for change in span for file in change.files if file.path == path]
        entries = ((0, edits[0][1].before), *((number, file.after) for number, file in edits))
        if len(edits) == len(numbers):
            is_unchanged = entries[0][1] == entries[-1][1]
        else:
            is_readable = repo is not None and all(entry.blob in repo for _, entry in entries if entry)
            is_unchanged = is_readable and _cancel_out(repo, path, entries, numbers)
        if is_unchanged:
            taken_back.add(path)
    return taken_back


def leaves_nothing(ledger: ResultLedger, own: Sequence[Change], taken_back: set[str]) -> bool:
    """Return whether a goal has nothing to apply, since its `own` changes cancel out in all their files.

    `taken_back` is the result of `find_taken_back`.
    """
    return bool(taken_back) and all(ledger.kept_paths(change) <= taken_back for change in own)


@cached(LRUCache(1024), key=lambda repo, *versions: (repo.path, *versions), lock=threading.Lock())
def _cancel_out(
    repo: pygit2.Repository, path: str, entries: tuple[tuple[int, Entry | None], ...], own: frozenset[int]
) -> bool:
    """Return whether the `own` changes leave no diff, given the file's entry after each change."""
    versions = [
        SeenFile(path, entry=entry, change=number, content=read_blob(repo, entry.blob) if entry else None)
        for number, entry in entries
    ]
    sides = sides_of(versions, set(own), set())
    return sides.before.entry == sides.after.entry and not sides.is_mixed
