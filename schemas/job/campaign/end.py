"""The end of a campaign. It has succeeded only if a fresh run of its finder on the branch lists nothing."""

from codeconvoy.schemas import ids
from codeconvoy.schemas.job.campaign.accepted import why_accepted_may_hide
from codeconvoy.schemas.job.campaign.memory import why_resisted
from codeconvoy.schemas.job.campaign.task_goal import count_of, describe_left
from codeconvoy.schemas.job.campaign.tasks import demand_of, why_stopped
from codeconvoy.schemas.job.campaign_finder import finder_of
from codeconvoy.schemas.job.state import RUNNER_ROLE
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.parts.findings import count_silenced, silenced_label
from codeconvoy.schemas.results import Found
from codeconvoy.schemas.tasks import FindWork
from codeconvoy.schemas.text.excerpts import MAX_CAUSE_CHARS

_COUNTED_ENDS = (JobStatus.SUCCEEDED, JobStatus.PARTIAL, JobStatus.BUDGET_EXHAUSTED)
"""A campaign that was cancelled, timed out or failed ends without a further run of its finder."""


def expected_outcome(step: Step) -> tuple[JobStatus, str]:
    """Return the status and the reason of a campaign without further tasks: partial if problems are left.

    The finder's last run, on the published branch, can still change that outcome.
    """
    if step.job.campaign.left:
        return JobStatus.PARTIAL, _why_left(step)
    return JobStatus.SUCCEEDED, ""


def start_last_count(step: Step) -> bool:
    """Dispatch the finder's last run, on the published branch, if it is due. Return whether it was."""
    job = step.job
    task_id = _last_count_id(step)
    if not job.campaign.curve or job.published is None or task_id in step.tasks:
        return False
    if job.ends_as not in _COUNTED_ENDS or job.is_cancel_requested:
        return False
    work = FindWork(finder=finder_of(step.spec), demand=demand_of(step, 0), published=job.published.change)
    step.send_to_service(task_id, work)
    return True


def campaign_outcome(step: Step, status: JobStatus, reason: str) -> tuple[JobStatus, str]:
    """Return how a campaign ends, given the status and the reason that an ordinary job would have."""
    campaign = step.job.campaign
    last = step.tasks.get(_last_count_id(step))
    if not campaign.curve:
        return status, reason
    if last is not None and not isinstance(last.result, Found):
        return JobStatus.FAILED, f"the problems on the branch were not counted: {last.reason}"
    if status is JobStatus.SUCCEEDED and last is None:
        return JobStatus.CANCELLED, "cancelled before the problems on the branch were counted"
    if status is JobStatus.SUCCEEDED and campaign.left:
        status = JobStatus.PARTIAL
        reason = "the finder lists them on the branch, though its run before did not"
    if status is JobStatus.SUCCEEDED and (hidden := why_accepted_may_hide(step.spec, campaign)):
        status = JobStatus.PARTIAL
        reason = hidden
    if campaign.miscount:
        reason = "; ".join(filter(None, (reason, str(campaign.miscount))))
    retry = step.spec.retry
    earlier = f"silenced in {count_of(retry.silenced, 'place')} before this retry" if retry.silenced else ""
    if not campaign.start and not campaign.left and not campaign.accepted:
        return status, "; ".join(filter(None, (reason or "the finder lists no problem", earlier)))
    counts = describe_left(campaign.start, campaign.left, campaign.trend.risen)
    if campaign.accepted:
        counts += f", besides {campaign.accepted:,} accepted"
    findings = [finding for state in step.tasks.values() for finding in state.weakened]
    silenced = count_silenced(findings)
    silenced_note = f"{silenced_label(findings)} in {count_of(silenced, 'place')}" if silenced else ""
    parts = (counts, silenced_note, earlier, reason)
    status = JobStatus.PARTIAL if status is JobStatus.BUDGET_EXHAUSTED else status
    return status, "; ".join(filter(None, parts))


def _why_left(step: Step) -> str:
    campaign = step.job.campaign
    stopped = why_stopped(step.spec, campaign)
    first = next((example for example in campaign.examples if example.task_id), None)
    if first is None:
        return stopped
    why = " ".join(why_resisted(step, first.task_id).split())[:MAX_CAUSE_CHARS]
    return "; ".join(filter(None, (stopped, f"{first.problem.path or first.problem.text}: {why}")))


def _last_count_id(step: Step) -> str:
    return ids.task_id(step.job.job_id, "last count", RUNNER_ROLE, "")
