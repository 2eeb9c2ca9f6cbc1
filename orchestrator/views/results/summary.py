"""The summary of a result: its verdict, its goals, and what to read first. Pure.

The end of `convoy run`, `convoy status`, the board and a pull request only format this view.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from enum import Enum
from typing import NamedTuple

import msgspec

from codeconvoy.orchestrator.fleet.wording import clock, counted
from codeconvoy.orchestrator.views.jobs.cost import total_seconds, total_usd
from codeconvoy.orchestrator.views.jobs.goals import GoalStatus, GoalView, progress
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.pull_requests.pull_status import asks_for_ci
from codeconvoy.orchestrator.views.results import read_first
from codeconvoy.orchestrator.views.results.inbox import BranchInbox, goals_now
from codeconvoy.orchestrator.views.results.read_first import Point, PointKind
from codeconvoy.schemas.budget import dollars
from codeconvoy.schemas.job.branch.publication import last_check
from codeconvoy.schemas.parts.meetings import Meeting
from codeconvoy.schemas.results import Published
from codeconvoy.schemas.workspace.state import GateState

READ_FIRST = 5
_MAX_LISTED = 200


class CheckVerdict(Enum):
    """Whether a result has passed its check, with a style, a phrase and a headline to show.

    The worst verdict comes first.
    """

    FAILED = "failed", "check fails", "Has not passed the check"
    UNKNOWN = "waiting", "check not run yet", "Not checked in this form yet"
    PARTLY = "waiting", "another folder's check has not passed", "Has not passed the check of every folder"
    NO_CHECK = "waiting", "no check", "No check has tested this result"
    WARM = "waiting", "check passes with caches", "Not checked from scratch yet"
    PASSED = "passed", "check passes", "Passes the check"

    def __init__(self, style: str, phrase: str, headline: str) -> None:
        self.style = style
        self.phrase = phrase
        self.headline = headline


class DiffSize(NamedTuple):
    """The size of a diff. A moved file counts once."""

    files: int
    added: int = 0
    removed: int = 0
    moves: Sequence[tuple[str, str]] = ()
    """The old and the new path of each moved file."""

    def __str__(self) -> str:
        lines = f", +{self.added:,} −{self.removed:,}" if self.added or self.removed else ""
        return counted(self.files, "file") + lines


@dataclass(frozen=True, slots=True)
class Summary:
    """The summary of a result or a job: count of goals, check, size, cost, and points to read first.

    Its texts are not escaped.
    """

    count: str
    """Such as `4 of 5 ready`."""
    check: CheckVerdict | None
    """None if there is nothing to check yet."""
    has_ci: bool
    size: DiffSize
    """Has no lines until a front end has read the diff."""
    usd: float
    seconds: float
    goals: Sequence[GoalView]
    points: Sequence[Point]
    """All that a reviewer has to know, the most important first."""

    @property
    def verdict(self) -> list[tuple[str, str]]:
        """The parts of the summary's first line, each as a text and a style.

        They are the count of goals, the check, the size, the cost and the time. Unknown parts are left out.
        """
        check = ("", "")
        if self.check is not None:
            phrase = self.check.phrase.replace("check", "local check") if self.has_ci else self.check.phrase
            check = (phrase, self.check.style)
        parts = (
            (self.count, ""),
            check,
            (str(self.size) if self.size.files else "", ""),
            (dollars(self.usd) if self.usd else "", ""),
            (clock(self.seconds) if self.seconds else "", ""),
        )
        return [(text, style) for text, style in parts if text]

    @property
    def by_urgency(self) -> list[GoalView]:
        """The goals, the most urgent status first.

        Within a status, goals with a warning come first, and then the most expensive.
        """
        warned = {point.goal.goal_id for point in self.points if point.goal and point.kind.is_warning}
        return sorted(self.goals, key=lambda goal: (goal.urgency, goal.goal_id not in warned, -goal.usd))

    @property
    def read_first(self) -> Sequence[Point]:
        return self.points[:READ_FIRST]

    @property
    def rest(self) -> Sequence[Point]:
        return self.points[READ_FIRST:]

    @property
    def listed_rest(self) -> Sequence[Point]:
        """The points that follow those in `read_first`, but at most 200."""
        return self.rest[:_MAX_LISTED]

    def with_size(self, size: DiffSize) -> Summary:
        """Return the summary with the size of its diff. Each goal then counts a moved file once."""
        return replace(self, size=size, goals=[goal.with_moves(size.moves) for goal in self.goals])


def summarize(
    goals: Sequence[GoalView],
    views: Sequence[JobView],
    now: int,
    *,
    latest: Sequence[JobView] = (),
    others: Sequence[JobView] = (),
    meetings: Sequence[Meeting] = (),
) -> Summary:
    """Return the summary of some goals.

    Args:
        goals: the goals, with their present status.
        views: the jobs whose cost and time count, the oldest first.
        now: in milliseconds since the epoch.
        latest: the last job of each workspace that holds the work. Default: the last of `views`.
        others: further jobs, of which only the changes to the same goals count.
        meetings: the functions that the goals share with commits of the user which the result lacks.
    """
    latest = latest or views[-1:]
    by_task = {task.state.task.task_id: goal for goal in goals for task in goal.paid_tasks}
    paying = {view.job.job_id for view in views}
    goals = [goal.with_tasks_of(paying) for goal in goals]
    kept = [goal for goal in goals if goal.status is not GoalStatus.DROPPED]
    dearest_first = sorted(kept, key=lambda goal: -goal.usd)
    points = [point for goal in dearest_first for point in read_first.list_goal_points(goal)]
    points += read_first.list_conflict_points(kept)
    for view in (*others, *views):
        points += read_first.list_change_points(view, by_task)
    recorded = (meeting for view in (*others, *views) for meeting in view.meetings)
    points += read_first.list_meeting_points((*recorded, *meetings), by_task)
    # If later jobs have continued all goals of a job, its own warnings are outdated.
    job_ids = {task.job.job_id for goal in kept for task in goal.authors}
    for view in (*(view for view in views if view.job.job_id in job_ids), *latest):
        points += read_first.list_job_points(view)
    points += read_first.list_verdict_points(views, others)
    for view in latest:
        points += (*read_first.list_branch_points(view), *read_first.list_check_points(view))
    verdicts = {verdict for view in latest if (verdict := _judge_check(view, views))}
    has_landed = any(task.state.changed for goal in kept for task in goal.paid_tasks)
    if not has_landed and not any(goal.status in (GoalStatus.READY, GoalStatus.APPLIED) for goal in kept):
        verdicts &= {CheckVerdict.FAILED}  # a pass would be that of other work
    pending = (task for goal in kept if goal.status.is_pending for task in goal.paid_tasks)
    return Summary(
        count=progress(goals),
        check=min(verdicts, key=list(CheckVerdict).index, default=None),
        has_ci=any(asks_for_ci(view.job) for view in latest),
        size=DiffSize(len({path for task in pending for path in task.state.changed})),
        usd=total_usd(views),
        seconds=total_seconds(views, now),
        goals=goals,
        points=read_first.rank_points(points),
    )


def summarize_job(view: JobView, inbox: BranchInbox | None, now: int) -> Summary:
    """Return the summary of one job. `inbox` is its result, if that is known."""
    others = [other for other in inbox.views if other.job.job_id != view.job.job_id] if inbox else []
    meetings = inbox.find_meetings() if inbox else ()
    summary = summarize(goals_now(view, inbox), [view], now, others=others, meetings=meetings)
    if inbox and view.job.purpose.is_update:  # it has merged the user's commits with the goals of other jobs
        points = (*summary.points, *list_unread_meetings(inbox))
        summary = replace(summary, points=read_first.rank_points(points))
    if (campaign := view.campaign) is not None and campaign.is_counted:
        return replace(summary, count=campaign.progress)
    return summary


def summarize_result(inbox: BranchInbox, now: int, earlier: Sequence[GoalView] | None = None) -> Summary:
    """Return the summary of a branch's present result, or of the older goals in `earlier`."""
    goals = inbox.goals if earlier is None else earlier
    job_ids = {job.job_id for goal in goals for job in goal.jobs}
    if earlier is None:
        job_ids |= {inbox.job.job_id, *(view.job.job_id for view in inbox.open_views)}
    views = [view for view in inbox.views if view.job.job_id in job_ids]
    last_views = {view.job.spec.workspace: view for view in views if view.job.spec}
    names = last_views.keys() & {goal.workspace for goal in goals if goal.awaits_apply}
    for name in (name for name, view in last_views.items() if view is views[-1]):
        newest = inbox.newest_workspace(name)  # an older job may have moved the result on
        names.add(newest if newest in last_views else name)
    ledgers = {name: ledger for name, ledger in inbox.workspaces.items() if name in names}
    latest = [
        with_branch(last_views[name], one.view.published, one.view.gate) for name, one in ledgers.items()
    ]
    meetings = inbox.find_meetings()
    summary = summarize(goals, views, now, latest=latest, meetings=meetings)
    paid = _with_planning(inbox, job_ids)
    summary = replace(summary, usd=total_usd(paid), seconds=total_seconds(paid, now))
    if any(ledger.unsettled for ledger in ledgers.values()):
        return replace(summary, check=None)  # the last verdict is on other files
    return summary


def _with_planning(inbox: BranchInbox, job_ids: set[str]) -> list[JobView]:
    """Return these jobs, and those that have only planned for them. A plan counts for the job after it."""
    counted_views = []
    is_counted = inbox.job.job_id in job_ids
    for view in sorted((*inbox.views, *inbox.plans), key=lambda view: -view.job.submitted_at):
        job_id = view.job.job_id
        if job_id in job_ids or inbox.goals_of_job(job_id):
            is_counted = job_id in job_ids
        if is_counted:
            counted_views.append(view)
    return counted_views


def list_unread_meetings(inbox: BranchInbox) -> list[Point]:
    """Return a warning for each function that a pending goal and another side have both changed."""
    points = (point for point in summarize_result(inbox, 0).points if point.kind is PointKind.MEETING)
    return [point for point in points if point.goal and point.goal.status.is_pending]


def with_branch(view: JobView, published: Published | None, gate: GateState) -> JobView:
    """Return a job's view with the present publication and gate of its workspace.

    The job's own record of them is outdated after `convoy undo` or `convoy publish`.
    """
    job = msgspec.structs.replace(view.job, published=published)
    return replace(view, job=job, observed=replace(view.observed, gate=gate))


def _judge_check(view: JobView, views: Sequence[JobView]) -> CheckVerdict | None:
    """Return the verdict on the branch of a workspace's last job."""
    gate = view.observed.gate
    if (published := view.published) is None:
        return CheckVerdict.FAILED if gate is not None and gate.red is not None else None
    if published.is_unchecked:
        return CheckVerdict.FAILED
    if (checked := last_check(view.job)) and checked.snapshot == published.change:
        if checked.passed and checked.uncounted:
            return CheckVerdict.PARTLY
        return CheckVerdict.PASSED if checked.passed else CheckVerdict.FAILED
    if gate is not None and gate.is_green_at(published.change):
        return CheckVerdict.WARM if gate.is_warm_at(published.change) else CheckVerdict.PASSED
    if any(other.job.has_gate or (other.job.spec and other.job.spec.check) for other in views):
        return CheckVerdict.UNKNOWN
    return CheckVerdict.NO_CHECK
