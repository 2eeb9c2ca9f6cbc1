"""Finds a task, its transcript and its model calls, with prompts and replies while they are kept."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import JobState, TaskState
from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.llm.prompt_store import KeptCall, KeptPrompt, PromptStore, TranscriptEntry
from codeconvoy.workers.projection.protocol import Jobs

POLL_SECONDS = 0.5
SHOWN = 5
"""Tasks that a message names."""


@dataclass(frozen=True, slots=True)
class ModelCall:
    """One call of a task; its texts while they are kept."""

    call: KeptCall
    prompt: KeptPrompt | None
    reply: str | None


async def find_task(projection: Jobs, prefix: str) -> tuple[JobState, TaskState]:
    """The task whose id begins so, with its job.

    Raises:
        BadInput: there is none, or there are several.
    """
    return task_in(await projection.jobs(), prefix)


def task_in(jobs: Sequence[JobState], prefix: str) -> tuple[JobState, TaskState]:
    """Do what `find_task` does, for jobs that are loaded already."""
    for job in jobs if prefix else ():  # an `id` of a job file means the latest job that has it
        if named := next((state for state in job.tasks.values() if state.name == prefix), None):
            return job, named
    found = {
        task_id: (job, state)
        for job in jobs
        for task_id, state in job.tasks.items()
        if task_id.startswith(prefix)
    }
    if prefix in found:
        return found[prefix]
    if not prefix or not found:
        remedy = "`convoy tasks JOB` lists the tasks of a job"
        raise BadInput("TASK", f"no task's id begins with {prefix!a}", remedy)
    if len(found) > 1:
        names = ", ".join(sorted(found)[:SHOWN])
        raise BadInput("TASK", f"{len(found)} tasks begin with {prefix!a}: {names}", "Use more characters")
    return next(iter(found.values()))


async def turns_of(store: PromptStore, workspace: str, task_id: str) -> Sequence[ModelCall]:
    """All calls of a task that are kept, in order.

    Raises:
        Unavailable: Redis can't be reached.
    """
    return [
        ModelCall(
            call,
            await store.prompt(workspace, call.prompt),
            await store.reply(workspace, call.reply) if call.reply else "",
        )
        for call in await store.calls(workspace, task_id)
    ]


async def follow_transcript(fleet: Fleet, task: Task) -> AsyncIterator[TranscriptEntry | TaskState]:
    """Yield the conversation of a task's agent from its start, and each new status, until the task ends."""
    store, cursor, known = fleet.prompts(), "", None
    while (job := await fleet.jobs().job(task.job_id)) is not None:
        # The transcript is read second, since it is complete before the task ends.
        entries, cursor = await store.transcript(task.workspace, task.task_id, cursor)
        for entry in entries:
            yield entry
        state = job.tasks[task.task_id]
        if known != (known := (state.task.round, state.status)):
            yield state
        if not state.status.is_open:
            return
        await asyncio.sleep(POLL_SECONDS)
