"""Distinguishes a finder that stops early after a change from one that has no problems left to list.

One fix of a common cause removes problems from files that it does not touch. So does a syntax error that
stops the tool, if a filter drops its message.
"""

from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Iterable

from codeconvoy.schemas.errors import UnreadableFinder
from codeconvoy.workers.campaigns.census import Census
from codeconvoy.workers.campaigns.shell import has_pipe
from codeconvoy.workers.merge.duplicate_names import format_of
from codeconvoy.workers.merge.structural.languages import SYNTAXES
from codeconvoy.workers.merge.structural.syntax import parse
from codeconvoy.workers.snapshots.snapshots import SnapshotTree
from codeconvoy.workers.source_code.python_tree import NOT_PYTHON, python_tree

Count = Callable[[SnapshotTree], Awaitable[Census | UnreadableFinder]]

_SYNTAX_ERROR = b"\n)(}{\n"


def needs_proof(before: Census, after: Census, changed: Collection[str]) -> bool:
    """Return whether problems may be gone only because the finder does not show a new syntax error."""
    gone = _identities(before) - _identities(after)
    reaches_others = any(path not in changed for path, _ in gone)
    return bool(gone) and (reaches_others or not after.problems or has_pipe(after.command))


def has_parser(path: str) -> bool:
    return format_of(path) in SYNTAXES


def broken_files(old: SnapshotTree, new: SnapshotTree, paths: Iterable[str]) -> list[str]:
    """Return the files that seem to have a new syntax error. This blocks."""

    def was_sound(path: str) -> bool:
        # A new file of data may be a template or a fixture.
        if path in old.files:
            return _parses(old, path)
        return not SYNTAXES[format_of(path)].is_data

    return [
        path for path in sorted(paths) if path in new.files and not _parses(new, path) and was_sound(path)
    ]


async def hides_syntax_errors(count: Count, tree: SnapshotTree, census: Census, path: str) -> bool:
    """Return whether a finder, such as a script with a filter, does not react to a syntax error in a file.

    If the finder does react, its result counts: our parsers don't know every version of a language.
    """
    probed = await count(tree.with_file(path, tree.contents.read(tree.files[path].blob) + _SYNTAX_ERROR))
    return isinstance(probed, Census) and _identities(probed) == _identities(census)


def _parses(tree: SnapshotTree, path: str) -> bool:
    content = tree.contents.read(tree.files[path].blob)
    if (language := format_of(path)) != "python":
        return parse(SYNTAXES[language], content) is not None
    try:
        python_tree(content)
    except NOT_PYTHON:
        return False
    return True


def _identities(census: Census) -> Counter[tuple[str, str]]:
    return Counter(listed.problem.identity for listed in census.problems)
