"""Reads an issue for its agent: everything at first, and for each later turn what is new.

1. The agent gets the title and the text, the parent's text, the comments, and the uploads of all these.
2. Only trusted users' words count. The exception is an issue's first text, which a person then approves.
3. An `IssueReading` has a digest of each text that the agent has got. A text with another digest is new.
4. The rest is named, with the reason. A text that is left out is tried again in the next turn.
"""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from codeconvoy.orchestrator.actions.pull_requests.addressing import TICKET_MARKER
from codeconvoy.orchestrator.actions.pull_requests.posts import (
    PostedFiles,
    list_left_out,
    visible_text,
    with_left_out,
)
from codeconvoy.orchestrator.actions.pull_requests.trust import TrustedUsers
from codeconvoy.schemas import ids
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.parts.attachments import Attachment, Upload
from codeconvoy.schemas.parts.ticket_records import IssueReading
from codeconvoy.workers.forge.api import ForgeRefusal
from codeconvoy.workers.forge.protocol import Forge, ForgeComment, ForgeIssue
from codeconvoy.workers.forge.relations import find_other_work, find_parent

_PARENT = "parent"


@dataclass(frozen=True, slots=True)
class IssueNews:
    """The parts of an issue that its agent has not got yet."""

    text: str = ""
    files: tuple[Upload, ...] = ()
    reading: IssueReading = IssueReading()  # noqa: RUF009 - it is frozen
    """To be recorded when the agent gets these."""


class IssueReader:
    """Builds one message for an agent from the texts and uploads of an issue that the agent has not got yet.

    `last` records what the agent has got. The message has at most `room` bytes, plus a list of what is left
    out.
    """

    def __init__(
        self,
        forge: Forge,
        issue: ForgeIssue,
        users: TrustedUsers,
        last: IssueReading,
        room: int,
        attached: Sequence[Attachment] = (),
    ) -> None:
        self._forge = forge
        self._issue = issue
        self._users = users
        self._last = last
        self._room = room
        self._digest = last.digest
        self._posts = dict(post.partition(":")[::2] for post in last.posts)
        self._texts: list[str] = []
        self._uploads = PostedFiles(forge, attached)
        self.left_out: list[str] = []

    async def add_first_text(self, doubt: str) -> None:
        self._digest = digest_of(self._issue)
        text = f"{issue_text(self._issue)}\n\n(This is issue #{self._issue.number}.)"
        await self._append(self._issue, text, doubt)

    async def add_edit(self) -> None:
        issue = self._issue
        if digest_of(issue) == self._digest:
            return
        text = f"Issue #{issue.number} was edited. This replaces its earlier text:\n\n{issue_text(issue)}"
        if await self._offer("the issue's new text", issue, text, await self._doubt_about(issue)):
            self._digest = digest_of(issue)

    async def add_relatives(self) -> None:
        issue = self._issue
        if issue.sub_issues:
            self.left_out.append("the sub-issues: each is a task of its own")
        is_accepted = digest_of(issue) == self._digest  # or an outsider's edit could choose the parent
        if name := issue.parent or (is_accepted and find_parent(issue.body)):
            try:
                await self._add_parent(name)
            except BadInput:
                self.left_out.append(f"the parent {name}: it can't be read, or is confidential")

    async def add_comments(self, comments: Iterable[ForgeComment]) -> None:
        for comment in comments:
            known = self._posts.get(str(comment.id))
            if known == _digest(comment.body) or TICKET_MARKER.search(comment.body):  # ours quote outsiders
                continue
            verb = "has edited a comment" if known else "has commented"
            text = f"{comment.author} {verb} on the issue:\n\n{comment.body.strip()}"
            doubt = await self._users.doubt_about(comment.author, is_bot=comment.is_bot)
            name = (
                f"the comments of {comment.author or 'a deleted user'}"
                if doubt
                else f"the comment {comment.url}"
            )
            if await self._offer(name, self._issue, text, doubt):
                self.mark_read(comment)

    async def add_command(self, comment: ForgeComment) -> None:
        """Mark a trusted `/convoy` comment as read, and download its uploads. The caller sends its text."""
        self.mark_read(comment)
        await self._uploads.add(self._issue, comment.body)

    def mark_read(self, comment: ForgeComment) -> None:
        self._posts[str(comment.id)] = _digest(comment.body)

    def finish(self) -> IssueNews:
        last = self._last
        reading = IssueReading(
            event=last.event,
            number=last.number + 1,
            digest=self._digest,
            posts=tuple(f"{key}:{digest}" for key, digest in self._posts.items()),
            missing_texts=list_left_out(self.left_out),
            missing_files=list_left_out((*self._uploads.missing, *last.missing_files)),
        )
        text = with_left_out(
            "\n\n".join(self._texts), (part for part in reading.left_out if part not in last.left_out)
        )
        return IssueNews(text, tuple(self._uploads.files), reading)

    async def _add_parent(self, name: str) -> None:
        own_issues = rf"#|{re.escape(self._forge.url)}/(?:-/)?issues/"
        if not (found := re.fullmatch(rf"(?i)(?:{own_issues})(\d{{1,10}})", name)):
            # It may have fewer readers than the pull request, which shows the goal.
            self.left_out.append(f"the parent {name}: it is outside this repository")
            return
        parent = await self._forge.issue(int(found[1]))
        if self._posts.get(_PARENT) == digest_of(parent):
            return
        text = (
            f"The issue is a part of #{parent.number}, whose present text follows as background. "
            f"Do only the work of #{self._issue.number}.\n\n{issue_text(parent)}"
        )
        if await self._offer(f"the parent {name}", parent, text, await self._doubt_about(parent)):
            self._posts[_PARENT] = digest_of(parent)

    async def _doubt_about(self, issue: ForgeIssue) -> str:
        """Judge a text that nobody has labelled. Bots and GitLab's reporters may edit a writer's issue."""
        doubt = await self._users.doubt_about(issue.author, is_bot=issue.is_by_bot)
        try:
            for editor in await self._forge.issue_editors(issue):
                doubt = doubt or await self._users.doubt_about(editor.login, is_bot=editor.is_bot)
        except ForgeRefusal:
            return doubt or "the token may not see who has edited it"
        return doubt

    async def _offer(self, name: str, page: ForgeIssue, text: str, doubt: str) -> bool:
        """Add a text, or name it as left out. Return whether it was added."""
        if doubt or len(text.encode()) > self._room:
            self.left_out.append(f"{name}: {doubt or 'the message would exceed its size limit'}")
            return False
        await self._append(page, visible_text(text))
        return True

    async def _append(self, page: ForgeIssue, text: str, doubt: str = "") -> None:
        self._texts.append(text)
        self._room -= len(f"{text}\n\n".encode())
        await self._uploads.add(page, text, doubt)
        for name in find_other_work(text) if page is self._issue else ():
            if name not in (f"#{page.number}", page.parent):  # it stays missing, like a file
                self._uploads.missing.append(f"{name}: other issues and pull requests are not read")


def issue_text(issue: ForgeIssue) -> str:
    return visible_text("\n\n".join(filter(None, (issue.title.strip(), issue.body.strip()))))


def digest_of(issue: ForgeIssue) -> str:
    return _digest(f"{issue.title} {issue.body}")


def _digest(text: str) -> str:
    return ids.derived("issue", *visible_text(text).split())[:12]
