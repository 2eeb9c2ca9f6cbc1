"""A job's side of the gate: it asks for the check of each queued proposal, and publishes each landing."""

import re

import msgspec

from codeconvoy.schemas import ids
from codeconvoy.schemas.answers import Answer
from codeconvoy.schemas.job.change_times import with_agent_end
from codeconvoy.schemas.job.state import GIT_ROLE, RUNNER_ROLE, JobState, TaskEvent, TaskState, TaskStatus
from codeconvoy.schemas.job.state_parts.campaign_progress import Pilot
from codeconvoy.schemas.job.step import Dispatch, Step
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.job_facts import Queued
from codeconvoy.schemas.job_spec import JobMode, JobSpec
from codeconvoy.schemas.old_logs.unmerged_paths import names_in_reason
from codeconvoy.schemas.parts.gate_records import (
    MAX_CHECK_SECONDS,
    OVERDUE_ADVICE,
    SLOW_ADVICE,
    DirectoryCheck,
    GateSettings,
)
from codeconvoy.schemas.parts.reasons import FailsAtGate, Reason
from codeconvoy.schemas.queues import queue_name
from codeconvoy.schemas.tasks import GateWork, PublishWork, Task
from codeconvoy.schemas.text.excerpts import MAX_REASON_CHARS, last_lines

_CHANGELOG = re.compile(r"(?i)\b(?:changelog|changes|history|news)(?:\.(?:md|rst|txt))?\Z")


def wants_gate(spec: JobSpec) -> bool:
    """Return whether a job has `gate` on, and can use it. A job with tasks on single files can't."""
    return spec.gate and JobMode.FILES not in spec.mode


def gate_settings(step: Step) -> GateSettings | None:
    spec = step.spec
    # A check for the job's own directory is only borrowed, and is no reason for a gate.
    others = tuple(other for other in spec.retry.other_checks if other.directory != spec.directory)
    if not step.job.gate.is_wanted:
        return None
    return gate_for(
        spec, others, is_fresh=step.job.switches.has_fresh_check, quiet_seconds=step.quiet_seconds
    )


def gate_for(
    spec: JobSpec, others: tuple[DirectoryCheck, ...], *, is_fresh: bool, quiet_seconds: int
) -> GateSettings | None:
    """Return the settings of a job's gate; None if there is no check and no finder for the gate to run.

    `others` are the checks of the result's other directories.
    """
    if not (spec.check or spec.finder or others):
        return None
    return GateSettings(
        prepare=spec.prepare,
        directory=spec.directory,
        seconds=MAX_CHECK_SECONDS if quiet_seconds else max(1, spec.round_seconds * 2 // 3),
        check_report=spec.check_report,
        recheck=spec.recheck,
        services=spec.services,
        prepare_inputs=spec.prepare_inputs,
        fresh_check=is_fresh,
        other_checks=others,
        quiet_seconds=quiet_seconds,
    )


def gate_task(workspace: str, job_id: str, queued: Queued, owner: str = "") -> Task:
    return Task(
        task_id=queued.task_id,
        job_id=job_id,
        workspace=workspace,
        role=RUNNER_ROLE,
        path="",
        round=queued.round,
        goal="",
        work=GateWork(proposal=queued.proposal),
        owner=owner,
    )


def tasks_on_the_way(job: JobState) -> list[str]:
    """Return the ids of the tasks whose change is being written, merged or reviewed."""
    on_the_way = (TaskStatus.DISPATCHED, TaskStatus.MERGING, TaskStatus.HELD)
    return [
        task_id
        for task_id, state in job.tasks.items()
        if state.status in on_the_way and kind_of(state.task.work).is_authored and not state.waits_for_set
    ]


def on_queued(step: Step, state: TaskState, fact: Queued) -> None:
    """Mark a task as queued, and dispatch a runner's task to check its proposal at the gate.

    The fact is ignored if it is older than the round's last merge, or than its last entry into the queue.
    """
    # A closed job has no deadline to end this wait, and nothing of it can join the queue.
    if step.job.is_closed:
        return
    if state.queued is not None and fact.proposal <= state.queued.proposal:
        return
    # A person's round keeps the merge of the round before it.
    if state.merge is not None and state.merge.round == fact.round and fact.merges < state.merge.merge.number:
        return
    fact = msgspec.structs.replace(fact, failed_turns=fact.failed_turns or state.failed_turns)
    state = with_agent_end(state, fact.agent_ended_at)
    wait = state.wait.updated(reminders=0, gate_delay="")
    if step.move(state.with_delivered(fact.delivered or 0), TaskEvent.QUEUED, queued=fact, wait=wait) is None:
        return
    if state.waits_for_person:  # the job's own time has not counted meanwhile
        step.change(deadline=step.no_deadline_yet)
    _ask_gate(step, fact)


def on_late_gate(step: Step, state: TaskState) -> None:
    """Dispatch the gate's task again if a queued proposal's deadline passes, in case that task was lost.

    The round does not fail: time in the queue counts only against the job's deadline.
    """
    late = step.move(state, TaskEvent.LATE, wait=state.wait.reminded())
    assert late is not None, "the gate is waited for until the round is answered"
    assert late.queued is not None, "the task is queued"
    if not any(trouble.round == late.task.round for trouble in late.troubles):
        queue = queue_name(RUNNER_ROLE, step.job.pool)
        step.trouble(late, f"it waits for the gate's check; is `convoy worker {queue}` running?")
    _ask_gate(step, late.queued)


def _ask_gate(step: Step, queued: Queued) -> None:
    step.commands.append(Dispatch(gate_task(step.spec.workspace, step.job.job_id, queued, step.spec.owner)))


def check_feedback(answer: Answer, *, is_final: bool) -> Reason:
    """Explain why the gate has sent a proposal back: to its author or, more briefly, to the job's user."""
    output = last_lines(answer.check_output, MAX_REASON_CHARS // 2) if is_final else answer.check_output
    if answer.is_overdue and not is_final:
        # In older logs, a corrected change also got more time.
        advice = f"{SLOW_ADVICE} The end of its output:" if answer.is_free else OVERDUE_ADVICE
        return f"{answer.check_cause}\n{advice}\n\n{output}"
    if answer.misses_quota or answer.is_overdue:
        return f"{answer.check_cause}\n{output}"
    return FailsAtGate(answer.check_cause, answer.failed_tests, output)


def conflict_advice(state: TaskState, answer: Answer) -> str:
    """Return the advice to set `merge=union` if a task's conflict is in a changelog; else empty.

    Each change tends to edit the changelog, so a task can run out of rounds over it.
    """
    paths = answer.unmerged or names_in_reason(answer.reason)
    if not (state.task.terms.is_gated and any(map(_CHANGELOG.search, paths))):
        return ""
    return "\nSet `merge=union` for the changelog in .gitattributes to keep the lines of both sides"


def publish_landed(step: Step) -> None:
    """While a job runs, have the git worker write the changes that passed the gate to the result branch.

    Only one such task runs at a time. None starts if the job is about to end, since it then publishes anyway.
    """
    job = step.job
    goes_on = step.open_units or job.campaign.finding or job.campaign.pilot is Pilot.RUNNING
    if not job.gate.is_publish_due or job.ends_as is not None or not goes_on:
        return
    if job.following.pending or any(step.tasks[task_id].status.is_open for task_id in job.following.wave):
        return  # the branch would lack some of the kept goals
    if job.gate.publishing and step.tasks[job.gate.publishing].status.is_open:
        return
    task_id = ids.task_id(job.job_id, "interim", GIT_ROLE, "", len(step.tasks))
    step.change(gate=job.gate.updated(publishing=task_id, is_publish_due=False))
    step.send_to_service(task_id, PublishWork(is_interim=True, pull_request=step.spec.pull_request))
