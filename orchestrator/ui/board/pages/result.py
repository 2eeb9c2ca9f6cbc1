"""The page of a result: its goals, its verdict, the next step, and the diff that Apply brings."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Literal

from codeconvoy.orchestrator.actions.applying.apply import ApplyTarget, find_apply_target, read_tips
from codeconvoy.orchestrator.fleet.fleet import now_ms
from codeconvoy.orchestrator.ui.board.pages import job as job_page
from codeconvoy.orchestrator.ui.board.pages.drafts import read_goal_draft
from codeconvoy.orchestrator.ui.board.pages.inboxes import is_quiet, read_result_of
from codeconvoy.orchestrator.ui.board.pages.result_diff import read_shown_diff
from codeconvoy.orchestrator.ui.board.review.shown import ShownReview, read_review
from codeconvoy.orchestrator.ui.board.visit import LIVE_SECONDS, QUIET_SECONDS, Paged, PageView, Visit
from codeconvoy.orchestrator.views.jobs.goals import GoalStatus, GoalView
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.lookup import continuations
from codeconvoy.orchestrator.views.needs_person.attention import find_attention
from codeconvoy.orchestrator.views.pull_requests.pull_status import has_merged
from codeconvoy.orchestrator.views.results.inbox import BranchInbox
from codeconvoy.orchestrator.views.results.job_result import JobChanges, read_goal_changes, read_job_changes
from codeconvoy.orchestrator.views.results.summary import DiffSize, Summary, summarize_result
from codeconvoy.orchestrator.views.results.whole_result import whole_result_of
from codeconvoy.orchestrator.views.titles import repository_title
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.next_step import NextStep, StepKind
from codeconvoy.schemas.parts.applied import NOTHING_APPLIED
from codeconvoy.schemas.results import PullRequestLink

GOALS_PER_PAGE = 10
PREVIEW_SECONDS = 2.0
"""The seconds between two renderings while an application runs, since its state is in no log."""
_ONLY_LAST_DIFF = "The diff has the goals that were applied last. For an earlier one, choose its **Diff**."


@dataclass(frozen=True, slots=True)
class ShownResult:
    """What the page of a result shows: a branch's pending work, or earlier applied or dropped work."""

    inbox: BranchInbox
    goals: Sequence[GoalView]
    parts: Sequence[JobChanges]
    """The changes in each workspace. There is at least one part."""
    notes: Sequence[str] = ()
    is_earlier: bool = False
    """The branch has had another result since."""
    is_ready: bool = False
    """Apply would bring all parts."""
    targets: Sequence[ApplyTarget] = ()
    """One for each part; none if this board must not or can't change a working tree."""

    @property
    def target(self) -> ApplyTarget | None:
        return self.targets[-1] if self.targets else None

    @property
    def latest(self) -> JobState:
        return self.parts[-1].latest

    @property
    def views(self) -> list[JobView]:
        """The jobs that have worked on the shown result, oldest first."""
        job_ids = {job.job_id for goal in self.goals for job in goal.jobs}
        job_ids |= {job.job_id for part in self.parts for job in part.jobs}
        if not self.is_earlier:
            job_ids |= {self.inbox.job.job_id, *(view.job.job_id for view in self.inbox.open_views)}
        return [view for view in self.inbox.views if view.job.job_id in job_ids]

    @property
    def is_settled(self) -> bool:
        return all(view.job.ended for view in self.views)

    @property
    def is_applied(self) -> bool:
        return bool(self.targets) and all(target.plan.is_applied for target in self.targets)

    @property
    def is_merged(self) -> bool:
        return all(has_merged(view.pull, [view.job]) for view in self.views if view.job.tally.changes)

    @property
    def pull_request(self) -> PullRequestLink | None:
        workspace = self.parts[-1].workspace
        return workspace.published.pull_request if workspace and workspace.published else None

    @property
    def can_publish(self) -> bool:
        """Whether the page offers the button that opens or updates a pull request.

        It does once all jobs have ended, unless the work is merged or applied, or the clone is known to have
        no remote. A board without `targets` can't know that.
        """
        if not self.is_settled or self.is_merged or self.is_applied:
            return False
        return all(target.has_remote for target in self.targets)

    def find_filter(self, goal_id: str) -> GoalView | None:
        """Return the goal whose changes alone the diff shows; None to show the whole result.

        It is None if `goal_id` is unknown, or if that goal is ready and no other goal is pending.
        """
        goal = next((goal for goal in self.goals if goal_id and goal.goal_id == goal_id), None)
        if goal is None or goal.status is not GoalStatus.READY:
            return goal
        has_others = any(one.status.is_pending or one.awaits_apply for one in self.goals if one is not goal)
        return goal if has_others else None

    def target_for(self, goal: GoalView) -> ApplyTarget | None:
        """Return the working tree for a goal's button "Apply alone"; None to hide the button.

        The button is hidden if the goal is not ready, needs an update, or is the only goal to apply.
        """
        is_only_one = self.is_ready and len(self.inbox.to_apply) == 1
        if goal.status is not GoalStatus.READY or is_only_one or goal in self.inbox.to_update:
            return None
        names = (part.workspace.name if part.workspace else "" for part in self.parts)
        return dict(zip(names, self.targets, strict=False)).get(goal.workspace)

    def offer(self, step: NextStep | None) -> Literal["update", "apply", "nothing"]:
        """Choose the result's main button: "apply", "update", or "nothing" for no button.

        `step` is the result's next step. Conflicts with the user's branch call for an update even if that
        step is about something more urgent.
        """
        plan = self.target.plan if self.target else None
        has_conflicts = plan is not None and bool(plan.conflicts)
        if has_conflicts or (step and step.kind is StepKind.UPDATE):
            return "update" if plan and plan.can_update else "nothing"
        if step and step.refusal and step.kind is not StepKind.APPLY:
            return "nothing"
        return "apply"


async def show(visit: Visit) -> PageView:
    job = await visit.job()
    if (result := await read_result(visit, job)) is None:
        return await job_page.show(visit)
    inbox = result.inbox
    chosen = result.find_filter(visit.given.get("goal", ""))
    parts = result.parts
    review = await _read_review(visit, result)
    since = review.reviewed_change if visit.given.get("since") and chosen is None else 0
    if since:
        parts = [*parts[:-1], _after(parts[-1], since)]
    if chosen is not None:
        parts = [await read_goal_changes(visit.fleet, chosen.job, chosen.authors[0].state)]
    tips = tuple((target.head, target.plan.commit) for target in result.targets)
    whole = [_published(part) for part in result.parts] if since else ()
    diff = await read_shown_diff(visit, "result", [_published(part) for part in parts], tips, whole)
    if since:  # they would be about applying these changes alone
        diff = replace(diff, notes=(), extras=())
    continued = continuations([view.job for view in reversed(inbox.views)])
    needs = [find_attention(view.job, inbox, continued) for view in result.views]
    earlier = result.goals if result.is_earlier else None
    summary = await asyncio.to_thread(summarize_result, inbox, now_ms(), earlier)
    if chosen or since or (inbox.applied_earlier and not result.is_earlier):  # the diff is only a part
        summary = replace(summary, size=DiffSize(0))
    elif files := diff.section.files:
        moves = [(file.moved_from, file.path) for file in files if file.moved_from]
        summary = summary.with_size(DiffSize(len(files), diff.section.added, diff.section.removed, moves))
    goals = summary.by_urgency if len(summary.goals) > GOALS_PER_PAGE else summary.goals
    opened = visit.given.get("goal", "")
    place = next((index for index, goal in enumerate(goals) if opened and goal.goal_id == opened), 0)
    paged = Paged.of(len(goals), GOALS_PER_PAGE, visit.number("goals", 1 + place // GOALS_PER_PAGE))
    repository = repository_title(inbox.repository)
    notes = (*(note for part in result.parts for note in part.notes), *diff.notes, *result.notes)
    preview = None
    if visit.previews is not None and not result.is_earlier:
        preview = await asyncio.to_thread(visit.previews.show, inbox, result.parts[-1])
    values = {
        "preview": preview,
        "job": job,
        "result": result,
        "repository": repository,
        "goals": goals[paged.first : paged.end],
        "paged": paged,
        "chosen": chosen,
        "diff": diff,
        "draft": await read_goal_draft(visit, chosen, parts[0].changes) if chosen else None,
        "review": await review.placed_in(visit, [diff.section]),
        "since": since,
        "notes": list(dict.fromkeys(notes)),
        "summary": summary,
        "opened": opened,
        "verdict": _verdict(result, summary),
        "step": None if result.is_earlier else inbox.next_step,
        "needs": list(filter(None, needs)),
        "query": visit.query,
    }
    refresh_seconds = QUIET_SECONDS if await is_quiet(visit) and not diff.is_reading else LIVE_SECONDS
    if preview and preview.started:
        refresh_seconds = min(refresh_seconds, PREVIEW_SECONDS)
    return PageView("result.html", f"Result for {inbox.branch} in {repository}", values, refresh_seconds)


async def read_result(visit: Visit, job: JobState) -> ShownResult | None:
    if (inbox := await read_result_of(visit, job)) is None:
        return None
    result = await _select(visit, job, inbox)
    if not visit.options.is_personal or visit.options.is_read_only:
        return result
    targets = [target for part in result.parts if (target := await _read_target(visit, part))]
    return replace(result, targets=targets if len(targets) == len(result.parts) else ())


async def _select(visit: Visit, job: JobState, inbox: BranchInbox) -> ShownResult:
    current = {member.job_id for goal in inbox.present_goals for member in goal.jobs} | {inbox.job.job_id}
    is_earlier = job.ended and job.job_id not in current
    notes: Sequence[str] = ()
    if not is_earlier:
        whole = await whole_result_of(visit.fleet, inbox, job)
        inbox = inbox.part_with(job)
        notes = (*whole.notes, _ONLY_LAST_DIFF) if inbox.applied_earlier else whole.notes
        if inbox.to_apply or inbox.open_views:
            parts = [part.changes for part in whole.ready_parts or whole.parts]
            return ShownResult(inbox, inbox.goals, parts, notes, is_ready=bool(whole.ready_parts))
    # Nothing is pending, so the page is the record of all that the workspace has brought.
    changes = await read_job_changes(visit.fleet, job, inbox)
    name = changes.workspace.name if changes.workspace else None
    jobs = [view.job for view in inbox.views if view.job.spec and view.job.spec.workspace == name]
    goals = [goal for goal in inbox.history if goal.workspace == name] if is_earlier else inbox.goals
    return ShownResult(inbox, goals, [replace(changes, jobs=jobs or changes.jobs)], notes, is_earlier)


async def _read_review(visit: Visit, result: ShownResult) -> ShownReview:
    jobs = [view.job for view in result.inbox.views]
    workspace = result.parts[-1].workspace
    seen = (workspace.name, workspace.published.change) if workspace and workspace.published else ("", 0)
    review = await read_review(visit, jobs, {goal.goal_id for goal in result.goals}, *seen)
    # A comment on a dropped goal would bring it back.
    goal_ids = {goal.goal_id for goal in result.goals if goal.status is not GoalStatus.DROPPED}
    return replace(review, goal_ids=goal_ids)


def _after(part: JobChanges, number: int) -> JobChanges:
    return replace(part, applied=(part.applied or NOTHING_APPLIED).with_numbers(range(1, number + 1)))


def _published(part: JobChanges) -> JobChanges:
    """Leave out the changes that are not on the result branch, since Apply does not bring them."""
    last = part.workspace.published.change if part.workspace and part.workspace.published else 0
    return replace(part, changes=[change for change in part.changes if change.number <= last])


def _verdict(result: ShownResult, summary: Summary) -> tuple[str, str]:
    """Return the style and the headline of the card with the next step."""
    if any(goal.has_conflict for goal in result.goals):
        return "conflict", "Conflicts with your branch"
    if result.inbox.refusal and not result.is_earlier:
        return "failed", "Apply has refused this result"
    ledgers = (result.inbox.workspaces.get(goal.workspace) for goal in result.goals if goal.awaits_apply)
    if any(ledger and ledger.open_drops for ledger in ledgers):
        return "conflict", "Other work needs a dropped goal"
    if not result.is_earlier and result.inbox.to_update:
        return "waiting", "Needs an update"
    if summary.check is not None:
        return summary.check.style, summary.check.headline
    return "", "Nothing to apply" if result.is_settled else "Nothing is ready yet"


async def _read_target(visit: Visit, changes: JobChanges) -> ApplyTarget | None:
    """Plan `apply` again only if a branch or the workspace has moved: a plan reads every commit."""
    if not changes.own:
        return None
    cache = visit.fleet.cache
    tips = await asyncio.to_thread(read_tips, changes, cache)
    version = tips, changes.workspace, len(changes.own), changes.latest.ended
    plan = partial(asyncio.to_thread, find_apply_target, changes, cache)
    return await visit.session.cached(("target", changes.latest.job_id), version, plan)
