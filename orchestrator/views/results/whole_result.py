"""Selects the work that `convoy diff` shows and `convoy apply` merges if they get no id.

That is the ready goals of the current branch, in one part for each workspace. There can be several, since
jobs on a detached `HEAD` do not share a workspace.

Two kinds of work are left out unless the user names one of their jobs: work with its own pull request, which
is merged on the forge, and work in a workspace that the user has named, which is an experiment.
"""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.views.jobs.goals import GoalView
from codeconvoy.orchestrator.views.lookup import find_job, is_ticket
from codeconvoy.orchestrator.views.results.inbox import BranchInbox, read_inbox, read_inbox_of
from codeconvoy.orchestrator.views.results.job_result import JobChanges, read_job_changes
from codeconvoy.orchestrator.views.titles import quoted_titles
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import JobState
from codeconvoy.workers.result.ledger import ResultLedger
from codeconvoy.workers.runtime.projection.undoes import is_undo


class ResultPart(NamedTuple):
    """The pending work in one workspace."""

    changes: JobChanges
    goals: Sequence[GoalView] = ()


class WholeResult(NamedTuple):
    """All pending work for one branch of the user, in one part for each workspace."""

    parts: Sequence[ResultPart]
    """The oldest comes first. If nothing is pending, the only one is the latest job."""
    not_carried: Sequence[GoalView] = ()
    """The goals that no part has, since they are still in a workspace that was replaced."""
    is_discarded: bool = False
    """Nothing is pending, since the user has deleted or reset the result branch."""
    is_of_other_branch: bool = False
    """The branch has had no job, so the latest one of any branch stands in."""
    presumptions: Sequence[str] = ()
    left_out: str = ""
    """A sentence on the work that has its own pull request or workspace, unless that was named."""

    @property
    def ready_parts(self) -> list[ResultPart]:
        """The parts that have a goal which `convoy apply` can merge now."""
        return [part for part in self.parts if any(map(is_applicable, part.goals))]

    @property
    def notes(self) -> tuple[str, ...]:
        notes = tuple(filter(None, (*self.presumptions, self.left_out)))
        if not self.not_carried:
            return notes
        titles = quoted_titles(goal.title for goal in self.not_carried)
        return (f"Not included until you run `convoy update`: {titles}", *notes)


def is_applicable(goal: GoalView) -> bool:
    """Return whether `convoy apply` may merge a ready goal now.

    It may once the goal's job has ended. While the job runs, it may only if the job has the gate and opens no
    pull request. A job without the gate is checked only at its end, and a pull request is opened only then.
    """
    job = goal.jobs[0]
    return job.ended or (job.gate.is_wanted and job.spec is not None and job.spec.pull_request is None)


async def read_whole_result(fleet: Fleet, directory: Path) -> WholeResult:
    """Return the pending work for the branch that is checked out in `directory`.

    If that branch has had no job, return the changes of the user's latest job.

    Raises:
        BadInput: there is no job yet, or the only work is that of issues.
        Unavailable: the projection is too far behind.
    """
    if (inbox := await read_inbox(fleet, directory)) is None:
        changes = await read_job_changes(fleet, await find_job(fleet.jobs(), None))
        return WholeResult([ResultPart(changes)], is_of_other_branch=True)
    started = [view.job for view in inbox.views if not is_ticket(view.job)]
    if not started and inbox.left_out:
        raise BadInput("result", "you have started no job for this branch", inbox.left_out)
    job = inbox.result_job
    if (
        inbox.separate_workspace(job) and started
    ):  # nothing is ready to apply, so the user's latest job stands in
        job = started[-1]
    return (await whole_result_of(fleet, inbox, job))._replace(left_out=inbox.left_out)


async def read_whole_result_of(fleet: Fleet, job: JobState) -> WholeResult:
    if (inbox := await read_inbox_of(fleet, job)) is None:
        return WholeResult([ResultPart(await read_job_changes(fleet, job))])
    return await whole_result_of(fleet, inbox, job)


async def whole_result_of(fleet: Fleet, inbox: BranchInbox, job: JobState) -> WholeResult:
    """Return the pending work of `inbox` that `convoy apply` merges together with that of `job`."""
    left_out = "" if inbox.separate_workspace(job) else inbox.left_out
    inbox = inbox.part_with(job)
    latest = await read_job_changes(fleet, inbox.result_job, inbox)
    not_carried = [goal for goal in inbox.to_update if _is_replaced(inbox, goal.workspace)]
    parts = []
    for name, ledger in inbox.workspaces.items():
        goals = [goal for goal in inbox.to_apply if goal.workspace == name]
        if _is_replaced(inbox, name):
            goals = [goal for goal in goals if goal.is_to_take_out]
        if goals or any(not job.ended and job.imported for job in inbox.pending_jobs(name)):
            parts.append(ResultPart(_changes_in(inbox, ledger, goals, latest), goals))
    if latest.workspace and (known := inbox.workspaces.get(latest.workspace.name)):
        latest = replace(latest, workspace=replace(latest.workspace, applied=known.applied))
        if known.is_discarded and not parts:
            return WholeResult([ResultPart(latest)], not_carried, is_discarded=True)
    return WholeResult(
        parts or [ResultPart(latest)], not_carried, presumptions=inbox.presumptions, left_out=left_out
    )


def _is_replaced(inbox: BranchInbox, workspace: str) -> bool:
    return inbox.newest_workspace(workspace) != workspace


def _changes_in(
    inbox: BranchInbox, ledger: ResultLedger, goals: Sequence[GoalView], latest: JobChanges
) -> JobChanges:
    name = ledger.view.name
    jobs = inbox.pending_jobs(name) or [job for goal in goals for job in goal.jobs]
    joined = []
    if latest.workspace is not None and latest.workspace.name == name:
        related = {job.job_id for job in latest.jobs}
        joined = [job for job in jobs if job.job_id not in related]
        jobs = sorted((*joined, *latest.jobs), key=lambda job: job.submitted_at)
    settled = ledger.applied
    if _is_replaced(inbox, name):
        undoes = {change.number for change in ledger.pending if is_undo(change)}
        settled = settled.with_numbers(
            change.number for change in ledger.changes if change.number not in undoes
        )
    attempts = [view.job for view in inbox.views]
    return JobChanges(
        jobs, ledger.view, ledger.changes, joined=joined, applied=settled, attempts=attempts, inbox=inbox
    )
