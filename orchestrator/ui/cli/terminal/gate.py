"""Formats the gate of a job's workspace: its queue, its running checks, and what it keeps off the branch."""

from collections.abc import Iterator

from codeconvoy.orchestrator.fleet.wording import SHORT_ID, counted, plain
from codeconvoy.orchestrator.views.jobs.gate import NAMES_SHOWN, describe_elapsed, describe_run, distinct_runs
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.titles import label_of
from codeconvoy.schemas.excerpts import first_names
from codeconvoy.schemas.gate_records import FLAKY_CHECK
from codeconvoy.schemas.job.branch.publication import last_check
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import JobStatus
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
    yield f"{len(gate.queue)} queued, {verdict}"
    for run in distinct_runs(gate):
        commands = f": {plain(', '.join(run.commands))}" if run.commands else ""
        elapsed = describe_elapsed((now - run.since) / 1000, gate.usual_seconds)
        yield f"{describe_run(job, run)}, for {elapsed}{commands}"
    if gate.red is not None:
        yield describe_red(gate)
    if gate.flaky:
        yield describe_flaky(gate)


def gate_summary(view: JobView) -> Iterator[tuple[str, str]]:
    job = view.job
    gate = view.observed.gate
    if view.edits_sent_back:
        yield "sent back", f"{counted(view.edits_sent_back, 'change')} that broke the check"
    yield from _check_rows(job, gate)
    for state in view.left_in_queue:
        yield "queued", f"{plain(label_of(state))}: convoy task rescue {state.task.goal_id[:SHORT_ID]}"
    if (published := job.published) is None:
        return
    withheld = counted(published.withheld, "more change")
    if published.red_branch:
        yield "red", f"{published.red_branch} has {withheld}, and has not passed the check"
    elif published.awaits_update:
        yield "withheld", f"{published.branch} stays as it was until all its goals are carried"
    elif published.withheld:
        yield "withheld", f"{withheld} must pass the check first: convoy publish {job.job_id[:SHORT_ID]}"
    elif published.is_unchecked and published.commits:
        verdict = "fails" if gate is not None and gate.excused else "has never passed"
        yield "red", f"{published.branch} {verdict} the check"
    if published.job_commit != published.commit and not job.has_gate:
        yield "checked", f"commit {published.job_commit[:12]}; the later ones came after this job's check"


def _check_rows(job: JobState, gate: GateState | None) -> Iterator[tuple[str, str]]:
    """Yield the reasons to doubt a pass of the check."""
    checked = last_check(job)
    if gate is not None and gate.flaky:
        yield "flaky", describe_flaky(gate)
    elif checked is not None and checked.earlier_failure:
        yield "flaky", f"{FLAKY_CHECK}: {plain(checked.earlier_failure)}"
    if job.spec is not None and not job.spec.fresh_check:
        if checked is not None and checked.passed:
            yield "check", "passed, but perhaps only with caches, since fresh_check is off"
        elif job.spec.prepare and job.status is JobStatus.SUCCEEDED and not job.spec.plan_only:
            yield "check", "prepare was not tried on the last commit, since fresh_check is off"
    if checked is not None and checked.is_remembered and job.status is not JobStatus.FAILED:
        yield "check", "passed, as remembered from an earlier run on the same files"


def describe_red(gate: GateState) -> str:
    """Name the change that fails the check, with the cause. Old logs have it at the end of the output."""
    cause = plain(gate.red_cause or gate.red_output).strip().rpartition("\n")[2]
    return f"{f'change {gate.red}' if gate.red else 'the base commit'} fails the check: {cause:.160}"


def describe_flaky(gate: GateState) -> str:
    tests = f": {plain(first_names(gate.flaky_tests, NAMES_SHOWN))}" if gate.flaky_tests else ""
    return f"{FLAKY_CHECK}, {counted(gate.flaky, 'time')}{tests}"
