"""Describes what a pull request waits for in the merge queue, and chooses its `convoy/base` commit status."""

from codeconvoy.schemas.parts.pull_records import CiOutcome, CommitStatus, RetestOutcome
from codeconvoy.schemas.parts.queue_records import QueueNeed
from codeconvoy.schemas.pull_request.queue import PLACES_SHOWN
from codeconvoy.schemas.pull_request.retest import STATUS_CHARS, describe_retest, status_for
from codeconvoy.schemas.pull_request.situation import PullSituation
from codeconvoy.schemas.text.excerpts import first_names

MERGE_COMMAND = "/convoy merge"
_NAMED = 3
_STOPPED = "the work was stopped, so the fleet does not merge it; "


def choose_status(situation: PullSituation) -> CommitStatus | None:
    """Return the `convoy/base` commit status that a pull request's head should have; None for no status.

    Only a retest on the present base, without other pull requests, can make it green. It is also green if the
    pull request is left to the forge's own merge queue.
    """
    status = _choose_queue_status(situation)
    if not situation.record.is_stopped or situation.wish:
        return status
    shown = status or situation.memory.status
    if shown is None or shown.commit != situation.seen.head:
        return None
    # The outcome stays, since the forge may require this status of a person's merge.
    return _make_status(situation, shown.outcome, _STOPPED + shown.text.removeprefix(_STOPPED))


def _choose_queue_status(situation: PullSituation) -> CommitStatus | None:
    seen = situation.seen
    retest = situation.retest
    is_expected = seen.requires_retest or situation.memory.status is not None
    if not situation.base_tip or not (
        situation.follows_base_without_wish or (situation.wish and is_expected)
    ):
        return None
    if seen.forge_queue:  # a pending status could keep it out of that queue
        text = "left to the forge's merge queue"
        return _make_status(situation, CiOutcome.SUCCEEDED, text) if is_expected else None
    if situation.merges and (situation.hold or not situation.has_passed):
        return _make_status(situation, CiOutcome.RUNNING, describe_wait(situation))
    if retest is None or retest.ahead:
        return _make_status(situation, CiOutcome.RUNNING, describe_wait(situation))
    if retest.outcome in (RetestOutcome.NO_CHECK, RetestOutcome.CONFLICT) and not is_expected:
        return None
    if retest.outcome is RetestOutcome.CONFLICT:
        return _make_status(situation, CiOutcome.FAILED, describe_wait(situation))
    return status_for(retest, situation.base_name)


def describe_wait(situation: PullSituation) -> str:
    """Describe a pull request's place in the merge queue, and what it waits for.

    The text quotes no output of a check, since it may be public.
    """
    place = situation.permit.place
    wait = _name_wait(situation)
    if not place:
        return wait
    later = " or later" if place > PLACES_SHOWN else ""
    return f"place {place}{later} in the queue: {wait}"


def list_remarks(situation: PullSituation) -> list[str]:
    """Return notes for the person who merges a pull request, such as a conflict or a failed retest."""
    remarks = []
    retest = situation.retest
    entry = situation.memory.entry
    if situation.record.merges and not situation.allows_merge:
        remarks.append("the fleet's operator forbids --merge, so a person has to merge it")
    if entry and entry.need in (QueueNeed.TEST, QueueNeed.UPDATE) and not situation.permit.is_active:
        remarks.append(describe_wait(situation))
    elif retest and not situation.permit.is_in_chain:
        is_unmoved = retest.outcome is RetestOutcome.NO_CHECK and not situation.seen.is_behind
        if situation.seen.has_conflict and situation.merges:
            remarks.append(f"it conflicts with {situation.base_name}, which is mended later")
        elif retest.outcome is not RetestOutcome.PASSED and not is_unmoved:
            remarks.append(describe_retest(retest, situation.base_name))
    if situation.base_tip and situation.memory.status_refusal:
        remarks.append(situation.memory.status_refusal)
    return remarks


def _make_status(situation: PullSituation, outcome: CiOutcome, text: str) -> CommitStatus:
    if len(text) > STATUS_CHARS:
        text = text[: STATUS_CHARS - 1] + "…"
    return CommitStatus(commit=situation.seen.head, outcome=outcome, text=text)


def _name_wait(situation: PullSituation) -> str:
    entry = situation.memory.entry
    base = situation.base_name
    if situation.record.running:
        return "the fleet is working on it"
    if situation.hold:
        return situation.hold
    if entry and entry.need is QueueNeed.UPDATE:
        return _name_update(situation)
    if situation.lacks_acceptance:
        when = "once it is accepted" if entry and entry.is_ready else "later"
        conflict = f"it conflicts with {base}, and is updated {when}; "
        return (conflict if situation.seen.has_conflict else "") + _name_missing_acceptance(situation)
    if situation.seen.has_conflict:
        return f"it conflicts with {base}"
    if not situation.is_merged_by_queue:
        return f"not tested on the present {base}. To have it tested next, comment {MERGE_COMMAND}"
    if situation.lasting_refusal:
        return "the forge has refused the merge"
    if entry is None or not entry.is_ready:
        return "it is accepted, and waits until it is finished and green"
    if situation.permit.is_in_chain:
        return _name_test(situation)
    if entry.need is QueueNeed.NOTHING and situation.unpassed_retest:
        return status_for(situation.unpassed_retest, base).text
    if situation.permit.blocker and entry.failed_behind:
        return f"it does not pass with those ahead of it, and is checked again {_name_place(situation)}"
    return f"it is tested and merged {_name_place(situation)}"


def _name_update(situation: PullSituation) -> str:
    cause = "lacks commits of"
    if situation.seen.has_conflict:
        cause = "conflicts with"
    elif failure := situation.own_failure:
        cause = "changes the same function as" if failure.meetings else "fails the local check on"
    when = "next" if situation.permit.may_update else _name_place(situation)
    if situation.lacks_acceptance and not situation.permit.may_update:
        # With a number in this text, each merge would write to every open pull request.
        when = "after the approved and the older pull requests. To have it sooner, approve it"
    text = f"it {cause} {situation.base_name}, and will be updated {when}"
    if situation.is_merged_by_queue or situation.permit.may_update:
        return text
    return f"{text}. To have it next, comment {MERGE_COMMAND}"


def _name_missing_acceptance(situation: PullSituation) -> str:
    seen = situation.seen
    if seen.rejecters:
        return f"it waits for the approval of {first_names(seen.rejecters, _NAMED)}, who requested changes"
    if seen.lacks_approvals:
        return f"it is tested and merged once it has the approvals that {situation.base_name} requires"
    return f"to have it tested and merged, approve it or comment {MERGE_COMMAND}"


def _name_test(situation: PullSituation) -> str:
    if situation.seen.forge_queue:
        return "it is in the forge's merge queue"
    if situation.has_passed:
        return "it has passed, and is being merged"
    if ahead := ", ".join(f"#{one.number}" for one in situation.permit.ahead):
        return f"it is tested on {situation.base_name} with {ahead}, and merged after that"
    return f"waiting for the local check on {situation.base_name}"


def _name_place(situation: PullSituation) -> str:
    permit = situation.permit
    if permit.blocker and 0 < permit.place <= PLACES_SHOWN:
        return f"after #{permit.blocker.number}"
    return "at the front of the queue"
