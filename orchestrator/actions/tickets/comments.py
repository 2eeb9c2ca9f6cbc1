"""Writes the texts of the comments that `convoy tickets` posts on issues.

Each ends with a hidden marker, so the issue itself records what is posted.
"""

import re
import textwrap
from collections.abc import Sequence

from codeconvoy.orchestrator.actions.pull_requests.addressing import TICKET_MARKER
from codeconvoy.orchestrator.actions.tickets.failures import hide_machine
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.schemas.budget import dollars
from codeconvoy.schemas.next_step import NextStep, StepKind
from codeconvoy.schemas.text.comment_commands import COMMAND_HELP, OUTSIDER_ADVICE, PASS_ON_ADVICE
from codeconvoy.schemas.ticket.life import ShowErasure
from codeconvoy.schemas.ticket.seen import OwnComment, SeenIssue, TicketMerging, TicketRecord
from codeconvoy.schemas.ticket.status import STATUS_KEY, IssueNotice, NoticeKind, TicketPhase, TicketStatus
from codeconvoy.workers.forge.markdown import block, inline, marker, prose, prose_line
from codeconvoy.workers.forge.protocol import ForgeComment

MAX_QUOTE_CHARS = 60_000
"""GitHub takes 65,536 characters in a comment."""
UNREAD_WARNING = (
    "The issue has a comment or an edit that the agent has not read. Before you approve, see whether its "
    f"status comment still names that.\n\n{marker('reply', 'unread-issue')}"
)
_TEXT_CHARS = 20_000
_LINE_CHARS = 1_000
_QUOTE_COLUMNS = 90
_CAUSE_CHARS = 300
_LAST_OLD = re.compile(r"^<!-- convoy:after (\d{1,19}) -->", re.MULTILINE)
_RECEIPT = (
    "A coding agent will work on this issue, and propose a pull request. You need not do anything now: "
    "a question or a failure gets a new comment, and a review is requested once the work is ready. "
    "This comment will show the progress."
)
_MERGE_RECEIPT = "Once the pull request is approved, the fleet tests and merges it, which closes this issue."
_STEER = "To instruct the agent, comment `/convoy` followed by your wish. To stop it, comment `/convoy stop`."
_REPLY = "Answer in a comment on this issue."
_RELABEL = "remove the label and add it again"
_RESTART = f"To start afresh, {_RELABEL}."
_HOW_TO_DROP = "To drop it, close the issue."
_PHASES = {
    TicketPhase.UNAPPROVED: ("Waiting for approval", "Read the quoted text, and comment `/convoy go`."),
    TicketPhase.BLOCKED: ("Waiting for other work", "An agent starts from the new base after the merge."),
    TicketPhase.QUEUED: ("Queued", f"An agent starts as soon as there is room. {_STEER}"),
    TicketPhase.WORKING: ("Working", f"Wait for the result. {_STEER}"),
    TicketPhase.ASKING: ("Waiting for your answer", _REPLY),
    TicketPhase.PROPOSED: ("Pull request open", "Review it, or ask for a change with `/convoy TEXT`."),
    TicketPhase.FAILED: ("Failed", _RESTART),
    TicketPhase.EXHAUSTED: ("Out of budget", _HOW_TO_DROP),
    TicketPhase.MERGED: ("Merged", ""),
    TicketPhase.ANSWERED: ("Answered without a change", "Close the issue, or reply with `/convoy TEXT`."),
    TicketPhase.REJECTED: ("Pull request closed", f"Without advice, the same edits are proposed. {_RESTART}"),
    TicketPhase.DROPPED: (
        "Dropped",
        "To continue, comment `/convoy retry` while the issue is open and has its label.",
    ),
}
"""The headline, and what people can do besides any step from the table of next steps."""
_MERGE_STEPS = {
    TicketMerging.ON_APPROVAL: "To have it merged, approve it. To ask for a change, comment `/convoy TEXT`.",
    TicketMerging.ACCEPTED: "It is accepted. The pull request shows what it still waits for.",
    TicketMerging.QUEUED: "Nothing: it is tested and merged at the front of the queue.",
    TicketMerging.HELD: "Once it may be merged, remove the label that holds the pull request.",
}
_NOTICES = {
    NoticeKind.UNTRUSTED: ("The label has started nothing", f"Somebody with write access can {_RELABEL}."),
    NoticeKind.REFUSED: ("The work can't start", f"Once that is settled, {_RELABEL}."),
    NoticeKind.QUOTE: (
        "This text needs approval",
        "Its author is not a trusted user, so it is shown raw, with any hidden parts. If you have write "
        "access, comment `/convoy go` to give an agent exactly this copy.",
    ),
    NoticeKind.STUCK: (
        "A dependency needs your decision",
        f"Comment `/convoy go` to start without waiting. "
        f"Or correct the issue's blockers, as in `Blocked by #12`, then {_RELABEL}.",
    ),
    NoticeKind.BLOCKER: ("The ticket does not wait for a new blocker", f"To have it wait, {_RELABEL}."),
    NoticeKind.QUESTION: ("The agent has a question", _REPLY),
    NoticeKind.OBSTACLE: (
        "The agent can't go on",
        "Reply in a comment once the obstacle is gone, or with a way around it: each reply starts the agent "
        f"at once. {_HOW_TO_DROP}\n\n"
        "To have it wait until other work is merged, add a line such as `Depends-On: #12` to the issue's "
        f"text, then {_RELABEL}.",
    ),
    NoticeKind.CLEARED: (
        "The work that the agent has named is merged",
        "If it has only waited for that, reply in a comment, and it continues.",
    ),
    NoticeKind.ANSWER: ("The agent has answered, and changed no code", "To reply, comment `/convoy TEXT`."),
    NoticeKind.FAILURE: ("The work has failed", _RESTART),
    NoticeKind.EXHAUSTED: ("The work has stopped", _HOW_TO_DROP),
    NoticeKind.PULL: (
        "The pull request needs a person",
        "If its code has to change, push to its branch, or comment `/convoy` followed by your wish.",
    ),
    NoticeKind.DECLINED: ("Your comment has started nothing", ""),
    NoticeKind.OUTSIDER: ("A command was not followed", OUTSIDER_ADVICE),
    NoticeKind.STOPPED: (
        "The work was stopped",
        "To continue, comment `/convoy retry`, followed by any advice. Otherwise close the issue.",
    ),
    NoticeKind.HELP: ("A coding agent has this issue", COMMAND_HELP),
    NoticeKind.UNREAD: ("The agent has not read everything", PASS_ON_ADVICE),
    NoticeKind.READY: ("The pull request is ready again", "Please review it."),
    NoticeKind.OPEN: ("This issue is open, but no agent works on it", f"For more work, {_RELABEL}."),
}
_ANSWERS = (
    NoticeKind.UNTRUSTED,
    NoticeKind.REFUSED,
    NoticeKind.DECLINED,
    NoticeKind.OUTSIDER,
    NoticeKind.STOPPED,
    NoticeKind.HELP,
)
"""These react to a user. The others mention the one who has added the label, which subscribes nobody."""
_ABOUT_PULL = (NoticeKind.PULL, NoticeKind.UNREAD, NoticeKind.READY)
_WAITING = "The agent gets your instruction as soon as it runs."
_EDITED = "The issue was edited, and the agent has not read the new text."
_REPEAT_EDIT = "Its author is not a trusted user, so first copy that text into a comment of your own."
_UNSENT = "The latest comment, since it does not begin with `/convoy`."
_AT_START = "The agent gets it when it starts."
_WITH_RETRY = "To pass it on, comment `/convoy retry see above`."
_PASSING_ON = {
    TicketPhase.UNAPPROVED: _AT_START,
    TicketPhase.BLOCKED: _AT_START,
    TicketPhase.ASKING: "The agent gets it with your answer.",
    TicketPhase.FAILED: _WITH_RETRY,
    TicketPhase.EXHAUSTED: "Once the work continues, comment `/convoy see above`.",
    TicketPhase.REJECTED: _WITH_RETRY,
    TicketPhase.DROPPED: _WITH_RETRY,
}
"""The advice for the phases in which `PASS_ON_ADVICE` is needless, or would be declined."""


def headline_of(comment: TicketStatus | IssueNotice) -> str:
    return _NOTICES[comment.kind][0] if isinstance(comment, IssueNotice) else _PHASES[comment.phase][0]


def receipt_text(digest: str, seen: SeenIssue, *, merges: bool) -> str:
    """Return the first status comment, "Label seen", which an issue gets before its job exists.

    Its hidden marker keeps the id of the earlier label event, so the new label still counts as not handled.
    """
    stamp = _stamp(seen.shown_event, digest, seen.last_old_comment)
    parts = ("**codeconvoy: Label seen**", _RECEIPT, _MERGE_RECEIPT if merges else "", _STEER, stamp)
    return "\n\n".join(filter(None, parts))


def erasure_text(erasure: ShowErasure, seen: SeenIssue) -> str:
    stamp = _stamp(erasure.event, erasure.digest, seen.last_old_comment)
    text = f"The fleet has deleted its data about this ticket. Branches and pull requests stay. {_RESTART}"
    return f"**codeconvoy: No longer tracked**\n\n{text}\n\n{stamp}"


def status_text(status: TicketStatus) -> str:
    headline, next_step = _PHASES[status.phase]
    if status.phase is TicketPhase.PROPOSED:
        next_step = _MERGE_STEPS.get(status.merging, next_step)
    if status.phase is not TicketPhase.ASKING:  # a plain comment does what `answer` and `tell` do
        next_step = _prepend_step(status.next_step, next_step)
    detail = f" ({prose_line(hide_machine(status.detail), _LINE_CHARS)})" if status.detail else ""
    budget = f" of {dollars(status.budget_usd)}" if status.budget_usd else ""
    pass_on = _PASSING_ON.get(status.phase, PASS_ON_ADVICE)
    edited = f"{_EDITED} {_REPEAT_EDIT}" if status.is_by_outsider else _EDITED
    rows = {
        "Depends on": "; ".join(status.blockers),
        "Pull request": status.pull_url,
        "Cost": f"{dollars(status.usd)}{budget}",
        "Job": f"`{status.job_id[:SHORT_ID]}`",
        "Not given to the agent": inline("; ".join(status.left_out), _TEXT_CHARS),
        "Commands not followed": inline("; ".join(status.ignored), _LINE_CHARS),
        "Not passed on": f"{_UNSENT} {pass_on}" if status.has_unsent_remark and next_step else "",
        "Note": f"{edited} {pass_on}" if status.is_edited and next_step else "",
        "Waiting": _WAITING if status.has_waiting_command else "",
        "Next": next_step,
    }
    listed = "\n".join(f"- {name}: {value}" for name, value in rows.items() if value)
    stamp = _stamp(status.event, status.digest, status.last_old_comment)
    return f"**codeconvoy: {headline}**{detail}\n\n{listed}\n\n{stamp}"


def notice_text(notice: IssueNotice, record: TicketRecord | None) -> str:
    headline, advice = _NOTICES[notice.kind]
    if record and notice.kind in (NoticeKind.FAILURE, NoticeKind.EXHAUSTED):
        advice = _prepend_step(record.next_step, advice)
    if record and record.issue.labelled_by and notice.kind not in _ANSWERS:
        advice = f"@{record.issue.labelled_by} {advice}"
    details = ""
    if record and notice.kind in _ABOUT_PULL and record.target.present_pull:
        details = record.target.present_pull.url
    if record and notice.kind in (NoticeKind.OBSTACLE, NoticeKind.BLOCKER) and record.has_open_pull:
        advice += " Before you add the label, close this issue's pull request."
    title = f"**{headline}:**"
    match notice.kind:
        case NoticeKind.STOPPED:
            title = f"**{headline}**"
            text = f" because {prose_line(notice.text, _LINE_CHARS)}."
            if record and record.has_open_pull and record.target.present_pull:
                advice += f" Then also close its pull request: {record.target.present_pull.url}"
        case NoticeKind.QUOTE:
            text = f"\n\n{raw_quote(notice.text)}"
        case NoticeKind.FAILURE:
            failure = hide_machine(notice.text).strip()
            cause = failure.partition("\n")[0]
            text = f" {inline(cause, _CAUSE_CHARS).rstrip('.:')}."
            if failure != cause[:_CAUSE_CHARS]:
                details = block(failure, _TEXT_CHARS)
        case NoticeKind.QUESTION | NoticeKind.OBSTACLE | NoticeKind.ANSWER:
            text = f"\n\n{prose(notice.text, _TEXT_CHARS)}"
        case _:
            text = f" {prose_line(hide_machine(notice.text), _LINE_CHARS).removesuffix('.')}."
    return "\n\n".join(filter(None, (title + text, advice, details, marker("ticket", notice.key))))


def raw_quote(text: str) -> str:
    """Return a text as a Markdown code block. Long lines are wrapped to keep their ends in sight."""
    rows = (row for line in text.split("\n") for row in textwrap.wrap(line, _QUOTE_COLUMNS) or [""])
    return block("\n".join(rows), MAX_QUOTE_CHARS)


def read_marker(comment: ForgeComment) -> OwnComment | None:
    if (found := TICKET_MARKER.search(comment.body)) is None:
        return None
    return OwnComment(comment.id, found["key"], int(found["event"] or 0), found["digest"] or "")


def read_last_old(own: Sequence[ForgeComment], last_comment: int) -> int:
    """Return the id of an issue's last comment from before the fleet was upgraded from version 0.6.

    The id is in a hidden marker of the status comment, which is among the fleet's `own` comments. A status
    comment of 0.6 has no such marker: then return `last_comment`. Without a status comment, return 0.
    """
    for comment in own:
        if (marked := read_marker(comment)) and marked.key == STATUS_KEY:
            found = _LAST_OLD.search(comment.body)
            return int(found[1]) if found else last_comment
    return 0


def _prepend_step(step: NextStep, alternative: str) -> str:
    if not step.command:
        return alternative
    start = f"First {step.before}. Then" if step.before else "To continue,"
    end = ", followed by any advice" if step.kind is StepKind.RETRY else ""
    return f"{start} {step.command}{end}. {alternative}"


def _stamp(event: int, digest: str, last_old_comment: int) -> str:
    return f"{marker('after', str(last_old_comment))}\n{marker('ticket', STATUS_KEY, str(event), digest)}"
