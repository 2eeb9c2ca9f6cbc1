"""Stores in Redis each coding agent's current activity, and the snapshot and briefing of its round."""

import asyncio
import math
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

import msgspec
from cachetools import TTLCache
from redis.asyncio import Redis
from redis.exceptions import RedisError

from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.text import decoding
from codeconvoy.workers.credentials.redact import PATTERN_REDACTOR, Redact
lazy from codeconvoy.workers.coding.wording.first_message import Briefing

KEEP_SECONDS = 60
RENEW_SECONDS = 5.0
"""An unchanged activity is written again after this time, since Redis may have lost it."""
POLL_SECONDS = 0.2
KEEP_BEGUN_SECONDS = 86_400
"""How long the start of a round is stored. This is longer than the replies of models are kept."""


class Activity(msgspec.Struct, frozen=True, kw_only=True, array_like=True):
    """The current activity of a task's agent."""

    step: str = ""
    files: tuple[str, ...] = ()
    """The files that the agent has edited so far."""
    cost_usd: float = 0.0
    tokens: int = 0
    waiting: str = ""
    """Why it waits for its model; empty if it does not."""
    repeats: int = 0
    """How often it has repeated the same tool calls, if it is in a loop."""
    fault: str = ""
    """The fault in its last edits, which it is correcting, such as `test_tax fails`."""
    checks: tuple[str, ...] = ()
    """The commands that run on its edits after its turn: `prepare`, or those of the check by name."""
    check_since: int = 0
    """When that check began, in milliseconds since the epoch."""
    last_message: int = 0
    """The number of the user's last message that the agent has read."""


class Begun(NamedTuple):
    """The snapshot on which a round of a task was first started, and whether it is now started again."""

    snapshot: int
    """The last change that its agent found."""
    is_again: bool = False
    """Another worker started the round and did not finish it."""


_ACTIVITIES = msgspec.msgpack.Decoder(decoding.analysed(Activity))


class RedisActivities:
    """Writes and reads what agents do, by task."""

    def __init__(self, redis: Redis, prefix: str, redact: Redact = PATTERN_REDACTOR) -> None:
        self._redis = redis
        self._prefix = prefix
        self._redact = redact
        self._written: TTLCache[str, Activity] = TTLCache(math.inf, RENEW_SECONDS)
        self._asking: list[str] = []
        """The tasks that share the next read of the requests for drafts."""
        self._next_read: asyncio.Task[set[str]] | None = None

    async def write(self, task_id: str, activity: Activity) -> None:
        """Store the activity of a task's agent. If Redis is unavailable, the update is dropped."""
        if self._written.get(task_id) == activity:
            return
        self._written.pop(task_id, None)  # a write that fails may still have arrived
        redacted = msgspec.structs.replace(
            activity,
            step=self._redact(activity.step),
            fault=self._redact(activity.fault),
            checks=tuple(map(self._redact, activity.checks)),
        )
        with suppress(RedisError, OSError):
            await self._redis.set(self._key(task_id), msgspec.msgpack.encode(redacted), ex=KEEP_SECONDS)
            self._written[task_id] = activity

    async def clear(self, task_id: str) -> None:
        """Note that the agent of a task has ended. If Redis is unavailable, the entry expires instead."""
        self._written.pop(task_id, None)
        with suppress(RedisError, OSError):
            await self._redis.delete(self._key(task_id))

    async def wait_until_ended(self, task_ids: Sequence[str], seconds: float = KEEP_SECONDS) -> None:
        """Wait while agents work on these tasks; by default until the entries of a killed worker expire."""
        with suppress(RedisError, OSError):  # this includes the timeout
            async with asyncio.timeout(seconds):
                while await self.read(task_ids):  # noqa: ASYNC110
                    await asyncio.sleep(POLL_SECONDS)

    async def read(self, task_ids: Sequence[str]) -> Mapping[str, Activity]:
        """Return the activities of those tasks whose agents are running."""
        raws = await self._redis.mget([self._key(task_id) for task_id in task_ids]) if task_ids else []
        stored = zip(task_ids, raws, strict=True)
        return {task_id: _ACTIVITIES.decode(raw) for task_id, raw in stored if isinstance(raw, bytes)}

    async def are_checking(self, task_ids: Sequence[str]) -> bool:
        """Return whether all these tasks run the check after a turn; False if Redis is unavailable."""
        with suppress(RedisError, OSError):
            running = await self.read(task_ids)
            return all(task_id in running and running[task_id].check_since for task_id in task_ids)
        return False

    async def request_draft(self, task_id: str, seconds: float) -> bool:
        """Ask a running agent's worker to store its draft now. Return whether it has done so in time."""
        with suppress(RedisError, OSError):  # this includes the timeout
            async with asyncio.timeout(seconds):
                await self._redis.set(self._request_key(task_id), 1, ex=math.ceil(seconds) + 1)
                while await self.read([task_id]):
                    if not await self._redis.exists(self._request_key(task_id)):
                        return True
                    await asyncio.sleep(POLL_SECONDS)
        return False

    async def is_draft_requested(self, task_id: str) -> bool:
        """Return whether a user waits for a draft. Agents that ask on the same tick share one request."""
        self._asking.append(task_id)
        if self._next_read is None:
            self._next_read = asyncio.create_task(self._read_requests())
        return task_id in await asyncio.shield(self._next_read)

    async def _read_requests(self) -> set[str]:
        task_ids = self._asking
        self._asking = []
        self._next_read = None
        with suppress(RedisError, OSError):
            requests = await self._redis.mget([self._request_key(task_id) for task_id in task_ids])
            return {task_id for task_id, request in zip(task_ids, requests, strict=True) if request}
        return set()

    async def confirm_draft(self, task_id: str) -> None:
        with suppress(RedisError, OSError):
            await self._redis.delete(self._request_key(task_id))

    async def begin(self, task: Task, newest: int) -> Begun:
        """Return the snapshot on which a task's round starts: `newest`, or the one of an earlier start.

        The first start is stored in Redis. If a worker crashes, the next one thus gives the agent the same
        files, and the agent's calls are answered with the recorded replies. If Redis is unavailable, there
        are no such replies either.
        """
        key = f"{self._prefix}:begun:{task.task_id}:{task.round}"
        try:
            if await self._redis.set(key, newest, nx=True, ex=KEEP_BEGUN_SECONDS):
                return Begun(newest)
            return Begun(int(await self._redis.get(key) or newest), is_again=True)
        except RedisError, OSError:
            return Begun(newest)

    def _request_key(self, task_id: str) -> str:
        return f"{self._prefix}:draft-request:{task_id}"

    async def first_briefing(self, task: Task, briefing: Briefing) -> Briefing:
        """Store a round's briefing in Redis, and return it or the one that an earlier start has stored.

        A round that is started again thus has the same prompt, and can reuse the model's recorded replies.
        """
        # It holds users' text, so its key has the form that `convoy forget` erases.
        key = f"{{{self._prefix}:briefing:{task.task_id}}}:{task.round}"
        encoded = msgspec.json.encode(briefing)
        with suppress(RedisError, OSError):
            if not await self._redis.set(key, encoded, nx=True, ex=KEEP_BEGUN_SECONDS):
                return decoding.from_json(await self._redis.get(key) or encoded, type=type(briefing))
        return briefing

    async def join_workspace(self, task: Task) -> set[str]:
        """Note that a task's job has agents on its workspace, and return the ids of all such jobs."""
        with suppress(RedisError, OSError):
            key = self._jobs_key(task.workspace)
            commands = self._redis.pipeline()
            commands.sadd(key, task.job_id)
            commands.expire(key, KEEP_BEGUN_SECONDS)
            commands.smembers(key)
            return {job_id.decode() for job_id in (await commands.execute())[-1]}
        return set()

    async def leave_workspace(self, workspace: str, job_id: str) -> None:
        with suppress(RedisError, OSError):
            await self._redis.srem(self._jobs_key(workspace), job_id)

    def _jobs_key(self, workspace: str) -> str:
        return f"{self._prefix}:agent-jobs:{workspace}"

    def _key(self, task_id: str) -> str:
        return f"{self._prefix}:activity:{task_id}"
