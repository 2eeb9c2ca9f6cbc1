"""Reads the convoy.toml files that apply to a job: from the user's commit, with uncommitted edits on top."""

import os
import posixpath
import threading
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Self

import pygit2
from cachetools import LRUCache, cached

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.job_spec import UncommittedSettings
from codeconvoy.schemas.text.decoding import decode_text
from codeconvoy.schemas.text.paths import is_normal
from codeconvoy.schemas.workspace.path_names import parents_of
from codeconvoy.workers.git.contents import read_blob
from codeconvoy.workers.git.incoming import contains
from codeconvoy.workers.git.trees import entry_at
from codeconvoy.workers.project_settings.defaults import (
    FILE_NAME,
    JobDefaults,
    parse_defaults,
    protecting_from_top,
    read_defaults,
)

_KEPT_COMMITS = 64
_SPARSE = "core.sparseCheckout"


@dataclass(frozen=True, slots=True)
class SettingsFiles:
    """Each convoy.toml of a repository, by its folder."""

    repo: pygit2.Repository
    commit: str
    committed: Mapping[str, Entry]
    uncommitted: Mapping[str, UncommittedSettings] = field(default_factory=dict)

    @classmethod
    def at(cls, repo: pygit2.Repository, commit: str) -> Self:
        return cls(repo, commit, _list_files(repo, commit))

    @classmethod
    def merged(cls, repo: pygit2.Repository, commits: Sequence[str]) -> Self:
        """Return the convoy.toml files that a merge of `commits` would have.

        If several of the commits have changed a file, the last one wins.
        """
        heads: list[str] = []
        for commit in commits:
            if not any(contains(repo, head, commit) for head in heads):
                heads = [*(head for head in heads if not contains(repo, commit, head)), commit]
        files = dict(_list_files(repo, heads[0]))
        for count, head in enumerate(heads[1:], 1):
            fork = repo.merge_base_many([pygit2.Oid(hex=one) for one in (head, *heads[:count])])
            before = _list_files(repo, str(fork)) if fork else {}
            after = _list_files(repo, head)
            for folder in before.keys() - after.keys():
                files.pop(folder, None)
            files |= {folder: entry for folder, entry in after.items() if before.get(folder) != entry}
        return cls(repo, heads[-1], files)

    def with_edits(self, edits: Iterable[UncommittedSettings]) -> Self:
        return replace(self, uncommitted={edit.folder: edit for edit in edits})

    def with_earlier_edits(self, edits: Iterable[UncommittedSettings]) -> Self:
        """Return these files with uncommitted edits that were recorded earlier on top.

        An edit is dropped if a commit has changed its convoy.toml since.
        """
        return self.with_edits(edit for edit in edits if edit.base == self._blob(edit.folder))

    def read_edits(self, root: Path, directory: str) -> tuple[UncommittedSettings, ...]:
        """Return the files in which a working tree differs from the commit, also those that git ignores.

        They are looked for in the commit's folders, and on the way to a job's `directory`, which may be new.
        """
        folders = {*(folder for folder, _ in _walk(self.repo, self.commit)), *parents_of(file_in(directory))}
        return tuple(filter(None, (self._read_edit(root, folder) for folder in sorted(folders))))

    @property
    def folders(self) -> list[str]:
        deleted = {edit.folder for edit in self.uncommitted.values() if edit.is_deleted}
        return sorted({*self.committed, *self.uncommitted} - deleted)

    def nearest(self, directory: str) -> str | None:
        """Return the folder of the nearest convoy.toml at or above `directory`; None if there is none."""
        above = {"", *parents_of(file_in(directory))}
        return max(above.intersection(self.folders), key=len, default=None)

    def defaults_for(self, directory: str) -> JobDefaults | None:
        """Return the defaults of a job that starts in a directory; None if no file applies there.

        Raises:
            BadInput: the file is invalid.
        """
        if (folder := self.nearest(directory)) is None:
            return None
        defaults = parse_defaults(Path(file_in(folder)), self.content(folder))
        return protecting_from_top(defaults, Path(folder)).moved(Path(folder), Path(directory))

    def content(self, folder: str) -> bytes:
        """Return the content of a folder's file, or raise `BadInput`."""
        if (edit := self.uncommitted.get(folder)) is not None:
            if edit.problem:
                raise BadInput(file_in(folder), edit.problem, edit.remedy)
            return edit.text.encode()
        if not _is_regular(entry := self.committed[folder]):
            reason = "it is neither a file nor a symlink to a file of the repository"
            raise BadInput(file_in(folder), reason, "Make it a regular file")
        return read_blob(self.repo, entry.blob)

    def _blob(self, folder: str) -> str:
        return self.committed[folder].blob if folder in self.committed else ""

    def _read_edit(self, root: Path, folder: str) -> UncommittedSettings | None:
        path = root / folder / FILE_NAME
        base = self._blob(folder)
        if not os.path.lexists(path):
            if base and not _is_sparse(root):
                return UncommittedSettings(folder=folder, base=base, is_deleted=True)
            return None
        try:
            read_defaults(path)
        except BadInput as error:  # its text stays off the log, since a symlink may lead to any file
            return UncommittedSettings(folder=folder, base=base, problem=error.reason, remedy=error.remedy)
        content = path.read_bytes()
        if base and content.splitlines() == read_blob(self.repo, base).splitlines():
            return None
        return UncommittedSettings(folder=folder, base=base, text=decode_text(content, str(path)))


def file_in(folder: str) -> str:
    return posixpath.join(folder, FILE_NAME)


@cached(LRUCache(_KEPT_COMMITS), key=lambda repo, commit: (repo.path, commit), lock=threading.Lock())
def _list_files(repo: pygit2.Repository, commit: str) -> Mapping[str, Entry]:
    """Walk a commit, given by its id. An import needs the result before and after it enters a workspace."""
    files = {}
    for folder, tree in _walk(repo, commit):
        if FILE_NAME in tree and (entry := entry_at(repo, commit, file_in(folder))):
            if entry.mode is Mode.SYMLINK:
                link = read_blob(repo, entry.blob).decode(errors="replace")
                target = posixpath.normpath(posixpath.join(folder, link))
                if is_normal(target):
                    entry = entry_at(repo, commit, target) or entry
            files[folder] = entry
    return files


def _walk(repo: pygit2.Repository, commit: str) -> Iterator[tuple[str, pygit2.Tree]]:
    """Yield the folders of a commit in which a job could start."""
    pending = [("", repo[commit].peel(pygit2.Tree))]
    while pending:
        folder, tree = pending.pop()
        yield folder, tree
        for item in tree:
            if isinstance(item, pygit2.Tree):
                path = posixpath.join(folder, os.fsdecode(item.raw_name or b""))
                if is_normal(path):
                    pending.append((path, item))


def _is_regular(entry: Entry) -> bool:
    return entry.mode not in (Mode.SYMLINK, Mode.SUBMODULE)


def _is_sparse(root: Path) -> bool:
    config = pygit2.Repository(str(root)).config
    return _SPARSE in config and config.get_bool(_SPARSE)
