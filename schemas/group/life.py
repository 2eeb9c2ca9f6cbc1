"""Decides the state of each target of a group, who acts next, and what the fleet does about it.

`plan_group` compares what users want with what the jobs and pull requests show. It keeps no state, so a fleet
that has missed any number of changes catches up with one call. Every screen prints the result of that call.

A job gets the latest options and the group's rules for agents when it is admitted, that is, allowed to begin.
So a waiting job is never outdated, whoever has planned it. A running job keeps the options with which it
began, and the target's next job brings the work up to date.
"""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import NamedTuple

from codeconvoy.schemas import ids
from codeconvoy.schemas.group.budget import is_funded_again
from codeconvoy.schemas.group.record import GroupMember, GroupTarget, JobGroup, MemberPull, rule_digest
from codeconvoy.schemas.group.states import TargetState
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_updates import PullOutcome
from codeconvoy.schemas.parts.group_records import StartCause, TargetRequest
from codeconvoy.schemas.parts.pull_records import PullStage
from codeconvoy.schemas.pull_request.next_actor import PullActor, decide_next_actor
from codeconvoy.schemas.pull_request.record import PullRecord

MARGIN = 2
"""A further target starts only if the remaining budget covers this multiple of the expected cost.

That cost includes the targets that are running.
"""
EQUAL_FAILURES = 2
"""The number of targets whose equal failure pauses a group."""
MAX_FURTHER_PULLS = 3
"""The most pull requests in a row that a target gets, without a request, for what a merge has left."""
_LOOKS = (TargetRequest.LOOK, TargetRequest.RETRY, TargetRequest.UPDATE)


class Limit(StrEnum):
    """The reason why a group's job may not begin yet, such as too many running targets."""

    TARGETS = "targets"
    PILOT = "pilot"
    PULL_REQUESTS = "pull_requests"
    BUDGET = "budget"
    FAILURES = "failures"
    HELD = "held"


class NextActor(StrEnum):
    """The party that has to act next on a target."""

    NOBODY = "nobody"
    FLEET = "fleet"
    CI = "ci"
    REVIEWERS = "reviewers"
    USER = "you"


class AdmitJob(NamedTuple):
    """The action that lets a group's waiting job begin, with the latest options and the rules for agents."""

    job_id: str


class CancelJob(NamedTuple):
    """The action that cancels an open job, because a user has dropped or stopped its target."""

    job_id: str


class StartJob(NamedTuple):
    """Submit the target's next job."""

    cause: StartCause


@dataclass(frozen=True, slots=True)
class TargetStep:
    """The state of a group's target, who has to act on it, and the fleet's next action, if there is one."""

    state: TargetState
    next_actor: NextActor
    reason: str = ""
    action: AdmitJob | CancelJob | StartJob | None = None
    limit: Limit | None = None
    is_success: bool = False
    """The fleet has done all that was asked for so far."""
    needs_retry: bool = False
    """`convoy retry GROUP` continues it."""
    failure: str = ""
    """Equal for targets that have failed in the same way."""
    is_running: bool = False
    is_unfinished: bool = False
    """Its state is that of its current job, which has not succeeded."""

    @property
    def is_busy(self) -> bool:
        return self.action is not None or self.is_running

    @property
    def is_done(self) -> bool:
        return self.state in (TargetState.CLEAN, TargetState.MERGED, TargetState.APPLIED)


_WAITS = {
    Limit.TARGETS: (NextActor.FLEET, "for other targets"),
    Limit.PILOT: (NextActor.USER, "for the pilot's approval"),
    Limit.PULL_REQUESTS: (NextActor.REVIEWERS, "for fewer open pull requests"),
    Limit.BUDGET: (NextActor.USER, "for room in the budget"),
    Limit.FAILURES: (NextActor.USER, "for a retry, since other targets have failed in the same way"),
}
_PULL_ACTORS = {
    None: NextActor.FLEET,  # it has to look at the pull request
    PullActor.FLEET: NextActor.FLEET,
    PullActor.CI: NextActor.CI,
    PullActor.REVIEWER: NextActor.REVIEWERS,
    PullActor.USER: NextActor.USER,
}
"""Both spellings are in released JSON."""
_WORKING = TargetStep(TargetState.WORKING, NextActor.FLEET, is_running=True)
_DUE = TargetStep(TargetState.WAITING, NextActor.FLEET, "for a git worker")


def plan_group(group: JobGroup, pulls: Mapping[str, PullRecord]) -> dict[str, TargetStep]:
    """Return the state of each target of a group, with the fleet's next action for it, by target.

    `pulls` has the records of the group's pull requests, by URL.
    """
    steps = {name: _step_of(group, target, pulls) for name, target in group.targets.items()}
    room = _Room(group, pulls, steps)
    waiting = (job for job in group.members if job.is_waiting)
    for job in sorted(waiting, key=lambda job: job.target not in room.begun):
        step = steps[job.target]
        if step.action or step.limit:
            continue
        if (limit := room.limit_for(job)) is None:
            room.take(job)
            steps[job.target] = replace(step, action=AdmitJob(job.job_id))
        elif step is _DUE:
            actor, reason = _WAITS[limit]
            steps[job.target] = TargetStep(
                TargetState.WAITING, actor, reason, limit=limit, is_success=limit is Limit.PILOT
            )
    for name, target in group.targets.items():
        if _is_being_counted(target, steps[name]):
            state = _done_state(target, pulls)
            steps[name] = replace(steps[name], state=state, reason="its base is being counted again")
    return steps


def plan_resumption(target: GroupTarget, pulls: Mapping[str, PullRecord]) -> StartCause | None:
    """Return which kind of job to start if a user retries this one target; None if there is nothing to do.

    This also applies to a target that was dropped, or whose pull request was closed.
    """
    outcome = _outcome_of(target, pulls)
    if outcome.is_done:
        return StartCause.AFRESH if target.has_finder or outcome.state is TargetState.CLEAN else None
    if target.current.is_setup or not target.current.has_succeeded:
        return _continuation_of(target)
    if outcome.state is TargetState.CLOSED or target.is_dropped or target.is_stopped or target.latest.problem:
        return StartCause.APPLY
    return None


def needs_command(steps: Mapping[str, TargetStep]) -> bool:
    """Return whether a group is at a standstill: none of its jobs runs or starts without a user's command."""
    return not any(step.is_busy or step.limit is Limit.PULL_REQUESTS for step in steps.values())


def _is_being_counted(target: GroupTarget, step: TargetStep) -> bool:
    has_open_count = target.current.only_counts and not target.current.status.ended
    return not target.is_dropped and (has_open_count or step.action == StartJob(StartCause.COUNT))


def _step_of(group: JobGroup, target: GroupTarget, pulls: Mapping[str, PullRecord]) -> TargetStep:
    if open_jobs := [job for job in target.jobs if not job.status.ended]:
        for job in open_jobs:
            is_unwanted = target.is_dropped or (target.is_stopped and job.cause is not None)
            if is_unwanted and not job.is_cancel_requested:
                return replace(_WORKING, action=CancelJob(job.job_id))
        return _WORKING if any(job.is_working for job in open_jobs) else _waiting(target)
    outcome = _outcome_of(target, pulls)
    if target.is_dropped:
        if plan_resumption(target, pulls) is None:  # its base has the change, so nothing is left out
            return outcome
        reason = "its pull request is still open" if _may_be_open(target.pull, pulls) else ""
        return TargetStep(TargetState.DROPPED, NextActor.NOBODY, reason, is_success=True)
    if (cause := _cause_of_next_job(group, target, outcome, pulls)) is None:
        return outcome
    if target.latest.problem:
        return TargetStep(TargetState.FAILED, NextActor.USER, target.latest.problem, needs_retry=True)
    if target.is_stopped:
        return TargetStep(outcome.state, NextActor.USER, "the group is cancelled", needs_retry=True)
    if _is_unreadable(target.present_pull, pulls):
        return TargetStep(
            outcome.state, NextActor.FLEET, "it waits for the forge: its pull request may be closed"
        )
    if cause is StartCause.AFTER_MERGE and target.further_pulls >= MAX_FURTHER_PULLS:
        reason = "its base has had new problems after each merge"
        return TargetStep(outcome.state, NextActor.USER, reason, needs_retry=True)
    return replace(_DUE, action=StartJob(cause))


def _waiting(target: GroupTarget) -> TargetStep:
    if target.needs_approval:
        return TargetStep(
            TargetState.WAITING, NextActor.USER, "for `/convoy go` on its issue", limit=Limit.HELD
        )
    if target.blockers:
        reason = f"for the merge of {', '.join(target.blockers)}"
        return TargetStep(TargetState.WAITING, NextActor.REVIEWERS, reason, limit=Limit.HELD)
    return _DUE


def _outcome_of(target: GroupTarget, pulls: Mapping[str, PullRecord]) -> TargetStep:
    """Return what has become of a target whose jobs have all ended."""
    job = target.current
    state = _done_state(target, pulls)
    if job.only_counts or (state is not TargetState.CLEAN and target.has_uncounted_retry):
        if job.has_succeeded or job.problems:
            return _done(state)
        return TargetStep(state, NextActor.USER, f"its base was not counted: {job.reason}", needs_retry=True)
    stage = _stage_of(target.present_pull, pulls)
    if stage is PullStage.MERGED and not target.has_unpushed_work:
        return _done(TargetState.MERGED)
    if stage is PullStage.CLOSED:
        return TargetStep(TargetState.CLOSED, NextActor.USER)
    if not job.has_succeeded:
        return TargetStep(
            TargetState(job.status),
            NextActor.USER,
            job.reason,
            needs_retry=True,
            failure=job.failure,
            is_unfinished=True,
        )
    if job.has_settings:
        return _DUE
    if target.present_pull:
        return _open_pull(pulls.get(target.present_pull.url))
    if not target.has_changes:
        return _unchanged(target, pulls)
    if target.is_applied:
        return _done(TargetState.APPLIED)
    if target.latest.wants_pull:
        return TargetStep(TargetState.READY, NextActor.USER, f"it has no pull request: {target.latest.note}")
    return TargetStep(TargetState.READY, NextActor.USER, is_success=True)


def _unchanged(target: GroupTarget, pulls: Mapping[str, PullRecord]) -> TargetStep:
    if not target.has_finder:
        reason = f"its agent has changed nothing: {target.current.note or 'it gave no reason'}"
        return TargetStep(TargetState.CLEAN, NextActor.USER, reason, is_success=True)
    return _done(_done_state(target, pulls))


def _done_state(target: GroupTarget, pulls: Mapping[str, PullRecord]) -> TargetState:
    if _stage_of(target.pull, pulls) is PullStage.MERGED:
        return TargetState.MERGED
    return TargetState.APPLIED if any(job.is_applied for job in target.jobs) else TargetState.CLEAN


def _done(state: TargetState) -> TargetStep:
    return TargetStep(state, NextActor.NOBODY, is_success=True)


def _open_pull(record: PullRecord | None) -> TargetStep:
    if record is None:
        return TargetStep(TargetState.PUBLISHED, NextActor.FLEET, is_success=True)
    stage = record.report.stage
    state = TargetState.PUBLISHED if stage is PullStage.UNKNOWN else TargetState.OPEN
    is_success = record.ci is None or PullOutcome.of(record.report) is PullOutcome.GREEN
    return TargetStep(state, _PULL_ACTORS[decide_next_actor(record)], is_success=is_success)


def _cause_of_next_job(
    group: JobGroup, target: GroupTarget, outcome: TargetStep, pulls: Mapping[str, PullRecord]
) -> StartCause | None:
    request = target.request
    if outcome.state is TargetState.CLOSED:
        return None
    if outcome.is_done:
        return _cause_of_new_start(group, target)
    if not target.current.has_succeeded:
        is_corrected = target.is_outdated and target.current.status is not JobStatus.CANCELLED
        if request is TargetRequest.RETRY or is_corrected:
            return _continuation_of(target)
    elif target.current.has_settings:
        return StartCause.AFRESH
    elif target.lacks_goal or target.lacking_rules(group.told):
        return StartCause.INSTRUCT
    elif target.is_outdated or (request is TargetRequest.RETRY and _lacks_publication(target, pulls)):
        return StartCause.APPLY
    if request is TargetRequest.UPDATE and target.has_changes:
        return StartCause.UPDATE
    return _continuation_of(target) if is_funded_again(group, target) else None


def _cause_of_new_start(group: JobGroup, target: GroupTarget) -> StartCause | None:
    """Return why a target that seems done begins at its base again. With a finder, a clean base is free."""
    if target.current.only_counts and (target.current.problems or not target.has_finder):
        is_requested = any(job.request in _LOOKS for job in target.jobs[-2:])
        return StartCause.AFRESH if is_requested else StartCause.AFTER_MERGE
    is_unchanged = not (target.has_changes or target.present_pull)
    if is_unchanged and target.latest.is_resumption and any(job.has_changes for job in target.attempt):
        return StartCause.AFRESH  # the work of a closed pull request could not be carried
    if not target.has_finder:
        # Its agent may have given up. Most such targets are clean, so the same try is not paid for twice.
        lacks_rule = any(rule_digest(rule) not in target.latest.given_rules for rule in group.told)
        is_retried = target.request is TargetRequest.RETRY and (lacks_rule or target.is_outdated)
        return StartCause.AFRESH if is_unchanged and (target.lacks_goal or is_retried) else None
    if target.request in _LOOKS:
        return StartCause.COUNT
    # Neither a producer nor the user of an earlier version has asked for further pull requests.
    return StartCause.COUNT if target.present_pull and group.command else None


def _continuation_of(target: GroupTarget) -> StartCause:
    if target.current.is_setup or target.may_have_stale_settings:
        return StartCause.AFRESH
    is_paid = any(job.has_work for job in target.attempt)
    is_worth_keeping = target.has_changes or (is_paid and not target.lacks_goal)
    return StartCause.AFRESH if target.is_outdated and not is_worth_keeping else StartCause.RETRY


def _lacks_publication(target: GroupTarget, pulls: Mapping[str, PullRecord]) -> bool:
    """Return whether finished work lacks its pull request, or the upkeep that a cancellation has ended."""
    if target.present_pull is None:
        return target.latest.wants_pull
    record = pulls.get(target.present_pull.url)
    return record is not None and record.upkeep is None and any(job.own_upkeep for job in record.jobs)


def _stage_of(pull: MemberPull | None, pulls: Mapping[str, PullRecord]) -> PullStage:
    if pull is None or (record := pulls.get(pull.url)) is None:
        return PullStage.UNKNOWN
    if record.last_report.stage is PullStage.CLOSED and not record.running:
        return PullStage.CLOSED  # also while the fleet looks whether it was reopened
    return record.report.stage


def _is_unreadable(pull: MemberPull | None, pulls: Mapping[str, PullRecord]) -> bool:
    """Return whether the fleet has failed to read a pull request. If it has not tried, the next job will."""
    record = pulls.get(pull.url) if pull else None
    return record is not None and record.is_reported and record.report.stage is PullStage.UNKNOWN


def _may_be_open(pull: MemberPull | None, pulls: Mapping[str, PullRecord]) -> bool:
    return pull is not None and not _stage_of(pull, pulls).has_ended


def _is_paused(group: JobGroup, steps: Mapping[str, TargetStep]) -> bool:
    """Only first tries count, or two hopeless targets would hold the others after every retry.

    Tickets have different goals, so the failure of one predicts nothing about the others.
    """
    targets = (group.targets[name] for name, step in steps.items() if step.failure)
    failed = (target.current for target in targets if not target.ticket)
    counts = Counter(job.failure for job in failed if job.has_work and not job.is_continuation)
    return group.command is not None and max(counts.values(), default=0) >= EQUAL_FAILURES


class _Room:
    """Tracks how much of a group's limits is in use, to decide which waiting job may begin.

    A running job counts for the pilot, and as an open pull request. A job that only runs the finder costs
    nothing and opens no pull request, so it counts only against `max_targets`.
    """

    def __init__(
        self, group: JobGroup, pulls: Mapping[str, PullRecord], steps: Mapping[str, TargetStep]
    ) -> None:
        self._group = group
        self._is_paused = _is_paused(group, steps)
        kept = {name: target for name, target in group.targets.items() if not target.is_dropped}
        self.begun = {name for name, target in group.targets.items() if target.has_work}
        self.begun |= {name for name, target in kept.items() if target.is_just_set_up}
        due = [group.targets[name].current for name in self.begun if isinstance(steps[name].action, StartJob)]
        self._due = len([job for job in due if not job.has_settings])
        self._with_pull = {name for name, target in kept.items() if _may_be_open(target.pull, pulls)}
        self._working: list[GroupMember] = []
        for job in group.members:
            if job.is_working or (job.has_settings and job in due):  # a setup keeps the place for its work
                self.take(job)

    def take(self, job: GroupMember) -> None:
        self._working.append(job)
        if not job.only_counts:
            self.begun.add(job.target)
        if self._wants_pull(job):
            self._with_pull.add(job.target)

    def limit_for(self, job: GroupMember) -> Limit | None:
        group = self._group
        is_new = job.target not in self.begun and not job.only_counts
        adds_pull = self._wants_pull(job) and job.target not in self._with_pull
        works_alone = job.is_by_fleet or bool(job.ticket)
        has_to_follow = works_alone and any(other.target == job.target for other in self._working)
        reserved = self._due if is_new else 0  # work that has begun comes first
        if is_new and group.pilot:  # an erased target keeps its place in the pilot, and may begin there again
            piloted = {*group.record.totals.piloted, *map(ids.derived, self.begun)}
            if len(piloted - {ids.derived(job.target)}) >= group.pilot:
                return Limit.PILOT
        if len(self._working) + reserved >= group.spec.max_targets or has_to_follow:
            return Limit.TARGETS
        if is_new and not self._can_afford(job):
            return Limit.BUDGET
        if is_new and self._is_paused:
            return Limit.FAILURES
        if adds_pull and 0 < group.spec.max_pull_requests <= len(self._with_pull):
            return Limit.PULL_REQUESTS
        return None

    def _wants_pull(self, job: GroupMember) -> bool:
        return not job.only_counts and (job.wants_pull or self._group.targets[job.target].wanted.wants_pull)

    def _can_afford(self, another: GroupMember) -> bool:
        """Until the cost of a target is known, only one runs at a time. Tickets don't wait for that."""
        group = self._group
        if not group.spec.usd:
            return True
        rest = group.spec.usd - group.ledger.total.usd
        paid = [job for job in self._working if not job.only_counts]
        if not paid or another.ticket:
            return rest > (group.usd_per_target or 0) * (len(paid) + 1)
        if group.usd_per_target is None:
            return False
        expected = max(group.usd_per_target, *(job.ledger.spent.usd for job in paid))
        return rest > MARGIN * expected * (len(paid) + 1)
