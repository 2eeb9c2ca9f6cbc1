"""Conflicts that wait for a person, and the proposal by which one is resolved.

A person's answer is a proposal like any other: for the next round of the same task, made on the newest
snapshot. The fold decides it, and merges it if files have changed meanwhile.
"""

import logging
from collections.abc import Callable, Mapping
from functools import partial

import msgspec

from codeconvoy.orchestrator.actions.own_rounds import wait_for_answer
from codeconvoy.orchestrator.actions.publish import publish
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.views.conflict_sides import Opened, purpose_of
from codeconvoy.orchestrator.views.conflicts import OpenConflict
from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.events import Entry, Strategy
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.job.state import TaskStatus
from codeconvoy.schemas.proposals import NOT_QUEUED, Proposed, Terms
from codeconvoy.schemas.votes import PERSON
from codeconvoy.workers.resolution.sides import Sides
from codeconvoy.workers.resolution.text_merge import merge_text
from codeconvoy.workers.resolution.three_way import Clash, MergedTree
from codeconvoy.workers.resolution.validate import objections, unreadable
from codeconvoy.workers.tasks.merges.executor import merged_edits
from codeconvoy.workers.tasks.proposal_writer import ProposalWriter, wait_for

ANSWER_SECONDS = 60.0
"""How long an answer is waited for; it may be merged meanwhile."""

logger = logging.getLogger(__name__)


Choice = Callable[[Clash], bytes]
"""Gives the content of a file that clashes."""


def take(opened: Opened, *, ours: bool) -> Proposed:
    """The proposal in which one side wins on lines that both have changed: the workspace's (ours), or the
    author's. If a file can't be merged line by line, the side's whole file wins."""
    side = opened.sides.ours if ours else opened.sides.theirs
    chosen: dict[str, Entry | None] = {}
    contents: dict[str, bytes] = {}
    for clash in opened.merged.clashes:
        content = None if clash.sides is None else _favored(clash.path, clash.sides, ours=ours)
        if content is None:
            chosen[clash.path] = side.get(clash.path)
        else:
            entry = Entry(blob=blob_id(content), mode=clash.mode)
            chosen[clash.path], contents[entry.blob] = entry, content
    return _proposal(opened, chosen, contents)


def _favored(path: str, sides: Sides, *, ours: bool) -> bytes | None:
    """The merge in which one side wins, or that side's whole file if the merge is impossible or refused."""
    whole = sides.ours if ours else sides.theirs
    if sides.ours is None or sides.theirs is None:
        return whole
    merged = merge_text(sides, "ours" if ours else "theirs")
    return whole if merged is None or objections(path, merged, sides) else merged


def choose(opened: Opened, choice: Choice, *, force: bool = False) -> Proposed:
    """The proposal with these contents for the files that clash.

    Raises:
        BadInput: a content does not parse, or has markers of a conflict in it; or a file was deleted; or no
            file clashes.
    """
    if not opened.merged.clashes:
        remedy = "Land the merge of both sides: --take theirs"
        raise BadInput("CONFLICT", "no file clashes, so none needs a content", remedy)
    chosen: dict[str, Entry | None] = {}
    contents: dict[str, bytes] = {}
    for clash in opened.merged.clashes:
        if clash.sides is None:
            raise BadInput(clash.path, clash.reason, "Take one side: --take ours or --take theirs")
        content = choice(clash)
        held = [side for side in (clash.sides.ours, clash.sides.theirs) if side is not None]
        against = () if force else unreadable(clash.path, content, held)
        if against:
            raise BadInput(clash.path, "; ".join(against), "Correct it, or take it as it is with --force")
        entry = Entry(blob=blob_id(content), mode=clash.mode)
        chosen[clash.path], contents[entry.blob] = entry, content
    return _proposal(opened, chosen, contents)


def _proposal(opened: Opened, chosen: Mapping[str, Entry | None], contents: Mapping[str, bytes]) -> Proposed:
    files = dict(opened.merged.files) | {path: entry for path, entry in chosen.items() if entry is not None}
    merged = MergedTree(files, opened.merged.merged, ())
    needs_review = opened.proposed.terms.hold or opened.proposed.approval is not None
    known = {**opened.sides.contents, **contents}
    return msgspec.structs.replace(
        opened.proposed,
        snapshot=opened.sides.now.number,
        began=opened.sides.now.number,
        edits=merged_edits(opened.proposed, opened.sides.now, merged, known),
        carried=(),
        reads=(),
        terms=Terms(
            strategies=(Strategy.THREE_WAY,),
            goal=opened.proposed.terms.goal,
            is_gated=opened.proposed.terms.is_gated,
            hold=needs_review,
            protect=opened.proposed.terms.protect,
        ),
        approval=None,
        merge=None,
        role=PERSON,
        usage=None,
    )


async def resolve_as(
    fleet: Fleet, writer: ProposalWriter, opened: Opened, proposed: Proposed, user: str
) -> tuple[Answer, str]:
    """Propose a resolution in a person's name. Return its answer, and what `publish_commit` returns.

    Raises:
        Unavailable: there is no answer in time.
    """
    signed = msgspec.structs.replace(
        proposed, agent_id=user, summary=f"{purpose_of(opened)} (resolved by {user})"
    )
    answer = await propose(fleet, writer, opened.conflict, signed)
    return answer, await publish_commit(fleet, opened.conflict, answer)


async def propose(fleet: Fleet, writer: ProposalWriter, conflict: OpenConflict, proposed: Proposed) -> Answer:
    """Write a person's proposal, and wait for what becomes of it.

    Raises:
        Unavailable: there is no answer in time.
    """
    record = writer.of_round(conflict.workspace, conflict.job_id, conflict.task_id, conflict.round, proposed)
    await writer.append(record)
    if conflict.job_id:
        # The workspace forgets the rounds of a job that has ended. Its job does not.
        answer = await wait_for(partial(_answer_to_job, fleet, conflict), ANSWER_SECONDS)
        while answer is None and await _is_queued(fleet, conflict):  # the job's deadline ends this wait
            logger.warning("waiting for the gate of workspace %s to check the change", conflict.workspace)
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
    """Publish the workspace once a commit is taken in: what jobs have made since may wait for that. Gives
    where it is, or why it is not; empty if the conflict is a job's, which publishes at its end.

    Raises:
        Unavailable: no git worker has answered in time.
    """
    if conflict.job_id or answer.kind is not AnswerKind.LANDED:
        return ""
    return await publish(fleet, conflict.workspace, answer.change)


async def _answer_to_job(fleet: Fleet, conflict: OpenConflict) -> Answer | None:
    """What a job was answered about a person's round; None: nothing yet."""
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
    return Answer(kind=kind, change=state.change, reason=state.reason)
