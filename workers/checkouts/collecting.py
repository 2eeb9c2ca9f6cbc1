"""Finds the edits of a program in its checkout."""

import asyncio
import os
import re
import stat
import time
from collections.abc import Collection, Container, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.proposals import GIT_HEAD, MAX_PROPOSAL_BYTES
from codeconvoy.workers.checkouts.blob_reader import BlobReader
from codeconvoy.workers.checkouts.listing import Listing
from codeconvoy.workers.checkouts.own_commits import OwnCommits
from codeconvoy.workers.checkouts.sandboxed_git import UnreadableCheckout
from codeconvoy.workers.checkouts.working_tree import CheckoutFiles
from codeconvoy.workers.sandbox.access_times import TICK_SECONDS
from codeconvoy.workers.sandbox.directory import Directory
from codeconvoy.workers.snapshots.shared_objects import WORK_BRANCH
from codeconvoy.workers.snapshots.update import FileChange

TOO_LARGE = f"all edits together are over {MAX_PROPOSAL_BYTES} bytes"
_BYTECODE = re.compile(r"(?:^|/)__pycache__/[^/]*\.pyc$")
"""Matches bytecode files, which Python writes on import even if git tracks them or does not ignore them."""


@dataclass(frozen=True, slots=True)
class Collected:
    """The edits and reads of a program in its checkout."""

    snapshot: int
    """The last change that the checkout holds."""
    edits: tuple[FileChange, ...]
    """The edits that `git add --all` would find, so without ignored files."""
    reads: Mapping[str, int]
    """Files that were opened one by one and not edited, each with the snapshot that it was read in. If the
    file system doesn't record reads, these are all files."""
    left_out: Mapping[str, str]
    """Files that can't be proposed, with the reason."""
    ignored: Collection[str] = ()
    """Files and folders that git ignores, without the contents of these folders."""
    untracked: Sequence[str] = ()
    """New files among the edits that the program has not added to git."""
    has_secret: bool = False
    """One of the files is left out because it holds a secret."""
    unread: Sequence[str] = ()
    """The files that are left out because all edits together are too large."""


class Differences(NamedTuple):
    """The files of a checkout that differ from its snapshot: the edits, and those that can't be proposed."""

    changes: tuple[FileChange, ...]
    left_out: Mapping[str, str]
    """Files that can't be proposed, with the reason."""
    has_secret: bool = False
    """One of the files is left out because it holds a secret."""
    unchanged: Container[str] = ()
    """The files that were touched, and still hold the snapshot's content."""
    unread: Sequence[str] = ()
    """The files that are left out because all edits together are too large."""


async def collect(work: CheckoutFiles, limit: int) -> Collected:
    """Collect the edits, with up to `limit` bytes of contents, and the reads."""
    collected = await asyncio.to_thread(_collect_files, work, limit)
    if reason := await _find_unusable_head(work.commits):
        return replace(collected, left_out={**collected.left_out, GIT_HEAD: reason})
    return collected


def _collect_files(work: CheckoutFiles, limit: int) -> Collected:
    listing = work.list()
    # git ignores the files of `prepare`. Moving the checkout still merges them, so `list` keeps them.
    for path in listing.files.keys() & work.known.generated:
        is_tracked = path in work.tree.files or path in work.index.added
        if not (is_tracked or work.known.is_generated(path, listing.files[path])):
            del listing.files[path]
            listing.ignored.add(path)
    edits = find_edits(work, listing, limit)
    edited = {edit.path for edit in edits.changes}
    reads = work.known.read_in(work.tree)
    return Collected(
        snapshot=work.tree.number,
        edits=edits.changes,
        reads={
            path: number
            for path, number in reads.items()
            if path not in edited and not work.tree.why_refused(path)
        },
        left_out={**edits.left_out, **_moved_submodules(work)},
        has_secret=edits.has_secret,
        unread=edits.unread,
        ignored=listing.ignored,
        untracked=[
            change.path for change in edits.changes if not (change.before or change.path in work.index.added)
        ],
    )


def _moved_submodules(work: CheckoutFiles) -> dict[str, str]:
    return {
        path: f"only a person can move the submodule to commit {commit}"
        for path, commit in work.index.moved_submodules().items()
    }


async def _find_unusable_head(commits: OwnCommits) -> str:
    """Return why the files may lack landed work because of what is checked out; empty if they don't."""
    try:
        if await commits.detached_at() in ("", commits.snapshot):
            return ""
    except UnreadableCheckout as error:
        return str(error)
    return (
        "it is at an older commit or a base branch, which would undo later work: "
        f"bring your edits to the branch {WORK_BRANCH}"
    )


def find_edits(work: CheckoutFiles, listing: Listing, room: int = MAX_PROPOSAL_BYTES) -> Differences:
    edits: list[FileChange] = []
    left_out = dict(listing.left_out)
    has_secret = False
    unread = []
    unchanged = set[str]()
    with Directory(work.path) as directory:
        touched = {
            path for path, status in listing.files.items() if not work.known.is_untouched(path, status)
        }
        reader = BlobReader(directory, work.tree, listing, touched)
        if shared := reader.out_of_lfs - listing.files.keys():
            return find_edits(work, work.list(shared), room)
        own = [
            path
            for path in reader.paths
            if path in work.index.added
            or not (_BYTECODE.search(path) or work.known.is_generated(path, listing.files[path]))
        ]
        # New files come last: they may be many, and nobody's work.
        for path in sorted(own, key=lambda path: (path not in work.tree.files, path)):
            stat_result = listing.files[path]
            known = work.tree.files.get(path)
            # A large file that is as the snapshot has it takes no room.
            known_bytes = work.tree.length(known) if known else 0
            content = reader.read(path, max(room, known_bytes) + 1)
            if content is None:  # a running program has just removed it
                continue
            after = Entry(blob=blob_id(content), mode=mode_of(stat_result))
            # The log has the content of a file whose mode alone has changed.
            length = 0 if known is not None and after.blob == known.blob else len(content)
            if after == known:
                unchanged.add(path)
                if time.time_ns() - stat_result.st_ctime_ns > TICK_SECONDS * 10**9:
                    work.known.note_untouched({path: stat_result})
            elif reason := reader.why_refused(path, after, content):
                left_out[path] = reason
            elif reason := work.secrets.why_refused(path, content):
                left_out[path] = reason
                has_secret = True
            elif length > room:
                left_out[path] = TOO_LARGE
                unread.append(path)
            else:
                room -= length
                edits.append(FileChange(path, known, after, content))
    deleted = listing.gone - left_out.keys()
    left_out |= {path: reason for path in deleted if (reason := work.tree.why_refused(path))}
    edits += [
        FileChange(path, work.tree.files[path], None, None) for path in sorted(deleted - left_out.keys())
    ]
    return Differences(tuple(edits), left_out, has_secret, unchanged, tuple(unread))


def mode_of(status: os.stat_result) -> Mode:
    if stat.S_ISLNK(status.st_mode):
        return Mode.SYMLINK
    if status.st_mode & stat.S_IXUSR:
        return Mode.EXECUTABLE
    return Mode.FILE
