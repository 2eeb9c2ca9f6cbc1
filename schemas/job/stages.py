"""How a unit of a job goes through the stages of its pipeline.

    generate ─▶ review ─▶ test ─▶ run ─▶ done
        ▲          │         ▲      │
        └──────────┴─────────┴──────┘   a rejection, a regression: back with the feedback, a bounded
                   │                    number of times; then the job's changes are taken out again
                   ▼                    (revert) and the unit has failed.

A unit moves on when every task of its stage has ended.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence

import msgspec

from codeconvoy.schemas import ids
from codeconvoy.schemas.excerpts import MAX_CAUSE_CHARS
from codeconvoy.schemas.job.earlier_votes import veto_in, with_discussion, with_votes
from codeconvoy.schemas.job.state import GIT_ROLE, RUNNER_ROLE, Stage, TaskState, TaskStatus, Unit
from codeconvoy.schemas.job.step import Step, more
from codeconvoy.schemas.job.test_paths import test_path_for
from codeconvoy.schemas.job.voting import ask_arbiter, ballots_of
from codeconvoy.schemas.job_spec import RetriedTask, TaskKind, TaskSpec
from codeconvoy.schemas.proposals import Judged
from codeconvoy.schemas.results import Reviewed, Tested, Worked
from codeconvoy.schemas.tasks import EditWork, RevertWork, ReviewWork, RunWork, TestWork
from codeconvoy.schemas.votes import Decision, decide

ENOUGH_RUNS = 2
"""Test runs that fail for one cause in the sandbox, and none that shows anything, before no more tests are
written. One alone may be about a single file."""
GOAL = "goal"
"""With a number, the id of a unit without a path. Reviews and tests are about files: the work for such a goal
is judged by the job's check."""
MAX_OBSTACLES = 20
"""Causes that keep tests from running, of which a job counts the runs."""
_NEW = RetriedTask(index=-1)
"""A task that no earlier job has worked on."""


def start_units(step: Step, specs: tuple[TaskSpec, ...], files: frozenset[str]) -> None:
    """Cut the job into units, one a file or goal, and dispatch their first stage.

    Args:
        step: the job.
        specs: the tasks of the first stage.
        files: what is there already.
    """
    retried = {task.index: task for task in step.spec.retry.tasks}
    edits: dict[str, list[tuple[TaskSpec, RetriedTask]]] = {}
    for number, spec in enumerate(specs, 1):
        if spec.kind is TaskKind.EDIT:
            earlier = retried.get(number - 1, _NEW)
            edits.setdefault(edit_unit_id(spec, number), []).append((spec, earlier))
    for unit_id, of_unit in edits.items():
        _start_edits(step, unit_id, of_unit, files)
    for number, spec in enumerate(specs, 1):
        if spec.kind is TaskKind.TEST:
            unit_id = f"{spec.path}#{spec.role}"
            if unit_id in step.units:
                unit_id += f" {number}"
            unit = msgspec.structs.replace(_unit(step, unit_id, spec.path, files), is_test=True)
            if retried.get(number - 1, _NEW).is_done:
                _end(step, unit, Stage.DONE)
            else:
                _write_tests(step, unit, spec.role, spec.goal)


def edit_unit_id(spec: TaskSpec, number: int) -> str:
    """Return the id of the unit of a task that edits. `number` is the task's position, from 1."""
    return spec.path or f"{GOAL} {number}"


def _unit(step: Step, unit_id: str, path: str, files: frozenset[str]) -> Unit:
    test_path = test_path_for(path, step.spec.test_directory)
    return Unit(
        unit_id=unit_id,
        path=path,
        stage=Stage.GENERATE,
        test_path=test_path,
        has_tests=test_path in files,
    )


def _start_edits(
    step: Step, unit_id: str, specs: list[tuple[TaskSpec, RetriedTask]], files: frozenset[str]
) -> None:
    path = specs[0][0].path
    authors = tuple(
        ids.task_id(step.job.job_id, "edit", spec.role, unit_id, number)
        for number, (spec, _) in enumerate(specs)
    )
    for task_id, (spec, earlier) in zip(authors, specs, strict=True):
        work = EditWork(
            also=spec.also,
            writes=spec.writes,
            prepare=step.spec.prepare,
            feedback=(earlier.feedback,) if earlier.feedback else (),
            continues=earlier.continues,
            messages=earlier.messages,
        )
        step.send(
            task_id, spec.role, path, work, unit=unit_id, goal=spec.goal, reads=spec.reads, earlier=earlier
        )
    unit = _unit(step, unit_id, path, files) if path else Unit(unit_id=unit_id, path="", stage=Stage.GENERATE)
    step.put_unit(unit, authors=authors, tasks=authors)
    advance(step, unit_id)  # all its authors may have finished in an earlier job


def advance(step: Step, unit_id: str) -> None:
    """Move a unit on if its stage is over. A job whose end is decided begins no further one."""
    unit = step.units.get(unit_id)
    if unit is None or unit.stage.ended or step.job.ends_as is not None:
        return
    # Tasks of one file are done in their order: one that is open is found at the end.
    if any(step.tasks[task_id].status.is_open for task_id in reversed(unit.tasks)):
        return
    _AFTER[unit.stage](step, unit, [step.tasks[task_id] for task_id in unit.tasks])


def judgements(unit: Unit) -> Iterator[Judged]:
    """The files of a unit that is done, as of the change when they were reviewed and tested."""
    judged = [change for change in (unit.reviewed, unit.tested) if change >= 0]
    if unit.stage is Stage.DONE and judged:
        yield Judged(path=unit.path, snapshot=min(judged))
        if unit.tested >= 0:
            yield Judged(path=unit.test_path, snapshot=unit.tested)


def judge_again(step: Step, stale: frozenset[str]) -> None:
    """Repeat the reviews and tests of files that have changed since."""
    for unit in list(step.units.values()):
        if any(judged.path in stale for judged in judgements(unit)):
            step.count(stale=1)
            _review(step, unit)


def _enter(step: Step, unit: Unit, stage: Stage, *tasks: str, **fields: object) -> None:
    """Take a unit to its next stage, whose tasks were just dispatched."""
    step.put_unit(unit, stage=stage, tasks=tasks, visits=unit.visits + 1, **fields)


def _end(step: Step, unit: Unit, stage: Stage, reason: str = "") -> None:
    step.put_unit(unit, stage=stage, reason=reason or unit.reason)


def _failures(states: Sequence[TaskState]) -> str:
    return "; ".join(f"{s.task.role}: {s.reason}" for s in states if s.status is not TaskStatus.DONE)


# Generate and review ------------------------------------------------------------------------------


def _after_generate(step: Step, unit: Unit, states: Sequence[TaskState]) -> None:
    failures = _failures(states)
    if unit.path and any(step.tasks[task_id].changed for task_id in unit.authors):
        _review(step, msgspec.structs.replace(unit, reason=failures))
    else:
        _end(step, unit, Stage.FAILED if failures else Stage.DONE, failures)


def _review(step: Step, unit: Unit) -> None:
    """Have the file reviewed as it is now, then tested."""
    unit = msgspec.structs.replace(unit, reviewed=-1, tested=-1)
    roles = () if unit.is_test else step.spec.pipeline.review
    if not roles:
        _test(step, unit)
        return
    authors = [step.tasks[task_id] for task_id in unit.authors]
    number, work = unit.visits + 1, with_discussion(ReviewWork(since=step.job.since), authors)
    tasks = tuple(ids.task_id(step.job.job_id, "review", role, unit.path, number) for role in roles)
    for task_id, role in zip(tasks, roles, strict=True):
        step.send(task_id, role, unit.path, work, unit=unit.unit_id)
    _enter(step, unit, Stage.REVIEW, *tasks)


def _after_review(step: Step, unit: Unit, states: Sequence[TaskState]) -> None:
    votes = [(state.result, state.change) for state in states if isinstance(state.result, Reviewed)]
    approved = [change for vote, change in votes if vote.approved]
    spec, ballots, authors = step.spec, ballots_of(states), [step.tasks[one] for one in unit.authors]
    is_vetoed = any(veto_in(step.job, author.votes) for author in authors)
    decision = decide(ballots, spec.pipeline.quorum, bool(spec.accept.arbiter), is_vetoed=is_vetoed)
    if decision is Decision.SPLIT:
        step.put_unit(unit, tasks=(*unit.tasks, ask_arbiter(step, states)))
        return
    if decision is Decision.ACCEPTED:
        for author in authors:
            if author.votes:
                step.put_task(msgspec.structs.replace(author, votes=(), reply=""))
        _test(step, msgspec.structs.replace(unit, reviewed=min(approved)))
        return
    comments = [comment for vote, _ in votes if not vote.approved for comment in vote.comments]
    failures = _failures(states)
    feedback = "review: " + ("; ".join(comments) or failures or "no quorum")
    if failures and len(approved) == len(votes):
        # Nobody found fault with it, so its author could do nothing about it; nor was it approved.
        _revert(step, unit, feedback)
    else:
        step.put_task(with_votes(step.job, max(authors, key=_last_change), ballots))
        _back(step, unit, feedback)


def _back(step: Step, unit: Unit, feedback: str) -> None:
    """Send the unit back to the agent that wrote last or, if its rounds are used up, undo its work."""
    author = max((step.tasks[task_id] for task_id in unit.authors), key=_last_change)
    if step.can_retry(author):
        step.send_again(author, feedback)
        _enter(step, unit, Stage.GENERATE, author.task.task_id, reason=feedback)
    else:
        _revert(step, unit, feedback)


def _last_change(state: TaskState) -> tuple[bool, int]:
    return bool(state.changed), state.change


# Tests --------------------------------------------------------------------------------------------


def _test(step: Step, unit: Unit) -> None:
    """Have tests written for the file, unless its tests are newer than its last edit; and run them."""
    tester = step.tasks.get(unit.tester)
    if unit.untested or (tester is None and not step.spec.pipeline.test):
        _finish(step, unit)
    elif not unit.is_test and (cause := _obstacle(step)):
        _finish(step, msgspec.structs.replace(unit, untested=cause), f"no tests written: {cause}")
    elif tester is None:
        _write_tests(step, unit, step.spec.pipeline.test[0])
    elif any(step.tasks[task_id].change > tester.change for task_id in unit.authors):
        _rewrite_tests(step, unit, tester, "the file has changed since the tests were written")
    else:
        _run(step, unit)


def _obstacle(step: Step) -> str:
    """What would keep tests from running, if that is known before they are written."""
    if step.tally.tests_run:
        return ""
    return next((cause for cause, runs in step.job.obstacles.items() if runs >= ENOUGH_RUNS), "")


def _write_tests(step: Step, unit: Unit, role: str, goal: str = "") -> None:
    task_id = ids.task_id(step.job.job_id, "test", role, unit.unit_id)
    work = TestWork(since=step.job.since, test_path=unit.test_path)
    step.send(task_id, role, unit.path, work, unit=unit.unit_id, goal=goal)
    _enter(step, unit, Stage.TEST, task_id, tester=task_id)


def _rewrite_tests(step: Step, unit: Unit, tester: TaskState, feedback: str, cause: str = "") -> None:
    if step.can_retry(tester):
        step.send_again(tester, feedback)
        _enter(step, unit, Stage.TEST, unit.tester, reason=feedback)
    else:
        _drop_tests(step, unit, cause or feedback)


def _after_test(step: Step, unit: Unit, states: Sequence[TaskState]) -> None:
    tester = states[0]
    if tester.status is not TaskStatus.DONE:
        reason = _failures(states)
        _end(step, msgspec.structs.replace(unit, untested=reason), Stage.FAILED, reason)
    elif unit.has_tests or tester.changed:
        _run(step, msgspec.structs.replace(unit, has_tests=True))
    else:
        unit = msgspec.structs.replace(unit, untested=f"{tester.task.role} wrote none")
        _finish(step, unit, "no tests were written")


def _run(step: Step, unit: Unit) -> None:
    task_id = ids.task_id(step.job.job_id, "run", RUNNER_ROLE, unit.unit_id, unit.visits + 1)
    work = RunWork(command=step.spec.test_command, subjects=(unit.path,), prepare=step.spec.prepare)
    step.send_to_service(task_id, work, unit.test_path, unit.unit_id)
    _enter(step, unit, Stage.RUN, task_id)


def _after_run(step: Step, unit: Unit, states: Sequence[TaskState]) -> None:
    """Decide by what the tests show of the change, as a difference from the base."""
    run, result = states[0], states[0].result
    if not isinstance(result, Tested):
        _after_obstacle(step, unit, f"they can't be run: {run.reason}")
    elif result.outcome == "not_executed":
        _after_obstacle(step, unit, result.cause or "they can't be run in the sandbox")
    elif result.outcome == "passed":
        _finish(step, msgspec.structs.replace(unit, tested=run.change))
    else:
        _after_failed_run(step, unit, result)


def _after_obstacle(step: Step, unit: Unit, cause: str) -> None:
    """No rewriting would help: the tests are dropped, and so may be those of other files."""
    cause, obstacles = cause.partition("\n")[0][:MAX_CAUSE_CHARS], step.job.obstacles
    if cause in obstacles or len(obstacles) < MAX_OBSTACLES:
        step.change(obstacles=more(obstacles, cause))
    _drop_tests(step, unit, cause)


def _after_failed_run(step: Step, unit: Unit, result: Tested) -> None:
    """Back to the author of the change, or to that of the tests, a bounded number of times."""
    feedback = f"the tests in {unit.test_path} {result.outcome}:\n{result.detail}"
    if result.outcome == "regressed" and not unit.is_test:
        _back(step, unit, feedback)
        return
    when = "with the job's changes" if result.outcome == "regressed" else "without the change too"
    cause = f"they fail {when}: {result.cause}"
    _rewrite_tests(step, unit, step.tasks[unit.tester], feedback, cause)


# The end ------------------------------------------------------------------------------------------


def _finish(step: Step, unit: Unit, note: str = "") -> None:
    """End a unit that is through. If one of its authors failed, so has the unit."""
    failures = _failures([step.tasks[task_id] for task_id in unit.authors])
    step.put_unit(
        unit, stage=Stage.FAILED if failures else Stage.DONE, reason=failures or note or unit.untested
    )


def _revert(step: Step, unit: Unit, reason: str) -> None:
    """Take all that the unit has changed out again, but for files that are judged on their own."""
    own = tuple(filter(None, (*unit.authors, unit.tester)))
    changed = dict.fromkeys(path for task_id in own for path in step.tasks[task_id].changed)
    apart = [path for path in changed if path != unit.path and _is_judged(step, path)]
    for path in apart:
        other = step.units[path]
        step.put_unit(other, left=other.left + own)
    if paths := tuple(path for path in changed if path not in apart):
        _take_out(step, unit, own + unit.left, paths, reason)
    else:
        _end(step, unit, Stage.FAILED, reason)


def _is_judged(step: Step, path: str) -> bool:
    """Whether a file is judged as a unit of its own: only if its authors have changed it."""
    unit = step.units.get(path)
    if unit is None or unit.stage in (Stage.REVERT, Stage.FAILED):
        return False
    return any(step.tasks[task_id].changed for task_id in unit.authors)


def _drop_tests(step: Step, unit: Unit, cause: str) -> None:
    """Take the tests that were written for a unit out again; the file that they test stays."""
    unit = msgspec.structs.replace(unit, untested=cause)
    if step.tasks[unit.tester].changed:
        _take_out(step, unit, (unit.tester,), (unit.test_path,), f"tests dropped: {cause}")
    elif unit.is_test:
        _end(step, unit, Stage.FAILED, f"tests not run: {cause}")
    else:
        _finish(step, unit, f"tests not run: {cause}")


def _take_out(step: Step, unit: Unit, tasks: tuple[str, ...], paths: tuple[str, ...], reason: str) -> None:
    task_id = ids.task_id(step.job.job_id, "revert", GIT_ROLE, unit.unit_id, unit.visits + 1)
    if not step.spec.retry.follow_up:  # a follow-up builds on work that was accepted
        tasks += tuple(one for own in tasks for one in step.tasks[own].task.continues)
    work = RevertWork(job_id=step.job.job_id, paths=paths, reason=reason, tasks=tasks)
    step.send_to_service(task_id, work, paths[0], unit.unit_id)
    _enter(step, unit, Stage.REVERT, task_id, reason=reason)


def _after_revert(step: Step, unit: Unit, states: Sequence[TaskState]) -> None:
    result = states[0].result
    if isinstance(result, Worked) and result.stayed:
        reason = f"{unit.reason}; others have built on {', '.join(result.stayed[:5])}, which stay"
        unit = msgspec.structs.replace(unit, reason=reason)
    if failures := _failures(states):
        _end(step, unit, Stage.FAILED, f"{unit.reason}; could not be taken back: {failures}")
    elif states[0].task.path == unit.test_path and not unit.is_test:
        _finish(step, unit, unit.reason)
    else:
        _end(step, unit, Stage.FAILED)


_AFTER: Mapping[Stage, Callable[[Step, Unit, Sequence[TaskState]], None]] = {
    Stage.GENERATE: _after_generate,
    Stage.REVIEW: _after_review,
    Stage.TEST: _after_test,
    Stage.RUN: _after_run,
    Stage.REVERT: _after_revert,
}
