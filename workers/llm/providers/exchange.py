"""Sends one request to a model API through its SDK, and reads the JSON documents of the reply.

Compatible servers may ignore whether a stream was requested, so the format is detected from the response:
server-sent events, or one document. The SDK handles connections, keys and errors. Its stream reader is not
used, because it hides the final [DONE], which some servers send instead of a finish reason.
"""

import json
from collections.abc import AsyncIterator, Callable, Collection
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, replace
from enum import Enum
from types import ModuleType
from typing import Any, Protocol

import httpx2

from codeconvoy.schemas.text.excerpts import MAX_CAUSE_CHARS
from codeconvoy.workers.llm.partial_reply import PartialReply
from codeconvoy.workers.llm.provider import Call, CallFailed, Failure, Reply, Stop, host_of, reply_of
from codeconvoy.workers.llm.providers.dialect import STREAM, WHOLE, explained, is_limit_too_high, refusals
from codeconvoy.workers.llm.providers.finish_reasons import Finish, stop_for
from codeconvoy.workers.llm.providers.http_errors import body_failure, drain, failure_of
from codeconvoy.workers.llm.providers.server_auth import ServerAuth
from codeconvoy.workers.llm.providers.servers import ServerAccess, key_headers
from codeconvoy.workers.llm.providers.tls import ssl_context
from codeconvoy.workers.llm.providers.transport import request_id_in, request_to, timeout_of

type Document = dict[str, Any]
DONE: Document = {}
"""The end of a chat stream."""
UNNAMED = 2
"""The number of streams without a finish reason after which a server is assumed never to send one."""
_NOT_THE_REQUEST = (Failure.KEY, Failure.QUOTA, Failure.RATE_LIMITED)
_EVENT_FIELDS = (b"", b"id", b"retry")


class End(Enum):
    """How a model's response ended: as one JSON document, with the stream's last event, or cut off."""

    WHOLE = "whole"
    """The reply was a single document."""
    CLOSED = "closed"
    """The stream ended with the API's last event."""
    CUT = "cut"


def as_reply(partial: PartialReply, provider: str, request: Call, stop: Stop, request_id: str) -> Reply:
    """Turn a `PartialReply` into a `Reply`. Token counts that are missing or impossible are estimated."""
    reply = reply_of(provider, request, partial.text, stop, partial.usage, request_id, partial.tokens_written)
    written_1h = min(partial.surcharges.written_1h, reply.tokens_written)
    return replace(reply, surcharges=replace(partial.surcharges, written_1h=written_1h))


class ReplyReader(Protocol):
    """Assembles a model's reply from the JSON documents or streamed events of one API."""

    finish: Finish
    partial: PartialReply

    def add(self, document: Document) -> bool:
        """Add an event of a stream, or a whole reply. Return True if it was the last one."""
        ...


@dataclass(slots=True)
class Server:
    """Sends requests to one model server through the vendor's SDK, and reads the replies."""

    name: str
    """The server's name in errors: the provider, and the address if it is not the vendor's."""
    provider: str
    sdk: ModuleType
    key: str
    idle_seconds: float
    _names_reasons: bool = False
    """Whether any stream of this server has had a finish reason."""
    _unnamed: int = 0
    """The number of streams that have ended without a finish reason."""

    def connect[C](self, client: Callable[..., C], base_url: str, access: ServerAccess | None) -> C:
        """Create the SDK's `client` for this server, without retries. Any `access` replaces the key."""
        key = self.key or "none"
        access = access or ServerAccess(base_url, self.key)
        if not (access.headers or access.renewed or access.cloud):
            access = replace(access, headers=key_headers(self.provider, key))
        auth = ServerAuth(access, self.name, is_sdk=True)
        http = self.sdk.DefaultAsyncHttpxClient(
            verify=ssl_context(access.tls), auth=auth, event_hooks={"request": [auth.guard_redirect]}
        )
        return client(api_key=key, base_url=base_url, max_retries=0, http_client=http)

    async def ask(
        self,
        create: Callable[..., AbstractAsyncContextManager[Any]],
        request: Call,
        sent: Document,
        used: Collection[str],
        reader: ReplyReader,
    ) -> Reply:
        """Send one HTTP request to the model server, and return its complete reply.

        Args:
            create: the SDK's method, `with_streaming_response`.
            request: the call to make.
            sent: the arguments of `create`, which express the call in the API's terms.
            used: the features of the API that these need (see `dialect`).
            reader: a new reader for the reply.

        Raises:
            CallFailed: there is no reply, or not a whole one. `refused` holds the features that the server
                does not support.
        """
        reader.partial = request.partial or reader.partial
        timeout = timeout_of(self.idle_seconds if STREAM in used else None)
        try:
            async with (
                request_to(self.name, request.deadline_seconds),
                create(**sent, timeout=timeout) as response,
            ):
                end = await self._read(request, response.http_response, reader)
                return self._reply(request, reader, end, response.headers)
        except CallFailed as failed:
            note_refusals(failed, used)
            raise
        except (self.sdk.APIError, ValueError) as error:
            met = failure_of(self.name, self.sdk, error, self.key)
            note_refusals(met, used)
            raise met from (None if met is error.__cause__ else error)

    async def _read(self, request: Call, response: httpx2.Response, reader: ReplyReader) -> End:
        """Read to the end of the reply. Anything after its finish reason is ignored."""
        try:
            async for document, is_whole in documents(response.aiter_bytes()):
                if (error := error_in(document)) is not None:
                    note_error(reader, document)
                    raise body_failure(self.name, error, self.key)
                is_last = document is DONE or reader.add(document)
                if is_whole:
                    if reader.partial == PartialReply():
                        raise self._no_answer(document)
                    return End.WHOLE
                if is_last:
                    await drain(response, self.sdk.APIConnectionError)
                    return End.CLOSED
        except (httpx2.TransportError, self.sdk.APIConnectionError) as error:  # newer SDKs wrap it
            if reader.partial.finish_reason:
                return End.CUT
            is_timeout = isinstance(error, (httpx2.TimeoutException, self.sdk.APITimeoutError))
            if is_timeout or not response.num_bytes_downloaded:
                raise
            cause = "the connection was cut in the middle of the reply"
            raise CallFailed(Failure.INTERRUPTED, cause, server=self.name) from error
        return End.CUT

    def _no_answer(self, document: Document) -> CallFailed:
        """Return the failure for a document that is not a reply, such as an error in an unknown format."""
        text = explained(document).replace(self.key or "[key]", "[key]")[:MAX_CAUSE_CHARS]
        cause = f"the reply holds no answer{f': {text}' if text else '. Check base_url'}"
        return CallFailed(Failure.GARBLED, cause, server=self.name)

    def _reply(self, request: Call, reader: ReplyReader, end: End, headers: httpx2.Headers) -> Reply:
        partial = reader.partial
        stop = stop_for(reader.finish, partial.finish_reason, self.name) if partial.finish_reason else None
        if stop is not None and end is not End.WHOLE:
            self._names_reasons = True
        reply = as_reply(partial, self.provider, request, stop or Stop.FINISHED, request_id_in(headers))
        if stop is None:
            reply = self._without_reason(request, reply, end)
        if partial.is_refusal or partial.calls_tools:
            reply = replace(reply, stop=Stop.REFUSED if partial.is_refusal else Stop.TOOLS)
        return reply

    def _without_reason(self, request: Call, reply: Reply, end: End) -> Reply:
        """Return a reply that has no finish reason, unless its stream may have been interrupted.

        A reply that is not streamed is complete if it is below its output limit. The end of a stream proves
        nothing: llama-cpp-python also writes [DONE] when it drops a reply for the next request. So streaming
        is turned off, if possible, for a server that never sends a finish reason.
        """
        if end is End.CUT or (end is End.CLOSED and not {STREAM, WHOLE} & request.left_out):
            if end is End.CLOSED:
                self._unnamed += 1
            never = self._unnamed >= UNNAMED and not self._names_reasons
            cause = "the server ended the stream without a finish reason"
            refused = (STREAM,) if never else ()
            raise CallFailed(Failure.INTERRUPTED, cause, server=self.name, refused=frozenset(refused))
        is_short = reply.usage.tokens_out < request.max_output_tokens
        if is_short:
            return reply
        return replace(reply, stop=Stop.TRUNCATED)


def error_in(document: object) -> object:
    """Return the error that a document of a reply reports, in any server's format; None if it has none.

    Raises:
        TypeError: the document matches no known API.
    """
    if not isinstance(document, dict):
        raise TypeError(f"a {type(document).__name__} instead of an object")
    inner = document.get("response")
    error = document.get("error") or (inner.get("error") if isinstance(inner, dict) else None)
    if error or "error" in (document.get("type"), document.get("object")):
        return error or document
    return None


def note_error(reader: ReplyReader, last: Document) -> None:
    """Mark a partial reply as failed after the server's error event, and take any token counts from it."""
    reader.partial.has_error = True
    if isinstance(response := last.get("response"), dict):  # OpenAI's failed response may hold the usage
        reader.add({"output": [], "usage": response.get("usage")})


def note_refusals(failed: CallFailed, used: Collection[str]) -> None:
    """Add to `failed.refused` the features in `used` that the server's error names as unsupported.

    Errors about the key, the quota or the rate are skipped. If the output limit was too high, advice is
    appended to the error's message.
    """
    if failed.failure not in _NOT_THE_REQUEST and failed.status != 403:
        failed.refused |= refusals(failed.body, used)
    if failed.failure is Failure.REJECTED and is_limit_too_high(failed.body):
        failed.append(". Lower the role's option max_output_tokens")


def server_name(provider: str, base_url: str, vendors: str) -> str:
    """Return a server's name for errors: the provider, with the host unless it is the vendor's own."""
    if base_url == vendors:
        return provider
    return f"{provider} ({host_of(base_url)})"


def supported_fields(request: Call, **fields: object) -> dict[str, Any]:
    return {k: v for k, v in fields.items() if v is not None and k not in request.left_out}


async def documents(chunks: AsyncIterator[bytes]) -> AsyncIterator[tuple[Document, bool]]:
    """Parse a response's body, and yield each JSON document with a flag.

    The flag is True if the body was a single document, and False for an event of a stream.

    Raises:
        ValueError: the reply is not JSON.
    """
    data = b""
    others = list[bytes]()
    is_stream = False
    event = b""
    async for line in _lines(chunks):
        field, _, value = line.partition(b":")
        if field == b"data":
            is_stream = True
            data = data + value.strip()
            if data == b"[DONE]":
                yield DONE, False
                return
            try:
                document = json.loads(data)
            except ValueError:
                continue  # The rest may be in the next line.
            data = b""
            yield {"error": document} if event == b"error" else document, False
        elif not line and data:
            raise ValueError("an event of the stream is not JSON")
        elif field == b"event":
            event = value.strip()
        elif field not in _EVENT_FIELDS:
            others.append(line)
    if others and not is_stream:
        yield json.loads(b"\n".join(others)), True


async def _lines(chunks: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    """Yield lines without their endings. `str.splitlines` would also split inside JSON strings."""
    rest = b""
    async for chunk in chunks:
        *lines, rest = (rest + chunk).split(b"\n")
        for line in lines:
            yield line.rstrip(b"\r")
    yield rest
