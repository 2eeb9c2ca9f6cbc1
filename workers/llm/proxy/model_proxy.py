"""Serves a model's API to coding agents, on a Unix socket for each task.

Each request goes through the safeguards around every model call (see `chain`), and on to the model's server
with the real key, which no agent gets to see.
"""

import os
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

lazy from aiohttp import web

from codeconvoy.schemas.roles import Role
from codeconvoy.workers.llm.prices import is_free, own_price
from codeconvoy.workers.llm.provider import Origin
from codeconvoy.workers.llm.providers.servers import ServerAccess
from codeconvoy.workers.llm.proxy.agent_calls import CLOSE_SECONDS, AgentCalls
from codeconvoy.workers.llm.proxy.call_retries import Report
from codeconvoy.workers.llm.proxy.models import Models
from codeconvoy.workers.llm.proxy.pause import Pause
from codeconvoy.workers.llm.safeguards.chain import Chain

MAX_BODY_BYTES = 32 * 2**20
"""The size limit of a request's body. The model APIs accept no more."""


class ModelProxy:
    """Forwards the requests of a role's coding agents to their model."""

    def __init__(
        self,
        role: Role,
        access: ServerAccess,
        chain: Chain,
        *,
        has_internet: bool = False,
        pause: Pause | None = None,
    ) -> None:
        """Nothing is sent yet.

        Args:
            role: its provider is the API that the agents use, `anthropic`, `openai` or `gemini`; its
                options are those of this provider.
            access: the address and credentials of the server.
            chain: puts the safeguards around the calls.
            has_internet: whether the server may search and fetch from the web for the agents.
            pause: holds their requests back before a handover.
        """
        self._pause = pause or Pause()
        self._models = Models(role, access, chain, has_internet)

    @asynccontextmanager
    async def open(
        self,
        origin: Origin,
        path: Path,
        seconds: float = 3_600.0,
        report: Report | None = None,
        *,
        has_internet: bool = False,
        can_resume: bool = False,
    ) -> AsyncIterator[AgentCalls]:
        """Serve the model's API to one task's coding agent on a Unix socket, while the context is open.

        Args:
            origin: the task.
            path: the socket's path. It is created, for this user only, and removed in the end.
            seconds: the time that the task has. A reply may take all of it.
            report: called with the cause if a request has waited in vain.
            has_internet: whether this agent may use the server's web tools, even if others may not.
            can_resume: whether another worker can continue this agent's conversation.

        Raises:
            OSError: the socket can't be created.
        """
        calls = AgentCalls(
            self._models,
            origin,
            seconds,
            report,
            self._pause,
            has_internet=has_internet,
            can_resume=can_resume,
        )
        app = web.Application(client_max_size=MAX_BODY_BYTES)
        app.router.add_route("*", "/{path:.*}", calls.answer)
        runner = web.AppRunner(app, access_log=None, shutdown_timeout=CLOSE_SECONDS)
        await runner.setup()
        listening = _bound(path)
        try:
            await web.SockSite(runner, listening).start()
            with self._pause.including(calls):
                yield calls
        finally:
            await calls.close()
            await runner.cleanup()
            os.unlink(path)

    async def check_start(self, origin: Origin, model: str = "") -> None:
        """Raise `Paused` if no agent should start now, since a usage limit or a daily ceiling is reached."""
        await self._models.check_usage_limits(model)
        if not is_free(own_price(self._models.role)):
            await self._models.budgets.check_start(origin)

    async def close(self) -> None:
        await self._models.close()


def _bound(path: Path) -> socket.socket:
    """Bind a socket that only this user can connect to. It does not listen yet."""
    bound = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        bound.bind(str(path))
        path.chmod(0o600)
    except OSError:
        bound.close()
        raise
    return bound
