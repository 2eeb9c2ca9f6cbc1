"""What a job does with kept work if the user's branch fails the check by itself."""

from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.results import Checked, Effect


def control_of(job: JobState) -> str:
    """Return the commit with which kept work is compared if it fails; empty in old logs."""
    if job.imported is not None and job.imported.is_control and not job.membership.has_new_check:
        return job.imported.commit
    return ""


def can_repair(step: Step, failed: Checked) -> bool:
    """Return whether carrying the goals, or calling an author, can give a result that is published."""
    if not failed.is_ref_red or failed.effect is Effect.WORSE:
        return True
    return failed.needs_pass and _can_move(step) and failed.effect is not Effect.HIDDEN


def may_excuse(step: Step) -> bool:
    """Return whether a job has to bring a red ref onto a green branch, since its work can't get another."""
    return step.spec.purpose.is_update and bool(control_of(step.job)) and not _can_move(step)


def _can_move(step: Step) -> bool:
    is_chosen = step.job.imported is not None and step.job.imported.choice is not None
    return is_chosen and not step.spec.branch and step.spec.pull_request is None


def on_red_ref(step: Step, failed: Checked) -> None:
    """Fail an update after its last check, unless its result breaks nothing further and can be published."""
    if failed.effect is Effect.NO_WORSE and not failed.needs_pass:
        return
    ref = step.spec.ref
    further = ", and the result breaks more" if failed.effect is Effect.WORSE else ""
    reason = f"{ref} fails the check by itself{further}: {failed.reason}"
    step.ends(JobStatus.FAILED, f"{reason}\nRemedy: Make {ref} pass the check, and then run `convoy update`")
