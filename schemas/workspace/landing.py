"""Decides what becomes of every record on `proposals`. Pure: it compares, and never merges or reads a clock.

So every replica, every rebuild and every audit agrees. The rules, in this order:

1. A round that was answered gets the same answer again. Of a closed job nothing lands: its rounds are void,
   but for the results of its check and of its publishing.
2. `Void` ends a round. What is unsafe, too large or protected is refused. A proposal that weakens tests
   after a failed check, or silences a campaign's finder, is sent back, once for each task.
3. With strong consistency, a proposal is sent back if a file that its author had read has changed since.
4. A proposal lands whole, as the next change, if every file that it edits holds what its author found there,
   or already what the author made of it. If its job has yet to accept it, it is held instead.
   If one side may have renamed a folder to which the other adds a file, rule 5 applies: see `folders`.
5. Otherwise it is merged by the first of its strategies, in a worker; its merged form is a proposal for the
   same round. The next strategy is tried if that fails, or comes too late five times in a row. If the next
   one is a rework, or none is left, the proposal is sent back. A rework for which the task has no round is
   skipped. A merge that its author has to confirm is sent back at once.
6. With a gate, a proposal joins the queue instead of landing by rule 4. The gate's worker takes it out again:
   with a stamp it lands in order, without one rules 3 to 5 apply again, and `CheckFailed` sends it back.
7. A proposal that is stacked on queued ones need not fit the head to join the queue. If it does not fit
   exactly when it leaves the queue, it is sent back. A stacked rework is sent back only if those have not
   landed: otherwise the gate proposes it as an ordinary one.
8. A proposal that edits reserved files is merged once they are free: see `claims`.
9. The part of a set is held as it is. Its job has the parts merged into one ordinary proposal.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

import msgspec

from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.events import Consistency, Entry, Strategy, Tried
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.parts.findings import is_only_suspected
from codeconvoy.schemas.parts.gate_records import Basis, CheckFailed, GateRecord
from codeconvoy.schemas.persistent_map import MapBuilder
from codeconvoy.schemas.proposals import (
    IN_GIT,
    MAX_CONTESTED,
    NOT_QUEUED,
    UNKNOWN_START,
    BaseListed,
    ChangesApplied,
    ChangesChosen,
    Close,
    Edit,
    FilesClaimed,
    FilesReleased,
    MergeTry,
    ProposalPayload,
    ProposalRecord,
    Proposed,
    Terms,
    TreeListing,
    Unmerged,
    Void,
    WorkspaceAdopted,
    WorkspaceMoved,
    WorkspaceOpened,
)
from codeconvoy.schemas.results import Checked, Found, Published, Reviewed, Tested
from codeconvoy.schemas.text.excerpts import MAX_REASON_CHARS, first_names, last_lines
from codeconvoy.schemas.workspace import claims, gate
from codeconvoy.schemas.workspace.base_tree import add_listed
from codeconvoy.schemas.workspace.folders import in_disputed_folders, record_sizes
from codeconvoy.schemas.workspace.holding import must_hold
from codeconvoy.schemas.workspace.path_names import Names, add_name, count_name, name_keys
from codeconvoy.schemas.workspace.proposal_checks import check_proposal
from codeconvoy.schemas.workspace.protection import (
    check_protected,
    check_silencing,
    must_explain,
    silenced_names,
)
from codeconvoy.schemas.workspace.state import (
    NO_FILE,
    Base,
    Claim,
    Conflict,
    File,
    JobEnd,
    QueueEntry,
    Round,
    Workspace,
)

MAX_OVERTAKEN = 5
"""A strategy fails once other changes have overtaken this many of its merges in a row."""
MAX_MERGES = 20
"""After this many merges in one round, a proposal that returns from the queue is not merged again."""
MAX_CHECK_OUTPUT_CHARS = 10_000
IN_WORKERS = frozenset(
    {Strategy.THREE_WAY, Strategy.STRUCTURAL, Strategy.SEMANTIC, Strategy.LAST_WRITER_WINS}
)
"""Strategies that a merge worker carries out. The others need the author or a person."""
_NO_TRY = MergeTry(strategy=Strategy.THREE_WAY, number=0)


class Changed(NamedTuple):
    """A file that a change has changed."""

    path: str
    before: Entry | None
    after: Entry | None


class Verdict(NamedTuple):
    """The fold's decision on one record."""

    answer: Answer | None = None
    """The answer to the round or job that the record is about; None: there is none yet."""
    changed: tuple[Changed, ...] = ()
    """The files that change `answer.change` has changed."""
    conflict: Conflict | None = None
    """The merge that is to be made now; with an answer, the conflict of the round that this ended."""
    is_repeat: bool = False
    """The record is late or repeated, and has changed nothing."""
    queued: Round | None = None
    """The record's round, if its proposal waits in the gate's queue."""
    claims: tuple[Claim, ...] = ()
    """The claims, of any job, that are answered now."""


IGNORED = Verdict(is_repeat=True)


def fold(workspace: Workspace, record: ProposalRecord, offset: int) -> tuple[Workspace, Verdict]:
    """Return the workspace after a record, and the verdict on the record.

    Args:
        workspace: as all earlier records left it.
        record: the next one of its log.
        offset: where the record is on the log.
    """
    workspace, verdict = _decide(workspace, record, offset)
    if not (workspace.claims or isinstance(record.payload, FilesClaimed)):
        return workspace, verdict
    if verdict.answer is not None and not verdict.is_repeat:
        workspace = claims.note_answer(workspace, record, verdict.answer)
    workspace, answered = claims.update_claims(workspace, record, verdict.answer, offset)
    return workspace, verdict._replace(claims=answered)


def _decide(workspace: Workspace, record: ProposalRecord, offset: int) -> tuple[Workspace, Verdict]:
    payload = record.payload
    if isinstance(payload, FilesClaimed | FilesReleased):
        return workspace, Verdict()
    if isinstance(payload, WorkspaceOpened):
        at = TreeListing(workspace=workspace.name, offsets=(offset,), timestamp=record.timestamp)
        return _open(workspace, payload, at)
    if isinstance(payload, BaseListed):
        return add_listed(workspace, payload), Verdict()
    if isinstance(payload, WorkspaceAdopted):
        return _adopt(workspace, payload.owner), Verdict()
    if isinstance(payload, ChangesApplied | ChangesChosen):
        return _note_decision(workspace, payload), Verdict()
    if isinstance(payload, WorkspaceMoved):
        return _move(workspace, payload), Verdict()
    if isinstance(payload, GateRecord):
        return gate.on_record(workspace, payload, record.timestamp), Verdict()
    return _on_job_record(workspace, record, payload, offset)


def _on_job_record(
    workspace: Workspace,
    record: ProposalRecord,
    payload: Close | Void | CheckFailed | Unmerged | Proposed,
    offset: int,
) -> tuple[Workspace, Verdict]:
    end = workspace.job(record.job_id)
    if end.answer is not None:
        return _on_closed_job(workspace, payload, end.answer)
    if isinstance(payload, Close):
        return _close(workspace, record.job_id, payload, end)
    known = workspace.round(record.task_id)
    if record.round < known.number:
        return workspace, IGNORED
    if record.round > known.number:
        known = Round(job_id=record.job_id, number=record.round, edited=known.edited)
    if known.answer is not None:
        return workspace, Verdict(known.answer, is_repeat=True)
    return _on_open_round(workspace, record, known, payload, offset)


def _on_open_round(
    workspace: Workspace,
    record: ProposalRecord,
    known: Round,
    payload: Void | CheckFailed | Unmerged | Proposed,
    offset: int,
) -> tuple[Workspace, Verdict]:
    match payload:
        case Void():
            return _settle(workspace, record, known, _void(workspace, payload))
        case CheckFailed():
            return _on_check_failed(workspace, record, known, payload)
        case Proposed() if payload.dequeues != NOT_QUEUED or payload.stamp is not None:
            return _on_dequeued(workspace, record, known, payload, offset)
        case _ if known.queued != NOT_QUEUED:
            return workspace, Verdict(queued=known, is_repeat=True)
        case Unmerged():
            return _on_unmerged(workspace, record, known, payload)
        case Proposed():
            return _on_proposed(workspace, record, known, payload, offset)


class RequiredKeys(NamedTuple):
    """The keys of a workspace's maps that deciding a record looks at, or changes."""

    files: frozenset[str] = frozenset()
    names: frozenset[str] = frozenset()
    rounds: frozenset[str] = frozenset()
    jobs: frozenset[str] = frozenset()


def required_keys(record: ProposalRecord) -> RequiredKeys:
    """Return the parts of the workspace that must be in memory to fold a record."""
    payload = record.payload
    job = frozenset((record.job_id,))
    task = frozenset((record.task_id,))
    match payload:
        case WorkspaceOpened(files=files, extends=None):
            paths = [listed.path for listed in files]
            return RequiredKeys(frozenset(paths), name_keys(paths))
        case BaseListed(names=names):
            paths = [listed.path for name in names for listed in name.paths if listed.entry]
            return RequiredKeys(frozenset(paths), frozenset(name.key for name in names))
        case Close(judged=judged, tasks=tasks):
            return RequiredKeys(frozenset(file.path for file in judged), rounds=frozenset(tasks), jobs=job)
        case Proposed(edits=edits, carried=carried, reads=reads, earlier=earlier):
            paths = [edit.path for edit in edits]
            seen = (*reads, *(read.path for read in earlier), *(file.path for file in carried))
            known = frozenset((*paths, *seen))
            return RequiredKeys(known, name_keys(paths), task, job)
        case _:
            return RequiredKeys(rounds=task, jobs=job)


def _answer(workspace: Workspace, kind: AnswerKind, reason: str) -> Answer:
    return Answer(kind=kind, change=workspace.changes, reason=reason[:MAX_REASON_CHARS])


def _with_contested(answer: Answer, terms: Terms, paths: tuple[str, ...]) -> Answer:
    return msgspec.structs.replace(answer, contested=paths[:MAX_CONTESTED]) if terms.takes_turns else answer


def _void(workspace: Workspace, void: Void) -> Answer:
    answer = _answer(workspace, AnswerKind.VOID, void.reason)
    return msgspec.structs.replace(
        answer,
        is_retryable=void.is_retryable,
        is_over_budget=void.is_over_budget,
        ceiling=void.ceiling[:MAX_REASON_CHARS],
        group_usd=void.group_usd,
        refusal=void.refusal,
        check_cause=void.check_cause[:MAX_REASON_CHARS],
        failed_tests=void.failed_tests,
        contested=void.contested[:MAX_CONTESTED],
    )


def _on_closed_job(
    workspace: Workspace, payload: ProposalPayload, closed: Answer
) -> tuple[Workspace, Verdict]:
    """Answer a record of a closed job. It changes no file any more, but is still checked and published."""
    match payload:
        case Close():
            return workspace, Verdict(closed, is_repeat=True)
        case Void():
            return workspace, Verdict(_void(workspace, payload), is_repeat=True)
        case Proposed(edits=(), result=Checked() | Published() | Found()):
            after = msgspec.structs.replace(workspace, published=_latest_publication(workspace, payload))
            return after, Verdict(_answer(workspace, AnswerKind.LANDED, ""))
        case _:
            return workspace, Verdict(
                _answer(workspace, AnswerKind.VOID, "its job has ended"), is_repeat=True
            )


def _settle(
    workspace: Workspace, record: ProposalRecord, known: Round, answer: Answer
) -> tuple[Workspace, Verdict]:
    settled = msgspec.structs.replace(known, answer=answer, conflict=None, queued=NOT_QUEUED)
    if answer.kind is AnswerKind.LANDED:
        settled = msgspec.structs.replace(settled, edited=())
    return _put_round(workspace, record, settled), Verdict(answer, conflict=known.conflict)


def _put_round(workspace: Workspace, record: ProposalRecord, round_: Round) -> Workspace:
    """Replace a task's round, and its entry in the gate's queue."""
    state = gate.dequeue(workspace.gate, (record.task_id,))
    if round_.queued != NOT_QUEUED:
        entry = QueueEntry(
            job_id=record.job_id,
            task_id=record.task_id,
            round=record.round,
            proposal=round_.queued,
            since=record.timestamp,
            edited=round_.edited,
        )
        state = gate.enqueue(state, entry)
    rounds = workspace.rounds.updated({record.task_id: round_})
    return msgspec.structs.replace(workspace, rounds=rounds, gate=state)


# Proposals ----------------------------------------------------------------------------------------


def _on_proposed(
    workspace: Workspace, record: ProposalRecord, known: Round, proposed: Proposed, offset: int
) -> tuple[Workspace, Verdict]:
    try:
        check_proposal(proposed, workspace)
        check_protected(proposed)
        check_silencing(proposed)
        if proposed.terms.takes_turns:
            known = msgspec.structs.replace(known, edited=claims.list_edited(proposed))
        if proposed.extends is not None or proposed.misfits:  # conflicts are left to the author's task
            return _hold(workspace, record, known, offset)
        if must_explain(proposed):
            return _question(workspace, record, known, proposed)
        if proposed.is_part:
            return _hold(workspace, record, known, offset)
        stale = _stale_reads(workspace, proposed)
        is_judgement = isinstance(proposed.result, Reviewed | Tested)
        if stale and (is_judgement or proposed.terms.consistency is Consistency.STRONG):
            reason = f"changed since snapshot {proposed.snapshot}: {', '.join(stale[:5])}"
            sent_back = _answer(workspace, AnswerKind.SENT_BACK, reason)
            sent_back = _with_contested(sent_back, proposed.terms, stale)
            return _settle(workspace, record, known, msgspec.structs.replace(sent_back, stale=stale))
        if proposed.stacked_on or (proposed.is_stacked and needs_merge(workspace, known, proposed)):
            return _on_stacked(workspace, record, known, proposed, offset)
        if not needs_merge(workspace, known, proposed):
            return _accept(workspace, record, known, proposed, offset)
        if proposed.dequeues != NOT_QUEUED:
            return _merge_again(workspace, record, known, proposed)
        return _on_conflict(workspace, record, known, proposed, offset)
    except BadInput as error:
        return _settle(workspace, record, known, _answer(workspace, AnswerKind.REFUSED, str(error)))


def _on_stacked(
    workspace: Workspace, record: ProposalRecord, known: Round, proposed: Proposed, offset: int
) -> tuple[Workspace, Verdict]:
    """Decide a proposal that can't land without those on which it is stacked."""
    if (workspace.gate.queue or proposed.stacked_on) and known.queued == NOT_QUEUED:
        return _enqueue(workspace, record, known, offset)
    answer = _answer(workspace, AnswerKind.SENT_BACK, "the changes before it have not landed as proposed")
    if proposed.stacked_on:
        strategies = (Strategy.REWORK, *(one for one in proposed.terms.strategies if one is Strategy.HUMAN))
        answer = msgspec.structs.replace(answer, strategies=strategies, has_lost_base=True)
    return _settle(workspace, record, known, answer)


def _question(
    workspace: Workspace, record: ProposalRecord, known: Round, proposed: Proposed
) -> tuple[Workspace, Verdict]:
    """Send back a proposal whose author has to explain why it weakens tests or silences a finder."""
    names = first_names([finding.name for finding in proposed.weakened], 5)
    reason = f"the check failed, and the change now weakens {names}"
    if is_only_suspected(proposed.weakened):
        reason = "the fix could not be confirmed"
    elif silenced := silenced_names(proposed):
        reason = f"the change hides problems from the finder: {silenced}"
    answer = _answer(workspace, AnswerKind.SENT_BACK, reason)
    merged = msgspec.structs.replace(known, conflict=None)
    return _settle(workspace, record, merged, msgspec.structs.replace(answer, weakened=proposed.weakened))


def _hold(
    workspace: Workspace, record: ProposalRecord, known: Round, offset: int
) -> tuple[Workspace, Verdict]:
    misfits = record.payload.misfits if isinstance(record.payload, Proposed) else ()
    held = Answer(kind=AnswerKind.HELD, change=workspace.changes, held=offset, misfits=misfits)
    return _settle(workspace, record, known, held)


def _stale_reads(workspace: Workspace, proposed: Proposed) -> tuple[str, ...]:
    """Return the files that the author has read and that have changed since."""
    reads = [(path, proposed.snapshot) for path in proposed.reads]
    reads += [(read.path, read.snapshot) for read in proposed.earlier]
    return tuple(path for path, snapshot in reads if workspace.file(path).change > snapshot)


def needs_merge(workspace: Workspace, known: Round, proposed: Proposed) -> bool:
    """Return whether a proposal edits files that have changed since, and may not overwrite them."""
    return bool(moved_files(workspace, proposed)) and not _may_overwrite(workspace, known, proposed)


def moved_files(workspace: Workspace, proposed: Proposed) -> tuple[str, ...]:
    changed = tuple(edit.path for edit in proposed.edits if not _fits(workspace, proposed, edit))
    return changed or in_disputed_folders(workspace, proposed)


def _fits(workspace: Workspace, proposed: Proposed, edit: Edit) -> bool:
    """Return whether a file has the content that the author started from, or the edited content.

    If both have deleted a file, either may have renamed it, which only a merge can tell. Proposals that don't
    record where they began were decided without that merge.
    """
    entry = workspace.file(edit.path).entry
    if proposed.is_stacked:  # it may remove what a proposal before it has yet to add
        return entry == edit.base
    if entry is None and edit.base is not None and proposed.began != UNKNOWN_START:
        strategies = edit.strategies or proposed.terms.strategies
        return edit.result is None and Strategy.THREE_WAY not in strategies
    if edit.is_shortened and Strategy.THREE_WAY in (edit.strategies or proposed.terms.strategies):
        return entry == edit.base  # one side may have moved a function that the other has deleted
    return entry in (edit.base, edit.result)


def _may_overwrite(workspace: Workspace, known: Round, proposed: Proposed) -> bool:
    merge = proposed.merge
    conflict = known.conflict
    if proposed.is_stacked:
        return False
    if merge is None:
        return strategies_of(workspace, proposed)[:1] == (Strategy.LAST_WRITER_WINS,)
    if merge.strategy is not Strategy.LAST_WRITER_WINS:
        return False
    if conflict is None:  # so a person's deadline has passed, and the default decides
        return True
    # More files may have changed since the conflict began, and not all may be overwritten.
    return merge == conflict.merge and merge.strategy in strategies_of(workspace, proposed)


def _accept(
    workspace: Workspace, record: ProposalRecord, known: Round, proposed: Proposed, offset: int
) -> tuple[Workspace, Verdict]:
    """Land a proposal that fits the head, hold it for review, or queue it for the gate.

    Raises:
        BadInput: the name of a new file is taken, or a merge that needs a check would land without one.
    """
    if must_hold(workspace, proposed):
        return _hold(workspace, record, known, offset)
    reserved = claims.find_reserved(workspace.claims, record.task_id, proposed)
    if reserved and _can_defer(known, proposed):
        return _defer_merge(workspace, record, known, proposed, offset)
    is_gated = proposed.terms.is_gated and _has_gate(workspace) and not proposed.commit
    is_stamped_unchecked = proposed.stamp is not None and proposed.stamp.basis is Basis.UNCHECKED
    if proposed.needs_check and (not is_gated or is_stamped_unchecked):
        reason = "it is only safe after a check, and none can judge it"
        raise BadInput("merge", reason, "Resolve the conflict")
    must_pass_gate = is_gated and proposed.stamp is None
    changed = _changed(workspace, proposed) if must_pass_gate else ()
    if not changed:  # the gate has nothing to check
        return _land(workspace, record, known, proposed, offset)
    _update_names(MapBuilder(workspace.names), changed, is_in_git=False)
    if known.queued != NOT_QUEUED:  # the gate has found a conflict with an earlier head
        return workspace, IGNORED
    return _enqueue(workspace, record, known, offset)


def _enqueue(
    workspace: Workspace, record: ProposalRecord, known: Round, offset: int
) -> tuple[Workspace, Verdict]:
    queued = msgspec.structs.replace(known, queued=offset)
    return _put_round(workspace, record, queued), Verdict(queued=queued)


def _changed(workspace: Workspace, proposed: Proposed) -> tuple[Changed, ...]:
    return tuple(
        Changed(edit.path, now, edit.result)
        for edit in proposed.edits
        if (now := workspace.file(edit.path).entry) != edit.result
    )


def _land(
    workspace: Workspace, record: ProposalRecord, known: Round, proposed: Proposed, offset: int
) -> tuple[Workspace, Verdict]:
    """Take all edits as one change. A proposal that changes nothing takes no number.

    Raises:
        BadInput: the name of a new file is taken.
    """
    changed = _changed(workspace, proposed)
    number = workspace.changes + 1 if changed else workspace.changes
    names = MapBuilder(workspace.names)
    files = MapBuilder(workspace.files)
    _update_names(names, changed, is_in_git=bool(proposed.commit))
    record_sizes(names, workspace, (path for path, before, after in changed if not (before and after)))
    for path, before, after in changed:
        has_same_content = before is not None and after is not None and before.blob == after.blob
        previous = files.get(path) or NO_FILE
        versions = previous.versions
        if previous != NO_FILE:
            versions += 1
        held_at = previous.offset if has_same_content else IN_GIT
        files.put(path, File(entry=after, change=number, offset=held_at, versions=versions))
    for path, blob, held_at in _contents(proposed, offset):
        file = files.get(path)
        if file is not None and file.offset == IN_GIT and file.entry is not None and file.entry.blob == blob:
            files.put(path, msgspec.structs.replace(file, offset=held_at))
    gate_state = workspace.gate
    if proposed.stamp:
        gate_state = gate.after_landing(gate_state, proposed.stamp, number)
    landed = msgspec.structs.replace(
        workspace,
        changes=number,
        names=names.frozen(),
        files=files.frozen(),
        published=_latest_publication(workspace, proposed),
        gate=gate_state,
    )
    stale = _stale_reads(workspace, proposed)
    weakened = proposed.weakened if changed else ()
    tests = proposed.changed_tests if changed else ()
    answer = Answer(
        kind=AnswerKind.LANDED,
        change=number,
        stale=stale,
        weakened=weakened,
        changed_tests=tests,
        is_warm=proposed.stamp is not None and proposed.stamp.is_warm,
    )
    settled, verdict = _settle(landed, record, known, answer)
    return settled, verdict._replace(changed=changed)


def _latest_publication(workspace: Workspace, proposed: Proposed) -> Published | None:
    """Return the latest publication. Of two concurrent ones, the longer is built on the other."""
    known = workspace.published
    result = proposed.result
    if isinstance(result, Published) and (known is None or result.change >= known.change):
        return result
    return known


def _update_names(names: Names, changed: Iterable[Changed], *, is_in_git: bool) -> None:
    """Free the names of deleted files, then take those of new ones."""
    added = [path for path, before, _ in changed if before is None]
    for path, _, after in changed:
        if after is None:
            count_name(names, path, -1)
    for path in added:
        add_name(names, path, is_in_git=is_in_git)


def _contents(proposed: Proposed, offset: int) -> Iterator[tuple[str, str, int]]:
    """Yield path, blob id and log offset for each content that a proposal holds or refers to.

    An edit of the mode alone leaves the content where it was found. Others that the record lacks are in git.
    """
    for edit in proposed.edits:
        if edit.result is not None and edit.content is not None:
            yield edit.path, edit.result.blob, offset
        elif edit.result is not None and edit.base is not None and edit.base.blob == edit.result.blob:
            yield edit.path, edit.result.blob, edit.found_at
    for carried in proposed.carried:
        yield carried.path, blob_id(carried.content), offset


# Proposals that leave the gate's queue -----------------------------------------------------------


def _has_gate(workspace: Workspace) -> bool:
    return workspace.base is not None and workspace.base.gate is not None


def _on_dequeued(
    workspace: Workspace, record: ProposalRecord, known: Round, proposed: Proposed, offset: int
) -> tuple[Workspace, Verdict]:
    """Decide a queued proposal that the gate proposes again. A record out of order changes nothing."""
    if known.queued == NOT_QUEUED or proposed.dequeues != known.queued:
        return workspace, IGNORED
    if proposed.stamp is not None and not gate.is_in_order(workspace.gate, proposed.stamp, workspace.changes):
        return workspace, IGNORED
    return _on_proposed(workspace, record, known, proposed, offset)


def _on_check_failed(
    workspace: Workspace, record: ProposalRecord, known: Round, failed: CheckFailed
) -> tuple[Workspace, Verdict]:
    if known.queued == NOT_QUEUED or (failed.proposal, failed.head) != (known.queued, workspace.changes):
        return workspace, IGNORED
    output = last_lines(failed.output, MAX_CHECK_OUTPUT_CHARS) or "no output"
    answer = _answer(workspace, AnswerKind.SENT_BACK, f"the check fails with it on snapshot {failed.head}")
    merged = msgspec.structs.replace(known, conflict=None)
    answer = msgspec.structs.replace(
        answer,
        check_output=output,
        check_cause=failed.cause[:MAX_REASON_CHARS],
        failed_tests=failed.failed_tests,
        is_overdue=failed.is_overdue,
        is_free=failed.is_free,
        is_early=failed.is_early,
        is_head_red=failed.is_head_red,
        contested=failed.contested[:MAX_CONTESTED],
    )
    if failed.is_head_red:
        answer = msgspec.structs.replace(answer, reason=answer.check_cause)
    if failed.misses_quota:
        answer = msgspec.structs.replace(
            answer, reason=answer.check_cause, misses_quota=True, has_revealed=failed.has_revealed
        )
    return _settle(workspace, record, merged, answer)


def _merge_again(
    workspace: Workspace, record: ProposalRecord, known: Round, proposed: Proposed
) -> tuple[Workspace, Verdict]:
    """Return a queued proposal to its strategies, because it conflicts with changes that have passed it."""
    earlier = known.conflict
    strategies = strategies_of(workspace, proposed)
    if earlier is not None and earlier.merge.number >= MAX_MERGES:
        strategies = tuple(strategy for strategy in strategies if strategy not in IN_WORKERS)
    first_proposal = earlier.proposal if earlier else known.queued
    last_try = earlier.merge if earlier else _NO_TRY
    conflict = Conflict(
        proposal=first_proposal,
        merge=last_try,
        files=moved_files(workspace, proposed),
        next=strategies,
        terms=proposed.terms,
    )
    dequeued = msgspec.structs.replace(known, conflict=conflict, queued=NOT_QUEUED)
    return _try_next(workspace, record, dequeued, conflict)


# Conflicts ----------------------------------------------------------------------------------------


def _on_conflict(
    workspace: Workspace, record: ProposalRecord, known: Round, proposed: Proposed, offset: int
) -> tuple[Workspace, Verdict]:
    """Start or repeat the merge of a proposal that does not fit the head."""
    conflict = known.conflict
    moved = moved_files(workspace, proposed)
    if proposed.merge is None:
        if conflict is not None:  # a repeated proposal dispatches its merge again
            return workspace, Verdict(conflict=conflict, is_repeat=True)
        conflict = Conflict(
            proposal=offset,
            merge=_NO_TRY,
            files=moved,
            next=strategies_of(workspace, proposed),
            terms=proposed.terms,
        )
        return _try_next(workspace, record, known, conflict)
    if conflict is None or proposed.merge != conflict.merge:
        return workspace, IGNORED
    if proposed.merge.strategy is Strategy.LAST_WRITER_WINS:
        tried = {attempt.strategy for attempt in conflict.tried}
        left = tuple(strategy for strategy in strategies_of(workspace, proposed) if strategy not in tried)
        reason = f"may not replace what has changed meanwhile: {', '.join(moved[:5])}"
        after = msgspec.structs.replace(conflict, files=moved, next=left)
        return _fail_strategy(workspace, record, known, after, reason)
    overtaken = conflict.overtaken + 1
    if overtaken == MAX_OVERTAKEN:
        reason = f"{overtaken} merges were overtaken by other changes"
        return _fail_strategy(workspace, record, known, conflict, reason)
    # The next try waits in the lane of the file that was too fast for this one.
    files = tuple(dict.fromkeys((*moved, *conflict.files)))
    again = msgspec.structs.replace(conflict, files=files, overtaken=overtaken)
    return _start_merge(workspace, record, known, again, conflict.merge.strategy)


def _can_defer(known: Round, proposed: Proposed) -> bool:
    """Return whether a proposal may wait for a reservation. Those of people, and checked ones, never do."""
    if not proposed.terms.takes_turns or proposed.commit or proposed.is_stacked or known.queued != NOT_QUEUED:
        return False
    if known.conflict is not None and known.conflict.merge.number >= MAX_MERGES:
        return False
    # A merge that the user has ruled out for a file must not be made just because the proposal has waited.
    firsts = {(edit.strategies or proposed.terms.strategies)[:1] for edit in proposed.edits}
    return firsts <= {(Strategy.THREE_WAY,), (Strategy.STRUCTURAL,)}


def _defer_merge(
    workspace: Workspace, record: ProposalRecord, known: Round, proposed: Proposed, offset: int
) -> tuple[Workspace, Verdict]:
    """Treat reserved files as if they had changed already, with a merge that waits until they have."""
    earlier = known.conflict
    if earlier is not None and proposed.merge != earlier.merge:
        return workspace, Verdict(conflict=earlier, is_repeat=True)
    reserved = claims.find_reserved(workspace.claims, record.task_id, proposed)
    own = (edit.strategies for edit in proposed.edits if edit.path in reserved)
    strategies = max((one or proposed.terms.strategies for one in own), key=_tries_before_overwriting)
    conflict = Conflict(
        proposal=earlier.proposal if earlier else offset,
        merge=earlier.merge if earlier else _NO_TRY,
        files=reserved,
        next=strategies[1:],
        terms=proposed.terms,
    )
    return _start_merge(workspace, record, known, conflict, strategies[0], is_deferred=True)


def strategies_of(workspace: Workspace, proposed: Proposed) -> tuple[Strategy, ...]:
    """Return the strategies of the first conflicting file that has its own, or else the proposal's.

    A strategy decides the whole proposal. So if some files may be overwritten, the strictest file decides:
    the one that allows overwriting last, or never.
    """
    moved = [edit.strategies for edit in proposed.edits if not _fits(workspace, proposed, edit)]
    if not moved and in_disputed_folders(workspace, proposed):  # only a merge shows whether they conflict
        return tuple(dict.fromkeys((Strategy.THREE_WAY, *proposed.terms.strategies)))
    first = next(filter(None, moved), proposed.terms.strategies)
    of_each_file = [own or proposed.terms.strategies for own in moved]
    return max((first, *of_each_file), key=_tries_before_overwriting)


def _tries_before_overwriting(strategies: tuple[Strategy, ...]) -> int:
    overwrites = Strategy.LAST_WRITER_WINS
    if overwrites in strategies:
        return strategies.index(overwrites)
    return len(Strategy)


def _on_unmerged(
    workspace: Workspace, record: ProposalRecord, known: Round, unmerged: Unmerged
) -> tuple[Workspace, Verdict]:
    """Try the next strategy. A repeated record counts once."""
    conflict = known.conflict
    if conflict is None or unmerged.merge != conflict.merge:
        return workspace, IGNORED
    if not unmerged.to_confirm:
        return _fail_strategy(workspace, record, known, conflict, unmerged.reason, unmerged.paths)
    answer = msgspec.structs.replace(
        _answer(workspace, AnswerKind.SENT_BACK, unmerged.reason),
        tried=conflict.tried,
        strategies=conflict.next,
        unmerged=unmerged.paths,
        to_confirm=True,
    )
    answer = _with_contested(answer, conflict.terms, unmerged.paths)
    return _settle(workspace, record, known, answer)


def _fail_strategy(
    workspace: Workspace,
    record: ProposalRecord,
    known: Round,
    conflict: Conflict,
    reason: str,
    paths: tuple[str, ...] = (),
) -> tuple[Workspace, Verdict]:
    """Go on to the next strategy, since the present one has failed."""
    failed = Tried(strategy=conflict.merge.strategy, reason=reason[:MAX_REASON_CHARS])
    after = msgspec.structs.replace(conflict, tried=(*conflict.tried, failed), overtaken=0)
    return _try_next(workspace, record, known, after, paths)


def _try_next(
    workspace: Workspace,
    record: ProposalRecord,
    known: Round,
    conflict: Conflict,
    unmerged: tuple[str, ...] = (),
) -> tuple[Workspace, Verdict]:
    """Go on to the next strategy of a conflict; send the proposal back if a worker can't carry it out."""
    following = conflict.next
    terms = conflict.terms
    if terms.is_last_round and not terms.may_rework and following[:1] == (Strategy.REWORK,):
        following = following[1:]
    strategy = next(iter(following), None)
    rest = following[1:]
    if strategy is Strategy.FIRST_WRITER_WINS:
        reason = "other changes came first"
        lost = _answer(workspace, AnswerKind.REFUSED, f"{strategy}: {reason}")
        tried = (*conflict.tried, Tried(strategy=strategy, reason=reason))
        return _settle(workspace, record, known, msgspec.structs.replace(lost, tried=tried))
    if strategy is None or strategy not in IN_WORKERS:
        reason = conflict.tried[-1].reason if conflict.tried else "files that it edits have changed since"
        answer = _answer(workspace, AnswerKind.SENT_BACK, reason)
        sent_back = msgspec.structs.replace(
            answer, tried=conflict.tried, strategies=following, unmerged=unmerged
        )
        sent_back = _with_contested(sent_back, terms, unmerged or conflict.files)
        return _settle(workspace, record, known, sent_back)
    return _start_merge(workspace, record, known, msgspec.structs.replace(conflict, next=rest), strategy)


def _start_merge(
    workspace: Workspace,
    record: ProposalRecord,
    known: Round,
    conflict: Conflict,
    strategy: Strategy,
    *,
    is_deferred: bool = False,
) -> tuple[Workspace, Verdict]:
    merge = MergeTry(strategy=strategy, number=conflict.merge.number + 1)
    tried = msgspec.structs.replace(conflict, merge=merge, after=workspace.changes, is_deferred=is_deferred)
    merging = msgspec.structs.replace(known, conflict=tried)
    return _put_round(workspace, record, merging), Verdict(conflict=tried)


# Workspaces and jobs ------------------------------------------------------------------------------


def _open(workspace: Workspace, opened: WorkspaceOpened, at: TreeListing) -> tuple[Workspace, Verdict]:
    """Add the next part of the base tree. A repeated part is ignored."""
    base = workspace.base
    left = opened.parts - opened.part
    is_first = base is None and opened.part == 0
    is_whole = opened.extends is None
    is_next = is_whole and base is not None and base.commit == opened.commit and base.missing == left
    if not (is_first or is_next) or left <= 0:
        if base is None or base.missing:
            return workspace, IGNORED
        return workspace, Verdict(_answer(workspace, AnswerKind.LANDED, ""), is_repeat=True)
    names = MapBuilder(workspace.names)
    files = MapBuilder(workspace.files)
    for listed in opened.files if is_whole else ():
        if (files.get(listed.path) or NO_FILE).entry is None:
            files.put(listed.path, File(entry=listed.entry, change=0))
            count_name(names, listed.path, 1)
    base = Base(
        repository=opened.repository,
        ref=opened.ref,
        commit=opened.commit,
        branch=opened.branch,
        check=opened.check,
        missing=left - 1,
        prepare=opened.prepare,
        directory=opened.directory,
        follows=opened.follows,
        gate=opened.gate,
        carried_by=opened.carried_by,
        owner=opened.owner,
        carries_from=opened.carries_from,
        identity=opened.identity,
        has_passed=opened.has_passed,
        follows_folders=opened.follows_folders,
        listing=_listing_after(base, opened, at),
        extends=opened.extends,
        is_for_forge=opened.is_for_forge,
        has_short_trailers=opened.has_short_trailers,
    )
    after = msgspec.structs.replace(workspace, base=base, names=names.frozen(), files=files.frozen())
    if base.missing:
        return after, Verdict()
    return after, Verdict(_answer(after, AnswerKind.LANDED, ""))


def _listing_after(base: Base | None, opened: WorkspaceOpened, at: TreeListing) -> TreeListing | None:
    """Return a workspace's listing with one more part. The first part decides whether it has one."""
    if base is None:
        return at if opened.shares_tree else None
    if base.listing is None:
        return None
    return msgspec.structs.replace(base.listing, offsets=base.listing.offsets + at.offsets)


def _note_decision(workspace: Workspace, record: ChangesApplied | ChangesChosen) -> Workspace:
    if workspace.base is None:  # it was forgotten, and its name may be used again
        return workspace
    if isinstance(record, ChangesChosen):
        choices = workspace.choices.after(record.choice, record.changes)
        return msgspec.structs.replace(workspace, choices=choices)
    return msgspec.structs.replace(workspace, applied=workspace.applied | record.applied)


def _move(workspace: Workspace, moved: WorkspaceMoved) -> Workspace:
    if workspace.base is None:
        return workspace
    base = msgspec.structs.replace(
        workspace.base, repository=moved.repository, ref=moved.ref, identity=moved.identity
    )
    return msgspec.structs.replace(workspace, base=base)


def _adopt(workspace: Workspace, owner: str) -> Workspace:
    base = workspace.base
    if base is None or base.owner is not None or base.adopted_by:
        return workspace
    return msgspec.structs.replace(workspace, base=msgspec.structs.replace(base, adopted_by=owner))


def _close(workspace: Workspace, job_id: str, close: Close, end: JobEnd) -> tuple[Workspace, Verdict]:
    """End a job, unless a file that its reviews and tests judged has changed since."""
    if close.number < end.number:
        return workspace, IGNORED
    moved = tuple(file.path for file in close.judged if workspace.file(file.path).change > file.snapshot)
    if moved:
        answer = _answer(
            workspace, AnswerKind.SENT_BACK, f"changed since they were judged: {', '.join(moved[:5])}"
        )
        jobs = workspace.jobs.updated({job_id: JobEnd(number=close.number)})
        verdict = Verdict(msgspec.structs.replace(answer, stale=moved))
        return msgspec.structs.replace(workspace, jobs=jobs), verdict
    answer = _answer(workspace, AnswerKind.CLOSED, "")
    jobs = workspace.jobs.updated({job_id: JobEnd(number=close.number, answer=answer)})
    known = (task for task in close.tasks if task in workspace.rounds)
    forgotten = {task: None for task in known if workspace.round(task).job_id == job_id}
    rounds = workspace.rounds.updated(forgotten)
    queued = {entry.task_id for entry in workspace.gate.queue if entry.job_id == job_id}
    left = gate.dequeue(workspace.gate, queued)
    return msgspec.structs.replace(workspace, jobs=jobs, rounds=rounds, gate=left), Verdict(answer)
