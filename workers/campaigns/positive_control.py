"""Tests that files are really fixed, by planting problems in them and checking that the finder lists those.

This is done after a change with which some files have lost all their problems.

A script may drop the message with which its tool stops or skips a file. Nothing in its output shows that, so
the finder runs on throwaway trees, until it reacts to one of these:

1. The old text of those files is appended to their new text. After a usual fix, that is the only run.
2. Only a line with a problem is appended, since some languages forbid a second declaration.
3. A syntax error is appended. A finder that reacts to it has not stopped at another one.
4. The old files are put beside the new ones, where a new import or header does not cure them.

Nothing of the change is taken back, since that could remove the cause of the stop. A fix of a common cause
also cures the planted problems. So a finder that never reacts is suspected only if, in the old tree, it lists
planted problems and a syntax error hides problems. That is a reason to ask the agent and to warn the user,
but is no proof of a fault. Each language gets its own control, since a script may run one tool for each.
"""

import asyncio
import posixpath
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from codeconvoy.schemas.errors import UnreadableFinder
from codeconvoy.workers.campaigns.census import Census, Counted
from codeconvoy.workers.campaigns.early_stops import (
    SYNTAX_ERROR,
    Count,
    CountedTree,
    has_parser,
    with_appended,
)
from codeconvoy.workers.merge.languages import detect_language
from codeconvoy.workers.merge.languages.documents import MARKDOWN
from codeconvoy.workers.snapshots.snapshots import SnapshotTree

MAX_PLANTED = 100
"""The most files in which problems are planted."""

_FAILING_TEST = b"def test_that_always_fails():\n    assert False\n"
"""Planted instead of the old text of a test, which passes once the code under test is repaired."""


class _Samples(NamedTuple):
    """Code in which the finder has listed problems, by path."""

    files: Mapping[str, bytes]
    lines: Mapping[str, bytes]
    """One listed line that the change has edited or removed. Without one, the fix may cure the whole file."""


def files_to_confirm(before: Census, after: Census, changed: Collection[str]) -> list[str]:
    """Return the files that have lost all their problems, if the finder may merely have skipped them.

    The `changed` files come first.
    """
    # Only a script can hide that its tool skips one file: `early_stops` sees what a direct pipe drops.
    if not (before.may_be_chain or _may_have_stopped(before.problems, after.problems, changed)):
        return []
    cleared = _paths(filter(_can_be_planted, before.problems)) - _paths(after.problems) - {""}
    return sorted(cleared, key=lambda path: (path not in changed, path))[:MAX_PLANTED]


async def find_unseen_file(
    count: Count, old: CountedTree, new: CountedTree, paths: Collection[str], changed: Collection[str]
) -> str | None:
    """Plant problems in the files at `paths`, and return a file in which the finder no longer lists them.

    Return None if there is no such file. `paths` come from `files_to_confirm`.
    """
    for language in dict.fromkeys(map(_language, paths)):
        own = [path for path in paths if _language(path) == language]
        with suppress(UnreadableFinder):  # the finder does not hide this tool's failures
            if unseen := await _find_unseen(count, old, new, own, changed):
                return unseen
    return None


async def _find_unseen(
    count: Count, old: CountedTree, new: CountedTree, paths: Sequence[str], changed: Collection[str]
) -> str | None:
    async def listed(base: CountedTree, texts: Mapping[str, bytes], among: Collection[str]) -> set[str]:
        census = await _plant(count, base, {path: text for path, text in texts.items() if path in among})
        return {one.problem.path for one in census.beyond(base.census)}.intersection(among)

    samples = await asyncio.to_thread(_read_samples, old, new, paths)
    before = _in_language(old.census, _language(paths[0]))
    after = _in_language(new.census, _language(paths[0]))
    may_have_stopped = _may_have_stopped(before, after, changed)
    unseen = set(paths if may_have_stopped else samples.lines)
    for texts in samples:
        if seen := await listed(new, texts, unseen):
            may_have_stopped = False
            unseen = unseen.intersection(samples.lines) - seen
    probed = await _plant(count, new, dict.fromkeys(unseen, SYNTAX_ERROR))
    if not unseen or _shows_error(old.census, new.census, probed):
        return None
    if may_have_stopped and (probed.counts, probed.accepted) == (new.census.counts, new.census.accepted):
        copies = {_beside(path): text for path, text in samples.files.items()}
        if not await listed(new, copies, copies) and await _can_stop_silently(count, old, paths, changed):
            # In some languages, such as Go, no sample compiles. Then missing them means nothing.
            for texts in (*samples, copies):
                if await listed(old, texts, texts):
                    return paths[0]
    # The tool runs, but may skip a file. Only a sample that it lists without the change can show that.
    for texts in samples:
        if skipped := await listed(old, texts, unseen.intersection(samples.lines)):
            return min(skipped)
    return None


async def _can_stop_silently(
    count: Count, old: CountedTree, paths: Collection[str], changed: Collection[str]
) -> bool:
    """Return whether a syntax error hides problems, in their own files or in those that the change edits."""
    # These get a run of their own, since a broken manifest among them makes `prepare` fail.
    edited = sorted(path for path in changed if path in old.tree.files and path not in paths)[:MAX_PLANTED]
    for broken in filter(None, (paths, edited)):
        census = await count(await asyncio.to_thread(_with_leading_errors, old.tree, broken))
        if isinstance(census, Census) and any(old.census.beyond(census)):
            return True
    return False


def _with_leading_errors(tree: SnapshotTree, paths: Collection[str]) -> SnapshotTree:
    """Put a syntax error before each file's text, because a tool may list all problems up to it."""
    for path in paths:
        tree = tree.with_file(path, SYNTAX_ERROR + tree.contents.read(tree.files[path].blob))
    return tree


async def _plant(count: Count, base: CountedTree, texts: Mapping[str, bytes]) -> Census:
    if not texts:
        return base.census
    census = await count(await asyncio.to_thread(with_appended, base.tree, texts))
    if isinstance(census, UnreadableFinder):
        raise census
    return census


def _can_be_planted(listed: Counted) -> bool:
    if listed.problem.is_test:
        return _language(listed.problem.path) == "python"
    # Appended text can't bring back a problem of a whole file, such as its mode or a line that it lacks.
    return bool(listed.problem.line)


def _language(path: str) -> str:
    """Return a name that is the same for files which one tool usually reads together."""
    if has_parser(path):
        return detect_language(path).replace("tsx", "typescript")
    return "markdown" if path.lower().endswith(MARKDOWN) else ""


def _in_language(census: Census, language: str) -> list[Counted]:
    paths = {path for path in _paths(census.problems) if _language(path) == language}
    return [listed for listed in census.problems if listed.problem.path in paths]


def _paths(problems: Iterable[Counted]) -> set[str]:
    return {listed.problem.path for listed in problems}


def _may_have_stopped(
    before: Iterable[Counted], after: Collection[Counted], changed: Collection[str]
) -> bool:
    # A failing test is usually repaired in another file.
    diagnosed = _paths(listed for listed in before if not listed.problem.is_test)
    return not after or bool(diagnosed.difference(_paths(after), changed))


def _shows_error(before: Census, after: Census, probed: Census) -> bool:
    """Return whether the finder, or a tool before its filter, reports a deliberate syntax error."""
    if any(probed.beyond(after)):
        return True
    # A tool that has stopped at one dropped error may still print a second one.
    has_new_message = any(messages - before.dropped_in(path) for path, messages in after.dropped.items())
    return probed.dropped != after.dropped and not has_new_message


def _read_samples(old: CountedTree, new: CountedTree, paths: Collection[str]) -> _Samples:
    tests = _paths(listed for listed in old.census.problems if listed.problem.is_test).intersection(paths)
    files = {path: old.tree.contents.read(old.tree.files[path].blob) for path in paths if path not in tests}
    lines = dict[str, bytes]()
    for path, content in files.items():
        if path not in new.tree.files or new.tree.files[path] == old.tree.files[path]:
            continue
        kept = set(map(bytes.strip, new.tree.contents.read(new.tree.files[path].blob).split(b"\n")))
        numbers = {listed.problem.line for listed in old.census.problems if listed.problem.path == path}
        faulty = (line.strip() for at, line in enumerate(content.split(b"\n"), 1) if at in numbers)
        if edited := next((line for line in faulty if line not in kept), None):
            lines[path] = edited + b"\n"
    return _Samples(files | dict.fromkeys(tests, _FAILING_TEST), lines)


def _beside(path: str) -> str:
    """Return a new path with the same start and the same endings, by which tools select their files."""
    folder, name = posixpath.split(path)
    return posixpath.join(folder, f"{name.partition('.')[0]}_{name}")
