"""The preflight of a job: `prepare` and the check are tried before any agent is paid."""

from codeconvoy.schemas import ids
from codeconvoy.schemas.job.state import RUNNER_ROLE, JobState
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.results import Checked
from codeconvoy.schemas.tasks import CheckWork, Work


def start_preflight(step: Step) -> bool:
    """Dispatch the preflight if it is due. Return whether the job has to wait for it."""
    spec = step.spec
    task_id = _task_id(step.job)
    has_commands = spec.prepare or spec.check or spec.services or spec.hooks
    if not step.job.switches.has_preflight or not has_commands or task_id in step.tasks:
        return False
    work = CheckWork(
        command=spec.check, prepare=spec.prepare, is_preflight=True, check_report=spec.check_report
    )
    step.send_to_service(task_id, work)
    return True


def is_preflight(work: Work) -> bool:
    return isinstance(work, CheckWork) and work.is_preflight


def preflight_of(job: JobState) -> Checked | None:
    state = job.tasks.get(_task_id(job))
    if state is not None and isinstance(state.result, Checked):
        return state.result
    return None


def needs_confirmation(job: JobState) -> bool:
    """Return whether a job has ended after its preflight, so that its user can decide to go on unchecked."""
    result = preflight_of(job)
    asks = job.spec is not None and job.spec.human.confirms_unchecked
    return asks and result is not None and result.executed and result.checks_nothing


def _task_id(job: JobState) -> str:
    return ids.task_id(job.job_id, "preflight", RUNNER_ROLE, "")
