"""Finds a task and its model calls, with prompts and replies while they are kept."""

from collections.abc import Sequence
from dataclasses import dataclass

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import JobState, TaskState
from codeconvoy.workers.llm.prompt_store import KeptCall, KeptPrompt, PromptStore
from codeconvoy.workers.projection.protocol import Jobs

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
    jobs = await projection.jobs()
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
