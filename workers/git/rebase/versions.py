"""Computes a file without a dropped goal's changes, by replaying the later changes on the version before.

Unlike a revert, that keeps what the later changes share with the goal, such as a changelog's heading.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from itertools import groupby

from codeconvoy.schemas.events import Entry
from codeconvoy.workers.git.rebase.operation import MergeTerms, NetChange, put_on_base
from codeconvoy.workers.merge.object_store import Tree
from codeconvoy.workers.runtime.projection.protocol import SeenFile


@dataclass(frozen=True, slots=True)
class Version:
    """A version of a file. If it has no entry, the file does not exist."""

    entry: Entry | None
    content: bytes | None = None


def replay_without(
    versions: Sequence[SeenFile], left_out: Collection[int], terms: MergeTerms
) -> Version | None:
    """Replay a file's `versions` without the changes numbered in `left_out`, and return the result.

    Return None if one of the remaining changes conflicts then.
    """
    path = versions[-1].path
    contents = {one.entry.blob: one.content for one in versions if one.entry and one.content is not None}
    before: Tree = {}
    result: Tree = {}
    for is_left_out, consecutive in groupby(versions, lambda version: version.change in left_out):
        *_, last = consecutive
        change = NetChange(before, {path: last.entry} if last.entry else {})
        before = change.after
        if is_left_out:
            continue
        if result == change.before:
            result = change.after
            continue
        tree = put_on_base(change, result, contents.__getitem__, terms).tree
        if tree.clashes:
            return None
        result = tree.files
        contents |= {result[file.path].blob: file.content for file in tree.merged}
    entry = result.get(path)
    return Version(entry, contents.get(entry.blob) if entry else None)
