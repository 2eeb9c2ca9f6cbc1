"""Keeps git's filters and merge drivers from starting in a working tree that has files written by agents.

A filter or merge driver may load any file of the tree in which it starts. So wherever git works, they start
in a folder without such files. Their commands are wrapped, and never interpreted.
"""

import re
import shlex
from collections.abc import Mapping
from pathlib import Path

NO_FETCH = {"GIT_ALLOW_PROTOCOL": "none"}
"""Variables that keep a partial clone from starting ssh or a credential helper."""
FILTER_COMMAND = re.compile(r"(filter\..*)\.(clean|smudge|process)")
MERGE_DRIVER = re.compile(r"merge\..*\.driver")
_PROMISOR = re.compile(r"remote\..*\.promisor|extensions\.partialclone")
_DRIVER_SCRIPT = """\
from=$PWD; {enter}
trap : TERM
kept="$from"/%A.kept
if [ -f ./%P ]; then cp -p ./%P "$kept" || exit 129; fi
if [ -e ./%P ] || [ -L ./%P ]; then existed=true; else existed=false; fi
cp "$from"/%O "$from"/%A "$from"/%B . && (
{command}
); status=$?
cp %A "$from" || status=129
if [ -f "$kept" ]; then cmp -s "$kept" ./%P || cp -p "$kept" ./%P || status=129; fi
$existed || rm -f ./%P
rm -f %O %A %B "$kept"
exit $status"""
"""A driver expects git's three temporary files where it starts. One for lock files also rewrites the file
itself, which is put back even after an interrupt, since the merge is only a trial."""


def started_in(
    folder: Path, settings: Mapping[str, str], *, is_git_directory: bool = False
) -> dict[str, str]:
    """Return overrides of git's `settings` that make each filter and merge driver `cd` to `folder` first.

    With `is_git_directory`, `folder` is the repository's git directory, and GIT_DIR is set to it.
    """
    enter = (
        f"cd {shlex.quote(str(folder.absolute()))} || exit 129; unset GIT_DIR GIT_WORK_TREE GIT_INDEX_FILE"
    )
    if is_git_directory:
        enter += '; export GIT_DIR="$PWD"'
    escaped = enter.replace("%", "%%")
    wrapped = {}
    for key, command in settings.items():
        if not command:
            continue
        if match := FILTER_COMMAND.fullmatch(key):
            prefix = enter if match[2] == "process" else escaped  # that command has no placeholders
            wrapped[key] = f"{prefix}; {command}"
        elif MERGE_DRIVER.fullmatch(key):
            wrapped[key] = _DRIVER_SCRIPT.format(enter=escaped, command=command)
    return wrapped


def is_partial_clone(settings: Mapping[str, str]) -> bool:
    return any(map(_PROMISOR.fullmatch, settings))


def fetching_diff(old: str, new: str) -> tuple[str, ...]:
    """Return a git command that makes a partial clone fetch the files in which two commits differ."""
    return ("diff-tree", "-r", "--shortstat", old, new, "--")
