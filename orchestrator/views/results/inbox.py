"""Reads the result of each branch and owner, as a `BranchInbox`: its goals, and the user's next step.

`convoy status`, `jobs`, `diff`, the review, the board and MCP all show this view.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cache, cached_property
from pathlib import Path

from codeconvoy.orchestrator.fleet.client_records import current_audience, current_owner
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.views.jobs.attempts import attempts_of
from codeconvoy.orchestrator.views.jobs.goals import GoalStatus, GoalView
from codeconvoy.orchestrator.views.jobs.job_view import (
    JobView,
    read_job_view,
    read_job_views,
    view_with_changes,
    with_absent_roles,
)
from codeconvoy.orchestrator.views.owners import result_owners
from codeconvoy.orchestrator.views.pull_requests.pull_status import read_job_pulls
from codeconvoy.orchestrator.views.results.branch_result import BranchResult
from codeconvoy.orchestrator.views.results.left_work import facts_of_ended
from codeconvoy.orchestrator.views.results.remote_results import divergence_of
from codeconvoy.orchestrator.views.results.result_goals import follow_goals
from codeconvoy.orchestrator.views.results.situation import facts_of, left_in_result
from codeconvoy.orchestrator.views.results.user_branch import (
    UserBranch,
    UserRepository,
    jobs_in_view,
    repository_around,
)
from codeconvoy.orchestrator.views.tasks.drafts import with_rescued_reports
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.job.branch.carrying import lacking_goals
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.next_step import NextStep, ResultFacts, decide_step
from codeconvoy.workers.git.remote.divergence import Divergence
from codeconvoy.workers.job_projection.job_search import jobs_around
from codeconvoy.workers.result.identity import BranchFinder, is_abandoned, repository_name
from codeconvoy.workers.result.ledger import ResultLedger
from codeconvoy.workers.runtime.projection.archive_reader import read_each

ENDED = "ended"
"""The status of a job whose recorded one would contradict the present status of its goals."""


class BranchInbox(BranchResult):
    """The result of one branch, with the command that the user should run next."""

    @cached_property
    def facts(self) -> ResultFacts:
        return facts_of(self.main_part)

    @cached_property
    def next_step(self) -> NextStep:
        return decide_step(self.facts, current_audience())

    @property
    def is_pending(self) -> bool:
        return bool(self.next_step.command or self.to_apply or self.open_pulls)

    def facts_left_by(self, job: JobState) -> ResultFacts:
        """Return the facts from which `decide_step` advises how to continue one job's stopped work.

        If the result's own next step is about that job, its facts are returned, so that both give the same
        advice.
        """
        if not job.ended:
            return facts_of_ended(job)
        if self.facts.stopped_job == job.job_id[:SHORT_ID]:
            return self.facts
        return left_in_result(job, self)


async def read_inbox(fleet: Fleet, directory: Path) -> BranchInbox | None:
    """Return the result of the branch that is checked out in a directory; None if it has had no job."""
    jobs = await jobs_in_view(fleet.jobs(), directory)
    jobs = await asyncio.to_thread(repository_around(directory).select_jobs, jobs, with_unknown=True)
    inboxes = await read_inboxes(fleet, jobs, directory, lambda is_current, _: is_current)
    return next((inbox for inbox in inboxes if inbox.is_current), None)


async def read_inbox_of(fleet: Fleet, job: JobState, directory: Path | None = None) -> BranchInbox | None:
    """Return the result that a job is part of; None if the job was refused, or only plans."""
    finder = BranchFinder()
    repository = finder.repository_of(job)
    around = await jobs_around(fleet.jobs(), job)
    jobs = [other for other in around if finder.repository_of(other) == repository]
    if job.spec and job.spec.issue:  # the other issues of a backlog have results of their own
        jobs = [other for other in jobs if other.spec and other.spec.ticket == job.spec.ticket]
    inboxes = await read_inboxes(fleet, jobs, directory, lambda _, job_ids: job.job_id in job_ids)
    return by_job(inboxes).get(job.job_id)


def by_job(inboxes: Sequence[BranchInbox]) -> Mapping[str, BranchInbox]:
    return {view.job.job_id: inbox for inbox in inboxes for view in inbox.views}


def lone_result(view: JobView, *, has_workers: bool = True) -> BranchInbox:
    """Build a result from one job alone, without reading its workspace or the user's branch."""
    return BranchInbox(
        repository="",
        branch="",
        is_current=False,
        is_local=True,
        views=[view],
        history=follow_goals([view], {}, ""),
        workspaces={},
        has_workers=has_workers,
    )


def goals_now(view: JobView, inbox: BranchInbox | None = None) -> list[GoalView]:
    """Return the goals of one job, with their present status in the result `inbox`.

    A result leaves out goals that never started. If it has none of this job, the job's own list is returned.
    """
    return (inbox or lone_result(view)).goals_of_job(view.job.job_id) or attempts_of(view)


def status_now(view: JobView, inbox: BranchInbox | None) -> str:
    """Return a job's status for people, in the light of the result that it is part of.

    It is `ended` if the recorded status would mislead: the job had failed, but all its goals were retried or
    dropped since, or it had succeeded, but a follow-up has stopped. An open job without workers is `paused`.
    """
    job = view.job
    if inbox is None or not job.ended:
        return GoalStatus.PAUSED if inbox and not inbox.has_workers else view.status
    status = next((known for known in inbox.views if known.job.job_id == job.job_id), view).status
    if status == JobStatus.SUCCEEDED:
        is_outdated = any(goal.earlier for goal in inbox.goals_of_job(job.job_id))
    else:
        is_outdated = status == job.status and inbox.is_settled(job)
    return ENDED if is_outdated else status


async def read_with_results(
    fleet: Fleet, jobs: Sequence[JobState], families: Sequence[JobState]
) -> list[tuple[JobView, BranchInbox | None]]:
    """Return a view of each of `jobs`, paired with the result that the job is part of, if any.

    `families` must have `jobs` and their retries, follow-ups and updates. The results are built from those.
    """
    results = await read_inboxes(fleet, families)
    known = {view.job.job_id: view for result in results for view in result.views if view.job.ended}
    others = await read_job_views(fleet, [job for job in jobs if job.job_id not in known])
    known |= {view.job.job_id: view for view in others}
    inboxes = by_job(results)
    return [(known[job.job_id], inboxes.get(job.job_id)) for job in jobs]


def main_inbox(inboxes: Sequence[BranchInbox]) -> BranchInbox | None:
    """Return the result that a command without an id means: the current branch's, or else the latest."""
    own = [inbox for inbox in inboxes if inbox.is_own]
    return next((inbox for inbox in own if inbox.is_current), next(iter(own), None))


async def read_inboxes(
    fleet: Fleet,
    jobs: Sequence[JobState],
    directory: Path | None = None,
    is_wanted: Callable[[bool, Sequence[str]], bool] = lambda is_current, job_ids: True,
) -> list[BranchInbox]:
    """Sort jobs by the branch and owner that they work for, and return a result for each.

    The result with the latest job comes first.

    Args:
        fleet: the connected fleet.
        jobs: the jobs, the latest first.
        directory: where the user is. Default: in the repository of each job.
        is_wanted: selects the branches, by whether one is the current one, and by the ids of its jobs.
    """
    specs = [(job, job.spec) for job in jobs if job.spec is not None and not job.spec.changes_nothing]
    workspaces = await _read_workspaces(fleet, [name for job, _ in specs for name in _workspace_names(job)])
    finder = BranchFinder()
    pulls = await read_job_pulls(fleet.jobs(), jobs)
    open_repository = cache(UserRepository)
    branch_of = cache(UserRepository.branch_of)
    here = repository_around(directory) if directory else None
    by_branch: dict[UserBranch, list[JobView]] = {}
    for job, spec in specs:
        workspace = workspaces.get(spec.workspace) if job.imported else None
        worktree, ref = finder.place_of(job, workspace.view.base if workspace else None)
        reported = await with_rescued_reports(fleet, job, workspace.by_task if workspace else ())
        view = replace(await _read_view(fleet, reported, workspace), pull=pulls.get(job.job_id))
        if fleet.is_standing and not job.ended:
            view = await with_absent_roles(fleet, view)
        branch = branch_of(open_repository(worktree), ref)
        if workspace and is_abandoned(workspace.view):
            branch = replace(branch, is_abandoned=True)
        by_branch.setdefault(branch, []).append(view)
    plans: dict[UserBranch, list[JobView]] = {}
    for job in jobs:
        if job.spec is not None and job.spec.plan_only:
            worktree, ref = finder.place_of(job, None)
            plans.setdefault(branch_of(open_repository(worktree), ref), []).append(JobView(job))

    bases = {name: workspace.view.base for name, workspace in workspaces.items()}
    current = here.meant_branch(by_branch) if here else None
    inboxes = []
    for branch, views in by_branch.items():
        if not is_wanted(branch == current, [view.job.job_id for view in views]):
            continue
        owners = result_owners([view.job for view in views], bases)
        meant = current_owner() if current_owner() in owners.values() else ""
        for owner in dict.fromkeys(owners.values()):
            owned = [view for view in reversed(views) if owners[view.job.job_id] == owner]
            inbox = await asyncio.to_thread(_assemble, branch, owned, workspaces, current, fleet.cache)
            planned = [one for one in plans.get(branch, ()) if one.job.spec and one.job.spec.owner == owner]
            inbox = replace(inbox, plans=planned)
            is_own = owner == meant
            inboxes.append(replace(inbox, owner=owner, is_own=is_own, is_current=is_own and inbox.is_current))
    return sorted(inboxes, key=lambda inbox: -inbox.job.submitted_at)


def _assemble(
    branch: UserBranch,
    views: Sequence[JobView],
    known: Mapping[str, ResultLedger],
    current: UserBranch | None,
    cache: Path,
) -> BranchInbox:
    """Compare the workspaces of a branch's jobs with the branch, and follow their goals."""
    repository = UserRepository(branch.repository)
    names = dict.fromkeys(name for view in views for name in _workspace_names(view.job) if name in known)
    observed = repository.observe(branch, [known[name].view for name in names], cache)
    workspaces = {name: replace(known[name], seen=seen) for name, seen in zip(names, observed, strict=True)}
    history = follow_goals(views, workspaces, branch.name, repository.repo)
    pending = {goal.workspace for goal in history if goal.awaits_apply} & workspaces.keys()
    ledgers = [workspaces[name] for name in sorted(pending)]
    worktree = None if branch.is_abandoned else repository.identity.worktree_on(branch.name)
    is_checked_out = worktree is not None or branch == repository.current_branch()
    is_current = is_checked_out if current is None else branch == current
    is_elsewhere = current and repository_name(current.repository) == branch.repository and not is_current
    return BranchInbox(
        repository=str(worktree or branch.repository),
        branch=branch.name,
        is_current=repository.is_local and is_current,
        is_local=repository.is_local,
        views=views,
        history=history,
        workspaces=workspaces,
        needs_switch=not (is_checked_out or branch.is_abandoned) and repository.has_branch(branch.name),
        other_worktree=worktree if is_elsewhere else None,
        head=repository.head_of(branch),
        find_meetings=lambda: [one for ledger in ledgers for one in repository.find_meetings(branch, ledger)],
        is_branch_gone=branch.is_abandoned or repository.has_lost(branch.name),
        divergence=_read_divergence(views[-1].job, workspaces, cache),
    )


def _read_divergence(latest: JobState, workspaces: Mapping[str, ResultLedger], cache: Path) -> Divergence:
    bases = [ledger.view.base for ledger in workspaces.values()]
    divergence = divergence_of(bases[-1], cache) if bases else Divergence()
    if not latest.ended or lacking_goals(latest):
        return divergence
    return divergence.after_carrying({base.follows for base in bases if base.carried_by})


def _workspace_names(job: JobState) -> list[str]:
    """Return the workspaces that a job has worked in, the present one last."""
    if job.spec is None or job.imported is None:
        return []
    earlier = dict.fromkeys(state.task.workspace for state in job.tasks.values() if state.unit)
    return [*earlier, job.spec.workspace]


async def _read_workspaces(fleet: Fleet, names: Sequence[str]) -> Mapping[str, ResultLedger]:
    reader, ordered = await fleet.workspaces().locate([*dict.fromkeys(names)])
    finder = BranchFinder()

    async def read(name: str) -> ResultLedger | None:
        with suppress(Unavailable):  # jobs can be listed while the projection of workspaces is rebuilt
            if (view := await reader.view(name)) is not None:
                return ResultLedger(finder.follow(view), await reader.changes(name))
        return None

    return {result.view.name: result for result in await read_each(read, ordered) if result}


async def _read_view(fleet: Fleet, job: JobState, workspace: ResultLedger | None) -> JobView:
    if not job.ended:
        with suppress(Unavailable):
            return await read_job_view(fleet, job)
    if workspace is None:
        return JobView(job)
    return view_with_changes(job, workspace.changes, workspace.view.choices.restored)
