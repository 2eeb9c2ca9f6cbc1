"""Resolves a conflict that waits for a person.

A person's answer is a proposal like any other: for the next round of the same task, made on the newest
snapshot. The fold decides it, and merges it if files have changed meanwhile.
"""

import asyncio
import logging
from dataclasses import dataclass
from functools import partial

import msgspec

from codeconvoy.orchestrator.actions.by_hand.resolutions import Choice, choose, take
from codeconvoy.orchestrator.actions.publishing.own_rounds import wait_for_answer
from codeconvoy.orchestrator.actions.publishing.publish import publish
from codeconvoy.orchestrator.fleet.client_records import user_name
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.views.needs_person.conflict_sides import LoadedConflict, Side, purpose_of
from codeconvoy.orchestrator.views.needs_person.conflicts import OpenConflict
from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.job.state import TaskStatus
from codeconvoy.schemas.parts.reasons import FailsAtGate
from codeconvoy.schemas.proposals import NOT_QUEUED, Proposed
from codeconvoy.workers.tasks.proposal_writer import ProposalWriter, wait_for

ANSWER_SECONDS = 60.0
"""The time limit for the answer to a person's proposal, including its merge."""

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Resolved:
    """The detector's answer to a person's resolution of a conflict, and where that was published."""

    answer: Answer
    published: str
    """Where the result is, or why it is not published. Empty for a job, which publishes at its end."""

    @property
    def is_accepted(self) -> bool:
        """Whether the resolution has landed, or lands after its review."""
        return self.answer.kind in (AnswerKind.LANDED, AnswerKind.HELD)


async def resolve(
    fleet: Fleet, opened: LoadedConflict, resolution: Side | Choice, *, force: bool = False
) -> Resolved:
    """Resolve a conflict in the user's name, by taking one side or by giving each file's content.

    With `force`, a content need not parse.

    Raises:
        BadInput: a content is refused.
        Unavailable: there is no answer in time.
    """
    if isinstance(resolution, Side):
        proposed = await asyncio.to_thread(take, opened, ours=resolution is Side.OURS)
    else:
        proposed = await asyncio.to_thread(choose, opened, resolution, force=force)
    user = user_name()
    signed = msgspec.structs.replace(
        proposed, agent_id=user, summary=f"{purpose_of(opened)} (resolved by {user})"
    )
    answer = await propose(fleet, fleet.writer(f"client/{user}"), opened.conflict, signed)
    return Resolved(answer, await publish_commit(fleet, opened.conflict, answer))


async def propose(fleet: Fleet, writer: ProposalWriter, conflict: OpenConflict, proposed: Proposed) -> Answer:
    """Write a person's resolution of a conflict to the topic `proposals`, and wait for the answer to it.

    Raises:
        Unavailable: there is no answer in time.
    """
    record = writer.of_round(conflict.workspace, conflict.job_id, conflict.task_id, conflict.round, proposed)
    await writer.append(record)
    if conflict.job_id:
        # The workspace forgets the rounds of a job that has ended. Its job does not.
        answer = await wait_for(partial(_answer_to_job, fleet, conflict), ANSWER_SECONDS)
        while answer is None and await _is_queued(fleet, conflict):  # the job's deadline ends this wait
            logger.warning("waiting for the check of the change")
            answer = await wait_for(partial(_answer_to_job, fleet, conflict), ANSWER_SECONDS)
    else:
        answer = await wait_for_answer(
            fleet, conflict.workspace, conflict.task_id, conflict.round, ANSWER_SECONDS
        )
    if answer is None:
        reason = f"no answer to task {conflict.task_id} after {ANSWER_SECONDS:.0f} s"
        raise Unavailable("detector", reason, "Your proposal is on the log: see `convoy log FILE`")
    return answer


async def _is_queued(fleet: Fleet, conflict: OpenConflict) -> bool:
    return (await fleet.workspaces().round(conflict.workspace, conflict.task_id)).queued != NOT_QUEUED


async def publish_commit(fleet: Fleet, conflict: OpenConflict, answer: Answer) -> str:
    """Update the result branch after a resolution has landed, if the conflict belongs to no job.

    Later changes may have waited for that resolution. Return a phrase on where the result is, or on why it is
    not published. The phrase is empty if nothing has landed, or if there is a job, which publishes at its
    end.

    Raises:
        Unavailable: no git worker has answered in time.
    """
    if conflict.job_id or answer.kind is not AnswerKind.LANDED:
        return ""
    return (await publish(fleet, conflict.workspace, answer.change)).phrase


async def _answer_to_job(fleet: Fleet, conflict: OpenConflict) -> Answer | None:
    """Return the outcome of a person's round, as its job has it; None if there is none yet."""
    job = await fleet.jobs().job(conflict.job_id)
    state = job.tasks.get(conflict.task_id) if job is not None else None
    if state is None or (state.status.is_open and state.task.round == conflict.round):
        return None
    if state.status is TaskStatus.DONE:
        return Answer(kind=AnswerKind.LANDED, change=state.change)
    if state.status.is_open and state.acceptance is not None:
        return Answer(
            kind=AnswerKind.HELD, change=state.acceptance.held.snapshot, reason="it lands after its review"
        )
    kind = AnswerKind.SENT_BACK if state.status.is_open else AnswerKind.VOID
    output = state.why.output if isinstance(state.why, FailsAtGate) else ""
    return Answer(kind=kind, change=state.change, reason=state.reason, check_output=output)
