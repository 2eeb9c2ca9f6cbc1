"""Sends an agent's request to the model's server with the real key, and passes the response on as it comes.

A response whose first event is an error is not passed on, so that the request can be tried again. Nor is
the end of a reply that the budget has cut off, if the agent has set no limit: Codex would fail its turn,
whereas every agent asks again after a broken stream.
"""

import re
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass, field, replace
from typing import override

import httpx2

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.credentials.redact import MARK, Redactor, spellings
from codeconvoy.workers.llm.provider import (
    Call,
    CallFailed,
    Failure,
    Forwarded,
    Provider,
    Reply,
    Stop,
    reply_of,
)
from codeconvoy.workers.llm.providers.exchange import (
    DONE,
    ReplyReader,
    as_reply,
    documents,
    error_in,
    note_error,
    note_refusals,
)
from codeconvoy.workers.llm.providers.finish_reasons import stop_for
from codeconvoy.workers.llm.providers.http_errors import body_failure, status_failure
from codeconvoy.workers.llm.providers.server_auth import ServerAuth
from codeconvoy.workers.llm.providers.servers import ServerAccess
from codeconvoy.workers.llm.providers.tls import ssl_context
from codeconvoy.workers.llm.providers.transport import (
    json_in,
    malformed,
    request_id_in,
    request_to,
    timeout_of,
)
from codeconvoy.workers.llm.proxy.endpoints import reader_for
from codeconvoy.workers.llm.proxy.request_body import added_fields, lowered_fields, with_fields

IDLE_SECONDS = 600.0
"""Timeout for silence. Claude Code and Codex allow 300 s in a stream, and Claude Code waits 600 s for a whole
reply."""
_OF_CONNECTION = frozenset(
    (
        *("connection", "keep-alive", "te", "trailer", "transfer-encoding", "upgrade", "host", "expect"),
        *("content-length", "content-encoding", "accept-encoding", "cookie", "set-cookie"),
        *("forwarded", "x-forwarded-for", "x-forwarded-host", "x-forwarded-proto", "x-real-ip"),
    )
)
"""The headers that apply to a single connection, and are not forwarded."""
_KEYS = frozenset(("authorization", "x-api-key", "api-key", "x-goog-api-key"))
_PAUSED = "pause_turn"
"""The finish reason of Anthropic's API if the agent shall send the reply back, for the server to go on."""
_USAGE = re.compile(rb'data: ?\{[^\n]*"choices": ?\[\][^\n]*\n(?:\r?\n)?')
"""The event of a chat stream that has no answer, only the usage."""


@dataclass(slots=True)
class _Response:
    """The state of a model server's response while the proxy reads it and passes it on to the agent."""

    reader: ReplyReader | None
    body: list[bytes] = field(default_factory=list)
    """The redacted chunks of the body."""
    is_complete: bool = False
    failed: CallFailed | None = None
    """An error that came after other events."""
    may_be_cut: bool = False
    """The budget has set a low output limit, which the agent does not expect."""

    @property
    def is_withheld(self) -> bool:
        if not self.may_be_cut or self.reader is None or not self.reader.partial.finish_reason:
            return False
        try:
            return stop_for(self.reader.finish, self.reader.partial.finish_reason, "") is Stop.TRUNCATED
        except CallFailed:
            return False


class ForwardingProvider(Provider):
    def __init__(
        self, provider: str, server: str, access: ServerAccess, idle_seconds: float, redact: Redactor
    ) -> None:
        """Nothing is sent before the first call.

        Args:
            provider: whose API it is.
            server: named in errors.
            access: its address and credentials.
            idle_seconds: a stream that is silent for longer is given up.
            redact: knows the other secrets of this process.
        """
        self.name = provider
        self._server = server
        self._access = access
        self._key = access.secret
        self._idle = idle_seconds
        self._redact = redact
        # A redirect could lead the key to another host.
        self._client = httpx2.AsyncClient(
            follow_redirects=False, verify=ssl_context(access.tls), auth=ServerAuth(access, server)
        )

    @override
    async def call(self, request: Call) -> Reply:
        """Send an agent's request to the model server, stream the response to it, and return the reply.

        Raises:
            Unavailable: the agent does not wait for the response any more, so nothing was sent.
            CallFailed: there is no reply, or not a whole one.
        """
        sent = request.forwarded
        assert sent is not None, "it is another program's request"
        if sent.receiver.is_gone():
            raise Unavailable("agent", "it has closed its connection", "Nothing needs to be done")
        async with request_to(self._server, request.deadline_seconds):
            return await self._forward(request, sent)

    async def _forward(self, request: Call, sent: Forwarded) -> Reply:
        added = added_fields(request, sent)
        idle = self._idle if sent.is_stream else max(self._idle, IDLE_SECONDS)
        async with self._client.stream(
            sent.method,
            self._access.url + sent.target,
            headers=without(sent.headers, _OF_CONNECTION | _KEYS),
            content=with_fields(sent.body, added | lowered_fields(request, sent)) or None,
            timeout=timeout_of(idle),
        ) as response:
            if not response.is_success:
                failed = await self._refused(response)
                note_refusals(failed, added)
                raise failed
            may_be_cut = request.max_output_tokens < sent.full_output
            received = _Response(reader_for(self.name, sent), may_be_cut=may_be_cut)
            if received.reader is not None and request.partial is not None:
                received.reader.partial = request.partial
            try:
                await self._receive(response, sent, received)
            except httpx2.TransportError:
                # After an error event it does not matter how the connection ends.
                if received.failed is None:
                    raise
            if not received.is_withheld:
                await sent.receiver.end()
            if received.failed is not None:
                raise received.failed
            return self._reply(request, response, received)

    async def _receive(self, response: httpx2.Response, sent: Forwarded, received: _Response) -> None:
        """Read a response to its end. Whatever the reader makes of it, the agent gets all of it."""
        parts = self._pass_on(response, sent, received)
        try:
            if received.reader is not None:
                async for document, is_whole in documents(parts):
                    self._read(document, received)
                    if is_whole:
                        received.is_complete = True
        except (ValueError, AttributeError, TypeError, LookupError) as error:
            if not received.body:
                raise
            received.failed = malformed(self._server, error)
        async for _ in parts:
            pass

    def _read(self, document: dict[str, object], received: _Response) -> None:
        """Take a document of the response.

        Raises:
            CallFailed: it is an error, and nothing was passed on yet.
        """
        reader = received.reader
        assert reader is not None, "the reply is read"
        if document is DONE:
            received.is_complete = True
        elif (error := error_in(document)) is not None:
            note_error(reader, document)
            failed = body_failure(self._server, error, self._key)
            if not received.body:
                raise failed
            received.failed = failed
        else:
            received.is_complete |= reader.add(document)

    async def _pass_on(
        self, response: httpx2.Response, sent: Forwarded, received: _Response
    ) -> AsyncIterator[bytes]:
        """Yield whole lines of a response. Each is sent to the agent once the next one is asked for."""
        asked = sent.body.decode("latin-1")
        rest = b""
        headers = {
            name: self._strike(value, asked)
            for name, value in without(response.headers, _OF_CONNECTION).items()
        }

        async def passed(content: bytes) -> None:
            if received.is_withheld:
                return
            if not received.body:
                await sent.begin(response.status_code, headers)
            if sent.hides_usage:
                content = _USAGE.sub(b"", content)
            received.body.append(content)
            await sent.receiver.send(content)

        async for chunk in response.aiter_bytes():
            lines, newline, rest = (rest + chunk).rpartition(b"\n")
            if newline:
                content = self._strike((lines + newline).decode("latin-1"), asked).encode("latin-1")
                yield content
                await passed(content)
        content = self._strike(rest.decode("latin-1"), asked).encode("latin-1")
        yield content
        await passed(content)

    def _reply(self, request: Call, response: httpx2.Response, received: _Response) -> Reply:
        request_id = request_id_in(response.headers)
        body = b"".join(received.body)
        reader = received.reader
        if reader is None:
            return replace(reply_of(self.name, request, "", Stop.FINISHED, None, request_id), body=body)
        partial = reader.partial
        if not (received.is_complete or partial.finish_reason):
            cause = "the server ended the stream in the middle of the reply"
            raise CallFailed(Failure.INTERRUPTED, cause, server=self._server)
        stop = self._stop(reader, received.is_complete)
        reply = as_reply(partial, self.name, request, stop, request_id)
        return replace(reply, body=body, is_withheld=received.is_withheld, output_limit=request.sent_limit)

    def _stop(self, reader: ReplyReader, is_complete: bool) -> Stop:
        """Return why a reply ended. An unknown reason is for the agent to judge, if the reply is complete."""
        partial = reader.partial
        if partial.calls_tools or partial.finish_reason == _PAUSED:
            return Stop.TOOLS
        try:
            return stop_for(reader.finish, partial.finish_reason, self._server)
        except CallFailed as failed:
            if failed.failure is Failure.GARBLED and is_complete:
                return Stop.FINISHED
            raise

    async def _refused(self, response: httpx2.Response) -> CallFailed:
        content = await response.aread()
        if response.is_redirect:
            cause = "it redirects to another address. Correct base_url"
            return CallFailed(Failure.REJECTED, cause, server=self._server, status=502)
        body = json_in(response) or content.decode("utf-8", "replace")
        return status_failure(self._server, response.status_code, response.headers, body, self._key)

    def _strike(self, text: str, asked: str) -> str:
        """Return a part of a response without our secrets, unless the request holds the same word."""
        for spelling in spellings(self._key):
            if spelling in text and spelling not in asked:
                text = text.replace(spelling, MARK)
        return self._redact.without_given_away(text, asked)

    @override
    async def close(self) -> None:
        await self._client.aclose()


def without(headers: Mapping[str, str], names: frozenset[str]) -> dict[str, str]:
    """Return the headers with lower-case names, except those in `names`."""
    return {name.lower(): value for name, value in headers.items() if name.lower() not in names}
