"""Converts between Bedrock's binary event stream and the server-sent events of Anthropic's API."""

import json
import struct
import zlib
from base64 import b64decode, b64encode
from collections.abc import AsyncIterable, AsyncIterator, Mapping

lazy from botocore.eventstream import EventStreamBuffer, ParserError

CONTENT_TYPE = "application/vnd.amazon.eventstream"
_ERROR_TYPES = {
    "throttlingException": "rate_limit_error",
    "serviceUnavailableException": "overloaded_error",
    "validationException": "invalid_request_error",
    "modelTimeoutException": "timeout_error",
    "internalServerException": "api_error",
}
_EXCEPTIONS = {kind: name for name, kind in _ERROR_TYPES.items()}
_STRING = 7
"""The type code of a header whose value is a string."""
_PRELUDE_BYTES = 12
_CHECKSUM_BYTES = 4


async def to_events(chunks: AsyncIterable[bytes]) -> AsyncIterator[bytes]:
    """Yield a server-sent event for each message of a binary stream. A damaged stream ends with an error."""
    buffer = EventStreamBuffer()
    async for chunk in chunks:
        buffer.add_data(chunk)
        try:
            for message in buffer:
                yield _event(message.headers, message.payload)
        except ParserError, ValueError, LookupError, TypeError:
            yield _error("api_error", "the event stream is damaged")
            return


def _event(headers: Mapping[str, str], payload: bytes) -> bytes:
    if headers.get(":message-type") != "event":
        name = headers.get(":exception-type") or headers.get(":error-code", "")
        words = headers.get(":error-message") or payload.decode(errors="replace")
        return _error(_ERROR_TYPES.get(name, "api_error"), f"{name}: {words}")
    if headers.get(":event-type") != "chunk":
        return b""
    return _encoded(json.loads(b64decode(json.loads(payload)["bytes"])))


def _error(kind: str, message: str) -> bytes:
    return _encoded({"type": "error", "error": {"type": kind, "message": message}})


def _encoded(document: Mapping[str, object]) -> bytes:
    return f"event: {document['type']}\ndata: {json.dumps(document)}\n\n".encode()


def to_messages(lines: bytes) -> bytes:
    """Convert whole lines of server-sent events to the messages of Bedrock's binary event stream.

    botocore can read this format, but can't write it.
    """
    events = (line[5:].strip() for line in lines.splitlines() if line.startswith(b"data:"))
    return b"".join(map(_message, events))


def _message(event: bytes) -> bytes:
    try:
        document = json.loads(event)
    except ValueError:
        document = None  # the agent reports it
    match document:
        case {"type": "error", "error": {"type": str(kind), "message": str(words)}}:
            name = _EXCEPTIONS.get(kind, "internalServerException")
            return _frame({":message-type": "exception", ":exception-type": name}, {"message": words})
    return _frame({":message-type": "event", ":event-type": "chunk"}, {"bytes": b64encode(event).decode()})


def _frame(headers: Mapping[str, str], document: Mapping[str, str]) -> bytes:
    head = b"".join(
        bytes([len(name)]) + name.encode() + struct.pack(">BH", _STRING, len(value)) + value.encode()
        for name, value in {**headers, ":content-type": "application/json"}.items()
    )
    payload = json.dumps(document).encode()
    lengths = struct.pack(">II", _PRELUDE_BYTES + len(head) + len(payload) + _CHECKSUM_BYTES, len(head))
    return _with_checksum(_with_checksum(lengths) + head + payload)


def _with_checksum(content: bytes) -> bytes:
    return content + struct.pack(">I", zlib.crc32(content))
