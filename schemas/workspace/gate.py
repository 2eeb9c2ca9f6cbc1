"""Tracks a workspace's gate: its queue of proposals, the batch that is landing, and the last green change.

The fold runs no check. It only guarantees that a batch of proposals lands exactly as the gate's worker has
checked it.
"""

from collections.abc import Collection

from msgspec.structs import replace

from codeconvoy.schemas.parts.gate_records import (
    CacheMisled,
    CheckBegun,
    CheckEnded,
    CheckOutcome,
    CheckProgress,
    GateConfigured,
    GateRecord,
    HeadChecked,
    Stamp,
)
from codeconvoy.schemas.parts.project_setup import CheckCounts
from codeconvoy.schemas.text.excerpts import MAX_REASON_CHARS, last_lines
from codeconvoy.schemas.workspace.state import GateState, NextInBatch, QueueEntry, RunningCheck, Workspace

MAX_MISLED_JOBS = 16


def enqueue(gate: GateState, entry: QueueEntry) -> GateState:
    return replace(gate, queue=(*gate.queue, entry))


def dequeue(gate: GateState, task_ids: Collection[str]) -> GateState:
    """Remove the proposals of these tasks from the queue, and forget the runs that contain them."""
    queue = tuple(entry for entry in gate.queue if entry.task_id not in task_ids)
    if len(queue) == len(gate.queue):
        return gate
    running = tuple(run for run in gate.running if not any(task in task_ids for task in run.tasks))
    return replace(gate, queue=queue, running=running)


def is_in_order(gate: GateState, stamp: Stamp, head: int) -> bool:
    """Return whether a proposal of a checked batch would land on the very tree on which the gate checked it.

    Change numbers alone can't show that: a person's commit or another worker's batch may have taken the
    number of the predecessor.
    """
    if stamp.position == 1:
        return stamp.head == head
    return gate.next_in_batch == NextInBatch(batch=stamp.batch, position=stamp.position, head=head)


def after_landing(gate: GateState, stamp: Stamp, head: int) -> GateState:
    """Return the gate's state after a proposal of a checked batch has landed as change number `head`."""
    successor = NextInBatch(batch=stamp.batch, position=stamp.position + 1, head=head)
    gate = replace(gate, next_in_batch=successor if stamp.position < stamp.size else None)
    if stamp.is_warm and gate.first_warm is None:
        gate = replace(gate, first_warm=head)
    if stamp.is_green:
        gate = _on_pass(gate, head, stamp.is_fresh)
    if stamp.red_output:  # the next agent must not be shown failures that this batch has mended
        return after_check(gate, head, stamp.red_output, stamp.red_cause, stamp.red_counts, has_passed=False)
    return gate


def after_check(
    gate: GateState,
    head: int,
    output: str = "",
    cause: str = "",
    counts: CheckCounts | None = None,
    *,
    has_passed: bool,
    is_fresh: bool = False,
) -> GateState:
    if has_passed:
        return _on_pass(gate, head, is_fresh)
    if head < max(gate.green or 0, gate.red or 0):
        return gate
    if head == gate.green and gate.is_warm_at(head):
        gate = replace(gate, distrusts_caches=True)
    output = last_lines(output, MAX_REASON_CHARS)
    return replace(gate, red=head, red_output=output, red_cause=cause, red_counts=counts)


def on_record(workspace: Workspace, record: GateRecord, timestamp: int) -> Workspace:
    base = workspace.base
    gate = workspace.gate
    if base is not None and isinstance(record, GateConfigured) and record.replaces_check:
        base = replace(base, check=record.check, prepare=record.settings.prepare)
        gate = replace(gate, fresh=None)
        workspace = replace(workspace, base=base)
    if base is None or base.gate is None:
        return workspace
    if isinstance(record, GateConfigured):
        unchecked = replace(gate, red=None, red_output="", red_cause="", red_counts=None)
        if not record.settings.fresh_check:  # no run from scratch would ever come
            unchecked = replace(unchecked, first_warm=None)
        return replace(workspace, base=replace(base, gate=record.settings), gate=unchecked)
    if isinstance(record, CacheMisled) and record.is_for_result:
        return replace(workspace, gate=replace(gate, distrusts_caches=True))
    if isinstance(record, CacheMisled):
        jobs = tuple(dict.fromkeys((*gate.misled_jobs, record.job_id)))
        return replace(workspace, gate=replace(gate, misled_jobs=jobs[-MAX_MISLED_JOBS:]))
    if isinstance(record, CheckProgress):
        updated_runs = (
            replace(run, commands=record.commands) if run.run_id == record.run_id else run
            for run in gate.running
        )
        running = tuple(updated_runs)
        return replace(workspace, gate=replace(gate, running=running))
    if not 0 <= record.head <= workspace.changes:
        return workspace
    return replace(workspace, gate=_on_check(gate, record, timestamp))


def _on_check(gate: GateState, record: HeadChecked | CheckBegun | CheckEnded, timestamp: int) -> GateState:
    match record:
        case HeadChecked(head=head, passed=passed, output=output):
            if record.is_excused:
                gate = replace(gate, excused=max(head, gate.excused))
            return after_check(
                gate, head, output, record.cause, record.counts, has_passed=passed, is_fresh=record.is_fresh
            )
        case CheckBegun(run_id=run_id, head=head, tasks=tasks, step=step):
            # A worker that has died leaves its runs behind.
            others = (run for run in gate.running if run.step == step and run.run_id != run_id)
            begun = RunningCheck(
                run_id=run_id, head=head, tasks=tasks, since=timestamp, step=step, commit=record.commit
            )
            return replace(gate, running=(*others, begun))
        case CheckEnded(run_id=run_id, outcome=outcome, is_flaky=is_flaky):
            running = tuple(run for run in gate.running if run.run_id != run_id)
            if running == gate.running or outcome is CheckOutcome.CANCELLED:
                return replace(gate, running=running)
            if record.is_remembered:
                return replace(gate, running=running, reused_passes=gate.reused_passes + 1)
            if outcome is CheckOutcome.PASSED and not record.is_recheck:
                longest = max(gate.usual_seconds, record.seconds)
                gate = replace(gate, usual_seconds=longest, latest_seconds=record.seconds)
            if is_flaky:
                gate = replace(gate, flaky=gate.flaky + 1, flaky_tests=record.failed_tests)
            return replace(gate, running=running, runs=gate.runs + 1)


def _on_pass(gate: GateState, head: int, is_fresh: bool) -> GateState:
    if is_fresh:
        gate = replace(gate, fresh=max(head, gate.fresh or 0))
    if gate.red is not None and gate.red <= head:
        gate = replace(gate, red=None, red_output="", red_cause="", red_counts=None)
    return replace(gate, green=max(head, gate.green or 0))
