"""Gitea. A draft is a pull request whose title begins with `WIP:`, and a reply is a review of its own."""

import re
from collections.abc import Callable, Sequence
from dataclasses import replace
from http import HTTPStatus
from itertools import count
from typing import Any, TypeVar

import msgspec
from typing_extensions import override

from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.workers.git.forge.api import SERVICE, ForgeRefusal, skipping
from codeconvoy.workers.git.forge.github_and_gitea import (
    PostJson,
    PullJson,
    RestForge,
    ReviewJson,
    UserJson,
    summaries_of,
)
from codeconvoy.workers.git.forge.protocol import (
    CodeLocation,
    CommentKind,
    ForgeCheck,
    ForgeComment,
    PullRequest,
    RepositoryName,
)

_LIMIT = "limit=50"
_DRAFT = "WIP: "
_DRAFT_PREFIX = re.compile(r"\A(?:WIP:|\[WIP\])\s*", re.IGNORECASE)
_FIRST_PUSH_PAUSES = (0.5, 1.0, 2.0, 4.0, 8.0, 16.0)
"""The seconds between looks at a repository whose first push Gitea has not processed yet."""


class _Review(ReviewJson, kw_only=True):
    commit_id: str = ""
    comments_count: int = 0


class _LineComment(PostJson, kw_only=True):
    path: str
    commit_id: str = ""
    diff_hunk: str = ""
    position: int = 0
    """The line in the new file."""
    original_position: int = 0
    """The line in the old file."""
    resolver: UserJson | None = None


class _Status(msgspec.Struct):
    id: int
    status: str
    context: str
    description: str = ""
    target_url: str = ""


class _Statuses(msgspec.Struct):
    statuses: list[_Status] | None = None


class _Permissions(msgspec.Struct):
    push: bool


class _Access(msgspec.Struct):
    permissions: _Permissions


class _Content(msgspec.Struct):
    empty: bool = False


class _Team(msgspec.Struct):
    permission: str = ""
    units_map: dict[str, str] | None = None

    @property
    def can_write(self) -> bool:
        return self.permission in ("admin", "owner") or (self.units_map or {}).get("repo.code") == "write"


T = TypeVar("T")


class GiteaForge(RestForge):
    """A repository on Gitea."""

    @override
    async def check_access(self, base: str) -> None:
        # Gitea processes a push in the background. Until the first one is done, it answers 404 for pull
        # requests, as if the token lacked a right.
        pauses = iter(_FIRST_PUSH_PAUSES)
        while (await self._api.read(self._path, _Content)).empty:
            if (seconds := next(pauses, None)) is None:
                reason = f"{self.url} is empty, or Gitea has not processed its first push yet"
                raise Unavailable(SERVICE, reason, f"Push {base}, or try again later")
            await self._api.sleep(seconds)
        await super().check_access(base)

    @override
    async def check_head(self, head: RepositoryName) -> None:
        await super().check_head(head)
        # `git push --dry-run` succeeds for a reader, since readers may push to refs/for/.
        if not (await self._api.read(f"/repos/{head}", _Access)).permissions.push:
            reason = f"the user of {self._api.host.token_source} may not push to {head}"
            raise BadInput(
                "pull_request", reason, "Ask for write access, or push to a fork: --pr-fork REMOTE"
            )

    @override
    async def can_write(self, login: str) -> bool | None:
        if (known := await super().can_write(login)) is not None:
            return known
        # Only admins may ask for a permission. Assignees are the writers, and the members of teams that read.
        assignees = await self._api.read(f"{self._path}/assignees", list[UserJson])
        if login.lower() not in {user.login.lower() for user in assignees}:
            return False
        try:
            teams = await self._api.read(f"{self._path}/teams", list[_Team])
        except ForgeRefusal as refusal:
            is_of_a_user = refusal.status == HTTPStatus.METHOD_NOT_ALLOWED
            if is_of_a_user:
                return True
            return None
        if all(team.can_write for team in teams):
            return True
        return None

    @override
    async def pull_requests_of(self, head: RepositoryName, branch: str) -> Sequence[PullRequest]:
        # Gitea has no filter for the branch.
        path = f"{self._path}/pulls?{_LIMIT}"
        pending = await self._pages(f"{path}&state=open", list[PullJson], list)
        closed = await self._api.read(f"{path}&state=closed&sort=recentupdate", list[PullJson])
        return [
            pull.convert() for pull in (*pending, *closed) if pull.is_from(head) and pull.head.label == branch
        ]

    @override
    async def create(
        self, head: RepositoryName, branch: str, base: str, title: str, body: str, *, is_draft: bool
    ) -> PullRequest:
        prefix = _DRAFT if is_draft else ""
        data = {
            "title": prefix + title,
            "body": body,
            "head": branch if head == self.repository else f"{head.owner}:{branch}",
            "base": base,
        }
        return (await self._api.write("POST", f"{self._path}/pulls", data, PullJson)).convert()

    @override
    async def set_draft(self, pull: PullRequest, *, is_draft: bool) -> None:
        prefix = _DRAFT if is_draft else ""
        title = prefix + _DRAFT_PREFIX.sub("", pull.title)
        await self._api.write("PATCH", f"{self._path}/pulls/{pull.number}", {"title": title}, PullJson)

    @override
    async def comments(self, pull: PullRequest, skipped: list[str]) -> Sequence[ForgeComment]:
        comments: list[ForgeComment] = []
        with skipping("reviews", skipped):
            comments += await self._reviews(pull)
        with skipping("comments in the conversation", skipped):
            others = await self._api.read(f"{self._path}/issues/{pull.number}/comments", list[PostJson])
            comments += [comment.as_comment(CommentKind.CONVERSATION) for comment in others]
        return comments

    @override
    async def failed_checks(self, pull: PullRequest, skipped: list[str]) -> Sequence[ForgeCheck]:
        path = f"{self._path}/commits/{pull.commit}/status?{_LIMIT}"
        statuses = []
        with skipping("commit statuses", skipped):
            statuses = await self._pages(path, _Statuses, lambda page: page.statuses or [])
        return [
            ForgeCheck(status.context, pull.commit, status.target_url, status.description)
            for status in statuses
            if status.status in ("failure", "error")
        ]

    @override
    async def output_of(self, check: ForgeCheck) -> str:
        return ""

    @override
    async def reply(self, pull: PullRequest, to: ForgeComment | None, body: str) -> None:
        data: dict[str, object] = {"event": "COMMENT", "body": body}
        if to is not None and to.location is not None:
            line = int(to.thread.partition(":")[0])
            side = "new_position" if line > 0 else "old_position"
            comment = {"path": to.location.path, side: abs(line), "body": body}
            data = {"event": "COMMENT", "commit_id": to.location.commit, "comments": [comment]}
        await self._api.write("POST", f"{self._path}/pulls/{pull.number}/reviews", data, PostJson)

    async def _reviews(self, pull: PullRequest) -> list[ForgeComment]:
        """List the summaries and the comments on lines. A thread is a line, negative in the old file."""
        path = f"{self._path}/pulls/{pull.number}/reviews"
        on_lines = []
        resolved = set()
        reviews = await self._pages(f"{path}?{_LIMIT}", list[_Review], list)
        for review in reviews:
            if review.comments_count and review.state != "PENDING":
                for comment in await self._api.read(f"{path}/{review.id}/comments", list[_LineComment]):
                    # The comment's own commit is the one that wrote the line, where it may have had
                    # another number.
                    location = CodeLocation(
                        review.commit_id or comment.commit_id, comment.path, comment.position
                    )
                    thread = f"{comment.position or -comment.original_position}:{comment.path}"
                    plain = comment.as_comment(CommentKind.LINE)
                    on_lines.append(replace(plain, location=location, hunk=comment.diff_hunk, thread=thread))
                    if comment.resolver is not None:
                        resolved.add(thread)
        return summaries_of(reviews) + [
            replace(comment, is_settled=comment.thread in resolved) for comment in on_lines
        ]

    async def _pages(self, path: str, kind: type[T], items_of: Callable[[T], Sequence[Any]]) -> list[Any]:
        """Read pages until one has nothing new. Not all lists have a `Link`, and servers limit the size."""
        by_id: dict[int, Any] = {}
        for number in count(1):
            page = items_of(await self._api.read(f"{path}&page={number}", kind))
            if all(item.id in by_id for item in page):
                break
            by_id |= {item.id: item for item in page}
            self._api.check_length(path, len(by_id))
        return list(by_id.values())
