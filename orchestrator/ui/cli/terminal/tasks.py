"""Formats tasks."""

from collections.abc import Iterator, Sequence

from codeconvoy.orchestrator.fleet.wording import SHORT_ID, plain, short_line
from codeconvoy.orchestrator.views.history.conversations import ModelCall
from codeconvoy.orchestrator.views.jobs.goals import GoalStatus, GoalView
from codeconvoy.orchestrator.views.tasks.agent_phrases import without_mark
from codeconvoy.orchestrator.views.tasks.task_view import TaskView
from codeconvoy.orchestrator.views.titles import reply_command
from codeconvoy.schemas.job.state import TaskState, TaskStatus
from codeconvoy.schemas.job_spec import TaskSpec
from codeconvoy.schemas.parts.messages import UserMessage
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.text.titles import title_of


def unique_length(ids: Sequence[str]) -> int:
    """Return the length of the shortest prefix that distinguishes these ids, at least `SHORT_ID`."""
    apart = len(set(ids))
    lengths = range(SHORT_ID, max(map(len, ids), default=SHORT_ID))
    return next((n for n in lengths if len({id_[:n] for id_ in ids}) == apart), lengths.stop)


def spec_line(task: TaskSpec, job_goal: str = "", who: str = "") -> str:
    name = f"[{task.id}] " if task.id else ""
    needs = f", needs {', '.join(task.needs)}" if task.needs else ""
    return plain(
        f"{name}{task.path or short_line(title_of(task.goal or job_goal))}: {who or task.role}{needs}"
    )


def question_lines(state: TaskState) -> Iterator[str]:
    if state.open_question is not None:
        yield plain(state.open_question.text)
        yield f"Answer it: {reply_command(state)}"


def task_lines(
    view: TaskView,
    kept_calls: Sequence[ModelCall],
    continued: Sequence[TaskView] = (),
    goal: GoalView | None = None,
    job_status: str = "",
) -> Iterator[str]:
    """Yield the lines of `convoy task show`: a task's goal, agent, status, report, messages and votes.

    `continued` are the earlier tasks of the same goal, whose votes are listed too. `goal`, if given, supplies
    the present status.
    """
    state = view.state
    task = view.state.task
    reason = state.reason or view.trouble or view.waiting
    if goal and not _shows_goal(state, goal):
        reason = "" if goal.phrase == goal.label else goal.phrase.removeprefix(f"{goal.label}, ")
    calls = f"{len(kept_calls)} kept" if kept_calls else "none kept: none was made, or they have expired"
    yield f"task    {task.task_id}, round {view.agent_round}: {title_of(task.goal)}"
    if task.continues:
        yield f"goal    {task.goal_id}"
    yield f"for     {view.who} {task.path}"
    if state.control.escalated_from:
        yield f"after   {state.control.escalated_from}, which has failed at it"
    yield f"status  {goal.label if goal else view.listed_status}" + (f": {reason}" if reason else "")
    if state.needs:
        yield f"needs   {', '.join(view.needs)}"
    yield f"job     {task.job_id}  {job_status}"
    if answer := without_mark(view.answer):
        yield f"answer  {answer}"
    yield from _report_lines(task)
    yield from _input_lines(task, view.pending_messages)
    if view.question is not None:
        if view.question.preamble:
            yield f"wrote   {view.question.preamble}".replace("\n", "\n        ")
        for name, line in zip(
            ("blocked" if state.blocker else "asks", ""), question_lines(state), strict=True
        ):
            yield f"{name:<8}{line}"
    if (work := task.review) is not None:
        earlier = [f"earlier {ballot}" for ballot in work.earlier_votes]
        for line in (*earlier, *([f"reply   {work.reply}"] if work.reply else ())):
            yield line.replace("\n", "\n          ")
    for ballot in (ballot for turn in (*continued, view) for ballot in turn.votes):
        yield f"vote    {ballot}".replace("\n", "\n          ")
    yield f"calls   {calls}"


def _shows_goal(state: TaskState, goal: GoalView) -> bool:
    """Return whether a task's own reason explains its goal's status. A later job or a drop outdates it."""
    if goal.task_id != state.task.task_id or goal.earlier:
        return False
    if state.status is TaskStatus.DONE and goal.status in (GoalStatus.READY, GoalStatus.DONE):
        return True
    return goal.is_open or goal.is_unfinished


def _report_lines(task: Task) -> Iterator[str]:
    for label, text in task.report.rows if task.report else ():
        yield f"{label:<7} {text}".replace("\n", "\n        ")
    for text in task.report.earlier if task.report else ():
        yield f"earlier {text}".replace("\n\n", "\n").replace("\n", "\n        ")
    for picture in task.pictures:
        yield f"picture {picture.name} of its sandbox. To see it: convoy board"


def _input_lines(task: Task, pending: Sequence[UserMessage]) -> Iterator[str]:
    for file in task.attachments:
        yield f"file    {file.name}"
    for message in task.messages:
        label = "rule" if message.is_rule else "message"
        label = "relayed" if message.is_relayed else label
        yield f"{'pending' if message in pending else label:<8}{message.sender}: {message.text}"
        for file in message.attachments:
            yield f"        with {file.name}"
