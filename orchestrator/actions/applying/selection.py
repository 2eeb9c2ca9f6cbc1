"""Selects the goals that `convoy apply` brings, and applies them together."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

import pygit2

from codeconvoy.orchestrator.actions.applying.apply import (
    Applied,
    ApplyOptions,
    ApplyOutcome,
    PendingApply,
    check_ended,
    prepare_apply,
    prepare_changes,
)
from codeconvoy.orchestrator.actions.applying.merge_check import ResultRefused
from codeconvoy.orchestrator.actions.applying.plan import ApplyPlan
from codeconvoy.orchestrator.actions.applying.record_applied import record_applied
from codeconvoy.orchestrator.actions.publishing.publish import publish
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.views.jobs.goals import GoalStatus, GoalView
from codeconvoy.orchestrator.views.lookup import find_job_or_task
from codeconvoy.orchestrator.views.results.branch_result import has_own_pull
from codeconvoy.orchestrator.views.results.inbox import BranchInbox, read_inbox_of
from codeconvoy.orchestrator.views.results.job_result import JobChanges
from codeconvoy.orchestrator.views.results.landed_sets import refuse_part
from codeconvoy.orchestrator.views.results.remote_results import fetch_quietly
from codeconvoy.orchestrator.views.results.summary import list_unread_meetings
from codeconvoy.orchestrator.views.results.whole_result import (
    ResultPart,
    WholeResult,
    read_whole_result,
    whole_result_of,
)
from codeconvoy.orchestrator.views.titles import short_goal
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.branch.carrying import lacking_goals
from codeconvoy.schemas.job.state import JobState, TaskState
from codeconvoy.schemas.job_facts import RefusalCause
from codeconvoy.workers.forge.clones import find_clone
from codeconvoy.workers.git.incoming import walk
from codeconvoy.workers.git.picks import without_files
from codeconvoy.workers.result.comparison import change_of
from codeconvoy.workers.result.identity import is_abandoned
from codeconvoy.workers.result.ledger import ResultLedger
from codeconvoy.workers.runtime.projection.protocol import Change


async def prepare_wanted(
    fleet: Fleet, wanted: str | None, directory: Path, *, squash: bool = False
) -> list[PendingApply]:
    """Plan `convoy apply [ID]`, where `wanted` is the id of a job or of a goal.

    Without an id, plan the whole result of the current branch. That may take several merges.

    Raises:
        BadInput, Unavailable: as for `prepare_apply`.
    """
    if wanted is None:
        parts = await prepare_whole(fleet, partial(read_whole_result, fleet, directory), directory, squash)
        if not parts[-1].plan.is_applied:
            await _check_not_apart(fleet, parts[-1].changes)
        return parts
    job, state = await find_job_or_task(fleet.jobs(), wanted)
    if state is None:
        return [await _prepare_job(fleet, job, directory, squash)]
    return [await prepare_goal(fleet, job, state, directory, squash=squash)]


async def _check_not_apart(fleet: Fleet, changes: JobChanges) -> None:
    """Refuse work that comes only by id. If nothing else is ready, the latest job stands for the result."""
    command = f"convoy apply {changes.latest.job_id[:SHORT_ID]}"
    if has_own_pull(changes.latest, changes.workspace):
        remedy = f"Merge it there, or name it: {command}"
        raise BadInput("result", "the latest job's work has its own pull request", remedy)
    inbox = changes.inbox or await read_inbox_of(fleet, changes.latest)
    if inbox is None:
        return
    if name := inbox.separate_workspace(changes.latest):
        raise BadInput("result", f"the latest job's work is kept apart in {name!r}", f"To get it: {command}")
    if any(is_abandoned(ledger.view) for ledger in inbox.workspaces.values()):
        reason = f"the latest job's work is for an earlier branch {inbox.branch}, which was deleted"
        raise BadInput("result", reason, f"To get it after all: {command}")


async def prepare_whole(
    fleet: Fleet, read: Callable[[], Awaitable[WholeResult]], directory: Path, squash: bool
) -> list[PendingApply]:
    """Plan `convoy apply` without an id: one merge for each part of the branch's result that is ready.

    `read` loads that result. It is called again after a fetch or a publication, which may change the result.
    """
    whole = await read()
    if (view := whole.parts[-1].changes.workspace) and find_clone(view.base.repository):
        # The user may have dropped the goals, by deleting their branch on the remote.
        await asyncio.to_thread(fetch_quietly, view.base.repository, view.base.commit, fleet.cache)
        whole = await read()
    if lagging := [part for part in whole.ready_parts if _awaits_publication(part)]:
        for part in lagging:
            await _publish_early(fleet, part.changes)
        whole = await read()
    parts = whole.ready_parts
    if not parts:
        parts = [whole.parts[-1]]
        check_ended(parts[0].changes)
        if whole.not_carried:
            raise BadInput("result", "its goals are still to be carried", "Run `convoy update` first")
        if whole.is_discarded:
            remedy = f"To get them after all: convoy apply {parts[0].changes.latest.job_id[:SHORT_ID]}"
            raise BadInput("result", "its goals were dropped with their branch", remedy)
    for part in parts:
        _check_no_displaced_goal(part.changes)
    *earlier, last = [await prepare_changes(fleet, part.changes, directory, squash=squash) for part in parts]
    if whole.is_of_other_branch and last.plan.is_applied:
        await _check_received(fleet, last.changes, directory)
    running = (note for part in whole.parts if part not in parts for note in part.changes.notes)
    inbox = last.changes.inbox
    unread = list_unread_meetings(inbox.part_with(last.changes.latest)) if inbox else []
    meetings = (f"In “{short_goal(point.goal.title)}”, {point.text}" for point in unread if point.goal)
    return [*earlier, replace(last, notes=(*last.notes, *running, *whole.notes, *meetings))]


def _awaits_publication(part: ResultPart) -> bool:
    """Return whether the result branch lacks work of a running job. Without a check, that is usual."""
    view = part.changes.workspace
    published = view.published.change if view and view.published else 0
    running = {goal.jobs[0].job_id for goal in part.goals if not goal.jobs[0].ended}
    return any(change.job_id in running and change.number > published for change in part.changes.own)


async def _publish_early(fleet: Fleet, changes: JobChanges) -> None:
    assert changes.workspace is not None, "the job has changes"
    outcome = await publish(fleet, changes.workspace.name, changes.own[-1].number)
    if outcome.has_failed:
        remedy = f"Wait for its job: convoy watch {changes.latest.job_id[:SHORT_ID]}"
        raise BadInput("result", f"it is {outcome.phrase}", remedy)


def _check_no_displaced_goal(changes: JobChanges) -> None:
    """Refuse a branch that has a goal's commits without its edits, since the goal would count as applied."""
    view = changes.workspace
    if view is None or not (changes.latest.ended and changes.not_carried):
        return
    pending = {(view.name, change.number) for change in changes.own}
    if any((goal.workspace, goal.change) in pending for goal in lacking_goals(changes.latest)):
        command = f"convoy apply {changes.latest.job_id[:SHORT_ID]}"
        if view.published and view.published.awaits_update:  # the branch still has the goal as it was
            command = "convoy undo GOAL"
        remedy = f"Then apply it again. To give that work up instead: {command}"
        raise BadInput("result", f"work was {changes.not_carried}", remedy)


async def _check_received(fleet: Fleet, changes: JobChanges, directory: Path) -> None:
    """Refuse to call a job applied to this branch if only the record of another branch says so."""
    named = await prepare_changes(fleet, changes, directory, is_named=True)
    if not (named.plan.is_applied or named.is_undone):
        reason = f"{named.branch} lacks the latest job, which was applied to its own branch before"
        remedy = f"To get it here too: convoy apply {changes.latest.job_id[:SHORT_ID]}"
        raise BadInput("result", reason, remedy)


async def _prepare_job(fleet: Fleet, job: JobState, directory: Path, squash: bool) -> PendingApply:
    """Plan the merge of a job. Once it is applied, its retries and follow-ups are in another workspace."""
    inbox = await record_applied(fleet, job)
    pending = await prepare_apply(fleet, job, directory, squash=squash)
    assert pending.changes.workspace is not None, "the job has changes"
    elsewhere = [
        goal
        for goal in (inbox.to_apply if inbox else ())
        if goal.workspace != pending.changes.workspace.name
        and goal.jobs[-1].submitted_at > pending.changes.latest.submitted_at
        and any(member.job_id == job.job_id for member in goal.jobs)
    ]
    if elsewhere and pending.plan.is_applied:
        return await _prepare_job(fleet, elsewhere[-1].jobs[-1], directory, squash)
    return replace(pending, later_work=_describe_later_work(elsewhere))


def _describe_later_work(goals: Sequence[GoalView]) -> tuple[str, ...]:
    return tuple(
        f"Later work on “{goal.title}” is not included: convoy apply {goal.jobs[-1].job_id[:SHORT_ID]}"
        for goal in goals
        if goal.awaits_apply
    )


async def prepare_goal(
    fleet: Fleet, job: JobState, state: TaskState, directory: Path, *, squash: bool = False
) -> PendingApply:
    """Plan `convoy apply GOAL`.

    If the user has applied the goal and then removed its code, the plan restores that code. Otherwise the
    plan brings the goal's changes that are not applied yet.

    Raises:
        BadInput: it is not ready, or can't be told apart from the other work.
    """
    inbox = await read_inbox_of(fleet, job, directory)
    goal = inbox.find_goal(state.task.goal_id) if inbox else None
    short = state.task.goal_id[:SHORT_ID]
    if inbox is None or goal is None:
        raise BadInput("job", f"{short!r} is no goal of a result", "`convoy status` lists the goals")
    is_pending = goal.awaits_apply and not goal.is_to_take_out
    if inbox.applied_changes(goal.goal_id):
        again = await _prepare_again(fleet, inbox, goal, directory)
        if not (is_pending and await asyncio.to_thread(lambda: again.has_own_edits)):
            return again
    if goal.status is GoalStatus.DROPPED:
        command = f"convoy retry {short}" if _can_retry(inbox, goal) else f'convoy tell {short} "…"'
        raise BadInput("job", f"“{goal.title}” was dropped", f"To get it after all: {command}")
    if not is_pending:
        refuse_part(
            (task for job in goal.jobs for task in job.tasks.values() if task.task.goal_id == goal.goal_id),
            "apply",
        )
        reason = f"“{goal.title}” has no finished work to apply: {goal.phrase}"
        raise BadInput("job", reason, "`convoy status` names the next step")
    return await _prepare_alone(fleet, inbox, goal, directory, squash)


def _can_retry(inbox: BranchInbox, goal: GoalView) -> bool:
    """Return whether `convoy retry` restores a dropped goal, or continues its unfinished work."""
    if drop := inbox.find_drop(goal):
        return not drop.obstacle
    return any(author.state.status.is_unfinished for author in goal.authors)


async def _prepare_alone(
    fleet: Fleet, inbox: BranchInbox, goal: GoalView, directory: Path, squash: bool
) -> PendingApply:
    """Plan the merge of the whole result, and reduce it to the commits of one goal."""
    whole = await whole_result_of(fleet, inbox, goal.jobs[-1])
    if (part := next((part for part in whole.parts if goal in part.goals), None)) is None:
        raise BadInput("result", f"“{goal.title}” is still to be carried", "Run `convoy update` first")
    ledger = inbox.workspaces[goal.workspace]
    wanted = {one.number for one in inbox.list_changes(goal) if ledger.state_of(one).is_pending}
    if any(number > ledger.published for number in wanted):
        remedy = f"Wait for its job: convoy watch {goal.job.job_id[:SHORT_ID]}"
        raise BadInput("job", f"“{goal.title}” is not on the result branch yet", remedy)
    pending = await prepare_changes(fleet, part.changes, directory, squash=squash)
    commits = [commit for commit in pending.plan.kept if change_of(goal.workspace, commit) in wanted]
    if not commits or len(commits) < len(wanted):
        reason = f"“{goal.title}” has no commits that hold exactly its work"
        remedy = "Drop the other goals with `convoy undo GOAL`, and then run `convoy apply`"
        raise BadInput("job", reason, remedy)
    kept = pending.plan.kept
    skipped = [commit for commit in kept[: kept.index(commits[-1])] if commit not in commits]
    plan = replace(pending.plan, new=commits, own=commits, undoes=(), other_jobs=(), extras=())
    plan = replace(plan, must_pick=True, goal_id=goal.goal_id, skipped=skipped)
    return replace(pending, plan=plan, notes=(), title=goal.title, can_reorder=inbox.can_reorder(goal))


async def _prepare_again(fleet: Fleet, inbox: BranchInbox, goal: GoalView, directory: Path) -> PendingApply:
    """Plan one commit with all that was ever applied of a goal."""
    applied = inbox.applied_changes(goal.goal_id)
    last = applied[-1][0]
    pending = await prepare_changes(
        fleet, JobChanges(goal.jobs, last.view, last.changes, inbox=inbox), directory
    )
    repo = pending.target.repo
    kept = [(ledger, change) for ledger, change in applied if ledger.kept_paths(change)]
    commits = [commit for part in kept or applied if (commit := _commit_of(repo, *part)) is not None]
    if len(commits) < len(kept or applied):
        remedy = f"Get its patch: convoy diff {goal.goal_id[:SHORT_ID]}"
        raise BadInput("job", f"the commits of “{goal.title}” are gone", remedy)
    if not kept:
        command = f"git cherry-pick {' '.join(str(commit.id)[:12] for commit in commits)}"
        raise BadInput("job", f"“{goal.title}” was dropped", f"To get it after all: {command}")
    commits = [
        without_files(repo, commit, {file.path for file in change.files} - ledger.kept_paths(change))
        for commit, (ledger, change) in zip(commits, kept, strict=True)
    ]
    plan = ApplyPlan(pending.plan.commit, None, commits, commits, (), must_pick=True)
    return replace(pending, plan=plan, notes=(), later_work=_describe_later_work([goal]), title=goal.title)


def _commit_of(repo: pygit2.Repository, ledger: ResultLedger, change: Change) -> pygit2.Commit | None:
    view = ledger.view
    if view.published is None or view.published.commit not in repo:
        return None
    for commit in walk(repo, view.published.commit, [view.base.commit]):
        if len(commit.parent_ids) == 1 and change_of(view.name, commit) == change.number:
            return commit
    return None


def apply_together(parts: Sequence[PendingApply], options: ApplyOptions) -> Applied:
    """Merge several planned parts of a result into the user's branch: all of them, or none.

    Each part is merged on top of the earlier parts, and must pass their checks as well as its own.

    Without the check, the first conflict is left to the user, and the parts after it stay pending.

    Raises:
        BadInput, Unavailable: as for `PendingApply.apply`.
    """
    if len(parts) == 1:
        return parts[0].apply(options)
    target = parts[0].target
    options = replace(options, leaves_conflicts=options.leaves_conflicts and options.check is None)
    done = []
    with target.writing_once():
        for part in parts:
            try:
                done.append(replace(part, target=target).apply(options))
            except BadInput as error:
                if error.field != "result":
                    raise
                commands = _commands_for(parts)
                remedy = f"Nothing was changed. These jobs are separate, so apply them one by one: {commands}"
                raise ResultRefused(error.field, error.reason, remedy, RefusalCause.SEPARATE) from error
            if done[-1].conflicts:
                break
            if check := options.check:
                options = replace(options, check=replace(check, earlier=(*check.earlier, part.changes)))
    notes = list(dict.fromkeys(note for one in done for note in one.notes))
    if waiting := parts[len(done) :]:
        notes.append(f"More of the result is pending. After your commit, run: {_commands_for(waiting)}")
    *earlier, last = [one for one in done if one.outcome is not ApplyOutcome.ALREADY_APPLIED] or done
    return replace(
        last,
        summary=". ".join(one.summary for one in (*earlier, last)),
        notes=tuple(notes),
        other_jobs=(
            *(job_id for one in earlier for job_id in (one.job_id, *one.other_jobs)),
            *last.other_jobs,
        ),
    )


def _commands_for(parts: Sequence[PendingApply]) -> str:
    return ", ".join(f"convoy apply {part.changes.latest.job_id[:SHORT_ID]}" for part in parts)
