"""Moves a result's changes onto the new tip of the user's branch, in their order, as a rebase does.

Suppose that a result has three goals. A and C edit api.py, and B edits cli.py. The user then commits to their
branch, and the result no longer fits. The job gets a new workspace on that commit, and *carries* the changes
into it. Each change is a task, and each goal a unit.

1. A and B belong to different goals and edit different files, so they form a *wave*. The git worker merges
   each one, and the gate can check both in one run.
2. C shares api.py with the wave. Once A and B are in the gate's queue, C is *stacked*: merged onto their
   proposals, so that the same run covers C too.
3. A lands, but B fails the check. Only now is an agent called: B's task goes to B's author. The same happens
   if git can't merge a change.
4. C was stacked on B, and so has not landed. Git tries C again before C's author is called.

A goal and its follow-up stay two changes, so that each can be undone. If the first change does not fit alone,
the git worker tries the net change of both before the author is called. The same holds for goals whose
conflicts a person has resolved in one commit.
"""

from collections.abc import Callable, Container, Iterator, Sequence
from itertools import takewhile

from msgspec.structs import replace

from codeconvoy.schemas import ids
from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.job.branch.gate import check_feedback
from codeconvoy.schemas.job.state import GIT_ROLE, JobState, Stage, TaskEvent, TaskState, TaskStatus, Unit
from codeconvoy.schemas.job.step import Dispatch, Step
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import RetriedTask
from codeconvoy.schemas.parts.carried import NO_CHANGE, CarriedChange
from codeconvoy.schemas.parts.reasons import BranchMoved, Reason
from codeconvoy.schemas.tasks import CarryWork, EditWork
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.schemas.text.globs import matches

MAX_WAVE = 32
_NAMED_GOALS = 10
_TITLE_CHARS = 60


def start_wave(step: Step) -> None:
    """Dispatch a task for each of the next changes to carry, as long as they share no goal and no file.

    If one change of a goal could not be carried, the goal's later changes are left out.
    """
    following = step.job.following
    pending = [change for change in following.pending if _is_left(step, change)]
    wave = list(_first_wave(step, pending))
    task_ids = tuple(_start(step, change) for change in wave) or following.wave
    step.change(following=following.updated(pending=tuple(pending[len(wave) :]), wave=task_ids))
    for task_id, change in zip(task_ids, wave, strict=False):
        if need := _failed_need(step, change):
            _skip(step, step.tasks[task_id], need)


def _skip(step: Step, state: TaskState, need: TaskState) -> None:
    """End a task at once. It exists so that the job lists its goal as not carried."""
    step.take_dispatched(lambda task: task.task_id == state.task.task_id)
    waiting = step.suspend(state, TaskEvent.BLOCKED)
    step.move(waiting, TaskEvent.SKIPPED, reason=f"it needs {need.name!r}, which failed")
    step.put_unit(step.units[state.unit], stage=Stage.FAILED)


def _first_wave(step: Step, pending: Sequence[CarriedChange]) -> Iterator[CarriedChange]:
    paths: set[str] = set()
    goals: set[str] = set()
    for change in pending[:MAX_WAVE]:
        if change.goal_key in goals or not paths.isdisjoint(change.paths):
            return
        if change.is_first != pending[0].is_first or not goals.isdisjoint(_needs_of(step, change)):
            return
        paths.update(change.paths)
        goals.add(change.goal_key)
        yield change


def _needs_of(step: Step, change: CarriedChange) -> tuple[str, ...]:
    """Return the goals that must be carried first. After warm landings, one of them may need a repair."""
    goal = step.tasks.get(change.goal_key)
    return goal.needs if goal is not None and step.job.gate.has_landed_warm else ()


def _failed_need(step: Step, change: CarriedChange) -> TaskState | None:
    """Return a goal that a change needs, and that could not be carried."""
    for goal_id in _needs_of(step, change) if step.job.switches.carries_with_needs else ():
        unit = step.units.get(_unit_id(step, goal_id))
        if unit is not None and unit.stage is Stage.FAILED:
            return step.tasks[goal_id]
    return None


def stack_next(step: Step, task_id: str) -> None:
    """Have git merge the next change to carry on top of the changes that wait in the gate's queue.

    The proposal of `task_id` has just been queued. Nothing happens until all open changes before the next one
    are queued.
    """
    following = step.job.following
    if (
        task_id not in following.wave
        or step.job.ends_as is not None
        or step.job.status is not JobStatus.RUNNING
    ):
        return
    states = list(_open_tasks(step))
    queued = {state.task.task_id: state.queued for state in takewhile(_is_queued_by_git, states)}
    if task_id not in queued:
        return
    offsets = tuple(sorted(fact.proposal for fact in queued.values() if fact))
    if rest := states[len(queued) :]:
        work = rest[0].task.work
        if rest[0].status is TaskStatus.WAITING and isinstance(work, CarryWork) and work.carried.may_stack:
            step.resume(_with_work(rest[0], replace(work, stacked_on=offsets)))
    elif following.pending and _can_stack(step, following.pending[0]):
        wave = (*following.wave, _start(step, following.pending[0], offsets))
        step.change(following=following.updated(pending=following.pending[1:], wave=wave))


def _is_queued_by_git(state: TaskState) -> bool:
    return state.status is TaskStatus.QUEUED and isinstance(state.task.work, CarryWork)


def _can_stack(step: Step, change: CarriedChange) -> bool:
    wave = [step.tasks[task_id].task.carried for task_id in step.job.following.wave]
    if not change.may_stack or len(wave) >= MAX_WAVE or _interrupted(step, change.goal_key):
        return False
    if _failed_need(step, change):
        return False
    apart = (change.goal_key, *_needs_of(step, change))
    return _is_left(step, change) and all(
        other.goal_key not in apart and other.is_first == change.is_first for other in filter(None, wave)
    )


def is_stacking(job: JobState, queued: Container[str]) -> bool:
    """Return whether git is about to queue another carried change, besides those of the `queued` tasks.

    The gate then waits briefly, so that one run of the check covers that change too.
    """
    wave = [job.tasks[task_id] for task_id in job.following.wave]
    by_git = [state for state in wave if state.status.is_open and isinstance(state.task.work, CarryWork)]
    has_more = bool(job.following.pending) or any(state.task.task_id not in queued for state in by_git)
    # The job and the gate may learn of a proposal in either order.
    return has_more and any(
        state.status is TaskStatus.DISPATCHED
        or (_is_queued_by_git(state) and state.task.task_id not in queued)
        for state in by_git
    )


def _with_work(state: TaskState, work: CarryWork) -> TaskState:
    return replace(state, task=replace(state.task, work=work))


def _unit_id(step: Step, goal_key: str) -> str:
    return f"carried {goal_key} to {step.spec.workspace}"


def _is_left(step: Step, change: CarriedChange) -> bool:
    """Return False if a change's goal has failed, or if the change has landed with the one before it."""
    unit = step.units.get(_unit_id(step, change.goal_key))
    if unit is None:
        return True
    last = step.tasks[unit.authors[-1]].task.carried
    is_joined = last is not None and _revises(change, last) and change.change in last.numbers
    return unit.stage is not Stage.FAILED and not is_joined


def _revises(later: CarriedChange, change: CarriedChange) -> bool:
    return later.workspace == change.workspace and later.change in change.revisions


def _next_version(step: Step, change: CarriedChange) -> CarriedChange | None:
    """Return what git tries after a change has failed: the change with its next revision, and then alone."""
    if (resolution := change.resolution) and (resolution.may_join or resolution.is_whole):
        return replace(change, resolution=replace(resolution, may_join=False, is_whole=resolution.may_join))
    for later in step.job.following.pending:
        if _revises(later, change) and later.change > change.change:
            return replace(change, change=later.change, earlier=(*change.numbers, *later.earlier))
    if change.change not in change.revisions:
        return None
    # Its author needs the failure of this version, not that of the net change.
    *earlier, last = (number for number in change.numbers if number not in change.revisions)
    return replace(change, change=last, earlier=tuple(earlier), revisions=())


def _start(step: Step, change: CarriedChange, stacked_on: tuple[int, ...] = ()) -> str:
    unit_id = _unit_id(step, change.goal_key)
    unit = step.units.get(unit_id) or Unit(unit_id=unit_id, path="", stage=Stage.GENERATE)
    task_id = ids.task_id(step.job.job_id, "carry", GIT_ROLE, "", len(step.tasks))
    if change.continues:  # its author may have resolved a conflict of the change before
        earlier = (*reversed(unit.authors), *change.continues)
        change = replace(change, continues=tuple(dict.fromkeys(earlier)))
    if unit.authors:
        change = replace(change, report=step.tasks[unit.authors[-1]].task.report)
    author = change.author
    interrupted = None if unit.authors else _interrupted(step, change.goal_key)
    if interrupted is not None or change.change == NO_CHANGE:
        work = replace(_work_of_author(step, change), feedback=(change.cause,))
        if interrupted is not None:
            work = replace(
                work,
                continues=interrupted.continues,
                messages=interrupted.messages,
                report=interrupted.report,
            )
        step.send(
            task_id,
            author.role,
            author.path,
            work,
            unit=unit_id,
            goal=author.goal,
            attachments=author.attachments,
            choice=step.spec.choice_of(author),
        )
        step.put_task(_for_author(step.tasks[task_id], change))
        step.take_dispatched(lambda dispatched: dispatched.task_id == task_id)  # it has the job's terms
        step.commands.append(Dispatch(step.tasks[task_id].task))
    else:
        step.send(
            task_id,
            GIT_ROLE,
            "",
            CarryWork(carried=change, stacked_on=stacked_on),
            unit=unit_id,
            goal=author.goal,
            attachments=author.attachments,
        )
    step.put_unit(unit, stage=Stage.GENERATE, authors=(*unit.authors, task_id), tasks=(task_id,))
    return task_id


def _interrupted(step: Step, goal_id: str) -> RetriedTask | None:
    """Return the job's own task that resumes carrying a goal, from a draft or with an answer."""
    retried = (task for task in step.spec.retry.tasks if task.is_carrying)
    return next((task for task in retried if task.continues[-1:] == (goal_id,)), None)


def _work_of_author(step: Step, change: CarriedChange) -> EditWork:
    return EditWork(
        also=change.author.also,
        writes=change.author.writes,
        prepare=step.spec.prepare,
        continues=change.continues,
        messages=change.messages,
        report=change.report,
        carried=change,
    )


def _for_author(state: TaskState, change: CarriedChange) -> TaskState:
    """Let an author go on as in its own job: it has read its messages, and may edit what it has edited."""
    task = state.task
    allowed = change.paths if change.job_id else ()
    protect = tuple(glob for glob in task.terms.protect if not any(matches([glob], path) for path in allowed))
    return replace(
        state,
        task=replace(task, terms=replace(task.terms, protect=protect)),
        conversation=state.conversation.updated(delivered=change.delivered),
    )


def needs_author(step: Step, state: TaskState, answer: Answer) -> bool:
    """Return whether git has failed to carry a change, so that `hand_to_author` decides how it goes on.

    That excludes a voided round that can simply be repeated.
    """
    work = state.task.work
    if not isinstance(work, CarryWork) or step.job.ends_as is not None:
        return False
    if not (work.carried.author.role or work.stacked_on):
        return False
    return answer.kind is not AnswerKind.VOID or not (answer.is_retryable or answer.refusal)


def hand_to_author(step: Step, state: TaskState, answer: Answer) -> None:
    """Give a change that git could not carry to the agent that wrote it, unless git can try once more.

    Git tries again later if the change may have failed only because earlier changes had not landed. It tries
    again at once if the change can be combined with a follow-up that has revised it.
    """
    task = state.task
    change = task.carried
    assert change is not None, "the task carries a change"
    reason: Reason = check_feedback(answer, is_final=False) if answer.check_output else answer.reason
    if _may_pass_later(step, state, answer):
        step.send_again(_with_work(state, CarryWork(carried=change)).with_free_round(), reason)
        step.take_dispatched(lambda dispatched: dispatched.task_id == task.task_id)
        step.suspend(step.tasks[task.task_id], TaskEvent.BLOCKED)
        return
    if (version := _next_version(step, change)) is not None:
        state = _with_work(state, CarryWork(carried=version))
        step.send_again(state.with_free_round(), reason)
        return
    task = replace(
        task.with_choice(step.spec.choice_of(change.author)),
        path=change.author.path,
        reads=change.author.reads,
        terms=replace(task.terms, hold=step.spec.accept.holds, has_failed_check=bool(answer.check_output)),
        work=_work_of_author(step, change),
    )
    extra_rounds = state.extra_rounds.updated(free=task.round)
    state = replace(state, task=task, extra_rounds=extra_rounds, troubles=())
    if task.terms.takes_turns:  # the waves keep apart only the changes of this job
        state = state.with_contested(answer.contested or change.paths)
    step.send_again(_for_author(state, change), BranchMoved(change.cause, reason))


def _may_pass_later(step: Step, state: TaskState, answer: Answer) -> bool:
    """Return whether a change may have failed only because those before it had not landed."""
    work = state.task.work
    assert isinstance(work, CarryWork), "git has tried the change"
    if answer.check_output and work.carried.author.role:
        return not _is_first_open(step, state)
    return bool(work.stacked_on)


def _open_tasks(step: Step) -> Iterator[TaskState]:
    states = (step.tasks[task_id] for task_id in step.job.following.wave)
    return (state for state in states if state.status.is_open)


def _is_first_open(step: Step, state: TaskState) -> bool:
    return next(_open_tasks(step), state).task.task_id == state.task.task_id


def resume_first(step: Step) -> None:
    """Dispatch the first open change of the wave again, if it has waited for the changes before it to end."""
    first = next(_open_tasks(step), None)
    if first is not None and first.status is TaskStatus.WAITING and isinstance(first.task.work, CarryWork):
        step.resume(first)


# What a job has carried ---------------------------------------------------------------------------


def is_carried(job: JobState | Step, unit: Unit) -> bool:
    """Return whether a unit moves an existing goal onto the user's branch, instead of doing new work."""
    return bool(unit.authors) and job.tasks[unit.authors[0]].task.carried is not None


def own_units(job: JobState | Step) -> list[Unit]:
    return [unit for unit in job.units.values() if not is_carried(job, unit)]


def carried_tasks(job: JobState | Step) -> list[TaskState]:
    """Return the last task of each goal that the job has tried to move onto the user's new commits.

    Only the tasks in the job's present workspace count.
    """
    states = (job.tasks[unit.authors[-1]] for unit in job.units.values() if is_carried(job, unit))
    return [state for state in states if job.spec and state.task.workspace == job.spec.workspace]


def lacking_goals(job: JobState | Step) -> list[CarriedChange]:
    """Return the goals of the result that the job has not carried yet, each as its first missing change."""
    step = job if isinstance(job, Step) else Step(job)
    unfinished = (state.task.carried for state in carried_tasks(step) if state.status is not TaskStatus.DONE)
    first: dict[str, CarriedChange] = {}
    for change in filter(None, (*unfinished, *step.job.following.pending)):
        first.setdefault(change.goal_key, change)
    return list(first.values())


def has_all_goals(job: JobState) -> bool:
    """Return whether a job has carried all goals of its result onto the tip of the user's branch.

    That includes the changes for which the record of the import had no room.
    """
    return not (lacking_goals(job) or job.following.unlisted)


def describe_lacking(step: Step, title_of: Callable[[str], str] = str.strip) -> str:
    """Return a message that names the goals which the job has not carried; empty if there are none.

    `title_of` turns a goal into its title. Only views pass it, since the fold's text must not change.
    """
    names = [_name_of(change, title_of) for change in lacking_goals(step)]
    if unlisted := step.job.following.unlisted:
        names.append(f"{unlisted:,} further changes")
    if not names:
        return ""
    unavailable = step.job.following.unavailable_roles
    failures = (
        state
        for state in carried_tasks(step)
        if state.status is TaskStatus.FAILED or (state.is_stopped and state.task.role in unavailable)
    )
    reason = next((state.reason.partition("\n")[0] for state in failures), "")
    lacking = f"not carried onto {step.spec.ref}: {first_names(names, _NAMED_GOALS)}"
    return ". ".join(filter(None, (lacking, reason.rstrip("."), "Try again: convoy update")))


def _name_of(change: CarriedChange, title_of: Callable[[str], str]) -> str:
    title = change.author.path or title_of(change.author.goal).partition("\n")[0][:_TITLE_CHARS]
    if change.continues:
        return f"{change.goal_key[:8]} “{title}”"
    return f"“{title}”"


def after_carrying(step: Step, earlier: RetriedTask) -> RetriedTask:
    """Return a continued task, with the tasks that have just carried its goal added to its `continues`.

    If the task has a draft of its own, that draft stays the latest.
    """
    if not earlier.continues or not step.job.following.wave:
        return earlier
    tasks = (state.task for state in carried_tasks(step))
    if (last := next((task for task in tasks if task.goal_id == earlier.continues[-1]), None)) is None:
        return earlier
    carried = (last.task_id, *last.continues)
    own = (task_id for task_id in earlier.continues if task_id not in carried)
    if earlier.is_carrying or earlier.continues[0] in carried:  # it has no later work of its own
        earlier = replace(earlier, report=last.report)
    return replace(earlier, continues=(*own, *carried), is_done=earlier.is_done or earlier.is_carrying)
