"""Formats the gate of a job's workspace: its queue and its running checks."""

from collections.abc import Iterator

from codeconvoy.orchestrator.fleet.wording import plain
from codeconvoy.orchestrator.views.jobs.gate import (
    describe_elapsed,
    describe_flaky,
    describe_run,
    distinct_runs,
)
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.workspace.state import NEW_GATE, GateState


def gate_changes(job: JobState, before: GateState | None, after: GateState | None) -> Iterator[str]:
    if after is None:
        return
    if before is not None and after.flaky > before.flaky:
        yield f"result: {describe_flaky(after)}"
    before = before or NEW_GATE
    if after.red is not None and before.red is None:
        yield f"result: {describe_red(after)}"
    elif after.red is None and before.red is not None and after.green != before.green:
        yield f"result: change {after.green} passes the check"
    for run in distinct_runs(after):
        if all(run.run_id != known.run_id for known in before.running):
            yield f"result: {describe_run(job, run)}; {len(after.queue)} queued"


def gate_lines(job: JobState, gate: GateState | None, now: int) -> Iterator[str]:
    """Yield the present state of a gate. `now` is in milliseconds since the epoch."""
    if gate is None:
        return
    verdict = "check not passed yet" if gate.green is None else f"check passes at change {gate.green}"
    if gate.green is not None and gate.is_warm_at(gate.green):
        verdict += ", with caches"
    yield f"{len(gate.queue)} queued, {verdict}"
    for run in distinct_runs(gate):
        commands = f": {plain(', '.join(run.commands))}" if run.commands else ""
        elapsed = describe_elapsed((now - run.since) / 1000, gate.usual_seconds)
        yield f"{describe_run(job, run)}, for {elapsed}{commands}"
    if gate.red is not None:
        yield describe_red(gate)
    if gate.flaky:
        yield describe_flaky(gate)


def describe_red(gate: GateState) -> str:
    """Return a line such as `change 3 fails the check: CAUSE`.

    Old logs record no cause, so the last line of the check's output is used for them.
    """
    cause = plain(gate.red_cause or gate.red_output).strip().rpartition("\n")[2]
    return f"{f'change {gate.red}' if gate.red else 'the base commit'} fails the check: {cause:.160}"
