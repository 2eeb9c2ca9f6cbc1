"""Finds the uncommitted changes of a working tree, and makes a commit of them that no ref points to.

The user's index, files and refs are never written. Besides hooks and the file system monitor, the filters of
the repository's own settings are off. For a worktree of `convoy open`, the others start in the git directory.
"""

import os
import tempfile
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from pathlib import Path, PurePath

import pygit2

from codeconvoy.orchestrator.actions.project.git_programs import (
    NO_FETCH,
    fetching_diff,
    is_partial_clone,
    started_in,
)
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.text.paths import is_normal
from codeconvoy.workers.git.linked_worktrees import OPENED_REFS, common_directory
from codeconvoy.workers.git.source import Source
from codeconvoy.workers.git.transport.command import ConfigEntry, GitFailed, git, nul_terminated, read_config
from codeconvoy.workers.git.trees import EMPTY_TREE
from codeconvoy.workers.result.included_work import message_for

_SUBMODULE = "160000 "
_REPOSITORY_SCOPES = ("local", "worktree")


def start_folder(source: Source, folder: PurePath) -> str:
    tree = source.repo[source.commit].peel(pygit2.Tree)
    paths = (str(ancestor) for ancestor in (folder, *folder.parents) if ancestor.parts)
    return next(
        (path for path in paths if is_normal(path) and path in tree and tree[path].type_str == "tree"), ""
    )


def untracked_in_the_way(
    root: Path, paths: Collection[str], tracked: Collection[str], run_git: Callable[..., str]
) -> Iterator[str]:
    """Yield the untracked and ignored files that git would overwrite if it wrote `paths`.

    Such a file is at one of the paths, below one, or in the place of one of their parent folders.
    """
    for path in (PurePath(name) for name in paths if name not in tracked):
        for name in map(str, (*reversed(path.parents[:-1]), path)):
            full = root / name
            if full.is_symlink() or not full.is_dir():
                if os.path.lexists(full) and name not in tracked:
                    yield name
                break
        else:
            yield from run_git("ls-files", "-z", "--others", "--", f":(literal){path}").split("\0")[:-1]


def _filter_overrides(config: Sequence[ConfigEntry]) -> dict[str, str]:
    """Return settings that reset the repository's own filters to the user's, or turn them off."""
    personal = {entry.key: entry.value for entry in config if entry.scope not in _REPOSITORY_SCOPES}
    own = (entry.key for entry in config if entry.scope in _REPOSITORY_SCOPES)
    return {key: personal.get(key, "") for key in own if key.startswith("filter.")}


class WorkingTree:
    """Lists and commits the uncommitted changes of a git working tree that has at least one commit.

    If git fails, the methods raise `BadInput`.
    """

    def __init__(
        self, root: Path, subject: str = "--include-uncommitted", *, is_opened: bool = False
    ) -> None:
        """`subject` is what errors name if changes can't be committed.

        `is_opened` says that `convoy open` has made it, so it has agents' files. Otherwise its ref tells.
        """
        self._root = root
        self._subject = subject
        config = read_config(None, directory=root)
        self._settings = {entry.key: entry.value for entry in config}
        self._overrides = _filter_overrides(config)
        self._variables: Mapping[str, str] = {}
        if is_opened or self._has_opened_ref():
            # In the user's tree, a filter would find another version of its file, and LFS trusts its size.
            settings = self._settings | self._overrides
            self._overrides |= started_in(common_directory(root.absolute()), settings, is_git_directory=True)
            self._variables = NO_FETCH

    def _has_opened_ref(self) -> bool:
        ref = f"{OPENED_REFS}/{self._root.resolve().name}"
        return (self._root / ".git").is_file() and bool(self.git("for-each-ref", ref))

    def fetch_missing(self, commit: str, *, is_sparse: bool) -> None:
        """In a partial clone, fetch the blobs that a checkout of `commit` needs.

        With `is_sparse`, fetch only the files that differ from HEAD.
        """
        if is_partial_clone(self._settings):
            self.git(*fetching_diff("HEAD" if is_sparse else EMPTY_TREE, commit))

    def changes(self) -> list[str]:
        """Return the paths that differ from HEAD, including new files that git does not ignore.

        A path that ends with a slash is another repository: a nested one, or a submodule with changes.
        """
        paths = {line[3:] for line in self._status()}
        for line in self._list("ls-files", "--stage") if (self._root / ".gitmodules").exists() else ():
            path = line.partition("\t")[2]
            is_submodule = line.startswith(_SUBMODULE) and (self._root / path / ".git").exists()
            if is_submodule and WorkingTree(self._root / path).changes():
                paths.add(f"{path}/")
        return sorted(paths)

    def commit(self, paths: Sequence[str]) -> str:
        """Commit these changes on top of HEAD, and return the id. Untouched files give the same id again.

        As with `git add`, a file that matches the index is taken from there. So it needs no filter, and
        may be outside a sparse checkout.
        """
        unstaged = {line[3:] for line in self._status() if line[1] != " "}.intersection(paths)
        edited = sorted(filter(self._is_present, unstaged))
        deleted = unstaged.difference(edited)
        self._check_committable(paths, edited)
        staged = self._index_entries(set(paths) - deleted)
        with tempfile.TemporaryDirectory() as scratch:
            index = {"GIT_INDEX_FILE": os.path.join(scratch, "index")}
            self.git("read-tree", "HEAD", variables=index)
            # Removals come first, since a file may have taken the place of a folder, or the reverse.
            self.git("update-index", "--force-remove", "-z", "--stdin", paths=paths, variables=index)
            self.git("update-index", "-z", "--index-info", paths=staged, variables=index)
            self.git("update-index", "--add", "-z", "--stdin", paths=edited, variables=index)
            tree = self.git("write-tree", "--missing-ok", variables=index).strip()
        identity = self._identity(list(filter(self._is_present, paths)))
        message = message_for(self.git("branch", "--show-current").strip())
        arguments = ("commit-tree", "--no-gpg-sign", "-p", "HEAD", "-m", message, tree)
        return self.git(*arguments, variables=identity).strip()

    def _status(self) -> list[str]:
        options = ("--porcelain", "--no-renames", "--untracked-files=all", "--ignore-submodules=dirty")
        return self._list("status", *options)

    def _index_entries(self, paths: Collection[str]) -> list[str]:
        return [entry for entry in self._list("ls-files", "--stage") if entry.partition("\t")[2] in paths]

    def _is_present(self, path: str) -> bool:
        """Return whether a file, a symlink or a submodule is at this path, and not behind a symlink."""
        full = self._root.resolve() / path
        is_entry = full.is_symlink() or full.is_file() or (full / ".git").exists()
        return is_entry and os.path.realpath(full.parent) == str(full.parent)

    def _check_committable(self, paths: Sequence[str], edited: Sequence[str]) -> None:
        if unmerged := self._list("ls-files", "--unmerged"):
            path = unmerged[0].partition("\t")[2]
            raise BadInput(
                self._subject, f"{path!r} has an unresolved conflict", "Resolve it, and `git add` it"
            )
        for path in paths:
            if path.endswith("/"):
                reason = f"the changes in {path!r} belong to another repository"
                raise BadInput(self._subject, reason, "Commit them in their submodule, or ignore the folder")
        fields = self._list("check-attr", "--stdin", "filter", paths=edited)
        for path, name in zip(fields[::3], fields[2::3], strict=True):
            # Without its filter, a file that git would encrypt would be committed in plain text.
            if any(self._overrides.get(f"filter.{name}.{key}") == "" for key in ("clean", "process")):
                reason = f"{path!r} needs the filter {name!r} of the repository's own settings"
                raise BadInput(self._subject, reason, "Commit this file yourself")

    def _identity(self, paths: Sequence[str]) -> dict[str, str]:
        """Return the user as author and committer, at the time of the last edit."""
        head = int(self.git("rev-list", "--timestamp", "-1", "HEAD", "--").split()[0])
        edited = max([head, *(int((self._root / path).lstat().st_mtime) for path in paths)])
        name = self.git("config", "--default", "codeconvoy", "user.name").strip()
        email = self.git("config", "--default", "", "user.email").strip()
        return {
            f"GIT_{who}_{what}": os.environ.get(f"GIT_{who}_{what}", value)
            for who in ("AUTHOR", "COMMITTER")
            for what, value in (("NAME", name), ("EMAIL", email), ("DATE", f"@{edited} +0000"))
        }

    def _list(self, command: str, *options: str, paths: Sequence[str] = ()) -> list[str]:
        return self.git(command, "-z", *options, paths=paths).split("\0")[:-1]

    def git(
        self, *arguments: str, paths: Sequence[str] = (), variables: Mapping[str, str] | None = None
    ) -> str:
        """Run git here, without the programs that the repository's own settings name."""
        settings = {**self._overrides, "core.splitIndex": "false"}
        further = {**self._variables, **(variables or {})}
        try:
            return git(
                None,
                arguments,
                given=nul_terminated(paths),
                further=further,
                config=settings,
                directory=self._root,
            )
        except GitFailed as failed:
            reason = f"`git {arguments[0]}` has failed in {self._root}: {failed.reason}"
            raise BadInput("repository", reason, "See whether `git status` works there") from failed
