"""Distinguishes a finder that stops early after a change from one that has no problems left to list.

One fix of a common cause removes problems from files that it does not touch. So does a syntax error that
stops the tool, if a filter drops its message. A linter skips such a file, which then looks fixed.

A changed file is suspect if our parser rejects it, or if the filter drops new messages about it. The finder
then runs with a deliberate syntax error at the end of that file:

1. In the new version. If the finder reports the error, it would have reported any other one.
2. In the old version, as a control. That shows whether such an error hides problems, and its wording.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from typing import NamedTuple

from codeconvoy.schemas.errors import UnreadableFinder
from codeconvoy.workers.campaigns.census import Census
from codeconvoy.workers.campaigns.dropped_problems import syntax_words, unparsed_files
from codeconvoy.workers.campaigns.shell import has_pipe
from codeconvoy.workers.merge.languages import detect_language, is_data, load_syntax
from codeconvoy.workers.merge.languages.parsing import parse
from codeconvoy.workers.snapshots.snapshots import SnapshotTree
from codeconvoy.workers.source_code.python_tree import NOT_PYTHON, python_tree

type Count = Callable[[SnapshotTree], Awaitable[Census | UnreadableFinder]]

SYNTAX_ERROR = b")(}{\n"


class CountedTree(NamedTuple):
    """A tree, and the problems that the finder lists in it."""

    tree: SnapshotTree
    census: Census


def files_to_examine(before: Census, after: Census, changed: Collection[str]) -> list[str]:
    """Return the changed files to test for a syntax error that may have stopped the finder early.

    These are files that our parser can read, or about which the finder's filter drops suspect messages. There
    are none if no problem has disappeared between `before` and `after`.
    """
    if not any(before.beyond(after)):
        return []
    return sorted(path for path in changed if has_parser(path) or _has_suspect_message(before, after, path))


async def find_hidden_error(
    count: Count, old: CountedTree, new: CountedTree, paths: Collection[str], changed: Collection[str]
) -> str | None:
    """Return the first of `files_to_examine` that has a new syntax error which the finder does not report."""
    rejected = await asyncio.to_thread(broken_files, old.tree, new.tree, filter(has_parser, paths))
    for path in paths:
        is_suspect = path in new.tree.files and _has_suspect_message(old.census, new.census, path)
        if not (is_suspect or path in rejected) or _has_moved_with_error(old, new, path):
            continue
        probed = await count(with_appended(new.tree, {path: SYNTAX_ERROR}))
        if isinstance(probed, UnreadableFinder) or _has_parsed(new.census, probed, path):
            continue
        if path in rejected and needs_proof(old.census, new.census, changed):
            return path
        control = await count(with_appended(old.tree, {path: SYNTAX_ERROR}))
        if isinstance(control, UnreadableFinder) or not any(old.census.beyond(control)):
            continue
        if path in rejected or _resembles_control(old.census, new.census, probed, control, path):
            return path
    return None


def needs_proof(before: Census, after: Census, changed: Collection[str]) -> bool:
    """Return whether a file that our parser rejects is taken to hide problems, without a control run.

    It is if problems have disappeared from unchanged files, if none is left, or if the finder has a pipe.
    """
    reaches_others = any(listed.problem.path not in changed for listed in before.beyond(after))
    return reaches_others or not after.problems or has_pipe(after.command)


def has_parser(path: str) -> bool:
    language = detect_language(path)
    return bool(language) and not load_syntax(language).is_approximate


def broken_files(old: SnapshotTree, new: SnapshotTree, paths: Iterable[str]) -> list[str]:
    """Return those of `paths` that our parser rejects in the `new` tree, but did not reject in the `old` one.

    This is a blocking call, so run it on a thread.
    """

    def was_sound(path: str) -> bool:
        # A new file of data may be a template or a fixture.
        if path in old.files:
            return _parses(old, path)
        return not is_data(detect_language(path))

    return [
        path for path in sorted(paths) if path in new.files and not _parses(new, path) and was_sound(path)
    ]


def _has_moved_with_error(old: CountedTree, new: CountedTree, path: str) -> bool:
    """Return whether a file is only the new name of one that the tool could not parse before."""
    gone = (one for one in unparsed_files(old.census.dropped) if one not in new.tree.files)
    return path not in old.tree.files and new.tree.files[path] in map(old.tree.files.get, gone)


def _has_suspect_message(before: Census, after: Census, path: str) -> bool:
    new = after.dropped_in(path) - before.dropped_in(path)
    # A tool that gives up on a file prints none of its earlier messages about it.
    replaces_all = bool(new) and new == after.dropped_in(path)
    return bool(syntax_words(new)) or (replaces_all and not has_parser(path))


def _has_parsed(after: Census, probed: Census, path: str) -> bool:
    """Return whether only the deliberate error has troubled the tool. Our parsers may lack newer syntax."""
    is_first_error = syntax_words(probed.dropped_in(path)) and not syntax_words(after.dropped_in(path))
    return bool(is_first_error) or probed.counts != after.counts


def _resembles_control(before: Census, after: Census, probed: Census, control: Census, path: str) -> bool:
    """Return whether the tool treats a changed file as it treats one with a syntax error."""
    errors = control.dropped_in(path) - before.dropped_in(path)
    new = after.dropped_in(path) - before.dropped_in(path)
    stops_before_end = bool(errors) and probed.dropped_in(path) == after.dropped_in(path)
    return stops_before_end or bool(syntax_words(errors) & syntax_words(new))


def with_appended(tree: SnapshotTree, texts: Mapping[str, bytes]) -> SnapshotTree:
    """Return a tree with further lines at the ends of some files. Absent files are created."""
    for path, text in texts.items():
        content = tree.contents.read(tree.files[path].blob) + b"\n" if path in tree.files else b""
        tree = tree.with_file(path, content + text)
    return tree


def _parses(tree: SnapshotTree, path: str) -> bool:
    content = tree.contents.read(tree.files[path].blob)
    if (language := detect_language(path)) != "python":
        return parse(load_syntax(language), content) is not None
    try:
        python_tree(content)
    except NOT_PYTHON:
        return False
    return True
