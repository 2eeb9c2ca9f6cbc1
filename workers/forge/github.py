"""Implements the `Forge` interface for GitHub and GitHub Enterprise.

It uses the REST API, and GraphQL for what that lacks, such as drafts, resolved threads and the merge queue.
"""

import logging
from collections.abc import Mapping, Sequence
from dataclasses import replace
from http import HTTPStatus
from typing import Any, override
from urllib.parse import quote, urlencode

import msgspec

from codeconvoy.schemas.errors import BadInput, Outage, RateLimited, Unavailable
from codeconvoy.schemas.parts.pull_records import ReviewState
from codeconvoy.schemas.parts.queue_records import ForgeQueue, RefusalKind
from codeconvoy.schemas.pull_request.refusals import REMEDIES, MergeRefusal, RemedyStep
from codeconvoy.schemas.text import decoding
from codeconvoy.schemas.text.excerpts import MAX_QUOTE_CHARS
from codeconvoy.workers.forge.api import (
    SECONDARY_LIMIT_SECONDS,
    SERVICE,
    ForgeApi,
    ForgeRefusal,
    ignoring_absence,
    skipping,
)
from codeconvoy.workers.forge.github_and_gitea import (
    IssueJson,
    LabelJson,
    PostJson,
    PullJson,
    RefJson,
    RestForge,
    ReviewJson,
    UserJson,
    approved_ids,
    issues_with_label,
    summaries_of,
)
from codeconvoy.workers.forge.github_checks import GitHubChecks
from codeconvoy.workers.forge.github_reviews import REVIEWS_QUERY, ReviewedPull
from codeconvoy.workers.forge.github_rules import RULE_FRAGMENTS, GitHubRules
from codeconvoy.workers.forge.merge_rules import MergeRules, classify_reply, name_threads
from codeconvoy.workers.forge.protocol import (
    MERGE_PAUSES,
    CheckOutput,
    CodeLocation,
    CommentKind,
    ForgeCheck,
    ForgeComment,
    ForgeIssue,
    IssueEditor,
    LabelEvent,
    PullRequest,
    RepositoryName,
    Reviews,
)
from codeconvoy.workers.forge.repeats import repeat_failed
from codeconvoy.workers.forge.reviews import judge_reviews
from codeconvoy.workers.forge.uploads import github_upload, signed_github_upload

_DRAFT = "mutation($id: ID!) { %s(input: {pullRequestId: $id}) { pullRequest { isDraft } } }"
_THREADS = """query($id: ID!, $after: String) { node(id: $id) { ... on PullRequest {
  reviewThreads(first: 100, after: $after) {
    nodes { isResolved comments(first: 1) { nodes { id } } }
    pageInfo { hasNextPage endCursor }
  }
} } }"""
_MERGE = """query($id: ID!) { node(id: $id) { ... on PullRequest {
  mergeStateStatus
  reviewDecision
  isMergeQueueEnabled
  isInMergeQueue
  commits(last: 100) { nodes { commit { parents(first: 1) { totalCount } signature { isValid } } } }
  repository { ...settings }
  baseRef { ...protection }
} } }"""
"""GitHub rebases at most 100 commits, so earlier ones don't matter."""
_RULES = """query($owner: String!, $name: String!, $ref: String!) {
  repository(owner: $owner, name: $name) { ...settings ref(qualifiedName: $ref) { ...protection } }
}"""
_ENQUEUE = """mutation($id: ID!, $head: GitObjectID!) {
  enqueuePullRequest(input: {pullRequestId: $id, expectedHeadOid: $head, jump: false}) { clientMutationId }
}"""
_CLOSERS = """query($owner: String!, $name: String!, $number: Int!) {
  repository(owner: $owner, name: $name) { issue(number: $number) {
    closedByPullRequestsReferences(first: 100, includeClosedPrs: true) { nodes { merged } }
    timelineItems(last: 1, itemTypes: CLOSED_EVENT) { nodes { ... on ClosedEvent { closer { __typename } } } }
  } }
}"""
_EDITORS = """query($owner: String!, $name: String!, $number: Int!) {
  repository(owner: $owner, name: $name) { issue(number: $number) {
    userContentEdits(first: 100) { nodes { editor { login type: __typename } } }
  } }
}"""
_MERGEABLE = ("CLEAN", "HAS_HOOKS", "UNSTABLE")
"""In any other state, the request of an administrator would bypass the rules without a warning."""
_REFUSALS = {"UNKNOWN": RefusalKind.UNDECIDED, "BEHIND": RefusalKind.OUTDATED, "DIRTY": RefusalKind.OUTDATED}
_DECISIONS = {"APPROVED": ReviewState.APPROVED, "CHANGES_REQUESTED": ReviewState.CHANGES_REQUESTED}
_NO_RIGHT = {"FORBIDDEN", "INSUFFICIENT_SCOPES", "NOT_FOUND"}
_RATE_LIMITS = {"RATE_LIMITED", "RATE_LIMIT"}
_OUTAGES = {None, "INTERNAL", "SERVICE_UNAVAILABLE"}
"""The types of GraphQL errors that mean an outage. They come with status 200, and a timeout has no type."""

logger = logging.getLogger(__name__)


class _LineComment(PostJson, kw_only=True):
    node_id: str
    path: str
    original_commit_id: str
    diff_hunk: str
    pull_request_review_id: int | None = None
    original_line: int | None = None
    original_start_line: int | None = None
    side: str | None = None
    start_side: str | None = None
    subject_type: str | None = None
    in_reply_to_id: int | None = None


class _Team(msgspec.Struct):
    slug: str


class _Requested(msgspec.Struct):
    requested_reviewers: list[UserJson] | None = None
    requested_teams: list[_Team] | None = None


class _EventLabel(msgspec.Struct):
    name: str


class _Event(msgspec.Struct):
    id: int
    event: str
    actor: UserJson | None = None
    label: _EventLabel | None = None

    def adds(self, label: str) -> bool:
        return self.event == "labeled" and self.label is not None and self.label.name.lower() == label.lower()

    def convert(self) -> LabelEvent:
        actor = self.actor or UserJson()
        return LabelEvent(self.id, actor.login, actor.is_bot)


class _GraphReply(msgspec.Struct):
    data: dict[str, Any] | None = None
    errors: list[dict[str, Any]] = []


class _Rendered(msgspec.Struct):
    body_html: str | None = None


class GitHubForge(RestForge):
    runs_ci_despite_conflict = False

    def __init__(self, api: ForgeApi, repository: RepositoryName) -> None:
        super().__init__(api, repository)
        self._checks = GitHubChecks(api, self._path)
        self._rules = GitHubRules(api, self._path)
        self._last_read: dict[int, ReviewedPull] = {}
        """The reply for each pull request, which `reviews` hands to the next `merge_queue`."""

    @override
    async def has_label(self, label: str) -> bool:
        labels = await self._api.read_pages(f"{self._path}/labels", LabelJson)
        return any(known.name.lower() == label.lower() for known in labels)

    @override
    async def pull_versions(self) -> Mapping[int, str]:
        return await self._read_pull_versions("sort=updated&direction=desc")

    @override
    async def labelled_issues(self, label: str, closed_since: str = "") -> Sequence[ForgeIssue]:
        state = {"state": "closed", "since": closed_since} if closed_since else {"state": "open"}
        query = urlencode({**state, "labels": label, "direction": "asc"})
        return issues_with_label(await self._api.read_pages(f"{self._path}/issues?{query}", IssueJson), label)

    @override
    async def label_event(self, issue: ForgeIssue, label: str) -> LabelEvent | None:
        events = await self._api.read_pages(f"{self._path}/issues/{issue.number}/events", _Event)
        return max((event.convert() for event in events if event.adds(label)), default=None)

    @override
    async def issue_editors(self, issue: ForgeIssue) -> Sequence[IssueEditor]:
        owner, name = self.repository
        reply = await self._graphql(_EDITORS, owner=owner, name=name, number=issue.number)
        edits = reply["repository"]["issue"]["userContentEdits"]["nodes"]
        users = (decoding.convert(edit["editor"] or {}, UserJson) for edit in edits)
        # Only the REST API, whose names `--trust` takes, gives an app this suffix.
        return [
            IssueEditor(f"{user.login}[bot]" if user.type == "Bot" else user.login, user.is_bot)
            for user in users
        ]

    @override
    async def issue_blockers(self, issue: ForgeIssue) -> Sequence[str]:
        with ignoring_absence():  # an older GitHub Enterprise Server
            path = f"{self._path}/issues/{issue.number}/dependencies/blocked_by"
            return [blocker.html_url for blocker in await self._api.read_pages(path, PostJson)]
        return []

    @override
    async def has_merged_work(self, issue: ForgeIssue) -> bool:
        if issue.is_open:
            return False
        owner, name = self.repository
        reply = await self._graphql(_CLOSERS, owner=owner, name=name, number=issue.number)
        node = reply["repository"]["issue"]
        closers = {
            event["closer"]["__typename"] for event in node["timelineItems"]["nodes"] if event["closer"]
        }
        if closers & {"Commit", "PullRequest"}:
            return True
        # A repository can leave the closing to people.
        return any(pull and pull["merged"] for pull in node["closedByPullRequestsReferences"]["nodes"])

    @override
    def upload_url(self, link: str) -> str:
        return github_upload(link, self._api.host.url)

    @override
    async def download(self, page: ForgeIssue | PullRequest, url: str, limit: int) -> bytes:
        try:
            return await self._api.download(url, limit)
        except ForgeRefusal:  # in a private repository, fine-grained tokens get only a signed address
            if not (signed := signed_github_upload(url, await self._html_of(page))):
                raise
        return await self._api.download(signed, limit)

    async def _html_of(self, page: ForgeIssue | PullRequest) -> str:
        path = f"{self._path}/issues/{page.number}"
        accept = "application/vnd.github.html+json"
        first = await self._api.read(path, _Rendered, accept)
        comments = await self._api.read_pages(f"{path}/comments", _Rendered, accept=accept)
        if isinstance(page, PullRequest):
            accept = "application/vnd.github-commitcomment.html+json"
            for posts in ("comments", "reviews"):
                path = f"{self._path}/pulls/{page.number}/{posts}"
                comments += await self._api.read_pages(path, _Rendered, accept=accept)
        return "\n".join(post.body_html or "" for post in (first, *comments))

    @override
    async def branch_tip(self, name: str) -> str:
        with ignoring_absence():
            return (await self._api.read(f"{self._path}/git/ref/heads/{quote(name)}", RefJson)).object.sha
        return ""

    @override
    async def pull_requests_of(self, head: RepositoryName, branch: str) -> Sequence[PullRequest]:
        query = urlencode({"head": f"{head.owner}:{branch}", "state": "all"})
        pulls = await self._api.read_pages(f"{self._path}/pulls?{query}", PullJson)
        # With an owner that it does not know, GitHub lists the pull requests of all branches.
        return [
            pull.convert() for pull in pulls if pull.head.label.lower() == f"{head.owner}:{branch}".lower()
        ]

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
    async def remove_label(self, pull: PullRequest, name: str) -> None:
        if label := await self._find_label(pull, name):
            path = f"{self._path}/issues/{pull.number}/labels/{quote(label.name, safe='')}"
            await self._api.write("DELETE", path, None, object)

    @override
    async def add_reviewer(self, pull: PullRequest, name: str) -> bool:
        requested = await self._write_reviewer("POST", pull, name, _Requested)
        names = [user.login for user in requested.requested_reviewers or ()]
        names += [f"{self.repository.owner}/{team.slug}" for team in requested.requested_teams or ()]
        return name.lower() in map(str.lower, names)

    @override
    async def merge_queue(self, pull: PullRequest) -> ForgeQueue | None:
        with skipping("the merge queue", []):
            return (self._last_read.pop(pull.number, None) or await self._read_reviews(pull)).queue
        return None

    @override
    async def describe_block(self, pull: PullRequest) -> str:
        if types := await self._rules.list_blocking(pull.base):
            return f"GitHub reports its merge as blocked (the rules of {pull.base}: {', '.join(types)})"
        return "GitHub reports its merge as blocked"

    @override
    async def merge_rules(self, base: str) -> MergeRules:
        owner, name = self.repository
        settings: dict[str, Any] = {}
        with skipping("the settings of the repository", []):
            reply = await self._graphql(
                _RULES + RULE_FRAGMENTS, owner=owner, name=name, ref=f"refs/heads/{base}"
            )
            settings = reply.get("repository") or {}
        return await self._rules.read_merge_rules(base, settings, settings.get("ref"))

    @override
    async def check_merge(self, pull: PullRequest, method: str = "") -> None:
        node = await self._merge_state(pull)
        for seconds in MERGE_PAUSES:
            if node["mergeStateStatus"] == "UNKNOWN" and not node["isInMergeQueue"]:
                await self._api.sleep(seconds)
                node = await self._merge_state(pull)
        await self._plan_merge(pull, node, method)

    @override
    async def merge(self, pull: PullRequest, method: str = "") -> None:
        node = await self._merge_state(pull)  # if the state is unknown again, the base may have moved
        if methods := await self._plan_merge(pull, node, method):
            await self._try_methods(pull, methods)
            await self._delete_branch(pull)
        elif not node["isInMergeQueue"]:
            try:
                await self._graphql(_ENQUEUE, id=pull.node_id, head=pull.commit)
            except ForgeRefusal as refusal:
                is_unknown = classify_reply(refusal.status, refusal.reason) is RefusalKind.UNKNOWN
                if is_unknown and node["mergeStateStatus"] == "BEHIND":
                    raise MergeRefusal(RefusalKind.OUTDATED, refusal.reason, is_reply=True) from refusal
                raise

    @override
    async def comments(self, pull: PullRequest, skipped: list[str]) -> Sequence[ForgeComment]:
        path = f"{self._path}/pulls/{pull.number}"
        read = self._api.read_pages
        on_lines = list[_LineComment]()
        comments = list[ForgeComment]()
        with skipping("comments on lines", skipped):
            on_lines = await read(f"{path}/comments", _LineComment)
        # Reviews come second: a comment whose review is not known yet could not be seen to be pending.
        with skipping("reviews and their comments", skipped):
            reviews = await read(f"{path}/reviews", ReviewJson)
            comments += summaries_of(reviews)
            with skipping("comments on lines and the state of their threads", skipped):
                comments += await self._in_threads(pull, on_lines, reviews)
        with skipping("comments in the conversation", skipped):
            others = await read(f"{self._path}/issues/{pull.number}/comments", PostJson)
            comments += [comment.as_comment(CommentKind.CONVERSATION) for comment in others]
        return comments

    @override
    async def checks(self, pull: PullRequest, skipped: list[str]) -> Sequence[ForgeCheck]:
        return await self._checks.read(pull.commit, skipped)

    @override
    async def base_checks(self, base: str, commit: str) -> Sequence[ForgeCheck]:
        return await self._checks.read(commit, [])

    @override
    async def required_checks(
        self, base: str, checks: Sequence[ForgeCheck], skipped: list[str]
    ) -> Sequence[str]:
        return await self._rules.required_checks(base, checks, skipped)

    @override
    async def reviews(self, pull: PullRequest) -> Reviews:
        with skipping("reviews", []):
            shown = await self._read_reviews(pull)
            self._last_read[pull.number] = shown
            approvals = shown.states.count("APPROVED")
            if decision := shown.review_decision:
                state = _DECISIONS.get(decision, ReviewState.AWAITED)
                # A request for changes hides whether approvals are missing too.
                lacks_approvals = state is ReviewState.AWAITED
            else:  # the decision may also be missing if a ruleset requires reviews
                required = await self._rules.required_approvals(pull.base)
                state = judge_reviews(
                    approvals=approvals,
                    required=required,
                    is_requested=bool(shown.review_requests.total_count),
                    is_rejected="CHANGES_REQUESTED" in shown.states,
                )
                lacks_approvals = approvals < required
            return Reviews(
                state=state,
                has_approval=state is ReviewState.APPROVED or bool(approvals),
                objectors=await self._not_asked_again(pull, shown.rejecters),
                approvals=shown.approvals,
                rejecters=shown.rejecters,
                lacks_approvals=lacks_approvals,
                dismissed=shown.dismissed,
            )
        return Reviews()

    @override
    async def repeat(self, checks: Sequence[ForgeCheck]) -> Sequence[ForgeCheck]:
        return await repeat_failed(self._api, checks)

    @override
    async def output_of(self, check: ForgeCheck) -> CheckOutput:
        return await self._checks.output_of(check)

    @override
    async def reply(self, pull: PullRequest, to: ForgeComment | None, body: str) -> None:
        path = f"{self._path}/issues/{pull.number}/comments"
        if to is not None and to.kind is CommentKind.LINE:
            path = f"{self._path}/pulls/{pull.number}/comments/{to.thread}/replies"
        try:
            await self._api.write("POST", path, {"body": body}, PostJson)
        except ForgeRefusal as refusal:
            if "pending review" not in refusal.reason:
                raise
            reason = f"the user of {self._api.host.token_source} has a pending review"
            raise ForgeRefusal(refusal.status, reason, "Submit or discard that review") from refusal

    async def _read_reviews(self, pull: PullRequest) -> ReviewedPull:
        return decoding.convert((await self._graphql(REVIEWS_QUERY, id=pull.node_id))["node"], ReviewedPull)

    async def _not_asked_again(self, pull: PullRequest, logins: Sequence[str]) -> tuple[str, ...]:
        if not logins:
            return ()
        requested = await self._api.read(f"{self._path}/pulls/{pull.number}", _Requested)
        asked = {user.login for user in requested.requested_reviewers or ()}
        return tuple(login for login in logins if login not in asked)

    async def _plan_merge(self, pull: PullRequest, node: Any, wanted: str) -> list[str]:
        """Return the methods to try, or none for the merge queue. Raise `MergeRefusal` for an obstacle."""
        if node["isInMergeQueue"]:
            return []
        state = node["mergeStateStatus"]
        has_queue = node["isMergeQueueEnabled"]
        if node["reviewDecision"] not in (None, "APPROVED"):  # the state can lag, and depends on the token
            raise MergeRefusal(RefusalKind.APPROVAL, f"it lacks an approval that {pull.base} requires")
        # A queue usually takes a branch that is behind, since it tests the merge itself.
        if state not in (*_MERGEABLE, "BLOCKED") and not (has_queue and state == "BEHIND"):
            kind = _REFUSALS.get(state, RefusalKind.UNKNOWN)
            raise MergeRefusal(kind, f"GitHub reports its merge as {state.lower()}")
        rules = await self._rules.read_merge_rules(pull.base, node["repository"], node.get("baseRef"))
        commits = [one["commit"] for one in node["commits"]["nodes"]]
        has_merges = any(commit["parents"]["totalCount"] > 1 for commit in commits)
        methods = [] if has_queue else rules.choose_methods(wanted, has_merges=has_merges)
        if state == "BLOCKED":
            raise await self._explain_block(pull, rules, commits)
        return methods

    async def _explain_block(self, pull: PullRequest, rules: MergeRules, commits: list[Any]) -> MergeRefusal:
        if rules.requires_signatures and any(one.get("signature") != {"isValid": True} for one in commits):
            reason = f"{pull.base} requires signed commits, and GitHub has not verified all of these"
            return MergeRefusal(RefusalKind.SIGNATURES, reason)
        comments = await self._api.read_pages(f"{self._path}/pulls/{pull.number}/comments", _LineComment)
        threads = [
            f"{comment.author} on {comment.location}"
            for comment in await self._in_threads(pull, comments, ())
            if comment.thread == str(comment.id) and not comment.is_settled
        ]
        if threads and rules.requires_resolved_threads:
            return MergeRefusal(RefusalKind.THREADS, name_threads(threads))
        block = await self.describe_block(pull)
        return MergeRefusal(RefusalKind.UNKNOWN, f"{block}; {name_threads(threads)}" if threads else block)

    async def _try_methods(self, pull: PullRequest, methods: Sequence[str]) -> None:
        data = {"sha": pull.commit, "merge_method": methods[0]}
        try:
            await self._api.write("PUT", f"{self._path}/pulls/{pull.number}/merge", data, object)
        except ForgeRefusal as refusal:
            step = REMEDIES[classify_reply(refusal.status, refusal.reason)].step
            if step is not RemedyStep.OTHER_METHOD or len(methods) == 1:
                raise
            await self._try_methods(pull, methods[1:])

    async def _delete_branch(self, pull: PullRequest) -> None:
        if not pull.has_own_branch:
            return
        try:
            # GitHub would close the pull requests that are based on it, and a later push would be lost.
            path = f"{self._path}/pulls?{urlencode({'base': pull.branch})}"
            has_dependants = any(one.state == "open" for one in await self._api.read(path, list[PullJson]))
            if not has_dependants and await self.branch_tip(pull.branch) == pull.commit:
                await self._api.write(
                    "DELETE", f"{self._path}/git/refs/heads/{quote(pull.branch)}", None, object
                )
        except (BadInput, Unavailable) as error:
            logger.info("could not delete the merged branch %s: %s", pull.branch, error)

    async def _merge_state(self, pull: PullRequest) -> Any:
        return (await self._graphql(_MERGE + RULE_FRAGMENTS, id=pull.node_id))["node"]

    async def _in_threads(
        self, pull: PullRequest, comments: Sequence[_LineComment], reviews: Sequence[ReviewJson]
    ) -> list[ForgeComment]:
        states = {review.id: review.state for review in reviews}
        approved = approved_ids(reviews)
        converted = []
        resolved = await self._resolved_threads(pull) if comments else set()
        settled = {comment.id for comment in comments if comment.node_id in resolved}
        for line_comment in comments:
            state = states.get(line_comment.pull_request_review_id or 0)
            first = line_comment.in_reply_to_id or line_comment.id
            is_on_line = line_comment.side != "LEFT" and line_comment.subject_type != "file"
            line_number = (line_comment.original_line or 0) if is_on_line else 0
            has_range = is_on_line and line_comment.start_side != "LEFT"  # that counts in the old file
            location = CodeLocation(
                line_comment.original_commit_id,
                line_comment.path,
                line_number,
                (line_comment.original_start_line or 0) if has_range else 0,
            )
            if state != "PENDING":
                plain = line_comment.as_comment(
                    CommentKind.LINE,
                    is_settled=first in settled or state == "DISMISSED",
                    has_approval=line_comment.pull_request_review_id in approved,
                )
                converted.append(
                    replace(plain, location=location, hunk=line_comment.diff_hunk, thread=str(first))
                )
        return converted

    async def _resolved_threads(self, pull: PullRequest) -> set[str]:
        """Return the node id of the first comment of each resolved thread."""
        threads: list[Any] = []
        page = {"hasNextPage": True, "endCursor": None}
        while page["hasNextPage"]:
            node = (await self._graphql(_THREADS, id=pull.node_id, after=page["endCursor"]))["node"]
            threads = threads + node["reviewThreads"]["nodes"]
            page = node["reviewThreads"]["pageInfo"]
            self._api.check_length("reviewThreads", len(threads))
        return {
            first["id"] for thread in threads if thread["isResolved"] for first in thread["comments"]["nodes"]
        }

    async def _graphql(self, query: str, **variables: object) -> dict[str, Any]:
        # gidgethub's own method for GraphQL would bypass the handling of rate limits.
        url = f"{self._api.base_url.removesuffix('/v3')}/graphql"
        reply = await self._api.write("POST", url, {"query": query, "variables": variables}, _GraphReply)
        if reply.errors or reply.data is None:
            messages = "; ".join(str(error.get("message")) for error in reply.errors)[:MAX_QUOTE_CHARS]
            kinds = {error.get("type") for error in reply.errors}
            if kinds & _RATE_LIMITS:
                raise RateLimited(SERVICE, messages, SECONDARY_LIMIT_SECONDS)
            if kinds <= _OUTAGES:
                raise Outage(SERVICE, f"GitHub failed: {messages}", "Try again later")
            reason = f"GitHub refused the request: {messages}"
            if kinds & _NO_RIGHT:
                raise ForgeRefusal(HTTPStatus.FORBIDDEN, reason, "Check the token's rights")
            raise ForgeRefusal(HTTPStatus.UNPROCESSABLE_ENTITY, reason, "Correct the cause")
        return reply.data
