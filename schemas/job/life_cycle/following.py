"""Keeps a job's result on top of the user's branch, before the job's own work and again after it.

    import ─▶ merged with new commits ─▶ check ─▶ passes
       ▲  └─▶ does not merge ─┐            │
       │                      ▼            │ fails
       │                carry the changes  │
       └───────────────────────────────────┘

The git worker decides in each import whether the work moves to another workspace.
"""

from codeconvoy.schemas import ids
from codeconvoy.schemas.job.branch.carrying import lacking_goals, resume_first, start_wave
from codeconvoy.schemas.job.life_cycle.beginning import import_again, plan_or_begin
from codeconvoy.schemas.job.life_cycle.preflight import start_preflight
from codeconvoy.schemas.job.scheduling.needs import follow_needs
from codeconvoy.schemas.job.state import RUNNER_ROLE
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.results import Checked
from codeconvoy.schemas.tasks import CheckWork

MAX_IMPORTS = 6
"""The most times that a job reads its ref again, so that it ends even if the branch keeps moving."""
_MAX_IMPORTS_BEFORE_CHASE = 2
"""The most repeated imports after which a passed check still triggers another import.

Later commits are left to `convoy apply`. The remaining imports are reserved for a failed check.
"""
_OUTPUT_CHARS = 8_000


def follow_ref(step: Step) -> None:
    """Take the next step towards the tip of the user's branch, if the job has nothing else to do."""
    job = step.job
    if not job.switches.follows_ref or job.imported is None or job.is_closed:
        return
    resume_first(step)
    if job.ends_as is not None or job.status is not JobStatus.RUNNING:
        return
    # A step may dispatch nothing, for example if all of its changes are left out.
    while not (step.open_tasks or step.open_units or step.job.ends_as) and _take_step(step):
        pass


def _take_step(step: Step) -> bool:
    """Take the next step towards the tip of the ref. Return False if there is none."""
    following = step.job.following
    if following.pending:
        if not start_preflight(step):
            start_wave(step)
    elif following.needs_check:
        _start_check(step)
    elif following.delays_start:
        step.change(following=following.updated(delays_start=False))
        _begin_own_work(step)
    elif _may_have_moved(step):
        import_again(step)
    else:
        return False
    return True


def _may_have_moved(step: Step) -> bool:
    """Return whether the job should read its ref again.

    A campaign never does, because its counts belong to its workspace. Nor does a job with a pull request,
    which must not get the user's unpushed commits.
    """
    following = step.job.following
    spec = step.spec
    has_worked = step.tally.changes > following.seen_changes
    return has_worked and following.imports < MAX_IMPORTS and not spec.until and spec.pull_request is None


def _start_check(step: Step) -> None:
    job = step.job
    spec = step.spec
    is_last = not job.following.delays_start or spec.retry.is_update
    work = CheckWork(
        command=spec.check,
        prepare=spec.prepare,
        check_report=spec.check_report,
        is_fresh=is_last and job.switches.has_fresh_check,  # its pass then stands for the job's last check
    )
    step.change(following=job.following.updated(needs_check=False))
    step.send_to_service(merge_check_id(step), work)


def merge_check_id(step: Step) -> str:
    return ids.task_id(step.job.job_id, "check merge", RUNNER_ROLE, "", step.job.following.imports)


def on_merge_checked(step: Step, result: Checked) -> None:
    """Have the changes carried if they fail with the user's commits. The gate then finds those at fault."""
    following = step.job.following
    if not result.executed or step.job.ends_as is not None:
        return
    if result.passed and following.imports <= _MAX_IMPORTS_BEFORE_CHASE:  # the ref may have moved meanwhile
        step.change(following=following.updated(seen_changes=-1))
    elif not result.passed and following.imports < MAX_IMPORTS:
        import_again(step, result.detail[-_OUTPUT_CHARS:].strip() or f"exit status {result.exit_code}")


def _begin_own_work(step: Step) -> None:
    """Start the job's own tasks, unless an agent would continue on files that lack its earlier work."""
    continued = {task.continues[-1] for task in step.spec.retry.tasks if task.continues}
    if any(change.goal_key in continued for change in lacking_goals(step)):
        step.ends(JobStatus.FAILED, "no goal was continued, because its earlier work is missing")
        return
    plan_or_begin(step)
    follow_needs(step)
