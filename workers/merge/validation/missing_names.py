"""Finds names that one side has removed from a program, and that only the other one uses.

git merges both cleanly, such as an import that is dropped and a new call of what it imports. The result does
not compile.
"""

import re

from codeconvoy.workers.merge.languages import load_syntax
from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.validation.code_names import read_names, read_uses
from codeconvoy.workers.merge.validation.duplicate_names import MAX_BYTES

_OUTERMOST = re.compile(r"(?:(?:type|use|macro|namespace) )?([\w$]+)(?:#.*)?")
"""Matches the label of a top-level name."""
_WORD = re.compile(r"[\w$]+")


def missing_names(language: str, merged: bytes, sides: Sides) -> tuple[str, ...]:
    """Return the names that the merged file uses, and that one side has removed with all their uses."""
    if len(merged) > MAX_BYTES or load_syntax(language).file_names == frozenset():
        return ()
    base, ours, theirs = (side or b"" for side in sides)
    removed_names = outermost_names(language, base) - outermost_names(language, merged)
    if not removed_names or not (removed_names := removed_names & read_uses(language, merged)):
        return ()
    labels = {name.label for name in read_names(language, merged)}
    removed_names -= {
        word for label in labels if not label.startswith("export ") for word in _WORD.findall(label)
    }
    return tuple(
        sorted(
            name
            for removed, kept in ((ours, theirs), (theirs, ours))
            for name in removed_names & (outermost_names(language, kept) - read_uses(language, removed))
        )
    )


def outermost_names(language: str, content: bytes) -> set[str]:
    """Return a file's top-level names that no other file can provide, such as its imports in Go.

    In languages such as Python, these are all top-level names. `Syntax.file_names` selects them.
    """
    names = read_names(language, content, load_syntax(language).file_names, is_deep=False)
    return {match[1] for name in names if (match := _OUTERMOST.fullmatch(name.label))}
