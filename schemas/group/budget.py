"""Decides when `convoy tickets` sets its group's budget, and which work a higher budget continues.

The budget belongs to the group's log. A supervisor may restart `tickets --budget 300` months after a person
has raised it to 500, so that option counts only if it differs from the one of the last start.
"""

from codeconvoy.schemas.group.record import GroupTarget, JobGroup


def decide_budget(group: JobGroup, asked_usd: float) -> float:
    """Return the group's budget after a start of `tickets`. `asked_usd` is 0 without `--budget`."""
    present = group.spec
    if not asked_usd or asked_usd == present.asked_usd:
        return present.usd
    if present.asked_usd is None and any(job.issue for job in group.members):
        # An old log does not show who has set the budget, so it may be a person's later change.
        return present.usd or asked_usd
    return asked_usd


def is_funded_again(group: JobGroup, target: GroupTarget) -> bool:
    """Return whether a target that ran out of its group's budget goes on, since the budget was raised."""
    job = target.current
    if not job.obstacles.spent_group or job.has_succeeded or target.is_stopped:
        return False
    if any(not later.is_upkeep for later in target.jobs[target.jobs.index(job) + 1 :]):
        return False  # one stop earns one further job, even if that leaves the work unfinished
    if not job.refused_at_usd and group.spec.asked_usd is None:
        return False  # an old log, on which an upgrade alone must start no work
    return group.spec.usd > max(job.refused_at_usd or job.admitted_at_usd, group.ledger.total.usd)
