"""Reads the gate of a job's workspace, for views of the job."""

from typing import Any

from msgspec.structs import asdict

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.workspace.state import GateState
from codeconvoy.workers.projection.protocol import Workspaces


async def read_gate(workspaces: Workspaces, job: JobState) -> GateState | None:
    """Return the gate as it is now; None if there is none, or the projection is being rebuilt."""
    if job.spec is None or not job.has_gate:
        return None
    try:
        view = await workspaces.view(job.spec.workspace)
    except Unavailable:  # the job can be shown without it
        return None
    return view.gate if view is not None else None


def gate_json(gate: GateState | None) -> dict[str, Any] | None:
    """Return a gate as plain values. Times are in milliseconds since the epoch."""
    if gate is None:
        return None
    return {
        "queue": [asdict(entry) for entry in gate.queue],
        "running": [{"head": run.head, "tasks": run.tasks, "since": run.since} for run in gate.running],
        "green": gate.green,
        "red": gate.red,
        "runs": gate.runs,
        "flaky": gate.flaky,
        "flaky_tests": gate.flaky_tests,
    }


def queue_places(gate: GateState | None) -> dict[str, str]:
    """Return what each queued task waits for, by its id."""
    if gate is None:
        return {}
    checked = {task for run in gate.running for task in run.tasks}
    return {
        entry.task_id: f"{place} of {len(gate.queue)} at the gate"
        + ", being checked" * (entry.task_id in checked)
        for place, entry in enumerate(gate.queue, 1)
    }
