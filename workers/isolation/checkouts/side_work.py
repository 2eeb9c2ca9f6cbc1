"""Finds work that a checkout's files lack because a program has used stashes or branches.

Only the files are proposed. They lack the program's work if that is in a stash or on another branch.
"""

import contextlib
import os
import re
from collections.abc import Collection, Iterator, Mapping, Sequence

import pygit2

from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.proposals import LeftOut
from codeconvoy.workers.isolation.checkouts.checkout import Checkout
from codeconvoy.workers.isolation.checkouts.git_directory import held_commits
from codeconvoy.workers.isolation.checkouts.own_objects import OwnObjects, UnreadableObject
from codeconvoy.workers.isolation.checkouts.update import FileChange
from codeconvoy.workers.isolation.sandbox.directory import Directory
from codeconvoy.workers.merge.object_store import ObjectStore, object_store
from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.text_merge import merge_text

_MAX_REFS_BYTES = 64 * 1024**2
_ID = re.compile("[0-9a-f]{40}")
_STASH = "stash@{"


def find_side_work(checkout: Checkout, edits: Collection[FileChange]) -> Sequence[LeftOut]:
    """Return each edit of a stash or of another branch that the files lack, with its patch."""
    found: dict[tuple[str, Entry | None], LeftOut] = {}
    edited, secrets = {edit.path: edit for edit in edits}, checkout.secrets
    with Directory(checkout.path) as directory, object_store() as store:
        objects = OwnObjects(directory, checkout.tree.history.store.repo)
        merged = held_commits(directory, objects)
        for place, tip in _stashes_and_branches(directory).items():
            try:
                for old, new in _ranges(objects, place, tip, merged):
                    for path, before, after in objects.changes(old, new):
                        base, change = (
                            _content(objects, before),
                            FileChange(path, before, after, _content(objects, after)),
                        )
                        if path in secrets.paths or _is_applied(checkout, edited.get(path), base, change):
                            continue
                        is_secret = secrets.obstacle(path, (base or b"") + (change.content or b""))
                        patch = b"" if is_secret else _patch(store, base, change)
                        found[path, after] = _left_out(secrets.safe_name(path), f"in {place}", patch)
            except UnreadableObject:
                found[place, None] = _left_out(place, "it is packed or too large to be read", b"")
    return tuple(found.values())


def _stashes_and_branches(directory: Directory) -> Mapping[str, str]:
    """Return the commit of each stash and branch, by a name for messages."""
    stashes = re.findall(rf"(?m)^{_ID.pattern} ({_ID.pattern}) ", _text(directory, ".git/logs/refs/stash"))
    packed = re.findall(rf"(?m)^({_ID.pattern}) refs/heads/(.+)", _text(directory, ".git/packed-refs"))
    tips = {f"{_STASH}{number}}}": tip for number, tip in enumerate(reversed(stashes))}
    tips |= {f"branch {name}": tip for tip, name in packed}
    with contextlib.suppress(OSError, RecursionError), directory.folder(".git/refs/heads") as heads:
        for folder, _, files, _ in os.fwalk(dir_fd=heads):
            for name in (f"{folder}/{file}".removeprefix("./") for file in sorted(files)):
                if found := _ID.match(_text(directory, f".git/refs/heads/{name}", 40)):
                    tips[f"branch {name}"] = found[0]
    return tips


def _text(directory: Directory, path: str, limit: int = _MAX_REFS_BYTES) -> str:
    return os.fsdecode(directory.read(path, limit) or b"")


def _ranges(objects: OwnObjects, place: str, tip: str, merged: Collection[str]) -> Iterator[tuple[str, str]]:
    """Yield the pairs of commits whose differences are the work of a stash or a branch."""
    if place.startswith(_STASH):
        parents = objects.commit(tip).parents
        yield from ((head, tip) for head in parents[:1])
        yield from (("", untracked) for untracked in parents[2:])
        return
    fork = tip
    while fork and fork not in merged and (commit := objects.commit(fork)).is_own:
        fork = next(iter(commit.parents), "")
    if fork != tip:
        yield fork, tip


def _content(objects: OwnObjects, entry: Entry | None) -> bytes:
    return b"" if entry is None or entry.mode is Mode.SUBMODULE else objects.read(entry.blob)


def _is_applied(checkout: Checkout, edit: FileChange | None, base: bytes, change: FileChange) -> bool:
    """Return whether merging a change would leave its file as it is, as after `git stash apply` or a
    squash."""
    now, before, after = (
        edit.after if edit else checkout.tree.committed.get(change.path),
        change.before,
        change.after,
    )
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
        return store.patch(
            *(store.tree({change.path: entry} if entry else {}) for entry in (change.before, change.after))
        )
    except (pygit2.GitError, ValueError, KeyError):  # git refuses the name, or an object has a wrong id
        return b""


def _left_out(path: str, reason: str, patch: bytes) -> LeftOut:
    path, reason = (text.encode(errors="backslashreplace").decode() for text in (path, reason))
    return LeftOut(path=path, reason=reason, patch=patch)
