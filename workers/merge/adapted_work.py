"""Distinguishes an edit of others' lines from a file that an agent has written without knowing them.

A similar line proves nothing: `import a` may replace `import b` because two agents have each added one. So
every line of theirs that the edit removes needs a successor, with one of two proofs:

1. It differs only in names that the agent also replaces in older lines, as in a renamed function's caller.
2. Most of the new lines around it are kept, and the successor is closer to it than to any other line.

Nothing that they have removed may be back.
"""

import re
from collections import Counter
from collections.abc import Iterator, Sequence, Set
from functools import partial
from itertools import product
from typing import NamedTuple

from codeconvoy.workers.merge.gone_work import MAX_COMPARISONS, TextChange, Tokens
from codeconvoy.workers.merge.losses import hunks, is_like
from codeconvoy.workers.source_code.charset import as_utf_8

_TOKEN = re.compile(r"^\s+(?=\S)|\w+|\S")

Rename = tuple[str, str]


class _Hunk(NamedTuple):
    old: Sequence[Tokens]
    new: Sequence[Tokens]


def find_renamed_names(edited: TextChange, oldest: bytes) -> set[Rename]:
    """Return the names that an edit replaces in lines which the file's `oldest` version had already."""
    known = set(_split(oldest))
    renames: set[Rename] = set()
    for hunk in _diff(edited):
        if len(hunk.old) * len(hunk.new) <= MAX_COMPARISONS:
            for old, new in product(known.intersection(hunk.old), hunk.new):
                if len(replaced := _replaced_tokens(old, new)) == 1:
                    renames |= replaced
    return {rename for rename in renames if all(map(str.isidentifier, rename))}


def is_adapted(change: TextChange, edited: TextChange, renames: Set[Rename]) -> bool:
    """Return whether an agent has evidently made its edit from the lines of a change of others."""
    theirs = list(_diff(change))
    mine = list(_diff(edited))
    removed = Counter(line for hunk in mine for line in hunk.old)
    added = [line for hunk in mine for line in hunk.new]
    written = set(_split(edited.after))
    older = set(_split(change.before))
    if len(added) * (len(older) + sum(len(hunk.new) for hunk in theirs)) > MAX_COMPARISONS:
        return False
    has_proof = False
    for hunk in theirs:
        telling = {line for line in hunk.new if line not in older and len(_words(line)) > 1}
        kept = telling & written
        for line in (Counter(hunk.new) & removed).elements():
            successor = min(added, key=partial(_distance, line), default=())
            replaced = _replaced_tokens(line, successor)
            if replaced and replaced <= renames:
                rivals = set(hunk.old)
            elif 2 * len(kept) > len(telling) and is_like(_words(line), _words(successor)):
                rivals = (older | kept) - {line}
            else:
                return False
            if any(_distance(rival, successor) <= _distance(line, successor) for rival in rivals):
                return False
            added.remove(successor)
            removed[line] -= 1
            has_proof = True
    deleted = (_words(line) for hunk in theirs for line in hunk.old)
    return has_proof and not any(is_like(old, new) for old, new in product(deleted, map(_words, added)))


def _diff(change: TextChange) -> Iterator[_Hunk]:
    old = _split(change.before)
    new = _split(change.after)
    for hunk in hunks(as_utf_8(change.before), as_utf_8(change.after), 0):
        yield _Hunk([old[n] for n in hunk.old if old[n]], [new[n] for n in hunk.new if new[n]])


def _split(content: bytes) -> list[Tokens]:
    return [tuple(_TOKEN.findall(row)) for row in as_utf_8(content).decode(errors="replace").split("\n")]


def _words(line: Tokens) -> Tokens:
    return tuple(token for token in line if token.isalnum() or token.isidentifier())


def _replaced_tokens(old: Tokens, new: Tokens) -> set[Rename]:
    if len(old) != len(new):
        return set()
    return {(before, after) for before, after in zip(old, new, strict=True) if before != after}


def _distance(left: Tokens, right: Tokens) -> int:
    return len(left) + len(right) - 2 * (Counter(left) & Counter(right)).total()
