"""What a job does with kept work if the user's branch fails the check by itself."""

from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.results import Checked, Effect


def control_of(job: JobState) -> str:
    """Return the commit with which kept work is compared if it fails; empty in old logs."""
    if job.imported is not None and job.imported.is_control:
        return job.imported.commit
    return ""


def can_repair(step: Step, failed: Checked) -> bool:
    """Return whether carrying the goals, or calling an author, can give a result that is published."""
    if not failed.is_ref_red:
        return True
    if not failed.needs_pass:
        return failed.effect is Effect.WORSE
    is_chosen = step.job.imported is not None and step.job.imported.choice is not None
    can_move = is_chosen and not step.spec.branch and step.spec.pull_request is None
    return can_move and failed.effect is not Effect.HIDDEN


def on_red_ref(step: Step, failed: Checked) -> None:
    """Fail an update after its last check, unless its result breaks nothing further and can be published."""
    if failed.effect is Effect.NO_WORSE and not failed.needs_pass:
        return
    ref = step.spec.ref
    further = ", and the result breaks more" if failed.effect is Effect.WORSE else ""
    reason = f"{ref} fails the check by itself{further}: {failed.reason}"
    step.ends(JobStatus.FAILED, f"{reason}\nRemedy: Make {ref} pass the check, and then run `convoy update`")
