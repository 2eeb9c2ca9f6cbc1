"""Describes how a local branch differs from the remote's, and the git commands that bring them in step."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from typing import Self

import pygit2

from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.workers.git.trailers import of_commit
from codeconvoy.workers.git.trial_merges import merge_commits

_NAMED_FILES = 3


@dataclass(frozen=True, slots=True, kw_only=True)
class Divergence:
    """The commits that a local branch is ahead of and behind its remote, and the commands to sync them.

    Commits are listed newest first. A command is empty if it is not needed.
    """

    ahead: Sequence[pygit2.Commit] = ()
    behind: Sequence[pygit2.Commit] = ()
    fork: str = ""
    """The last commit that both have, if any."""
    pull: str = ""
    push: str = ""
    conflicts: Sequence[str] = ()
    """The files in which the pull conflicts."""
    reset: str = ""
    """Moves the branch to the remote's, and keeps uncommitted edits."""
    workspaces: frozenset[str] = frozenset()
    """If the pull conflicts and `ahead` has no work of a person, the workspaces that have made it."""
    is_superseded: bool = False
    """The result has all the work of `ahead` in a later version, so a reset loses nothing."""

    def after_carrying(self, carried: Collection[str]) -> Self:
        """Return a copy that advises a reset if the `carried` workspaces made all the local-only commits.

        The goals of those workspaces were rebased onto the remote's branch, so a reset loses no work.
        """
        return replace(self, is_superseded=bool(self.workspaces) and self.workspaces.issubset(carried))

    @property
    def manual_merge(self) -> str:
        """The instruction to pull and resolve conflicts by hand before `command`; empty if not needed."""
        if self.is_superseded or not self.conflicts:
            return ""
        files = first_names(self.conflicts, _NAMED_FILES)
        return f"run `{self.pull}`, resolve its conflicts in {files} yourself, and commit"

    @property
    def catch_up(self) -> str:
        """The command that gives the branch the remote's commits; empty if that takes a manual merge."""
        if self.is_superseded:
            return self.reset
        return "" if self.conflicts else self.pull

    @property
    def command(self) -> str:
        """The command that makes the two branches equal."""
        if self.is_superseded:
            return self.reset
        return " && ".join(filter(None, (self.catch_up, self.push)))

    @property
    def advice(self) -> str:
        return "; then ".join(filter(None, (self.manual_merge, self.command)))


def workspaces_of(repo: pygit2.Repository, commits: Sequence[pygit2.Commit]) -> frozenset[str]:
    """Return the workspaces that have made some commits; none if any commit may hold a person's work."""
    names = set()
    for commit in commits:
        if trailers := of_commit(commit):
            names.add(trailers.workspace)
        elif not _is_automatic_merge(repo, commit):
            return frozenset()
    return frozenset(names)


def _is_automatic_merge(repo: pygit2.Repository, commit: pygit2.Commit) -> bool:
    match commit.parent_ids:
        case [ours, theirs]:
            merged = merge_commits(repo, str(ours), str(theirs))
            return merged.conflicts is None and len(commit.tree.diff_to_index(merged)) == 0
    return False
