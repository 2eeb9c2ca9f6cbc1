"""Asks git for the commits, branches, stashes, worktrees and clones that a program has made."""

import asyncio
import os
import re
from collections.abc import Container, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

import pygit2

from codeconvoy.workers.checkouts.sandboxed_git import GitRunner, UnreadableCheckout
from codeconvoy.workers.git.incoming import contains
from codeconvoy.workers.git.trees import EMPTY_TREE
from codeconvoy.workers.sandbox.directory import Directory
from codeconvoy.workers.snapshots.git_directory import current_branch, detached_head
from codeconvoy.workers.snapshots.shared_objects import WORK_BRANCH
from codeconvoy.workers.snapshots.snapshots import SnapshotTree

_GIT_SECONDS = 60.0
MAX_COMMITS = 100
"""The number of commits whose messages are used."""
MOVED_COMMITS = "Your commits on snapshot"
"""The title of the commit that replaces a program's commits when its checkout moves."""
_MAX_MESSAGE_BYTES = 64 * 1024
_MAX_GRAPH_BYTES = 16 * 1024**2
_WORKTREES = ".git/worktrees"
_SIGNS_OF_USE = (".git/logs", ".git/COMMIT_EDITMSG", ".git/refs/stash")
"""Paths that show that a program has used git. With reflogs on, any commit or branch creates the first."""
_LIST_COMMITS = r"""
IFS= read -r folder
cd "$folder"
[ "$folder" = . ] || set -- --not --remotes  # what a clone has fetched is not the program's work
head=$(git rev-list --ignore-missing -1 HEAD --)
stashes=$(git rev-list --ignore-missing --walk-reflogs refs/stash --)
branches=$(git for-each-ref --format='%(objectname) %(refname:lstrip=2)' refs/heads)
printf '%s\0' "$head" "$stashes" "$branches"
{ cat; printf '%s\n' $head $stashes; echo "$branches" | cut -d ' ' -f 1; } | grep . |
  git rev-list --ignore-missing --stdin --parents --encoding=UTF-8 --format=%B%x00 "$@" --
"""
"""Prints the fields of a `CommitGraph`. Its folder and further revisions are read from stdin."""
_LIST_COPIES = r"""
read -r first
known="$first $(git rev-list -100 HEAD --branches -- || :)"
top=$(pwd -P)
{
  git worktree list --porcelain | sed -n 's/^worktree //p'
  cat
} | sort -u | while IFS= read -r folder; do
  [ "$folder" != "$top" ] && [ -e "$folder/.git" ] || continue
  # The listing skips each worktree in the checkout, so that counts even if git can't read it.
  case $folder in "$top"/*) link=$(grep -s /.git/worktrees/ "$folder/.git" || :) ;; *) link= ;; esac
  [ "$link$(git -C "$folder" rev-list --ignore-missing --no-walk $known --)" ] || continue
  if [ -f "$folder/.git" ]; then echo "worktree $folder"; else echo "clone $folder"; fi
done
"""
"""Reads a commit and then folders from stdin, one on each line. Prints those folders and those worktrees
that have this commit, or a recent one of the checkout."""
_ID = re.compile("[0-9a-f]{40}")
_BRANCH = re.compile(f"({_ID.pattern}) (.+)")
_COMMIT = re.compile(rb"\n?commit ([0-9a-f]{40})((?: [0-9a-f]{40})*)\n(.*)", re.DOTALL)


class OwnCommit(NamedTuple):
    parents: Sequence[str]
    message: str


@dataclass(frozen=True, slots=True)
class CommitGraph:
    """The refs of a checkout, as git has listed them. The program may have forged any of it."""

    head: str = ""
    stashes: Sequence[str] = ()
    """The commits of the stashes, the newest first."""
    branches: Mapping[str, str] = field(default_factory=dict)
    commits: Mapping[str, OwnCommit] = field(default_factory=dict)
    """The commits that are neither snapshots nor part of the project's history."""

    @classmethod
    def parse(cls, output: bytes, borrowed: pygit2.Repository) -> CommitGraph:
        """Parse git's listing of a checkout's HEAD, stashes, branches and commits.

        Commits that are in the shared repository, `borrowed`, are not the program's, and are left out. The
        exception are those into which a move to a newer snapshot has joined the program's commits.
        """
        head, stashes, branches, *records = (*output.split(b"\0"), b"", b"")
        commits = {
            match[1].decode(): OwnCommit(
                match[2].decode().split(), match[3][:_MAX_MESSAGE_BYTES].decode(errors="replace").strip()
            )
            for match in filter(None, map(_COMMIT.match, records))
            if match[3].startswith(MOVED_COMMITS.encode()) or match[1].decode() not in borrowed
        }
        tips = {name: tip for tip, name in _BRANCH.findall(os.fsdecode(branches))}
        return cls(os.fsdecode(head), _ID.findall(os.fsdecode(stashes)), tips, commits)

    def ancestry(self, tip: str, replaced: Mapping[str, str]) -> Iterator[str]:
        """Yield the program's commits that a tip contains and those that they build on, parents first.

        Args:
            tip: the commit to begin at.
            replaced: for some commits, another one that counts as the first parent.
        """
        waiting = [(tip, False)]
        seen = set[str]()
        while waiting:
            commit, has_parents_listed = waiting.pop()
            if has_parents_listed:
                yield commit
            elif commit and commit not in seen:
                seen.add(commit)
                parents = self.commits[commit].parents if commit in self.commits else ()
                waiting.append((commit, True))
                waiting += ((parent, False) for parent in (*reversed(parents), replaced.get(commit, "")))

    def find_fork(self, tip: str, merged: Container[str]) -> str:
        """Return the commit at which a branch forks, by following first parents from `tip`.

        That is the first commit that is in `merged`, or that the program has not made.
        """
        unmerged = {name: own for name, own in self.commits.items() if name not in merged}
        while tip in unmerged:
            tip = next(iter(unmerged.pop(tip).parents), "")
        return tip or EMPTY_TREE


class OwnCommits:
    """The commits of one checkout's program."""

    def __init__(self, path: Path, git: GitRunner | None, tree: SnapshotTree) -> None:
        self._path = path
        self._git = git
        self._history = tree.history
        self._shared = tree.shared
        self._repositories = tree.repositories
        self.snapshot = tree.commit()
        """The commit that stands for the checkout's snapshot."""
        self._replaced: dict[str, str] = {}
        """For each commit that a move has put on the program's branch, the commit that was there before."""
        self._graph = CommitGraph()
        self.has_copies = False
        """The last search has found a worktree or a clone."""
        self.timeout_seconds = _GIT_SECONDS
        """The time that git gets to read the checkout."""

    def note_move(self, old_tip: str, new_tip: str) -> None:
        """Record that a move to a newer snapshot has replaced the tip of the program's branch.

        The messages of the replaced commits can then still be found.
        """
        if new_tip != old_tip and _ID.fullmatch(old_tip):
            self._replaced[new_tip] = old_tip

    @property
    def were_replaced(self) -> bool:
        """Whether a move to a newer snapshot has squashed commits that the program had made."""
        return any(old not in self._history.store.repo for old in self._replaced.values())

    async def run_git(self, script: str, stdin: str, limit: int, deadline: float) -> bytes:
        """Run a script as `GitRunner.run` does, until a time on the event loop's clock."""
        if self._git is None:
            raise UnreadableCheckout("the checkout has no sandbox in which git could read it")
        try:
            async with asyncio.timeout_at(deadline):
                return await self._git.run(script, stdin, limit, self._shared)
        except TimeoutError:
            raise UnreadableCheckout("git did not read it in time") from None

    async def read(self, deadline: float) -> CommitGraph:
        """Read the refs and commits.

        Raises:
            UnreadableCheckout: git can't read them before this time on the event loop's clock.
        """
        with Directory(self._path) as directory:
            has_used_git = any(directory.blocking_path(path) == path for path in _SIGNS_OF_USE)
            # git can't run after the cache was emptied. Commit messages alone are not worth another turn.
            if not self._repositories.is_on_disk and _has_used_only_work_branch(directory):
                return self._graph
        if not has_used_git:
            self._graph = CommitGraph()
            return self._graph
        self._graph = await self.read_folder(".", deadline)
        return self._graph

    async def read_folder(self, folder: str, deadline: float) -> CommitGraph:
        """Read the refs and commits of the checkout or of one of its copies, as `read` does."""
        borrowed = (self.snapshot, *self._history.bases.tips.values())
        revisions = (*(f"^{commit}" for commit in borrowed), *self._replaced, *self._replaced.values())
        stdin = "".join(f"{line}\n" for line in (folder, *revisions))
        output = await self.run_git(_LIST_COMMITS, stdin, _MAX_GRAPH_BYTES, deadline)
        return await asyncio.to_thread(CommitGraph.parse, output, self._history.store.repo)

    async def find_copies(self, deadline: float, *, is_thorough: bool) -> Mapping[str, str]:
        """Return the folders of the project's other worktrees and clones in the sandbox, with their names.

        A clone leaves no sign in the checkout, so only a thorough search looks for one without a worktree.
        """
        with Directory(self._path) as directory:
            has_worktrees = directory.blocking_path(_WORKTREES) == _WORKTREES
        folders: Sequence[str] = ()
        may_have_clone = (is_thorough or self.has_copies) and self._repositories.is_on_disk
        if self._git and (has_worktrees or may_have_clone):
            folders = await self._git.list_other_repositories()
        output = b""
        if has_worktrees or folders:
            stdin = "".join(f"{line}\n" for line in (self._history.store.first, *folders))
            output = await self.run_git(_LIST_COPIES, stdin, _MAX_GRAPH_BYTES, deadline)
        self.has_copies = bool(output)
        names = filter(None, output.decode(errors="replace").split("\n"))
        return {name.partition(" ")[2]: name for name in names}

    @property
    def messages(self) -> Sequence[str]:
        """The messages of the commits that HEAD contained at the last `read`, the oldest first."""
        graph = self._graph
        commits = self._graph.commits
        # `git commit --amend --no-edit` gives the commit of a move another id.
        by_message = {commits[new].message: old for new, old in self._replaced.items() if new in commits}
        amended = {
            name: by_message[own.message] for name, own in commits.items() if own.message in by_message
        }
        kept = (
            commits[name] for name in graph.ancestry(graph.head, amended | self._replaced) if name in commits
        )
        messages = (commit.message for commit in kept if len(commit.parents) < 2)
        return [text for text in messages if text and not text.startswith(MOVED_COMMITS)][:MAX_COMMITS]

    async def detached_at(self) -> str:
        """Return the project's commit that the program has checked out instead of its branch; else empty.

        HEAD is detached at that commit, as during `git bisect`, or it is on a base branch or builds on one
        that lacks the snapshot. git runs only for a new commit on another branch than the first one.

        Raises:
            UnreadableCheckout: git can't read the commits.
        """
        history = self._history
        repo = self._history.store.repo
        with Directory(self._path) as directory:
            head = detached_head(directory)
            (branch, tip) = current_branch(directory)
        if _ID.fullmatch(head) and head in repo:
            return head
        tip = tip or head
        if branch == f".git/{history.branch}" or not history.bases.tips or not _ID.fullmatch(tip):
            return ""
        if tip not in repo and tip not in self._graph.commits:
            await self.read(asyncio.get_running_loop().time() + self.timeout_seconds)
        forks = [name for name in self._graph.ancestry(tip, {}) if name in repo]
        if any(contains(repo, fork, self.snapshot) for fork in forks):
            return ""
        shown = {*history.bases.tips.values(), *history.tags.values()}
        return next((fork for fork in forks if fork in shown), "")


def _has_used_only_work_branch(directory: Directory) -> bool:
    """Return whether the reflogs show neither a stash nor another branch, which could hold further work."""
    try:
        with directory.folder(".git/logs/refs") as refs, directory.folder(".git/logs/refs/heads") as heads:
            has_one_log = os.listdir(refs) == ["heads"] and os.listdir(heads) == [WORK_BRANCH]
    except OSError:
        return False
    return has_one_log and current_branch(directory)[0] == f".git/refs/heads/{WORK_BRANCH}"
