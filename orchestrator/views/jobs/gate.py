"""Reads the queue and the running checks of a workspace's gate, and puts them into words."""

from collections.abc import Sequence

from msgspec.structs import replace

from codeconvoy.orchestrator.fleet.wording import counted, duration, plain
from codeconvoy.orchestrator.views.titles import label_of
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.job.life_cycle.preflight import preflight_of
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.parts.gate_records import FLAKY_CHECK
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.schemas.workspace.state import GateState, RunningCheck
from codeconvoy.workers.runtime.projection.protocol import Workspaces, WorkspaceView

NAMES_SHOWN = 3
SHOWN_FROM_SECONDS = 10.0


async def read_workspace(workspaces: Workspaces, job: JobState) -> WorkspaceView | None:
    """Return the workspace of a job; None until it is chosen, or if the projection is being rebuilt."""
    if job.spec is None or job.imported is None:
        return None
    try:
        return await workspaces.view(job.spec.workspace)
    except Unavailable:  # the job can be shown without it
        return None


def queue_places(gate: GateState | None) -> dict[str, str]:
    """Map the id of each task in the gate's queue to a phrase such as `2 of 3 at the gate`."""
    if gate is None:
        return {}
    checked = {task for run in gate.running for task in run.tasks}
    return {
        entry.task_id: f"{place} of {len(gate.queue)} at the gate"
        + (", being checked" if entry.task_id in checked else "")
        for place, entry in enumerate(gate.queue, 1)
    }


def distinct_runs(gate: GateState | None) -> list[RunningCheck]:
    """Return the gate's running checks, but only the first one for each set of tasks.

    The same changes may have a second run beside it, with their old tests.
    """
    first: dict[tuple[str, ...], RunningCheck] = {}
    for run in gate.running if gate else ():
        first.setdefault(run.tasks, run)
    return list(first.values())


def with_usual_time(gate: GateState, job: JobState) -> GateState:
    """Return the gate with `usual_seconds` set to the duration of its latest passing run.

    Before the first pass, the estimate of the job's preflight is used. The stored value is the longest
    duration so far, which stays high after a test suite was split or runners have joined.
    """
    preflight = preflight_of(job)
    estimate = preflight.split_scratch_seconds if preflight is not None and preflight.passed else 0.0
    return replace(gate, usual_seconds=gate.latest_seconds or estimate)


def describe_check(commands: Sequence[str], since: int, now: int, usual_seconds: float = 0.0) -> str:
    """Return a phrase such as `being checked for 42 s: lint, api`. `since` and `now` are in milliseconds."""
    elapsed = describe_elapsed((now - since) / 1000, usual_seconds)
    return f"being checked for {elapsed}: {', '.join(commands)}".removesuffix(": ")


def describe_elapsed(seconds: float, usual_seconds: float) -> str:
    """Return a phrase such as `42 s (usually 55 s)`. The usual time of a quick check is left out."""
    usual = f" (usually {duration(usual_seconds, decimals=0)})" if usual_seconds >= SHOWN_FROM_SECONDS else ""
    return duration(max(0.0, seconds), decimals=0) + usual


def describe_run(job: JobState, run: RunningCheck) -> str:
    if run.commit and run.tasks[1:]:
        return f"checking your commit {run.commit[:12]} with {counted(len(run.tasks[1:]), 'change')}"
    if run.commit:
        return f"checking your commit {run.commit[:12]} before the agents get it"
    if not run.tasks:
        return f"checking change {run.head}"
    names = [plain(label_of(job.tasks[task])) if task in job.tasks else "another job's" for task in run.tasks]
    return f"checking {counted(len(names), 'change')} ({first_names(names, NAMES_SHOWN)})"


def describe_passing(gate: GateState | None) -> str:
    """Return a phrase such as `tests: 12 passed, 38 failed`; empty unless the result fails tests."""
    if gate is None or (counts := gate.red_counts) is None or not counts.failed:
        return ""
    return f"tests: {counts.passed:,} passed, {counts.failed:,} failed"


def describe_flaky(gate: GateState) -> str:
    tests = f": {plain(first_names(gate.flaky_tests, NAMES_SHOWN))}" if gate.flaky_tests else ""
    return f"{FLAKY_CHECK}, {counted(gate.flaky, 'time')}{tests}"
