"""The content of the intake's comments: the one that shows a ticket's status, and the notices."""

from enum import StrEnum, auto
from typing import NamedTuple

import msgspec

from codeconvoy.schemas import ids
from codeconvoy.schemas.group.states import TargetState
from codeconvoy.schemas.next_step import NextStep
from codeconvoy.schemas.ticket.seen import IssueCommand, SeenIssue, TicketMerging, TicketRecord

STATUS_KEY = "status"


class TicketPhase(StrEnum):
    """The state of a ticket, as the status comment on its issue shows it."""

    UNAPPROVED = auto()
    BLOCKED = auto()
    QUEUED = auto()
    WORKING = auto()
    ASKING = auto()
    PROPOSED = auto()
    FAILED = auto()
    EXHAUSTED = auto()
    MERGED = auto()
    ANSWERED = auto()
    REJECTED = auto()
    DROPPED = auto()


_ENDS: dict[str, TicketPhase] = {
    TargetState.MERGED: TicketPhase.MERGED,
    TargetState.APPLIED: TicketPhase.MERGED,
    TargetState.CLEAN: TicketPhase.ANSWERED,
    TargetState.CLOSED: TicketPhase.REJECTED,
    TargetState.DROPPED: TicketPhase.DROPPED,
}
FINISHED = frozenset(_ENDS.values())
_PHASES = {
    **_ENDS,
    TargetState.WAITING: TicketPhase.QUEUED,
    TargetState.WORKING: TicketPhase.WORKING,
    TargetState.PUBLISHED: TicketPhase.PROPOSED,
    TargetState.OPEN: TicketPhase.PROPOSED,
    TargetState.BUDGET_EXHAUSTED: TicketPhase.EXHAUSTED,
}


class TicketStatus(NamedTuple):
    """The content of the fleet's status comment on an issue, which is edited whenever that changes."""

    phase: TicketPhase
    event: int
    job_id: str
    detail: str
    blockers: tuple[str, ...]
    pull_url: str
    usd: float
    budget_usd: float
    is_edited: bool
    is_by_outsider: bool
    left_out: tuple[str, ...]
    ignored: tuple[str, ...]
    has_unsent_remark: bool
    merging: TicketMerging
    has_waiting_command: bool
    last_old_comment: int
    next_step: NextStep

    @property
    def digest(self) -> str:
        return ids.sha256(msgspec.json.encode(self))[:12]


class NoticeKind(StrEnum):
    """The reasons for a new comment, of which the forge notifies people."""

    UNTRUSTED = auto()
    REFUSED = auto()
    QUOTE = auto()
    STUCK = auto()
    BLOCKER = auto()
    QUESTION = auto()
    OBSTACLE = auto()
    CLEARED = auto()
    ANSWER = auto()
    FAILURE = auto()
    EXHAUSTED = auto()
    PULL = auto()
    DECLINED = auto()
    OUTSIDER = auto()
    STOPPED = auto()
    HELP = auto()
    UNREAD = auto()
    READY = auto()
    OPEN = auto()

    def key(self, cause: object) -> str:
        return f"{self}-{cause}"


class IssueNotice(NamedTuple):
    """A new comment of the fleet on an issue. It is posted only once for each `kind` and `cause`."""

    kind: NoticeKind
    cause: int | str
    text: str

    @property
    def key(self) -> str:
        return self.kind.key(self.cause)


def phase_of_state(state: str) -> TicketPhase:
    return _PHASES.get(state, TicketPhase.FAILED)


def phase_of(record: TicketRecord) -> TicketPhase:
    phase = phase_of_state(record.step.state)
    if phase is TicketPhase.QUEUED and record.target.needs_approval:
        return TicketPhase.UNAPPROVED
    if phase is TicketPhase.QUEUED and record.target.blockers:
        return TicketPhase.BLOCKED
    obstacles = record.target.current.obstacles  # the question itself is read only for a visit of its issue
    if phase is TicketPhase.FAILED and (record.question or obstacles.asking_goals or obstacles.blocked_goals):
        return TicketPhase.ASKING
    return phase


def list_pending(seen: SeenIssue, record: TicketRecord) -> list[IssueCommand]:
    """Return the `/convoy` commands on an issue that have not been handled yet, the oldest first.

    While an agent's question is open, a plain comment below that question counts as a command too.
    """
    commands = list(seen.commands)
    if phase_of(record) is TicketPhase.ASKING:
        for kind in (NoticeKind.QUESTION, NoticeKind.OBSTACLE):
            if asked := seen.comment(kind.key(record.target.current.job_id)):
                commands += [reply for reply in seen.replies if reply.id > asked.id]
    return sorted(command for command in commands if command.id > record.target.progress.comment)


def status_of_ticket(seen: SeenIssue, record: TicketRecord) -> TicketStatus:
    target = record.target
    phase = phase_of(record)
    details = {
        TicketPhase.UNAPPROVED: record.issue.doubt,
        TicketPhase.QUEUED: f"it waits {record.step.reason}" if record.step.limit else "",
        TicketPhase.PROPOSED: record.pull_phrase,
        TicketPhase.REJECTED: "reopening it starts nothing",
        # No poll follows a dropped ticket, so its status must not depend on the pull request's later state.
        TicketPhase.DROPPED: "that did not close its pull request" if target.present_pull else "",
    }
    return TicketStatus(
        phase=phase,
        event=target.progress.event,
        job_id=target.current.job_id,
        detail=details.get(phase, ""),
        blockers=tuple(f"{name} {state}" for name, state in seen.blockers.items()),
        pull_url=target.present_pull.url if target.present_pull else "",
        usd=target.shown_usd,
        budget_usd=target.budget_usd,
        is_edited=seen.digest != target.reading.digest,
        is_by_outsider=bool(record.issue.doubt),
        left_out=target.reading.left_out,
        ignored=seen.ignored,
        has_unsent_remark=seen.is_wanted
        and seen.last_remark > target.progress.comment
        and not target.reading.has_comment(seen.last_remark),
        merging=record.merging,
        has_waiting_command=seen.is_wanted and bool(list_pending(seen, record)),
        last_old_comment=seen.last_old_comment,
        next_step=record.next_step,
    )
