"""Decides what happens to a result if the user's branch, the job's *ref*, fails the check by itself."""

from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.results import Checked, Effect


def control_of(job: JobState) -> str:
    """Return the commit of the user's branch on which the check also runs if the result fails it.

    That run shows whether the result is at fault. Empty in old logs, and if a group has changed the check.
    """
    if job.imported is not None and job.imported.is_control and not job.membership.has_new_check:
        return job.imported.commit
    return ""


def can_repair(step: Step, failed: Checked) -> bool:
    """Return whether a result that has `failed` the check is worth carrying, and giving to its authors.

    It is if the user's branch passes alone, or if the result breaks more than that branch. It also is if only
    a passing result may be published and the work can move to a new workspace, unless the branch's failure
    hides what the result breaks.
    """
    if not failed.is_ref_red or failed.effect is Effect.WORSE:
        return True
    return failed.needs_pass and _can_move(step) and failed.effect is not Effect.HIDDEN


def may_excuse(step: Step) -> bool:
    """Return whether an update may publish a result that fails the check only as the user's branch does.

    That is allowed only if the work can't move to a new branch: the user has named the workspace or the
    branch, or wants a pull request.
    """
    return step.spec.purpose.is_update and bool(control_of(step.job)) and not _can_move(step)


def _can_move(step: Step) -> bool:
    is_chosen = step.job.imported is not None and step.job.imported.choice is not None
    return is_chosen and not step.spec.branch and step.spec.pull_request is None


def on_red_ref(step: Step, failed: Checked) -> None:
    """Fail an update whose last check has failed, and whose user's branch also fails the check by itself.

    The update goes on if its result breaks nothing further, and may be published without passing.
    """
    if failed.effect is Effect.NO_WORSE and not failed.needs_pass:
        return
    ref = step.spec.ref
    further = ", and the result breaks more" if failed.effect is Effect.WORSE else ""
    reason = f"{ref} fails the check by itself{further}: {failed.reason}"
    step.ends(JobStatus.FAILED, f"{reason}\nRemedy: Make {ref} pass the check, and then run `convoy update`")
