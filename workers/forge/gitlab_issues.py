"""The issues of a project on GitLab: their labels, events, comments and files."""

from collections.abc import Sequence
from contextlib import suppress
from typing import override
from urllib.parse import urlencode

import msgspec

from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.forge.api import ForgeApi, ForgeRefusal, ignoring_absence
from codeconvoy.workers.forge.github_and_gitea import has_bot_name
from codeconvoy.workers.forge.gitlab_replies import (
    GitLabDiscussion,
    GitLabPost,
    GitLabProject,
    GitLabUser,
)
from codeconvoy.workers.forge.protocol import (
    CommentKind,
    Forge,
    ForgeComment,
    ForgeIssue,
    IssueEditor,
    LabelEvent,
    PullRequest,
    RepositoryName,
)
from codeconvoy.workers.forge.uploads import gitlab_upload

_EDITS = ("changed the description", "changed title")
"""The words of GitLab's own notes about an edit."""


class _Linked(msgspec.Struct):
    web_url: str
    link_type: str = ""


class _Issue(GitLabPost):
    confidential: bool = False
    epic_iid: int | None = None

    def convert(self) -> ForgeIssue:
        return ForgeIssue(
            number=self.iid,
            url=self.web_url,
            title=self.title,
            body=self.description or "",
            author=self.login,
            is_open=self.state == "opened",
            is_pull_request=False,
            labels=self.labels,
            version=f"{self.updated_at} {self.user_notes_count}",
            is_by_bot=has_bot_name(self.login),
            parent=f"epic &{self.epic_iid}" if self.epic_iid else "",
        )


class _Label(msgspec.Struct):
    name: str


class _LabelChange(msgspec.Struct):
    id: int
    action: str
    user: GitLabUser | None = None
    label: _Label | None = None
    """None if the label was deleted."""

    def adds(self, label: str) -> bool:
        return self.action == "add" and self.label is not None and self.label.name.lower() == label.lower()


class _StateChange(msgspec.Struct):
    id: int
    source_commit: str | None = None
    source_merge_request_id: int | None = None


class GitLabIssues(Forge):
    """The methods of `Forge` for issues on GitLab. The subclass `GitLabForge` adds merge requests."""

    def __init__(self, api: ForgeApi, repository: RepositoryName, path: str) -> None:
        self.repository = repository
        self._api = api
        self._path = path

    @override
    async def issue(self, number: int) -> ForgeIssue:
        issue = await self._api.read(f"{self._path}/issues/{number}", _Issue)
        if issue.confidential and not await self._is_private():
            reason = f"{issue.web_url} is confidential, and commits and merge requests would show its text"
            raise BadInput("pull_request", reason, "Give a goal in your own words")
        return issue.convert()

    @override
    async def issue_comments(self, issue: ForgeIssue, skipped: list[str]) -> Sequence[ForgeComment]:
        discussions = await self._issue_discussions(issue)
        bots = await self._bots_among(discussions)
        comments = []
        for note in (note for discussion in discussions for note in discussion.notes if not note.system):
            login = note.author.username if note.author else ""
            if note.internal:
                skipped.append("internal notes: commits and merge requests could show their text")
                continue
            url = f"{issue.url}#note_{note.id}"
            is_bot = login in bots or has_bot_name(login)
            comments.append(
                ForgeComment(CommentKind.CONVERSATION, note.id, login, note.body or "", url, is_bot=is_bot)
            )
        return sorted(comments, key=lambda comment: comment.id)  # a reply is listed with its thread

    @override
    async def issue_editors(self, issue: ForgeIssue) -> Sequence[IssueEditor]:
        users = dict.fromkeys(
            note.author or GitLabUser()
            for discussion in await self._issue_discussions(issue)
            for note in discussion.notes
            if note.system and any(words in (note.body or "") for words in _EDITS)
        )
        return [IssueEditor(user.username, await self._is_bot(user)) for user in users]

    @override
    async def issue_blockers(self, issue: ForgeIssue) -> Sequence[str]:
        links = await self._api.read(f"{self._path}/issues/{issue.number}/links", list[_Linked])
        return [link.web_url for link in links if link.link_type == "is_blocked_by"]

    @override
    async def has_label(self, label: str) -> bool:
        return bool(await self._spellings(label))

    @override
    async def labelled_issues(self, label: str, closed_since: str = "") -> Sequence[ForgeIssue]:
        state = {"state": "closed", "updated_after": closed_since} if closed_since else {"state": "opened"}
        issues = dict[int, _Issue]()
        for name in await self._spellings(label):
            query = urlencode({**state, "labels": name, "sort": "asc"})
            listed = await self._api.read_pages(f"{self._path}/issues?{query}", _Issue)
            issues |= {issue.iid: issue for issue in listed if name in issue.labels}
        if any(issue.confidential for issue in issues.values()) and not await self._is_private():
            # Commits and merge requests would show their text.
            issues = {number: issue for number, issue in issues.items() if not issue.confidential}
        return [issues[number].convert() for number in sorted(issues)]

    @override
    async def label_event(self, issue: ForgeIssue, label: str) -> LabelEvent | None:
        path = f"{self._path}/issues/{issue.number}/resource_label_events"
        additions = [
            change for change in await self._api.read_pages(path, _LabelChange) if change.adds(label)
        ]
        if not additions:
            return None
        last = max(additions, key=lambda change: change.id)
        if last.user is None:
            return LabelEvent(last.id, "")
        return LabelEvent(last.id, last.user.username, await self._is_bot(last.user))

    @override
    async def has_merged_work(self, issue: ForgeIssue) -> bool:
        if issue.is_open:
            return False
        path = f"{self._path}/issues/{issue.number}"
        changes = await self._api.read_pages(f"{path}/resource_state_events", _StateChange)
        last = max(changes, key=lambda change: change.id, default=None)
        if last and (last.source_commit or last.source_merge_request_id):
            return True
        # Older versions name no source, and a project can leave the closing to people.
        requests = await self._api.read_pages(f"{path}/closed_by", GitLabPost)
        return any(request.state == "merged" for request in requests)

    @override
    async def add_issue_comment(self, issue: ForgeIssue, body: str) -> None:
        await self._api.write("POST", f"{self._path}/issues/{issue.number}/notes", {"body": body}, object)

    @override
    async def edit_issue_comment(self, issue: ForgeIssue, comment_id: int, body: str) -> None:
        path = f"{self._path}/issues/{issue.number}/notes/{comment_id}"
        await self._api.write("PUT", path, {"body": body}, object)

    @override
    async def delete_issue_comment(self, issue: ForgeIssue, comment_id: int) -> None:
        path = f"{self._path}/issues/{issue.number}/notes/{comment_id}"
        with ignoring_absence():
            await self._api.write("DELETE", path, None, object)

    @override
    def upload_url(self, link: str) -> str:
        host = self._api.host
        path = gitlab_upload(link, host.url, str(self.repository))
        return f"{host.api}{self._path}/{path}" if path else ""

    @override
    async def download(self, page: ForgeIssue | PullRequest, url: str, limit: int) -> bytes:
        return await self._api.download(url, limit)

    async def _issue_discussions(self, issue: ForgeIssue) -> list[GitLabDiscussion]:
        return await self._api.read_pages(f"{self._path}/issues/{issue.number}/discussions", GitLabDiscussion)

    async def _bots_among(self, discussions: Sequence[GitLabDiscussion]) -> set[str]:
        """Return the bots that have written in open discussions. Each user takes a request."""
        notes = (
            note
            for discussion in discussions
            for note in discussion.notes
            if not (note.resolved or note.system)
        )
        users = dict.fromkeys(note.author for note in notes if note.author)
        return {user.username for user in users if await self._is_bot(user)}

    async def _is_bot(self, user: GitLabUser) -> bool:
        with suppress(ForgeRefusal):  # then the name decides
            if (await self._api.read(f"/users/{user.id}", GitLabUser)).bot:
                return True
        return has_bot_name(user.username)

    async def _is_private(self) -> bool:
        return (await self._api.read(self._path, GitLabProject)).visibility == "private"

    async def _spellings(self, label: str) -> set[str]:
        """Return the names of a label in the project and its groups. A filter needs the exact case."""
        labels = await self._api.read_pages(f"{self._path}/labels?{urlencode({'search': label})}", _Label)
        return {known.name for known in labels if known.name.lower() == label.lower()}
