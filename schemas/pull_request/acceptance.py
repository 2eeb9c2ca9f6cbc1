"""Decides whether a person has accepted the present content of a pull request.

An acceptance is an approval, `/convoy merge` or `convoy pr merge`, and is about one head commit. It also
holds for a later head if only merges of the base, without a model, have led there. An agent's edit or any
other push ends the acceptance, even if the forge still shows the approval.

A comment names no commit, and nor does GitLab's approval. Such an acceptance counts for the head of the
*previous* poll, since it may have been written before a push that came between the two polls. This rule needs
no clock.
"""

from collections.abc import Iterable

from msgspec.structs import replace

from codeconvoy.schemas.parts.pull_records import PullMemory, PullObservation, PullRequestState, ReviewState
from codeconvoy.schemas.parts.queue_records import PullAcceptance
from codeconvoy.schemas.pull_request.record import PullRecord


def remember_acceptances(
    memory: PullMemory, record: PullRecord, seen: PullObservation, now: int
) -> PullMemory:
    """Return the memory with the approvals and merge commands of the latest poll, each tied to a commit."""
    if record.running or seen.state is not PullRequestState.OPEN:  # reviews are not read then
        return memory
    given = list(seen.acceptances)
    if wish := record.open_wish(now):
        given.append(wish.acceptance)
    known = {one.key: one for one in memory.acceptances}
    earlier_head = memory.read_head or record.first_commit
    bound = tuple(known.get(one.key) or replace(one, head=one.head or earlier_head) for one in given)
    # One that is missing from a look, and then returns, must not count for a later head.
    absent = {one.key: one.head for one in memory.acceptances if one not in bound}
    dismissed_heads = {one.key: known.get(one.key, one).head or earlier_head for one in seen.dismissed}
    former_heads = {**dismissed_heads, **memory.former_acceptances, **absent}
    bound = tuple(replace(one, head=former_heads.get(one.key, one.head)) for one in bound)
    valid = select_valid(bound, seen)
    new = [one for one in valid if one.key not in known]
    if new or seen.head != memory.read_head:
        memory = replace(memory, merge_attempt=None)
    if any(one.is_command for one in new):
        memory = replace(memory, asked_at=now)
    if valid:
        memory = replace(memory, first_accepted_at=memory.first_accepted_at or now)
    if new:
        memory = replace(memory, last_accepted=tuple(one for one in valid if one.key in seen.acceptance_keys))
    if not valid and (late := tuple(one for one in bound if one.key not in known and not one.is_command)):
        memory = replace(memory, last_accepted=late)  # a push has overtaken them, so they are asked again
    memory = replace(memory, read_head=seen.head, acceptances=bound, former_acceptances=former_heads)
    too_few = (one.key for one in bound if one.head == seen.head or one.key in memory.too_few_approvals)
    memory = replace(memory, too_few_approvals=tuple(too_few) if seen.lacks_approvals else ())
    return _remember_dismissed(memory, seen)


def _remember_dismissed(memory: PullMemory, seen: PullObservation) -> PullMemory:
    """Add the dismissed approvals to those to ask for again. No look may have seen them while they held."""
    dismissed = {one.by: replace(one, head=memory.former_acceptances[one.key]) for one in seen.dismissed}
    others = (one for one in memory.last_accepted if one.is_command or one.by not in dismissed)
    return replace(memory, last_accepted=(*others, *dismissed.values()))


def select_valid(acceptances: Iterable[PullAcceptance], seen: PullObservation) -> tuple[PullAcceptance, ...]:
    """Return the acceptances that hold for a pull request's present head.

    They are of that head, or of an earlier one into which only the base was merged since.
    """
    return tuple(one for one in acceptances if one.head in (seen.head, *seen.same_work))


def is_accepted(memory: PullMemory, seen: PullObservation) -> bool:
    is_rejected = bool(seen.rejecters) or seen.review is ReviewState.CHANGES_REQUESTED
    return bool(select_valid(memory.acceptances, seen)) and not is_rejected


def is_approved(memory: PullMemory, seen: PullObservation) -> bool:
    """Return whether somebody has approved or accepted a pull request, even if its merge needs more."""
    return seen.has_approval or is_accepted(memory, seen)
