"""Finds names that a merge holds twice, since both sides added them: definitions, keys, headings.

git merges two additions at different places cleanly. The second definition of a name then wins in silence.
"""

from collections import Counter
from collections.abc import Callable, Hashable, Iterator
from functools import partial
from importlib import import_module
from typing import NamedTuple

from codeconvoy.workers.merge.languages import detect_language, is_data
from codeconvoy.workers.merge.languages.documents import is_markdown
from codeconvoy.workers.merge.sides import Sides

MAX_BYTES = 2 * 1024 * 1024
"""The largest file that is searched for names. Each of its four versions takes up to a second."""


class Name(NamedTuple):
    """A name that a file defines, such as a function, a key or a heading, with the scope that it is in."""

    scope: Hashable
    """Identifies the block, object or document in which the name should be unique."""
    label: str
    """The qualified name, such as `Box.size`, with what distinguishes legal duplicates, such as the
    parameters of an overload."""
    source: str = ""
    """The source of an import, in a language in which the same import may be repeated."""


type Read = Callable[[bytes], Iterator[Name]]
"""Finds the names in a file's content. Raises ValueError or RecursionError if it can't be read."""


def doubled_names(path: str, merged: bytes, sides: Sides) -> tuple[str, ...]:
    """Return the names that both sides added to one scope.

    A name does not count if the base already repeats it, or if one side alone repeats it as often.
    """
    read = _reader(path)
    if read is None or len(merged) > MAX_BYTES:
        return ()
    doubles = _doubles(read, merged)
    if not doubles:
        return ()
    before, left, right = (_doubles(read, content or b"") for content in sides)
    return tuple(
        label
        for label, count in doubles.items()
        if not before[label] and count > max(left[label], right[label])
    )


def names_in(path: str, content: bytes) -> frozenset[str]:
    """Return the qualified names that a file defines; none if its format is unknown, or it can't be read."""
    read = _reader(path)
    if read is None or len(content) > MAX_BYTES:
        return frozenset()
    return frozenset(name.label for name in _found(read, content))


def _doubles(read: Read, content: bytes) -> Counter[str]:
    counts: Counter[tuple[Hashable, str]] = Counter()
    for name, count in Counter(_found(read, content)).items():
        counts[name.scope, name.label] += 1 if name.source else count
    doubles: Counter[str] = Counter()
    for (_, label), count in counts.items():
        if count > 1:
            doubles[label] += count - 1
    return doubles


def _found(read: Read, content: bytes) -> list[Name]:
    try:
        return list(read(content))
    except ValueError, RecursionError:
        return []


def _reader(path: str) -> Read | None:
    """Return the reader for this kind of file. Its module and grammar are imported only now."""
    if language := detect_language(path):
        module = "data_names" if is_data(language) else "code_names"
    elif is_markdown(path):
        module = "markdown_names"
    else:
        return None
    return partial(import_module(f"codeconvoy.workers.merge.validation.{module}").read_names, language)
