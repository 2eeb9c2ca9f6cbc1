"""Decides which proposals are held for tests and reviews instead of landing."""

from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.proposals import Proposed
from codeconvoy.schemas.workspace.state import Workspace


def must_hold(workspace: Workspace, proposed: Proposed) -> bool:
    """Return whether a proposal that could land now must first be approved by its tester and reviewers."""
    if not proposed.terms.hold and proposed.approval is None:
        return False
    changing = [edit for edit in proposed.edits if workspace.file(edit.path).entry != edit.result]
    overwrites = any(workspace.file(edit.path).entry != edit.base for edit in changing)
    return bool(changing) and (proposed.terms.hold or overwrites or not keeps_approval(proposed))


def keeps_approval(proposed: Proposed) -> bool:
    """Return whether a proposal's approval still holds: it was not merged, or only in a way that is safe.

    Safe are a three-way merge, a structural merge that needs no check, and one that keeps its own lines.
    """
    if proposed.keeps_own_lines or proposed.merge is None or proposed.merge.strategy is Strategy.THREE_WAY:
        return True
    return proposed.merge.strategy is Strategy.STRUCTURAL and not proposed.needs_check
