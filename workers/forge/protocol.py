"""The interface of a forge. No call uses a token's right to bypass the forge's rules."""

import math
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import NamedTuple, Protocol

from codeconvoy.schemas.parts.pull_records import CiOutcome, CommitStatus, PullRequestState, ReviewState
from codeconvoy.schemas.parts.queue_records import ForgeQueue, PullAcceptance
from codeconvoy.schemas.pull_request.polling import MIN_SECONDS
from codeconvoy.workers.forge.merge_rules import MergeRules

MERGE_PAUSES = (0.5, 1.0, 2.0, 4.0, 8.0, 16.0)
"""The seconds between looks while a forge tests a merge, as it does after each commit of the base."""
DRAFT_PREFIX = re.compile(r"\A(?:(?:WIP:|\[WIP\]|draft:|\[draft\]|\(draft\))\s*)+", re.IGNORECASE)


class RepositoryName(NamedTuple):
    owner: str
    """A user or an organisation; on GitLab, also a path of nested groups."""
    name: str

    def __str__(self) -> str:
        return f"{self.owner}/{self.name}"


@dataclass(frozen=True, slots=True)
class PullRequest:
    """A pull request, as its forge has it now."""

    number: int
    url: str
    state: PullRequestState
    title: str
    body: str
    is_draft: bool
    author: str
    commit: str
    """The tip of its branch."""
    node_id: str = ""
    """The id in GitHub's GraphQL API."""
    needs_update: bool = False
    """The forge suggests that it needs the new commits of its base. git has to confirm that."""
    must_be_current: bool = False
    """The forge requires those commits even if they don't conflict."""
    version: str = ""
    """Changes with each comment and review, and with the base's tip if the forge tells that."""
    base: str = ""
    """The name of the branch that it goes into."""
    is_blocked: bool | None = False
    """The forge reports that some rule forbids the merge; None while it computes that."""
    branch: str = ""
    """The name of its own branch; empty if that is in a fork."""

    @property
    def has_own_branch(self) -> bool:
        """Whether the branch's name begins with `convoy/`. Such a branch is deleted after a merge.

        A branch that the user has named may be meant to stay.
        """
        return self.branch.startswith("convoy/")

    labels: tuple[str, ...] = ()
    has_conflict: bool | None = False
    """The forge reports a conflict; None while it computes that. It uses no merge driver, such as `union`."""

    @property
    def plain_title(self) -> str:
        """The title without the prefix that marks a draft on GitLab and Gitea."""
        return DRAFT_PREFIX.sub("", self.title) if self.is_draft else self.title


@dataclass(frozen=True, slots=True)
class ForgeIssue:
    """An issue, without its comments."""

    number: int
    url: str
    title: str
    body: str
    author: str
    is_open: bool
    is_pull_request: bool
    labels: tuple[str, ...] = ()
    version: str = ""
    """Changes with its text, state, labels and comments, to the second. A list of issues gives the same."""
    is_by_bot: bool = False
    parent: str = ""
    """The issue or the epic that the forge shows above it: `#12` in the same repository, else its name."""
    sub_issues: int = 0


class IssueEditor(NamedTuple):
    """A user who has changed the text of an issue."""

    login: str
    is_bot: bool = False


class LabelEvent(NamedTuple):
    """The addition of a label to an issue."""

    id: int
    """A later event has a higher one."""
    actor: str
    is_bot: bool = False


class CommentKind(StrEnum):
    """The place of a comment on a pull request."""

    LINE = "line"
    """A comment on a line or a file of the diff."""
    REVIEW = "review"
    """The summary of a review."""
    CONVERSATION = "conversation"


@dataclass(frozen=True, slots=True)
class CodeLocation:
    """A line of a file, as a commit has it."""

    commit: str
    path: str
    line: int = 0
    """The line's number; 0 for the whole file, or for a line that was removed."""
    first_line: int = 0
    """The start of a range that ends with `line`; 0 for a single line."""

    def __str__(self) -> str:
        if 0 < self.first_line < self.line:
            return f"{self.path}:{self.first_line}-{self.line}"
        return f"{self.path}:{self.line}" if self.line else self.path


@dataclass(frozen=True, slots=True)
class ForgeComment:
    """A submitted comment on a pull request."""

    kind: CommentKind
    id: int
    author: str
    body: str
    url: str
    location: CodeLocation | None = None
    """The line as its author saw it, which stays valid if the comment is outdated."""
    hunk: str = ""
    """The part of the diff that ends with that line."""
    thread: str = ""
    """The same for all comments of a thread, and the target of a reply; empty: it is in no thread."""
    is_settled: bool = False
    """The comment's thread is resolved, or its review asks for nothing any more."""
    is_bot: bool = False
    has_approval: bool = False
    """The comment's author has approved the pull request with it, or after it."""


class Reviews(NamedTuple):
    state: ReviewState = ReviewState.AWAITED
    has_approval: bool = False
    """Somebody has approved it, even if the merge needs more."""
    objectors: tuple[str, ...] = ()
    """The reviewers who have requested changes, and have not been asked for another review."""
    approvals: tuple[PullAcceptance, ...] = ()
    """The approval of each person, unless it was dismissed or withdrawn. Write access is not checked."""
    rejecters: tuple[str, ...] = ()
    """The reviewers whose request for changes is open, even if they were asked for another review."""
    lacks_approvals: bool = True
    """The forge requires further approvals, or the reviews can't be read."""
    dismissed: tuple[PullAcceptance, ...] = ()
    """The approvals that the forge has dismissed for a push, unless their author has a later verdict."""


@dataclass(frozen=True, slots=True)
class ForgeCheck:
    """The latest run of a CI check on one commit."""

    name: str
    commit: str
    url: str
    summary: str
    run: int = 0
    """The id of GitHub's check run, which has annotations."""
    log: str = ""
    """The path of its log in the API."""
    outcome: CiOutcome = CiOutcome.FAILED
    attempt: str = ""
    """Differs from one run of the check to the next."""
    rerun: str = ""
    """The path in the API that runs it again. The jobs of one workflow run share it."""
    workflow: str = ""
    """The same for the jobs of one run of a workflow or pipeline; empty for a check that is in none."""
    may_fail: bool = False
    """Its run succeeds even if it fails, or is a review bot's."""
    obstacle: str = ""
    """The reason why the forge has refused to start it, such as a spending limit."""
    workflow_file: str = ""
    """The path of its workflow on GitHub, by which a ruleset can require it."""


@dataclass(frozen=True, slots=True)
class CheckOutput:
    """What a forge has of the output of a check. It is not redacted."""

    excerpt: str = ""
    """Its annotations, and the part of its log that most likely has the failure."""
    log: str = ""
    why_missing: str = ""
    """The reason why the log can't be read."""


NO_LOG = CheckOutput(why_missing="the forge has none")


class Forge(Protocol):
    """The API client for one repository on GitHub, GitLab or Gitea: its pull requests, issues and CI.

    Each call may raise `BadInput` if it is refused, or `Unavailable`.
    """

    url: str
    """The repository's page."""
    look_seconds: float = MIN_SECONDS
    """The least time between two looks at its pull requests, as its rate limit demands."""
    requests_per_minute: float = math.inf
    """The most that the polls may read in any minute, however much has happened."""
    runs_ci_despite_conflict: bool = True

    async def check_access(self, base: str) -> None:
        """Check that the token may write pull requests into a branch."""
        ...

    async def check_head(self, head: RepositoryName) -> None: ...

    async def own_login(self) -> str:
        """Return the login of the token's user; empty for the token of an app."""
        ...

    async def can_write(self, login: str) -> bool | None:
        """Return whether a user has write access; None if the token may not find that out."""
        ...

    async def issue(self, number: int) -> ForgeIssue: ...

    async def issue_comments(self, issue: ForgeIssue, skipped: list[str]) -> Sequence[ForgeComment]:
        """List an issue's comments, the oldest first. Those that must stay private are added to `skipped`."""
        ...

    async def issue_editors(self, issue: ForgeIssue) -> Sequence[IssueEditor]:
        """List the users who have edited an issue's text.

        On Gitea the list is empty. There, only the author and users who may write issues can edit one.
        """
        return ()

    async def issue_blockers(self, issue: ForgeIssue) -> Sequence[str]:
        """List the URLs of the issues that block this one, by the forge's own "blocked by" feature.

        The URL of an issue that the token may not see can be empty.
        """
        ...

    async def has_label(self, label: str) -> bool:
        """Return whether the repository, or its organisation, defines a label. Case is ignored."""
        ...

    async def labelled_issues(self, label: str, closed_since: str = "") -> Sequence[ForgeIssue]:
        """List all open issues that have a label, the oldest first, without pull requests.

        With `closed_since`, a time in ISO 8601, list the closed ones that have changed since then instead.
        """
        ...

    async def label_event(self, issue: ForgeIssue, label: str) -> LabelEvent | None:
        """Return the latest addition of a label; None if the forge shows none."""
        ...

    async def has_merged_work(self, issue: ForgeIssue) -> bool:
        """Return whether a commit or a merged pull request has closed an issue."""
        ...

    async def add_issue_comment(self, issue: ForgeIssue, body: str) -> None: ...

    async def edit_issue_comment(self, issue: ForgeIssue, comment_id: int, body: str) -> None: ...

    async def delete_issue_comment(self, issue: ForgeIssue, comment_id: int) -> None:
        """Delete a comment, unless it is gone already."""
        ...

    def upload_url(self, link: str) -> str:
        """Return the address from which a linked file is downloaded; empty unless this forge stores it."""
        ...

    async def download(self, page: ForgeIssue | PullRequest, url: str, limit: int) -> bytes:
        """Download a file of a page from its `upload_url`. Stop once it has more than `limit` bytes."""
        ...

    async def branch_tip(self, name: str) -> str:
        """Return the commit of a branch, without lagging behind a push; empty if there is no such branch."""
        ...

    async def pull_request(self, number: int) -> PullRequest: ...

    async def pull_requests_of(self, head: RepositoryName, branch: str) -> Sequence[PullRequest]:
        """List the open pull requests of a branch, and those that were closed recently."""
        ...

    async def recent_pull_requests(self) -> Sequence[PullRequest]:
        """List one page of the pull requests in any state, the newest first."""
        ...

    async def pull_versions(self) -> Mapping[int, str]:
        """Return a version string for each of the most recently updated pull requests, by number.

        A comment or a review changes the string, so one request shows which pull requests need a closer look.
        """
        ...

    async def create(
        self, head: RepositoryName, branch: str, base: str, title: str, body: str, *, is_draft: bool
    ) -> PullRequest:
        """Open a pull request. It is not a draft if the repository can't have drafts."""
        ...

    async def set_body(self, pull: PullRequest, body: str) -> None: ...

    async def set_draft(self, pull: PullRequest, *, is_draft: bool) -> None: ...

    async def set_title(self, pull: PullRequest, title: str) -> None:
        """Replace the whole title, with any prefix of a draft."""
        ...

    async def add_label(self, pull: PullRequest, name: str) -> bool:
        """Add a label to the others. Return False if the forge has ignored it."""
        ...

    async def remove_label(self, pull: PullRequest, name: str) -> None: ...

    async def add_reviewer(self, pull: PullRequest, name: str) -> bool:
        """Request a review of a user, or of `ORG/TEAM`. Return False if the forge has ignored that."""
        ...

    async def remove_reviewer(self, pull: PullRequest, name: str) -> None: ...

    async def demands_base(self, pull: PullRequest) -> bool | None:
        """Return whether the forge requires the pull request to be up to date with its base branch.

        Return None if that can't be determined now.
        """
        return pull.must_be_current or None  # another obstacle can hide this one

    async def merge_queue(self, pull: PullRequest) -> ForgeQueue | None:
        """Return the state of the forge's own merge queue; None if the base has none.

        After `required_checks` and `reviews`, a base without one costs no request.
        """
        return None

    async def describe_block(self, pull: PullRequest) -> str:
        """Describe the branch rules that may be the reason why a pull request `is_blocked`; empty if unknown.

        After a call of `required_checks`, this needs no further request.
        """
        return ""

    async def merge_rules(self, base: str) -> MergeRules: ...

    async def check_merge(self, pull: PullRequest, method: str = "") -> None:
        """Raise `MergeRefusal` if the forge's rules forbid the merge, even if the user could bypass them."""
        ...

    async def merge(self, pull: PullRequest, method: str = "") -> None:
        """Merge exactly `pull.commit`, or add it to the end of the `merge_queue`. Call `check_merge` first.

        After a merge, the branch is deleted if the pull request `has_own_branch`.
        """
        ...

    async def close(self, pull: PullRequest) -> None: ...

    async def comments(self, pull: PullRequest, skipped: list[str]) -> Sequence[ForgeComment]:
        """List all comments. A source that the token may not read is added to `skipped`."""
        ...

    async def hunk_of(self, comment: ForgeComment) -> str:
        """Return the lines of the diff that end with the line of a review comment; empty if it has none.

        The comment must come from `comments`.
        """
        ...

    async def checks(self, pull: PullRequest, skipped: list[str]) -> Sequence[ForgeCheck]:
        """List all checks of exactly `pull.commit`. An unreadable source of checks is added to `skipped`."""
        ...

    async def set_status(self, pull: PullRequest, status: CommitStatus) -> None:
        """Post the result of codeconvoy's retest as a commit status on the pull request.

        `checks` lists that status from then on. No other check is changed.
        """
        ...

    async def base_checks(self, base: str, commit: str) -> Sequence[ForgeCheck]:
        """List the readable checks of the base's tip, under the names that they have on a pull request."""
        ...

    async def required_checks(
        self, base: str, checks: Sequence[ForgeCheck], skipped: list[str]
    ) -> Sequence[str]:
        """Return the names of the CI checks that must pass before a merge into `base`.

        If the forge's rule is a pattern, the names of the matching `checks` are returned.
        """
        ...

    async def reviews(self, pull: PullRequest) -> Reviews: ...

    async def request_review_again(self, pull: PullRequest, login: str) -> None: ...

    async def repeat(self, checks: Sequence[ForgeCheck]) -> Sequence[ForgeCheck]:
        """Run failed checks again. Return those for which the forge and the token allow that."""
        ...

    async def output_of(self, check: ForgeCheck) -> CheckOutput: ...

    async def reply(self, pull: PullRequest, to: ForgeComment | None, body: str) -> None:
        """Write a comment: in the thread of a comment that is in one, else in the conversation."""
        ...
