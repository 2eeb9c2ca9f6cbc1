"""The git worktrees of `convoy open`: one for the results of each branch, and one for each task.

Each has a detached HEAD, and a ref to the commit of its files as they were last saved: opened, or handed
back. Whatever differs from that commit is the user's work.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

import pygit2

from codeconvoy.orchestrator.actions.project.uncommitted import WorkingTree, untracked_in_the_way
from codeconvoy.orchestrator.fleet.settings import WORKTREES, find_worktrees
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.git.linked_worktrees import OPENED_REFS, common_directory
from codeconvoy.workers.git.transport.command import read_config
from codeconvoy.workers.git.trees import changed_files, files_of
from codeconvoy.workers.git.trial_merges import merge_trees
from codeconvoy.workers.result.identity import opened_worktree_name, repository_name
lazy from codeconvoy.orchestrator.actions.project.held_back import runnable_files

_NAMED = 10
_HELD_BACK = "Hold back the hooks and settings that agents have changed"
_FILES = "The files of a worktree"


@dataclass(frozen=True, slots=True)
class WorktreeVersion:
    """The commits that `convoy open` checks out in a worktree."""

    trusted: str
    """The latest commit that people made. Hooks and settings that agents have changed are taken from it."""
    head: str
    files: str
    """`head` with the edits of a draft."""


@dataclass(frozen=True, slots=True)
class Worktree:
    """The worktree of `convoy open` for a result or a task. If git fails, methods raise `BadInput`."""

    path: Path

    @classmethod
    def of_result(cls, data: Path, base: Base) -> Worktree:
        return cls(find_worktrees(data) / result_worktree_name(base))

    @classmethod
    def of_task(cls, data: Path, task: Task) -> Worktree:
        """Return the worktree of `convoy open` for a task. Its retries and follow-ups share it."""
        return cls(find_worktrees(data) / (task.task_id, *task.continues)[-1][:SHORT_ID])

    @classmethod
    def all_in(cls, data: Path) -> list[Worktree]:
        return [cls(file.parent) for file in sorted(find_worktrees(data).glob("*/.git"))]

    @classmethod
    def all_of(cls, repo: pygit2.Repository) -> list[Worktree]:
        """Return the worktrees of a repository, whichever fleet has opened them."""
        paths = sorted(Path(repo.lookup_worktree(name).path) for name in repo.list_worktrees())
        return [cls(path) for path in paths if path.parent.name == WORKTREES and cls(path).exists]

    @property
    def exists(self) -> bool:
        return (self.path / ".git").exists()

    @property
    def is_of_one_job(self) -> bool:
        """Whether the worktree's folder is named after the id of a job or a task, and not after a branch."""
        return re.fullmatch(f"[0-9a-f]{{{SHORT_ID}}}", self.path.name) is not None

    @property
    def _saved(self) -> str:
        return f"{OPENED_REFS}/{self.path.name}"

    def is_detached(self) -> bool:
        """Return whether `convoy open` has made this worktree, and its HEAD is still detached."""
        if self.path.parent.name != WORKTREES or not self.exists:
            return False
        repo = self._repository()
        return repo.head_is_detached and self._saved in repo.references

    def open(
        self, repository: Path, version: WorktreeVersion, *, carries_edits: bool = False
    ) -> tuple[list[str], bool]:
        """Create the worktree, or update it unless the user has worked in it. The draft's edits are staged.

        With `carries_edits`, a version without a draft is checked out beneath any uncommitted edits, as
        by `git switch`. Otherwise a lock file that an installer has touched would keep out all later results.

        Returns the files whose changes are held back since they could run, and whether it is up to date.
        """
        repo = pygit2.Repository(str(repository))
        held_back = _held_back(repo, version)
        has_work = self.exists and bool(self.edited_files() or self.has_unsaved_work())
        if has_work and not carries_edits:
            return held_back, False
        head, files = (
            _with_files_of(repo, commit, version.trusted, held_back)
            for commit in (version.head, version.files)
        )
        # The parents keep the files that are held back, and tell HEAD from the user's own commits.
        saved = _commit(repo, _tree_of(repo, files).id, [head, version.files], _FILES)
        if self.exists and saved == self._saved_commit(repo):
            return held_back, True
        if self.exists and not has_work and self._has_file_in_the_way(repo, files):
            return held_back, False
        if has_work and not self._can_carry_edits(repo, files):
            return held_back, False
        users = WorkingTree(repository, "worktree")
        is_new = not self.exists
        if is_new:
            # With --force, git forgets an earlier worktree at this path that was deleted by hand.
            add = ("worktree", "add", "--force", "--detach", "--no-checkout", "--", str(self.path), head)
            users.git(*add)
        tree = self._tree()
        try:
            users.fetch_missing(
                files, is_sparse=Path(self._repository().path, "info/sparse-checkout").exists()
            )
            if has_work:
                tree.git("update-index", "-q", "--refresh")
                tree.git("read-tree", "-m", "-u", "HEAD", files)
            else:
                tree.git("read-tree", "--reset", "-u", files)
        except BadInput:
            if is_new:  # without its ref, it could not be opened again
                self.remove()
            raise
        tree.git("update-ref", "--no-deref", "HEAD", head)
        self.mark_saved(saved)
        return held_back, True

    def commit(self) -> str:
        """Return a commit with the files as they are now, except ignored ones. No ref changes."""
        tree = self._tree()
        return tree.commit(tree.changes())

    def mark_saved(self, commit: str) -> None:
        self._tree().git("update-ref", self._saved, commit)

    def edited_files(self) -> list[str]:
        """Return the files that the user has changed since they were saved, committed or not."""
        repo = self._repository()
        return list(changed_files(repo, self._saved_commit(repo), self.commit()))

    def has_unsaved_work(self) -> bool:
        """Return whether the worktree has edits or commits that are on no branch and in no task's draft."""
        tree = self._tree()
        if not self.edited_files():
            return self._has_commits_without_ref()
        return bool(tree.changes() or tree.git("rev-list", "-1", "HEAD", "--not", "--branches", "--remotes"))

    def own_commits(self, branch: str, result: str) -> list[str]:
        """Return the ids of the commits that the user has made in this worktree, oldest first.

        Commits are left out if `result` contains them, or if `branch` contains them or cherry-picked copies
        of them.
        """
        hidden = ("--not", self._saved_commit(self._repository()), result)
        options = ("--reverse", "--no-merges", "--cherry-pick", "--right-only")
        return self._tree().git("rev-list", *options, f"{branch}...HEAD", *hidden).split()

    def new_messages(self, branch: str = "") -> list[str]:
        """Return the messages of the commits that the user has made here since the last open or hand-back.

        Commits that `branch` contains are left out.
        """
        hidden = (self._saved_commit(self._repository()), *filter(None, [branch]))
        options = ("-z", "--reverse", "--no-merges", "--first-parent", "--ignore-missing", "--format=%B")
        log = self._tree().git("log", "--no-show-signature", *options, "HEAD", "--not", *hidden, "--")
        return [message.strip() for message in log.split("\0") if message.strip()]

    def uncommitted_files(self) -> list[str]:
        """Return the files with edits of the user that are in no commit, and were not handed back."""
        return sorted(set(self._tree().changes()) & set(self.edited_files()))

    def ignored_files(self) -> list[str]:
        options = ("-z", "--others", "--ignored", "--exclude-standard", "--directory")
        return self._tree().git("ls-files", *options).split("\0")[:-1]

    def merge_edits(self, edited: str, version: WorktreeVersion) -> str:
        """Merge the user's edits in this worktree into the agent's latest files, and return the commit.

        `edited` is a commit with the worktree's files, and `version.files` is a commit with the agent's.

        Raises:
            BadInput: they conflict with what an agent has done since the worktree was opened.
        """
        repo = self._repository()
        base, ours, theirs = (
            _tree_of(repo, commit) for commit in (self._saved_commit(repo), version.files, edited)
        )
        index = merge_trees(repo, base, ours, theirs)
        users = {next(filter(None, sides)).path: sides[2] for sides in index.conflicts or ()}
        if conflicts := sorted(users.keys() - _held_back(repo, version)):
            reason = (
                f"an agent has changed the same lines since it was opened: {first_names(conflicts, _NAMED)}"
            )
            remedy = (
                f"Merge them in {self.path}, or take the agent's: git checkout {version.files[:12]} -- FILE"
            )
            raise BadInput("worktree", reason, remedy)
        for path, entry in users.items():
            del index.conflicts[path]
            if entry is not None:
                index.add(entry)
        return _commit(repo, index.write_tree(repo), [version.head], _FILES)

    def remove(self) -> None:
        common = common_directory(self.path)
        # With `safe.bareRepository`, git refuses to start in a git directory.
        main = WorkingTree(Path(pygit2.Repository(str(common)).workdir or common), "worktree")
        main.git("worktree", "remove", "--force", "--", str(self.path))
        main.git("update-ref", "-d", self._saved)

    def _has_commits_without_ref(self) -> bool:
        return bool(
            self._tree().git("rev-list", "-1", "HEAD", "--not", "--exclude=refs/stash", "--glob=refs/*")
        )

    def _can_carry_edits(self, repo: pygit2.Repository, commit: str) -> bool:
        if not self.is_detached() or self._has_commits_without_ref():
            return False
        tree = self._tree()
        head = str(self._repository().head.target)
        changed = changed_files(repo, head, commit)
        in_the_way = untracked_in_the_way(self.path, changed, files_of(repo, head), tree.git)
        return changed.keys().isdisjoint(tree.changes()) and not any(in_the_way)

    def _has_file_in_the_way(self, repo: pygit2.Repository, commit: str) -> bool:
        """Return whether a commit adds a file that is here already. git would overwrite an ignored one."""
        saved = self._saved_commit(repo)
        changed = changed_files(repo, saved, commit)
        return any(untracked_in_the_way(self.path, changed, files_of(repo, saved), self._tree().git))

    def _tree(self) -> WorkingTree:
        return WorkingTree(self.path, "worktree", is_opened=True)

    def _repository(self) -> pygit2.Repository:
        try:
            return pygit2.Repository(str(self.path), pygit2.enums.RepositoryOpenFlag.NO_SEARCH)
        except pygit2.GitError as error:
            remedy = "Run `git worktree repair` in its clone. If that was deleted, delete this folder too"
            raise BadInput("worktree", f"{self.path} can't be read: {error}", remedy) from error

    def _saved_commit(self, repo: pygit2.Repository) -> str:
        if (reference := repo.references.get(self._saved)) is None:
            remedy = f"Save what you need of it, and run: git worktree remove --force {self.path}"
            raise BadInput("worktree", f"its ref {self._saved} is gone, so your edits are unknown", remedy)
        return str(reference.target)


def result_worktree_name(base: Base) -> str:
    return opened_worktree_name(repository_name(base.repository, base.identity), base.ref)


def _held_back(repo: pygit2.Repository, version: WorktreeVersion) -> list[str]:
    commits = (version.head, version.files)
    changed = {path for commit in commits for path in changed_files(repo, version.trusted, commit)}
    return runnable_files(changed, read_config(Path(repo.path)))


def _with_files_of(repo: pygit2.Repository, commit: str, source: str, paths: Sequence[str]) -> str:
    """Return a child of `commit` in which these paths are as in `source`; the commit if they are already."""
    old = _tree_of(repo, commit)
    wanted = _tree_of(repo, source)
    index = pygit2.Index()
    index.read_tree(old)
    entries: Mapping[str, pygit2.Object] = {path: wanted[path] for path in paths if path in wanted}
    for path in paths:
        if path in index:
            index.remove(path)
    for path, entry in entries.items():
        if not isinstance(entry, pygit2.Tree):
            index.add(pygit2.IndexEntry(path, entry.id, entry.filemode))
    tree = index.write_tree(repo)
    if tree == old.id:
        return commit
    return _commit(repo, tree, [commit], _HELD_BACK)


def _tree_of(repo: pygit2.Repository, commit: str) -> pygit2.Tree:
    return repo[commit].peel(pygit2.Tree)


def _commit(repo: pygit2.Repository, tree: pygit2.Oid, parents: Sequence[str], message: str) -> str:
    """Create a commit whose id depends only on the arguments, so reopening a worktree changes nothing."""
    time = repo[parents[0]].peel(pygit2.Commit).commit_time
    author = pygit2.Signature("codeconvoy", "codeconvoy@localhost", time, 0)
    return str(repo.create_commit(None, author, author, f"{message}\n", tree, list(dict.fromkeys(parents))))
