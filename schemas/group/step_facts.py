"""Describes a group's target as `ResultFacts`, from which `next_step` chooses the command to advise.

It needs only the group's record.
"""

from dataclasses import replace

from codeconvoy.schemas.group.life import Limit, TargetStep
from codeconvoy.schemas.group.record import GroupTarget
from codeconvoy.schemas.group.states import TargetState
from codeconvoy.schemas.ids import SHORT_ID
from codeconvoy.schemas.next_step import ResultFacts
from codeconvoy.schemas.text.advice import qualify_group


def gather_target_facts(
    target: GroupTarget, step: TargetStep, row: str = "", *, is_group_working: bool
) -> ResultFacts:
    """Return why a target's work has stopped or may not begin, as the facts that `next_step` reads.

    Pass `row`, the target's name in the group's table, if the advice is for that table. There, one retry of
    the group continues all targets.

    If `is_group_working`, no approval of the pilot is advised, since the pilot has not ended. Nor is a higher
    budget advised for a repository, which may only be waiting for an estimate of its cost.
    """
    job = target.current
    group = qualify_group(job.owner, job.group.name)
    name = f"{group}:{row}" if row else job.job_id[:SHORT_ID]
    facts = ResultFacts(
        group=group,
        stopped_job=name,
        closed_target=name if step.state is TargetState.CLOSED else "",
        awaits_group_approval=step.limit is Limit.PILOT and not is_group_working,
        lacks_group_budget=step.limit is Limit.BUDGET and (bool(target.ticket) or not is_group_working),
        has_work_left=step.needs_retry,
        needs_group_retry=step.needs_retry and bool(row),
    )
    if not step.is_unfinished:
        return facts
    later = target.jobs[target.jobs.index(job) + 1 :]
    facts = job.obstacles.add_to(facts, {goal for one in later for goal in one.finished_goals})
    # If a later update has not made up for the job, another one would not either.
    return replace(facts, lacks_carried_goals=False) if later else facts
