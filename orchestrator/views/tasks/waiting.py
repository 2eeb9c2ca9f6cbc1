"""Explains why a task waits, and why a job makes no progress. All front ends show these answers."""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from enum import Enum, StrEnum, auto
from functools import cached_property

from codeconvoy.orchestrator.fleet.wording import SHORT_ID, counted, plain, short_line
from codeconvoy.orchestrator.views.jobs.gate import (
    describe_check,
    describe_elapsed,
    describe_run,
    distinct_runs,
    queue_places,
)
from codeconvoy.orchestrator.views.titles import label_of, short_goal
from codeconvoy.schemas.budget import dollars
from codeconvoy.schemas.job.life_cycle.preflight import is_preflight
from codeconvoy.schemas.job.reviews.voting import awaits_vote
from codeconvoy.schemas.job.scheduling.needs import unmet_needs
from codeconvoy.schemas.job.scheduling.parallel import waits_for_money
from codeconvoy.schemas.job.scheduling.together import find_carrier, open_members
from codeconvoy.schemas.job.state import RUNNER_ROLE, JobState, TaskState, TaskStatus
from codeconvoy.schemas.job.state_parts.delay_causes import cause_of
from codeconvoy.schemas.job.step import task_for_worker
from codeconvoy.schemas.job.work_kinds import kind_of, queue_of
from codeconvoy.schemas.queues import describe_queue, queue_name, split_queue
from codeconvoy.schemas.results import Checked, Found, Tested
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.schemas.workspace.claims import find_blocker
from codeconvoy.schemas.workspace.state import Claim, GateState
from codeconvoy.workers.coding.turns.activities import Activity
lazy from codeconvoy.orchestrator.job_file.loading import roles_called
lazy from codeconvoy.orchestrator.views.needs_person.person_requests import list_requests

NO_WORKER_YET = "waits for its agent to start"
FIRST_CHECK_SECONDS = 300.0
"""The time that a check may take without looking slow, while its usual time is unknown."""
USUAL_FACTOR = 2


class Phase(StrEnum):
    """What an open task is doing."""

    WORKING = "working"
    WAITING = "waiting"
    PERSON = "needs you"
    REVIEW = "in review"
    MERGING = "merging"
    GATE = "at the gate"


class WaitCause(Enum):
    NEEDS = auto()
    FREE_AGENT = auto()
    MONEY = auto()
    WORKER = auto()
    """A worker of its role, since none is running."""
    START = auto()
    """A running worker that takes it."""
    OUTAGE = auto()
    """The end of a failure that its worker has reported, and is retrying."""
    MODEL = auto()
    MERGE = auto()
    GATE = auto()
    REVIEW = auto()
    STOP = auto()
    """The end of a round that is late, or was given up."""
    ANSWER = auto()
    VOTE = auto()
    RESOLUTION = auto()
    CLAIM = auto()
    """Another task, which redoes its work on the same files first."""
    SET = auto()
    """The other tasks of its set, with which it is checked."""


@dataclass(frozen=True, slots=True)
class Wait:
    """Why an open task is not being worked on."""

    cause: WaitCause
    reason: str = ""
    """The reason in words; empty if the task's phase explains the wait."""
    phase: Phase = Phase.WAITING


@dataclass(frozen=True)
class Observations:
    """What is known about a running job that its own records lack: agents' activity, gate, workers."""

    activities: Mapping[str, Activity] = field(default_factory=dict)
    """What each coding agent is doing, by task id."""
    gate: GateState | None = None
    coding_roles: Collection[str] = ()
    """The roles whose agents report their activity, so that a task without one has not started."""
    absent_roles: Collection[str] = ()
    """The roles that the job waits for, and that have no running worker. In a pool they are ROLE.POOL.

    If one of a pool is among them, so are the other absent ones that the job uses there.
    """
    branch: str = ""
    """The branch of the job's workspace."""
    now: int = field(default=0, compare=False)
    """The time of the observation, in milliseconds since the epoch."""
    claims: tuple[Claim, ...] = ()
    """The tasks of all jobs that claim files in the job's workspace."""

    @cached_property
    def places(self) -> Mapping[str, str]:
        return queue_places(self.gate)

    @property
    def usual_seconds(self) -> float:
        """The usual time of a run of the gate; 0 if it is unknown."""
        if self.gate:
            return self.gate.usual_seconds
        return 0.0

    @cached_property
    def checks(self) -> Mapping[str, str]:
        """By task id, a phrase such as `being checked for 42 s` for each task whose check runs.

        That check runs after the agent's turn, or at the gate.
        """
        at_gate = {
            task_id: describe_check(run.commands, run.since, self.now, self.usual_seconds)
            for run in distinct_runs(self.gate)
            for task_id in run.tasks
        }
        return at_gate | {
            task_id: describe_check(activity.checks, activity.check_since, self.now)
            for task_id, activity in self.activities.items()
            if activity.check_since
        }


NOTHING_OBSERVED = Observations()

_WAITS: Mapping[TaskStatus, Wait] = {
    TaskStatus.WAITING: Wait(WaitCause.FREE_AGENT, "waits for a free agent"),
    TaskStatus.MERGING: Wait(WaitCause.MERGE, phase=Phase.MERGING),
    TaskStatus.QUEUED: Wait(WaitCause.GATE, phase=Phase.GATE),
    TaskStatus.HELD: Wait(WaitCause.REVIEW, phase=Phase.REVIEW),
    TaskStatus.LAST_CALL: Wait(WaitCause.STOP, "its deadline has passed"),
    TaskStatus.VOIDED: Wait(WaitCause.STOP, "until its agent has stopped"),
    TaskStatus.ASKING: Wait(WaitCause.ANSWER, "asks a question", Phase.PERSON),
    TaskStatus.HUMAN: Wait(WaitCause.RESOLUTION, "has a conflict", Phase.PERSON),
}


def wait_of(job: JobState, state: TaskState, observed: Observations = NOTHING_OBSERVED) -> Wait | None:
    """Return why a task waits; None if it is being worked on, or has ended."""
    if not state.status.is_open:
        return None
    if place := observed.places.get(state.task.task_id):
        return Wait(WaitCause.GATE, place, Phase.GATE)
    if state.waits_for_needs:
        return Wait(WaitCause.NEEDS, f"waits for {', '.join(need.name for need in unmet_needs(job, state))}")
    if state.waits_for_turn:
        return Wait(WaitCause.CLAIM, _describe_claim(state, observed.claims))
    if state.waits_for_set:
        return Wait(WaitCause.SET, _describe_set(job, state.task.terms.together), Phase.GATE)
    if waits_for_money(job, state):
        return Wait(WaitCause.MONEY, "waits for money: the rest of the budget is reserved for running goals")
    if awaits_vote(state):
        return Wait(WaitCause.VOTE, "the vote is split", Phase.PERSON)
    if state.status is TaskStatus.DISPATCHED:
        return _wait_of_dispatched(state, observed, job.pool)
    return _WAITS[state.status]


def _describe_set(job: JobState, name: str) -> str:
    """Return a phrase such as `waits to be checked with parser, lexer`."""
    if find_carrier(job, name):
        return f"being checked with the rest of {name}"
    if job.sets[name].failure is not None:
        return f"the check of {name} has failed; waits to be told what to mend"
    working = [one.name or label_of(one) for one in open_members(job, name) if not one.waits_for_set]
    return plain(f"waits to be checked with {first_names(working, 3)}")


def _describe_claim(state: TaskState, claims: tuple[Claim, ...]) -> str:
    """Return a phrase such as `waits for the claim on uv.lock, after “Add retries”`."""
    paths = list(state.merge.files if state.merge else state.claim.paths)
    after = ""
    if blocked := find_blocker(claims, state.task.task_id):
        rival, paths = blocked
        after = f", after “{short_goal(rival.title)}”"
        if rival.job_id != state.task.job_id:
            after += f" of job {rival.job_id[:SHORT_ID]}"
    return plain(f"waits for the claim on {first_names(paths, 2)}{after}")


def _wait_of_dispatched(state: TaskState, observed: Observations, pool: str) -> Wait | None:
    task = state.task
    if (activity := observed.activities.get(task.task_id)) is not None:
        if activity.waiting:
            return Wait(WaitCause.MODEL, activity.waiting)
        return None
    if delay := next(
        (failure.reason for failure in reversed(state.troubles) if failure.round == task.round), ""
    ):
        return Wait(WaitCause.OUTAGE, delay)
    if (queue := queue_of(task, pool)) in observed.absent_roles:
        return Wait(WaitCause.WORKER, f"no worker of {describe_queue(queue)} is running")
    if task.role in observed.coding_roles:
        return Wait(WaitCause.START, NO_WORKER_YET)
    return None


def job_delays(job: JobState) -> list[str]:
    """Return the failures that delay the tasks which belong to no goal, such as publishing."""
    waits = (wait_of(job, state) for state in job.tasks.values() if not state.unit)
    return list(dict.fromkeys(wait.reason for wait in waits if wait and wait.cause is WaitCause.OUTAGE))


def trouble_of(state: TaskState) -> str:
    """Return the last failure that kept a task from being done, or its tests from passing; empty if none."""
    if state.status is TaskStatus.DONE:
        if isinstance(state.result, Tested):
            return state.result.cause
        return ""
    if state.troubles:
        return state.troubles[-1].reason
    return state.reason


@dataclass(frozen=True, slots=True)
class RoleTrouble:
    """A cause that delays tasks of a role, or made them fail."""

    role: str
    status: TaskStatus
    """The status of the tasks. Open ones are tried again."""
    tasks: int
    reason: str

    def __str__(self) -> str:
        """Return a line such as `generator: 12 tasks delayed: openai: HTTP 503`."""
        word = "delayed" if self.status.is_open else self.status
        return f"{self.role}: {counted(self.tasks, 'task')} {word}: {self.reason}"


def further_troubles(job: JobState) -> list[RoleTrouble]:
    """Return the errors of a job's tasks that a summary has not shown in another place.

    Errors that the job's `reason` quotes are left out, and so are those of blocked agents.
    """
    troubles = group_troubles(state for state in job.tasks.values() if not state.blocker)
    return [trouble for trouble in troubles if trouble.reason not in job.reason]


def group_troubles(states: Iterable[TaskState]) -> list[RoleTrouble]:
    """Group the last errors of unfinished tasks by role, status and cause.

    The groups of open tasks come first, and then the largest groups.
    """
    counts = Counter[tuple[str, TaskStatus, str]]()
    reasons = dict[tuple[str, TaskStatus, str], str]()
    for state in states:
        is_settled = state.status is TaskStatus.DONE or state.control.is_withdrawn
        if not is_settled and (reason := trouble_of(state)):
            key = state.task.role, state.status, cause_of(reason)
            counts[key] += 1
            reasons[key] = reason
    groups = [RoleTrouble(key[0], key[1], count, reasons[key]) for key, count in counts.most_common()]
    return sorted(groups, key=lambda group: not group.status.is_open)


def awaited_roles(job: JobState) -> set[str]:
    """Return the roles whose workers a job needs now, as `ROLE`, or `ROLE.POOL` in a pool."""
    queues = {queue_of(task, job.pool) for task in _tasks_for_workers(job)}
    if any(state.status is TaskStatus.QUEUED for state in job.tasks.values()):
        queues.add(queue_name(RUNNER_ROLE, job.pool))
    return queues


def list_needed_in_pool(job: JobState) -> set[str]:
    """Return `ROLE.POOL` for each role that a job needs at any time; empty if it has no pool."""
    if not job.pool or job.spec is None:
        return set()
    return {queue_name(role, job.pool) for role in roles_called(job.spec) if role != job.spec.pipeline.merge}


def absent_in_pool(observed: Observations) -> list[str]:
    """Return `ROLE.POOL` for each role that a job needs in its pool, and that has no worker.

    The list is empty unless the job is waiting for one of those roles now.
    """
    return sorted(queue for queue in observed.absent_roles if split_queue(queue)[1])


def normal_wait(job: JobState, observed: Observations, quiet_seconds: float) -> str:
    """Return a line on the running check that explains why a job has been quiet; else empty.

    A check that takes more than `USUAL_FACTOR` times its usual time explains nothing. For a job that looks
    for settings, the line has its agent's current step.
    """
    if observed.absent_roles:
        return ""
    if job.spec and job.spec.setup:
        for activity in observed.activities.values():
            if activity.step and not activity.waiting:
                return f"Looking for settings: {short_line(activity.step)}"
    usual = observed.usual_seconds
    for subject, seconds, commands in _running_checks(job, observed, quiet_seconds):
        if seconds <= (USUAL_FACTOR * usual or FIRST_CHECK_SECONDS):
            return f"{subject}, for {describe_elapsed(seconds, usual)}{_list_commands(commands)}"
    return ""


def _list_commands(commands: tuple[str, ...]) -> str:
    return f": {short_line(', '.join(commands))}" if commands else ""


def _running_checks(
    job: JobState, observed: Observations, quiet_seconds: float
) -> Iterator[tuple[str, float, tuple[str, ...]]]:
    """Yield each check that runs, the seconds for which it has been running, and its current commands."""
    for run in distinct_runs(observed.gate):
        yield f"The fleet is {describe_run(job, run)}", (observed.now - run.since) / 1000, run.commands
    for task_id, activity in observed.activities.items():
        if activity.check_since:
            subject = f"Checking the edits of {plain(label_of(job.tasks[task_id]))}"
            yield subject, (observed.now - activity.check_since) / 1000, activity.checks
    for state in job.tasks.values():
        is_check = kind_of(state.task.work).result is Checked
        if is_check and state.status is TaskStatus.DISPATCHED and not state.troubles:
            # The log does not show whether a runner has a core for it yet.
            yield f"Waiting for {_describe_work(state.task)}", quiet_seconds, ()


def standstill(job: JobState, observed: Observations) -> str:
    """Return the most likely reason why a job makes no progress, with the command that helps."""
    return next(_standstill_reasons(job, observed), "See `convoy doctor`")


def _standstill_reasons(job: JobState, observed: Observations) -> Iterator[str]:
    if queues := absent_in_pool(observed):
        yield ". ".join(
            f"No worker of {describe_queue(queue)} is running. Start one: convoy worker {queue}"
            for queue in queues
        )
    if absent := ", ".join(sorted(observed.absent_roles)):
        yield f"Is a worker of each role running? None was found for {absent}. See `convoy doctor`"
    agents = [(job.tasks[task_id], activity) for task_id, activity in observed.activities.items()]
    yield from (describe_activity(state, activity) for state, activity in agents if activity.waiting)
    for run in distinct_runs(observed.gate):
        yield f"The fleet is {describe_run(job, run)}{_list_commands(run.commands)}"
    troubles = group_troubles(job.tasks.values())
    yield from (short_line(str(trouble)) for trouble in troubles if trouble.status.is_open)
    yield from (describe_activity(state, activity) for state, activity in agents)
    yield from (f"Waiting for {_describe_work(task)}. See `convoy tasks`" for task in _tasks_for_workers(job))
    for request in list_requests(job):
        yield f"A {request.kind} waits for you: {', '.join(request.commands)}"
    for state in job.tasks.values():
        if state.waits_for_turn:
            yield f"{plain(label_of(state))} {_describe_claim(state, observed.claims)}"


def _has_started(state: TaskState) -> bool:
    return state.status.is_open and not (state.is_blocked or state.waits_for_turn)


def _tasks_for_workers(job: JobState) -> Iterator[Task]:
    for state in job.tasks.values():
        if _has_started(state) and not state.waits_for_person and state.status is not TaskStatus.HELD:
            yield task_for_worker(state)


def _describe_work(task: Task) -> str:
    """Name what runs for a task while no agent reports any activity."""
    kind = kind_of(task.work)
    if kind.result is Found:
        return "the finder"
    if kind.result is Checked:
        commands = ", then ".join(
            f"`{short_line(command)}`" for command in (task.prepare, task.command) if command
        )
        name = "trial run" if is_preflight(task.work) else kind.label
        return f"the {name}: {commands}"
    if kind.takes_messages and not task.path:
        return f"`prepare`, the check or a free agent of role {task.role}"
    return f"role {task.role}"


def describe_loop(activity: Activity) -> str:
    return f"in a loop, the same step {activity.repeats} times: {short_line(activity.step)}".removesuffix(
        ": "
    )


def describe_activity(state: TaskState, activity: Activity) -> str:
    # The checkout of a reviewer or a tester has the author's edits from the start.
    files = f"{counted(len(activity.files), 'file')} {'in the change' if state.author else 'edited'}"
    tokens = f", {activity.tokens:,} tokens" if activity.tokens else ""
    spent = f", {dollars(activity.cost_usd)}" if activity.cost_usd else tokens
    step = f": {short_line(activity.step)}" if activity.step else ""
    if activity.repeats:
        step = f": {describe_loop(activity)}"
    if activity.checks:
        step = f": being checked: {short_line(', '.join(activity.checks))}"
    if activity.waiting:
        step = f": waiting: {short_line(activity.waiting)}"
    return f"{state.task.role} {plain(label_of(state))}: {files}{spent}{step}"
