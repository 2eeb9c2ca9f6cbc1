"""Decides when a rework may begin on top of queued proposals, so that no agent idles through a slow check.

Suppose that the tasks B, C and D all have to redo their edits of one file, and B holds the claim on it:

    B's rework joins the queue   C gets its claim at once, in a checkout with B's change
    C's rework joins the queue   D gets its claim, with both. The gate may check all three in one run
    B fails the check            C and D are sent back for free, and all present claims stop stacking

If a proposal does not land, the turn of each rework on top of it is wasted. So nothing is stacked on a
proposal if another change of its files has landed meanwhile, or is ahead of it in the queue.
"""

from collections.abc import Collection, Sequence

from msgspec.structs import replace

from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.proposals import Proposed
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.workspace.state import Claim, GateState

SLOW_CHECK_SECONDS = 4.0
"""If the check is quicker than this, a rework waits until its rivals have landed."""
MAX_STACKED = 8
"""The most proposals below a rework, and so the most turns that one failure can waste."""


def choose_stack(rivals: Sequence[Claim], holders: Sequence[Claim], gate: GateState) -> tuple[int, ...]:
    """Return the offsets of the rivals' queued proposals, on top of which an agent can redo its change now.

    The result is empty if the agent has to wait until its rivals have landed.
    """
    queued = {entry.task_id: entry.proposal for entry in gate.queue}
    if gate.usual_seconds < SLOW_CHECK_SECONDS or gate.red is not None:
        return ()
    if any(rival.task_id not in queued for rival in rivals):
        return ()
    top = max(rivals, key=lambda rival: queued[rival.task_id])
    offsets = (*top.stacked_on, queued[top.task_id])
    stack = [one for one in holders if queued.get(one.task_id) in offsets and not one.is_overtaken]
    if not len(stack) == len(offsets) <= MAX_STACKED or any(rival not in stack for rival in rivals):
        return ()
    contested = {path for claim in stack for path in claim.paths}
    ahead = (entry for entry in gate.queue if entry.proposal < offsets[-1] and entry.proposal not in offsets)
    return offsets if all(contested.isdisjoint(entry.edited) for entry in ahead) else ()


def find_finished_reworks(claims: Sequence[Claim], gate: GateState, below: set[int]) -> set[int]:
    """Return the offsets of the queued reworks that build on all proposals at the offsets `below`.

    The result is empty until every such rework has reached the gate's queue.
    """
    queued = {entry.task_id: entry.proposal for entry in gate.queue}
    above = {claim.task_id for claim in claims if below.issubset(claim.stacked_on)}
    return {queued[task_id] for task_id in above} if above <= queued.keys() else set()


def note_landing(claim: Claim, proposal: int, edited: Collection[str]) -> Claim:
    """Return a claim after another task's proposal, queued at the offset `proposal`, has landed.

    If the claim's rework builds on that proposal, the offset leaves `stacked_on`. Otherwise a granted claim
    is marked as overtaken if the proposal has `edited` one of its files.
    """
    if proposal in claim.stacked_on:
        return replace(claim, stacked_on=tuple(offset for offset in claim.stacked_on if offset != proposal))
    own = {*claim.paths, *(path for path in claim.edited if not path.endswith("/"))}
    if claim.is_granted and not own.isdisjoint(edited):
        return replace(claim, is_overtaken=True)
    return claim


def stop_after_failure(claims: tuple[Claim, ...], task_id: str, answer: Answer) -> tuple[Claim, ...]:
    """Return the claims with `may_stack` turned off, if `answer` shows that a rework has failed the check.

    Further reworks may fail too, and each failure wastes the reworks on top of it.
    """
    has_failed = answer.kind is AnswerKind.SENT_BACK and bool(answer.check_output)
    if has_failed and any(claim.task_id == task_id for claim in claims):
        return tuple(replace(claim, may_stack=False) for claim in claims)
    return claims


def renumber(proposed: Proposed, numbers: Sequence[int]) -> Proposed:
    """Turn a proposal that was built on queued ones into an ordinary one, now that those have landed.

    They have become the changes `numbers`. The author had assumed the numbers directly after its snapshot,
    but other changes may have landed in between. So the proposal's references to them are corrected.
    """
    actual = dict(enumerate(numbers, proposed.snapshot + 1))
    notices = tuple(replace(one, change=actual.get(one.change, one.change)) for one in proposed.notices)
    known = tuple(actual.get(number, number) for number in proposed.known_changes)
    result = proposed.result
    if isinstance(result, Worked):
        overlaps = tuple(replace(one, change=actual.get(one.change, one.change)) for one in result.overlaps)
        result = replace(result, overlaps=overlaps)
    seen = max((number for assumed, number in actual.items() if assumed == number), default=proposed.snapshot)
    return replace(
        proposed, snapshot=seen, notices=notices, known_changes=known, result=result, stacked_on=()
    )
