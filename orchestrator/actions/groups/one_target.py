"""Drops one target from its group, as `convoy cancel` does, and resumes it, as `convoy retry` does."""

import asyncio
import os
from collections.abc import Callable

from msgspec.structs import replace

from codeconvoy.orchestrator.actions.cancel import cancel
from codeconvoy.orchestrator.actions.continuing.continuation import Continuation
from codeconvoy.orchestrator.actions.continuing.retry import retry
from codeconvoy.orchestrator.actions.groups.next_job import NextJob, read_wanted
from codeconvoy.orchestrator.actions.pull_requests.wishes import (
    await_report,
    cancel_upkeeps,
    current_records,
    request_report,
)
from codeconvoy.orchestrator.fleet.client_records import user_name, write_fact
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.fleet.wording import SHORT_ID
from codeconvoy.orchestrator.views.lookup import ANY_GOAL, find_job
from codeconvoy.orchestrator.views.pull_requests.pull_status import ended_urls, read_group_pulls
from codeconvoy.schemas.budget import dollars
from codeconvoy.schemas.errors import BadInput, ConvoyError
from codeconvoy.schemas.group.life import plan_resumption
from codeconvoy.schemas.group.record import GroupTarget, JobGroup, target_of
from codeconvoy.schemas.job.state import JobState, TaskState
from codeconvoy.schemas.job_facts import TargetChanged
from codeconvoy.schemas.parts.group_records import StartCause, TargetRequest
from codeconvoy.workers.forge.base_branch import fetch_base
from codeconvoy.workers.git.source import open_source
from codeconvoy.workers.llm.safeguards.usage_limit import forget_usage_limits
lazy from codeconvoy.orchestrator.actions.project.survey import survey


async def drop_target(fleet: Fleet, job: JobState, reason: str) -> str:
    """Drop a job's target from its group: cancel its open jobs, and end the upkeep of its pull request.

    The group leaves the target out from now on. Return a note for the user.
    """
    group, target = await find_job_target(fleet, job)
    await write_fact(fleet, target.latest.job_id, TargetChanged(request=TargetRequest.DROP))
    for member in target.jobs:
        if not member.status.ended:
            await cancel(fleet, member.job_id, user_name(), reason, drops_target=True)
    note = f"Group {group.spec.name} has dropped {target.latest.target}"
    if target.pull and target.pull.url not in ended_urls(await read_group_pulls(fleet.jobs(), group)):
        await cancel_upkeeps(fleet, [target.pull.workspace], reason)
        note += f", but {target.pull.url} is still open"
    return f"{note}. To take it back: convoy retry {job.job_id[:SHORT_ID]}"


async def retry_target(
    fleet: Fleet, job: JobState, usd: float | None, settings: Settings, on_note: Callable[[str], None]
) -> Continuation:
    """Continue the target of a group's job, also if it was dropped or its pull request was closed."""
    group, target = await find_job_target(fleet, job)
    if target.budget_usd and usd is not None and usd <= target.usd:
        reason = f"it is the total for the ticket, which has cost {dollars(target.usd)} already"
        raise BadInput("--budget", reason, "Give a higher amount")
    if usd is not None and usd < target.budget_usd:
        reason = f"the ticket has {dollars(target.budget_usd)}, and that can only be raised"
        raise BadInput("--budget", reason, "Give a higher amount, or leave it out")
    has_one_goal = group.command is not None or bool(target.ticket)
    is_one_of_several = not (has_one_goal or target.is_dropped) and target.has_several_submissions
    if is_one_of_several:  # a producer's jobs on one repository may have different goals
        return await retry(fleet, job.job_id, usd)
    if target.present_pull:
        await _refresh_pull(fleet, target.present_pull.workspace, on_note)
        group, target = await find_job_target(fleet, job)
    if not target.current.status.ended:
        return await retry(fleet, target.current.job_id, usd)
    job = await find_job(fleet.jobs(), target.current.job_id)
    pulls = await read_group_pulls(fleet.jobs(), group)
    cause = plan_resumption(target, pulls)
    has_ended_pull = target.present_pull is not None and target.present_pull.url in ended_urls(pulls)
    if (
        has_ended_pull
        and cause is not StartCause.AFRESH
        and await _has_clean_base(fleet, target, settings, on_note)
    ):
        cause = StartCause.AFRESH  # its owners have made the change themselves, which the fleet now confirms
    is_raised = 0 < target.budget_usd < (usd or 0)
    if cause is None and is_raised and target.present_pull and not has_ended_pull:
        cause = StartCause.APPLY  # its upkeep goes on with the new amount
    if cause is None or (spec := await NextJob(fleet, group, target).plan(cause)) is None:
        return Continuation(job)
    await forget_usage_limits(fleet.redis, fleet.redis_prefix)  # the user may have raised one
    budget = spec.budget if usd is None else spec.budget.with_usd(usd)
    successor = replace(spec, budget=budget, retry=replace(spec.retry, resumes_target=True))
    return Continuation(job, successor=successor)


async def find_ticket_author(fleet: Fleet, job: JobState) -> TaskState | None:
    """Return the task of the agent that works on the ticket to which a job belongs.

    Return None if the job belongs to no ticket, or if the ticket does not have exactly one goal.
    """
    if job.spec is None or not job.spec.ticket:
        return None
    _, target = await find_job_target(fleet, job)
    jobs = await fleet.jobs().load(member.job_id for member in target.attempt)
    authors = [state for one in jobs for state in one.tasks.values() if ANY_GOAL.fits(state)]
    return authors[0] if len({state.task.goal_id for state in authors}) == 1 else None


async def _refresh_pull(fleet: Fleet, workspace: str, on_note: Callable[[str], None]) -> None:
    """Wait for a new report, since the user may have closed the pull request a moment ago."""
    record = (await current_records(fleet, [workspace])).get(workspace)
    if record is None or not await request_report(fleet, record):
        return
    on_note("Looking at its pull request…")
    if not await await_report(fleet, workspace):
        on_note("Note: no git worker has looked at it, so its last known state applies")


async def _has_clean_base(
    fleet: Fleet, target: GroupTarget, settings: Settings, on_note: Callable[[str], None]
) -> bool:
    """Run the finder on this machine, as a dry run does. A job would first pay for carrying the work."""
    spec = await read_wanted(fleet.jobs(), target)
    if not spec.until or spec.pull_request is None:
        return False
    on_note("Counting the problems on its base…")
    try:
        source = await asyncio.to_thread(open_source, spec.repository, "HEAD", fleet.cache)
        base = await asyncio.to_thread(fetch_base, source, spec.pull_request, os.environ, follows_user=True)
        return not (await survey(replace(spec, ref=base.source.commit), settings)).problems
    except ConvoyError as error:
        on_note(f"Note: the problems can't be counted here, so the earlier work is carried over: {error}")
        return False


async def find_job_target(fleet: Fleet, job: JobState) -> tuple[JobGroup, GroupTarget]:
    assert job.spec is not None, "a group's job was submitted"
    assert job.spec.group is not None, "the job is in a group"
    async with fleet.bus.reader() as reader:
        ends = await fleet.job_log_ends(reader).of_all()
    if (group := await fleet.jobs().group(job.owner, job.spec.group.name, ends, [job.spec.ticket])) is None:
        raise BadInput("job", f"{job.job_id} was erased", "`convoy jobs` lists the others")
    return group, group.targets[target_of(job.spec)]
