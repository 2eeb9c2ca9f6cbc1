"""Asks the running workers whether they can read a repository, before a job names it.

Only a worker knows its disks, its credentials and its bounds. The question goes through a channel of Redis,
and leaves nothing on a log.
"""

import asyncio
import logging
import os
import uuid
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import msgspec
from redis.asyncio import Redis
from redis.exceptions import RedisError

from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.text import decoding
from codeconvoy.workers.git.linked_worktrees import common_directory
from codeconvoy.workers.git.remote.allowed import AllowedPlaces
from codeconvoy.workers.git.transport.command import GitFailed
from codeconvoy.workers.git.transport.remote_refs import remote_refs
from codeconvoy.workers.git.transport.user_context import find_route
lazy from codeconvoy.workers.git.remote.remotes import without_login
lazy from codeconvoy.workers.git.source import Local, locate, read_tip

logger = logging.getLogger(__name__)

ANSWER_SECONDS = 10.0
"""The time limit for a worker's answer. Each URL that it tries adds the same again."""
_RECONNECT_SECONDS = 2.0


class ReachQuestion(msgspec.Struct, frozen=True, kw_only=True):
    """A client's question to workers: can you read the repository at this path, or at one of these URLs?"""

    path: str = ""
    stamp: int = 0
    """The `stamp_of` the path. Another machine may have another clone there."""
    urls: tuple[str, ...] = ()
    reply_to: str = ""


class ReachAnswer(msgspec.Struct, frozen=True, kw_only=True):
    readable: str = ""
    """The path or the first URL that the worker may use, and can read; empty if there is none."""
    allowed: tuple[str, ...] = ()
    """The worker's CONVOY_ALLOW_REPOSITORIES."""


def stamp_of(path: str) -> int:
    """Return the modification time of a repository's git `config`, to recognise the clone on another machine.

    It is equal in all mounts of one clone, and differs between clones.
    """
    with (common_directory(Path(path)) / "config").open("rb") as file:  # opening renews the cache of NFS
        return os.fstat(file.fileno()).st_mtime_ns


def answer(question: ReachQuestion, places: AllowedPlaces) -> ReachAnswer:
    candidates = filter(places.allows, question.urls or (question.path,))
    readable = next((one for one in candidates if _can_read(one, question.stamp)), "")
    return ReachAnswer(readable=readable, allowed=tuple(map(without_login, places.repositories)))


def _can_read(repository: str, stamp: int) -> bool:
    try:
        if isinstance(location := locate(repository), Local):
            read_tip(location, "HEAD")  # raises if it belongs to another user
            return stamp_of(repository) == stamp
        remote_refs(find_route(location.url), ANSWER_SECONDS)
    except BadInput, Unavailable, GitFailed, OSError:
        return False
    return True


class ReachChannel:
    """Asks workers whether they can read a repository, through one Redis pub/sub channel for each role."""

    def __init__(self, redis: Redis, prefix: str) -> None:
        self._redis = redis
        # Unlike keys, channels are shared by all databases of a server.
        self._stem = f"{prefix}:reach:{redis.connection_pool.connection_kwargs.get('db', 0)}"

    async def find_listener(self, roles: Sequence[str]) -> str | None:
        """Return one of `roles` whose Redis channel has a subscribed worker now; None if there is none."""
        counts = await self._redis.pubsub_numsub(*map(self._name, roles))
        return next((role for role, (_, count) in zip(roles, counts, strict=True) if count), None)

    async def ask(self, roles: Sequence[str], question: ReachQuestion) -> list[ReachAnswer]:
        """Ask the workers of `roles` whether they can read a repository, and return the timely answers.

        Workers of older versions don't subscribe, and give no answer.
        """
        question = msgspec.structs.replace(question, reply_to=uuid.uuid4().hex)
        answers: list[ReachAnswer] = []
        async with self._redis.pubsub() as replies:
            await replies.subscribe(f"{self._stem}:reply:{question.reply_to}")
            with suppress(TimeoutError):
                async with asyncio.timeout(ANSWER_SECONDS * (1 + len(question.urls))):
                    await replies.get_message(timeout=None)  # confirms the subscription
                    asked = 0
                    for role in roles:
                        asked += await self._redis.publish(self._name(role), msgspec.json.encode(question))
                    while len(answers) < asked:
                        if message := await replies.get_message(ignore_subscribe_messages=True, timeout=None):
                            answers.append(decoding.from_json(message["data"], type=ReachAnswer))
        return answers

    async def serve(self, role: str, places: AllowedPlaces) -> None:
        """In a worker, answer clients' questions on whether it can read a repository, until cancelled.

        Each question has a task of its own, so a slow git server delays no other question.
        """
        async with asyncio.TaskGroup() as replies:
            while True:
                with suppress(RedisError, OSError):  # without Redis, nobody can ask either
                    async with self._redis.pubsub(ignore_subscribe_messages=True) as channel:
                        await channel.subscribe(self._name(role))
                        while True:
                            if message := await channel.get_message(timeout=None):
                                replies.create_task(self._reply(message["data"], places))
                await asyncio.sleep(_RECONNECT_SECONDS)

    async def _reply(self, message: bytes, places: AllowedPlaces) -> None:
        try:
            question = decoding.from_json(message, type=ReachQuestion)
            found = await asyncio.to_thread(answer, question, places)
            await self._redis.publish(f"{self._stem}:reply:{question.reply_to}", msgspec.json.encode(found))
        except (msgspec.MsgspecError, ValueError, RedisError, OSError) as error:
            logger.warning("could not answer a client's question about a repository: %s", error)

    def _name(self, role: str) -> str:
        return f"{self._stem}:role:{role}"
