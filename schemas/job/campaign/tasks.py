"""Starts a campaign's tasks as agents become free.

The job keeps no backlog. Whenever a task has ended or an agent is free, it asks a worker to run the finder on
the head, and to cut as many tasks as can start now. So a problem that others have fixed is not handed out,
and one that a task has left is found again, however that task has ended.
"""

from msgspec.structs import replace

from codeconvoy.schemas import ids
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.campaign.groundwork import (
    awaits_groundwork,
    groundwork_work,
    guided_work,
    has_groundwork,
    why_no_groundwork,
)
from codeconvoy.schemas.job.campaign.memory import why_resisted
from codeconvoy.schemas.job.campaign.task_goal import count_of, goal_of, groundwork_goal
from codeconvoy.schemas.job.campaign_finder import finder_of
from codeconvoy.schemas.job.reviews.stages import GOAL
from codeconvoy.schemas.job.state import RUNNER_ROLE, JobState, Stage, TaskState, TaskStatus, Unit
from codeconvoy.schemas.job.state_parts.campaign_progress import (
    Campaign,
    CountPoint,
    Miscount,
    OpenShare,
    Pilot,
    agents_of,
    follow_trend,
    with_point,
)
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.parts.campaign_records import Demand, Share, ShareAttempt
from codeconvoy.schemas.results import Found
from codeconvoy.schemas.tasks import FindWork

MAX_TASKS = 20_000
"""The most tasks of one campaign. Larger campaigns get larger tasks, so this covers `MAX_PROBLEMS`."""
MAX_KEYS = 20_000
"""The limit on the problems of open tasks, and on those of failed tasks. Their digests share one record."""
IDLE_TASKS = 20
"""A campaign stops after this many tasks without progress, plus two for each agent."""
REMEMBERED_STOPS = 100
REMEMBERED_LISTS = 100
MIN_ATTEMPTS = 2
"""The lower bound on the number of tasks that may fail on one problem."""
MAX_ATTEMPTS = 3
"""The most tasks that may fail on one problem. Up to here, each of the campaign's roles gets a try."""
CAUSE_SECONDS = 55
"""The seconds that problems wait for the task that looks for their cause: just under a heartbeat."""
_WITHOUT_AGENT = (TaskStatus.QUEUED, TaskStatus.HELD, TaskStatus.HUMAN, TaskStatus.ASKING)


def begin_campaign(step: Step) -> None:
    retry = step.spec.retry
    failed = tuple(ShareAttempt(task_id=task.task_id, keys=task.keys) for task in retry.failed)
    campaign = step.job.campaign.updated(failed=failed, causes=retry.causes)
    if step.spec.pilot and campaign.pilot is Pilot.NONE:
        campaign = campaign.updated(pilot=Pilot.RUNNING)
    step.change(campaign=campaign)
    _ask_finder(step, _free_agents(step))


def run_campaign(step: Step) -> None:
    """Record which tasks of a campaign have ended, and dispatch the finder if it may now yield new tasks.

    If the pilot is over instead, the campaign begins to wait for approval.
    """
    if (
        not step.job.campaign.curve
        or step.job.ends_as is not None
        or step.job.status is not JobStatus.RUNNING
    ):
        return
    _note_ended(step)
    if step.job.campaign.finding or step.job.ends_as is not None:
        return
    _release_slow_causes(step)
    campaign = step.job.campaign
    is_outdated = (campaign.seen_ended, campaign.seen_changes) != (campaign.ended, step.tally.changes)
    if is_outdated or (campaign.has_more and _free_agents(step)):
        _ask_finder(step, _free_agents(step))
    elif _is_pilot_over(step):
        step.change(campaign=campaign.updated(pilot=Pilot.WAITING))
        step.restart_deadline()


def has_slow_cause(job: JobState, now: int) -> bool:
    """Return whether a task has looked for the common cause of many problems for `CAUSE_SECONDS`.

    These problems wait for that task meanwhile. The next heartbeat releases them for other tasks.
    """
    return any(_is_overdue(job, share, now) for share in job.campaign.open)


def _is_overdue(job: JobState, share: OpenShare, now: int) -> bool:
    is_late = now - job.pauses.total_ms - share.since >= 1000 * CAUSE_SECONDS
    return bool(share.example_claims) and not share.is_slow and is_late and job.ends_as is None


def _release_slow_causes(step: Step) -> None:
    job = step.job
    now = step.timestamp
    if has_slow_cause(job, now):
        shares = (
            share.updated(is_slow=True) if _is_overdue(job, share, now) else share
            for share in job.campaign.open
        )
        step.change(campaign=job.campaign.updated(open=tuple(shares), has_more=True))


def has_given_up(step: Step, state: TaskState) -> bool:
    """Return whether a campaign's task had problems to fix, and its agent has ended without any edit."""
    quota = state.task.terms.quota
    # The gate drops the edits of a queued proposal if others have fixed its problems.
    is_empty = not state.changed and state.queued is None
    return step.job.switches.guides_campaign and is_empty and quota is not None and bool(quota.claims)


def approve_pilot(step: Step) -> None:
    """Let a campaign go on after its pilot. If the pilot still runs, the campaign will not wait after it.

    Raises:
        BadInput: the job has no pilot.
    """
    if not step.spec.pilot:
        raise BadInput("job_id", "the job has no pilot", "To decide a split vote, give the id of its task")
    step.change(campaign=step.job.campaign.updated(pilot=Pilot.APPROVED))
    step.restart_deadline()


def on_found(step: Step, state: TaskState, found: Found) -> None:
    """Record the number of problems that a campaign's finder has listed, and start the tasks in `found`."""
    work = state.task.work
    campaign = step.job.campaign
    assert isinstance(work, FindWork), "only a finder answers with problems"
    # Each finished task is kept, so it must not keep lists of problems.
    task = replace(state.task, work=replace(work, demand=Demand()))
    step.put_task(replace(state, task=task, result=Found(snapshot=found.snapshot, count=found.count)))
    settled = frozenset(found.settled)
    listed = found.count + found.accepted
    is_new_stop = bool(found.stop) and found.stop not in campaign.stops
    trend = campaign.trend
    has_advanced = found.count < campaign.left
    if step.job.switches.allows_rise:
        trend, has_advanced = follow_trend(campaign, found.count)
    stops = (*campaign.stops, found.stop) if is_new_stop else campaign.stops
    miscount = campaign.miscount if found.own_total is None else Miscount(found.own_total, listed)
    ended_at_fall = campaign.seen_ended if has_advanced or is_new_stop else campaign.ended_at_fall
    step.change(
        campaign=campaign.updated(
            finding="",
            curve=with_point(campaign.curve, CountPoint(step.timestamp, found.count)),
            miscount=miscount,
            examples=found.examples,
            resisting=found.resisting,
            accepted=found.accepted,
            stops_early=bool(found.stop and found.accepted),
            # A worker that reports more work and hands out none would be asked for ever.
            has_more=found.has_more and bool(found.shares or not work.demand.tasks),
            failed=tuple(attempt for attempt in campaign.failed if attempt.task_id not in settled),
            ended_at_fall=ended_at_fall,
            trend=trend,
            stops=stops[-REMEMBERED_STOPS:],
            has_finder_failed=found.has_failed,
            unparsed=found.unparsed,
            lists=_with_list(campaign.lists, found.digest),
        )
    )
    if step.job.membership.only_counts and found.count:
        step.ends(JobStatus.PARTIAL, "this job only counts, and its group starts another for them")
    elif step.job.membership.only_counts:
        step.ends(JobStatus.SUCCEEDED, "")
    if step.job.ends_as is None and not why_stopped(step.spec, step.job.campaign):
        needs_groundwork = step.spec.groundwork or (step.spec.script and found.count)
        if needs_groundwork and not campaign.curve and not found.has_groundwork:
            _start_groundwork(step, found)
        for share in found.shares[: work.demand.tasks]:
            _start_task(step, share)


def _with_list(lists: tuple[int, ...], digest: int) -> tuple[int, ...]:
    if digest and digest not in lists:
        return (*lists, digest)[-REMEMBERED_LISTS:]
    return lists


def why_stopped(spec: JobSpec, campaign: Campaign) -> str:
    """Return why a campaign starts no further task; empty if it may. An open task may still change that."""
    if campaign.idle_tasks >= IDLE_TASKS + 2 * agents_of(spec):
        return f"the last {count_of(campaign.idle_tasks, 'task')} made no progress"
    if sum(len(attempt.keys) for attempt in campaign.failed) >= MAX_KEYS:
        return f"tasks have failed on {MAX_KEYS:,} problems"
    if campaign.started >= MAX_TASKS:
        return f"a job has at most {MAX_TASKS:,} tasks"
    return ""


def _is_pilot_over(step: Step) -> bool:
    """Return whether the pilot's work is published, and more is to do."""
    campaign = step.job.campaign
    is_quiet = not (step.open_tasks or step.open_units or step.job.gate.is_publish_due)
    goes_on = campaign.has_more and not why_stopped(step.spec, campaign)
    return campaign.pilot is Pilot.RUNNING and is_quiet and goes_on


def _free_agents(step: Step) -> int:
    spec = step.spec
    campaign = step.job.campaign
    agents = agents_of(step.spec)
    if why_stopped(spec, campaign) or sum(len(share.attempt.keys) for share in campaign.open) >= MAX_KEYS:
        return 0
    if awaits_groundwork(step):
        return 0
    states = [step.tasks[share.attempt.task_id] for share in campaign.open]
    working = sum(1 for state in states if not (state.status in _WITHOUT_AGENT or state.waits_for_turn))
    # Tasks that wait for the gate grow stale, so they are limited too. A single agent builds on its own work.
    most_open = 2 * agents if agents > 1 else 1
    is_piloted = campaign.pilot in (Pilot.RUNNING, Pilot.WAITING)
    groundwork_tasks = 1 if campaign.groundwork else 0
    most_started = spec.pilot + groundwork_tasks if is_piloted else MAX_TASKS
    return max(0, min(agents - working, most_open - len(states), most_started - campaign.started))


def _ask_finder(step: Step, tasks: int) -> None:
    campaign = step.job.campaign
    task_id = ids.task_id(step.job.job_id, "find", RUNNER_ROLE, "", len(step.tasks))
    step.change(
        campaign=campaign.updated(finding=task_id, seen_ended=campaign.ended, seen_changes=step.tally.changes)
    )
    earlier = step.spec.retry.example if has_groundwork(step.spec) and not campaign.curve else None
    work = FindWork(finder=finder_of(step.spec), demand=demand_of(step, tasks), groundwork=earlier)
    step.send_to_service(task_id, work)


def demand_of(step: Step, tasks: int) -> Demand:
    campaign = step.job.campaign
    claims = list[int]()
    slow_causes = list[int]()
    for share in campaign.open:
        if (quota := step.tasks[share.attempt.task_id].task.terms.quota) is not None:
            claims += share.example_claims if share.is_slow else quota.claims
            slow_causes += quota.claims if share.is_slow else ()
    return Demand(
        tasks=tasks,
        claims=tuple(claims),
        slow_causes=tuple(slow_causes),
        failed=campaign.failed,
        max_attempts=min(MAX_ATTEMPTS, max(MIN_ATTEMPTS, len(step.spec.pipeline.generate))),
        causes=campaign.causes,
        start=campaign.start,
    )


def _start_groundwork(step: Step, found: Found) -> None:
    role = step.spec.pipeline.generate[0]
    task_id, unit_id = _open_task(step, role, Share(problems=(), claims=()))
    problems = [example.problem for example in found.examples]
    goal = groundwork_goal(step.spec, problems, found.count, names_sections=step.job.switches.names_sections)
    step.send(task_id, role, "", groundwork_work(step), unit=unit_id, goal=goal, is_groundwork=True)
    step.change(campaign=step.job.campaign.updated(groundwork=task_id))


def _start_task(step: Step, share: Share) -> None:
    spec = step.spec
    campaign = step.job.campaign
    earlier = step.tasks.get(share.follows)
    roles = spec.pipeline.generate
    position = campaign.started
    if earlier is not None and earlier.task.role in roles:
        position = roles.index(earlier.task.role) + 1
    role = roles[position % len(roles)]
    task_id, unit_id = _open_task(step, role, share)
    goal = goal_of(spec, share, why_resisted(step, share.follows))
    step.send(task_id, role, "", guided_work(step), unit=unit_id, goal=goal, claims=share.claims)
    if step.job.switches.guides_campaign and len(campaign.pilot_tasks) < spec.pilot:
        step.change(campaign=step.job.campaign.updated(pilot_tasks=(*campaign.pilot_tasks, task_id)))


def _open_task(step: Step, role: str, share: Share) -> tuple[str, str]:
    """Record a task that is about to be sent. Return its id, and that of its unit."""
    campaign = step.job.campaign
    unit_id = f"{GOAL} {campaign.started + 1}"
    task_id = ids.task_id(step.job.job_id, "edit", role, unit_id)
    step.put_unit(Unit(unit_id=unit_id, path="", stage=Stage.GENERATE, authors=(task_id,), tasks=(task_id,)))
    attempt = ShareAttempt(task_id=task_id, keys=share.keys, number=share.attempt)
    opened = OpenShare(attempt=attempt, since=_running_time(step), example_claims=share.example_claims)
    new_causes = share.claims if share.equal else ()
    step.change(
        campaign=campaign.updated(
            open=(*campaign.open, opened),
            causes=campaign.causes + new_causes,
            started=campaign.started + 1,
        )
    )
    return task_id, unit_id


def _note_ended(step: Step) -> None:
    """Release the problems of the tasks that have ended. Only a task without a change uses up an attempt."""
    for share in step.job.campaign.open:
        state = step.tasks[share.attempt.task_id]
        campaign = step.job.campaign
        if step.units[state.unit].stage.ended:
            step.put_task(without_claims(state))
            if state.task.task_id == campaign.groundwork and (reason := why_no_groundwork(state)):
                step.ends(JobStatus.FAILED, reason)
            has_failed = not state.changed and bool(share.attempt.keys)
            # Another task with the same problems would undo a stop.
            attempt = replace(share.attempt, number=MAX_ATTEMPTS) if state.is_stopped else share.attempt
            failed = (*campaign.failed, attempt) if has_failed else campaign.failed
            step.change(
                campaign=campaign.updated(
                    open=tuple(other for other in campaign.open if other is not share),
                    failed=failed,
                    ended=campaign.ended + 1,
                    task_ms=campaign.task_ms + max(0, _running_time(step) - share.since),
                )
            )


def without_claims(state: TaskState) -> TaskState:
    """Return a campaign's task without the duty to fix one of its problems, in case a user continues it.

    By then, those problems are fixed or belong to other tasks.
    """
    if (quota := (terms := state.task.terms).quota) is None:
        return state
    quota = replace(quota, claims=(), earlier_lists=())
    return replace(state, task=replace(state.task, terms=replace(terms, quota=quota)))


def _running_time(step: Step) -> int:
    return step.timestamp - step.job.pauses.total_ms
