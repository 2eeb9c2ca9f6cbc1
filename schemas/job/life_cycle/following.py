"""Keeps a job's result on top of the user's branch, before the job's own work, during it, and after it.

    import ─▶ merged with new commits ─▶ check ─▶ passes
       ▲  └─▶ does not merge ─┐            │
       │                      ▼            │ fails
       │                carry the changes  │
       └───────────────────────────────────┘

In each import, the git worker decides whether the work moves to another workspace. A change lands *warm* if
it has passed the check only with caches. Such work is checked in the same way as work with new commits,
unless the last batch has passed from scratch.

While agents work, their workers report each new commit of the user. That commit lands like another agent's
change, if it merges and passes the check. Otherwise it waits for the import after the work.
"""

from codeconvoy.schemas import ids
from codeconvoy.schemas.job.branch.carrying import lacking_goals, resume_first, start_wave
from codeconvoy.schemas.job.branch.red_ref import can_repair, control_of
from codeconvoy.schemas.job.life_cycle.beginning import import_again, plan_or_begin
from codeconvoy.schemas.job.life_cycle.preflight import start_preflight
from codeconvoy.schemas.job.scheduling.needs import follow_needs
from codeconvoy.schemas.job.state import GIT_ROLE, RUNNER_ROLE, JobState
from codeconvoy.schemas.job.step import Dispatch, Step
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.job_facts import JobStatus, RefMoved
from codeconvoy.schemas.results import Checked, Effect
from codeconvoy.schemas.tasks import CheckWork, FollowWork, Task

MAX_IMPORTS = 6
"""The most times that a job reads its ref again, so that it ends even if the branch keeps moving."""
_MAX_IMPORTS_BEFORE_CHASE = 2
"""The most repeated imports after which a passed check still triggers another import.

Later commits are left to `convoy apply`. The remaining imports are reserved for a failed check.
"""
_OUTPUT_CHARS = 8_000


def follow_ref(step: Step) -> None:
    """Bring a job's result closer to the tip of the user's branch, if the job has no open task.

    That means to carry the next changes, to check the result with the new commits, or to import again.
    """
    job = step.job
    if not job.switches.follows_ref or job.imported is None or job.is_closed:
        return
    resume_first(step)
    if job.ends_as is not None or job.status is not JobStatus.RUNNING:
        return
    # A step may dispatch nothing, for example if all of its changes are left out.
    while not (step.open_tasks or step.open_units or step.job.ends_as) and _take_step(step):
        pass


def on_ref_moved(step: Step, fact: RefMoved) -> None:
    """Dispatch a task that lands a new commit of the user's branch in the workspace, while agents work.

    The job does not wait for that task, since it reads the user's branch again at its end anyway.
    """
    if step.job.ended or not step.job.watches_ref:
        return
    spec = step.spec
    role = RUNNER_ROLE if step.job.has_gate else GIT_ROLE
    task = Task(
        task_id=follow_id(spec.workspace, fact.commit),
        job_id=step.job.job_id,
        workspace=spec.workspace,
        role=role,
        path="",
        round=1,
        goal="",
        work=FollowWork(commit=fact.commit),
        owner=spec.owner,
    )
    step.commands.append(Dispatch(task))


def follow_id(workspace: str, commit: str) -> str:
    """Return the id of the task that tries to land a user's new commit in a workspace while agents work."""
    return ids.derived("follow", workspace, commit)


def can_take_commit(job: JobState) -> bool:
    """Return whether a new commit of the user's branch may land in a job's workspace now.

    It may not if an agent is in its last round, since the agent may need another round to adapt to it.
    """
    if not job.watches_ref or job.status is not JobStatus.RUNNING:
        return False
    working = (state.task for state in job.tasks.values() if state.status.is_open)
    return not any(task.terms.is_last_round and kind_of(task.work).is_authored for task in working)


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
        import_again(step, only_if_merged=step.spec.pull_request is not None)
    else:
        return False
    return True


def _may_have_moved(step: Step) -> bool:
    """Return whether the job should read its ref again.

    A campaign never does, because its counts belong to its workspace. A job with a pull request must not get
    the user's unpushed commits, so it only asks whether that was merged, or was pushed to during an update.
    The answer also shows whether work that has landed warm still needs its check.
    """
    following = step.job.following
    spec = step.spec
    has_worked = step.tally.changes > following.seen_changes
    imported = step.job.imported
    may_move = spec.pull_request is None or (imported is not None and imported.has_pull_request)
    has_question = may_move or step.job.gate.has_landed_warm
    return has_worked and following.imports < MAX_IMPORTS and not spec.until and has_question


def _start_check(step: Step) -> None:
    job = step.job
    spec = step.spec
    is_last = not job.following.delays_start or spec.purpose.is_update
    work = CheckWork(
        command=spec.check,
        prepare=spec.prepare,
        check_report=spec.check_report,
        is_fresh=is_last and job.switches.has_fresh_check,  # its pass then stands for the job's last check
        control=control_of(job),
        has_changes=not (spec.purpose.is_update and control_of(job)),  # an older pass may have other settings
        other_checks=job.imported.other_checks if job.imported else (),
    )
    step.change(following=job.following.updated(needs_check=False))
    step.send_to_service(merge_check_id(step), work)


def merge_check_id(step: Step) -> str:
    return ids.task_id(step.job.job_id, "check merge", RUNNER_ROLE, "", step.job.following.imports)


def on_merge_checked(step: Step, result: Checked) -> None:
    """Handle the check of a result that was merged with the user's new commits.

    If the check has failed, the job imports again, so that the changes are carried one by one. The gate then
    finds those at fault.
    """
    following = step.job.following
    if not result.executed or step.job.ends_as is not None:
        return
    if result.passed and following.imports <= _MAX_IMPORTS_BEFORE_CHASE:  # the ref may have moved meanwhile
        step.change(following=following.updated(seen_changes=-1))
    elif not result.passed and following.imports < MAX_IMPORTS and can_repair(step, result):
        failure = result.detail[-_OUTPUT_CHARS:].strip() or f"exit status {result.exit_code}"
        if result.is_ref_red and result.effect is Effect.WORSE:
            failure += f"\n\nSome of that also fails without your work. Repair only this: {result.reason}"
        import_again(step, failure)


def _begin_own_work(step: Step) -> None:
    """Start the job's own tasks, unless an agent would continue on files that lack its earlier work."""
    continued = {task.continues[-1] for task in step.spec.retry.tasks if task.continues}
    if any(change.goal_key in continued for change in lacking_goals(step)):
        step.ends(JobStatus.FAILED, "no goal was continued, because its earlier work is missing")
        return
    plan_or_begin(step)
    follow_needs(step)
