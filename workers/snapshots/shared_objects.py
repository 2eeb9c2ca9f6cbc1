"""The git objects that all checkouts of a workspace borrow, and that their programs may only read."""

import os
import threading
import weakref
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import pygit2
from pygit2.enums import FileMode, ObjectType, RepositoryOpenFlag

from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.workers.git.base_branches import BaseBranches
from codeconvoy.workers.git.history_cache import cut_history, init_bare, link_packs, shallow_commits
from codeconvoy.workers.git.trees import files_of
from codeconvoy.workers.merge.object_store import GIT_MODES
from codeconvoy.workers.sandbox.content_file import ContentFile
from codeconvoy.workers.snapshots.file_table import BaseFiles, FileTable

WORK_BRANCH = "convoy-work"
"""The branch of every checkout. Under the name of a user's branch, `git diff main...HEAD` would be empty."""
_BASES = weakref.WeakValueDictionary[str, BaseFiles]()
"""The files of each base commit, shared by all roles and workspaces of this process."""


class SharedObjects:
    """A bare repository from which all checkouts of a workspace borrow their git objects.

    It has hard links to the packs of cached histories, and the objects that snapshots add. Several threads
    may use it.
    """

    def __init__(self, directory: Path, kept: Path, commit: str) -> None:
        """Make the store in a new directory, from the copy of a commit's history (see `keep_history`)."""
        self.directory = directory
        self._lock = threading.Lock()
        self.first = commit
        init_bare(directory)
        for folder in (directory, *directory.rglob("*/")):
            folder.chmod(0o755)  # whatever the umask: a sandbox may run as another user
        self.add(kept)
        base = _BASES.get(commit) or _BASES.setdefault(commit, BaseFiles(files_of(self.repo, commit)))
        self.files = FileTable(base)
        """The files of that first commit."""
        self._last = self.files, self.repo[commit].peel(pygit2.Tree).id
        """The tree that was written last. The next one is written as a difference from it."""

    def add(self, kept: Path) -> None:
        link_packs(kept, self.directory)
        objects = pygit2.Odb(str(self.directory / "objects"))
        cut_history(self.directory, [commit for commit in shallow_commits(kept) if commit in objects])
        # libgit2 reads the shallow commits when it opens a repository.
        self.repo = pygit2.Repository(str(self.directory), RepositoryOpenFlag.BARE)

    def read(self, blob: str) -> bytes:
        # `repo[blob].read_raw()` takes twice as long, and this runs for each file of a checkout.
        return self.repo.odb.read(blob)[1]

    def copy_tags(self, source: pygit2.Repository) -> Mapping[str, str]:
        """Copy the tags of `source` that point into this store, and return their ids by ref name."""
        tags: dict[str, str] = {}
        for name in source.raw_listall_references():
            # pygit2 can't look up a name that is not UTF-8.
            if name.startswith(b"refs/tags/"):
                ref = source.references.get(name.decode(errors="replace"))
            else:
                ref = None
            if ref is None or isinstance(ref.target, str):  # a symbolic ref is not a tag
                continue
            target = ref.target
            first = target
            annotations: list[pygit2.Tag] = []
            while target not in self.repo and isinstance(tag := source.get(target), pygit2.Tag):
                annotations.append(tag)
                target = tag.target
            if target in self.repo:
                for annotation in reversed(annotations):
                    self._write(ObjectType.TAG, annotation.read_raw())
                tags[ref.name] = str(first)
        return tags

    def commit(self, files: FileTable, contents: ContentFile, parents: Sequence[str], subject: str) -> str:
        """Write a commit with these files and parents, and return its id. Equal arguments give equal ids.

        If a parent has exactly these files, its id is returned instead.
        """
        with self._lock:
            before, tree = self._last
            changed = files.since(before)
            for entry in changed.values():
                if entry is not None and entry.mode is not Mode.SUBMODULE and entry.blob not in self.repo:
                    self._write(ObjectType.BLOB, contents.read(entry.blob))
            if changed:
                tree = self._write(ObjectType.TREE, self._changed_tree(tree, changed))
            self._last = files, tree
        commits = [self.repo[parent].peel(pygit2.Commit) for parent in parents]
        if same := next((commit for commit in commits if commit.tree_id == tree), None):
            return str(same.id)
        who = f"codeconvoy <codeconvoy@localhost> {max(commit.commit_time for commit in commits)} +0000"
        lines = (
            f"tree {tree}",
            *(f"parent {parent}" for parent in parents),
            f"author {who}",
            f"committer {who}",
        )
        return str(self._write(ObjectType.COMMIT, "\n".join((*lines, "", subject, "")).encode()))

    def _changed_tree(self, tree: pygit2.Oid | None, changed: Mapping[str, Entry | None]) -> bytes:
        """Return the content of a tree after some changes, and write the subtrees that differ.

        libgit2's tree builder refuses names that repositories do hold, such as those that are not UTF-8.
        """
        items = () if tree is None else self.repo[tree].peel(pygit2.Tree)
        # With a slash after each directory, the names sort as git sorts them.
        entries = {
            (item.raw_name or b"") + (b"/" if item.filemode == FileMode.TREE else b""): (
                item.filemode,
                item.id,
            )
            for item in items
        }
        below: defaultdict[bytes, dict[str, Entry | None]] = defaultdict(dict)
        for path, entry in changed.items():
            first, slash, rest = path.partition("/")
            name = os.fsencode(first + slash)
            if rest:
                below[name][rest] = entry
            elif entry is None:
                del entries[name]
            else:
                entries[name] = GIT_MODES[entry.mode], pygit2.Oid(hex=entry.blob)
        for name, inside in below.items():
            if content := self._changed_tree(entries.pop(name)[1] if name in entries else None, inside):
                entries[name] = FileMode.TREE, self._write(ObjectType.TREE, content)
        return b"".join(
            b"%o %s\0%s" % (mode, name.rstrip(b"/"), oid.raw) for name, (mode, oid) in sorted(entries.items())
        )

    def _write(self, kind: ObjectType, content: bytes) -> pygit2.Oid:
        oid = self.repo.odb.write(kind, content)
        loose = self.directory / "objects" / str(oid)[:2] / str(oid)[2:]
        if loose.exists():  # else a pack has it
            loose.parent.chmod(0o755)
            loose.chmod(0o444)
        return oid


@dataclass(frozen=True, slots=True)
class History:
    """The history that the `.git` of a checkout, or of one of its submodules, starts with."""

    store: SharedObjects
    heads: tuple[str, ...]
    """The newest commits of people that the files build on."""
    tags: Mapping[str, str]
    """Ids by the full names of their refs."""
    branch: str = ""
    """The full name of the branch that is checked out; empty for a detached HEAD."""
    bases: BaseBranches = field(default_factory=BaseBranches)
