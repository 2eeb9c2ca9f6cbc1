"""Passes a response on to an agent, over HTTP.

aiohttp is imported at the first response, since only workers with coding agents need it.
"""

import time
from collections.abc import Mapping
from contextlib import suppress
from typing import override

lazy from aiohttp import web

from codeconvoy.workers.llm.clouds import event_stream
from codeconvoy.workers.llm.provider import Receiver, Reply
from codeconvoy.workers.llm.proxy.refusals import ErrorAnswer


class HttpReceiver(Receiver):
    def __init__(self, http: web.Request, *, is_bedrock: bool = False) -> None:
        """A client of Bedrock gets events in AWS's binary format."""
        self._http = http
        self._is_bedrock = is_bedrock
        self._is_binary = False
        self._response: web.StreamResponse | None = None
        self.has_ended = False
        self.silent_since = time.monotonic()
        """When the request came, or the last part of the response."""

    @property
    def has_begun(self) -> bool:
        return self._response is not None

    @override
    def is_gone(self) -> bool:
        return self._http.transport is None or self._http.transport.is_closing()

    @override
    async def begin(self, status: int, headers: Mapping[str, str]) -> None:
        self._is_binary = self._is_bedrock and "text/event-stream" in headers.get("content-type", "")
        if self._is_binary:
            headers = {**headers, "content-type": event_stream.CONTENT_TYPE}
        self._response = web.StreamResponse(status=status, headers=headers)
        with suppress(ConnectionError):
            await self._response.prepare(self._http)

    @override
    async def send(self, content: bytes) -> None:
        assert self._response is not None, "it has begun"
        self.silent_since = time.monotonic()
        if self._is_binary:
            content = event_stream.to_messages(content)
        if content and not self.is_gone():
            with suppress(ConnectionError):
                await self._response.write(content)

    @override
    async def end(self) -> None:
        assert self._response is not None, "it has begun"
        self.has_ended = True
        if not self.is_gone():
            with suppress(ConnectionError):
                await self._response.write_eof()

    async def complete(self, reply: Reply) -> web.StreamResponse:
        """Return the HTTP response for the agent. A cached reply is sent now; others were streamed."""
        if self._response is None:
            is_document = reply.body.lstrip().startswith(b"{")
            kind = "application/json" if is_document else "text/event-stream"
            await self.begin(200, {"content-type": kind})
            await self.send(reply.body)
            await self.end()
        assert self._response is not None, "it has begun"
        return self._response

    def refuse(self, refused: ErrorAnswer) -> web.StreamResponse:
        """Return an HTTP error response for the agent, or cut the connection if a response has begun."""
        if self._response is None:
            return web.Response(status=refused.status, body=refused.body, headers=refused.headers)
        if not self.has_ended and self._http.transport is not None:
            self._http.transport.abort()
        return self._response
