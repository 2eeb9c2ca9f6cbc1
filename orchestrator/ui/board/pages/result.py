"""The result of a job: its whole diff, and what the visitor can do with it."""

import asyncio
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Literal

from codeconvoy.orchestrator.actions.applying.apply import ApplyTarget, find_apply_target, read_tips
from codeconvoy.orchestrator.actions.applying.diff import read_result_diff
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.ui.board.diffs import FileDiff, split_diff
from codeconvoy.orchestrator.ui.board.pages.diff import (
    FILES_PER_PAGE,
    DiffSection,
    Recipient,
    diff_section,
    recipient_of,
)
from codeconvoy.orchestrator.ui.board.visit import Visit
from codeconvoy.orchestrator.views.jobs.goals import GoalView, ResultState, goals_of
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.pull_requests.pull_status import has_merged
from codeconvoy.orchestrator.views.results.inbox import BranchInbox
from codeconvoy.orchestrator.views.results.job_result import (
    JobChanges,
    read_job_changes,
    writer_of,
)
from codeconvoy.orchestrator.views.results.next_step import NextStep, StepKind
from codeconvoy.orchestrator.views.results.undone import UndoneFiles, undone_files
from codeconvoy.schemas.errors import ConvoyError
from codeconvoy.schemas.job.state import JobState, TaskState
from codeconvoy.schemas.pull_request.record import PullRecord
from codeconvoy.schemas.results import PullRequestLink

WAIT_SECONDS = 5.0
"""How long a page waits for a small diff."""


@dataclass(frozen=True, slots=True)
class ShownResult:
    """The work of a job, with that of its retries and follow-ups."""

    diff: DiffSection
    is_reading: bool
    """Whether the diff is still being read. A live update then adds it to the page."""
    unread: str
    """Why the diff can't be read now; empty if it can."""
    notes: Sequence[str]
    extras: Sequence[str]
    """The other work that applying the result brings."""
    weakening: Sequence[TaskState]
    reported: Sequence[GoalView]
    """The goals with their latest reports, those with caveats first."""
    undone: Mapping[str, UndoneFiles]
    """The files that were taken back, by the id of each job that was undone."""
    jobs: int
    is_settled: bool
    """No retry or follow-up is running."""
    branch: str
    pull_request: PullRequestLink | None
    is_merged: bool
    target: ApplyTarget | None
    """None if this board must not or can't change a working tree."""
    recipient: Recipient | None

    def offer(self, step: NextStep | None) -> Literal["update", "apply", "nothing"]:
        """Choose the button. The step is that of the whole result, so this job's own conflicts count too."""
        plan = self.target.plan if self.target else None
        has_conflicts = plan is not None and bool(plan.conflicts)
        if has_conflicts or (step and step.kind is StepKind.UPDATE):
            return "update" if plan and plan.can_update else "nothing"
        if step and step.refusal and step.kind is not StepKind.APPLY:
            return "nothing"
        return "apply"


async def read_result(
    visit: Visit, job: JobState, pull: PullRecord | None, inbox: BranchInbox | None
) -> ShownResult | None:
    read = partial(read_job_changes, visit.fleet, job, inbox)
    changes = await visit.session.cached(("changes", job.job_id), visit.offsets, read)
    changes = replace(changes, inbox=inbox)  # a commit of the user outdates the cached one
    if changes.workspace is None or not changes.own:
        return None
    unread = ""
    loaded = None
    own = changes.own
    wait_seconds = WAIT_SECONDS if sum(len(change.files) for change in own) <= FILES_PER_PAGE else 0
    may_apply = job.ended and visit.options.is_personal and not visit.options.is_read_only
    target = await _read_target(visit, job, changes) if may_apply else None
    undone = {
        member.job_id: undo for member in changes.jobs if (undo := undone_files(member, changes.changes))
    }
    read_diff = partial(_read_diff, changes, with_undo_note=job.job_id not in undone)  # the page has more
    try:
        tips = changes.workspace.published, target and (target.head, target.plan.commit)
        version = own[-1].number, tuple(changes.notes), tips
        loaded = await visit.session.cached_slowly(("result", job.job_id), version, read_diff, wait_seconds)
    except ConvoyError as error:  # the rest of the page needs only Redis
        unread = str(error)
    files, notes, extras = loaded or ([], changes.notes, ())
    diff = diff_section(visit, "result", files)
    published = changes.workspace.published
    pull_request = published.pull_request if published else None
    return ShownResult(
        diff=diff,
        is_reading=loaded is None and not unread,
        unread=unread,
        notes=notes,
        extras=extras,
        weakening=[
            state
            for member in changes.jobs
            for state in JobView(member, undone=undone.get(member.job_id)).weakening_tasks
        ],
        reported=_reported_goals(changes.jobs, undone),
        undone=undone,
        jobs=len(changes.jobs),
        is_settled=all(member.ended for member in changes.jobs),
        branch=changes.workspace.base.branch,
        pull_request=pull_request,
        is_merged=has_merged(pull, (member for member in changes.jobs if member.tally.changes)),
        target=target,
        recipient=await _read_recipient(visit, changes, diff),
    )


def _reported_goals(jobs: Sequence[JobState], undone: Mapping[str, UndoneFiles]) -> list[GoalView]:
    oldest_first = sorted(jobs, key=lambda job: job.submitted_at)
    goals = (goal for job in oldest_first for goal in goals_of(JobView(job, undone=undone.get(job.job_id))))
    latest = {goal.goal_id: goal for goal in goals if goal.report and goal.result is not ResultState.DROPPED}
    return sorted(latest.values(), key=lambda goal: not goal.caveats)


async def _read_target(visit: Visit, job: JobState, changes: JobChanges) -> ApplyTarget | None:
    """Plan `apply` again only if a branch or the workspace has moved: a plan reads every commit."""
    cache = visit.fleet.cache
    tips = await asyncio.to_thread(read_tips, changes, cache)
    version = tips, changes.workspace, len(changes.own)
    plan = partial(asyncio.to_thread, find_apply_target, changes, cache)
    return await visit.session.cached(("target", job.job_id), version, plan)


async def _read_diff(
    changes: JobChanges, fleet: Fleet, *, with_undo_note: bool
) -> tuple[list[FileDiff], list[str], Sequence[str]]:
    diff = await read_result_diff(fleet, changes, with_binary=False, with_undo_note=with_undo_note)
    files = await asyncio.to_thread(split_diff, diff.patch.decode(errors="replace"))
    return files, list(diff.notes), diff.extras


async def _read_recipient(visit: Visit, changes: JobChanges, diff: DiffSection) -> Recipient | None:
    if diff.commented is None:
        return None
    file, row = diff.commented
    writer = await writer_of(visit.fleet, changes, file.path, row.new or 0)
    if writer:
        return recipient_of(*writer)
    return None
