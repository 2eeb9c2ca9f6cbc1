"""Decides how much of a workspace may be published, and finds the commit that has passed a job's check."""

import pygit2

from codeconvoy.workers.git.incoming import Lineage, contains, walk
from codeconvoy.workers.runtime.projection.protocol import WorkspaceView


def last_publishable(view: WorkspaceView, lineage: Lineage, number: int, pushed: str | None) -> int | None:
    """Return the change up to which the branch is written; None if it must stay as it is.

    `number` is the last change on the branch. `pushed` is its tip, if a person has put it there.
    """
    green = view.gate.green
    if green is None or green == view.changes:
        return view.changes
    passed = [change for change in lineage.after(number) if change.number <= green]
    if pushed is not None and all(change.commit != pushed for change in passed):
        # The new tip must descend from the push. With the files of `green`, it would erase its edits.
        return None
    return max(number, green)


def awaits_check(view: WorkspaceView, lineage: Lineage, published: int, wanted: int) -> bool:
    """Return whether only an unchecked head keeps a wanted change or a person's commit off the branch."""
    if view.gate.green is None or view.changes in (view.gate.green, view.gate.red):
        return False
    is_held = published < max(wanted, view.gate.green)
    return is_held or any(change.commit for change in lineage.after(published))


def commit_of(repo: pygit2.Repository, lineage: Lineage, tip: str, number: int) -> str:
    """Return the commit on a branch whose files are exactly those of a snapshot; empty if there is none."""
    if number == 0:
        return lineage.base
    own = (
        str(commit.id) for commit in walk(repo, tip, [lineage.base]) if lineage.number_of(commit) == number
    )
    commit = next(own, "") if number > lineage.rewritten else ""
    # Commits go on top of a person's rewrite of the branch, even if that was taken in later.
    later = (change.commit for change in lineage.after(number) if change.taken_from)
    return "" if not commit or any(contains(repo, commit, other) for other in later) else commit
