"""Adds finished tickets and erased jobs to the totals of their group.

Reading a group must not get slower as its finished tickets add up. So their jobs are removed from the group's
index, and only their sums are kept. That takes two steps, since the jobs are in several Kafka partitions:

1. The group's record gets the new totals, with a `FinishMark` for each job that they now include.
2. Each of these jobs gets that mark on its own log, which removes the job from the group's index.

Readers apply the marks in the totals themselves, so a crash between the two steps counts nothing twice. A
ticket returns to the index if it gets a new job, or if one of its jobs changes.
"""

from collections import Counter
from collections.abc import Mapping, Sequence, Set

from msgspec.structs import replace

from codeconvoy.schemas import ids
from codeconvoy.schemas.budget import total
from codeconvoy.schemas.group.life import TargetStep
from codeconvoy.schemas.group.record import GroupMember, GroupTarget, JobGroup
from codeconvoy.schemas.group.states import TargetState
from codeconvoy.schemas.job_facts import GroupRecorded, TargetChanged
from codeconvoy.schemas.parts.group_records import FinishMark, GroupTotals
from codeconvoy.schemas.pull_request.record import PullRecord

RECENT_TICKETS = 10
"""The number of finished tickets that stay, so that screens show what has just happened."""
_TICKETS_PER_FACT = 100


def is_finished(target: GroupTarget, step: TargetStep) -> bool:
    """Return whether a target is a ticket for which the fleet has nothing left to do."""
    has_ended = all(job.status.ended for job in target.jobs)
    if not (target.ticket and has_ended) or step.is_busy or step.needs_retry:
        return False
    if target.issue is not None and target.latest.shown_state != step.state:
        return False  # the intake has yet to post the outcome
    return step.is_done or step.state in (TargetState.CLOSED, TargetState.DROPPED)


def plan_totals(
    group: JobGroup, pulls: Mapping[str, PullRecord], steps: Mapping[str, TargetStep]
) -> Mapping[str, GroupRecorded | TargetChanged]:
    """Return the next facts that move finished tickets into a group's totals, by their key on `jobs`.

    These are the marks that counted jobs still lack, or else the new totals. Empty: nothing is due.
    """
    # A fact that came after the erasure would bring a job back.
    erased = {job.target for job in group.members if _is_being_erased(group.mark_of(job))}
    staying = [job for job in group.members if job.target not in erased]
    if unmarked := [job for job in staying if job.finished != group.mark_of(job)]:
        return {job.job_id: TargetChanged(finished=group.mark_of(job)) for job in unmarked}
    if group.pilot:  # it counts the targets that have begun
        return {}
    kept = {name: target for name, target in group.targets.items() if name not in erased}
    finished = [target for name, target in kept.items() if is_finished(target, steps[name])]
    finished.sort(key=lambda target: _last_news(target, pulls))
    if not (leaving := finished[:-RECENT_TICKETS][:_TICKETS_PER_FACT]):
        return {}
    states = {target.latest.target: steps[target.latest.target].state for target in leaving}
    jobs = [job for target in leaving for job in target.jobs]
    return {group.key: _count(group, jobs, states, is_erasure=False)}


def plan_erasure(group: JobGroup, steps: Mapping[str, TargetStep], erased: Set[str]) -> GroupRecorded:
    """Return the fact that adds the `erased` jobs to their group's totals, before they are deleted.

    The group's spending thus stays the same without these jobs.
    """
    uncounted = [job for job in group.members if job.job_id in erased and not job.has_left]
    targets = {job.target: group.targets[job.target] for job in uncounted}
    # Work without an outcome adds its cost, and is counted under no new state.
    states = {
        name: steps[name].state
        for name, target in targets.items()
        if is_finished(target, steps[name]) and all(job.job_id in erased for job in target.jobs)
    }
    jobs = [job for target in targets.values() for job in target.jobs if job.job_id in erased]
    return _count(group, jobs, states, is_erasure=True)


def _is_being_erased(mark: FinishMark | None) -> bool:
    return mark is not None and mark.submitted_at is not None


def _last_news(target: GroupTarget, pulls: Mapping[str, PullRecord]) -> int:
    record = pulls.get(target.pull.url) if target.pull else None
    return max(target.latest.submitted_at, record.last_report.at if record else 0)


def _count(
    group: JobGroup, jobs: Sequence[GroupMember], states: Mapping[str, str], *, is_erasure: bool
) -> GroupRecorded:
    """Return the whole record, with the costs of these jobs and the `states` of finished tickets.

    A ticket that was counted before counts only with its new state.
    """
    before = group.record.totals
    number = before.number + 1
    counts = Counter(before.counts) - Counter(group.counted_state(group.targets[name]) for name in states)
    counts.update(states.values())
    marks = {job.job_id: due for job in group.members if (due := group.mark_of(job)) and due != job.finished}
    for job in jobs:
        marks[job.job_id] = FinishMark(
            number=number,
            state=states.get(job.target) or group.counted_state(group.targets[job.target]),
            revision=job.revision,
            submitted_at=job.submitted_at if is_erasure else None,
        )
    piloted = {ids.derived(job.target) for job in jobs if group.pilot and job.has_work}
    totals = GroupTotals(
        number=number,
        spent=total(before.spent, (job.ledger.total for job in jobs if group.mark_of(job) is None)),
        counts=dict(counts),
        marks=marks,
        has_tickets=before.has_tickets or any(job.ticket for job in jobs),
        piloted=tuple(sorted(piloted.union(before.piloted))),
    )
    return GroupRecorded(record=replace(group.record, totals=totals))
