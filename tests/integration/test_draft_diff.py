"""The diff of a running agent is current, or says how old it is."""

import asyncio
import uuid
from types import SimpleNamespace

import pytest
from msgspec.structs import replace
from redis.asyncio import Redis

from codeconvoy.orchestrator.views.tasks import drafts
from codeconvoy.schemas.job.state import TaskState
from codeconvoy.schemas.proposals import StoredResult
from codeconvoy.workers.coding.turns.activities import POLL_SECONDS, Activity, RedisActivities
from tests.support.agents import contexts
from tests.support.samples.workspaces import edit, proposed, record
from tests.support.worlds.memory_fleet import MemoryFleet


@pytest.mark.parametrize("worker_answers", [True, False])
def test_a_draft_is_refreshed_or_dated(clock, redis_server, tmp_path, worker_answers):
    task = contexts.edit().task
    texts = [b"old\n"]

    def waits_in_vain():
        return not worker_answers and clock.has_timer(POLL_SECONDS)

    async def draft(task_id):
        written = record(proposed(edit("a.txt", None, texts[-1])), task_id, 1)
        return StoredResult(proposal=replace(written, workspace=task.workspace, timestamp=0), is_draft=True)

    async def work(activities):
        while not (worker_answers and await activities.is_draft_requested(task.task_id)):  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        texts.append(b"new\n")
        await activities.confirm_draft(task.task_id)

    async def read():
        async with Redis.from_url(redis_server) as redis:
            activities = RedisActivities(redis, uuid.uuid4().hex)
            fleet = SimpleNamespace(
                activities=lambda: activities,
                records=lambda: SimpleNamespace(draft=draft),
                workspaces=MemoryFleet({}, tmp_path).workspaces,
                cache=tmp_path,
                now=lambda: 90_000,
            )
            await activities.write(task.task_id, Activity())
            worker = asyncio.create_task(work(activities))
            try:
                reading = drafts.current_patch_of(fleet, TaskState(task=task, unit="u"))
                patch = await clock.expiring(drafts.REFRESH_SECONDS, reading, waits_in_vain)
                assert patch.diff.endswith(b"+new\n" if worker_answers else b"+old\n")
                assert patch.is_current == worker_answers
                worker.cancel()
                del texts[1:]
                worker = asyncio.create_task(work(activities))
                reading = drafts.read_draft_diff(fleet, TaskState(task=task, unit="u"), [])
                return await clock.expiring(drafts.REFRESH_SECONDS, reading, waits_in_vain)
            finally:
                worker.cancel()

    shown = asyncio.run(read())
    assert shown.patch.endswith(b"+new\n" if worker_answers else b"+old\n")
    assert (shown.is_current, shown.note.endswith(" ago")) == (worker_answers, not worker_answers)
