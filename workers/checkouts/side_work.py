"""Finds work that a checkout's files lack because a program has used stashes, branches, worktrees or clones.

Only the files are proposed. git compares each other place with the commit from which it has forked.
"""

import asyncio
import io
import os
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

import pygit2

from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.proposals import LeftOut
from codeconvoy.workers.checkouts.checkout import Checkout
from codeconvoy.workers.checkouts.own_commits import CommitGraph
from codeconvoy.workers.checkouts.sandboxed_git import UnreadableCheckout
from codeconvoy.workers.git.trees import EMPTY_TREE
from codeconvoy.workers.merge.lines.text_merge import merge_text
from codeconvoy.workers.merge.object_store import GIT_MODES, ObjectStore, object_store
from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.snapshots.path_rules import stays_inside
from codeconvoy.workers.snapshots.update import FileChange

_MAX_BYTES = 100_000_000
"""The limit on the contents of all places together."""
_MIN_CHANGE_BYTES = 1_000
"""Each changed path counts as at least this much, which limits their number."""
_SHOW_CHANGES = r"""
read -r old new folder
excludes=$PWD/.git/info/exclude
cd "$folder"
if [ "$new" = files ]; then
  # With an index and objects of its own, `git add` changes nothing in the program's repository.
  scratch=$(mktemp -d)
  trap 'rm -rf "$scratch"' EXIT
  index=$(git rev-parse --git-dir)/index
  export GIT_ALTERNATE_OBJECT_DIRECTORIES="$(git rev-parse --git-path objects)"
  export GIT_INDEX_FILE="$scratch/index" GIT_OBJECT_DIRECTORY="$scratch"
  if [ -f "$index" ]; then
    cp -p "$index" "$scratch"
    git -c core.excludesFile="$excludes" add --all
    new=$(git write-tree)
  else  # nothing is checked out
    new=$(git rev-parse -q --verify HEAD) || exit 0
  fi
fi
git diff-tree -r -z --ignore-submodules=none "$old" "$new" --
printf '\0\0'
git diff-tree -r --ignore-submodules "$old" "$new" -- | cut -d ' ' -f 3,4 | tr ' ' '\n' | sort -u |
  git cat-file --batch
"""
_CHANGE = re.compile(rb":([0-7]{6}) ([0-7]{6}) ([0-9a-f]{40}) ([0-9a-f]{40}) \w\0([^\0]+)")
_BLOB = re.compile(rb"([0-9a-f]{40}) blob (\d{1,12})\n")
_MODES = {b"%06o" % number: mode for mode, number in GIT_MODES.items()}


class _Range(NamedTuple):
    """The two commits whose diff is the work in a stash, branch, worktree or clone.

    `new` may also be the word "files", which stands for the current files in `folder`.
    """

    place: str
    old: str
    new: str
    folder: str


async def find_side_work(
    checkout: Checkout, edits: Collection[FileChange], *, is_thorough: bool = True
) -> Sequence[LeftOut]:
    """Return each edit of a stash, branch, worktree or clone that the files lack, with its patch.

    Whatever git can't read in time is named without a patch. For `is_thorough`, see `find_copies`.
    """
    deadline = asyncio.get_running_loop().time() + checkout.commits.timeout_seconds
    room = _MAX_BYTES
    try:
        graphs = {".": await checkout.commits.read(deadline)}
        copies = await checkout.commits.find_copies(deadline, is_thorough=is_thorough)
    except UnreadableCheckout as error:
        return (_left_out(checkout, ".git", str(error)),)
    missing: dict[tuple[str, Entry | None], LeftOut] = {}
    for folder, place in copies.items():
        try:
            graphs[folder] = await checkout.commits.read_folder(folder, deadline)
        except UnreadableCheckout as error:
            missing[place, None] = _left_out(checkout, place, str(error))
    for place, old, new, folder in _ranges(graphs, copies):
        try:
            output = await checkout.commits.run_git(_SHOW_CHANGES, f"{old} {new} {folder}/\n", room, deadline)
            room -= len(output)
            missing |= await asyncio.to_thread(_find_unapplied, checkout, edits, place, output)
        except UnreadableCheckout as error:
            missing[place, None] = _left_out(checkout, place, str(error))
            if asyncio.get_running_loop().time() >= deadline:
                break
    return tuple(missing.values())


def _ranges(graphs: Mapping[str, CommitGraph], copies: Mapping[str, str]) -> Iterator[_Range]:
    merged = set(graphs["."].ancestry(graphs["."].head, {}))
    seen = set[tuple[str, str]]()
    for folder, graph in graphs.items():
        if folder in copies:
            fork = graph.find_fork(graph.head, merged)
            seen.add((fork, graph.head))  # the files are a newer version of their branch
            yield _Range(copies[folder], fork, "files", folder)
    for folder, graph in graphs.items():
        for place, old, new in _ranges_of_refs(graph, merged):
            if old != new and (old, new) not in seen:  # worktrees share their refs
                seen.add((old, new))
                yield _Range(f"{place} of {copies[folder]}" if folder in copies else place, old, new, folder)


def _ranges_of_refs(graph: CommitGraph, merged: Collection[str]) -> Iterator[tuple[str, str, str]]:
    for number, stash in enumerate(graph.stashes):
        place = f"stash@{{{number}}}"
        parents = graph.commits[stash].parents if stash in graph.commits else ()
        yield from ((place, head, stash) for head in parents[:1])
        yield from ((place, EMPTY_TREE, untracked) for untracked in parents[2:])
    for name, tip in graph.branches.items():
        yield f"branch {name}", graph.find_fork(tip, merged), tip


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
            is_link = change.after is not None and change.after.mode is Mode.SYMLINK
            if is_link and not stays_inside(path, change.content or b""):
                continue  # such as a worktree's link to the checkout's node_modules, which could never land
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
    except pygit2.GitError, ValueError, KeyError:  # git refuses the name, or an object has a wrong id
        return b""


def _left_out(checkout: Checkout, path: str, reason: str, patch: bytes = b"") -> LeftOut:
    texts = map(checkout.secrets.safe_name, (path, reason))
    path, reason = (text.encode(errors="backslashreplace").decode() for text in texts)
    return LeftOut(path=path, reason=reason, patch=patch)
