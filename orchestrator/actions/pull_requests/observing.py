"""Reads the present state of a pull request: its commits, CI checks, reviews and comments.

The head commit comes from git, since a forge's API lags behind each push.
"""

import dataclasses
from collections.abc import Container, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import pygit2
from msgspec.structs import replace

from codeconvoy.orchestrator.actions.pull_requests.accepting import read_opinions
from codeconvoy.orchestrator.actions.pull_requests.feedback import OpenFeedback, read_feedback
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_spec import PullRequestSpec
from codeconvoy.schemas.parts.pull_records import CiOutcome, OpenRequest, PullObservation, SeenCheck
from codeconvoy.schemas.pull_request.holds import describe_label_hold
from codeconvoy.schemas.pull_request.record import PullRecord
from codeconvoy.schemas.pull_request.retest import STATUS_NAME, names_status
from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.forge.api import skipping
from codeconvoy.workers.forge.base_branch import fetch_base
from codeconvoy.workers.forge.protocol import Forge, ForgeCheck, PullRequest
from codeconvoy.workers.git.incoming import contains
from codeconvoy.workers.git.merged import conflicting_paths
from codeconvoy.workers.git.remote.pull_heads import find_same_work
from codeconvoy.workers.git.source import open_fetched, open_source
from codeconvoy.workers.git.transport.listings import sharing_listings
from codeconvoy.workers.git.trees import changed_files
from codeconvoy.workers.meetings.pull_requests import name_meetings

MAX_CHECKS = 1_000
_MAX_COMMENTS = 100
"""The open comments in one observation. Later ones follow once these are answered."""
_NO_FEEDBACK = OpenFeedback((), ())


@dataclass(frozen=True, slots=True)
class ServerTips:
    """The tips of a pull request's branch and of its base on the git server, and how the two compare."""

    head: str
    base: str = ""
    lacks_base: bool = False
    conflicts: bool = False
    fork_point: str = ""
    """The latest commit of the base that the head has, if it lacks later ones."""
    paths: frozenset[str] = frozenset()
    """The files that the pull request changes."""
    same_work: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class ObservedPull:
    """The state of a pull request at one poll (`seen`), with the forge's data that is needed to act on it."""

    seen: PullObservation
    pull: PullRequest
    checks: Sequence[ForgeCheck] = ()
    feedback: OpenFeedback = _NO_FEEDBACK
    inherited: Sequence[SeenCheck] = ()
    """The runs at the fork point, of the checks that the head fails and the base's tip passes."""
    base_tip: str = ""
    lacks_status: bool = False
    """The forge does not show the retest's status on the head."""
    paths: frozenset[str] = frozenset()


async def read_branch_tip(forge: Forge, name: str) -> str:
    """Return the commit at the tip of a branch, from the forge's API; empty if the API does not give it."""
    with skipping("branches", []):
        return await forge.branch_tip(name)
    return ""


async def read_shown_tips(forge: Forge, pull: PullRequest, branch: str) -> tuple[str, str] | None:
    """Return the commits of a pull request's head and of its base's tip, as the forge's API shows them.

    Return None if the pull request lags behind a push to `branch`, or is from a fork.
    """
    if await read_branch_tip(forge, branch) == pull.commit and (
        base := await read_branch_tip(forge, pull.base)
    ):
        return pull.commit, base
    return None


@sharing_listings()
def fetch_tips(
    workspace: Base,
    settings: PullRequestSpec,
    cache: Path,
    environment: Mapping[str, str],
    *,
    follows_user: bool,
    plain_merges: Container[str] = (),
    shown: tuple[str, str] | None = None,
) -> ServerTips:
    """Fetch a pull request's branch and its base, and compare them. No ref is written.

    No server is asked if the repository already has the head and the base that the forge has `shown`.

    Raises:
        BadInput: the repository or a branch does not exist, or there is no access to it.
        Unavailable: a server can't be reached.
    """
    if shown and (held := open_fetched(workspace.repository, shown, cache)):
        return _compare_tips(held.repo, *shown, plain_merges)
    source = open_source(workspace.repository, "HEAD", cache)
    fetched = fetch_base(source, settings, environment, follows_user=follows_user)
    pushed = replace(fetched.wanted, remote=fetched.wanted.fork, base=workspace.branch)
    head = fetch_base(source, pushed, environment, follows_user=follows_user).source.commit
    return _compare_tips(source.repo, head, fetched.source.commit, plain_merges)


def _compare_tips(repo: pygit2.Repository, head: str, base: str, plain_merges: Container[str]) -> ServerTips:
    shared = str(repo.merge_base(head, base) or "")
    tips = ServerTips(
        head,
        base,
        paths=frozenset(changed_files(repo, shared or base, head)),
        same_work=tuple(find_same_work(repo, head, base, plain_merges, partial(name_meetings, repo))),
    )
    if contains(repo, head, base):
        return tips
    conflicts = bool(conflicting_paths(repo, head, base))
    return dataclasses.replace(tips, lacks_base=True, conflicts=conflicts, fork_point=shared)


async def observe(forge: Forge, record: PullRecord, pull: PullRequest, tips: ServerTips) -> ObservedPull:
    """Read the checks, reviews and comments of an open pull request.

    Raises:
        BadInput, Unavailable: as the forge's calls.
    """
    if tips.lacks_base and pull.commit == tips.head and _shows_conflict(pull, record.last_report.seen):
        tips = dataclasses.replace(tips, conflicts=True)
    pull = dataclasses.replace(pull, commit=tips.head)
    base = record.link.settings.base
    unreadable: list[str] = []
    listed = await forge.checks(pull, unreadable)
    checks = [check for check in listed if check.name != STATUS_NAME]  # it is never CI's verdict
    lacks_status = len(checks) == len(listed) and not unreadable
    if len(checks) > MAX_CHECKS:
        raise BadInput("pull_request", f"its head has over {MAX_CHECKS:,} checks", "Follow it on the forge")
    unreadable_rules: list[str] = []
    required = await forge.required_checks(base, checks, unreadable_rules)
    block = await _read_block(forge, pull, record.last_report.seen)
    requires_retest = any(map(names_status, required))
    if unreadable_rules:  # a part of the required checks must not pass for all of them
        required = ()
        unreadable += unreadable_rules
    failed = {check.name for check in checks if check.outcome is CiOutcome.FAILED}
    of_base = await forge.base_checks(base, tips.base) if failed and tips.base else ()
    # The base may have been repaired before anybody looked.
    passed = failed & {check.name for check in of_base if check.outcome is CiOutcome.SUCCEEDED}
    of_fork = await forge.base_checks(base, tips.fork_point) if passed and tips.fork_point else ()
    inherited = [as_seen(check) for check in of_fork if check.name in passed]
    feedback = await observe_comments(forge, record, pull)
    reviews = await forge.reviews(pull)  # after the comments, so that it includes the review of each
    opinions = await read_opinions(forge, reviews, feedback)
    forge_queue = await forge.merge_queue(pull)
    is_allowed = reviews.state.allows_merge or (opinions.acceptances and not reviews.lacks_approvals)
    is_base_demanded = None
    if tips.lacks_base and not tips.conflicts and is_allowed and forge_queue is None:
        is_base_demanded = await _demands_base(forge, pull, record.last_report.seen)
    needs_base = tips.conflicts or is_base_demanded is True
    # Otherwise each commit of a busy base would be a new observation.
    is_base_relevant = tips.lacks_base and bool(failed)
    seen = PullObservation(
        state=pull.state,
        head=pull.commit,
        is_draft=pull.is_draft,
        unmerged_base=tips.base if is_base_relevant else "",
        needs_base=needs_base,
        is_only_behind=is_base_demanded is True,
        may_stay_behind=is_base_demanded is False,
        review=reviews.state,
        has_approval=reviews.has_approval,
        objectors=reviews.objectors,
        checks=_in_order(checks),
        required=tuple(sorted(name for name in required if not names_status(name))),
        requires_retest=requires_retest,
        is_behind=tips.lacks_base,
        unreadable=tuple(unreadable),
        are_rules_unknown=bool(unreadable_rules),
        base_checks=_in_order([check for check in of_base if check.name in failed]),
        comments=tuple(
            OpenRequest(key=item.key, title=item.title) for item in feedback.items[:_MAX_COMMENTS]
        ),
        answered=tuple(feedback.answered),
        ignored=tuple(feedback.ignored[-_MAX_COMMENTS:]),
        skipped=tuple(feedback.skipped),
        remarks=tuple(feedback.remarks[-_MAX_COMMENTS:]),
        acceptances=opinions.acceptances,
        rejecters=opinions.rejecters,
        uncounted=opinions.uncounted[-_MAX_COMMENTS:],
        lacks_approvals=reviews.lacks_approvals,
        same_work=tips.same_work,
        forge_queue=forge_queue,
        is_ci_held=tips.conflicts and not forge.runs_ci_despite_conflict,
        block=block,
        dismissed=opinions.dismissed,
        hold=describe_label_hold(pull.labels),
    )
    return ObservedPull(seen, pull, checks, feedback, inherited, tips.base, lacks_status, tips.paths)


async def observe_comments(forge: Forge, record: PullRecord, pull: PullRequest) -> OpenFeedback:
    wanted = record.upkeep or record.ci
    handled = list(record.attempts) if record.running else record.handled
    return await read_feedback(forge, pull, wanted.trust if wanted else (), handled, record.dialogue)


def _shows_conflict(pull: PullRequest, last: PullObservation | None) -> bool:
    if pull.has_conflict is None:  # as after each commit of the base
        return last is not None and last.head == pull.commit and last.has_conflict
    return pull.has_conflict


async def _read_block(forge: Forge, pull: PullRequest, last: PullObservation | None) -> str:
    if pull.is_blocked is None and last is not None:  # as after each commit of the base
        return last.block
    return await forge.describe_block(pull) if pull.is_blocked else ""


async def _demands_base(forge: Forge, pull: PullRequest, last: PullObservation | None) -> bool | None:
    if last is not None and last.head == pull.commit and last.may_stay_behind:
        return False  # this answer costs Gitea a temporary clone
    return await forge.demands_base(pull)


def as_seen(check: ForgeCheck) -> SeenCheck:
    return SeenCheck(
        name=check.name,
        outcome=check.outcome,
        attempt=check.attempt,
        workflow=check.workflow,
        may_fail=check.may_fail,
        obstacle=check.obstacle,
    )


def _in_order(checks: Sequence[ForgeCheck]) -> tuple[SeenCheck, ...]:
    return tuple(sorted(map(as_seen, checks), key=lambda check: (check.name, check.attempt)))
