"""Reads an issue: who has labelled it, the commands of trusted users, and the goal that it gives."""

from dataclasses import replace

from codeconvoy.orchestrator.actions.pull_requests.addressing import mention_name, parse_command
from codeconvoy.orchestrator.actions.pull_requests.issue_reader import digest_of
from codeconvoy.orchestrator.actions.pull_requests.issues import IssueGoal, read_goal
from codeconvoy.orchestrator.actions.pull_requests.posts import visible_text
from codeconvoy.orchestrator.actions.pull_requests.trust import TrustedUsers
from codeconvoy.orchestrator.actions.tickets.comments import (
    MAX_QUOTE_CHARS,
    raw_quote,
    read_last_old,
    read_marker,
)
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.group.record import GroupTarget
from codeconvoy.schemas.pull_request.holds import describe_label_hold
from codeconvoy.schemas.text.comment_commands import Verb
from codeconvoy.schemas.ticket.seen import IssueCommand, Labelling, SeenIssue
from codeconvoy.workers.credentials.redact import PATTERN_REDACTOR
from codeconvoy.workers.forge.protocol import Forge, ForgeComment, ForgeIssue


async def observe_issue(forge: Forge, issue: ForgeIssue, label: str, users: TrustedUsers) -> SeenIssue:
    is_wanted = issue.is_open and label.lower() in map(str.lower, issue.labels)
    labelling = None
    if is_wanted and (event := await forge.label_event(issue, label)):
        labelling = Labelling(
            event.id, event.actor, await users.doubt_about(event.actor, is_bot=event.is_bot)
        )
    comments = await forge.issue_comments(issue, [])
    people = {comment.author for comment in comments if not (comment.is_bot or read_marker(comment))}
    name = mention_name(users.own_login, people)
    last_comment = max((comment.id for comment in comments), default=0)
    marked_comments = [one for one in comments if read_marker(one) and _is_own(one, users.own_login)]
    last_old = read_last_old(marked_comments, last_comment)
    outsiders = []
    replies = []
    last_remark = 0
    own = []
    commands = []
    ignored = []
    for comment in comments:
        if marked := read_marker(comment):
            if comment in marked_comments:
                own.append(marked)
            continue
        body = visible_text(comment.body).strip()
        is_old = comment.id <= last_old
        is_heeded = not (is_old or comment.is_bot)
        if command := parse_command(replace(comment, body=body), name, is_old=is_old):
            if doubt := await users.doubt_about(comment.author, is_bot=comment.is_bot):
                ignored.append(doubt)
                if is_heeded and own:
                    outsiders.append(doubt)
            else:
                commands.append(IssueCommand(comment.id, comment.author, *command, comment.is_bot))
                last_remark = 0
        elif own and not await users.doubt_about(comment.author, is_bot=comment.is_bot):
            last_remark = comment.id
            if is_heeded:
                replies.append(IssueCommand(comment.id, comment.author, Verb.TELL, body or "See my upload."))
    return SeenIssue(
        is_wanted=is_wanted,
        digest=digest_of(issue),
        labelling=labelling,
        commands=tuple(commands),
        ignored=tuple(dict.fromkeys(ignored)),
        own=tuple(own),
        outsiders=tuple(outsiders),
        replies=tuple(replies),
        last_old_comment=last_old,
        last_comment=last_comment,
        last_remark=last_remark,
    )


async def read_issue_hold(forge: Forge, target: GroupTarget, users: TrustedUsers) -> str:
    """Return why a ticket's issue forbids merging its pull request now, as when it is closed; else empty.

    The issue is read from the forge, since `convoy tickets` may be a minute behind, or down.
    """
    assert target.issue is not None, "the target is a labelled issue"
    if target.is_dropped or not all(job.status.ended for job in target.jobs):
        return "its ticket was stopped, or has further work"
    label = target.issue.label
    try:
        issue = await forge.issue(int(target.ticket))
        seen = await observe_issue(forge, issue, label, users)
    except BadInput as error:
        return f"its issue can't be read: {error.reason}. {error.remedy}"
    if not issue.is_open:
        return "its issue is closed. To have it merged, reopen that, and follow its status comment"
    if label and not seen.is_wanted:
        return f"its issue has lost the label {label!r}. To have it merged, add that again"
    wishes = (command for command in seen.commands if command.verb in (Verb.STOP, Verb.TELL, Verb.RETRY))
    if any(wish.id > target.progress.comment for wish in wishes):
        return "its issue has a new command, which `convoy tickets` has to follow first"
    return describe_label_hold(issue.labels, is_on_issue=True)


async def read_ticket_goal(forge: Forge, issue: ForgeIssue, users: TrustedUsers) -> IssueGoal:
    """Return the goal for a labelled issue.

    If the issue's author is not trusted, a person must approve a quote of the goal in a comment. So the
    goal's secrets are redacted, as in that quote, and `BadInput` is raised if it is too long to be quoted
    whole.
    """
    goal = await read_goal(forge, issue, users, "issue")
    if not (doubt := await users.doubt_about(issue.author, is_bot=issue.is_by_bot)):
        return goal
    text = PATTERN_REDACTOR(goal.text)
    if len(raw_quote(text)) > MAX_QUOTE_CHARS:
        reason = f"it needs approval, and a comment can quote only {MAX_QUOTE_CHARS:,} characters"
        raise BadInput("issue", reason, "Shorten it")
    return replace(goal, text=text, doubt=doubt)


def _is_own(comment: ForgeComment, own_login: str) -> bool:
    """Anybody can write a marker. An app can't ask for its own name, so there any bot's counts."""
    return comment.author == own_login if own_login else comment.is_bot
