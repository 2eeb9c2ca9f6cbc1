"""GitHub and GitHub Enterprise. Drafts and resolved threads need GraphQL; all else is REST."""

import re
from collections.abc import Sequence
from dataclasses import replace
from typing import Any
from urllib.parse import urlencode

import msgspec
from typing_extensions import override

from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.excerpts import MAX_QUOTE_CHARS, last_lines, without_colours
from codeconvoy.workers.git.forge.api import SECONDARY_LIMIT_SECONDS, SERVICE, ForgeRefusal
from codeconvoy.workers.git.forge.common import PostJson, PullJson, RestForge
from codeconvoy.workers.git.forge.protocol import (
    CodeLocation,
    CommentKind,
    FailedCheck,
    ForgeComment,
    PullRequest,
    RepositoryName,
)

_PAGE = "per_page=100"
_LOG_BYTES = 1_000_000
_LOG_CHARS = 12_000
_TIMESTAMP = re.compile(r"(?m)^\ufeff?\d{4}-\d\d-\d\dT[\d:.]+Z ")
_DRAFT = "mutation($id: ID!) { %s(input: {pullRequestId: $id}) { pullRequest { isDraft } } }"
_THREADS = """query($id: ID!, $after: String) { node(id: $id) { ... on PullRequest {
  reviewThreads(first: 100, after: $after) {
    nodes { isResolved comments(first: 1) { nodes { id } } }
    pageInfo { hasNextPage endCursor }
  }
} } }"""


class _Review(PostJson, kw_only=True):
    state: str


class _LineComment(PostJson, kw_only=True):
    node_id: str
    path: str
    original_commit_id: str
    diff_hunk: str
    pull_request_review_id: int | None = None
    original_line: int | None = None
    side: str | None = None
    subject_type: str | None = None
    in_reply_to_id: int | None = None


class _Status(msgspec.Struct):
    state: str
    context: str
    description: str | None = None
    target_url: str | None = None


class _Output(msgspec.Struct):
    title: str | None = None
    summary: str | None = None
    text: str | None = None


class _App(msgspec.Struct):
    slug: str = ""


class _CheckRun(msgspec.Struct):
    id: int
    name: str
    output: _Output
    conclusion: str | None = None
    html_url: str | None = None
    app: _App | None = None


class _Annotation(msgspec.Struct):
    path: str
    start_line: int
    annotation_level: str | None = None
    message: str | None = None


class _GraphReply(msgspec.Struct):
    data: dict[str, Any] | None = None
    errors: list[dict[str, Any]] = []


class GitHubForge(RestForge):
    """A repository on GitHub."""

    @override
    async def pull_requests_of(self, head: RepositoryName, branch: str) -> Sequence[PullRequest]:
        query = urlencode({"head": f"{head.owner}:{branch}", "state": "all"})
        found = await self._api.read_pages(f"{self._path}/pulls?{query}&{_PAGE}", PullJson)
        # With an owner that it does not know, GitHub lists the pull requests of all branches.
        return [one.convert() for one in found if one.head.label.lower() == f"{head.owner}:{branch}".lower()]

    @override
    async def create(
        self, head: RepositoryName, branch: str, base: str, title: str, body: str, *, is_draft: bool
    ) -> PullRequest:
        data = {"title": title, "body": body, "head": branch, "base": base, "draft": is_draft}
        if head != self.repository:
            data["head"] = f"{head.owner}:{branch}"
            # Forks of organisations refuse the default, which lets maintainers push.
            data["maintainer_can_modify"] = head.owner.lower() == (await self.own_login()).lower()
            if head.owner == self.repository.owner:
                data["head_repo"] = head.name
        try:
            return (await self._api.write("POST", f"{self._path}/pulls", data, PullJson)).convert()
        except ForgeRefusal as refusal:
            lacks_drafts = "draft pull requests are not supported" in refusal.reason.lower()
            if not (is_draft and lacks_drafts):
                raise
        return await self.create(head, branch, base, title, body, is_draft=False)

    @override
    async def set_draft(self, pull: PullRequest, *, is_draft: bool) -> None:
        mutation = "convertPullRequestToDraft" if is_draft else "markPullRequestReadyForReview"
        await self._graphql(_DRAFT % mutation, id=pull.node_id)

    @override
    async def comments(self, pull: PullRequest) -> Sequence[ForgeComment]:
        path, read = f"{self._path}/pulls/{pull.number}", self._api.read_pages
        # Reviews come last: a comment whose review is not known yet could not be seen to be pending.
        on_lines = await read(f"{path}/comments?{_PAGE}", _LineComment)
        reviews = await read(f"{path}/reviews?{_PAGE}", _Review)
        others = await read(f"{self._path}/issues/{pull.number}/comments?{_PAGE}", PostJson)
        states = {review.id: review.state for review in reviews}
        resolved = await self._resolved_threads(pull) if on_lines else set()
        settled = {one.id for one in on_lines if one.node_id in resolved}
        found = [
            review.as_comment(CommentKind.REVIEW, is_settled=review.state in ("APPROVED", "DISMISSED"))
            for review in reviews
            if review.state != "PENDING"
        ]
        for one in on_lines:
            state, thread = states.get(one.pull_request_review_id or 0), one.in_reply_to_id or one.id
            is_on_line = one.side != "LEFT" and one.subject_type != "file"
            location = CodeLocation(one.original_commit_id, one.path, (one.original_line or 0) * is_on_line)
            if state != "PENDING":
                plain = one.as_comment(CommentKind.LINE, is_settled=thread in settled or state == "DISMISSED")
                found.append(replace(plain, location=location, hunk=one.diff_hunk, thread=thread))
        return [*found, *(one.as_comment(CommentKind.CONVERSATION) for one in others)]

    @override
    async def failed_checks(self, commit: str) -> Sequence[FailedCheck]:
        path = f"{self._path}/commits/{commit}"
        statuses = await self._api.read_pages(f"{path}/status?{_PAGE}", _Status, "statuses")
        runs = await self._api.read_pages(f"{path}/check-runs?filter=latest&{_PAGE}", _CheckRun, "check_runs")
        found = [
            FailedCheck(one.context, commit, one.target_url or "", one.description or "")
            for one in statuses
            if one.state in ("failure", "error")
        ]
        for run in runs:
            if run.conclusion in ("failure", "timed_out"):
                summary = "\n".join(filter(None, (run.output.title, run.output.summary, run.output.text)))
                has_log = run.app is not None and run.app.slug == "github-actions"
                found.append(FailedCheck(run.name, commit, run.html_url or "", summary, run.id, has_log))
        return found

    @override
    async def output_of(self, check: FailedCheck) -> str:
        if not check.run:
            return ""
        notes = await self._api.read_pages(
            f"{self._path}/check-runs/{check.run}/annotations?{_PAGE}", _Annotation
        )
        lines = [
            f"{one.path}:{one.start_line}: {one.message}"
            for one in notes
            if one.annotation_level == "failure"
        ]
        return "\n".join((*lines, await self._log_of(check.run) if check.has_log else "")).strip()

    @override
    async def reply(self, pull: PullRequest, to: ForgeComment | None, body: str) -> None:
        path = f"{self._path}/issues/{pull.number}/comments"
        if to is not None and to.kind is CommentKind.LINE:
            path = f"{self._path}/pulls/{pull.number}/comments/{to.thread}/replies"
        await self._api.write("POST", path, {"body": body}, PostJson)

    async def _log_of(self, job: int) -> str:
        """Return the lines before the last error of a job of GitHub Actions. Its clean-up follows them."""
        try:
            log = await self._api.read_tail(f"{self._path}/actions/jobs/{job}/logs", _LOG_BYTES)
        except ForgeRefusal as refusal:  # logs expire, and need a right of their own
            return f"The log can't be read: HTTP {refusal.status:d}"
        log = without_colours(_TIMESTAMP.sub("", log))
        before, mark, after = log.rpartition("##[error]")
        return last_lines(before + mark + after.partition("\n")[0] if mark else log, _LOG_CHARS)

    async def _resolved_threads(self, pull: PullRequest) -> set[str]:
        """Return the node id of the first comment of each resolved thread."""
        threads: list[Any] = []
        page = {"hasNextPage": True, "endCursor": None}
        while page["hasNextPage"]:
            found = (await self._graphql(_THREADS, id=pull.node_id, after=page["endCursor"]))["node"]
            threads, page = threads + found["reviewThreads"]["nodes"], found["reviewThreads"]["pageInfo"]
            self._api.check_length("reviewThreads", len(threads))
        return {first["id"] for one in threads if one["isResolved"] for first in one["comments"]["nodes"]}

    async def _graphql(self, query: str, **variables: object) -> dict[str, Any]:
        # gidgethub's own method for GraphQL would bypass the handling of rate limits.
        url = f"{self._api.base_url.removesuffix('/v3')}/graphql"
        reply = await self._api.write("POST", url, {"query": query, "variables": variables}, _GraphReply)
        if reply.errors or reply.data is None:
            said = "; ".join(str(error.get("message")) for error in reply.errors)[:MAX_QUOTE_CHARS]
            if any(error.get("type") == "RATE_LIMITED" for error in reply.errors):
                raise Unavailable(SERVICE, said, "Wait", retry_within=SECONDARY_LIMIT_SECONDS)
            raise BadInput("pull_request", f"GitHub has refused: {said}", "Check the token's rights")
        return reply.data
