"""Implements the `Forge` interface for Gitea's API.

On Gitea, a draft is a pull request whose title begins with `WIP:`. Its API can't add to a thread, so a reply
is posted as a review of its own.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from http import HTTPStatus
from itertools import count
from typing import Any, override
from urllib.parse import quote, urlencode

import msgspec

from codeconvoy.schemas.errors import BadInput, GitUnavailable
from codeconvoy.schemas.parts.pull_records import ReviewState
from codeconvoy.schemas.parts.queue_records import PullAcceptance, RefusalKind
from codeconvoy.schemas.pull_request.refusals import MergeRefusal
from codeconvoy.workers.forge.actions_log import job_output
from codeconvoy.workers.forge.api import SERVICE, ForgeRefusal, ignoring_absence, skipping
from codeconvoy.workers.forge.gitea_checks import (
    StatusJson,
    job_page,
    required_names,
    with_pull_request_names,
)
from codeconvoy.workers.forge.gitea_timeline import (
    EventJson,
    last_addition,
    list_dismissed_by_push,
    shows_merged_work,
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
from codeconvoy.workers.forge.markdown import quoted_start
from codeconvoy.workers.forge.merge_rules import FAST_FORWARD, PLAIN_METHODS, MergeRules
from codeconvoy.workers.forge.protocol import (
    MERGE_PAUSES,
    NO_LOG,
    CheckOutput,
    CodeLocation,
    CommentKind,
    ForgeCheck,
    ForgeComment,
    ForgeIssue,
    LabelEvent,
    PullRequest,
    RepositoryName,
    Reviews,
)
from codeconvoy.workers.forge.repeats import repeat_failed
from codeconvoy.workers.forge.reviews import judge_reviews
from codeconvoy.workers.forge.uploads import gitea_upload

_QUOTE_CHARS = 160
_LIMIT = "limit=50"
_DRAFT = "WIP: "
_DRAFT_PREFIX = re.compile(r"\A(?:WIP:|\[WIP\])\s*", re.IGNORECASE)
_IMPOSSIBLE_MERGE = {"Do": FAST_FORWARD, "head_commit_id": "0" * 40}
"""It fails for two separate reasons: no head has this id, and one that is behind can't be fast-forwarded."""
_FIRST_PUSH_PAUSES = (0.5, 1.0, 2.0, 4.0, 8.0, 16.0)
"""The seconds between looks at a repository whose first push Gitea has not processed yet."""


class _Review(ReviewJson, kw_only=True):
    commit_id: str = ""
    comments_count: int = 0
    official: bool = False
    """Whether it counts for the merge."""
    stale: bool = False
    """Whether a push has changed the diff since its commit."""


class _LineComment(PostJson, kw_only=True):
    path: str
    commit_id: str = ""
    diff_hunk: str = ""
    position: int = 0
    """The line in the new file."""
    original_position: int = 0
    """The line in the old file."""
    resolver: UserJson | None = None


class _Statuses(msgspec.Struct):
    statuses: list[StatusJson] | None = None


class _Run(msgspec.Struct):
    """A workflow run, or one of its jobs."""

    id: int
    html_url: str = ""


class _Runs(msgspec.Struct):
    workflow_runs: list[_Run] | None = None
    jobs: list[_Run] | None = None


class _Branch(msgspec.Struct):
    user_can_merge: bool = True
    required_approvals: int = 0
    enable_status_check: bool = False
    status_check_contexts: list[str] | None = None
    protected: bool = False
    effective_branch_protection_name: str = ""
    """Only administrators get it."""


class _Protection(msgspec.Struct):
    require_signed_commits: bool = False


class _Permissions(msgspec.Struct):
    push: bool


class _Access(msgspec.Struct):
    permissions: _Permissions


class _Content(msgspec.Struct):
    empty: bool = False


class _MergeSettings(msgspec.Struct):
    default_merge_style: str
    default_delete_branch_after_merge: bool = False
    allow_squash_merge: bool = False
    allow_merge_commits: bool = False
    allow_fast_forward_only_merge: bool = False
    allow_rebase: bool = False
    allow_rebase_explicit: bool = False

    @property
    def methods(self) -> list[str]:
        """The allowed methods, the default first."""
        is_allowed = {
            "squash": self.allow_squash_merge,
            "merge": self.allow_merge_commits,
            FAST_FORWARD: self.allow_fast_forward_only_merge,
            "rebase": self.allow_rebase,
            "rebase-merge": self.allow_rebase_explicit,
        }
        return list(filter(is_allowed.get, dict.fromkeys((self.default_merge_style, *is_allowed))))


class _Commit(msgspec.Struct):
    id: str = msgspec.field(name="sha")
    parents: list[object] = []


class _Team(msgspec.Struct):
    permission: str = ""
    units_map: dict[str, str] | None = None

    @property
    def can_write(self) -> bool:
        return self.permission in ("admin", "owner") or (self.units_map or {}).get("repo.code") == "write"


class GiteaForge(RestForge):
    @override
    async def check_access(self, base: str) -> None:
        # Gitea processes a push in the background. Until the first one is done, it answers 404 for pull
        # requests, as if the token lacked a right.
        pauses = iter(_FIRST_PUSH_PAUSES)
        while (await self._api.read(self._path, _Content)).empty:
            if (seconds := next(pauses, None)) is None:
                reason = f"{self.url} is empty, or Gitea has not processed its first push yet"
                raise GitUnavailable(SERVICE, reason, f"Push {base}, or try again later")
            await self._api.sleep(seconds)
        await super().check_access(base)

    @override
    def upload_url(self, link: str) -> str:
        return gitea_upload(link, self._api.host.url)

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
    async def has_label(self, label: str) -> bool:
        labels = await self._pages(f"{self._path}/labels?{_LIMIT}", list[LabelJson], list)
        with skipping("the labels of the organisation", []):
            labels += await self._pages(
                f"/orgs/{self.repository.owner}/labels?{_LIMIT}", list[LabelJson], list
            )
        if any(known.name.lower() == label.lower() for known in labels):
            return True
        return bool(await self.labelled_issues(label))  # the token may be unable to read the organisation

    @override
    async def pull_versions(self) -> Mapping[int, str]:
        return await self._read_pull_versions("sort=recentupdate&limit=15")  # it asks git about each

    @override
    async def labelled_issues(self, label: str, closed_since: str = "") -> Sequence[ForgeIssue]:
        state = {"state": "closed", "since": closed_since} if closed_since else {"state": "open"}
        query = urlencode({**state, "type": "issues", "labels": label})
        listed = await self._pages(f"{self._path}/issues?{query}&{_LIMIT}", list[IssueJson], list)
        return issues_with_label(listed, label)

    @override
    async def label_event(self, issue: ForgeIssue, label: str) -> LabelEvent | None:
        return last_addition(await self._timeline(issue.number), label)

    @override
    async def issue_blockers(self, issue: ForgeIssue) -> Sequence[str]:
        with ignoring_absence():  # the repository has turned dependencies off
            path = f"{self._path}/issues/{issue.number}/dependencies?{_LIMIT}"
            return [blocker.html_url for blocker in await self._pages(path, list[PostJson], list)]
        return []

    @override
    async def has_merged_work(self, issue: ForgeIssue) -> bool:
        return not issue.is_open and shows_merged_work(await self._timeline(issue.number))

    @override
    async def branch_tip(self, name: str) -> str:
        # `/branches` depends on Gitea's database. This path reads git, and takes the name as a prefix.
        with ignoring_absence():
            refs = await self._api.read(f"{self._path}/git/refs/heads/{quote(name)}", list[RefJson])
            return next((found.object.sha for found in refs if found.ref == f"refs/heads/{name}"), "")
        return ""

    @override
    async def pull_request(self, number: int) -> PullRequest:
        shown = await self._api.read(f"{self._path}/pulls/{number}", PullJson)
        pull = shown.convert()
        lacks_base = shown.state == "open" and shown.base is not None and shown.base.sha != shown.merge_base
        if lacks_base and await self._is_protected(pull.base):
            return replace(pull, needs_update=True)
        return pull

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
        await self.set_title(pull, prefix + _DRAFT_PREFIX.sub("", pull.title))

    @override
    async def remove_label(self, pull: PullRequest, name: str) -> None:
        if label := await self._find_label(pull, name):
            await self._api.write(
                "DELETE", f"{self._path}/issues/{pull.number}/labels/{label.id}", None, object
            )

    @override
    async def add_reviewer(self, pull: PullRequest, name: str) -> bool:
        await self._write_reviewer("POST", pull, name, object)
        return True  # Gitea refuses a reviewer that it does not take

    @override
    async def demands_base(self, pull: PullRequest) -> bool | None:
        # Only administrators may read the rule, but a refused merge names it once all others are met.
        if pull.is_draft or not await self._is_protected(pull.base):
            return None
        try:
            await self._api.write(
                "POST", f"{self._path}/pulls/{pull.number}/merge", _IMPOSSIBLE_MERGE, object
            )
        except ForgeRefusal as refusal:
            if "behind the base branch" in refusal.reason:
                return True
            if "head out of date" in refusal.reason or "merge style" in refusal.reason:
                return False  # Gitea checks these after its rules
        return None

    @override
    async def merge_rules(self, base: str) -> MergeRules:
        branch = await self._branch(base)
        protection = _Protection()
        if name := quote(branch.effective_branch_protection_name, safe=""):
            with skipping("branch protection", []):
                protection = await self._api.read(f"{self._path}/branch_protections/{name}", _Protection)
        methods = (await self._api.read(self._path, _MergeSettings)).methods
        return MergeRules(base, methods, branch.user_can_merge, protection.require_signed_commits)

    @override
    async def check_merge(self, pull: PullRequest, method: str = "") -> None:
        # Only administrators may read the other rules. Without `force_merge`, Gitea applies them to all.
        await self._choose_method(pull, await self.merge_rules(pull.base), method)
        branch = await self._branch(pull.base)
        if branch.required_approvals and (await self.reviews(pull)).state is not ReviewState.APPROVED:
            raise MergeRefusal(RefusalKind.APPROVAL, f"it lacks an approval that {pull.base} requires")

    @override
    async def merge(self, pull: PullRequest, method: str = "") -> None:
        tip = await self.branch_tip(pull.base)
        settings = await self._api.read(self._path, _MergeSettings)
        data = {
            "Do": await self._choose_method(pull, MergeRules(pull.base, settings.methods), method),
            "head_commit_id": pull.commit,
            "delete_branch_after_merge": pull.has_own_branch or settings.default_delete_branch_after_merge,
        }
        pauses = iter(MERGE_PAUSES)
        while True:
            try:
                await self._api.write("POST", f"{self._path}/pulls/{pull.number}/merge", data, object)
            except ForgeRefusal as refusal:
                is_testing = "try again later" in refusal.reason
                if not is_testing or (seconds := next(pauses, None)) is None:
                    raise
                await self._api.sleep(seconds)
                if await self.branch_tip(pull.base) != tip:  # the caller has not tested that tree
                    reason = f"{pull.base} has moved while Gitea prepared the merge"
                    raise GitUnavailable(SERVICE, reason, "Try again") from refusal
            else:
                return

    @override
    async def comments(self, pull: PullRequest, skipped: list[str]) -> Sequence[ForgeComment]:
        comments: list[ForgeComment] = []
        with skipping("reviews", skipped):
            comments += await self._review_comments(pull)
        with skipping("comments in the conversation", skipped):
            others = await self._api.read(f"{self._path}/issues/{pull.number}/comments", list[PostJson])
            comments += [comment.as_comment(CommentKind.CONVERSATION) for comment in others]
        return comments

    @override
    async def checks(self, pull: PullRequest, skipped: list[str]) -> Sequence[ForgeCheck]:
        return await self._checks_of(pull.commit, skipped)

    @override
    async def base_checks(self, base: str, commit: str) -> Sequence[ForgeCheck]:
        return with_pull_request_names(await self._checks_of(commit, []))

    @override
    async def required_checks(
        self, base: str, checks: Sequence[ForgeCheck], skipped: list[str]
    ) -> Sequence[str]:
        with skipping(f"the protection of {base}", skipped):
            branch = await self._branch(base)
            if branch.enable_status_check:
                return required_names(branch.status_check_contexts or (), checks)
        return []

    @override
    async def reviews(self, pull: PullRequest) -> Reviews:
        with skipping("reviews", []):
            reviews = await self._pages(
                f"{self._path}/pulls/{pull.number}/reviews?{_LIMIT}", list[_Review], list
            )
            required = (await self._branch(pull.base)).required_approvals
            return _sum_up(reviews, required, await self._find_dismissed(pull, reviews))
        return Reviews()

    @override
    async def repeat(self, checks: Sequence[ForgeCheck]) -> Sequence[ForgeCheck]:
        with skipping("runs of Actions", []):
            located = {await self._with_job(check): check for check in checks}
            return [located[check] for check in await repeat_failed(self._api, list(located))]
        return []

    @override
    async def output_of(self, check: ForgeCheck) -> CheckOutput:
        with skipping("runs of Actions", []):
            if log := (await self._with_job(check)).log:
                return await self._api.read_log(log, job_output)
            return NO_LOG
        return CheckOutput(
            why_missing="the token may not list the runs of Actions; Gitea 1.25 lets only owners do that"
        )

    @override
    async def reply(self, pull: PullRequest, to: ForgeComment | None, body: str) -> None:
        data: dict[str, object] = {"event": "COMMENT", "body": body}
        if to is not None and to.location is not None:
            line = int(to.thread.partition(":")[0])
            side = "new_position" if line > 0 else "old_position"
            # The API can't add to a thread, so the conversation shows the reply as a review of its own.
            body = f"{quoted_start(to.body, _QUOTE_CHARS)}\n\n{body}"
            comment = {"path": to.location.path, side: abs(line), "body": body}
            data = {"event": "COMMENT", "commit_id": to.location.commit, "comments": [comment]}
        await self._api.write("POST", f"{self._path}/pulls/{pull.number}/reviews", data, PostJson)

    async def _choose_method(self, pull: PullRequest, rules: MergeRules, wanted: str) -> str:
        if (first := rules.choose_methods(wanted, has_merges=False)[0]) in PLAIN_METHODS:
            return first
        tip = await self.branch_tip(pull.base)
        path = f"{self._path}/commits?stat=false&verification=false&files=false"
        own = await self._pages(f"{path}&sha={pull.commit}&not={tip}&{_LIMIT}", list[_Commit], list)
        missing = await self._api.read(f"{path}&sha={tip}&not={pull.commit}&limit=1", list[_Commit])
        has_merges = any(len(commit.parents) > 1 for commit in own)
        return rules.choose_methods(wanted, has_merges=has_merges, is_behind=bool(missing))[0]

    async def _checks_of(self, commit: str, skipped: list[str]) -> list[ForgeCheck]:
        path = f"{self._path}/commits/{commit}/status?{_LIMIT}"
        statuses = []
        with skipping("commit statuses", skipped):
            statuses = await self._pages(path, _Statuses, lambda page: page.statuses or [])
        # A check that reports between two pages is listed twice.
        latest = {status.context: status for status in sorted(statuses, key=lambda status: status.id)}
        return [status.convert(commit) for status in latest.values()]

    async def _with_job(self, check: ForgeCheck) -> ForgeCheck:
        """Add the paths of a check's job in Actions. Its URL only selects among the jobs of its commit."""
        if not (page := job_page(check.url)):
            return check
        actions = f"{self._path}/actions"
        path = f"{actions}/runs?head_sha={check.commit}&{_LIMIT}"
        for run in await self._pages(path, _Runs, lambda runs: runs.workflow_runs or []):
            path = f"{actions}/runs/{run.id}"
            for job in await self._pages(f"{path}/jobs?{_LIMIT}", _Runs, lambda runs: runs.jobs or []):
                if job_page(job.html_url) == page:
                    return replace(
                        check, log=f"{actions}/jobs/{job.id}/logs", rerun=f"{path}/rerun-failed-jobs"
                    )
        return check

    async def _find_dismissed(self, pull: PullRequest, reviews: Sequence[_Review]) -> list[_Review]:
        """Return the approvals that a push has dismissed, of those that are a person's last verdict."""
        verdicts = _last_of_each(reviews, "APPROVED", "REQUEST_CHANGES")
        dismissed = [review for review in verdicts if review.dismissed and review.state == "APPROVED"]
        by_push = {review.id for review in dismissed if review.stale}
        # Gitea processes a push late, and then also dismisses approvals of the new head. Those are not
        # stale, so only the timeline shows that no person has dismissed them.
        if len(by_push) < len(dismissed):
            with skipping("the timeline", []):
                by_push.update(list_dismissed_by_push(await self._timeline(pull.number)))
        return [review for review in dismissed if review.id in by_push]

    async def _timeline(self, number: int) -> list[EventJson]:
        page: Any = list[EventJson] | None  # an empty page is `null`
        path = f"{self._path}/issues/{number}/timeline?{_LIMIT}"
        return await self._pages(path, page, lambda events: events or [])

    async def _branch(self, name: str) -> _Branch:
        return await self._api.read(f"{self._path}/branches/{quote(name)}", _Branch)

    async def _is_protected(self, base: str) -> bool:
        with skipping("branch protection", []):
            return (await self._branch(base)).protected
        return False

    async def _review_comments(self, pull: PullRequest) -> list[ForgeComment]:
        """List the summaries and the comments on lines. A thread is a line, negative in the old file."""
        path = f"{self._path}/pulls/{pull.number}/reviews"
        on_lines = []
        resolved = set()
        reviews = await self._pages(f"{path}?{_LIMIT}", list[_Review], list)
        approved = approved_ids(reviews)
        for review in reviews:
            if review.comments_count and review.state != "PENDING":
                listed = await self._api.read(f"{path}/{review.id}/comments", list[_LineComment])
                # The API lists them in any order, and the page by file and line.
                listed.sort(key=lambda one: (one.path, one.position or -one.original_position, one.id))
                for comment in listed:
                    # The comment's own commit is the one that wrote the line, where it may have had
                    # another number.
                    location = CodeLocation(
                        review.commit_id or comment.commit_id, comment.path, comment.position
                    )
                    thread = f"{comment.position or -comment.original_position}:{comment.path}"
                    plain = comment.as_comment(CommentKind.LINE, has_approval=review.id in approved)
                    on_lines.append(replace(plain, location=location, hunk=comment.diff_hunk, thread=thread))
                    if comment.resolver is not None:
                        resolved.add(thread)
        return summaries_of(reviews) + [
            replace(comment, is_settled=comment.thread in resolved) for comment in on_lines
        ]

    async def _pages[T](self, path: str, kind: type[T], items_of: Callable[[T], Sequence[Any]]) -> list[Any]:
        """Read pages until one has nothing new. Not all lists have a `Link`, and servers limit the size."""
        by_id: dict[int, Any] = {}
        for number in count(1):
            page = items_of(await self._api.read(f"{path}&page={number}", kind))
            if all(item.id in by_id for item in page):
                break
            by_id |= {item.id: item for item in page}
            self._api.check_length(path, len(by_id))
        return list(by_id.values())


def _sum_up(reviews: Sequence[_Review], required: int, dismissed: Sequence[_Review]) -> Reviews:
    verdicts = _latest(reviews, "APPROVED", "REQUEST_CHANGES")
    # For Gitea's own rules, a new request for a review replaces the verdict.
    latest = _latest(reviews, "APPROVED", "REQUEST_CHANGES", "REQUEST_REVIEW")
    states = [review.state for review in latest if review.official]
    return Reviews(
        state=judge_reviews(
            approvals=states.count("APPROVED"),
            required=required,
            is_requested=any(review.state == "REQUEST_REVIEW" for review in latest),
            is_rejected="REQUEST_CHANGES" in states,
        ),
        has_approval=any(review.state == "APPROVED" for review in latest),
        objectors=tuple(review.author for review in latest if review.state == "REQUEST_CHANGES"),
        approvals=_as_acceptances(verdicts),
        rejecters=tuple(review.author for review in verdicts if review.state == "REQUEST_CHANGES"),
        lacks_approvals=states.count("APPROVED") < required,
        dismissed=_as_acceptances(dismissed),
    )


def _as_acceptances(reviews: Sequence[_Review]) -> tuple[PullAcceptance, ...]:
    return tuple(
        PullAcceptance(key=str(review.id), by=review.author, head=review.commit_id)
        for review in reviews
        if review.state == "APPROVED" and not review.is_by_bot
    )


def _latest(reviews: Sequence[_Review], *states: str) -> list[_Review]:
    """Return each person's last review with one of the states, unless that was dismissed."""
    return [review for review in _last_of_each(reviews, *states) if not review.dismissed]


def _last_of_each(reviews: Sequence[_Review], *states: str) -> list[_Review]:
    in_order = sorted(reviews, key=lambda review: review.id)
    by_author = {review.author: review for review in in_order if review.state in states}
    return list(by_author.values())
