"""Decides whether a batch may land after a run with caches, although verdicts are from scratch. Pure.

A run with caches is called *warm*. Caches can give a false pass, so a run from scratch always follows:

1. A batch lands warm only if its job has further goals to come. So the last batch runs from scratch.
2. The batch's `Stamp` records that it has landed warm. From then on, `GateState.is_warm_at` holds for each
   snapshot but the one that has passed from scratch. Only a local branch gets such a snapshot, and `convoy
   apply` checks it first.
3. If the head is still warm after a job's work, the job checks it from scratch. If that fails, the goals are
   carried through the gate as in an update, and the result trusts no cache any more.
4. If the last batch has failed from scratch because of the warm head, it lands warm with that failure in its
   stamp. The job's check then runs only on the user's branch, and the search reuses that pass.
"""

from collections.abc import Container, Iterable
from dataclasses import replace

from codeconvoy.schemas.job.state import JobState, TaskStatus
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.parts.gate_records import DirectoryCheck, GateSettings
from codeconvoy.schemas.results import Checked, Effect
from codeconvoy.schemas.text.globs import matches
from codeconvoy.workers.consumers.gate.memory import CheckMemory
from codeconvoy.workers.consumers.gate.stack import Stack
from codeconvoy.workers.prepared.inputs import input_globs
from codeconvoy.workers.runtime.projection.protocol import WorkspaceView


def may_land_warm(stack: Stack, job: JobState | None) -> bool:
    """Return whether a stack may land after a check run with caches, although a run from scratch is wanted.

    `job` is the job of the stack's first proposal. The main conditions are that more proposals are to come,
    whose run from scratch will cover these too, and that no input of `prepare` is edited.
    """
    head = stack.head
    settings = head.base.gate
    is_pushed_at_once = head.base.identity is None  # the repository is at a URL
    if is_pushed_at_once or settings is None or not settings.fresh_check or head.gate.red is not None:
        return False
    if job is None or not (_can_repair(job) and head.gate.trusts_caches(job.job_id)):
        return False
    stacked = {item.entry.task_id for item in stack.items}
    # Carried goals may be those that have failed from scratch. Other jobs may have nothing more to come.
    if any(task_id not in job.tasks or job.tasks[task_id].task.carried for task_id in stacked):
        return False
    paths = stack.edited(len(stack.items))
    if _edits_input(settings, paths) or any(_edits_input(other, paths) for other in settings.other_checks):
        return False
    return len(head.gate.queue) > len(stacked) or _has_more_goals(job, stacked)


def find_warm_pass(stack: Stack, job: JobState | None, memory: CheckMemory) -> int:
    """Return how many proposals may land by an earlier pass with caches, although the whole stack may not.

    Suppose that the check runs with caches on A, and the job's last goal B arrives meanwhile. A and B
    together need a run from scratch, but A may land by its pass, so this returns 1. It returns 0 if there is
    no such pass.
    """
    if may_land_warm(stack, job):
        return 0
    for prefix in reversed(range(1, len(stack.items))):
        has_passed = any(run.is_warm and run.has_passed for run in memory.runs_on(prefix))
        if has_passed and may_land_warm(replace(stack, items=stack.items[:prefix]), job):
            return prefix
    return 0


def is_head_warm(head: WorkspaceView) -> bool:
    """Return whether the workspace's head has passed the check with caches, but not yet from scratch."""
    gate = head.gate
    is_half_landed = gate.next_in_batch is not None and gate.next_in_batch.head == head.changes
    return gate.is_warm_at(head.changes) and (gate.green == head.changes or is_half_landed)


def find_false_pass(head: WorkspaceView, job: JobState | None) -> Checked | None:
    """Return a failed last check for a job, if the head has passed with caches and then failed from scratch.

    The gate's record of that failure replaces another run only if the job goes on to carry its goals, since
    the gate then checks them again. Otherwise return None.
    """
    gate = head.gate
    goes_on = job is not None and _can_repair(job) and job.ends_as is None and not job.is_closed
    if not (goes_on and is_head_warm(head) and gate.red == head.changes and not gate.flaky):
        return None
    return Checked(
        snapshot=head.changes,
        passed=False,
        executed=True,
        exit_code=1,
        detail=gate.red_output,
        reason=gate.red_cause,
        effect=Effect.WORSE,
        needs_pass=True,
    )


def is_head_new(head: WorkspaceView) -> bool:
    """Return whether the head is still unchecked in a workspace that no longer trusts caches.

    Goals are carried into such a workspace after they have passed with caches, and failed from scratch.
    """
    return head.gate.distrusts_caches and head.gate.green is None and head.gate.red is None


def _can_repair(job: JobState) -> bool:
    """Return whether a job would carry its goals if its last run failed. A campaign can't move."""
    is_campaign = job.spec is not None and bool(job.spec.until)
    return job.switches.follows_ref and job.switches.has_fresh_check and not is_campaign


def _edits_input(setup: GateSettings | DirectoryCheck, paths: Iterable[str]) -> bool:
    if not setup.prepare:
        return False
    globs = input_globs(setup.prepare, setup.prepare_inputs, setup.directory)
    return not globs or any(matches(globs, path) for path in paths)


def _has_more_goals(job: JobState, stacked: Container[str]) -> bool:
    """Return whether further changes are to come. Those that the job knows as queued may have landed."""
    others = (state for task_id, state in job.tasks.items() if task_id not in stacked)
    coming = (state for state in others if state.status.is_open and state.status is not TaskStatus.QUEUED)
    return any(kind_of(state.task.work).is_authored and not state.waits_for_set for state in coming)
