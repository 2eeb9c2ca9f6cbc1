"""Decides who goes first, if several tasks must redo work on the same files.

Suppose that the tasks A, B and C edit one line of urls.py, and A lands. B and C are sent back. If their
agents redid the work side by side, only one could land, and the other would be paid a third time. So their
job writes `FilesClaimed` for each task. B's claim is older, so it is granted, and B's agent starts its
*rework*. C waits without an agent. When B lands, its claim ends and C's is granted, so C's agent starts on a
snapshot with both A and B.

1. Two claims are *rivals* if one is for a file that the other task's change edits. A task that repairs a
   collision, such as two migrations with one number, claims the folder to which it adds files.
2. The oldest claim gets all its files at once, as soon as no rival holds any of them. If a claim waits only
   for holders, later rivals can't pass it. If it waits behind another waiting claim, they can, so a long line
   for one file blocks no other files.
3. A claim ends if its task lands, if its round is void or refused, or if its job releases it or closes.
4. A task's first round claims nothing, so it may land before a holder does. A claim that *reserves* its files
   prevents that. It is granted once older edits of these files have left the gate's queue, and newer edits
   wait to be merged after it.
5. With a slow check, a claim may be granted as soon as its rivals are queued: see `stacked_reworks`.

The claims of all jobs are here, on the one log that orders their changes. Jobs decide when to claim and when
to release: see `job.scheduling.claiming`.
"""

from collections.abc import Iterable, Sequence
from posixpath import dirname

from msgspec.structs import replace

from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.proposals import ClaimKind, FilesClaimed, FilesReleased, ProposalRecord, Proposed
from codeconvoy.schemas.workspace.stacked_reworks import choose_stack, note_landing, stop_after_failure
from codeconvoy.schemas.workspace.state import Claim, GateState, Workspace

_KEEPS_CLAIM = (AnswerKind.SENT_BACK, AnswerKind.HELD)


def grant_claims(claims: Sequence[Claim], gate: GateState, offset: int) -> tuple[Claim, ...]:
    """Return a workspace's claims on files, with each one granted that no longer has to wait for a rival.

    `offset` is that of the record on `proposals` which is being folded.
    """
    holders = [claim for claim in claims if claim.held_since is not None]
    next_in_line: list[Claim] = []

    def decide(claim: Claim) -> Claim:
        if claim.kind is ClaimKind.MERGE:
            return replace(claim, is_granted=not _has_rival(claim, holders))
        held_since = claim.held_since
        if held_since is None:
            if _has_rival(claim, next_in_line):
                return claim
            rivals = [holder for holder in holders if _find_disputed(claim, holder)]
            if rivals and claim.may_stack:
                claim = replace(claim, stacked_on=choose_stack(rivals, holders, gate))
            if rivals and not claim.stacked_on:
                next_in_line.append(claim)
                return claim
            held_since = offset
            holders.append(claim)
        older = (path for entry in gate.queue if entry.proposal < held_since for path in entry.edited)
        awaits_gate = claim.kind is ClaimKind.RESERVE and not set(claim.paths).isdisjoint(older)
        return replace(claim, held_since=held_since, is_granted=not awaits_gate)

    return tuple(map(decide, claims))


def _has_rival(claim: Claim, others: Iterable[Claim]) -> bool:
    return any(_find_disputed(claim, other) for other in others)


def _find_disputed(claim: Claim, other: Claim) -> set[str]:
    """Return the paths for which `claim` has to wait, if `other` comes first."""
    if other.kind is ClaimKind.MERGE:
        return set()
    edited = set(other.paths).intersection(claim.edited)
    if claim.kind is ClaimKind.MERGE:
        return edited if other.kind is ClaimKind.RESERVE else set()
    if _fail_differently(claim, other):
        return set()
    return edited | set(claim.paths).intersection(other.edited)


def _fail_differently(claim: Claim, other: Claim) -> bool:
    """Return whether two repairs are for different tests, so that they only happen to share a folder."""
    return bool(claim.tests and other.tests) and set(claim.tests).isdisjoint(other.tests)


def find_blocker(claims: Sequence[Claim], task_id: str) -> tuple[Claim, list[str]] | None:
    """Return the claim that a task's claim waits for, and the paths that both need; None if there is none."""
    own = next((claim for claim in claims if claim.task_id == task_id), None)
    if own is None or own.held_since is not None:
        return None
    for other in sorted(claims, key=lambda claim: -(claim.held_since or 0)):  # the latest holder first
        if other is not own and (paths := _find_disputed(own, other)):
            return other, sorted(paths)
    return None


def list_edited(proposed: Proposed) -> tuple[str, ...]:
    """Return a proposal's files, and the folders to which it adds files."""
    added = (edit.path for edit in proposed.edits if edit.base is None)
    return (*(edit.path for edit in proposed.edits), *sorted(list_folders(added)))


def list_folders(paths: Iterable[str]) -> set[str]:
    """Return the folders of some files, as in `db/migrations/`. Files at the top have nothing in common."""
    return {f"{dirname(path)}/" for path in paths} - {"/"}


def find_reserved(claims: Sequence[Claim], task_id: str, proposed: Proposed) -> tuple[str, ...]:
    """Return the files of a proposal that other tasks have reserved."""
    holders = [claim for claim in claims if claim.held_since is not None]
    if any(claim.task_id == task_id for claim in holders):  # two holders must never wait for each other
        return ()
    reserved = {path for claim in holders if claim.kind is ClaimKind.RESERVE for path in claim.paths}
    if not reserved:
        return ()
    return tuple(
        edit.path
        for edit in proposed.edits
        if edit.path in reserved or (edit.base is None and list_folders([edit.path]) & reserved)
    )


def note_answer(workspace: Workspace, record: ProposalRecord, answer: Answer) -> Workspace:
    """Update the claims after a round has landed or failed the check, for the reworks that build on others.

    See `stacked_reworks.note_landing` and `stacked_reworks.stop_after_failure`.
    """
    claims = stop_after_failure(workspace.claims, record.task_id, answer)
    if answer.kind is AnswerKind.LANDED and isinstance(proposed := record.payload, Proposed):
        edited = list_edited(proposed)
        claims = tuple(note_landing(claim, proposed.dequeues, edited) for claim in claims)
    return replace(workspace, claims=claims)


def update_claims(
    workspace: Workspace, record: ProposalRecord, answer: Answer | None, offset: int
) -> tuple[Workspace, tuple[Claim, ...]]:
    """Add, end and grant a workspace's claims on files, after one record on `proposals`.

    Return the new workspace, and the claims whose jobs get a `ClaimAnswered` fact.
    """
    payload = record.payload
    claims = workspace.claims
    if isinstance(payload, FilesClaimed):
        claims = _add_claim(workspace, record, payload)
    elif answer is not None and answer.kind is AnswerKind.CLOSED:
        claims = tuple(claim for claim in claims if claim.job_id != record.job_id)
    elif isinstance(payload, FilesReleased) or (answer is not None and answer.kind not in _KEEPS_CLAIM):
        claims = tuple(one for one in claims if one.task_id != record.task_id or one.round > record.round)
    decided = grant_claims(claims, workspace.gate, offset)
    if isinstance(payload, FilesClaimed) and payload.is_repeat:
        # A grant may have been lost. If a release was, the holder's job answers its grant with another one.
        answered = [claim for claim in decided if claim.is_granted or claim.task_id == record.task_id]
    else:
        answered = [now for was, now in zip(claims, decided, strict=True) if now.is_granted != was.is_granted]
    kept = tuple(claim for claim in decided if not (claim.kind is ClaimKind.MERGE and claim.is_granted))
    if kept != workspace.claims:
        workspace = replace(workspace, claims=kept)
    return workspace, tuple(answered)


def _add_claim(workspace: Workspace, record: ProposalRecord, claimed: FilesClaimed) -> tuple[Claim, ...]:
    """Add a claim, unless it is late or repeated. A task that is sent back again keeps its place."""
    known = workspace.round(record.task_id)
    is_answered = record.round < known.number or (record.round == known.number and known.answer is not None)
    if is_answered or workspace.job(record.job_id).answer is not None:
        return workspace.claims
    by_task = {claim.task_id: claim for claim in workspace.claims}
    earlier = by_task.get(record.task_id)
    if earlier is not None and earlier.round >= record.round:
        return workspace.claims
    paths = set(claimed.paths)
    if claimed.kind is ClaimKind.RESERVE:
        paths.update(path for path in known.edited if not path.endswith("/"))
    by_task[record.task_id] = Claim(
        job_id=record.job_id,
        task_id=record.task_id,
        round=record.round,
        title=claimed.title,
        kind=claimed.kind,
        paths=tuple(sorted(paths)),
        edited=tuple(sorted(paths.union(known.edited))),
        tests=claimed.tests,
        may_stack=claimed.may_stack,
    )
    return tuple(by_task.values())
