"""The last tasks of a job: its check, and the publication of what has passed it.

A person may push to the branch between the two. Then both are repeated, a bounded number of times.
"""

from codeconvoy.schemas import ids
from codeconvoy.schemas.job.branch.carrying import describe_lacking
from codeconvoy.schemas.job.branch.red_ref import control_of, may_excuse
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.parts.group_records import TargetRequest
from codeconvoy.schemas.results import UNKNOWN_SNAPSHOT, Checked, Published
from codeconvoy.schemas.tasks import CheckWork, PublishWork

MAX_CHECKS = 3


def start_check(step: Step) -> bool:
    """Dispatch the check if it is due. Return whether the job has to wait for it."""
    job = step.job
    spec = step.spec
    checks = _tasks(step, "check")
    publications = _tasks(step, "publish")
    work = last_check_work(step)
    has_changes = bool(step.tally.changes)
    if publications:
        result = publications[-1].result
        may_repeat = len(publications) == len(checks) < MAX_CHECKS and not job.is_cancel_requested
        is_due = may_repeat and isinstance(result, Published) and result.needs_check
    else:  # a gate's branch gets no change without a check
        inherits_check = (work.shared or work.other_checks) and not spec.changes_nothing
        has_check = spec.check or inherits_check or (job.has_gate and spec.retry.other_checks)
        has_command = has_check or (spec.prepare and job.switches.has_fresh_check and not spec.plan_only)
        # A person's commit, which accepts or fixes the last problems, may be all that a retry has to publish.
        may_publish = has_changes or (job.switches.guides_campaign and spec.purpose.is_retry)
        owes_check = job.ends_as is None or (job.gate.has_landed_warm and not job.is_cancel_requested)
        is_due = owes_check and not checks and bool(has_command or (job.has_gate and may_publish))
    if is_due:
        step.send_to_service(_task_id(step, "check", len(checks)), work)
    return is_due


def last_check_work(step: Step) -> CheckWork:
    """Return the run of the check that decides whether the job's result passes."""
    job = step.job
    spec = step.spec
    return CheckWork(
        command=spec.check,
        prepare=spec.prepare,
        check_report=spec.check_report,
        is_fresh=job.switches.has_fresh_check,
        has_changes=bool(step.tally.changes) or not job.switches.has_fresh_check,
        control=control_of(job) if spec.purpose.is_update else "",
        may_excuse=may_excuse(step),
        shared=job.imported.shared_check if job.imported and not spec.check else None,
        other_checks=job.imported.other_checks if job.imported else (),
    )


def start_publication(step: Step) -> bool:
    """Dispatch the publication if it is due. Return whether the job has to wait for it."""
    checks = len(_tasks(step, "check"))
    publications = len(_tasks(step, "publish"))
    if step.job.imported is None or step.spec.changes_nothing or publications >= max(1, checks):
        return False
    if step.job.membership.request is TargetRequest.DROP:
        return False
    work = PublishWork(checked=_last_passed(step), pull_request=step.spec.pull_request)
    step.send_to_service(_task_id(step, "publish", publications), work)
    return True


def publication_failure(step: Step) -> str:
    """Return why a finished job's work is not on its result branch or pull request; empty if it is."""
    publications = _tasks(step, "publish")
    published = step.job.published
    if publications and publications[-1].status is not TaskStatus.DONE:
        return f"not published: {publications[-1].reason}"
    if published is not None and published.awaits_update:
        if step.spec.purpose.is_update and describe_lacking(step):
            return ""  # it has no work of its own, and its end names the lacking goals
        return f"not published: {published.branch} stays as it was until all its goals are carried"
    if published is not None and _last_passed(step) != UNKNOWN_SNAPSHOT and not published.checked_commit:
        return f"the work has passed the check, but not with what people have put on {published.branch!a}"
    if step.spec.pull_request and published and published.pull_request and published.pull_request.problem:
        return f"the work is on {published.branch}, but {published.pull_request.problem}"
    return ""


def has_failed_to_publish(job: JobState) -> bool:
    states = (job.tasks.get(ids.task_id(job.job_id, "publish", "", "", n)) for n in range(MAX_CHECKS))
    publications = [state for state in states if state]
    return bool(publications) and publications[-1].status is not TaskStatus.DONE


def last_check(job: JobState | Step) -> Checked | None:
    job_id = job.job.job_id if isinstance(job, Step) else job.job_id
    states = (job.tasks.get(ids.task_id(job_id, "check", "", "", n)) for n in reversed(range(MAX_CHECKS)))
    return next((state.result for state in states if state and isinstance(state.result, Checked)), None)


def _last_passed(step: Step) -> int:
    results = (state.result for state in _tasks(step, "check"))
    passed = (result.snapshot for result in results if isinstance(result, Checked) and result.passed)
    return max(passed, default=UNKNOWN_SNAPSHOT)


def _tasks(step: Step, kind: str) -> list[TaskState]:
    task_ids = (_task_id(step, kind, ordinal) for ordinal in range(MAX_CHECKS))
    return [step.tasks[task_id] for task_id in task_ids if task_id in step.tasks]


def _task_id(step: Step, kind: str, ordinal: int) -> str:
    return ids.task_id(step.job.job_id, kind, "", "", ordinal)
