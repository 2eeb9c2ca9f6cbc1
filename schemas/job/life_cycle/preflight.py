"""The preflight of a job: `prepare` and the check are tried before anything lands.

1. Coding agents start at the same time as the preflight. Their tasks have `awaits_preflight`.
2. A worker neither checks nor proposes the edits of such a task until `is_cleared` holds. The round does not
   time out meanwhile. If the same commands have passed an earlier preflight, the edits are proposed at once:
   the gate checks them, and then waits for the preflight.
3. If the preflight ends the job or gives no verdict, these rounds are voided. A retry continues their drafts.
"""

from msgspec.structs import replace

from codeconvoy.schemas.job.state import JobState, TaskStatus, preflight_id
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import JobMode
from codeconvoy.schemas.results import Checked
from codeconvoy.schemas.tasks import CheckWork, PlanWork, Work


def start_preflight(step: Step) -> bool:
    """Dispatch the preflight if it is due, and return whether it was."""
    spec = step.spec
    task_id = preflight_id(step.job.job_id)
    has_commands = spec.prepare or spec.check or spec.services or spec.hooks
    if not step.job.switches.has_preflight or not has_commands or task_id in step.tasks:
        return False
    work = CheckWork(
        command=spec.check, prepare=spec.prepare, is_preflight=True, check_report=spec.check_report
    )
    step.send_to_service(task_id, work)
    return True


def holds_agents(step: Step) -> bool:
    """Return whether a job's agents start only after its preflight has ended, instead of beside it.

    The agents of a group or a campaign wait, since many would be paid while nobody watches. So does a model
    that edits a single file, since it has no draft that a retry could continue.
    """
    spec = step.spec
    has_only_goals = JobMode.FILES not in spec.mode and not (spec.group or spec.until)
    return not (step.job.switches.overlaps_preflight and has_only_goals)


def follow_preflight(step: Step) -> None:
    """If the preflight has just ended, handle the rounds of the agents that have started beside it.

    If their changes may land, their time limits start again. Otherwise the rounds are voided.
    """
    task_id = preflight_id(step.job.job_id)
    before = step.before.tasks.get(task_id)
    if (
        before is None
        or not before.status.is_open
        or step.tasks[task_id].status.is_open
        or holds_agents(step)
    ):
        return
    may_go_on = is_cleared(step)
    if not may_go_on:
        step.ends(JobStatus.FAILED, step.tasks[task_id].reason)
    for state in [state for state in step.tasks.values() if state.task.awaits_preflight]:
        # A planner has no draft, so only its finished plan keeps what it has cost.
        is_planning = isinstance(state.task.work, PlanWork) and bool(step.tally.turns)
        if not (may_go_on or is_planning):
            step.abandon(state.task.task_id)
        elif state.status is TaskStatus.DISPATCHED:
            step.put_task(replace(state, deadline=step.no_deadline_yet))


def is_preflight(work: Work) -> bool:
    return isinstance(work, CheckWork) and work.is_preflight


def preflight_of(job: JobState | Step) -> Checked | None:
    state = job.tasks.get(preflight_id(job.job.job_id if isinstance(job, Step) else job.job_id))
    if state is not None and isinstance(state.result, Checked):
        return state.result
    return None


def is_cleared(job: JobState | Step) -> bool:
    """Return whether the preflight has a verdict with which changes may land."""
    result = preflight_of(job)
    return result is not None and result.executed and not needs_confirmation(job)


def needs_confirmation(job: JobState | Step) -> bool:
    """Return whether the preflight found that nothing would be checked, and the user wants to be asked.

    The job then ends, so that its user can decide to go on without a check.
    """
    result = preflight_of(job)
    asks = job.spec is not None and job.spec.human.confirms_unchecked
    return asks and result is not None and result.executed and result.checks_nothing
