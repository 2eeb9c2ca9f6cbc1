"""Implements the `Forge` interface for GitLab's API.

A pull request is a merge request there, and a draft is one whose title begins with `Draft:`.
"""

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from http import HTTPStatus
from typing import override
from urllib.parse import quote, urlencode

import msgspec

from codeconvoy.schemas.errors import BadInput, GitUnavailable
from codeconvoy.schemas.parts.pull_records import CiOutcome, CommitStatus, PullRequestState
from codeconvoy.schemas.parts.queue_records import ForgeQueue, PullAcceptance, RefusalKind
from codeconvoy.schemas.pull_request.refusals import MergeRefusal
from codeconvoy.workers.forge.api import SERVICE, ForgeApi, ForgeRefusal, ignoring_absence, skipping
from codeconvoy.workers.forge.github_and_gitea import has_bot_name
from codeconvoy.workers.forge.gitlab_issues import GitLabIssues
from codeconvoy.workers.forge.gitlab_pipelines import (
    PIPELINE,
    PipelineJson,
    PipelineReader,
    post_status,
    script_output,
)
from codeconvoy.workers.forge.gitlab_replies import (
    GitLabDiscussion,
    GitLabNote,
    GitLabPosition,
    GitLabPost,
    GitLabProject,
    GitLabUser,
)
from codeconvoy.workers.forge.hosts import GITLAB
from codeconvoy.workers.forge.merge_rules import PLAIN_METHODS, MergeRules, name_threads
from codeconvoy.workers.forge.protocol import (
    MERGE_PAUSES,
    NO_LOG,
    CheckOutput,
    CommentKind,
    ForgeCheck,
    ForgeComment,
    PullRequest,
    RepositoryName,
    Reviews,
)
from codeconvoy.workers.forge.repeats import repeat_failed
from codeconvoy.workers.forge.reviews import judge_reviews

_DEVELOPER = 30
"""The lowest access level that may push."""
_MAINTAINER = 40
_DRAFT = "Draft: "
_DRAFT_PREFIX = re.compile(r"\A(?:(?:\[draft\]|\(draft\)|draft:)\s*)+", re.IGNORECASE)
_ENDED = {"merged": PullRequestState.MERGED, "closed": PullRequestState.CLOSED}
_UNDECIDED = ("unchecked", "checking", "preparing", "approvals_syncing")
_REFUSALS = {
    **dict.fromkeys(_UNDECIDED, RefusalKind.UNDECIDED),
    "conflict": RefusalKind.OUTDATED,
    "need_rebase": RefusalKind.OUTDATED,
    "not_approved": RefusalKind.APPROVAL,
}
_APPROVED = "approved this merge request"
_UNAPPROVED = "unapproved this merge request"
_RESET = re.compile(r"reset approvals from (.+) by pushing to the branch")
_REJECTED = "requested changes"
_REMOVAL = re.compile(r"removed this merge request from the merge train(?: because (.*))?")
_HUNK_LINES = 4
_UNKNOWN_BRANCH = re.compile(r"source_branch\W+does not exist")
_BRANCH_WAITS = (1, 2, 4, 8, 15, 30, 30, 30)
"""Seconds between tries. GitLab learns of a push in the background, and refuses its branch until then."""


class _Member(msgspec.Struct):
    access_level: int
    state: str = "active"
    membership_state: str = "active"

    @property
    def can_write(self) -> bool:
        return self.access_level >= _DEVELOPER and self.state == self.membership_state == "active"


class _Branch(msgspec.Struct):
    can_push: bool = True
    developers_can_merge: bool = False


class _Protection(msgspec.Struct):
    merge_access_levels: list[dict[str, object]] = []


class _Token(msgspec.Struct):
    scopes: list[str]
    granular: bool = False


class _Viewer(msgspec.Struct, frozen=True):
    can_merge: bool = True


class _MergeRequest(GitLabPost):
    draft: bool = False
    sha: str | None = None
    source_project_id: int | None = None
    head_pipeline: PipelineJson | msgspec.UnsetType | None = msgspec.UNSET
    """Left out if the token may not read pipelines."""
    has_conflicts: bool = False
    detailed_merge_status: str | None = None
    """`need_rebase` if the target branch requires its newest commits."""
    target_branch: str = ""
    source_branch: str = ""
    target_project_id: int | None = None
    reviewers: list[GitLabUser] | None = None
    squash_on_merge: bool = False
    user: _Viewer = _Viewer()

    @property
    def reviewer_ids(self) -> list[int]:
        return [user.id for user in self.reviewers or ()]

    def convert(self) -> PullRequest:
        return PullRequest(
            number=self.iid,
            url=self.web_url,
            state=_ENDED.get(self.state, PullRequestState.OPEN),  # `locked` while it is being merged
            title=self.title,
            body=self.description or "",
            is_draft=self.draft,
            author=self.login,
            commit=self.sha or "",
            needs_update=self.has_conflicts or self.detailed_merge_status == "need_rebase",
            must_be_current=self.detailed_merge_status == "need_rebase",
            # GitLab updates the time at most once a minute for notes.
            version=f"{self.updated_at} {self.user_notes_count} {self.detailed_merge_status}",
            base=self.target_branch,
            branch=self.source_branch if self.source_project_id == self.target_project_id else "",
            labels=self.labels,
            has_conflict=self.has_conflicts,
        )


class _Commit(msgspec.Struct):
    id: str
    parent_ids: list[str] = []


class _Approver(msgspec.Struct):
    user: GitLabUser = GitLabUser()


class _Approvals(msgspec.Struct):
    approved_by: list[_Approver] = []
    approvals_left: int = 0
    """Missing in the edition that can't require approvals."""


class _Reviewer(msgspec.Struct):
    state: str
    user: GitLabUser = GitLabUser()


class _File(msgspec.Struct):
    content: bytes


class GitLabForge(GitLabIssues):
    look_seconds = 20.0
    """The limit announced for gitlab.com's free plan is 100 requests a minute, including the browser's."""
    hosted_requests_per_minute = 70
    """The polls' share of that limit. The rest is for statuses, replies and tickets."""

    def __init__(self, api: ForgeApi, repository: RepositoryName) -> None:
        super().__init__(api, repository, _path_of(repository))
        self.url = f"{api.host.url}/{repository}"
        if api.host.url == GITLAB:
            self.requests_per_minute = self.hosted_requests_per_minute
        self._positions: dict[str, GitLabPosition] = {}
        """The place of each discussion on the diff, by its id."""
        self._last_read: GitLabProject | None = None
        """The project, which `required_checks` hands to the next `merge_queue`."""

    @override
    async def check_access(self, base: str) -> None:
        own = await self._api.read(self._path, GitLabProject)
        source = self._api.host.token_source
        if own.archived or not own.can_create_merge_request_in:
            reason = f"{self.repository} is archived, or takes no merge requests from the user of {source}"
            raise BadInput("pull_request.remote", reason, "Name another remote, or ask for access")
        try:
            token = await self._api.read("/personal_access_tokens/self", _Token)
        except ForgeRefusal:  # it only describes access tokens, not those of OAuth
            return
        if "api" not in token.scopes and not token.granular:
            reason = f"the token has the scopes {', '.join(token.scopes)}, which can't write merge requests"
            raise BadInput(source, reason, "Use a token with the scope `api`")

    @override
    async def check_head(self, head: RepositoryName) -> None:
        if head != self.repository:
            own, other = [
                await self._api.read(_path_of(name), GitLabProject) for name in (self.repository, head)
            ]
            if other.id != own.id and not (other.forked_from_project or own.forked_from_project):
                reason = f"{head} is not a fork of {self.repository}"
                raise BadInput("pull_request.fork", reason, "Fork it on the forge, and add that as a remote")
        # git may push with the key of another user. An administrator has access without being a member.
        member = await self._read_own_membership(head)
        if member is not None and not member.can_write:
            reason = f"the user of {self._api.host.token_source} may not push to {head}"
            remedy = "Ask for the role Developer, or push to a fork: --pr-fork REMOTE"
            raise BadInput("pull_request", reason, remedy)

    @override
    async def own_login(self) -> str:
        return (await self._api.read("/user", GitLabUser)).username

    @override
    async def can_write(self, login: str) -> bool | None:
        if not login:
            return False
        try:
            if user := await self._find_user(login):
                # `all` includes the members of parent groups and of invited ones.
                return (await self._api.read(f"{self._path}/members/all/{user.id}", _Member)).can_write
        except ForgeRefusal as refusal:
            if not refusal.lacks_right:
                raise
            if refusal.status == HTTPStatus.FORBIDDEN:
                return None
        return False

    @override
    async def branch_tip(self, name: str) -> str:
        # `/branches` depends on a cache of names, which GitLab renews in the background.
        ref = _quoted(f"refs/heads/{name}")
        with ignoring_absence():
            return (await self._api.read(f"{self._path}/repository/commits/{ref}?stats=false", _Commit)).id
        return ""

    @override
    async def pull_request(self, number: int) -> PullRequest:
        return (await self._api.read(self._path_to(number), _MergeRequest)).convert()

    @override
    async def pull_requests_of(self, head: RepositoryName, branch: str) -> Sequence[PullRequest]:
        source = await self._api.read(_path_of(head), GitLabProject)
        query = urlencode({"source_branch": branch, "state": "all"})
        requests = await self._api.read_pages(f"{self._path}/merge_requests?{query}", _MergeRequest)
        return [request.convert() for request in requests if request.source_project_id == source.id]

    @override
    async def recent_pull_requests(self) -> Sequence[PullRequest]:
        requests = await self._api.read(f"{self._path}/merge_requests?state=all", list[_MergeRequest])
        return [request.convert() for request in requests]

    @override
    async def pull_versions(self) -> Mapping[int, str]:
        path = f"{self._path}/merge_requests?state=all&order_by=updated_at"
        return {
            request.iid: request.updated_at for request in await self._api.read(path, list[_MergeRequest])
        }

    @override
    async def create(
        self, head: RepositoryName, branch: str, base: str, title: str, body: str, *, is_draft: bool
    ) -> PullRequest:
        prefix = _DRAFT if is_draft else ""
        project = await self._api.read(self._path, GitLabProject)
        data = {
            "title": prefix + _without_draft(title),
            "description": body,
            "source_branch": branch,
            "target_branch": base,
            # Without it, a fork's merge request may go to the project that it was forked from.
            "target_project_id": project.id,
            # Unlike the form, the API ignores the project's default.
            "remove_source_branch": bool(project.remove_source_branch_after_merge),
        }
        path = f"{_path_of(head)}/merge_requests"
        waits = iter(_BRANCH_WAITS)
        while True:
            try:
                return (await self._api.write("POST", path, data, _MergeRequest)).convert()
            except ForgeRefusal as refusal:
                if not _UNKNOWN_BRANCH.search(refusal.reason):
                    raise
                if (seconds := next(waits, None)) is None:
                    reason = f"{head} does not show the branch {branch} {sum(_BRANCH_WAITS)} s after its push"
                    raise GitUnavailable(SERVICE, reason, "Wait until GitLab shows it") from refusal
            await self._api.sleep(seconds)

    @override
    async def set_body(self, pull: PullRequest, body: str) -> None:
        await self._edit(pull, description=body)

    @override
    async def set_draft(self, pull: PullRequest, *, is_draft: bool) -> None:
        prefix = _DRAFT if is_draft else ""
        await self.set_title(pull, prefix + _without_draft(pull.title))

    @override
    async def set_title(self, pull: PullRequest, title: str) -> None:
        await self._edit(pull, title=title)

    @override
    async def add_label(self, pull: PullRequest, name: str) -> bool:
        return name in (await self._edit(pull, add_labels=name)).labels

    @override
    async def remove_label(self, pull: PullRequest, name: str) -> None:
        await self._edit(pull, remove_labels=name)

    @override
    async def add_reviewer(self, pull: PullRequest, name: str) -> bool:
        if (user := await self._find_user(name)) is None:
            reason = "GitLab has no such user, and takes no group as a reviewer"
            raise BadInput("pull_request.reviewers", reason, "Name a user")
        # The list replaces the old one. An edition that allows only one reviewer keeps the first.
        wanted = list(dict.fromkeys((*(await self._read(pull)).reviewer_ids, user.id)))
        return user.id in (await self._edit(pull, reviewer_ids=wanted)).reviewer_ids

    @override
    async def remove_reviewer(self, pull: PullRequest, name: str) -> None:
        reviewers = (await self._read(pull)).reviewers or ()
        await self._edit(
            pull, reviewer_ids=[user.id for user in reviewers if user.username.lower() != name.lower()]
        )

    @override
    async def merge_queue(self, pull: PullRequest) -> ForgeQueue | None:
        with skipping("merge trains", []):
            if (project := self._last_read) is None:
                project = await self._api.read(self._path, GitLabProject)
            self._last_read = None
            if project.has_merge_trains:
                if await self._is_on_train(pull):
                    return ForgeQueue(has_pull=True)
                return ForgeQueue(removal=_last_removal(await self._discussions(pull)))
        return None

    @override
    async def merge_rules(self, base: str) -> MergeRules:
        push_rule = None
        with skipping("the push rule", []):  # the free edition has none
            push_rule = await self._api.read(f"{self._path}/push_rule", object)
        requires_signatures = isinstance(push_rule, dict) and bool(push_rule.get("reject_unsigned_commits"))
        methods = (await self._api.read(self._path, GitLabProject)).list_methods()
        return MergeRules(base, methods, await self._may_merge_into(base), requires_signatures)

    @override
    async def check_merge(self, pull: PullRequest, method: str = "") -> None:
        request = await self._read(pull)
        await self._choose_method(await self._api.read(self._path, GitLabProject), request, method)
        status = request.detailed_merge_status
        for seconds in MERGE_PAUSES:
            if status in _UNDECIDED:
                await self._api.sleep(seconds)
                status = (await self._read(pull)).detailed_merge_status
        if status == "discussions_not_resolved":
            firsts = (note for one in await self._discussions(pull) for note in one.notes[:1])
            threads = [note.title for note in firsts if note.resolved is False]
            raise MergeRefusal(RefusalKind.THREADS, name_threads(threads))
        if status != "mergeable":
            kind = _REFUSALS.get(status or "", RefusalKind.UNKNOWN)
            raise MergeRefusal(kind, f"GitLab reports its merge as {status or 'unknown'}")

    @override
    async def merge(self, pull: PullRequest, method: str = "") -> None:
        project = await self._api.read(self._path, GitLabProject)
        request = await self._read(pull)
        squashes = await self._choose_method(project, request, method) == "squash"
        data = {"sha": pull.commit, "squash": squashes}
        if not project.has_merge_trains:  # this request would skip a train
            if pull.has_own_branch:
                data["should_remove_source_branch"] = True
            await self._api.write("PUT", f"{self._path_to(pull.number)}/merge", data, object)
        elif request.sha != pull.commit:  # a train may compare them only after its pipeline
            raise MergeRefusal(RefusalKind.UNDECIDED, "its branch has changed", is_reply=True)
        elif not await self._is_on_train(pull):
            await self._api.write("POST", self._train_path(pull), data, object)

    @override
    async def close(self, pull: PullRequest) -> None:
        await self._edit(pull, state_event="close")

    @override
    async def comments(self, pull: PullRequest, skipped: list[str]) -> Sequence[ForgeComment]:
        discussions = []
        comments = []
        with skipping("discussions", skipped):
            discussions = await self._discussions(pull)
        bots = await self._bots_among(discussions)
        approvals = _last_events(discussions, _APPROVED, undone_by=_UNAPPROVED)
        for discussion in discussions:
            notes = [note for note in discussion.notes if not note.system]
            if position := next((note.position for note in notes if note.position), None):
                self._positions[discussion.id] = position
            for note in notes:
                login = note.author.username if note.author else ""
                kind = CommentKind.LINE if position else CommentKind.CONVERSATION
                location = position.convert() if position else None
                comment = ForgeComment(
                    kind,
                    note.id,
                    login,
                    note.body or "",
                    f"{pull.url}#note_{note.id}",
                    location=location,
                    thread=discussion.id,
                    is_settled=bool(note.resolved),
                    is_bot=login in bots or has_bot_name(login),
                    has_approval=note.id < approvals.get(login, 0),
                )
                comments.append(comment)
        return comments

    @override
    async def hunk_of(self, comment: ForgeComment) -> str:
        # A note has no part of the diff, so the lines are taken from the file as its author saw it.
        if (at := self._positions.get(comment.thread)) is None:
            return ""
        sign = " "
        commit = at.head_sha
        path = at.new_path
        line = at.new_line
        if not line:
            sign = "-"
            commit = at.base_sha
            path = at.old_path
            line = at.old_line
        if not (commit and path and line):
            return ""
        try:
            file = await self._api.read(f"{self._path}/repository/files/{_quoted(path)}?ref={commit}", _File)
        except ForgeRefusal:  # the comment still names its file
            return ""
        *before, last = file.content.decode(errors="replace").split("\n")[:line][-_HUNK_LINES:]
        return "\n".join((*(f" {line}" for line in before), sign + last))

    @override
    async def checks(self, pull: PullRequest, skipped: list[str]) -> Sequence[ForgeCheck]:
        pipeline = await self._head_pipeline(pull)
        if pipeline is msgspec.UNSET:
            skipped.append("pipelines, which are turned off or hidden from the token")
        if not isinstance(pipeline, PipelineJson):
            return []
        return await PipelineReader(self._api, pull.commit, skipped).read(pipeline)

    @override
    async def base_checks(self, base: str, commit: str) -> Sequence[ForgeCheck]:
        with skipping("pipelines", []):
            path = f"{self._path}/pipelines?{urlencode({'ref': base, 'sha': commit})}"
            if pipelines := await self._api.read(path, list[PipelineJson]):
                # A scheduled pipeline often has other jobs than that of the push.
                pipeline = max(pipelines, key=lambda pipeline: (pipeline.source == "push", pipeline.id))
                return await PipelineReader(self._api, commit, []).read(pipeline)
        return []

    @override
    async def set_status(self, pull: PullRequest, status: CommitStatus) -> None:
        pipeline = await self._head_pipeline(pull)
        reader = PipelineReader(self._api, status.commit, [])
        if isinstance(pipeline, PipelineJson) and await reader.is_current(pipeline):
            path = f"/projects/{pipeline.project_id}/statuses/{pipeline.sha}"
            await post_status(self._api, path, status, pipeline_id=pipeline.id, ref=pipeline.ref)
        elif not (await self._api.read(self._path, GitLabProject)).only_allow_merge_if_pipeline_succeeds:
            # The status gets a pipeline of its own, which would satisfy that rule before CI has run.
            await post_status(self._api, f"{self._path}/statuses/{status.commit}", status)

    @override
    async def required_checks(
        self, base: str, checks: Sequence[ForgeCheck], skipped: list[str]
    ) -> Sequence[str]:
        with skipping("the settings of the project", skipped):
            self._last_read = await self._api.read(self._path, GitLabProject)
            if self._last_read.only_allow_merge_if_pipeline_succeeds:
                checks = [check for check in checks if not check.may_fail]
                # A pipeline succeeds without its skipped jobs, such as those that only run after a failure.
                names = {check.name for check in checks if check.outcome is not CiOutcome.SKIPPED}
                if not any(check.outcome is CiOutcome.FAILED for check in checks):
                    names.add(PIPELINE)
                return sorted(names)
        return []

    @override
    async def reviews(self, pull: PullRequest) -> Reviews:
        with skipping("reviews", []):
            approvals = await self._api.read(f"{self._path_to(pull.number)}/approvals", _Approvals)
            reviewers = await self._api.read_pages(f"{self._path_to(pull.number)}/reviewers", _Reviewer)
            objectors = tuple(one.user.username for one in reviewers if one.state == "requested_changes")
            state = judge_reviews(
                approvals=len(approvals.approved_by),
                required=len(approvals.approved_by) + approvals.approvals_left,
                is_requested=bool(reviewers),
                is_rejected=bool(objectors),
            )
            # Only the notes identify an approval, and keep a rejection whose author was asked again.
            discussions = await self._discussions(pull)
            approved = _last_events(discussions, _APPROVED, undone_by=_UNAPPROVED)
            rejected = {*objectors, *_last_events(discussions, _REJECTED, undone_by=_APPROVED)}
            acceptances = [
                PullAcceptance(key=str(approved[user.username]), by=user.username)
                for user in (approver.user for approver in approvals.approved_by)
                if user.username in approved.keys() - rejected and not await self._is_bot(user)
            ]
            dismissed = [
                PullAcceptance(key=str(note.id), by=note.author.username)
                for note in _find_reset_approvals(discussions)
                if note.author and not await self._is_bot(note.author)
            ]
            return Reviews(
                state=state,
                has_approval=bool(approvals.approved_by),
                objectors=objectors,
                approvals=tuple(acceptances),
                rejecters=tuple(one.user.username for one in reviewers if one.user.username in rejected),
                lacks_approvals=approvals.approvals_left > 0,
                dismissed=tuple(dismissed),
            )
        return Reviews()

    @override
    async def request_review_again(self, pull: PullRequest, login: str) -> None:
        # The REST API has only this quick action for it. A note without other text is not shown.
        data = {"body": f"/request_review @{login}"}
        path = f"{self._path_to(pull.number)}/notes"
        # It withdraws a reviewer's approval, so that they can approve again. Others only become reviewers.
        if login not in {user.username for user in (await self._read(pull)).reviewers or ()}:
            await self._api.write("POST", path, data, object)
        await self._api.write("POST", path, data, object)

    @override
    async def repeat(self, checks: Sequence[ForgeCheck]) -> Sequence[ForgeCheck]:
        return await repeat_failed(self._api, checks)

    @override
    async def output_of(self, check: ForgeCheck) -> CheckOutput:
        if check.log:
            return await self._api.read_log(check.log, script_output)
        return NO_LOG

    @override
    async def reply(self, pull: PullRequest, to: ForgeComment | None, body: str) -> None:
        thread = f"/discussions/{_quoted(to.thread)}" if to else ""
        await self._api.write(
            "POST", f"{self._path_to(pull.number)}{thread}/notes", {"body": body}, GitLabNote
        )

    async def _read_own_membership(self, project: RepositoryName) -> _Member | None:
        user = await self._api.read("/user", GitLabUser)
        with suppress(ForgeRefusal):
            return await self._api.read(f"{_path_of(project)}/members/all/{user.id}", _Member)
        return None

    async def _may_merge_into(self, base: str) -> bool:
        """Return False if the user's role rules that out. Only a merge request shows the exact right."""
        branch = _Branch()
        with skipping("the protection of branches", []):
            branch = await self._api.read(f"{self._path}/repository/branches/{_quoted(base)}", _Branch)
            protections = await self._api.read_pages(f"{self._path}/protected_branches", _Protection)
            grants = (grant for one in protections for grant in one.merge_access_levels)
            if any(grant.get("user_id") or grant.get("group_id") for grant in grants):
                return True
        member = await self._read_own_membership(self.repository)
        needed = _DEVELOPER if branch.developers_can_merge else _MAINTAINER
        return branch.can_push or member is None or member.access_level >= needed

    async def _choose_method(self, project: GitLabProject, request: _MergeRequest, wanted: str) -> str:
        methods = project.list_methods(prefers_squash=request.squash_on_merge)
        rules = MergeRules(request.target_branch, methods, request.user.can_merge)
        if (first := rules.choose_methods(wanted, has_merges=False)[0]) in PLAIN_METHODS:
            return first
        query = urlencode({"ref_name": f"{request.target_branch}..{request.sha}"})
        commits = await self._api.read_pages(f"{self._path}/repository/commits?{query}", _Commit)
        return rules.choose_methods(wanted, has_merges=any(len(one.parent_ids) > 1 for one in commits))[0]

    async def _head_pipeline(self, pull: PullRequest) -> PipelineJson | msgspec.UnsetType | None:
        pipeline = (await self._read(pull)).head_pipeline
        if not (isinstance(pipeline, PipelineJson) and pipeline.is_of_train):
            return pipeline
        # That of a train also tests other people's changes, and a status in it would hold up the train.
        listed = await self._api.read_pages(f"{self._path_to(pull.number)}/pipelines", PipelineJson)
        return max((one for one in listed if not one.is_of_train), key=lambda one: one.id, default=None)

    async def _is_on_train(self, pull: PullRequest) -> bool:
        with ignoring_absence():
            await self._api.read(self._train_path(pull), object)
            return True
        return False

    def _train_path(self, pull: PullRequest) -> str:
        return f"{self._path}/merge_trains/merge_requests/{pull.number}"

    async def _discussions(self, pull: PullRequest) -> list[GitLabDiscussion]:
        return await self._api.read_pages(f"{self._path_to(pull.number)}/discussions", GitLabDiscussion)

    async def _find_user(self, login: str) -> GitLabUser | None:
        users = await self._api.read(f"/users?{urlencode({'username': login})}", list[GitLabUser])
        return next((user for user in users if user.username.lower() == login.lower()), None)

    async def _read(self, pull: PullRequest) -> _MergeRequest:
        return await self._api.read(self._path_to(pull.number), _MergeRequest)

    async def _edit(self, pull: PullRequest, **fields: object) -> _MergeRequest:
        return await self._api.write("PUT", self._path_to(pull.number), fields, _MergeRequest)

    def _path_to(self, number: int) -> str:
        return f"{self._path}/merge_requests/{number}"


def _last_events(discussions: Sequence[GitLabDiscussion], text: str, *, undone_by: str) -> dict[str, int]:
    """Return the id of each user's last system note with a text. It follows the notes of their review."""
    events = {}
    for note in _system_notes(discussions):
        login = note.author.username if note.author else ""
        if note.body == text:
            events[login] = note.id
        elif note.body == undone_by:
            events.pop(login, None)
    return events


def _find_reset_approvals(discussions: Sequence[GitLabDiscussion]) -> list[GitLabNote]:
    """Return the notes of the approvals that a push has reset, of those that are a user's last verdict."""
    verdicts = dict[str, GitLabNote]()
    reset = set[int]()
    for note in _system_notes(discussions):
        if note.author and note.body in (_APPROVED, _UNAPPROVED, _REJECTED):
            verdicts[note.author.username] = note
        elif match := _RESET.match(note.body or ""):
            logins = re.findall(r"@([\w.-]+)", match[1])
            reset.update(verdicts[login].id for login in logins if login in verdicts)
    return [note for note in verdicts.values() if note.id in reset and note.body == _APPROVED]


def _last_removal(discussions: Sequence[GitLabDiscussion]) -> str:
    """Return the reason for the last removal from a merge train. One by a person has none."""
    reason = ""
    for note in _system_notes(discussions):
        if removal := _REMOVAL.match(note.body or ""):
            reason = removal[1] or ""
    return reason.partition(" [Learn more]")[0].removesuffix(".")


def _system_notes(discussions: Sequence[GitLabDiscussion]) -> list[GitLabNote]:
    return [note for discussion in discussions for note in discussion.notes if note.system]


def _without_draft(title: str) -> str:
    return _DRAFT_PREFIX.sub("", title) or "Changes"


def _path_of(project: RepositoryName) -> str:
    return f"/projects/{_quoted(str(project))}"


def _quoted(segment: str) -> str:
    return quote(segment, safe="")
