"""Audits jobs that require reviews (`accept`): each landed change must be what its reviewers approved.

A clean merge of the approved proposal with other work also passes.
"""

from collections.abc import Iterator

from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job.reviews.earlier_votes import veto_in
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.job_spec import AcceptSpec
from codeconvoy.schemas.parts.gate_records import Basis
from codeconvoy.schemas.parts.votes import HeldProposal
from codeconvoy.schemas.proposals import Proposed
from codeconvoy.schemas.results import Reviewed
from codeconvoy.workers.runtime.projection.protocol import Change


def needs_approval(job: JobState, change: Change) -> bool:
    """Return whether a change needed approval: an agent wrote it, in a job that holds work for review."""
    state = job.tasks.get(change.task_id)
    if job.spec is None or not job.spec.accept.holds or state is None:
        return False
    return kind_of(state.task.work).is_authored or bool(state.author)


def approval_faults(
    job: JobState, change: Change, landed: Proposed, approved: Proposed | None
) -> Iterator[str]:
    """Yield the reasons why a change should not have landed, such as missing votes or unreviewed edits.

    Args:
        job: the job of the change. The votes are counted from its tasks, not from the approval.
        change: a change that needs an approval.
        landed: the record of the change.
        approved: the record that its approval names, if there is one.
    """
    if job.spec is None or landed.approval is None or approved is None:
        yield "it has no approval"
        return
    if not _has_votes(job, job.spec.accept, change.task_id, landed.approval.held):
        yield "neither a quorum nor the arbiter has approved it"
    strategy = landed.merge.strategy if landed.merge else None
    if landed.keeps_own_lines:
        if landed.stamp is None or landed.stamp.basis is Basis.UNCHECKED:
            yield "it was merged after its review, and the gate has not checked the result"
    elif strategy is Strategy.SEMANTIC:
        yield "a model has merged it after its review"
    elif strategy is Strategy.STRUCTURAL and landed.needs_check:
        yield "it was merged after its review, by structural rules whose result needs a check"
    reviewed, landed_edits = ({edit.path: edit for edit in proposal.edits} for proposal in (approved, landed))
    for path, before, after in change.files:
        edit = reviewed.get(path)
        if landed_edits[path].base != before:
            yield f"it overwrites a version of {path} that its reviewers have not seen"
        elif edit is None or edit.result != after:
            # A merge changes only files that others have changed or renamed.
            has_moved = bool(reviewed.keys() - landed_edits.keys()) if edit is None else edit.base != before
            if not (has_moved and (strategy or landed.keeps_own_lines)):
                yield f"{path} differs from the approved proposal"


def _has_votes(job: JobState, accept: AcceptSpec, author: str, held: HeldProposal) -> bool:
    reviews = [
        (state.task.role, work)
        for state in job.tasks.values()
        if state.author == author and (work := state.task.review) is not None
        if isinstance(state.result, Reviewed) and state.result.approved and state.result.held == held
    ]
    approvers = {(role, bool(work.ballots)) for role, work in reviews}
    is_vetoed = any(veto_in(job, work.earlier_votes) for _, work in reviews)
    approvals = sum(1 for role in accept.reviewers if (role, False) in approvers)
    has_quorum = approvals >= accept.approvals_needed and not is_vetoed
    return has_quorum or (approvals > 0 and (accept.arbiter, True) in approvers)
