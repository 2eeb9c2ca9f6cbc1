"""Claims a task's files before its agent redoes a change, and releases them if the agent is too slow.

This is the job's side. The workspace decides who holds a claim: see `workspace.claims`. A task is *overtaken*
if it is sent back because another change of its files has landed first.

    overtaken ─▶ WAITING ── granted ─▶ HOLDING ── lands, ends, or needs a person ─▶ no claim
                    ▲                   │   └──── too slow ─▶ RELEASED: the agent goes on beside the next one
                    └─── next round ────┘

A waiting task is not dispatched, so it occupies no agent. Times are those of the job's heartbeats, without
its pauses, so every reader of the log ends a claim at the same fact.
"""

from statistics import median_low

from msgspec.structs import replace

from codeconvoy.schemas.answers import Answer
from codeconvoy.schemas.events import Consistency
from codeconvoy.schemas.job.scheduling.parallel import starts_agent
from codeconvoy.schemas.job.state import JobState, TaskEvent, TaskState, TaskStatus
from codeconvoy.schemas.job.state_parts.features import ClaimState, ClaimStatus
from codeconvoy.schemas.job.step import Dispatch, Propose, Step, task_for_worker
from codeconvoy.schemas.job_facts import ClaimAnswered
from codeconvoy.schemas.proposals import ClaimKind, FilesClaimed, FilesReleased
from codeconvoy.schemas.tasks import EditWork, Task

CLAIM_SECONDS = 300
"""The shortest time for which an agent holds its claim."""
SLOW_FACTOR = 2
"""A claim also lasts this many times as long as the job's usual rework, or as the task's previous one."""
MEASURED_REWORKS = 5
REPEAT_SECONDS = 60
"""The seconds after which a waiting job asks again, since a record may have been lost."""
RESERVES_AFTER = 2
"""A task that was overtaken this often reserves its files."""
_BEING_LANDED = (TaskStatus.MERGING, TaskStatus.QUEUED)
"""A claim does not expire in these statuses: the next rework would be overtaken for certain."""
_OUTDATED = (
    "This output may be out of date: other changes went first while yours waited for its turn. They are in "
    "your copy. Base your repair on the files as they are now, and not on the names or numbers in the output."
)


def note_collision(state: TaskState, answer: Answer) -> TaskState:
    """Return a task that will claim the folders to which both it and concurrent changes have added files.

    Its change has failed the check, for example because two migrations have the same number. But the change
    may just as well be faulty. So the repair costs no round only until the task has reserved the folders.
    """
    if not answer.is_free and state.claim.overtaken < RESERVES_AFTER and state.task.terms.may_rework:
        state = state.with_free_round()
    return state.with_contested(answer.contested, answer.failed_tests.names if answer.failed_tests else ())


def follow_claims(step: Step) -> None:
    """Keep rounds from being dispatched until they hold their claim on files, and release finished claims."""

    def needs_claim(task: Task) -> bool:
        if not starts_agent(task):
            return False
        claim = step.tasks[task.task_id].claim
        return bool(claim.paths) and claim.round != task.round

    for task_id in step.take_dispatched(needs_claim):
        claim_files(step, step.suspend(step.tasks[task_id], TaskEvent.BLOCKED))
    for task_id in step.job.claims.tasks:
        _follow_task(step, step.tasks[task_id])
    _ask_again(step)


def claim_files(step: Step, state: TaskState) -> None:
    """Write `FilesClaimed` to `proposals` for a task's round, and mark the task as waiting for the grant.

    A task whose proposal is being merged only waits until no other task reserves its files.
    """
    state = _measure_rework(step, state)
    state = _update(step, state, status=ClaimStatus.WAITING, round=state.task.round)
    claims = step.job.claims
    tasks = tuple(dict.fromkeys((*claims.tasks, state.task.task_id)))
    step.change(claims=claims.updated(tasks=tasks, asked_at=_now(step.job)))
    _ask(step, state)


def on_claim_answered(step: Step, fact: ClaimAnswered) -> None:
    state = step.tasks.get(fact.task_id)
    if state is None or fact.workspace != step.spec.workspace:
        return
    if fact.change > step.job.change:  # the line moves, if only for other jobs
        step.change(change=fact.change)
        step.extend_deadline()
    if not fact.is_granted:
        return
    if state.claim.status is ClaimStatus.RELEASED:
        step.commands.append(Propose(fact.task_id, fact.round, FilesReleased()))
    elif state.waits_for_turn and fact.round == state.task.round:
        if state.status is TaskStatus.MERGING:
            _update(step, state, status=ClaimStatus.RELEASED)
            step.commands.append(Dispatch(replace(task_for_worker(state), after=step.job.change)))
        else:
            _start_rework(step, _update(step, state, status=ClaimStatus.HOLDING, stage=""), fact.stacked_on)


def _start_rework(step: Step, state: TaskState, stacked_on: tuple[int, ...] = ()) -> None:
    task = state.task
    work = task.work
    if isinstance(work, EditWork):
        is_repair = task.terms.has_failed_check and state.strategy is None
        if is_repair and work.feedback and (stacked_on or task.after < step.job.change):
            work = replace(work, feedback=(*work.feedback[:-1], f"{work.feedback[-1]}\n\n{_OUTDATED}"))
        work = replace(work, stacked_on=stacked_on)
    claim = state.claim.updated(was_stacked=state.claim.was_stacked or bool(stacked_on))
    step.resume(replace(state, task=replace(task, work=work), claim=claim))


def _may_stack(state: TaskState) -> bool:
    """Return whether a rework may build on queued proposals. Reviews and finders judge real snapshots."""
    task = state.task
    terms = task.terms
    if terms.hold or terms.quota or terms.consistency is Consistency.STRONG or task.carried:
        return False
    return isinstance(task.work, EditWork) and terms.is_gated and not state.claim.was_stacked


def _follow_task(step: Step, state: TaskState) -> None:
    """Bring a claim in line with what its task does now."""
    if state.status is not TaskStatus.DISPATCHED:
        state = _measure_rework(step, state)
    if not state.status.is_open or state.waits_for_person:
        _end_claim(step, state)
    elif state.claim.status is ClaimStatus.HOLDING:
        _limit_claim(step, state)
    elif state.waits_for_turn and state.status is TaskStatus.WAITING:
        if not step.starts_rounds(is_confirmation=state.task.is_confirmation):
            step.abandon(state.task.task_id)
        elif any(not message.is_rule for message in state.unread):  # a user's correction does not wait
            _start_rework(step, _release(step, state))


def _limit_claim(step: Step, state: TaskState) -> None:
    """End a claim if its wait for a free agent, its rework or its review takes too long."""
    if state.status in _BEING_LANDED and not state.task.terms.may_be_slow:  # else its check may hang
        return
    if state.deadline < 0:  # the fact with the deadline brings the time
        return
    now = _now(step.job)
    if state.claim.stage != state.status:
        began_at = now if state.status is TaskStatus.DISPATCHED else None
        _update(step, state, stage=str(state.status), since=now, began_at=began_at)
        return
    usual_ms = max(median_low(step.job.claims.rework_ms or (0,)), state.claim.rework_ms)
    if now - state.claim.since < max(1000 * CLAIM_SECONDS, SLOW_FACTOR * usual_ms):
        return
    state = _release(step, state)
    if state.status is TaskStatus.WAITING:  # it has no agent yet, and lets those of other jobs pass
        slots = step.job.slots
        step.change(slots=slots.updated(queue=tuple(one for one in slots.queue if one != state.task.task_id)))
        claim_files(step, state)


def _measure_rework(step: Step, state: TaskState) -> TaskState:
    """Stop the clock of a rework. Its time counts if it has led to a proposal, and not if its agent hung."""
    if state.claim.began_at is None:
        return state
    has_proposed = state.former != step.before.tasks[state.task.task_id].former
    if not (has_proposed or state.status in _BEING_LANDED):
        return _update(step, state, began_at=None)
    took = _now(step.job) - state.claim.began_at
    claims = step.job.claims
    step.change(claims=claims.updated(rework_ms=(*claims.rework_ms, took)[-MEASURED_REWORKS:]))
    return _update(step, state, began_at=None, rework_ms=took)


def _end_claim(step: Step, state: TaskState) -> None:
    if state.claim.status is not ClaimStatus.RELEASED:
        _release(step, state)
    step.put_task(replace(state, claim=ClaimState()))
    claims = step.job.claims
    step.change(claims=claims.updated(tasks=tuple(one for one in claims.tasks if one != state.task.task_id)))


def _release(step: Step, state: TaskState) -> TaskState:
    step.commands.append(Propose(state.task.task_id, state.claim.round, FilesReleased()))
    return _update(step, state, status=ClaimStatus.RELEASED)


def _ask_again(step: Step) -> None:
    """Repeat the oldest waiting claim. The workspace then repeats all grants, so one is enough."""
    claims = step.job.claims
    if _now(step.job) - claims.asked_at < 1000 * REPEAT_SECONDS:
        return
    if task_id := next((one for one in claims.tasks if step.tasks[one].waits_for_turn), None):
        step.change(claims=claims.updated(asked_at=_now(step.job)))
        _ask(step, step.tasks[task_id], is_repeat=True)


def _ask(step: Step, state: TaskState, *, is_repeat: bool = False) -> None:
    task = state.task
    claim = state.claim
    claimed = FilesClaimed(paths=claim.paths, tests=claim.tests, is_repeat=is_repeat)
    if state.status is TaskStatus.MERGING:
        claimed = replace(claimed, kind=ClaimKind.MERGE, paths=())
    elif claim.overtaken >= RESERVES_AFTER:
        claimed = replace(claimed, kind=ClaimKind.RESERVE)
    else:
        claimed = replace(claimed, may_stack=_may_stack(state))
    step.commands.append(Propose(task.task_id, task.round, claimed))


def _update(step: Step, state: TaskState, **fields: object) -> TaskState:
    state = replace(state, claim=state.claim.updated(**fields))
    step.put_task(state)
    return state


def _now(job: JobState) -> int:
    return job.pauses.seen_at - job.pauses.total_ms
