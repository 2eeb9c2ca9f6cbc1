"""Decides whether a stored draft can be checked and proposed without running its agent again.

That is so if the agent has finished its turn, but an outage or a cancellation came before its edits were
accepted or refused. The turn must not be paid for twice.
"""

from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.events import Consistency, Entry, Strategy
from codeconvoy.schemas.job.life_cycle.preflight import needs_confirmation
from codeconvoy.schemas.job.state import TaskEvent, TaskState, TaskStatus
from codeconvoy.schemas.proposals import ProposalRecord, Proposed, StoredResult
from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.coding.rounds.agent_setup import Tools


def is_of_round(draft: StoredResult, task: Task) -> bool:
    return (draft.proposal.task_id, draft.proposal.round) == (task.task_id, task.round)


def awaits_judgement(draft: StoredResult, task: Task) -> bool:
    """Return whether a draft holds a finished turn whose edits are to be checked before any further turn."""
    if is_of_round(draft, task) or (task.was_overtaken and draft.proposal.task_id == task.task_id):
        return draft.is_unjudged
    # A new job begins with the feedback of the earlier one, which the draft has answered.
    was_sent_back = task.round > 1 and bool(task.feedback)
    # The `objection` may name the user's later commits.
    return draft.is_unjudged and not (was_sent_back or draft.objection)


def may_land_as_merged(draft: StoredResult, task: Task) -> bool:
    """Return whether a draft that was sent back only for others' changes can do without another turn.

    It can only if its conflict has vanished and the check passes, which the caller finds out.
    """
    proposed = draft.proposal.payload
    is_previous = draft.proposal.task_id == task.task_id and draft.proposal.round < task.round
    if not (task.was_overtaken and is_previous and isinstance(proposed, Proposed)) or draft.objection:
        return False
    if task.terms.consistency is Consistency.STRONG:  # only a new read makes its proposal current
        return False
    return all(Strategy.THREE_WAY in (edit.strategies or task.terms.strategies) for edit in proposed.edits)


async def may_need_repair(tools: Tools, draft: StoredResult, task: Task) -> bool:
    """Return whether a draft's agent must be shown that the workspace fails its check, even if it is done.

    That failure may have kept the draft from landing. It has not if the draft is from this very round, or if
    its job has only ended to ask the user whether to go on without a working check.
    """
    job = await tools.jobs.job(draft.proposal.job_id) if tools.jobs else None
    return not (is_of_round(draft, task) or (job and needs_confirmation(job)))


async def was_left_without_verdict(tools: Tools, task: Task, draft: ProposalRecord) -> bool:
    """Return whether a draft was proposed, and its task ended before the gate or a review had decided."""
    if tools.jobs is None or not (isinstance(draft.payload, Proposed) and draft.payload.edits):
        return False
    if draft.task_id == task.task_id:
        has_lost_base = bool(draft.payload.stacked_on) and task.was_overtaken and draft.round < task.round
        is_undecided = (has_lost_base and not task.terms.together) or await _was_resumed_undecided(
            tools, task
        )
    else:
        job = await tools.jobs.job(draft.job_id)
        state = job.tasks.get(draft.task_id) if job else None
        is_undecided = state is not None and _has_ended_undecided(state, draft.round)
    if not is_undecided:
        return False
    # If the round's last draft could not be stored, this one is a checkpoint from the middle of a turn.
    results = await tools.records.results(draft.workspace, draft.task_id, draft.round)
    proposals = (result.payload for result in results if isinstance(result.payload, Proposed))
    return _edited_files(draft.payload) in map(_edited_files, proposals)


async def _was_resumed_undecided(tools: Tools, task: Task) -> bool:
    if task.feedback:
        return False
    # A task that the gate has refused in its last round has no feedback either.
    answer = (await tools.workspaces.round(task.workspace, task.task_id)).answer
    return answer is not None and answer.kind in (AnswerKind.VOID, AnswerKind.HELD)


def _has_ended_undecided(state: TaskState, round_: int) -> bool:
    """Return whether a task has ended without a verdict on its proposal of this round."""
    if state.suspended_by is TaskEvent.HELD:
        return state.reason not in state.task.feedback  # a last rejection is kept as feedback
    is_latest_version = state.task.round == round_ or state.acceptance is not None
    return state.status is TaskStatus.CANCELLED and is_latest_version


def _edited_files(proposed: Proposed) -> dict[str, Entry | None]:
    return {edit.path: edit.result for edit in proposed.edits}
