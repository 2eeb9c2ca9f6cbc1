"""Decides what `convoy tickets` does next for a labelled issue. `schemas.group.life` decides about its jobs.

`next_action` keeps no state. Each action leaves a fact on Kafka or a comment on the issue, and is chosen only
while that is missing. So `convoy tickets` repeats nothing if it is killed at any point.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import takewhile

from codeconvoy.schemas.group.record import GroupMember
from codeconvoy.schemas.job.stopped_work import Obstacles
from codeconvoy.schemas.parts.pull_records import PullRequestState, PullStage
from codeconvoy.schemas.parts.ticket_records import IssueProgress
from codeconvoy.schemas.text.comment_commands import LATE_STOP, Verb, select_outsiders
from codeconvoy.schemas.ticket.seen import BlockerState, IssueCommand, Labelling, SeenIssue, TicketRecord
from codeconvoy.schemas.ticket.status import (
    FINISHED,
    STATUS_KEY,
    IssueNotice,
    NoticeKind,
    TicketPhase,
    TicketStatus,
    list_pending,
    phase_of,
    status_of_ticket,
)


@dataclass(frozen=True, slots=True)
class StartTicket:
    """Submit a job that begins at the base, with the issue's present text."""

    labelling: Labelling
    last_comment: int


@dataclass(frozen=True, slots=True)
class AcknowledgeLabel:
    """Post the status comment on an issue before its job starts.

    If the fleet can't comment, no job starts, so nobody pays for work that can't be reported.
    """

    start: StartTicket

    @property
    def digest(self) -> str:
        return f"label{self.start.labelling.event}"


@dataclass(frozen=True, slots=True)
class ShowErasure:
    """Replace the status comment of a ticket whose jobs are deleted, since its advice no longer works."""

    event: int
    digest = "erased"


@dataclass(frozen=True, slots=True)
class ResumeTicket:
    """Continue a ticket's stopped work, because a user has added the label again or has commented."""

    cause: IssueProgress
    message: IssueCommand | None = None


@dataclass(frozen=True, slots=True)
class TellAgent:
    """Pass a user's comment on the issue to the ticket's agent, as a message."""

    command: IssueCommand


@dataclass(frozen=True, slots=True)
class DropTicket:
    """Drop the ticket, which stops its work. Its pull request is left to people."""


@dataclass(frozen=True, slots=True)
class RefreshPull:
    """Have the fleet look at the pull request, which has ended since its last report."""


@dataclass(frozen=True, slots=True)
class RecordProgress:
    """Record on the ticket's log that a label, a comment or an approval is handled. No job starts."""

    progress: IssueProgress


@dataclass(frozen=True, slots=True)
class RecordEnd:
    """Record that the issue's status comment shows the ticket's end, so no poll reads the issue again."""

    state: str


@dataclass(frozen=True, slots=True)
class DeleteComment:
    """Delete the second copy of a comment. A forge may store a request after its sender has given up."""

    id: int


TargetAction = ResumeTicket | TellAgent | DropTicket | RefreshPull | RecordProgress | RecordEnd
CommentAction = AcknowledgeLabel | ShowErasure | IssueNotice | TicketStatus | DeleteComment
TicketAction = StartTicket | TargetAction | CommentAction
_REJECTION = (
    "Your pull request was closed without a merge. Its edits are still in your copy, and will be proposed "
    "again, so undo those that are no longer wanted."
)
_HALTED = (TicketPhase.FAILED, TicketPhase.EXHAUSTED, TicketPhase.REJECTED, TicketPhase.DROPPED)
_AWAITING_REPLY = (TicketPhase.ASKING, TicketPhase.ANSWERED)
_WAITS = {
    TicketPhase.UNAPPROVED: "the issue's text needs approval. Read its quote, and then comment `/convoy go`",
    TicketPhase.BLOCKED: (
        "the ticket waits for other work. To start now, remove that dependency and the label, "
        "and add the label again once the ticket is dropped"
    ),
    TicketPhase.PROPOSED: "the pull request is open. Review it, or comment `/convoy` followed by a change",
}
"""The reasons why "go" and "retry" have no effect."""


def next_action(seen: SeenIssue, record: TicketRecord | None) -> TicketAction | None:
    """Return the next action for an issue and its ticket; None if the ticket has to wait.

    The caller carries out that one action, and then calls this function again.
    """
    for comment in seen.own:
        if comment != seen.comment(comment.key):
            return DeleteComment(comment.id)
    if record is None:
        return _first_action(seen) or _decline_erased(seen) or show_erasure(seen)
    rules: Sequence[Callable[[SeenIssue, TicketRecord], TicketAction | None]] = (
        _withdraw,
        _answer_late_stop,
        _decline_late,
        _show_status,
    )
    if seen.is_wanted:
        rules = (
            _follow_label,
            _stop,
            _answer_late_stop,
            _release,
            _follow_command,
            _answer_outsider,
            _announce,
            _report_late_blockers,
            _report_cleared,
            _report_ready,
            _report_unread,
            _show_status,
            _report_open,
        )
    for rule in rules:
        if (action := rule(seen, record)) is not None:
            return action
    return None


def refusal_of(action: StartTicket | ResumeTicket | TellAgent, reason: str) -> IssueNotice:
    """Return the comment that explains on the issue why an action can't be carried out.

    Once that comment is posted, `next_action` no longer chooses the action.
    """
    match action:
        case StartTicket(labelling):
            return IssueNotice(NoticeKind.REFUSED, labelling.event, reason)
        case ResumeTicket(cause) if cause.event:
            return IssueNotice(NoticeKind.REFUSED, cause.event, reason)
        case ResumeTicket(cause):
            return IssueNotice(NoticeKind.DECLINED, cause.comment, reason)
        case TellAgent(command):
            return IssueNotice(NoticeKind.DECLINED, command.id, reason)


def _first_action(seen: SeenIssue) -> TicketAction | None:
    if (labelling := _pending_label(seen)) is None:
        return None
    if seen.erased and labelling.event <= seen.erased.event:  # a user may have deleted the status comment
        return None
    if labelling.doubt:
        return _distrust(seen, labelling)
    return _start(seen, labelling)


def _start(seen: SeenIssue, labelling: Labelling) -> AcknowledgeLabel | StartTicket | IssueNotice:
    receipt = AcknowledgeLabel(StartTicket(labelling, seen.last_comment))
    last_notice = max((comment.id for comment in seen.own if comment.key != STATUS_KEY), default=0)
    if any(last.verb is Verb.STOP and last.id > last_notice for last in seen.commands[-1:]):
        return refusal_of(receipt.start, "the last command was to stop")
    shown = seen.comment(STATUS_KEY)
    return receipt.start if shown and shown.digest == receipt.digest else receipt


def _pending_label(seen: SeenIssue) -> Labelling | None:
    """Return the label's addition, unless a comment has answered it. That may be another group's."""
    labelling = seen.labelling
    if labelling is None or seen.comment(NoticeKind.REFUSED.key(labelling.event)):
        return None
    status = seen.comment(STATUS_KEY)
    return None if status and status.event >= labelling.event else labelling


def _distrust(seen: SeenIssue, labelling: Labelling) -> IssueNotice | None:
    # One notice serves all events, since a bot may add the label again and again.
    return _unless_posted(seen, IssueNotice(NoticeKind.UNTRUSTED, "label", labelling.doubt))


def _follow_label(seen: SeenIssue, record: TicketRecord) -> TicketAction | None:
    labelling = _pending_label(seen)
    if labelling is None or not record.is_new(labelling):
        return None
    if labelling.doubt:
        return _distrust(seen, labelling)
    cause = IssueProgress(event=labelling.event)
    if record.has_open_job:
        if record.target.is_dropped:
            return None
        new_blockers = set(seen.depends_on) - set(record.issue.depends_on)
        has_changed = seen.digest != record.issue.digest or bool(new_blockers)
        return DropTicket() if has_changed and not record.has_open_pull else RecordProgress(cause)
    if not record.has_open_pull:
        return _start(seen, labelling)
    if seen.pull_state is not PullRequestState.OPEN:
        return RefreshPull()
    return ResumeTicket(cause) if phase_of(record) in _HALTED else RecordProgress(cause)


def _withdraw(seen: SeenIssue, record: TicketRecord) -> TicketAction | None:
    if record.target.is_dropped or phase_of(record) in FINISHED:
        return None
    if seen.pull_state is PullRequestState.MERGED and not record.has_open_job:
        return RefreshPull()  # the merge has closed the issue
    return DropTicket()


def _decline_late(seen: SeenIssue, record: TicketRecord) -> TicketAction | None:
    """Answer the last command on an issue that is closed, or has lost its label."""
    pending = list_pending(seen, record)
    if not pending or seen.shown_event > record.target.progress.event:  # another group has taken it over
        return None
    last = pending[-1]
    reason = "the ticket has ended. For more work, open a new issue with the label"
    if phase_of(record) is not TicketPhase.MERGED:
        reason = "the ticket has ended. To continue, reopen the issue if it is closed, and add the label anew"
    if _needs_late_answer(seen, last):
        return IssueNotice(NoticeKind.DECLINED, last.id, reason)
    return RecordProgress(IssueProgress(comment=last.id))


def _answer_late_stop(seen: SeenIssue, record: TicketRecord) -> IssueNotice | None:
    if phase_of(record) is not TicketPhase.MERGED or seen.shown_event > record.target.progress.event:
        return None
    for command in list_pending(seen, record):
        if command.verb is Verb.STOP and command.id > seen.last_old_comment and not command.is_bot:
            return _unless_posted(seen, IssueNotice(NoticeKind.DECLINED, command.id, LATE_STOP))
    return None


def show_erasure(seen: SeenIssue) -> ShowErasure | None:
    """Return the action that corrects an open issue's status comment, if the ticket's jobs are erased.

    None if the comment is correct already, or if the ticket has been started again.
    """
    if seen.erased is None or not seen.is_wanted or seen.shown_event > seen.erased.event:
        return None
    shown = seen.comment(STATUS_KEY)
    return None if shown and shown.digest == ShowErasure.digest else ShowErasure(seen.erased.event)


def _decline_erased(seen: SeenIssue) -> IssueNotice | None:
    """Answer the last command on an issue whose jobs are deleted, unless another group has taken it over."""
    if seen.erased is None or seen.shown_event > seen.erased.event or not seen.commands:
        return None
    last = seen.commands[-1]
    if last.id <= seen.erased.comment or not _needs_late_answer(seen, last):
        return None
    reason = (
        "the fleet has deleted its data about this ticket. "
        "To start again, reopen the issue if it is closed, remove the label, and add it anew"
    )
    return IssueNotice(NoticeKind.DECLINED, last.id, reason)


def _needs_late_answer(seen: SeenIssue, command: IssueCommand) -> bool:
    is_wish = command.id > seen.last_old_comment and not command.is_bot and command.verb is not Verb.STOP
    return is_wish and not _is_answered(seen, command)


def _is_answered(seen: SeenIssue, command: IssueCommand) -> bool:
    return any(seen.comment(kind.key(command.id)) for kind in (NoticeKind.DECLINED, NoticeKind.HELP))


def _stop(seen: SeenIssue, record: TicketRecord) -> TicketAction | None:
    """Follow a stop at once. It voids the commands before it, which may be waiting for an agent."""
    stop = next((command for command in list_pending(seen, record) if command.verb is Verb.STOP), None)
    if stop is None or phase_of(record) is TicketPhase.MERGED:
        return None
    notice = IssueNotice(NoticeKind.STOPPED, stop.id, f"{stop.author} has asked for that")
    answer = None if stop.is_bot else _unless_posted(seen, notice)
    return _withdraw(seen, record) or answer or RecordProgress(IssueProgress(comment=stop.id))


def _release(seen: SeenIssue, record: TicketRecord) -> TicketAction | None:
    """Let a held job go, or ask for that."""
    event = record.issue.event
    phase = phase_of(record)
    if phase is TicketPhase.UNAPPROVED:
        return _await_go(
            seen, IssueNotice(NoticeKind.QUOTE, event, record.goal), IssueProgress(approved=event)
        )
    if phase is not TicketPhase.BLOCKED:
        return None
    unblocked = IssueProgress(unblocked=event)
    left = {name: seen.blockers[name] for name in record.target.blockers}
    if all(state is BlockerState.MERGED for state in left.values()):
        return RecordProgress(unblocked)
    healthy = (BlockerState.MERGED, BlockerState.OPEN)
    if stuck := [f"{name} {state}" for name, state in left.items() if state not in healthy]:
        return _await_go(seen, IssueNotice(NoticeKind.STUCK, event, "; ".join(stuck)), unblocked)
    return None


def _await_go(seen: SeenIssue, request: IssueNotice, release: IssueProgress) -> TicketAction | None:
    """Only a `/convoy go` after the request counts, since its author must have been able to read that."""
    if (posted := seen.comment(request.key)) is None:
        return request
    if _find_go(seen, posted.id):
        return RecordProgress(release)
    return None


def _follow_command(seen: SeenIssue, record: TicketRecord) -> TicketAction | None:
    pending = list_pending(seen, record)
    if not pending or (record.target.is_dropped and record.has_open_job):
        return None
    first, *later = (_decide_command(seen, record, command) for command in pending)
    # An instruction may wait for days, as for a blocker. The answers to later commands don't.
    return first or next((action for action in later if isinstance(action, IssueNotice)), None)


def _decide_command(seen: SeenIssue, record: TicketRecord, command: IssueCommand) -> TicketAction | None:
    cause = IssueProgress(comment=command.id)
    phase = phase_of(record)
    if _is_answered(seen, command) or _is_release(seen, record, command):
        return RecordProgress(cause)
    if seen.pull_state not in (None, PullRequestState.OPEN) and not record.has_open_job:
        return RefreshPull()  # people close a pull request, and comment right away
    if command.verb is Verb.GO and phase in _HALTED:
        command = command._replace(verb=Verb.RETRY, text="")
    if answer := _answer(command, phase):
        return RecordProgress(cause) if command.is_bot else answer  # a bot may reply to each answer
    if phase is TicketPhase.REJECTED and command.text:
        return ResumeTicket(cause, command._replace(text=f"{command.text}\n\n{_REJECTION}"))
    if command.verb is Verb.RETRY and (phase in _HALTED or not command.text):
        return ResumeTicket(cause, command if command.text else None)
    return TellAgent(command) if record.takes_message else None


def _is_release(seen: SeenIssue, record: TicketRecord, command: IssueCommand) -> bool:
    """Return whether this is the `/convoy go` that has let the held job go."""
    if phase_of(record) in (*_HALTED, *_AWAITING_REPLY):
        return False
    requests = (seen.comment(kind.key(record.issue.event)) for kind in (NoticeKind.QUOTE, NoticeKind.STUCK))
    return any(request and _find_go(seen, request.id) == command for request in requests)


def _find_go(seen: SeenIssue, after: int) -> IssueCommand | None:
    return next((one for one in seen.commands if one.verb is Verb.GO and one.id > after), None)


def _answer_outsider(seen: SeenIssue, _: TicketRecord) -> IssueNotice | None:
    notices = (IssueNotice(NoticeKind.OUTSIDER, *one) for one in select_outsiders(seen.outsiders).items())
    return next((notice for notice in notices if not seen.comment(notice.key)), None)


def _answer(command: IssueCommand, phase: TicketPhase) -> IssueNotice | None:
    """Return the answer to a command that starts no turn."""
    if command.verb is Verb.HELP:
        return IssueNotice(NoticeKind.HELP, command.id, "the fleet's first comment shows the present state")
    reason = _objection(command, phase)
    return IssueNotice(NoticeKind.DECLINED, command.id, reason) if reason else None


def _objection(command: IssueCommand, phase: TicketPhase) -> str:
    if phase is TicketPhase.MERGED:
        return "the work is merged. For more, remove the label and add it again"
    if command.verb is Verb.MERGE:
        return "`/convoy merge` counts only on the pull request, where you can read the code"
    if command.verb is not Verb.RETRY and phase in _HALTED:
        return "the work has stopped. To continue it with your text, comment `/convoy retry TEXT`"
    if phase in (*_HALTED, *_AWAITING_REPLY):
        return ""
    if command.verb is Verb.GO or not command.text:
        return _WAITS.get(phase, "the work goes on by itself, so you need not do anything")
    return ""


def _announce(seen: SeenIssue, record: TicketRecord) -> IssueNotice | None:
    job = record.target.current
    match phase_of(record):
        case TicketPhase.ASKING if question := record.question:
            kind = NoticeKind.OBSTACLE if question.is_blocker else NoticeKind.QUESTION
            text = f"{question.preamble}\n\n{question.text}".strip()
        case TicketPhase.FAILED:
            kind = NoticeKind.FAILURE
            text = record.step.reason
        case TicketPhase.EXHAUSTED:
            kind = NoticeKind.EXHAUSTED
            text = _describe_spent(job.obstacles)
        case TicketPhase.ANSWERED | TicketPhase.PROPOSED if record.answer:
            return _unless_posted(
                seen, IssueNotice(NoticeKind.ANSWER, record.target.latest.job_id, record.answer)
            )
        case TicketPhase.PROPOSED if record.pull_stage is PullStage.PERSON:
            kind = NoticeKind.PULL
            text = record.pull_detail
        case _:
            return None
    return _unless_posted(seen, IssueNotice(kind, job.job_id, text))


def _report_late_blockers(seen: SeenIssue, record: TicketRecord) -> IssueNotice | None:
    """Only a new label makes a ticket wait, since anybody who may edit its issue can add a blocker."""
    late = [] if record.target.is_dropped else sorted(set(seen.depends_on) - set(record.issue.depends_on))
    notice = IssueNotice(NoticeKind.BLOCKER, f"{record.issue.event}-{len(late)}", ", ".join(late))
    return _unless_posted(seen, notice) if late and phase_of(record) not in FINISHED else None


def _report_cleared(seen: SeenIssue, record: TicketRecord) -> IssueNotice | None:
    """Report the merge of all work that a blocked agent has named. Only a person knows if that is enough."""
    states = set(seen.named_work.values())
    if BlockerState.MERGED not in states or BlockerState.OPEN in states:
        return None
    merged = ", ".join(name for name, state in seen.named_work.items() if state is BlockerState.MERGED)
    return _unless_posted(seen, IssueNotice(NoticeKind.CLEARED, record.target.current.job_id, merged))


def _report_ready(seen: SeenIssue, record: TicketRecord) -> IssueNotice | None:
    """Answer the last instruction for an open pull request, whose review is requested only once."""
    is_ready = record.pull_stage is not None and record.pull_stage.is_with_reviewers
    if not is_ready or phase_of(record) is not TicketPhase.PROPOSED:
        return None
    wishes = (one for one in reversed(seen.commands) if one.verb in (Verb.TELL, Verb.RETRY))
    wish = next((one for one in wishes if not (one.is_bot or _is_answered(seen, one))), None)
    if wish is None or wish.id <= seen.last_old_comment or not _has_changed_pull(seen, record, wish):
        return None
    text = f"the agent has worked on the comment of {wish.author}"
    return _unless_posted(seen, IssueNotice(NoticeKind.READY, wish.id, text))


def _has_changed_pull(seen: SeenIssue, record: TicketRecord, wish: IssueCommand) -> bool:
    """Return whether an instruction has led to a change of a pull request that was open before."""
    jobs = record.target.attempt
    before = list(takewhile(lambda job: not _has_followed(job, wish), jobs))
    since = jobs[len(before) :]
    if record.has_open_job or not any(job.pull for job in before):
        return False
    has_answer = any(seen.comment(NoticeKind.ANSWER.key(job.job_id)) for job in since)
    return not has_answer and any(job.has_changes for job in since)


def _has_followed(job: GroupMember, command: IssueCommand) -> bool:
    progress = job.progress.joined(job.issue.progress) if job.issue else job.progress
    return progress.comment >= command.id


def _report_unread(seen: SeenIssue, record: TicketRecord) -> IssueNotice | None:
    """Warn the labeller, once for an issue, that the work to review may lack their last wish."""
    is_offered = phase_of(record) is TicketPhase.PROPOSED and record.pull_stage is not PullStage.UNKNOWN
    if not is_offered or record.is_pull_approved or list_pending(seen, record):
        return None
    own = (reply for reply in seen.replies if reply.author == record.issue.labelled_by)
    reading = record.target.reading
    unread = []
    if not all(reading.has_comment(reply.id) for reply in own):
        unread.append("your comment")
    # An older log has no readings, and no command passes an outsider's edit on.
    if reading.number and seen.digest != reading.digest and not record.issue.doubt:
        unread.append("the edit of the issue")
    if not unread:
        return None
    text = f"the pull request was written without {' and '.join(unread)}"
    return _unless_posted(seen, IssueNotice(NoticeKind.UNREAD, "comment", text))


def _report_open(seen: SeenIssue, record: TicketRecord) -> IssueNotice | None:
    """Answer the reopening of a merged issue. Only a new label shows who wants to pay for more."""
    if phase_of(record) is not TicketPhase.MERGED or seen.shown_event > record.target.progress.event:
        return None
    return _unless_posted(seen, IssueNotice(NoticeKind.OPEN, record.issue.event, "its work is merged"))


def _describe_spent(obstacles: Obstacles) -> str:
    """The job's own reason is not quoted, since it ends with a command for its owner's terminal."""
    if obstacles.ceiling:
        return "it has reached a ceiling on the fleet's spending"
    budget = "the budget for all tickets" if obstacles.spent_group else "its budget"
    return f"{budget} does not cover another call of the model"


def _show_status(seen: SeenIssue, record: TicketRecord) -> TicketAction | None:
    status = status_of_ticket(seen, record)
    shown = seen.comment(STATUS_KEY)
    # With a later event, another group has taken the issue over.
    if shown is None or (shown.digest != status.digest and shown.event <= status.event):
        return status
    if status.phase in FINISHED and record.target.latest.shown_state != record.step.state:
        return RecordEnd(record.step.state)
    return None


def _unless_posted(seen: SeenIssue, notice: IssueNotice) -> IssueNotice | None:
    return None if seen.comment(notice.key) else notice
