"""Finds the changes that people have committed to a branch, and that a workspace does not have yet."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import pygit2
from pygit2.enums import SortMode

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.events import Entry
from codeconvoy.schemas.results import Published
from codeconvoy.workers.git.trailers import of_commit, short_task
from codeconvoy.workers.git.trees import changed_files
from codeconvoy.workers.runtime.projection.protocol import Change

type Differences = Mapping[str, tuple[Entry | None, Entry | None]]
"""Entries before and after, by path."""


@dataclass(frozen=True, slots=True)
class Lineage:
    """Maps the numbered changes of a workspace to the commits in its repository that hold them."""

    workspace: str
    base: str
    """The commit that the workspace began with."""
    changes: Sequence[Change]
    """The changes after `since`, in order."""
    published: Published | None = None
    """The last publication that the log knows."""
    since: int = 0
    """The number of published changes that were not read."""

    def after(self, number: int) -> Sequence[Change]:
        assert number >= self.since, "these changes were not read"
        return self.changes[number - self.since :]

    @property
    def last(self) -> int:
        """The number of the last change."""
        return self.since + len(self.changes)

    @property
    def rewritten(self) -> int:
        """The number of the last change whose commit people may have rewritten; 0 if they never did."""
        if self.published:
            return self.published.rewritten
        return 0

    def number_of(self, commit: pygit2.Commit) -> int | None:
        """Return the number of the change that a commit holds; None if this workspace did not make it."""
        trailers = of_commit(commit)
        if trailers is None or trailers.workspace != self.workspace:
            return None
        if not 0 < trailers.change - self.since <= len(self.changes):
            return None
        change = self.changes[trailers.change - self.since - 1]
        if short_task(trailers.task) == short_task(change.task_id):
            return trailers.change
        return None

    def newest_in(self, repo: pygit2.Repository, tip: str, hidden: Sequence[str] = ()) -> tuple[str, int]:
        """Return the newest commit of this workspace in the history of `tip`, and its change's number.

        If there is none, return the workspace's base commit and 0. The history of `hidden` is not searched.
        """
        known = self.base
        number = 0
        if self.published and contains(repo, tip, self.published.commit):
            known = self.published.commit
            number = self.published.change
        for commit in walk(repo, tip, [known, *hidden]):
            change = self.number_of(commit)
            if change is not None and change > self.rewritten:
                return str(commit.id), change
        return known, number

    def heads(self, repo: pygit2.Repository, tip: str) -> list[str]:
        """Return the newest commits whose content the workspace has, to tell what is new in `tip`.

        They are the last published commit (or else the base), the people's commits that were taken in since,
        and the workspace's newest own commit in the history of `tip`.
        """
        known = [self.base]
        since = 0
        if self.published and self.published.commit in repo:
            known = [self.published.commit]
            since = self.published.change
        known += [change.commit for change in self.after(since) if change.commit and change.commit in repo]
        own, _ = self.newest_in(repo, tip, known)
        return list(dict.fromkeys((*known, own)))


def walk(repo: pygit2.Repository, tip: str, hidden: Sequence[str]) -> pygit2.Walker:
    """Return the commits that `tip` contains and none of `hidden` does, children before parents."""
    walker = repo.walk(pygit2.Oid(hex=tip), SortMode.TOPOLOGICAL)
    for commit in hidden:
        walker.hide(pygit2.Oid(hex=commit))
    return walker


def contains(repo: pygit2.Repository, tip: str, commit: str) -> bool:
    """Return whether `commit` is `tip` or an ancestor of it. A pruned commit is no ancestor."""
    return tip == commit or (
        commit in repo and repo.descendant_of(pygit2.Oid(hex=tip), pygit2.Oid(hex=commit))
    )


def incoming(repo: pygit2.Repository, tip: str, heads: Sequence[str]) -> Differences | None:
    """Return the files that the commit `tip` has changed since its merge bases with the commits `heads`.

    `heads` are the commits that the workspace has already. Return None if one of them contains `tip`.

    Raises:
        BadInput: it has no ancestor in common with them.
    """
    if any(contains(repo, head, tip) for head in heads):
        return None
    first, *others = _merge_bases(repo, tip, heads)
    changes = changed_files(repo, first, tip)
    for other in others:
        # Both sides hold both: what only one of them has changed is already known.
        common = repo.merge_base(pygit2.Oid(hex=first), pygit2.Oid(hex=other))
        changed_here = changed_files(repo, str(common), first)
        for path, (old, new) in changed_files(repo, str(common), other).items():
            if path not in changed_here:
                changes[path] = new, changes.get(path, (old, old))[1]
    return {path: sides for path, sides in changes.items() if sides[0] != sides[1]}


def _merge_bases(repo: pygit2.Repository, tip: str, heads: Sequence[str]) -> list[str]:
    """Return the best common ancestor of a commit and each head."""
    candidates = (repo.merge_base(pygit2.Oid(hex=tip), pygit2.Oid(hex=head)) for head in heads)
    bases = list(dict.fromkeys(str(base) for base in candidates if base is not None))
    if not bases:
        reason = f"commit {tip[:12]} shares no history with the workspace"
        raise BadInput("branch", reason, "Choose another branch, or give the job a workspace of its own")
    return bases
