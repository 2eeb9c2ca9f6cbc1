"""How many steps of a plan can run at once."""

from codeconvoy.schemas.budget import cap_of
from codeconvoy.schemas.job.scheduling.pacing import goals_to_run
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job.state_parts.campaign_progress import agents_of


def width_of(job: JobState, worker_slots: int) -> int:
    """Return the number of agents that `parallel`, the workers and the budget allow.

    `worker_slots` is the number of agents that the running workers can run together; 0 if it is unknown.
    """
    assert job.spec is not None, "only a submitted job is planned"
    limits = [limit for limit in (job.spec.parallel, worker_slots) if limit]
    width = min(limits, default=agents_of(job.spec))
    roles = {task.role for task in job.listed_tasks} or set(job.spec.pipeline.generate)
    is_free = roles <= set(job.switches.free_roles)
    if job.switches.paces_goals and not is_free:
        rest = cap_of(job.spec.budget).nano_usd - job.ledger.spent.nano_usd
        width = goals_to_run(rest, job.slots.costs.updated(open={}), working=(), waiting=[0] * width)
    return max(1, width)
