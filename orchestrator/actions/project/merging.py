"""Merges a commit into the user's working tree with the `git` command, without touching uncommitted work.

git itself overwrites ignored files, resets those marked `assume-unchanged` when it refuses a merge, and would
commit staged ones with a squash. So all of them are checked first.
The user's filters, merge drivers and signing apply. Hooks don't run, since an agent may have edited them.
"""

import os
from collections.abc import Collection, Iterator
from pathlib import Path, PurePosixPath

import pygit2

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.excerpts import first_names
from codeconvoy.workers.git.command import GitFailed, git
from codeconvoy.workers.git.merged import touched_paths
from codeconvoy.workers.git.source import FETCH, open_source
from codeconvoy.workers.git.trees import changed_files, files_of

_NAMED = 10
_STAGED = "The changes are staged: run `git commit`, or drop them with `git reset --merge`"
_IN_PROGRESS = {
    "rebase-merge": "rebase",
    "rebase-apply": "rebase",
    "MERGE_HEAD": "merge",
    "CHERRY_PICK_HEAD": "cherry-pick",
    "REVERT_HEAD": "revert",
    "BISECT_LOG": "bisect",
}
"""git's unfinished operations, by their entries in the git directory."""


class MergeTarget:
    """A working tree with its `HEAD`. If git fails, the methods raise `BadInput`."""

    def __init__(self, root: Path, cache: Path) -> None:
        source = open_source(str(root), "HEAD", cache)
        if source.opened.is_bare:
            raise BadInput("repository", f"{root} has no working tree", "Run this in a clone of it")
        self.root, self.repo, self.head = root, source.repo, source.commit
        self.branch = "" if source.opened.head_is_detached else source.opened.head.shorthand
        self._git_directory = Path(source.opened.path)

    def check_idle(self) -> None:
        if self.current_commit() != self.head:  # as while the user thinks about a question
            raise BadInput("repository", "HEAD has moved meanwhile", "Run the command again")
        for name, operation in _IN_PROGRESS.items():
            if (self._git_directory / name).exists():
                raise BadInput("repository", f"a {operation} is in progress", "Finish it: see `git status`")
        if conflicts := self._conflicts():
            reason = f"it has unresolved conflicts: {first_names(conflicts, _NAMED)}"
            raise BadInput("repository", reason, "Resolve them: see `git status`")

    def fetch(self, repository: str, commit: str) -> None:
        """Get a commit from another repository. No ref changes."""
        self._git("fetch", *FETCH, "--", repository, commit)

    def merge(self, commit: str, message: str) -> list[str]:
        """Merge a commit, by a fast-forward if git's settings allow one. Return the files that conflict."""
        self._check_untouched(commit, None)
        try:
            return self._combine("merge", "--no-squash", "--commit", "--no-autostash", "-m", message, commit)
        except BadInput as error:
            is_staged = (self._git_directory / "MERGE_HEAD").exists()  # as when the commit can't be signed
            remedy = _STAGED if is_staged else "See `git status`, or try --squash"
            raise BadInput(error.field, error.reason, remedy) from error

    def squash(self, commit: str, message: str, since: str | None) -> list[str]:
        """Commit the changes of a commit and its ancestors as one. Return the files that conflict.

        `since` is an ancestor that was squashed before, which git can't know to be the merge base.
        """
        self._git("var", "GIT_COMMITTER_IDENT")  # fails without an identity, before a file has changed
        self._check_untouched(commit, since)
        if since is None:
            conflicts = self._combine("merge", "--squash", "--no-commit", "--ff", "--no-autostash", commit)
        else:
            rest = self._git(
                "commit-tree", "--no-gpg-sign", "-p", since, "-m", "Squash", f"{commit}^{{tree}}"
            )
            conflicts = self._combine("cherry-pick", "--no-commit", rest.strip())
        # `git commit` offers this message after the user has resolved the conflicts.
        (self._git_directory / "MERGE_MSG").unlink(missing_ok=True)
        (file := self._git_directory / "SQUASH_MSG").write_text(message, encoding="utf-8")
        if not conflicts:
            self._git("commit", "--quiet", "--allow-empty", "-F", str(file), remedy=_STAGED)
        return conflicts

    def current_commit(self) -> str:
        return self._git("rev-parse", "HEAD").strip()

    def _combine(self, *arguments: str) -> list[str]:
        try:
            self._git(*arguments)
        except BadInput:
            if not (conflicts := self._conflicts()):
                raise
            return conflicts
        return []

    def _conflicts(self) -> list[str]:
        return sorted({line.partition("\t")[2] for line in self._list("ls-files", "--unmerged")})

    # Uncommitted work -----------------------------------------------------------------------------

    def _check_untouched(self, commit: str, base: str | None) -> None:
        status = self._list("status", "--porcelain", "--no-renames", "--untracked-files=no")
        touched = self._touched_paths(commit, base)
        staged = [line[3:] for line in status if line[0] != " "]
        edited = [line[3:] for line in status if line[3:] in touched]
        if paths := sorted({*edited, *self._hidden_edits(touched), *self._untracked_in_the_way(touched)}):
            reason = f"uncommitted work would be overwritten: {first_names(paths, _NAMED)}"
            raise BadInput("repository", reason, "Commit, stash or move these files first")
        if staged:
            reason = f"changes are staged: {first_names(staged, _NAMED)}"
            raise BadInput("repository", reason, "Commit, stash or unstage them first")

    def _hidden_edits(self, paths: Collection[str]) -> Iterator[str]:
        """Yield the paths whose edits `assume-unchanged` or `skip-worktree` hides from the status."""
        for line in self._list("ls-files", "-v"):
            tag, path = line[0], line[2:]
            if tag != "H" and path in paths and (self.root / path).is_file():
                content = self._git("hash-object", "--", path)
                if content != self._git("rev-parse", f":0:{path}"):
                    yield path

    def _touched_paths(self, commit: str, base: str | None) -> set[str]:
        """Return the paths that a merge writes or removes, also under the names that `HEAD` has for them."""
        base = base or str(self.repo.merge_base(pygit2.Oid(hex=self.head), pygit2.Oid(hex=commit)))
        touched = touched_paths(self.repo, base, self.head, commit)
        return touched | self._in_moved_folders(base, touched)

    def _in_moved_folders(self, base: str, paths: Collection[str]) -> set[str]:
        """Return the paths at which git may put new files, because `HEAD` has renamed their folder."""
        changed = changed_files(self.repo, base, self.head)
        left = {os.path.dirname(path) for path, (_, new) in changed.items() if new is None}
        entered = {os.path.dirname(path) for path, (old, _) in changed.items() if old is None}
        tree = self.repo[self.head].peel(pygit2.Tree)
        removed = {folder for folder in left if folder and folder not in tree}
        names = {os.path.basename(path) for path in paths if os.path.dirname(path) in removed}
        return {os.path.join(folder, name) for folder in entered for name in names}

    def _untracked_in_the_way(self, paths: Collection[str]) -> Iterator[str]:
        """Yield the untracked and ignored files at these paths, below them, or in place of their folders."""
        tracked = files_of(self.repo, self.head)
        for path in (PurePosixPath(name) for name in paths if name not in tracked):
            for name in map(str, (*reversed(path.parents[:-1]), path)):
                full = self.root / name
                if full.is_symlink() or not full.is_dir():
                    if os.path.lexists(full) and name not in tracked:
                        yield name
                    break
            else:
                yield from self._list("ls-files", "--others", "--", f":(literal){path}")

    def _list(self, command: str, *options: str) -> list[str]:
        return self._git(command, "-z", *options).split("\0")[:-1]

    def _git(self, *arguments: str, remedy: str = "See `git status`") -> str:
        try:
            return git(None, arguments, directory=self.root)
        except GitFailed as failed:
            raise BadInput(
                "repository", f"`git {arguments[0]}` has failed: {failed.reason.rstrip('.')}", remedy
            ) from failed
