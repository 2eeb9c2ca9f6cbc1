"""Words the intake's comments. Each ends with a hidden marker, so the issue itself records what is posted."""

import textwrap

from codeconvoy.orchestrator.actions.pull_requests.addressing import TICKET_MARKER
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.schemas.budget import dollars
from codeconvoy.schemas.ticket.seen import OwnComment, TicketMerging
from codeconvoy.schemas.ticket.status import STATUS_KEY, IssueNotice, NoticeKind, TicketPhase, TicketStatus
from codeconvoy.workers.git.forge.markdown import block, inline, marker, prose, prose_line
from codeconvoy.workers.git.forge.protocol import ForgeComment

MAX_QUOTE_CHARS = 60_000
"""GitHub takes 65,536 characters in a comment."""
_TEXT_CHARS = 20_000
_LINE_CHARS = 1_000
_QUOTE_COLUMNS = 90
_RELABEL = "remove the label and add it again"
_RETRY = f"To continue, comment `/convoy retry`, followed by any advice. Or {_RELABEL}."
_RAISE = "Comments don't renew the budget. The fleet's operator can raise it with `convoy retry --budget`."
_PHASES = {
    TicketPhase.UNAPPROVED: ("Waiting for approval", "Read the quoted text, and comment `/convoy go`."),
    TicketPhase.BLOCKED: ("Waiting for other work", "An agent starts from the new base after the merge."),
    TicketPhase.QUEUED: ("Queued", "An agent starts as soon as there is room."),
    TicketPhase.WORKING: ("Working", "Wait for the result, or instruct the agent with `/convoy TEXT`."),
    TicketPhase.ASKING: ("Waiting for your answer", "Reply with `/convoy TEXT`."),
    TicketPhase.PROPOSED: ("Pull request open", "Review it, or ask for a change with `/convoy TEXT`."),
    TicketPhase.FAILED: ("Failed", _RETRY),
    TicketPhase.EXHAUSTED: ("Out of budget", _RAISE),
    TicketPhase.MERGED: ("Merged", ""),
    TicketPhase.ANSWERED: ("Answered without a change", "Close the issue, or reply with `/convoy TEXT`."),
    TicketPhase.REJECTED: ("Pull request closed", _RETRY),
    TicketPhase.DROPPED: ("Dropped", "To continue, add the label again while the issue is open."),
}
"""The headline and the next step."""
_MERGE_STEPS = {
    TicketMerging.ON_APPROVAL: (
        "To have it merged, approve it, or comment `/convoy merge` on the pull request. "
        "Or ask for a change with `/convoy TEXT`."
    ),
    TicketMerging.QUEUED: "Nothing: it is tested and merged in its turn.",
}
_NOTICES = {
    NoticeKind.UNTRUSTED: ("The label has started nothing", f"Somebody with write access can {_RELABEL}."),
    NoticeKind.REFUSED: ("The work can't start", f"Correct that, then {_RELABEL}."),
    NoticeKind.QUOTE: (
        "This text needs approval",
        "Its author is not a trusted user, so it is shown raw, with any hidden parts. If you have write "
        "access, comment `/convoy go` to give an agent exactly this copy.",
    ),
    NoticeKind.STUCK: (
        "A dependency needs your decision",
        f"Comment `/convoy go` to start without waiting. Or edit `Depends-On`, then {_RELABEL}.",
    ),
    NoticeKind.QUESTION: ("The agent has a question", "Reply with `/convoy TEXT`."),
    NoticeKind.OBSTACLE: ("The agent can't go on", "Help it with `/convoy TEXT`, or close the issue."),
    NoticeKind.ANSWER: ("The agent has answered, and changed no code", "To reply, comment `/convoy TEXT`."),
    NoticeKind.FAILURE: ("The work has failed", _RETRY),
    NoticeKind.EXHAUSTED: ("The work has stopped", "Only the fleet's operator can allow more."),
    NoticeKind.PULL: ("The pull request needs a person", ""),
    NoticeKind.DECLINED: ("Your comment has started nothing", ""),
}
_EDITED = "The issue was edited, and the agent has the earlier text. Send it what is new with `/convoy TEXT`."
_UNSENT = "The latest comment, since it does not begin with `/convoy`."


def headline_of(comment: TicketStatus | IssueNotice) -> str:
    return _NOTICES[comment.kind][0] if isinstance(comment, IssueNotice) else _PHASES[comment.phase][0]


def receipt_text(digest: str, shown_event: int) -> str:
    """Return the status before there is a job. It keeps the earlier event, so the label stays pending."""
    stamp = marker("ticket", STATUS_KEY, str(shown_event), digest)
    return f"**codeconvoy: Label seen**\n\nNo job has started for it yet.\n\n{stamp}"


def status_text(status: TicketStatus) -> str:
    headline, next_step = _PHASES[status.phase]
    if status.phase is TicketPhase.PROPOSED:
        next_step = _MERGE_STEPS.get(status.merging, next_step)
    detail = f" ({prose_line(status.detail, _LINE_CHARS)})" if status.detail else ""
    budget = f" of {dollars(status.budget_usd)}" if status.budget_usd else ""
    rows = {
        "Depends on": "; ".join(status.blockers),
        "Pull request": status.pull_url,
        "Cost": f"{dollars(status.usd)}{budget}",
        "Job": f"`{status.job_id[:SHORT_ID]}`",
        "Not given to the agent": inline("; ".join(status.left_out), _TEXT_CHARS),
        "Commands not followed": inline("; ".join(status.ignored), _LINE_CHARS),
        "Not passed on": _UNSENT if status.has_unsent_remark and next_step else "",
        "Note": _EDITED if status.is_edited and next_step else "",
        "Next": next_step,
    }
    listed = "\n".join(f"- {name}: {value}" for name, value in rows.items() if value)
    stamp = marker("ticket", STATUS_KEY, str(status.event), status.digest)
    return f"**codeconvoy: {headline}**{detail}\n\n{listed}\n\n{stamp}"


def notice_text(notice: IssueNotice) -> str:
    headline, advice = _NOTICES[notice.kind]
    match notice.kind:
        case NoticeKind.QUOTE:
            text = f"\n\n{raw_quote(notice.text)}"
        case NoticeKind.FAILURE:
            text = f"\n\n{block(notice.text, _TEXT_CHARS)}"
        case NoticeKind.QUESTION | NoticeKind.OBSTACLE | NoticeKind.ANSWER:
            text = f"\n\n{prose(notice.text, _TEXT_CHARS)}"
        case _:
            text = f" {prose_line(notice.text, _LINE_CHARS).removesuffix('.')}."
    return "\n\n".join(filter(None, (f"**{headline}:**{text}", advice, marker("ticket", notice.key))))


def raw_quote(text: str) -> str:
    """Return a text as a code block. Long lines are broken, since their ends would be out of sight."""
    rows = (row for line in text.split("\n") for row in textwrap.wrap(line, _QUOTE_COLUMNS) or [""])
    return block("\n".join(rows), MAX_QUOTE_CHARS)


def read_marker(comment: ForgeComment) -> OwnComment | None:
    if (found := TICKET_MARKER.search(comment.body)) is None:
        return None
    return OwnComment(comment.id, found["key"], int(found["event"] or 0), found["digest"] or "")
