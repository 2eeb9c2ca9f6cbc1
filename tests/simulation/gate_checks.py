"""The invariants of the gate, checked after every record of a simulated fleet."""

from collections.abc import Iterator, Mapping

from codeconvoy.schemas.events import Entry
from codeconvoy.schemas.job.state import TaskStatus
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.parts.gate_records import Basis, CheckFailed
from codeconvoy.schemas.proposals import ProposalRecord, Proposed
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.workspace.state import Workspace
from tests.simulation.checks import JOBS, Folded, problems
from tests.simulation.gated_fleet import OUTAGE, SeenRun, SimulatedGatedFleet, failing_tests
from tests.simulation.line import Line
from tests.simulation.plans import WORKSPACE
from tests.simulation.refold import records_of
from tests.simulation.world import CODEC


def gate_problems(fleet: SimulatedGatedFleet) -> list[str]:
    """Return all that is wrong with a gated fleet. The checks of any fleet include one answer a round."""
    return [
        *problems(fleet),
        *(f"_gate: {problem}" for problem in dict.fromkeys(_replay(fleet))),
        *(f"_success: {problem}" for problem in _find_false_successes(fleet)),
    ]


def _find_false_successes(fleet: SimulatedGatedFleet) -> Iterator[str]:
    """Whenever a job succeeds, a fresh clone of its commit passes, and no goal's last report is incomplete.

    The files and the reports come from `proposals`, and not from the job's own state.
    """
    folded = Folded(fleet)
    reports = {
        (record.task_id, record.round): record.payload.result.report
        for record in reversed(folded.proposals.values())  # the first proposal of a round counts
        if isinstance(record.payload, Proposed) and isinstance(record.payload.result, Worked)
    }
    for job in folded.folds[JOBS].states.values():
        if job.status is not JobStatus.SUCCEEDED:
            continue
        tree = folded.line.trees[int(job.published.job_commit.removeprefix("change "))]
        if failed := failing_tests(folded.line.contents[entry.blob] for entry in tree.values()):
            yield f"job {job.job_id} has succeeded, and a fresh clone fails {sorted(failed)}"
        for task_id in (task_id for unit in job.units.values() for task_id in unit.authors):
            state = job.tasks[task_id]
            report = reports.get((task_id, state.task.round))
            has_planner_taken_over = bool(job.planning.turn_count) and not state.is_incomplete
            if (
                state.status is TaskStatus.DONE
                and report
                and report.is_incomplete
                and not has_planner_taken_over
            ):
                yield f"job {job.job_id} has succeeded, and task {task_id} is incomplete"
            elif state.status is TaskStatus.FAILED and not state.is_dropped:
                yield f"job {job.job_id} has succeeded, and task {task_id} has failed"


def _replay(fleet: SimulatedGatedFleet) -> Iterator[str]:
    line = Line(dict(fleet.blobs), Workspace(name=WORKSPACE))
    originals: dict[int, Proposed] = {}
    for raw in records_of(fleet.broker, fleet.topics.proposals):
        record = CODEC.decode(raw.value, ProposalRecord)
        before = line.workspace
        payload = record.payload
        verdict = line.add(record, raw.offset)
        yield from _green(fleet, line, before)
        if isinstance(payload, Proposed):
            originals[raw.offset] = payload
            if verdict.changed and record.job_id:
                yield from _landing(fleet, line, payload)
        elif isinstance(payload, CheckFailed) and payload.is_early:
            if not (payload.is_free and _failures_with(fleet, payload.proposal)):
                yield f"task {record.task_id} was sent back early without a failure, or not for free"
        elif isinstance(payload, CheckFailed) and not (verdict.is_repeat or payload.is_head_red):
            head = [line.contents[entry.blob] for entry in line.trees[-1].values()]
            own = [edit.content or b"" for edit in originals[payload.proposal].edits]
            if failing_tests(head + own) == failing_tests(head) and not fleet.flakiness:
                yield f"task {record.task_id} was blamed, and breaks nothing"
            if not _has_evidence(fleet, payload, line.trees[-1]):
                yield f"task {record.task_id} was blamed without evidence"
    if line.workspace.gate.queue:
        yield f"still queued: {line.workspace.gate.queue}"


def _failures_with(fleet: SimulatedGatedFleet, proposal: int) -> list[SeenRun]:
    # An author may propose the same files again, and their earlier failure still counts.
    trees = [run.tree for run in fleet.runs if proposal in run.proposals]
    return [run for run in fleet.runs if run.tree in trees and run.failed]


def _has_evidence(fleet: SimulatedGatedFleet, blame: CheckFailed, head: Mapping[str, Entry]) -> bool:
    """Whether a proposal has failed before and after a whole run of the head that lacks its last failure."""
    failures = _failures_with(fleet, blame.proposal)
    return any(
        last.failed - between.failed and any(first.ended <= between.begun for first in failures)
        for last in failures
        if (last.head, last.proposals) == (blame.head, (blame.proposal,))
        for between in fleet.runs
        if between.tree == head and between.is_whole and between.ended <= last.begun
    )


def _green(fleet: SimulatedGatedFleet, line: Line, before: Workspace) -> Iterator[str]:
    """Once `green` is set, published ≤ green ≤ head, none decreases, and the tree at `green` has passed."""
    now = line.workspace
    green = line.workspace.gate.green
    if before.gate.green is not None and (green is None or green < before.gate.green):
        yield f"green has gone back from {before.gate.green} to {green}"
    if green is None:
        return
    published, earlier = (one.published.change if one.published else 0 for one in (now, before))
    if not earlier <= published <= green <= now.changes:
        yield f"published {earlier}, then {published}; green is {green}, the head {now.changes}"
    elif line.trees[green] not in fleet.passed:
        yield f"the tree of change {green} is green, and has never passed"


def _landing(fleet: SimulatedGatedFleet, line: Line, proposed: Proposed) -> Iterator[str]:
    """An agent's change lands only in a batch, which has passed unless its head is red."""
    stamp = proposed.stamp
    if stamp is None:
        yield f"change {line.workspace.changes} has bypassed the gate"
    elif stamp.basis is not Basis.PASSED and not fleet.flakiness:
        head = line.trees[stamp.head].values()
        is_down = any(OUTAGE in run.failed and run.tree == line.trees[stamp.head] for run in fleet.runs)
        if not is_down and not failing_tests(line.contents[entry.blob] for entry in head):
            yield f"change {line.workspace.changes} has landed as {stamp.basis} on a green head"
