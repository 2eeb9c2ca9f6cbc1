"""Turns a user's command for a group into `TargetChanged` facts, for the logs of its targets' jobs."""

from msgspec.structs import replace

from codeconvoy.schemas.group.command import asks_for_same, ci_of, goal_of
from codeconvoy.schemas.group.life import TargetStep
from codeconvoy.schemas.group.record import GroupTarget, JobGroup
from codeconvoy.schemas.job_facts import TargetChanged
from codeconvoy.schemas.job_spec import CiSpec, JobSpec
from codeconvoy.schemas.parts.group_records import TargetRequest, WantedVersion


def restate(
    target: GroupTarget, step: TargetStep, before: JobSpec, now: JobSpec, commit: str
) -> TargetChanged:
    """Return the fact that records what a repeated `convoy run --each` wants of one target.

    `before` and `now` are the target's jobs by the earlier command and by this one. If they differ, `now`
    becomes the wanted job. If the target is done, the fact may ask for another run of the finder. `commit` is
    the present tip of the target's base branch.
    """
    is_same_count = (target.latest.commit, before.until) == (commit, now.until)
    is_counted = is_same_count and not (target.has_changes or step.needs_retry)
    looks = step.is_done and bool(now.until) and not (is_counted or target.is_stopped)
    request = TargetRequest.LOOK if looks else TargetRequest.NONE
    if asks_for_same(before, now, has_changes=target.has_changes):
        return TargetChanged(request=request)
    number = target.wanted.number + 1
    is_same_goal = (goal_of(before), before.until, before.script) == (goal_of(now), now.until, now.script)
    goal_since = target.wanted.goal_since if is_same_goal else number
    wanted = WantedVersion(number=number, goal_since=goal_since, wants_pull=now.pull_request is not None)
    return TargetChanged(request=request, wanted=wanted, wanted_spec=now)


def switch_merging(target: GroupTarget, now: JobSpec) -> dict[str, TargetChanged]:
    """Return the facts, by job id, that turn `--merge` on or off for a target, as the job `now` has it.

    The facts take effect at once, also while a job runs, and renew no limit.
    """
    before = target.merge_switch or next((job.ci for job in reversed(target.jobs) if job.ci), None)
    wanted = ci_of(now) or CiSpec()
    switch = replace(before or wanted, merge=wanted.merge, merge_method=wanted.merge_method)
    if switch == before or not (before or wanted.merge):
        return {}
    if before is None and (target.is_dropped or target.is_stopped):
        return {}  # the fleet would begin to look after its pull request
    fact = TargetChanged(merge_switch=switch)
    # A job that has not begun is not in the record of the pull request, so the latest one is not enough.
    start = max((index for index, job in enumerate(target.jobs) if job.pull), default=0)
    return {job.job_id: fact for job in target.jobs[start:]}


def request_all(group: JobGroup, request: TargetRequest) -> dict[str, TargetChanged]:
    """Return the facts, by job id, that pass a request such as `RETRY` or `STOP` to a group's targets.

    Dropped targets are left out. A target whose own work is still running gets only `STOP`, unless it was
    stopped before. So a retry does not apply to a failure that is yet to come.
    """
    facts = {}
    for target in group.targets.values():
        if target.is_dropped:
            continue
        if request is TargetRequest.STOP or target.is_stopped:
            facts[target.latest.job_id] = TargetChanged(request=request)
        elif all(job.status.ended or job.is_upkeep for job in target.jobs):
            holder = next((job for job in reversed(target.jobs) if job.status.ended), target.latest)
            facts[holder.job_id] = TargetChanged(request=request)
    return facts
