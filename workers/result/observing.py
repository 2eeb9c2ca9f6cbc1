"""Finds the changes of a result that the user's branch has received, and those that conflict with it."""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path
from typing import NamedTuple

import pygit2

from codeconvoy.schemas.parts.applied import NOTHING_APPLIED, AppliedChanges
from codeconvoy.workers.git.incoming import contains, walk
from codeconvoy.workers.git.linked_worktrees import common_directory
from codeconvoy.workers.git.merged import conflicts_of, merge_on
from codeconvoy.workers.git.reflogs import read_reflog
from codeconvoy.workers.git.remote.outgoing import is_uncommitted_work
from codeconvoy.workers.git.trailers import included_in
from codeconvoy.workers.git.trial_merges import merge_commits
from codeconvoy.workers.result.comparison import Comparison, change_of, compare_result, squashed_tips
from codeconvoy.workers.result.edited_copies import find_edited_copies
from codeconvoy.workers.result.included_work import pending_files
from codeconvoy.workers.result.squashes import ResolvedSquash, read_squashes, squashed_commits
from codeconvoy.workers.runtime.projection.protocol import WorkspaceView

_REFLOG_ENTRIES = 100


class Reflogs:
    """Reads a repository's reflogs, each only once: former tips of branches and `HEAD`, and squashes."""

    def __init__(self, repo: pygit2.Repository) -> None:
        self._own = Path(repo.path)
        self._common = common_directory(repo.path)
        self._former_heads: dict[str, tuple[str, ...]] = {}

    def former_heads(self, ref: str) -> tuple[str, ...]:
        branch = f"refs/heads/{ref.removeprefix('refs/heads/')}"
        if branch not in self._former_heads:
            self._former_heads[branch] = _recent_commits(self._common, branch)
        return self._former_heads[branch]

    @cached_property
    def checked_out(self) -> tuple[str, ...]:
        return _recent_commits(self._own, "HEAD")

    @cached_property
    def squashes(self) -> tuple[ResolvedSquash, ...]:
        return tuple(read_squashes(self._common))


class ResultBranch(NamedTuple):
    """The input of `observe`: a workspace's result branch, its last publication, and the user's reflogs."""

    workspace: str
    base: str
    published: str
    """The commit of its last publication; empty if there was none."""
    change: int
    """The last change of that publication."""
    tip: str | None
    """The commit that the branch has now, which people may have moved; None if it does not exist."""
    applied: AppliedChanges
    former_heads: tuple[str, ...] = ()
    """Recent tips of the user's branch. They show a merge that was rewritten before it was recorded."""
    checked_out: tuple[str, ...] = ()
    """Recent commits of `HEAD`. They show a branch on which the result was edited before its squash."""
    squashes: tuple[ResolvedSquash, ...] = ()
    uncommitted: frozenset[str] = frozenset()
    """The included files that are still uncommitted. Only the user's commit shows if they conflict."""
    may_presume: bool = False
    """Similar content counts as applied. For a pull request, the forge reports what was merged."""

    @classmethod
    def of(
        cls, repo: pygit2.Repository, view: WorkspaceView, tip: str | None, reflogs: Reflogs | None = None
    ) -> ResultBranch:
        if (published := view.published) is None:
            return cls(view.name, view.base.commit, "", 0, tip, view.applied)
        result = cls(view.name, view.base.commit, published.commit, published.change, tip, view.applied)
        if view.has_pull_request:
            return result
        reflogs = reflogs or Reflogs(repo)
        return result._replace(
            former_heads=reflogs.former_heads(view.base.ref),
            checked_out=reflogs.checked_out,
            squashes=reflogs.squashes,
            uncommitted=pending_files(repo, view.base),
            may_presume=True,
        )


@dataclass(frozen=True, slots=True)
class GitObservation:
    """What git shows of a result, compared with the user's branch: which changes are applied or conflict.

    The default values mean that git was not consulted.
    """

    applied: AppliedChanges = NOTHING_APPLIED
    """The recorded changes, and those that the user's branch has received since."""
    is_exhausted: bool = False
    """The result branch has nothing left to apply, or was deleted."""
    is_deleted: bool = False
    has_copies: bool = False
    """Applied work is in the result under commits that the user's branch lacks. A merge of that branch would
    not remove what the user has removed of it."""
    has_foreign: bool = False
    """The result builds on commits that the user's branch lacks."""
    conflicting: frozenset[int] = frozenset()
    """The changes that conflict with the user's branch."""
    conflicts: tuple[str, ...] = ()
    """The files in which they conflict."""


def observe(repo: pygit2.Repository, result: ResultBranch, head: str) -> GitObservation:
    """Return which changes of a result the user's branch at `head` has received, and which conflict."""
    tip = result.tip
    if not result.change:
        return GitObservation(result.applied)
    compared = {
        commit: _compare(repo, result, commit, head)
        for commit in dict.fromkeys((result.published, tip))
        if commit and commit in repo and not _is_recorded(result, commit)
    }
    applied = result.applied
    for commit, comparison in compared.items():
        applied |= _applied_in(result, commit, comparison)
        applied = _with_copies(repo, result, commit, applied)
    left = compared.get(tip or "")
    if left is None or left.is_applied:
        has_copies = not contains(repo, head, tip or result.published)
        return GitObservation(applied, is_exhausted=True, is_deleted=tip is None, has_copies=has_copies)
    if presumed := _presumed_changes(repo, result, head, left):
        applied |= AppliedChanges(later=presumed, presumed=presumed)
        return observe(repo, result._replace(applied=applied, may_presume=False), head)
    has_copies = bool(_numbers(result, left.copied))
    has_foreign = not all(map(is_uncommitted_work, left.foreign))
    seen = GitObservation(applied, has_copies=has_copies, has_foreign=has_foreign)
    if result.uncommitted.issuperset(left.conflicts):
        return seen
    # If a person's commit on the result branch conflicts, no change can be applied.
    conflicting = _numbers(result, left.conflicting) or _numbers(result, left.pending)
    return replace(seen, conflicting=conflicting, conflicts=left.conflicts)


def _presumed_changes(
    repo: pygit2.Repository, result: ResultBranch, head: str, left: Comparison
) -> tuple[int, ...]:
    if not (result.may_presume and result.tip):
        return ()
    own = {commit.id for commit in (*left.pending, *left.copied)}
    commits = [commit for commit in walk(repo, result.tip, [head]) if commit.id in own][::-1]
    copies = find_edited_copies(repo, commits, result.tip, head)
    return tuple(_numbers(result, (commit for commit in left.pending if commit.id in copies)))


def returning_paths(
    repo: pygit2.Repository, result: ResultBranch, head: str, paths: Iterable[str]
) -> list[str]:
    """Return those `paths` in which a plain `git merge` of a result would bring back applied work.

    That happens if the user has cherry-picked a goal onto `head`, and has then removed its edits again.
    """
    tip = result.tip or result.published
    if tip not in repo:
        return []
    compared = _compare(repo, result, tip, head)
    if compared.is_applied:
        wanted = pygit2.Index()
        wanted.read_tree(repo[head].peel(pygit2.Tree))
    elif compared.merge_base:
        wanted = merge_on(repo, compared.merge_base, head, tip)
    else:
        return []
    plain = merge_commits(repo, head, tip)
    unequal = _entries_of(plain) ^ _entries_of(wanted)
    return sorted({path for path, _, _ in unequal}.intersection(paths).difference(conflicts_of(plain)))


def _entries_of(files: pygit2.Index) -> set[tuple[str, pygit2.Oid, int]]:
    return {(str(entry.path), entry.id, entry.mode) for entry in files}


def _compare(repo: pygit2.Repository, result: ResultBranch, commit: str, head: str) -> Comparison:
    received = (*result.former_heads, *squashed_tips(repo, commit, head, result.checked_out))
    squashed = squashed_commits(repo, result.squashes, head, received)
    return compare_result(
        repo,
        result.workspace,
        result.base,
        commit,
        head,
        result.applied,
        received,
        squashed=squashed,
    )


def _recent_commits(git_directory: Path, ref: str) -> tuple[str, ...]:
    entries = read_reflog(git_directory, ref)[-_REFLOG_ENTRIES:]
    return tuple(dict.fromkeys(entry.commit for entry in reversed(entries) if entry.commit))


def _is_recorded(result: ResultBranch, commit: str) -> bool:
    """Return whether a commit is known to be applied. A search for its copies takes longer day by day."""
    if commit == result.published:
        return result.applied.through >= result.change
    return commit in result.applied.commits


def _applied_in(result: ResultBranch, commit: str, comparison: Comparison) -> AppliedChanges:
    applied = NOTHING_APPLIED.with_numbers(_numbers(result, comparison.applied))
    if not comparison.is_applied:
        return applied
    through = result.change if commit == result.published else 0
    return applied | AppliedChanges(through=through, commits=(commit,))


def _with_copies(
    repo: pygit2.Repository, result: ResultBranch, tip: str, applied: AppliedChanges
) -> AppliedChanges:
    """Add the changes that carry applied ones. They are part of a merge, and have no commit to look for."""
    if applied == NOTHING_APPLIED:
        return applied
    for commit in reversed(list(walk(repo, tip, [result.base]))):
        included = included_in(commit) if change_of(result.workspace, commit) else {}
        for copy, originals in included.items():
            if originals and all(number in applied for number in originals):
                applied = applied.with_numbers([copy])
    return applied


def _numbers(result: ResultBranch, commits: Iterable[pygit2.Commit]) -> frozenset[int]:
    return frozenset(filter(None, (change_of(result.workspace, commit) for commit in commits)))
