"""Reads the messages of the commits that a program has made in its checkout.

They are found by the reflog, since the branch is rewritten whenever the checkout moves to a newer snapshot.
The program controls its `.git`, so neither git nor libgit2 is run on it.
"""

import re
import zlib
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from codeconvoy.workers.isolation.sandbox.directory import Directory

MAX_COMMITS = 100
MOVED_COMMITS = "Your commits on snapshot"
"""The title of the commit that replaces a program's commits when its checkout moves."""
_MAX_REFLOG_BYTES = 1024**2
_MAX_COMMIT_BYTES = 64 * 1024
_ENTRY = re.compile(r"([0-9a-f]{40}) ([0-9a-f]{40}) [^\t]*\t([^:]*): (.*)")
_REPLACES = re.compile(r"commit \(amend\)|rebase.*\((?:squash|fixup|reword)\)")
_ADDS = re.compile(r"commit|revert|cherry-pick|am|.*\((?:pick|edit|continue|cherry-pick)\)")


class _Commit(NamedTuple):
    id: str
    title: str


def own_commit_messages(checkout: Path) -> Sequence[str]:
    """Return the messages, the oldest first, without those of commits that were amended or reset."""
    with Directory(checkout) as directory:
        reflog = directory.read(".git/logs/HEAD", _MAX_REFLOG_BYTES) or b""
        return [_read_message(directory, commit) for commit in _replay(reflog.decode(errors="replace"))]


def _replay(reflog: str) -> Sequence[_Commit]:
    """Return the program's commits that HEAD holds after the last entry."""
    held: dict[str, tuple[_Commit, ...]] = {}
    branches: dict[str, tuple[_Commit, ...]] = {}
    commits: tuple[_Commit, ...] = ()
    for entry in filter(None, map(_ENTRY.match, reflog.split("\n"))):
        old, new, action, title = entry.groups()
        held[old] = commits  # a move of the checkout changes HEAD without an entry
        if action == "checkout":
            branches[title.removeprefix("moving from ").partition(" ")[0]] = commits
        if title.startswith(MOVED_COMMITS):  # amended without a new message
            continue
        if new in held:
            commits = held[new]
        elif _REPLACES.fullmatch(action):
            commits = (*commits[:-1], _Commit(new, title))
        elif _ADDS.fullmatch(action):
            commits = (*commits, _Commit(new, title))[:MAX_COMMITS]
        elif "merge" in action:
            merged = branches.get(action.removeprefix("merge "), ())
            commits = tuple(dict.fromkeys((*commits, *merged)))
        else:
            commits = ()
    return commits


def _read_message(directory: Directory, commit: _Commit) -> str:
    """Return a commit's message; only its title if the program has packed its objects."""
    packed = directory.read(f".git/objects/{commit.id[:2]}/{commit.id[2:]}", _MAX_COMMIT_BYTES) or b""
    try:
        content = zlib.decompressobj().decompress(packed, _MAX_COMMIT_BYTES)
    except zlib.error:
        return commit.title
    return content.partition(b"\n\n")[2].decode(errors="replace").strip() or commit.title
