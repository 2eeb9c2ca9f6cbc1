"""Finds the functions of a merge that both sides have changed. Pure.

A function is shared if its merged version is new to both sides. So nothing has to be followed from the base:
a function that one side has only moved is known to the other, and if an edit has followed the code of a
split, the new helper is known to neither.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cached_property, partial
from typing import NamedTuple

from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.workers.meetings.comparison import Code, VersionIndex, is_docstring, read_code
from codeconvoy.workers.merge.edits.renames import count_names, has_mostly_gone
from codeconvoy.workers.merge.languages import detect_language, is_data, load_syntax
from codeconvoy.workers.merge.languages.functions import Function, list_functions
from codeconvoy.workers.merge.lines.markers import blank_other_side, list_marked_lines
from codeconvoy.workers.merge.object_store import Tree
from codeconvoy.workers.merge.structural.files import MAX_BYTES
from codeconvoy.workers.merge.three_way import TEXT_MODES, MergedFile
from codeconvoy.workers.weakening.source_tests import belongs_to_tests

NAMED_FUNCTIONS = 5
MAX_DOCSTRING_LINES = 15
"""A longer docstring is a manual, and is left out of the lines to read."""


class SharedFunction(NamedTuple):
    """A function that both sides of a merge have changed, or a definition that a rule has merged."""

    path: str
    name: str
    title: str
    """See `Function.title`."""
    lines: tuple[range, ...]
    """The functions to read in the merged file, numbered from 0."""
    is_by_rule: bool = False
    """A rule that needs a check has merged its file. Its author confirms that, whoever the other side is."""


def name_functions(shared: Sequence[SharedFunction]) -> str:
    """Name the first functions, such as `price in shop.py`."""
    return first_names([f"{function.title} in {function.path}" for function in shared], NAMED_FUNCTIONS)


def is_project_code(path: str) -> bool:
    """Return whether a file is searched for shared functions: code in a known language, and not a test."""
    language = detect_language(path)
    return bool(language) and not (is_data(language) or belongs_to_tests(path))


class SourceFiles:
    """One version of the files that a merge concerns: the base's or one side's. They are parsed on demand."""

    def __init__(self, files: Mapping[str, bytes]) -> None:
        self._files = {path: text for path, text in files.items() if len(text) <= MAX_BYTES}
        self._functions: dict[str, Sequence[Function]] = {}
        self._versions: dict[object, VersionIndex] = {}

    @classmethod
    def read(cls, tree: Tree, read: Callable[[str], bytes]) -> SourceFiles:
        """Return the source files of a tree. The argument `read` returns the content of a blob by its id."""
        sources = (path for path, entry in tree.items() if entry.mode in TEXT_MODES and detect_language(path))
        return cls({path: read(tree[path].blob) for path in sources})

    @cached_property
    def names(self) -> Counter[bytes]:
        return count_names(self._files.values())

    def find(self, name: str) -> Iterator[tuple[str, Function]]:
        """Yield each function called `name` with its file's path. An empty name finds the anonymous ones."""
        for path, text in self._files.items():
            if is_project_code(path) and name.encode() in text:
                yield from ((path, one) for one in self._list_functions(path) if one.name == name)

    def has(self, name: str) -> bool:
        return bool(name) and any(self.find(name))

    def knows(self, path: str, function: Function, before: SourceFiles, after: SourceFiles) -> bool:
        """Return whether these files have the same version of `function`.

        The differences that `comparison` lists, such as comments, don't count. `before` and `after` are the
        files around the change, and show which names it has renamed.
        """
        if (function.node.text or b"") in self._files.get(path, b"") and not _has_decorators(function):
            return True

        def is_rename(old: bytes, new: bytes) -> bool:
            if not _may_be_renamed(before, after, old):
                return False
            return not before.names[new] or has_mostly_gone(old, before.names, after.names)

        versions = self._read_versions(path, function.name, before, after)
        try:
            return versions.has(read_code(load_syntax(detect_language(path)), function.node), is_rename)
        except RecursionError:  # hundreds of levels, as in generated code
            return False

    def _read_versions(self, path: str, name: str, before: SourceFiles, after: SourceFiles) -> VersionIndex:
        """Return the functions of a name. If there is none, return all of the file, in case of a rename."""
        language = detect_language(path)
        key = (language, name, before, after)
        if key not in self._versions:
            functions = [one for at, one in self.find(name) if detect_language(at) == language]
            if not functions:
                key = (path, "", before, after)
                functions = [*self._list_functions(path)]
            if key not in self._versions:
                codes = _read_codes(language, functions)
                self._versions[key] = VersionIndex(codes, partial(_may_be_renamed, before, after))
        return self._versions[key]

    def _list_functions(self, path: str) -> Sequence[Function]:
        if path not in self._functions:
            self._functions[path] = list_functions(path, self._files.get(path, b""))
        return self._functions[path]


def _read_codes(language: str, functions: Sequence[Function]) -> Iterator[Code]:
    for function in functions:
        with suppress(RecursionError):
            yield read_code(load_syntax(language), function.node)


def _may_be_renamed(before: SourceFiles, after: SourceFiles, name: bytes) -> bool:
    """A name that is replaced only once is a fix, as when `log` becomes `warn`."""
    return before.names[name] - after.names[name] > 1


def find_shared_functions(
    merged: Sequence[MergedFile], base: SourceFiles, ours: SourceFiles, theirs: SourceFiles
) -> list[SharedFunction]:
    """Return the functions of a merge that both sides have changed.

    `merged` has the files that differ from those of both sides. They may have conflict markers.
    """

    def is_known(path: str, function: Function) -> bool:
        return ours.knows(path, function, base, theirs) or theirs.knows(path, function, base, ours)

    shared = []
    for file in merged:
        if not (_is_examined(file) or file.to_confirm):
            continue
        functions = list_functions(file.path, blank_other_side(file.content))
        marked = list_marked_lines(file.content)
        # Both sides may just have added their own functions at one place.
        old = [one for one in functions if one.lines.start not in marked or ours.has(one.name)]
        conflicting = _find_innermost(old, marked)
        found = [
            function
            for function in functions
            if _is_examined(file) and "tests" not in function.owners  # Rust keeps tests beside the code
            if function in conflicting or not is_known(file.path, function)
        ]
        is_by_rule = bool(file.to_confirm)
        for name in file.to_confirm:
            inside = [one for one in functions if _is_inside(one, name)]
            if not (to_read := [one for one in inside if one in found or _is_merged(one, name, file)]):
                shared.append(SharedFunction(file.path, name, name, (), is_by_rule))
            found += (one for one in to_read if one not in found)
        spans: dict[tuple[str, str], list[range]] = {}
        for one in found:
            spans.setdefault((one.name, one.title), []).extend(_list_code(one))
        shared += (
            SharedFunction(file.path, *names, tuple(lines), is_by_rule) for names, lines in spans.items()
        )
    return shared


def _is_inside(function: Function, definition: str) -> bool:
    """Return whether a function is, or is part of, a definition. One without a name has its first line."""
    return any(f"{definition} ".startswith(f"{name} ") for name in (function.title, *function.owners[:1]))


def _list_code(function: Function) -> tuple[range, ...]:
    """Return the lines of a function without a long docstring, which can be most of it."""
    body = function.node.child_by_field_name("body")
    first = body.named_child(0) if body and body.named_child_count else None
    if first is None or not is_docstring(first):
        return (function.lines,)
    start, end = first.start_point.row, first.end_point.row + 1
    if end - start <= MAX_DOCSTRING_LINES:
        return (function.lines,)
    return range(function.lines.start, start), range(end, function.lines.stop)


def _is_examined(file: MergedFile) -> bool:
    return is_project_code(file.path) and len(file.content) <= MAX_BYTES


def has_changed(name: str, before: SourceFiles, after: SourceFiles) -> bool:
    """Return whether the change from `before` to `after` adds or edits a function called `name`.

    Differences that `comparison` ignores, such as comments, don't count.
    """
    return not all(before.knows(path, function, before, after) for path, function in after.find(name))


def may_share_functions(file: MergedFile) -> bool:
    """Return whether a merged file may have a function that both sides have changed.

    This looks at that file alone. Only then do the other changed files have to be read.
    """
    functions = list_functions(file.path, file.content) if _is_examined(file) else ()
    return bool(file.to_confirm) or any(_is_merged(function, "", file) for function in functions)


def _is_merged(function: Function, name: str, file: MergedFile) -> bool:
    """Return whether a function's text is that of neither side, or is a changed overload of `name`."""
    lines = file.content.split(b"\n")[function.lines.start : function.lines.stop]
    lacking = [b"\n".join(lines) not in (side or b"") for side in (file.sides.ours, file.sides.theirs)]
    return any(lacking) if name and function.title == name else all(lacking)


def _find_innermost(functions: Sequence[Function], lines: set[int]) -> list[Function]:
    """Return the innermost function around each of some lines."""
    # A function is listed after those around it.
    by_line = {line: function for function in functions for line in lines.intersection(function.lines)}
    return [*by_line.values()]


def _has_decorators(function: Function) -> bool:
    return function.lines.start < function.node.start_point.row
