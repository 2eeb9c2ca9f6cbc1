"""Merges a commit into the user's working tree with the `git` command, without touching uncommitted work.

git itself overwrites ignored files, resets those marked `assume-unchanged` when it refuses a merge, and would
commit staged ones with a squash. So all of them are checked first.
Hooks don't run, since an agent may have edited what they call. The user's merge drivers and signing apply,
and so do the filters of the files that the merge writes. A merge that changes a script of theirs is refused.
"""

import os
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from pathlib import Path, PurePosixPath

import pygit2

from codeconvoy.orchestrator.actions.project.held_back import program_files
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.excerpts import first_names
from codeconvoy.workers.git.command import GitFailed, git, read_config
from codeconvoy.workers.git.merged import conflicts_of, touched_paths
from codeconvoy.workers.git.picks import picked_trees, scratch_commit
from codeconvoy.workers.git.source import FETCH, open_source
from codeconvoy.workers.git.trees import changed_files, files_of
from codeconvoy.workers.git.trial_merges import merge_commits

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
_FILTER = re.compile(r"filter\.(.*)\.(?:clean|smudge|process|required)")
_STORAGE_FILTER = re.compile(r"lfs|git-crypt(-.+)?")
"""The filters that stay on, or the stash of `git merge` would store large files and plain secrets."""
_CHECK_TRAILER = re.compile(rb"^Convoy-Check: .*\n", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class TrialMerge:
    """A merge into `HEAD` that has been worked out, and has changed nothing yet."""

    commit: str
    base: str | None
    """The merge base, if it is not the one that git would find."""
    tree: pygit2.Oid | None
    """The files after the merge; None if it has conflicts."""
    conflicts: Sequence[str] = ()


class MergeTarget:
    """A working tree with its `HEAD`. If git fails, the methods raise `BadInput`."""

    def __init__(self, root: Path, cache: Path) -> None:
        source = open_source(str(root), "HEAD", cache)
        if source.opened.is_bare:
            raise BadInput("repository", f"{root} has no working tree", "Run this in a clone of it")
        self.root = root
        self.repo = source.repo
        self.head = source.commit
        self.branch = "" if source.opened.head_is_detached else source.opened.head.shorthand
        self._git_directory = Path(source.opened.path)
        self._overrides: Mapping[str, str] = {}
        """The settings for commands that run while the merged files are in the working tree."""

    def check_idle(self) -> None:
        # The user may have gone on working during a question or a check.
        branch = self._git("branch", "--show-current").strip()
        if self.current_commit() != self.head or branch != self.branch:
            raise BadInput("repository", "HEAD has moved meanwhile", "Nothing was changed. Apply it again")
        for name, operation in _IN_PROGRESS.items():
            if (self._git_directory / name).exists():
                raise BadInput("repository", f"a {operation} is in progress", "Finish it: see `git status`")
        if conflicts := self._conflicts():
            reason = f"it has unresolved conflicts: {first_names(conflicts, _NAMED)}"
            raise BadInput("repository", reason, "Resolve them: see `git status`")

    def fetch(self, repository: str, commit: str) -> None:
        """Get a commit from another repository. No ref changes."""
        self._git("fetch", *FETCH, "--", repository, commit)

    def work_out(self, commit: str, base: str | None) -> TrialMerge:
        """Return what merging a commit would give, unless it would touch uncommitted work."""
        self._prepare(commit, base)
        ours = self._child_of(base, self.head) if base else self.head
        theirs = self._child_of(base, commit) if base else commit
        arguments = ("merge-tree", "--stdin", "--name-only", "--no-messages")
        try:
            output = git(None, arguments, given=f"{ours} {theirs}\n".encode(), directory=self.root)
        except GitFailed:  # git before 2.39; libgit2 knows none of the user's merge drivers
            merged = merge_commits(self.repo, ours, theirs)
            conflicts = conflicts_of(merged)
            merged_tree = None if conflicts else merged.write_tree(self.repo)
            return TrialMerge(commit, base, merged_tree, conflicts)
        status, tree, *paths = output.rstrip("\0").split("\0")
        return TrialMerge(commit, base, pygit2.Oid(hex=tree) if status == "1" else None, paths)

    def merge(self, merge: TrialMerge, message: str, *, must_match: bool) -> list[str]:
        """Merge a commit, by a fast-forward if git's settings allow one. Return the files that conflict.

        With `must_match`, only the tree that was worked out is committed.
        """
        self._prepare(merge.commit, None)
        try:
            conflicts = self._combine(
                "merge", "--no-squash", "--no-commit", "--no-autostash", "-m", message, merge.commit
            )
        except BadInput as error:
            raise BadInput(error.field, error.reason, "See `git status`, or try --squash") from error
        if not conflicts and (self._git_directory / "MERGE_HEAD").exists():
            self._commit_staged(merge, "--no-edit", must_match=must_match)
        return conflicts

    def squash(self, merge: TrialMerge, message: str, *, must_match: bool) -> list[str]:
        """Do what `merge` does, as one commit with a single parent."""
        self._git("var", "GIT_COMMITTER_IDENT")  # fails without an identity, before a file has changed
        self._prepare(merge.commit, merge.base)
        if merge.base is None:
            options = ("--squash", "--no-commit", "--ff", "--no-autostash")
            conflicts = self._combine("merge", *options, merge.commit)
        else:
            conflicts = self._combine("cherry-pick", "--no-commit", self._child_of(merge.base, merge.commit))
        # `git commit` offers this message after the user has resolved the conflicts.
        (self._git_directory / "MERGE_MSG").unlink(missing_ok=True)
        (file := self._git_directory / "SQUASH_MSG").write_text(message, encoding="utf-8")
        if not conflicts:
            self._commit_staged(merge, "--allow-empty", "-F", str(file), must_match=must_match)
        return conflicts

    def rebase(self, merge: TrialMerge, commits: Sequence[pygit2.Commit]) -> bool:
        """Add copies of these commits, if they lead to the tree of the merge. Return whether they do."""
        trees = picked_trees(self.repo, commits, self.head)
        if trees is None or trees[-1] != merge.tree:
            return False
        # Unlike `git commit`, `git commit-tree` ignores this setting.
        is_signed = self._git("config", "--type=bool", "--default=false", "commit.gpgSign").strip() == "true"
        tip = self.head
        for commit, tree in zip(commits, trees[1:], strict=True):
            tip = self._copy(commit, tree, tip, is_signed=is_signed)
        self.check_idle()
        self._prepare(tip, None)
        self._git("merge", "--ff-only", "--no-squash", "--no-autostash", tip)
        return True

    def _copy(self, commit: pygit2.Commit, tree: pygit2.Oid, parent: str, *, is_signed: bool) -> str:
        zone = timezone(timedelta(minutes=commit.author.offset))
        author = {
            "GIT_AUTHOR_NAME": os.fsdecode(commit.author.raw_name),
            "GIT_AUTHOR_EMAIL": os.fsdecode(commit.author.raw_email),
            "GIT_AUTHOR_DATE": datetime.fromtimestamp(commit.author.time, zone).isoformat(),
        }
        message = _CHECK_TRAILER.sub(b"", commit.raw_message)  # the gate has checked other files
        signing = "--gpg-sign" if is_signed else "--no-gpg-sign"
        arguments = ("commit-tree", signing, "-p", parent, str(tree))
        return self._git(*arguments, given=message, further=author).strip()

    def _child_of(self, base: str, commit: str) -> str:
        """Return a commit with the files of another one, so that git takes `base` as the merge base."""
        return scratch_commit(self.repo, self.repo[commit].peel(pygit2.Tree).id, [base])

    def _commit_staged(self, merge: TrialMerge, *options: str, must_match: bool) -> None:
        # A setting such as `branch.NAME.mergeOptions` applies only to the real merge.
        if must_match and self._git("write-tree").strip() != str(merge.tree):
            self._git("reset", "--merge")
            reason = "its merge settings give other files than those that were checked"
            raise BadInput("repository", reason, "Nothing was changed. To skip the check, add --no-check")
        self._git("commit", "--quiet", *options, remedy=_STAGED)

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

    def _prepare(self, commit: str, base: str | None) -> None:
        """Check that a merge would neither overwrite uncommitted work nor run a file that it brings."""
        touched = self._touched_paths(commit, base)
        self._overrides = {}  # only with its filter can git tell whether a file was edited
        self._check_untouched(touched)
        self._overrides = self._unneeded_filters(touched)
        config = [
            entry for entry in read_config(None, directory=self.root) if entry.key not in self._overrides
        ]
        if keys := program_files(touched, config, self.root):
            named = first_names([f"{path} ({key})" for path, key in sorted(keys.items())], _NAMED)
            reason = f"the result changes what git runs during a merge, outside the sandbox: {named}"
            remedy = "Nothing was changed. Read `convoy diff`, then merge the result branch with git"
            raise BadInput("repository", reason, remedy)

    def _unneeded_filters(self, touched: Collection[str]) -> dict[str, str]:
        """Return settings that turn off the filters of other files, which git runs to refresh its index."""
        if any(os.path.basename(path).lower() == ".gitattributes" for path in touched):
            return {}
        paths = b"".join(os.fsencode(path) + b"\0" for path in touched)
        needed = self._git("check-attr", "-z", "--stdin", "filter", given=paths).split("\0")[2::3]
        filters = (_FILTER.fullmatch(entry.key) for entry in read_config(None, directory=self.root))
        unneeded = (match for match in filters if match and match[1] not in needed)
        return {match[0]: "" for match in unneeded if not _STORAGE_FILTER.fullmatch(match[1])}

    # Uncommitted work -----------------------------------------------------------------------------

    def _check_untouched(self, touched: Collection[str]) -> None:
        status = self._list("status", "--porcelain", "--no-renames", "--untracked-files=no")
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
            tag = line[0]
            path = line[2:]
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

    def _git(
        self,
        *arguments: str,
        remedy: str = "See `git status`",
        given: bytes = b"",
        further: Mapping[str, str] | None = None,
    ) -> str:
        try:
            return git(
                None, arguments, directory=self.root, given=given, further=further, config=self._overrides
            )
        except GitFailed as failed:
            raise BadInput(
                "repository", f"`git {arguments[0]}` has failed: {failed.reason.rstrip('.')}", remedy
            ) from failed
