"""`convoy tasks` and `convoy task show`: tasks and their model calls."""

from datetime import datetime
from enum import StrEnum
from typing import Annotated, Any

import msgspec
import typer

from codeconvoy.orchestrator.fleet.fleet import Fleet, now_ms
from codeconvoy.orchestrator.fleet.wording import SHORT_ID, plain
from codeconvoy.orchestrator.ui.cli.arguments import JobId, TaskId
from codeconvoy.orchestrator.ui.cli.common import (
    Output,
    OutputOption,
    print_content,
    print_json,
    print_line,
    print_table,
    stderr,
    stdout,
    table_width,
    text_json,
)
from codeconvoy.orchestrator.ui.cli.connecting import read_fleet, terminal_control, with_fleet
from codeconvoy.orchestrator.ui.cli.terminal.gate import gate_lines
from codeconvoy.orchestrator.ui.cli.terminal.model_calls import call_json, call_lines
from codeconvoy.orchestrator.ui.cli.terminal.patches import coloured
from codeconvoy.orchestrator.ui.cli.terminal.tasks import question_lines, task_lines, unique_length
from codeconvoy.orchestrator.views.history.conversations import follow_transcript, read_calls
from codeconvoy.orchestrator.views.jobs.as_json import task_json
from codeconvoy.orchestrator.views.jobs.job_view import JobView, read_job_view, read_job_views
from codeconvoy.orchestrator.views.lookup import UNFINISHED, find_earlier_turns, find_job, find_task
from codeconvoy.orchestrator.views.tasks.task_view import TaskView
from codeconvoy.orchestrator.views.titles import label_of
from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.errors import BadInput, ConvoyError, Unavailable
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.parts.findings import describe_findings
from codeconvoy.workers.job_projection.job_search import family_of
from codeconvoy.workers.llm.prompt_store import TranscriptEntry
from codeconvoy.workers.runtime.projection.job_index import by_task
lazy from codeconvoy.orchestrator.actions.by_hand.rescue import Rescued, rescue
lazy from codeconvoy.orchestrator.ui.board.timelines import Timelines
lazy from codeconvoy.orchestrator.views.results.inbox import read_inbox_of, status_now
lazy from codeconvoy.orchestrator.views.tasks.drafts import Patch, current_patch_of


class TaskFilter(StrEnum):
    """Which tasks are listed."""

    ALL = "all"
    OPEN = "open"
    DONE = "done"
    FAILED = "failed"
    CANCELLED = "cancelled"
    SKIPPED = "skipped"

    def includes(self, status: TaskStatus) -> bool:
        return self is TaskFilter.ALL or (
            status.is_open if self is TaskFilter.OPEN else status.value == self.value
        )


def tasks(
    job: JobId = None,
    state: Annotated[TaskFilter, typer.Option(help="Only the tasks in this state.")] = TaskFilter.ALL,
    output: OutputOption = Output.TEXT,
) -> None:
    """List the tasks of a job, with the reason for each delay.

    ```sh
    convoy tasks
    convoy tasks 5f0c --state failed
    ```
    """

    async def work(fleet: Fleet) -> tuple[JobView, int]:
        job_state = await find_job(fleet.jobs(), job)
        similar = await fleet.jobs().find([*map(by_task, job_state.tasks)])
        others = await fleet.jobs().load(set(similar) - {job_state.job_id})
        known = [task_id for other in (job_state, *others) for task_id in other.tasks]
        return await read_job_view(fleet, job_state), unique_length(known)

    view, length = read_fleet(work)
    listed = [task for task in view.tasks if state.includes(task.state.status)]
    if output is Output.JSON:
        print_json([task_json(task) | {"waiting": task.waiting} for task in listed])
        return
    names: tuple[str, ...] = ("task", "role", "about", "round", "state")
    if table_width() is None:  # a program reads one line for each task
        names += ("last trouble",)
    print_table(names, [_row(task, length) for task in listed], cut="about")
    for line in () if view.job.ended else gate_lines(view.job, view.observed.gate, now_ms()):
        stdout().print(f"result: {line}")


def _row(view: TaskView, id_length: int) -> tuple[str, ...]:
    state = view.state
    task = view.state.task
    why = plain(view.waiting or view.pause or view.trouble).partition("\n")[0]
    return (
        (task.goal_id if state.unit else task.task_id)[:id_length],  # a planner's turns share a goal's id
        task.role,
        plain(label_of(state)),
        str(view.agent_round),
        view.listed_status,
        why,
    )


def show(
    task: TaskId = None,
    prompts: Annotated[
        bool, typer.Option("--prompts", help="Show prompts and replies, if they are still stored.")
    ] = False,
    diff: Annotated[
        bool,
        typer.Option("--diff", help="Print only the task's edits; for a review, the edits under review."),
    ] = False,
    output: OutputOption = Output.TEXT,
    follow: Annotated[
        bool, typer.Option("--follow", "-f", help="Print its agent's conversation until the task ends.")
    ] = False,
) -> None:
    """Show a task, its model calls, or what its agent has edited.

    ```sh
    convoy task show 5f0c81
    convoy task show 5f0c81 --follow
    convoy task show 5f0c81 --prompts | less
    convoy task show 5f0c81 --diff > left.patch
    ```
    """
    if follow and (diff or prompts):
        raise BadInput("--follow", "it can't be combined with --diff or --prompts", "Use one of them")
    if follow:
        _follow(task, output)
        return
    if diff:
        _show_diff(task, output)
        return

    async def work(fleet: Fleet) -> None:
        job, state = await _find_listed_task(fleet, task)
        (job_view,) = await read_job_views(fleet, [job])
        view = job_view.task(state)
        calls = await read_calls(fleet.prompts(), state.task.workspace, state.task.task_id)
        if output is Output.JSON:
            listed = [call_json(call, texts=prompts) for call in calls]
            print_json(task_json(view) | {"votes": view.votes, "calls": listed})
            return
        family = await family_of(fleet.jobs(), job) if state.task.continues else ()
        continued = [TaskView(one.job, one.state) for one in find_earlier_turns(state.task, family)]
        inbox = await read_inbox_of(fleet, job)
        goal = inbox.find_goal(state.task.goal_id) if inbox else None
        facts = task_lines(view, calls, continued, goal, status_now(job_view, inbox))
        for line in (*facts, *call_lines(calls, texts=prompts)):
            print_line(line)

    with_fleet(work)


async def _find_listed_task(fleet: Fleet, wanted: str | None) -> tuple[JobState, TaskState]:
    """Return the task that `convoy tasks` lists by an id: a goal's latest, or one turn of a planner."""
    job, state = await find_task(fleet.jobs(), wanted)
    if wanted is None or state.unit:
        return job, state
    return job, next((turn for task_id, turn in job.tasks.items() if task_id.startswith(wanted)), state)


def _follow(task: str | None, output: Output) -> None:
    was_down = not terminal_control().is_working

    async def work(fleet: Fleet) -> None:
        job, state = await _find_listed_task(fleet, task)
        is_empty = True
        async for news in follow_transcript(fleet, state.task):
            if isinstance(news, TranscriptEntry):
                is_empty = False
                _print_entry(msgspec.structs.asdict(news), output)
                continue
            status = f"{news.status}: {news.reason}" if news.reason else news.status
            text = "\n".join((status, *question_lines(news)))
            at = fleet.now() if state.status.is_open else await _read_end_time(fleet, job, state)
            _print_entry({"at": at, "round": news.task.round, "kind": "status", "text": text}, output)
            if was_down and news.status.is_open:
                remedy = f"Continue it: convoy retry {job.job_id}"
                raise Unavailable("fleet", f"none is working on job {job.job_id}", remedy)
        if is_empty:
            stderr().print(
                "Note: no conversation is stored. No coding agent has run, or Redis has dropped it"
            )

    with_fleet(work)


async def _read_end_time(fleet: Fleet, job: JobState, state: TaskState) -> int:
    """Return when a task has ended. If the log can't be read in time, use its job's last event."""
    timelines = Timelines(fleet)
    try:
        timeline = await timelines.of(job)
    except ConvoyError:
        return job.updated_at
    finally:
        timelines.cancel()
    is_whole = timeline.job.facts >= job.facts
    if is_whole and (spans := timeline.tasks[state.task.task_id].spans):
        return spans[-1].end or job.updated_at
    return job.updated_at


def _print_entry(entry: dict[str, Any], output: Output) -> None:
    if output is Output.JSON:
        print_json(entry)
        return
    head = f"{datetime.fromtimestamp(entry['at'] / 1000).astimezone():%H:%M:%S} {entry['kind']:<7}"
    stdout().print(head + plain(entry["text"]).replace("\n", "\n" + " " * len(head)), soft_wrap=True)


def _show_diff(task: str | None, output: Output) -> None:
    async def work(fleet: Fleet) -> tuple[TaskState, Patch]:
        _, state = await find_task(fleet.jobs(), task)
        return state, await current_patch_of(fleet, state)

    state, patch = read_fleet(work)
    if not patch.is_current:
        stderr().print(plain("Note: the agent is running, and its latest edits can't be read now. Try again"))
    elif state.status.is_open and not (patch.diff or patch.missing):
        stderr().print(plain("Note: the agent has no edits yet"))
    if output is Output.JSON:
        print_json({"task_id": state.task.task_id, **text_json("diff", patch.diff), "missing": patch.missing})
    else:
        print_content(patch.diff, coloured)
        for path, reason in patch.missing.items():
            stderr().print(plain(f"Note: the patch lacks {path!r}: {reason}"))


def rescue_draft(task: TaskId = None, output: OutputOption = Output.TEXT) -> None:
    """Try to land the edits that a failed or cancelled task has left.

    The exit code is 0 if they land, else 1.

    ```sh
    convoy task rescue 5f0c81
    ```
    """

    async def work(fleet: Fleet) -> tuple[str, Rescued]:
        _, state = await find_task(fleet.jobs(), task, UNFINISHED)
        return state.task.goal_id[:SHORT_ID], await rescue(fleet, state, terminal_control().settings)

    short, done = with_fleet(work, writes=True)
    answer = done.answer
    has_landed = done.answer.kind is AnswerKind.LANDED
    if output is Output.JSON:
        values = {"answer": answer.kind, "change": answer.change, "reason": answer.reason}
        print_json(
            {
                "task_id": done.task_id,
                **values,
                "published": done.published,
                "check_output": answer.check_output,
                "weakened": answer.weakened,
                "missing": done.missing,
            }
        )
    elif has_landed:
        print_line(f"ready as change {answer.change}, {done.published}")
        for line in describe_findings(answer.weakened):
            print_line(line)
        for path, reason in done.missing.items():
            print_line(f"left out: {path}: {reason}")
    else:
        print_line(f"{answer.kind}: {answer.reason}")
        if answer.check_output:
            print_line(answer.check_output)
            stdout().print(plain(f"Get the draft as a patch: convoy task show {task or short} --diff"))
        elif answer.kind is AnswerKind.SENT_BACK:
            stdout().print(f"Resolve it: convoy conflicts resolve {done.task_id} --take theirs")
    raise typer.Exit(0 if has_landed else 1)
