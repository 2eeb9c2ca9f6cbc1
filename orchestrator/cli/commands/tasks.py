"""`convoy tasks` and `convoy task show`: tasks and their model calls."""

import sys
from collections.abc import Iterator, Sequence
from datetime import datetime
from enum import StrEnum
from typing import Annotated, Any

import msgspec
import typer

from codeconvoy.orchestrator.actions.rescue import Rescued, rescue
from codeconvoy.orchestrator.cli.arguments import JobId, TaskArgument
from codeconvoy.orchestrator.cli.common import (
    Output,
    OutputOption,
    plain,
    print_json,
    print_table,
    stderr,
    stdout,
    text_json,
    with_fleet,
)
from codeconvoy.orchestrator.cli.job_view import question_lines, unique_length
from codeconvoy.orchestrator.cli.terminal.gate import gate_lines
from codeconvoy.orchestrator.cli.terminal.model_calls import turn_json, turn_lines
from codeconvoy.orchestrator.fleet.fleet import Fleet, now_ms
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.history.conversations import ModelCall, follow_transcript, turns_of
from codeconvoy.orchestrator.local.leases import has_fleet
from codeconvoy.orchestrator.views.decisions import votes_on
from codeconvoy.orchestrator.views.drafts import Patch, patch_of, reviewed_patch
from codeconvoy.orchestrator.views.gate import queue_places, read_gate
from codeconvoy.orchestrator.views.lookup import find_job, find_task
from codeconvoy.orchestrator.views.results import (
    agents_at_work,
    answer_of,
    awaited_by,
    label_of,
    needs_of,
    trouble_of,
)
from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.findings import describe_findings
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.tasks import ReviewWork
from codeconvoy.schemas.workspace.state import GateState
from codeconvoy.workers.agents.coding.progress import RedisActivities
from codeconvoy.workers.llm.prompt_store import TranscriptEntry


class TaskFilter(StrEnum):
    """Which tasks are listed."""

    ALL = "all"
    OPEN = "open"
    DONE = "done"
    FAILED = "failed"
    CANCELLED = "cancelled"
    SKIPPED = "skipped"

    def includes(self, status: TaskStatus) -> bool:
        """True if tasks of this status are listed."""
        return self is TaskFilter.ALL or (
            status.is_open if self is TaskFilter.OPEN else status.value == self.value
        )


def tasks(
    job: JobId = None,
    state: Annotated[TaskFilter, typer.Option(help="Only the tasks in this state.")] = TaskFilter.ALL,
    output: OutputOption = Output.TEXT,
) -> None:
    """List the tasks of a job, and what delays them.

    ```sh
    convoy tasks
    convoy tasks 5f0c --state failed
    ```
    """

    async def work(fleet: Fleet) -> tuple[JobState, int, dict[str, str], GateState | None]:
        projection = fleet.jobs()
        found = await find_job(projection, job)
        known = [task_id for one in await projection.jobs() for task_id in one.tasks]
        activities = await RedisActivities(fleet.redis, fleet.redis_prefix).read(agents_at_work(found))
        gate = None if found.ended else await read_gate(fleet.workspaces(), found)
        waits = {task_id: one.waiting for task_id, one in activities.items()}
        return found, unique_length(known), waits | queue_places(gate), gate

    found, length, waits, gate = with_fleet(work)
    waits |= {task_id: awaited_by(found, one) for task_id, one in found.tasks.items() if one.waits_for_needs}
    listed = [one for one in found.tasks.values() if state.includes(one.status)]
    if output is Output.JSON:
        print_json([task_json(found, one) | {"waiting": waits.get(one.task.task_id, "")} for one in listed])
        return
    rows = [
        (
            one.task.task_id[:length],
            one.task.role,
            plain(label_of(one)),
            str(one.task.round),
            str(one.status),
            plain(waits.get(one.task.task_id) or trouble_of(one)).partition("\n")[0],
        )
        for one in listed
    ]
    print_table(("task", "role", "about", "round", "state", "last trouble"), rows)
    for line in gate_lines(found, gate, now_ms()):
        stdout().print(f"gate: {line}", soft_wrap=True)


def show(
    task: TaskArgument,
    prompts: Annotated[
        bool, typer.Option("--prompts", help="Show prompts and replies, while they are kept.")
    ] = False,
    diff: Annotated[
        bool,
        typer.Option("--diff", help="Print only the edits of its coding agent, or those that it reviews."),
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

    async def work(fleet: Fleet) -> tuple[JobState, TaskState, Sequence[ModelCall]]:
        job, state = await find_task(fleet.jobs(), task)
        return job, state, await turns_of(fleet.prompts(), state.task.workspace, state.task.task_id)

    job, state, turns = with_fleet(work)
    if output is Output.JSON:
        print_json(
            task_json(job, state)
            | {"votes": votes_on(job, state), "calls": [turn_json(turn, texts=prompts) for turn in turns]}
        )
        return
    for line in (*task_lines(job, state, turns), *(turn_lines(turns, texts=prompts))):
        stdout().print(plain(line), soft_wrap=True)


def _follow(task: str, output: Output) -> None:
    was_down = not has_fleet(load_settings())

    async def work(fleet: Fleet) -> None:
        job, state = await find_task(fleet.jobs(), task)
        is_empty = True
        async for news in follow_transcript(fleet, state.task):
            if isinstance(news, TranscriptEntry):
                is_empty = False
                _print_entry(msgspec.structs.asdict(news), output)
                continue
            status = f"{news.status}: {news.reason}" if news.reason else news.status
            text = "\n".join((status, *question_lines(news)))
            _print_entry(
                {"at": fleet.now(), "round": news.task.round, "kind": "status", "text": text}, output
            )
            if was_down and news.status.is_open:
                remedy = f"Continue it: convoy retry {job.job_id}"
                raise Unavailable("fleet", f"none is working on job {job.job_id}", remedy)
        if is_empty:
            stderr().print(
                "Note: no conversation is stored. No coding agent has run, or Redis has dropped it"
            )

    with_fleet(work)


def _print_entry(entry: dict[str, Any], output: Output) -> None:
    if output is Output.JSON:
        print_json(entry)
        return
    head = f"{datetime.fromtimestamp(entry['at'] / 1000).astimezone():%H:%M:%S} {entry['kind']:<7}"
    stdout().print(head + plain(entry["text"]).replace("\n", "\n" + " " * len(head)), soft_wrap=True)


def _show_diff(task: str, output: Output) -> None:
    async def work(fleet: Fleet) -> tuple[TaskState, Patch]:
        _, state = await find_task(fleet.jobs(), task)
        return state, await (
            reviewed_patch(fleet, state)
            if isinstance(state.task.work, ReviewWork)
            else patch_of(fleet, state.task)
        )

    state, patch = with_fleet(work)
    if output is Output.JSON:
        print_json({"task_id": state.task.task_id, **text_json("diff", patch.diff), "missing": patch.missing})
    else:
        sys.stdout.buffer.write(patch.diff)
        sys.stdout.buffer.flush()
        for path, reason in patch.missing.items():
            stderr().print(plain(f"Note: the patch lacks {path!r}: {reason}"))


def rescue_draft(task: TaskArgument, output: OutputOption = Output.TEXT) -> None:
    """Propose the edits of a failed or cancelled task.

    The exit code is 0 if it lands, else 1.

    ```sh
    convoy task rescue 5f0c81
    ```
    """

    async def work(fleet: Fleet) -> Rescued:
        _, state = await find_task(fleet.jobs(), task)
        return await rescue(fleet, state)

    done = with_fleet(work, writes=True)
    answer, has_landed = done.answer, done.answer.kind is AnswerKind.LANDED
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
        stdout().print(plain(f"landed as change {answer.change}, {done.published}"), soft_wrap=True)
        for line in describe_findings(answer.weakened):
            stdout().print(plain(line), soft_wrap=True)
        for path, reason in done.missing.items():
            stdout().print(plain(f"left out: {path}: {reason}"), soft_wrap=True)
    else:
        stdout().print(plain(f"{answer.kind}: {answer.reason}"), soft_wrap=True)
        if answer.check_output:
            stdout().print(plain(answer.check_output), soft_wrap=True)
            stdout().print(plain(f"Get the draft as a patch: convoy task show {task} --diff"))
        elif answer.kind is AnswerKind.SENT_BACK:
            stdout().print(f"Resolve it: convoy conflicts resolve {done.task_id} --take theirs")
    raise typer.Exit(0 if has_landed else 1)


def task_json(job: JobState, state: TaskState) -> dict[str, Any]:
    """A task as plain values."""
    task = state.task
    return {
        "task_id": task.task_id,
        "job_id": task.job_id,
        "workspace": task.workspace,
        "job_status": job.status,
        "role": task.role,
        "path": task.path,
        "goal": task.goal,
        "id": state.name,
        "needs": needs_of(job, state),
        "priority": task.priority,
        "round": task.round,
        "status": state.status,
        "reason": state.reason,
        "trouble": trouble_of(state),
        "changed": state.changed,
        "answer": answer_of(state),
        "question": state.question,
        "messages": task.messages,
        "delivered": state.delivered,
        "deadline": max(0, state.deadline),
    }


def task_lines(job: JobState, state: TaskState, turns: Sequence[ModelCall]) -> Iterator[str]:
    """A task for people."""
    task = state.task
    reason = state.reason or trouble_of(state) or awaited_by(job, state)
    goal = task.goal.partition("\n")[0]
    calls = f"{len(turns)} kept" if turns else "none kept: none was made, or they were kept long enough"
    yield f"task    {task.task_id}, round {task.round}: {goal}"
    yield f"for     {task.role} {task.path}"
    yield f"status  {state.status}" + (f": {reason}" if reason else "")
    if state.needs:
        yield f"needs   {', '.join(needs_of(job, state))}"
    yield f"job     {task.job_id}  {job.status}"
    if answer := answer_of(state):
        yield f"answer  {answer}"
    for message in task.messages:
        yield f"message {message.by or 'convoy'}: {message.text}"
    for name, line in zip(("asks", ""), question_lines(state), strict=False):
        yield f"{name:<8}{line}"
    if isinstance(work := state.task.work, ReviewWork):
        earlier = [f"earlier {ballot}" for ballot in work.earlier_votes]
        for line in (*earlier, *([f"reply   {work.reply}"] if work.reply else ())):
            yield line.replace("\n", "\n          ")
    for ballot in votes_on(job, state):
        yield f"vote    {ballot}".replace("\n", "\n          ")
    yield f"calls   {calls}"
