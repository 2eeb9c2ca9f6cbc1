"""Formats what has happened to a job between two views of it, as lines."""

from collections.abc import Collection, Iterator

from codeconvoy.orchestrator.fleet.wording import counted, duration, plain, short_line
from codeconvoy.orchestrator.ui.cli.terminal.campaign import count_line, outlook
from codeconvoy.orchestrator.ui.cli.terminal.cells import one_line
from codeconvoy.orchestrator.ui.cli.terminal.gate import gate_changes
from codeconvoy.orchestrator.ui.cli.terminal.goal_table import ID_CHARS
from codeconvoy.orchestrator.ui.cli.terminal.open_requests import requests_of
from codeconvoy.orchestrator.ui.cli.terminal.plans import plan_notices
from codeconvoy.orchestrator.ui.cli.terminal.tasks import spec_line
from codeconvoy.orchestrator.views.jobs.attempts import BEING_UPDATED, uncarried_goals
from codeconvoy.orchestrator.views.jobs.gate import describe_passing
from codeconvoy.orchestrator.views.jobs.goals import GoalStatus, GoalView
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.jobs.plan import describe_planner
from codeconvoy.orchestrator.views.results.inbox import goals_now
from codeconvoy.orchestrator.views.tasks.task_view import TaskView
from codeconvoy.orchestrator.views.tasks.timeline import was_sent_back
from codeconvoy.orchestrator.views.tasks.waiting import WaitCause, describe_activity, trouble_of
from codeconvoy.orchestrator.views.titles import label_of, reason_of, short_goal, subject_of
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job.life_cycle.preflight import is_preflight
from codeconvoy.schemas.job.state import GIT_ROLE, MERGE_ROLE, JobState, TaskState, TaskStatus
from codeconvoy.schemas.job.state_parts.delay_causes import cause_of
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.results import Checked, Found, Planned
from codeconvoy.schemas.workspace.claims import find_blocker

_RESOLVING = {
    Strategy.THREE_WAY: "trying to merge it with git",
    Strategy.STRUCTURAL: "trying to merge it by structure",
    Strategy.SEMANTIC: "the merger tries to merge it",
    Strategy.REWORK: "it goes back to its author",
    Strategy.HUMAN: "it waits for a person, see `convoy conflicts list`",
    Strategy.LAST_WRITER_WINS: "trying to take the later edit",
    Strategy.FIRST_WRITER_WINS: "trying to keep the earlier edit",
}


def notices(earlier: JobView | None, view: JobView) -> Iterator[str]:
    before = earlier.job if earlier else None
    after = view.job
    if after.imported is not None and (before is None or before.imported is None):
        files = f", {counted(len(after.imported.files), 'file')}" if after.imported.files else ""
        if after.imported.start and not (after.spec and after.spec.setup):  # a setup has no branch
            yield plain(after.imported.start)
        if after.imported.behind:
            yield plain(after.imported.behind)
        yield f"begins at commit {after.imported.commit[:12]}{files}"
        for skip in after.imported.skipped:
            yield f"skipped {plain(skip.path)}: {plain(skip.reason)}"
    for task_id, state in after.tasks.items():
        yield from _preflight_changes(before.tasks.get(task_id) if before else None, state)
    yield from lasting_notices(earlier, view)
    if (activity := describe_planner(after)) and activity != (before and describe_planner(before)):
        yield activity
    yield from _prepare_runs(before, after)
    yield from _pauses(before, after)
    passing = describe_passing(view.observed.gate)
    if passing and passing != describe_passing(earlier.observed.gate if earlier else None):
        yield passing
    is_recounted = after.campaign.curve[-1:] != (before.campaign.curve[-1:] if before else ())
    if is_recounted and (campaign := view.campaign) is not None:
        yield ", ".join((count_line(campaign), *outlook(campaign)))
    if after.slots.lacks_money and not (before and before.slots.lacks_money):
        yield "the budget may not pay for all goals, so fewer agents work at once than --parallel allows"


def lasting_notices(earlier: JobView | None, view: JobView) -> Iterator[str]:
    """Yield the new notices of a job that are printed even while the live view is shown.

    Examples are the preflight's warnings and a revised plan. The live view shows all other events itself, for
    as long as they apply.
    """
    before = earlier.job if earlier else None
    after = view.job
    for task_id, state in after.tasks.items():
        yield from _preflight_warnings(before.tasks.get(task_id) if before else None, state)
    if imported := after.imported:
        known = before.imported if before else None
        if known and known.choice != imported.choice:  # the job has left its branch for a new one
            yield plain(f"The job now {imported.start}")
        shown = known.left_out if known else ()
        yield from (plain(sentence) for sentence in imported.left_out if sentence not in shown)
    yield from plan_notices(before, after)
    for reason in after.ledger.assumed:
        if before is None or reason not in before.ledger.assumed:
            yield f"assumed: {short_line(reason)}"


def everyday_events(before: JobView | None, view: JobView, applied: Collection[str] = ()) -> Iterator[str]:
    """Yield the lines that a watch prints without the live view, for what is new since `before`.

    There is one for each new state of a goal, besides the job's notices, requests and end. `applied` has the
    ids of the goals that the user had applied before the watch began.
    """
    yield from notices(before, view)
    known = {goal.goal_id: _milestone(goal) for goal in _list_goals(before)} if before else {}
    for goal in _list_goals(view):
        if before and (_is_being_proposed(before, goal) or _is_still_queued(before, goal)):
            continue
        if goal.task_id and _milestone(goal) not in ("", known.get(goal.goal_id)):
            edited = f"{counted(files, 'file')} edited, " if (files := _files_edited(goal)) else ""
            is_applied = before is None and goal.goal_id in applied
            reason = GoalStatus.APPLIED if is_applied else short_line(one_line(goal.phrase))
            yield f"{goal.goal_id[:ID_CHARS]} {one_line(short_goal(goal.title))} · {edited}{reason}"
    yield from _delays(before.job if before else None, view.job, of_goals=False)
    yield from _new_requests(before, view)
    yield from _job_end(before, view)


def _list_goals(view: JobView) -> Iterator[GoalView]:
    """Yield a job's goals. One that is carried change by change is not ready in between."""
    uncarried = uncarried_goals(view)
    for goal in goals_now(view):
        if goal.is_carried and goal.has_succeeded and goal.goal_id in uncarried:
            yield goal.with_status(GoalStatus.BEING_CHECKED, BEING_UPDATED)
        else:
            yield goal


def _is_still_queued(before: JobView, goal: GoalView) -> bool:
    """Return whether a run of the gate has ended, and the goal only waits for its verdict or another run."""
    return any(
        task.state.queued == before.job.tasks[task_id].queued
        and task_id in before.observed.checks
        and not task.state.wait.gate_delay
        for task in goal.authors
        if task.wait and task.wait.cause is WaitCause.GATE
        if (task_id := task.state.task.task_id) in before.job.tasks
    )


def _is_being_proposed(before: JobView, goal: GoalView) -> bool:
    """Return whether a round has ended after its check. Until the job knows, the goal has its older state."""
    return goal.status in (GoalStatus.WORKING, GoalStatus.SENT_BACK) and any(
        task_id in before.observed.checks
        and before.job.tasks[task_id].task.round == task.state.task.round
        and not task.activity
        for task in goal.authors
        if (task_id := task.state.task.task_id) in before.job.tasks
    )


def _milestone(goal: GoalView) -> str:
    """Return a text that changes if a goal's line is worth printing again. Empty: it is not worth a line."""
    if goal.status is GoalStatus.PAUSED:  # the job's notice has the reason
        return ""
    if goal.status is GoalStatus.WAITING:
        wait = goal.authors[0].wait if goal.authors else None
        if wait and wait.cause is WaitCause.CLAIM:
            author = goal.authors[0]
            is_blocked = find_blocker(author.observed.claims, author.state.task.task_id) is not None
            return "in line" if is_blocked else ""  # not again for each goal before it
        if wait and wait.cause in (WaitCause.NEEDS, WaitCause.MONEY):
            return goal.reason
        return ""
    if goal.status is GoalStatus.WORKING and not any(task.wait for task in goal.authors):
        is_looping = any(task.activity and task.activity.repeats for task in goal.authors)
        if is_looping:
            return "looping"
        return f"{_files_edited(goal)} edited"
    if any(task.observed.checks.get(task.state.task.task_id) == goal.reason for task in goal.authors):
        return "being checked"  # not again for each command and second
    return cause_of(goal.reason)


def _files_edited(goal: GoalView) -> int:
    working = goal.authors if goal.status is GoalStatus.WORKING else ()
    return sum(len(task.activity.files) for task in working if task.activity)


def _new_requests(before: JobView | None, view: JobView) -> Iterator[str]:
    known = requests_of(before) if before else ()
    return (str(request) for request in requests_of(view) if request not in known)


def _job_end(before: JobView | None, view: JobView) -> Iterator[str]:
    if (job := view.job).status is not (before.job.status if before else JobStatus.RUNNING):
        # The summary below counts the goals. Only it knows which of them the user has applied.
        reason = reason_of(job, count="") if job.reason else ""
        yield f"job {view.status}" + (f": {short_line(reason)}" if reason else "")


def verbose_events(before: JobView | None, view: JobView) -> Iterator[str]:
    """Yield the lines of `--verbose`: one for each step of a task, of a merge, and of the gate."""
    yield from notices(before, view)
    yield from _task_events(before, view)
    yield from _edits(before, view)
    yield from _gate_events(before, view)
    yield from _new_requests(before, view)
    yield from _job_end(before, view)


def _task_events(earlier: JobView | None, view: JobView) -> Iterator[str]:
    before = earlier.job if earlier else None
    after = view.job
    # Votes come before their effect on the author's task.
    for task_id, state in sorted(after.tasks.items(), key=lambda item: not item[1].author):
        old = before.tasks.get(task_id) if before else None
        yield from _task_changes(old, view.task(state))
    yield from _delays(before, after, of_goals=True)
    known = earlier.conflicts if earlier else {}
    for path, strategy in view.conflicts.items():
        if known.get(path) is not strategy:
            yield f"conflict on {plain(path)}: {_RESOLVING[strategy]}"
    for unit_id, unit in after.units.items():
        was = before.units.get(unit_id) if before else None
        if unit.path and unit.stage.ended and (was is None or was.stage is not unit.stage):
            yield f"{plain(unit_id)} {unit.stage}" + (f": {short_line(unit.reason)}" if unit.reason else "")


def _preflight_changes(old: TaskState | None, new: TaskState) -> Iterator[str]:
    if not is_preflight(new.task.work):
        return
    if old is None:
        yield "trial run: testing the job's commands before anything lands"
    if isinstance(new.result, Checked) and (old is None or old.result is None):
        yield f"trial run: {short_line(new.result.reason)}"


def _preflight_warnings(old: TaskState | None, new: TaskState) -> Iterator[str]:
    if not (is_preflight(new.task.work) and isinstance(new.result, Checked)):
        return
    # Unless the check has run, the further lines are the output of a failed command.
    if new.result.executed and (old is None or old.result is None):
        yield from map(plain, new.result.reason.splitlines()[1:])


def _prepare_runs(before: JobState | None, after: JobState) -> Iterator[str]:
    known = before.prepare_runs[-1].number if before and before.prepare_runs else 0
    for run in (run for run in after.prepare_runs if run.number > known):
        state = None if run.is_gate else after.tasks.get(run.task_id)
        what = _name_of(state) if state else "check of the result"
        yield f"{what}: running `prepare`: {short_line(run.reason)}"


def _name_of(state: TaskState) -> str:
    if is_preflight(state.task.work):
        return "trial run"
    return f"{state.task.role} {plain(label_of(state))}".rstrip()


def _task_changes(old: TaskState | None, task: TaskView) -> Iterator[str]:
    """Yield a task's new round or status, in the words of the board's timeline."""
    new = task.state
    if isinstance(new.result, Planned) and (old is None or old.result is None):
        yield from (f"planned {spec_line(planned)}" for planned in new.result.tasks)
    is_routine = new.task.role in (GIT_ROLE, MERGE_ROLE) or isinstance(new.result, Found)
    if (is_routine or is_preflight(new.task.work)) and new.status is TaskStatus.DONE:
        return
    is_further_round = old and new.task.round > old.task.round and new.acceptance is None
    if is_further_round or (old and was_sent_back(old, new)):
        yield f"{_name_of(new)}: round {new.task.round}: {short_line(new.reason)}".removesuffix(": ")
    elif new.status is not (old.status if old else TaskStatus.DISPATCHED):  # a plain start is no news
        yield f"{_name_of(new)}: {task.status}: {short_line(task.detail)}".removesuffix(": ")


def _delays(before: JobState | None, after: JobState, *, of_goals: bool) -> Iterator[str]:
    by_cause: dict[tuple[str, str], list[TaskState]] = {}
    for task_id, state in after.tasks.items():
        old = before.tasks.get(task_id) if before else None
        is_delayed = state.status.is_open and any(
            failure.round == state.task.round for failure in state.troubles
        )
        if is_delayed and (of_goals or not state.unit) and (old is None or old.troubles != state.troubles):
            by_cause.setdefault((state.task.role, cause_of(trouble_of(state))), []).append(state)
    for (role, _), states in by_cause.items():
        others = f" and {len(states) - 1} more" if len(states) > 1 else ""
        what = f"{role} {plain(subject_of(states[0].task))}".rstrip()
        yield f"{what}{others}: delayed: {short_line(trouble_of(states[0]))}"


def _pauses(before: JobState | None, after: JobState) -> Iterator[str]:
    reason = after.pause_reason(after.updated_at)
    if reason and (before is None or before.pause_reason(after.updated_at) != reason):
        yield f"paused: {plain(reason)}"
    old = (before or after).pauses
    new = after.pauses
    if old.reported == new.reported and new.total_ms > old.total_ms:
        length = duration((new.total_ms - old.total_ms) / 1000)
        yield f"the fleet was interrupted; all deadlines are {length} later"


def _gate_events(before: JobView | None, view: JobView) -> Iterator[str]:
    earlier_gate = before.observed.gate if before else None
    yield from gate_changes(view.job, earlier_gate, view.observed.gate)
    old = before.job.published if before else None
    new = view.job.published
    held = old.commits if old else view.job.since  # what earlier jobs have published is not reported again
    if new is not None and not view.job.ended and new.commits > held:
        yield f"published {plain(new.branch)}: {counted(new.commits, 'commit')}"


def _edits(before: JobView | None, view: JobView) -> Iterator[str]:
    """Yield a line for each coding agent that has edited a file, or begun to wait or loop, between views."""
    for task_id, activity in view.observed.activities.items():
        known = before.observed.activities.get(task_id) if before else None
        has_edited = activity.files and (known is None or known.files != activity.files)
        waits = activity.waiting and (known is None or cause_of(known.waiting) != cause_of(activity.waiting))
        loops = activity.repeats and not (known and known.repeats)
        if has_edited or waits or loops:
            yield describe_activity(view.job.tasks[task_id], activity)
