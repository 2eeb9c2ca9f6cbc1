"""Makes a checkout a git repository of its own, in which programs may do what they like.

It has the project's history and tags, no remote, and none of the source's hooks or settings. It borrows its
objects from `SharedObjects`.
"""

import contextlib
import hashlib
import os
import re
import struct
from collections.abc import Iterable, Mapping

from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.paths import is_normal
from codeconvoy.workers.checkouts.ignored import generated_rules
from codeconvoy.workers.checkouts.names import can_write
from codeconvoy.workers.checkouts.repositories import Submodule
from codeconvoy.workers.checkouts.shared_objects import History
from codeconvoy.workers.git.history import shallow_commits
from codeconvoy.workers.git.trees import GIT_MODES, Files
from codeconvoy.workers.sandbox.directory import Directory

_MAX_INDEX_BYTES = 64 * 1024**2
_COMMIT = re.compile("[0-9a-f]{40}")
_MAX_NAME_BYTES = 4096
_COMPRESSED = b"DIRC\0\0\0\4"
"""Begins an index in which each name is stored as a difference from the one before."""
_EXTENDED = 0x40
"""Of an entry's flags in the index: there are two more bytes of them."""
_CONFIG = """[core]
\trepositoryformatversion = 0
\tfilemode = true
\tbare = false
\tlogallrefupdates = true
\ttrustctime = false
\tcheckStat = minimal
[user]
\tname = agent
\temail = agent@localhost
[gc]
\tauto = 0
[maintenance]
\tauto = false
[submodule]
\tactive = .
"""
"""The index is written outside of the sandbox, where user ids and devices have other numbers: `minimal`."""
_LFS_CONFIG = """[filter "lfs"]
\tclean = git-lfs clean -- %f
\tsmudge = git-lfs smudge -- %f
"""
"""The filter is not `required`, so git also works in a sandbox without git-lfs."""


def make_repository(
    directory: Directory, place: str, history: History, commit: str, tracked: Iterable[str], index: bytes
) -> None:
    """Write a git directory.

    Args:
        directory: the checkout.
        place: the path of the git directory in it.
        history: its objects and refs.
        commit: the one that is checked out.
        tracked: the files of that commit.
        index: as `index_of` makes it.
    """
    store = history.store.directory
    directory.make_folder(f"{place}/refs/tags")
    for name, text in {
        "HEAD": f"ref: {history.branch}\n",
        history.branch or "HEAD": f"{commit}\n",
        "config": _CONFIG + (_LFS_CONFIG if (store / "lfs").exists() else ""),
        "info/exclude": generated_rules(tracked),
        "objects/info/alternates": f"{store}/objects\n",
        "packed-refs": "".join(f"{target} {tag}\n" for tag, target in sorted(history.tags.items())),
        "shallow": "".join(f"{end}\n" for end in shallow_commits(store)),
    }.items():
        if text:
            directory.write(f"{place}/{name}", os.fsencode(text))
    directory.write(f"{place}/index", index)


def make_submodule(
    directory: Directory, path: str, submodule: Submodule, known: Mapping[str, os.stat_result]
) -> None:
    """Write the git directory of a submodule. `known` is as for `index_of`, by paths in the checkout."""
    history, files = submodule.history, submodule.history.store.files
    index = index_of(files, {name: known[whole] for name in files if (whole := f"{path}/{name}") in known})
    make_repository(directory, submodule.git_directory, history, history.heads[0], files, index)
    root = "../" * (path.count("/") + 1)
    directory.write(f"{path}/.git", os.fsencode(f"gitdir: {root}{submodule.git_directory}\n"))


def detached_at(directory: Directory, history: History) -> str:
    """Return the commit of the history that HEAD is detached at, as during `git bisect`; else empty."""
    head = _commit_at(directory, ".git/HEAD")
    return head if _COMMIT.fullmatch(head) and head in history.store.repo else ""


def current_branch(directory: Directory) -> tuple[str, str]:
    """The file of the branch that a program has checked out, and its commit; empty if they can't be read."""
    head = (directory.read(".git/HEAD", 1024) or b"").decode("utf-8", "replace").strip()
    name = head.removeprefix("ref: ")
    if not name.startswith("refs/heads/") or not is_normal(name):
        return "", ""
    return f".git/{name}", _commit_at(directory, f".git/{name}")


def _commit_at(directory: Directory, branch: str) -> str:
    loose = directory.read(branch, 1024)
    if loose is not None:
        return loose.decode("ascii", "replace").strip()
    packed = os.fsdecode(directory.read(".git/packed-refs", _MAX_INDEX_BYTES) or b"")
    before, found, _ = packed.partition(f" {branch.removeprefix('.git/')}\n")
    return before[-40:] if found else ""


def move_repository(
    directory: Directory, main: str, snapshots: tuple[str, str], branch: str, commit: str, index: bytes
) -> bool:
    """Give the `.git` of a checkout another commit and index. False if that is not possible now.

    Args:
        directory: the checkout.
        main: the file of the branch that it began on.
        snapshots: the commits of the old snapshot and of the new one.
        branch: the file of the branch that is checked out.
        commit: what it shall hold: the new snapshot, or the program's own work on top.
        index: as `index_of` makes it.
    """
    with contextlib.suppress(OSError):  # git runs just now, or the program has removed something
        with directory.folder(".git") as folder:
            flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW
            os.close(os.open("index.lock", flags, 0o644, dir_fd=folder))
        directory.write(".git/index.lock", index)
        if _commit_at(directory, main) == snapshots[0]:  # the program may go back to it
            directory.write(main, f"{snapshots[1]}\n".encode())
        directory.write(branch, f"{commit}\n".encode())
        with directory.folder(".git") as folder:
            os.rename("index.lock", "index", src_dir_fd=folder, dst_dir_fd=folder)
        return True
    return False


class IndexChanges:
    """What a program has made of the index of its checkout: it decides about files that git ignores."""

    def __init__(self, files: Files) -> None:
        """Takes the files that the index was written with."""
        self._blobs: Mapping[str, bytes] = {}
        self.added = frozenset[str]()
        """As by `git add --force`."""
        self.removed = frozenset[str]()
        """As by `git rm --cached`."""
        self.rewritten(files)

    def read(self, directory: Directory) -> None:
        """Look at the index of the checkout."""
        blobs = read_index(directory, ".git/index")
        names = self._written if blobs is None else frozenset(blobs)
        self._blobs = blobs or {}
        self.added = self._kept | (names - self._written)
        self.removed = (self.removed | self._written) - names

    def moved_submodules(self) -> dict[str, str]:
        """The submodules for which the program has staged another commit, with that commit."""
        staged = {path: self._blobs[path].hex() for path in self._submodules if path in self._blobs}
        return {path: commit for path, commit in staged.items() if commit != self._submodules[path]}

    def holds(self, path: str, entry: Entry | None) -> bool:
        """Whether a file has been added, or removed, as it is."""
        return self._blobs.get(path) == (None if entry is None else bytes.fromhex(entry.blob))

    def rewritten(self, files: Files) -> None:
        """Go on from another index, which holds these files."""
        self._written, self._kept = frozenset(files), self.added
        self._submodules = {path: entry.blob for path, entry in files.items() if entry.mode is Mode.SUBMODULE}

    def keep(self, files: Iterable[str]) -> None:
        """Count files as added that an earlier index held."""
        self._kept |= frozenset(files)


def read_index(directory: Directory, path: str) -> Mapping[str, bytes] | None:
    """The files in git's index, with the ids of their blobs; None: it can't be read."""
    index = directory.read(path, _MAX_INDEX_BYTES) or b""
    if index[:8] not in (b"DIRC\0\0\0\2", b"DIRC\0\0\0\3", _COMPRESSED):
        return None
    blobs, at, name, is_compressed = dict[str, bytes](), 12, b"", index.startswith(_COMPRESSED)
    for _ in range(int.from_bytes(index[8:12])):
        start = at + (64 if index[at + 60 : at + 61] and index[at + 60] & _EXTENDED else 62)
        dropped, start = _read_varint(index, start) if is_compressed else (len(name), start)
        end = index.find(b"\0", start)
        name = name[: len(name) - dropped] + index[start:end]
        # A split index has entries without names, and lacks others.
        if end < 0 or not 0 < len(name) <= _MAX_NAME_BYTES:
            return None
        blobs[os.fsdecode(name)] = index[at + 40 : at + 60]
        at = end + 1 if is_compressed else at + ((end - at + 8) & ~7)
    return blobs


def _read_varint(index: bytes, at: int) -> tuple[int, int]:
    """Return a number of one or two bytes in git's encoding, and the offset after it."""
    first, second = index[at : at + 2].ljust(2, b"\0")
    return (first, at + 1) if first < 0x80 else ((first - 0x7F) << 7 | second, at + 2)


def index_of(files: Mapping[str, Entry], known: Mapping[str, os.stat_result]) -> bytes:
    """git's index of these files, so that `git status` has to read none of them (gitformat-index(5)).

    Args:
        files: what each holds in the commit.
        known: what the file system tells of those that hold the same in the checkout.
    """
    names = sorted((os.fsencode(path), path) for path in files if can_write(path))
    made = [struct.pack(">4sLL", b"DIRC", 2, len(names))]
    for name, path in names:
        entry, about = files[path], known.get(path)
        # Modification time, and size: git looks at nothing else here.
        seconds, size = (about.st_mtime_ns // 10**9, about.st_size) if about is not None else (0, 0)
        short = (0, 0, seconds, 0, 0, 0, GIT_MODES[entry.mode], 0, 0, size & 0xFFFFFFFF)
        fixed = struct.pack(">10L20sH", *short, bytes.fromhex(entry.blob), min(len(name), 0xFFF))
        made.append(fixed + name + b"\0" * (8 - (len(fixed) + len(name)) % 8))
    content = b"".join(made)
    return content + hashlib.sha1(content, usedforsecurity=False).digest()
