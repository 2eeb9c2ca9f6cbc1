"""Reads a task's transcript and its model calls from Redis, with the prompts and replies still kept."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.schemas.job.state import TaskState
from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.llm.prompt_store import KeptCall, KeptPrompt, PromptStore, TranscriptEntry
from codeconvoy.workers.waiting.backoff import until_tick
from codeconvoy.workers.waiting.running_time import loop_time

POLL_SECONDS = 0.5


@dataclass(frozen=True, slots=True)
class ModelCall:
    """A model call of a task, with its prompt and reply while they are kept."""

    call: KeptCall
    prompt: KeptPrompt | None
    reply: str | None


async def read_calls(store: PromptStore, workspace: str, task_id: str) -> Sequence[ModelCall]:
    """Return all calls of a task that are kept, in order.

    Raises:
        Unavailable: Redis can't be reached.
    """
    kept = []
    for call in await store.calls(workspace, task_id):
        prompt = await store.prompt(workspace, call.prompt)
        reply = await store.reply(workspace, call.reply) if call.reply else ""
        kept.append(ModelCall(call, prompt, reply))
    return kept


async def follow_transcript(fleet: Fleet, task: Task) -> AsyncIterator[TranscriptEntry | TaskState]:
    """Yield the conversation of a task's agent from its start, and each new status, until the task ends."""
    store = fleet.prompts()
    cursor = ""
    known = None
    job = await fleet.jobs().job(task.job_id)
    while job is not None:
        # The transcript is read second, since it is complete before the task ends.
        entries, cursor = await store.transcript(task.workspace, task.task_id, cursor)
        for entry in entries:
            yield entry
        state = job.tasks[task.task_id]
        if known != (known := (state.task.round, state.status)):
            yield state
        if not state.status.is_open:
            return
        await asyncio.sleep(until_tick(loop_time(), POLL_SECONDS))
        job = await fleet.jobs().refreshed(job)
