"""Decides when finished tickets leave the working set of their group.

A group's jobs are in several partitions, so that takes two steps. First, one fact records the group's new
totals, and lists the jobs that they now include. Then each of these jobs gets its mark, which takes it out of
the group's index. Readers apply the listed marks themselves, so a crash in between counts nothing twice.

A ticket returns if it gets a new job, or if one of its jobs changes.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence, Set

from msgspec.structs import replace

from codeconvoy.schemas.budget import total
from codeconvoy.schemas.group.life import TargetStep
from codeconvoy.schemas.group.record import GroupMember, GroupTarget, JobGroup
from codeconvoy.schemas.group.states import TargetState
from codeconvoy.schemas.group_records import FinishMark, GroupHistory
from codeconvoy.schemas.job_facts import GroupChanged, TargetChanged
from codeconvoy.schemas.pull_request.record import PullRecord

RECENT_TICKETS = 10
"""The number of finished tickets that stay, so that screens show what has just happened."""
_TICKETS_PER_FACT = 100
_NO_REVISION = "none"
"""Keeps a marked job in the working set. Only the job of a ticket could return to it."""


def is_finished(target: GroupTarget, step: TargetStep) -> bool:
    """Return whether a target is a ticket for which the fleet has nothing left to do."""
    has_ended = all(job.status.ended for job in target.jobs)
    if not (target.ticket and has_ended) or step.is_busy or step.needs_retry:
        return False
    if target.issue is not None and target.latest.shown_state != step.state:
        return False  # the intake has yet to post the outcome
    return step.is_done or step.state in (TargetState.CLOSED, TargetState.DROPPED)


def plan_history(
    group: JobGroup, pulls: Mapping[str, PullRecord], steps: Mapping[str, TargetStep]
) -> Mapping[str, GroupChanged | TargetChanged]:
    """Return the facts of the next step, by job."""
    if unmarked := [job for job in group.members if job.finished != group.mark_of(job)]:
        return {job.job_id: TargetChanged(finished=group.mark_of(job)) for job in unmarked}
    if group.pilot:  # it counts the targets that have begun
        return {}
    finished = [target for name, target in group.targets.items() if is_finished(target, steps[name])]
    finished.sort(key=lambda target: _last_news(target, pulls))
    if not (leaving := finished[:-RECENT_TICKETS][:_TICKETS_PER_FACT]):
        return {}
    holder = leaving[-1].latest
    return {holder.job_id: GroupChanged(group=holder.group, at=0, history=_extended(group, leaving, steps))}


def plan_handover(
    group: JobGroup, steps: Mapping[str, TargetStep], erased: Set[str], heir: GroupMember
) -> Iterator[Mapping[str, GroupChanged | TargetChanged]]:
    """Yield the facts after which `heir` holds the group's limits, and the costs of the jobs to be erased.

    Each step's facts are written before the next step's. The group's total is the same after any of them.
    """
    present = [job for job in group.members if job.job_id in erased and not job.has_left]
    finished = [
        target
        for name, target in group.targets.items()
        if is_finished(target, steps[name])
        and all(job.job_id in erased for job in target.jobs)
        and not all(job.has_left for job in target.jobs)
    ]
    history = _extended(group, finished, steps)
    # Work without an outcome adds its cost, and is counted under no new state.
    others = [job for job in present if job.job_id not in history.marks]
    spent = total(history.spent, (job.ledger.total for job in others if group.mark_of(job) is None))
    marks = {job.job_id: due for job in group.members if (due := group.mark_of(job)) and due != job.finished}
    marks |= history.marks
    for job in others:
        state = group.counted_state(group.targets[job.target])
        marks[job.job_id] = FinishMark(
            number=history.number, state=state, revision=job.revision or _NO_REVISION
        )
    history = replace(history, spent=spent, marks=marks)
    yield {heir.job_id: GroupChanged(group=heir.group, at=0, history=history)}
    if marks:
        yield {job_id: TargetChanged(finished=mark) for job_id, mark in marks.items()}
        # A key that is used again gives the same id, and the new job's cost must not pass for counted.
        history = replace(history, number=history.number + 1, marks={})
        yield {heir.job_id: GroupChanged(group=heir.group, at=0, history=history)}


def _last_news(target: GroupTarget, pulls: Mapping[str, PullRecord]) -> int:
    record = pulls.get(target.pull.url) if target.pull else None
    return max(target.latest.submitted_at, record.last_report.at if record else 0)


def _extended(
    group: JobGroup, leaving: Sequence[GroupTarget], steps: Mapping[str, TargetStep]
) -> GroupHistory:
    """Return the history with these tickets. One that has left before counts only with its new state."""
    before = group.history
    number = before.number + 1
    counts = Counter(before.counts) - Counter(map(group.counted_state, leaving))
    counts.update(steps[target.latest.target].state for target in leaving)
    jobs = [job for target in leaving for job in target.jobs]
    return GroupHistory(
        number=number,
        counts=dict(counts),
        spent=total(before.spent, (job.ledger.total for job in jobs if group.mark_of(job) is None)),
        marks={
            job.job_id: FinishMark(number=number, state=steps[job.target].state, revision=job.revision)
            for job in jobs
        },
        group=group.spec,
        stated_at=group.stated_at,
        command=group.command,
        told=tuple(group.told),
        is_approved=group.is_approved,
    )
