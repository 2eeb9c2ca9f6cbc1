"""Decides the last steps of a pull request: whom to ask for an acceptance, and when to merge.

These steps come after those of `life`, so nothing is merged while a reply or a fix is due.
"""

import zlib
from dataclasses import replace

from codeconvoy.schemas.parts.pull_records import PullStage
from codeconvoy.schemas.parts.queue_records import PullAcceptance, QueueNeed
from codeconvoy.schemas.pull_request.acceptance import select_valid
from codeconvoy.schemas.pull_request.base_status import MERGE_COMMAND, describe_wait
from codeconvoy.schemas.pull_request.ci_verdict import WITHOUT_CI
from codeconvoy.schemas.pull_request.forge_block import show_block
from codeconvoy.schemas.pull_request.life import next_step
from codeconvoy.schemas.pull_request.refusals import REMEDIES, RemedyStep
from codeconvoy.schemas.pull_request.retest import describe_retest
from codeconvoy.schemas.pull_request.situation import PullSituation
from codeconvoy.schemas.pull_request.steps import AskAgain, MergeHead, PostNotice, PullStep


def next_queue_step(situation: PullSituation) -> PullStep:
    """Return a pull request's next step: an action of `life`, or else of the merge queue, such as a merge.

    `entries.assign_permit` must have given the situation its permit.
    """
    step = next_step(situation)
    if step.action or step.stage.has_ended or situation.record.running:
        return step
    step = _show_queue(situation, step)
    if not (is_queued(situation) or situation.hold):  # otherwise the attempt to merge shows it
        step = show_block(situation, step)
    action = _due_merge(situation) or _due_request(situation) or _due_notice(situation)
    return replace(step, action=_due_ci_notice(situation) or action)


def is_mergeable(situation: PullSituation) -> bool:
    """Return whether a pull request is next in the merge queue, and has passed its retest on the base.

    If the forge has a merge queue of its own, return whether the pull request may be added to that now.
    """
    if not situation.permit.is_in_chain:
        return False
    if queue := situation.seen.forge_queue:
        return not queue.has_pull
    return situation.has_passed


def is_queued(situation: PullSituation) -> bool:
    """Return whether a pull request is accepted, and the merge queue can merge it without a person's help."""
    entry = situation.memory.entry
    has_need = entry is not None and entry.need is not QueueNeed.NOTHING
    return has_need and situation.is_merged_by_queue and situation.may_be_merged


def _show_queue(situation: PullSituation, step: PullStep) -> PullStep:
    entry = situation.memory.entry
    if entry is None or not entry.is_ready or step.stage is PullStage.PERSON:
        return step
    if situation.lacks_acceptance and step.stage is not PullStage.CONFLICT:
        return PullStep(PullStage.REVIEW, describe_wait(situation))
    if is_queued(situation) or situation.hold:
        return PullStep(PullStage.MERGE, describe_wait(situation))
    if entry.need is QueueNeed.UPDATE and (step.stage is PullStage.MERGE or situation.own_failure):
        return PullStep(PullStage.CONFLICT, describe_wait(situation))
    if not situation.is_merged_by_queue or step.stage is PullStage.CONFLICT:
        return step
    again = f"To try again, comment {MERGE_COMMAND}" if situation.merges else "Try again"
    if situation.lasting_refusal:
        return _show_refusal(situation, again)
    if situation.is_base_red:
        base = situation.base_name
        return PullStep(PullStage.PERSON, f"{base} fails the local check by itself: repair it first")
    if situation.unpassed_retest:
        return PullStep(
            PullStage.PERSON, f"{describe_retest(situation.unpassed_retest, situation.base_name)}. {again}"
        )
    return step


def _show_refusal(situation: PullSituation, again: str) -> PullStep:
    attempt = situation.memory.merge_attempt
    problem = f"it can't be merged: {situation.lasting_refusal.rstrip('.')}"
    if attempt is None or not attempt.refusal:
        return PullStep(PullStage.PERSON, f"{problem}. {again}")
    if any(_is_discounted(situation, one) for one in situation.memory.last_accepted):
        return PullStep(PullStage.REVIEW, problem)  # `_due_request` asks them
    # While a required retest is pending, the forge reports a block anyway.
    shows_end = not (attempt.is_reply or situation.seen.requires_retest)
    if shows_end or situation.remedy_step is RemedyStep.REPEAT:
        again = "The fleet then tries again"
    advice = REMEDIES[attempt.kind].advice
    return PullStep(PullStage.PERSON, f"{problem}. {advice}. {again}")


def _due_ci_notice(situation: PullSituation) -> PostNotice | None:
    notice = PostNotice("without-ci", f"A note on this pull request: {WITHOUT_CI}.")
    is_due = situation.verdict.is_without_ci and not situation.seen.is_draft
    return notice if is_due and not situation.is_posted(notice.key) else None


def _due_merge(situation: PullSituation) -> MergeHead | None:
    if situation.merges and is_mergeable(situation) and situation.may_try_merge:
        return MergeHead(situation.base_tip)
    return None


def _due_request(situation: PullSituation) -> AskAgain | None:
    """Ask those whose acceptance a push has ended, once the new head is green."""
    seen = situation.seen
    entry = situation.memory.entry
    is_enough = situation.may_be_merged and situation.remedy_step is not RemedyStep.ASK_REVIEWERS
    if entry is None or situation.lasting_upkeep is None or is_enough:
        return None
    if not (entry.is_ready or (situation.record.weakening_fix and situation.verdict.is_green)):
        return None
    lost = (one for one in situation.memory.last_accepted if _is_lost(situation, one))
    keys = {one: _make_request_key(situation, one) for one in lost}
    for acceptance, key in keys.items():
        if not situation.is_posted(key):
            logins = tuple(dict.fromkeys(one.by for one in keys if keys[one] == key))
            return AskAgain(key, logins, acceptance.head, has_changed=not select_valid([acceptance], seen))
    return None


def _make_request_key(situation: PullSituation, lost: PullAcceptance) -> str:
    """Return the key of the request. People who have accepted the same earlier head share one."""
    seen = situation.seen
    # The present head can be approved again, and the loss of that approval needs a request of its own.
    own_key = f"again-{zlib.crc32(lost.key.encode())}"
    if lost.head == seen.head or (lost.head in seen.same_work and situation.is_posted(own_key)):
        return own_key
    *_, last_edit = (seen.head, *seen.same_work)  # each further edit outdates the diff in the request
    return f"again-{lost.head[:12]}-{last_edit[:12]}"


def _is_lost(situation: PullSituation, acceptance: PullAcceptance) -> bool:
    seen = situation.seen
    if acceptance.by in seen.rejecters:
        return False
    if acceptance.head == seen.head:  # if it is gone otherwise, a person has ended it
        return any(one.key == acceptance.key for one in seen.dismissed)
    if acceptance.key not in seen.acceptance_keys:
        return not acceptance.is_command
    return _is_discounted(situation, acceptance) or (
        situation.merges and not select_valid([acceptance], seen)
    )


def _is_discounted(situation: PullSituation, approval: PullAcceptance) -> bool:
    """Return whether a push has ended an approval's effect, as under "approval of the most recent push"."""
    seen = situation.seen
    if approval.is_command or approval.head == seen.head:
        return False
    if seen.lacks_approvals:
        return approval.key not in situation.memory.too_few_approvals
    return situation.remedy_step is RemedyStep.ASK_REVIEWERS


def _due_notice(situation: PullSituation) -> PostNotice | None:
    """Answer each `/convoy merge` that counts."""
    for one in situation.memory.acceptances:
        is_comment = one.is_command and one.key in situation.seen.acceptance_keys
        if is_comment and not situation.is_posted(one.key):
            return PostNotice(one.key, _answer_command(situation, one))
    return None


def _answer_command(situation: PullSituation, command: PullAcceptance) -> str:
    if not select_valid([command], situation.seen):
        return (
            f"The code changed around the time of that comment. Read it, and comment {MERGE_COMMAND} again."
        )
    if situation.merges and situation.seen.lacks_approvals:
        return (
            f"{situation.base_name} also requires an approving review. Once it has that, the fleet merges it."
        )
    if situation.merges:
        return f"Accepted; {describe_wait(situation)}."
    manual = "The fleet does not merge this pull request, so please merge it yourself"
    if situation.memory.entry is None or situation.seen.forge_queue:
        return f"{manual}."
    return f"{manual}, once its checks are green. It goes first for a test on {situation.base_name}."
