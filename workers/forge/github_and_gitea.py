"""The requests and replies that GitHub and Gitea have in common."""

import re
from collections.abc import Mapping, Sequence
from http import HTTPStatus
from typing import override
from urllib.parse import quote

import msgspec

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.parts.attachments import PICTURE_SUFFIXES
from codeconvoy.schemas.parts.pull_records import CiOutcome, CommitStatus, PullRequestState
from codeconvoy.schemas.pull_request.retest import STATUS_NAME
from codeconvoy.workers.forge.api import ForgeApi, ForgeRefusal, ignoring_absence
from codeconvoy.workers.forge.protocol import (
    CommentKind,
    Forge,
    ForgeComment,
    ForgeIssue,
    PullRequest,
    RepositoryName,
)

_STATUS_STATES = {CiOutcome.RUNNING: "pending", CiOutcome.SUCCEEDED: "success", CiOutcome.FAILED: "failure"}
_BOT_NAME = re.compile(r"(?:\[bot\]|[-_]bot|\Agitea-actions)\Z|\A(?:project|group)_\d+_bot", re.IGNORECASE)


def has_bot_name(login: str) -> bool:
    """Return whether a login is named like a bot. Gitea marks none, and a bot may use an ordinary account."""
    return _BOT_NAME.search(login) is not None


class UserJson(msgspec.Struct):
    login: str = ""
    type: str = ""

    @property
    def is_bot(self) -> bool:
        return self.type == "Bot" or has_bot_name(self.login)


class _Asset(msgspec.Struct):
    name: str
    uuid: str

    @property
    def markdown(self) -> str:
        mark = "!" if self.name.lower().endswith(PICTURE_SUFFIXES) else ""
        name = re.sub(r"[^\w.-]+", "-", self.name)
        return f"{mark}[{name}](/attachments/{self.uuid})"


class PostJson(msgspec.Struct, kw_only=True):
    """The fields that issues, pull requests, reviews and comments share in API responses."""

    id: int
    html_url: str = ""
    body: str | None = None
    user: UserJson | None = None
    """The author; None if the account was deleted."""
    assets: list[_Asset] | None = None
    """The files that Gitea shows below the text."""

    @property
    def body_with_assets(self) -> str:
        body = self.body or ""
        return "\n\n".join((body, *(asset.markdown for asset in self.assets or () if asset.uuid not in body)))

    @property
    def author(self) -> str:
        if self.user:
            return self.user.login
        return ""

    @property
    def is_by_bot(self) -> bool:
        return self.user is not None and self.user.is_bot

    def as_comment(
        self, kind: CommentKind, *, is_settled: bool = False, has_approval: bool = False
    ) -> ForgeComment:
        return ForgeComment(
            kind,
            self.id,
            self.author,
            self.body_with_assets,
            self.html_url,
            is_settled=is_settled,
            is_bot=self.is_by_bot,
            has_approval=has_approval,
        )


class ReviewJson(PostJson, kw_only=True):
    state: str
    dismissed: bool = False
    """Whether the review was dismissed, on Gitea. GitHub reports that as a state."""


def approved_ids(reviews: Sequence[ReviewJson]) -> set[int]:
    """Return the ids of the reviews that approve a pull request, or whose author approved it later."""
    approvals = {review.author: i for i, review in enumerate(reviews) if review.state == "APPROVED"}
    return {review.id for i, review in enumerate(reviews) if i <= approvals.get(review.author, -1)}


def summaries_of(reviews: Sequence[ReviewJson]) -> list[ForgeComment]:
    approved = approved_ids(reviews)
    return [
        review.as_comment(
            CommentKind.REVIEW,
            is_settled=review.dismissed
            or review.state == "DISMISSED"
            or (review.id in approved and review.state != "APPROVED")
            # A review bot sums up each push, also that of a fix.
            or (review.is_by_bot and review.state not in ("CHANGES_REQUESTED", "REQUEST_CHANGES")),
            has_approval=review.id in approved,
        )
        for review in reviews
        if review.state != "PENDING"
    ]


class RepositoryJson(msgspec.Struct):
    full_name: str
    archived: bool = False
    fork: bool = False
    has_pull_requests: bool = True


class _Target(msgspec.Struct):
    sha: str


class RefJson(msgspec.Struct):
    ref: str
    object: _Target


class _Branch(msgspec.Struct):
    sha: str
    ref: str = ""
    label: str = ""
    repo: RepositoryJson | None = None


class LabelJson(msgspec.Struct):
    id: int
    name: str


class PullJson(PostJson, kw_only=True):
    number: int
    title: str
    state: str
    head: _Branch
    merged_at: str | None = None
    draft: bool = False
    node_id: str = ""
    mergeable: bool | None = None
    """None while GitHub computes it. On Gitea it is also false during that time, and for a draft."""
    mergeable_state: str = ""
    """Only on GitHub: `behind` if the base branch requires its newest commits."""
    base: _Branch | None = None
    merge_base: str = ""
    """The merge base of the pull request. Only Gitea reports it."""
    updated_at: str | None = None
    comments: int = 0
    review_comments: int = 0
    labels: list[LabelJson] | None = None

    @property
    def _needs_update(self) -> bool:
        has_base = self.base is not None and self.base.sha == self.merge_base
        return (self.mergeable is False and not has_base) or self.mergeable_state == "behind"

    def convert(self) -> PullRequest:
        ended = PullRequestState.MERGED if self.merged_at else PullRequestState.CLOSED
        state = PullRequestState.OPEN if self.state == "open" else ended
        base = self.base or _Branch("")
        return PullRequest(
            number=self.number,
            url=self.html_url,
            state=state,
            title=self.title,
            body=self.body or "",
            is_draft=self.draft,
            author=self.author,
            commit=self.head.sha,
            node_id=self.node_id,
            needs_update=self._needs_update,
            must_be_current=self.mergeable_state == "behind",
            # The time has only whole seconds.
            version=f"{self.updated_at} {self.comments} {self.review_comments} {base.sha}",
            base=base.ref,
            is_blocked=None if self.mergeable_state == "unknown" else self.mergeable_state == "blocked",
            branch=self.head.ref if self.head.repo == base.repo else "",
            labels=tuple(label.name for label in self.labels or ()),
            has_conflict=None if self.mergeable_state == "unknown" else self.mergeable_state == "dirty",
        )

    def is_from(self, head: RepositoryName) -> bool:
        return self.head.repo is not None and self.head.repo.full_name.lower() == str(head).lower()


class _SubIssues(msgspec.Struct):
    total: int = 0


class IssueJson(PostJson, kw_only=True):
    """An issue as the APIs of GitHub and Gitea return it. Both also list pull requests as issues."""

    number: int
    title: str
    state: str
    pull_request: dict[str, object] | None = None
    labels: list[LabelJson] | None = None
    updated_at: str = ""
    comments: int = 0
    repository_url: str = ""
    parent_issue_url: str | None = None
    sub_issues_summary: _SubIssues | None = None

    @property
    def _parent(self) -> str:
        if not self.parent_issue_url:
            return ""
        repository, _, number = self.parent_issue_url.rpartition("/issues/")
        name = "" if repository == self.repository_url else repository.partition("/repos/")[2]
        return f"{name}#{number}"

    def convert(self) -> ForgeIssue:
        return ForgeIssue(
            number=self.number,
            url=self.html_url,
            title=self.title,
            body=self.body_with_assets,
            author=self.author,
            is_open=self.state == "open",
            is_pull_request=self.pull_request is not None,
            labels=tuple(label.name for label in self.labels or ()),
            version=f"{self.updated_at} {self.comments}",  # the time has only whole seconds
            is_by_bot=self.is_by_bot,
            parent=self._parent,
            sub_issues=self.sub_issues_summary.total if self.sub_issues_summary else 0,
        )


def issues_with_label(listed: Sequence[IssueJson], label: str) -> list[ForgeIssue]:
    """Return the issues in `listed` that have a label, the oldest first, without pull requests.

    The label is checked here, because Gitea ignores a filter for a label that it does not know.
    """
    issues = {issue.number: issue.convert() for issue in listed if issue.pull_request is None}
    return [issue for _, issue in sorted(issues.items()) if label.lower() in map(str.lower, issue.labels)]


class _Labelled(msgspec.Struct):
    labels: list[LabelJson] | None = None


class _Permission(msgspec.Struct):
    permission: str


class RestForge(Forge):
    """The base class of `GitHubForge` and `GiteaForge`, with the requests that are equal in both APIs."""

    def __init__(self, api: ForgeApi, repository: RepositoryName) -> None:
        self.repository = repository
        self._api = api
        self._path = f"/repos/{repository}"
        self.url = f"{api.host.url}/{repository}"

    @override
    async def check_access(self, base: str) -> None:
        own = await self._api.read(self._path, RepositoryJson)
        if own.archived or not own.has_pull_requests:
            reason = f"{own.full_name} is archived, or takes no pull requests"
            raise BadInput("pull_request.remote", reason, "Name another remote")
        try:
            # No API lists a token's rights. A branch can't be merged into itself, so this opens nothing.
            data = {"title": "Check of the token's rights", "head": base, "base": base}
            await self._api.write("POST", f"{self._path}/pulls", data, PullJson)
        except ForgeRefusal as refusal:
            if refusal.status != HTTPStatus.UNPROCESSABLE_ENTITY:
                raise

    @override
    async def check_head(self, head: RepositoryName) -> None:
        if head == self.repository:
            return
        own, other = [
            await self._api.read(f"/repos/{name}", RepositoryJson) for name in (self.repository, head)
        ]
        if other.full_name != own.full_name and not (other.fork or own.fork):
            reason = f"{head} is not a fork of {own.full_name}"
            raise BadInput("pull_request.fork", reason, "Fork it on the forge, and add that as a remote")

    @override
    async def recent_pull_requests(self) -> Sequence[PullRequest]:
        return [
            pull.convert() for pull in await self._api.read(f"{self._path}/pulls?state=all", list[PullJson])
        ]

    async def _read_pull_versions(self, order: str) -> Mapping[int, str]:
        pulls = await self._api.read(f"{self._path}/pulls?state=all&{order}", list[PullJson])
        return {pull.number: f"{pull.updated_at} {pull.comments}" for pull in pulls}

    @override
    async def own_login(self) -> str:
        try:
            return (await self._api.read("/user", UserJson)).login
        except ForgeRefusal as refusal:
            if refusal.status != HTTPStatus.FORBIDDEN:
                raise
            return ""

    @override
    async def can_write(self, login: str) -> bool | None:
        if not login or login.lower() == self.repository.owner.lower():
            return bool(login)
        try:
            path = f"{self._path}/collaborators/{quote(login, safe='')}/permission"
            return (await self._api.read(path, _Permission)).permission in ("write", "admin", "owner")
        except ForgeRefusal as refusal:
            if not refusal.lacks_right:
                raise
            if refusal.status == HTTPStatus.FORBIDDEN:
                return None
            return False

    @override
    async def issue(self, number: int) -> ForgeIssue:
        return (await self._api.read(f"{self._path}/issues/{number}", IssueJson)).convert()

    @override
    async def issue_comments(self, issue: ForgeIssue, skipped: list[str]) -> Sequence[ForgeComment]:
        posts = await self._api.read_pages(f"{self._path}/issues/{issue.number}/comments", PostJson)
        return [post.as_comment(CommentKind.CONVERSATION) for post in posts]

    @override
    async def add_issue_comment(self, issue: ForgeIssue, body: str) -> None:
        await self._api.write("POST", f"{self._path}/issues/{issue.number}/comments", {"body": body}, object)

    @override
    async def edit_issue_comment(self, issue: ForgeIssue, comment_id: int, body: str) -> None:
        await self._api.write("PATCH", f"{self._path}/issues/comments/{comment_id}", {"body": body}, object)

    @override
    async def delete_issue_comment(self, issue: ForgeIssue, comment_id: int) -> None:
        with ignoring_absence():
            await self._api.write("DELETE", f"{self._path}/issues/comments/{comment_id}", None, object)

    @override
    async def download(self, page: ForgeIssue | PullRequest, url: str, limit: int) -> bytes:
        return await self._api.download(url, limit)

    @override
    async def pull_request(self, number: int) -> PullRequest:
        return (await self._api.read(f"{self._path}/pulls/{number}", PullJson)).convert()

    @override
    async def hunk_of(self, comment: ForgeComment) -> str:
        return comment.hunk

    @override
    async def set_body(self, pull: PullRequest, body: str) -> None:
        await self._api.write("PATCH", f"{self._path}/pulls/{pull.number}", {"body": body}, PullJson)

    @override
    async def set_title(self, pull: PullRequest, title: str) -> None:
        await self._api.write("PATCH", f"{self._path}/pulls/{pull.number}", {"title": title}, PullJson)

    @override
    async def set_status(self, pull: PullRequest, status: CommitStatus) -> None:
        data = {"context": STATUS_NAME, "state": _STATUS_STATES[status.outcome], "description": status.text}
        await self._api.write("POST", f"{self._path}/statuses/{status.commit}", data, object)

    @override
    async def close(self, pull: PullRequest) -> None:
        await self._api.write("PATCH", f"{self._path}/pulls/{pull.number}", {"state": "closed"}, PullJson)

    @override
    async def add_label(self, pull: PullRequest, name: str) -> bool:
        await self._api.write("POST", f"{self._path}/issues/{pull.number}/labels", {"labels": [name]}, object)
        return await self._find_label(pull, name) is not None

    @override
    async def remove_reviewer(self, pull: PullRequest, name: str) -> None:
        await self._write_reviewer("DELETE", pull, name, object)

    @override
    async def request_review_again(self, pull: PullRequest, login: str) -> None:
        await self._write_reviewer("POST", pull, login, object)

    async def _find_label(self, pull: PullRequest, name: str) -> LabelJson | None:
        labels = (await self._api.read(f"{self._path}/pulls/{pull.number}", _Labelled)).labels or ()
        return next((label for label in labels if label.name.lower() == name.lower()), None)

    async def _write_reviewer[T](self, method: str, pull: PullRequest, name: str, kind: type[T]) -> T:
        owner, _, team = name.rpartition("/")
        if owner and owner.lower() != self.repository.owner.lower():  # the API takes only the team's name
            reason = f"it is not a team of {self.repository.owner}"
            raise BadInput("pull_request.reviewers", reason, "Name one of its teams")
        data = {"reviewers": [], "team_reviewers": [team]} if owner else {"reviewers": [name]}
        return await self._api.write(
            method, f"{self._path}/pulls/{pull.number}/requested_reviewers", data, kind
        )
