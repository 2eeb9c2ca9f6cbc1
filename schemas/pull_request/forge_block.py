"""Reports a merge that the forge blocks by a rule which the fleet can't judge, such as signed commits.

GitHub also reports `blocked` while an approval, a check or the retest's status is missing, and for a moment
afterwards. So a block changes only the report, and never whether a pull request is ready or is next.
"""

from dataclasses import replace

from codeconvoy.schemas.parts.pull_records import CiOutcome, PullStage
from codeconvoy.schemas.pull_request.refusals import REFUSAL_MS
from codeconvoy.schemas.pull_request.situation import PullSituation
from codeconvoy.schemas.pull_request.steps import PullStep


def find_block_start(situation: PullSituation) -> int:
    """Return since when the forge blocks the merge for no known reason; 0 if it does not."""
    seen = situation.seen
    status = situation.memory.status
    has_status = status is not None and (status.commit, status.outcome) == (seen.head, CiOutcome.SUCCEEDED)
    explanations = (
        seen.is_draft,
        seen.lacks_approvals,
        seen.rejecters,
        seen.requires_retest and not has_status,
        seen.forge_queue and seen.forge_queue.has_pull,
        situation.verdict.failed,
        situation.verdict.undecided,
    )
    if not seen.block or any(explanations):
        return 0
    return situation.memory.blocked_at or situation.now


def show_block(situation: PullSituation, step: PullStep) -> PullStep:
    """Return `step`, changed to report that one of the forge's own rules blocks the merge, if one does.

    Call it only for a pull request that the merge queue is not about to merge.
    """
    seen = situation.seen
    since = find_block_start(situation)
    if not since or step.stage not in (PullStage.REVIEW, PullStage.MERGE):
        return step
    if not seen.review.allows_merge:  # the requested review may be a code owner's, which a rule requires
        return replace(step, reason="; ".join(filter(None, (step.reason, seen.block))))
    may_be_scanning = any(check.outcome is CiOutcome.RUNNING for check in seen.checks)
    if situation.now >= since + REFUSAL_MS and (situation.is_overdue or not may_be_scanning):
        return PullStep(PullStage.PERSON, f"{seen.block}. Its page shows what is missing")
    if situation.record.last_report.stage.is_with_reviewers:  # a lag must not notify the submitter twice
        return step
    return PullStep(PullStage.CI, seen.block)
