"""Finds work that a checkout's files lack because a program has used stashes or branches.

Only the files are proposed. They lack the program's work if that is in a stash or on another branch.
"""

import asyncio
import io
import os
import re
from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

import pygit2

from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.proposals import LeftOut
from codeconvoy.workers.checkouts.checkout import Checkout
from codeconvoy.workers.checkouts.own_commits import CommitGraph
from codeconvoy.workers.checkouts.sandboxed_git import UnreadableCheckout
from codeconvoy.workers.git.trees import EMPTY_TREE
from codeconvoy.workers.merge.object_store import GIT_MODES, ObjectStore, object_store
from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.text_merge import merge_text
from codeconvoy.workers.snapshots.update import FileChange

_MAX_BYTES = 100_000_000
"""The limit on the contents of all stashes and branches together."""
_MIN_CHANGE_BYTES = 1_000
"""Each changed path counts as at least this much, which limits their number."""
_SHOW_CHANGES = r"""
read -r old new
git diff-tree -r -z --ignore-submodules=none "$old" "$new" --
printf '\0\0'
git diff-tree -r --ignore-submodules "$old" "$new" -- | cut -d ' ' -f 3,4 | tr ' ' '\n' | sort -u |
  git cat-file --batch
"""
_CHANGE = re.compile(rb":([0-7]{6}) ([0-7]{6}) ([0-9a-f]{40}) ([0-9a-f]{40}) \w\0([^\0]+)")
_BLOB = re.compile(rb"([0-9a-f]{40}) blob (\d{1,12})\n")
_MODES = {b"%06o" % number: mode for mode, number in GIT_MODES.items()}


class _Range(NamedTuple):
    """Two commits whose difference is work in a stash or on a branch."""

    place: str
    old: str
    new: str


async def find_side_work(checkout: Checkout, edits: Collection[FileChange]) -> Sequence[LeftOut]:
    """Return each edit of a stash or of another branch that the files lack, with its patch.

    Whatever git can't read in time is named without a patch.
    """
    deadline = asyncio.get_running_loop().time() + checkout.commits.timeout_seconds
    room = _MAX_BYTES
    try:
        graph = await checkout.commits.read(deadline)
    except UnreadableCheckout as error:
        return (_left_out(checkout, ".git", str(error)),)
    missing: dict[tuple[str, Entry | None], LeftOut] = {}
    for place, old, new in _ranges(graph):
        try:
            output = await checkout.commits.run_git(_SHOW_CHANGES, f"{old} {new}\n", room, deadline)
            room -= len(output)
            missing |= await asyncio.to_thread(_find_unapplied, checkout, edits, place, output)
        except UnreadableCheckout as error:
            missing[place, None] = _left_out(checkout, place, str(error))
            if asyncio.get_running_loop().time() >= deadline:
                break
    return tuple(missing.values())


def _ranges(graph: CommitGraph) -> Iterator[_Range]:
    for number, stash in enumerate(graph.stashes):
        place = f"stash@{{{number}}}"
        parents = graph.commits[stash].parents if stash in graph.commits else ()
        yield from (_Range(place, head, stash) for head in parents[:1])
        yield from (_Range(place, EMPTY_TREE, untracked) for untracked in parents[2:])
    unmerged = graph.commits.keys() - graph.ancestry(graph.head, {})
    for name, tip in graph.branches.items():
        fork = tip
        walked = set[str]()
        while fork in unmerged and fork not in walked:
            walked.add(fork)
            fork = next(iter(graph.commits[fork].parents), EMPTY_TREE)
        if fork != tip:
            yield _Range(f"branch {name}", fork, tip)


def _parse_changes(output: bytes) -> Iterator[tuple[bytes, FileChange]]:
    """Yield the changes that `_SHOW_CHANGES` has printed, each after the content that it replaces."""
    listing, _, batch = output.partition(b"\0\0")
    stream = io.BytesIO(batch.removeprefix(b"\0"))
    blobs = dict[str, bytes]()
    for line in stream:
        if header := _BLOB.fullmatch(line):
            blobs[header[1].decode()] = stream.read(min(int(header[2]), len(batch)))

    def content_of(entry: Entry | None) -> bytes:
        if entry is None or entry.mode is Mode.SUBMODULE:
            return b""
        if entry.blob not in blobs:
            raise UnreadableCheckout(f"its object {entry.blob} is missing or damaged")
        return blobs[entry.blob]

    for old_mode, new_mode, old_blob, new_blob, path in _CHANGE.findall(listing):
        before, after = (
            Entry(blob=blob.decode(), mode=_MODES[mode]) if mode in _MODES else None
            for mode, blob in ((old_mode, old_blob), (new_mode, new_blob))
        )
        yield content_of(before), FileChange(os.fsdecode(path), before, after, content_of(after))


def _find_unapplied(
    checkout: Checkout, edits: Collection[FileChange], place: str, output: bytes
) -> dict[tuple[str, Entry | None], LeftOut]:
    """Return the changes in git's output that the files lack, by their paths and results."""
    missing: dict[tuple[str, Entry | None], LeftOut] = {}
    edited = {edit.path: edit for edit in edits}
    secrets = checkout.secrets
    room = _MAX_BYTES
    with object_store() as store:
        for base, change in _parse_changes(output):
            path = change.path
            both = base + (change.content or b"")
            # git prints a blob once, however many paths hold it.
            if (room := room - max(len(both), _MIN_CHANGE_BYTES)) < 0:
                raise UnreadableCheckout("it is too large to be read")
            if path not in secrets.paths and not _is_applied(checkout, edited.get(path), base, change):
                patch = b"" if secrets.why_refused(path, both) else _patch(store, base, change)
                missing[path, change.after] = _left_out(checkout, path, f"in {place}", patch)
    return missing


def _is_applied(checkout: Checkout, edit: FileChange | None, base: bytes, change: FileChange) -> bool:
    """Return whether merging a change would leave its file as it is, as after `git stash apply` or a
    squash."""
    now = edit.after if edit else checkout.tree.committed.get(change.path)
    before = change.before
    after = change.after
    if now == after or now is None or after is None or after.mode is Mode.SUBMODULE:
        return now == after
    if before is not None and before.mode != after.mode != now.mode:
        return False
    content = (edit.content if edit and edit.content is not None else checkout.content_of(change.path)) or b""
    return merge_text(Sides(base, content, change.content or b"")) == content


def _patch(store: ObjectStore, base: bytes, change: FileChange) -> bytes:
    store.add(base)
    store.add(change.content or b"")
    try:
        sides = [{change.path: entry} if entry else {} for entry in (change.before, change.after)]
        return store.patch(*map(store.tree, sides))
    except (pygit2.GitError, ValueError, KeyError):  # git refuses the name, or an object has a wrong id
        return b""


def _left_out(checkout: Checkout, path: str, reason: str, patch: bytes = b"") -> LeftOut:
    texts = map(checkout.secrets.safe_name, (path, reason))
    path, reason = (text.encode(errors="backslashreplace").decode() for text in texts)
    return LeftOut(path=path, reason=reason, patch=patch)
