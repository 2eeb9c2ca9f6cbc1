"""Computes a file without the changes of a dropped goal, by putting the later ones on the version before.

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
    """Return a file with all of its changes but some; None if one of the others conflicts then."""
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
