"""Plans an update: the job without goals that brings a result up to the tip of the user's branch."""

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.applying.deleted_branch import deleted_branch_advice
from codeconvoy.orchestrator.actions.applying.record_applied import record_applied
from codeconvoy.orchestrator.actions.continuing.continuation import Continuation
from codeconvoy.orchestrator.actions.continuing.limits import with_limits_of
from codeconvoy.orchestrator.actions.continuing.successor import plan_successor
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.views.lookup import current_job
from codeconvoy.schemas import ids
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.branch.carrying import has_all_goals
from codeconvoy.schemas.job.cost import on_account_of
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job.steering.follow_up import is_replaceable, with_free_choice, with_tasks
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import JobMode, JobSpec, Retry
from codeconvoy.schemas.parts.pull_records import RetestOutcome
from codeconvoy.workers.git.incoming import contains
from codeconvoy.workers.git.remote.partial_clones import fetch_history, open_with_files
from codeconvoy.workers.git.source import Source
from codeconvoy.workers.git.writing.publish import branch_tip
from codeconvoy.workers.job_projection.job_search import jobs_around
from codeconvoy.workers.project_settings.choice import choose_settings
from codeconvoy.workers.project_settings.files import SettingsFiles
from codeconvoy.workers.result.directories import held_to, present_job, present_jobs
from codeconvoy.workers.result.goals import origins_of
from codeconvoy.workers.result.identity import read_followed, redirect
from codeconvoy.workers.result.included_work import has_outdated_base
from codeconvoy.workers.result.ledger import ResultLedger
from codeconvoy.workers.result.lifetime import why_surplus
from codeconvoy.workers.result.observing import ResultBranch, observe
from codeconvoy.workers.result.passes import passed_commits
from codeconvoy.workers.runtime.projection.protocol import WorkspaceView


async def update(fleet: Fleet, job: JobState, usd: float | None = None) -> Continuation:
    """Plan the update of the result that holds a job's work.

    There is no successor if the result is up to date, or if an update of it is running.

    Args:
        job: any job of that result.
        usd: the budget for authors whose changes no longer fit; None: that of the result's last job.

    Raises:
        BadInput: the job has no result, its result was deleted, or its repository or its ref is gone.
    """
    jobs = await jobs_around(fleet.jobs(), job)
    job = current_job(job, jobs)
    inbox = await record_applied(fleet, job)
    name = job.spec.workspace if job.spec and job.imported and not job.spec.setup else ""
    is_advised = False
    if inbox is not None:
        if inbox.needs_sync:
            reason = f"the result does not fit your {inbox.branch}, and the fleet sees only the remote's"
            raise BadInput("ref", reason, f"First, on that branch: {inbox.divergence.advice}")
        name = inbox.newest_workspace(name)
        is_advised = any(inbox.newest_workspace(goal.workspace) == name for goal in inbox.to_update)
    view = await read_followed(fleet.workspaces(), name) if name else None
    if view is None:
        short = job.job_id[:SHORT_ID]
        raise BadInput(
            "job", f"{short} has no result to update", f"See what became of it: convoy watch {short}"
        )
    on_result = [other for other in jobs if _has_worked_on(other, view)] or [job]
    if running := next((other for other in on_result if not other.ended), None):
        # An update that is under way is joined. After a crash, that gives it workers again.
        is_joined = running.purpose.is_update and running.ends_as is None
        return Continuation(running, is_ending=not is_joined)
    latest = on_result[0]
    if advice := await asyncio.to_thread(deleted_branch_advice, view, latest.job_id):
        raise BadInput("ref", f"the result follows {view.base.ref}, which was deleted", advice)
    planned = plan_update(view, on_result, jobs)
    spec = await plan_successor(fleet, _giver_of_settings(on_result), planned, usd)
    ledger = ResultLedger(view, await fleet.workspaces().changes(view.name))
    may_move = is_replaceable(latest, jobs)
    is_complete = has_all_goals(latest) and not (is_advised or ledger.unsettled)
    origins = origins_of(view, ledger.changes, jobs)
    has_passed = partial(_has_passed, view, on_result, origins, spec)
    if is_complete and await asyncio.to_thread(
        _is_up_to_date, ledger, fleet.cache, may_move=may_move, has_passed=has_passed
    ):
        return Continuation(latest)
    return Continuation(latest, successor=spec)


def _has_passed(
    view: WorkspaceView,
    on_result: Sequence[JobState],
    origins: Sequence[JobState],
    planned: JobSpec,
    source: Source,
) -> bool:
    """Return whether a result has passed all checks that its update would run, and `convoy apply` too."""
    files = SettingsFiles.at(source.repo, source.commit)
    files = files.with_earlier_edits(planned.given.uncommitted if planned.given else ())
    own = present_job(files, _giver_of_settings(on_result), planned)
    choice = choose_settings(files, own, present_jobs(files, origins).values(), is_update=True)
    spec = choice.spec
    commit = view.published.commit if view.published else ""
    if spec.check and commit not in passed_commits(view, on_result, spec):
        return False
    others = choice.checks_besides(spec.directory)
    latest = on_result[0]
    if latest.imported is None or latest.status is not JobStatus.SUCCEEDED:
        return not others
    return all(check in (view.base.gate or latest.imported).other_checks for check in others)


def _has_worked_on(job: JobState, view: WorkspaceView) -> bool:
    spec = job.spec
    return (
        spec is not None
        and spec.workspace == view.name
        and job.imported is not None
        and not spec.changes_nothing
    )


def _giver_of_settings(on_result: Sequence[JobState]) -> JobState:
    """Return the latest job that is no follow-up, which may have had only the rest of a budget."""
    return next((one for one in on_result if not one.purpose.is_follow_up), on_result[0])


def plan_update(view: WorkspaceView, on_result: Sequence[JobState], jobs: Sequence[JobState]) -> JobSpec:
    """Return the spec of the update job that brings the workspace `view` up to the tip of the user's branch.

    `on_result` has the jobs that have worked in the workspace, the latest first. The update takes its
    settings from them.
    """
    job = _giver_of_settings(on_result)
    assert job.spec is not None, "the job has worked on the result"
    # If two users ask at the same moment, the work is still paid for once.
    updates = [other.job_id for other in jobs if other.purpose.is_update and other.ended]
    key = ids.derived("update", view.name, on_result[0].job_id, *updates[:1])
    spec = with_tasks(
        job.spec, (), Retry(follow_up=key, rules=job.rule_texts, notes=job.notes, is_update=True)
    )
    escalate = spec.escalate if job.spec.mode is JobMode.GOALS else ""
    spec = replace(redirect(on_account_of(job, spec), view.base), ref=view.base.ref, escalate=escalate)
    spec = with_limits_of(on_result[0], held_to(spec, view.base, on_result))
    spec = replace(spec, internet=False)  # it also covers the goals of jobs that have not asked for the web
    spec = replace(spec, gate=True, preflight=job.spec.preflight)  # only a gate finds the goal at fault
    if any(one.pull.retest and one.pull.retest.outcome is RetestOutcome.FAILED for one in on_result):
        # The check runs on the base alone. A preflight could take the broken merge for a missing tool.
        spec = replace(spec, preflight=False)
    link = view.published.pull_request if view.published else None
    if link is not None and link.commit:
        return replace(spec, pull_request=link.settings)
    return with_free_choice(job, spec, jobs)


def _is_up_to_date(
    ledger: ResultLedger, cache: Path, *, may_move: bool, has_passed: Callable[[Source], bool]
) -> bool:
    """Return whether a whole result is on its branch, and was applied or has passed with the ref's tip.

    Raises:
        BadInput: the user has deleted the result, so an update would succeed without its goals.
    """
    view = ledger.view
    published = view.published
    if published is None or published.change < view.changes or published.pull_request is not None:
        return False  # only the git worker reads the base of a pull request
    source = open_with_files(view.base.repository, view.base.ref, cache)
    tip = branch_tip(source, view.base.branch) or published.commit
    if tip != published.commit or tip not in source.repo:
        return False
    fetch_history(source.repo, view.base.commit, source.commit)
    seen = observe(source.repo, ResultBranch.of(source.repo, view, tip), source.commit)
    if seen.is_exhausted or not published.change:
        return True
    if is_deleted(view, source):
        reason = f"its result branch {view.base.branch} was deleted"
        raise BadInput("job", reason, "To get it back: convoy publish JOB")
    if may_move and why_surplus(ResultLedger(view, ledger.changes, seen), is_update=True):
        return False
    if has_outdated_base(source.repo, view.base):
        return False
    # After a reset, the result contains the ref's tip, and also the commits that the ref has dropped.
    return contains(source.repo, tip, source.commit) and not seen.has_foreign and has_passed(source)


def is_deleted(view: WorkspaceView, source: Source) -> bool:
    """Return whether the user has deleted the branches on which a result was published."""
    published = view.published
    if published is None or not (published.change or published.red_branch):
        return False
    branches = filter(None, (view.base.branch, published.red_branch))
    return all(branch_tip(source, branch) is None for branch in branches)
