"""Decides whether a job continues a workspace, or needs a new one.

Like a pull request, a workspace ends when it is merged or its branch is deleted. Each rule returns the reason
against continuing, in words for the user, or an empty string.
"""

import pygit2

from codeconvoy.schemas.parts.named_checks import is_same_check
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.git.incoming import Lineage, contains
from codeconvoy.workers.git.merged import conflicting_paths
from codeconvoy.workers.result.included_work import fork_point
from codeconvoy.workers.result.ledger import ResultLedger
from codeconvoy.workers.runtime.projection.protocol import Change

_PATHS_SHOWN = 3


def why_outdated(
    repo: pygit2.Repository,
    base: Base,
    lineage: Lineage,
    tip: str | None,
    ref: str,
    may_conflict: bool = False,
    upstream: str = "",
) -> str:
    """Return why the user's branch can't be merged into a workspace; empty if it can.

    The branch may conflict with the result, or may have lost a commit on which the workspace builds.

    Args:
        repo: the workspace's repository.
        base: where the workspace began.
        lineage: its changes.
        tip: the commit of its result branch; None: there is no such branch.
        ref: the commit that its ref names now.
        may_conflict: a conflict with the ref is resolved within the workspace.
        upstream: the tip of its pull request's base. A clone that lacks commits of it has not dropped them.
    """
    if dropped := _dropped_commit(repo, base, lineage, tip, {ref, upstream or ref}):
        return f"{base.ref} no longer contains commit {dropped[:12]}, which {base.branch} builds on"
    if tip is not None and not may_conflict and (paths := conflicting_paths(repo, tip, ref)):
        named = first_names([*map(ascii, paths)], _PATHS_SHOWN)
        return f"{base.ref} conflicts with {base.branch} in {named}"
    return ""


def why_unfit(base: Base, asked: Base) -> str:
    """Return why a job's check, `prepare` or directory (`asked`) differ from a workspace's; else empty.

    A job without a check may join a workspace with one. Its agents must then pass that check, which needs the
    same `prepare` and directory.
    """
    if asked.check and not is_same_check(asked.check, base.check):
        return f"the check differs from that of {base.branch}"
    if (asked.prepare or base.check) and base.prepare not in (None, asked.prepare):
        return f"`prepare` differs from that of {base.branch}"
    if base.check and asked.directory != base.directory:
        return f"the check of {base.branch} runs in another directory"
    return ""


def why_not_pending(ledger: ResultLedger, tip: str | None, ref: str) -> str:
    """Return why a workspace has no work to continue. `tip` and `ref` are as for `why_outdated`."""
    base = ledger.view.base
    published = ledger.view.published
    if published is None:
        return ""
    if ledger.is_red_discarded:  # a workspace can't go on without some of its changes
        return f"{published.red_branch} was deleted"
    if base.branch == base.ref:
        return ""
    if ledger.seen.is_deleted and ledger.seen.applied.through < published.change:
        return f"{base.branch} was deleted"
    if ledger.pending:
        return ""
    if ledger.seen.is_exhausted:
        return f"{base.ref} already has all that {base.branch} held"
    if not published.change and tip is None and ref != base.commit:
        return "the last job changed nothing"
    return ""


def why_surplus(ledger: ResultLedger, *, is_update: bool) -> str:
    """Return why a workspace must be rebuilt from the user's commits and the pending goals; else empty.

    For example, its files still have a dropped goal, or the user has applied a part of it. Work that was
    undone is only in the result branch's history, which `convoy apply` leaves out. So only an update
    (`is_update`) rebuilds the workspace for that.
    """
    base = ledger.view.base
    if ledger.unsettled:
        return f"a goal of {base.branch} was dropped or restored"
    if is_update and ledger.postponed:
        return f"a goal of {base.branch} is to be applied before earlier ones"
    if ledger.seen.has_copies:
        return f"a part of {base.branch} was applied to {base.ref}"
    if is_update and ledger.undone and ledger.pending:
        return f"{base.branch} has commits that were dropped"
    return ""


def _dropped_commit(
    repo: pygit2.Repository, base: Base, lineage: Lineage, tip: str | None, refs: set[str]
) -> str:
    """Return a commit that the workspace has from the ref, and that was since amended, reset or rebased
    away."""
    start = fork_point(repo, base)
    if not any(contains(repo, ref, start) for ref in refs):
        return start
    published = lineage.published.change if lineage.published else 0
    for change in lineage.changes:
        if change.commit and not any(contains(repo, ref, change.commit) for ref in refs):
            is_kept = tip is None or change.number > published or contains(repo, tip, change.commit)
            if is_kept and _is_from_ref(repo, base, lineage, change):
                return change.commit
    return ""


def _is_from_ref(repo: pygit2.Repository, base: Base, lineage: Lineage, change: Change) -> bool:
    if change.taken_from:
        return change.taken_from == base.ref or change.taken_from != base.branch
    # Older records name no origin. Commits that people added to the branch build on published ones.
    return change.commit not in repo or not lineage.newest_in(repo, change.commit)[1]
