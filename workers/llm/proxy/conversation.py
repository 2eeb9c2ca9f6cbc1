"""Bounds the input tokens of a coding agent's request, by comparing it with the agent's earlier requests.

Each request repeats the conversation and adds to it. So its tokens are at most those that the server counted
for an earlier request, plus one for each new byte. A budget that reserved a token for each byte of every
request would end jobs long before their money is spent.
"""

import base64
import re
from collections import Counter, deque
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from hashlib import sha256
from typing import Any

import msgspec

from codeconvoy.workers.llm.provider import Message
from codeconvoy.workers.llm.providers.dialect import GEMINI_CONFIG
from codeconvoy.workers.llm.safeguards.worst_case import MESSAGE_TOKENS, OVERHEAD_TOKENS
from codeconvoy.workers.llm.usage import InputSize

REMEMBERED = 16
"""The number of earlier requests kept for comparison, from the main conversation and from subagents."""
CACHE_SECONDS = 300.0
"""The shortest time for which vendors keep a request in their cache."""
COUNTS = "counted"
"""The name of the shared map of `CountedRequest`s."""
PICTURE_TOKENS = 16_000
"""The most tokens assumed for a picture. Servers scale large ones down; Anthropic counts at most 4,784."""
PAGE_TOKENS = 8_000
"""The most tokens assumed for a page of a PDF file: dense text, plus the page's picture."""
_PAGE = re.compile(rb"/Type\s*/Page\b")
_ITEMS = ("messages", "input", "contents")
_SYSTEM = ("system", "instructions", "systemInstruction", "system_instruction")
_FORMATS = ("text", "response_format", "output_config", GEMINI_CONFIG)
PART_FIELDS = frozenset(("tools", *_ITEMS, *_SYSTEM, *_FORMATS))
"""The fields of a request's body that are split into parts."""
_GEMINI_CALLS = ("functionCall", "functionResponse")
_TEXTS = ("content", "output", "tool_calls", "parts", "response", *_GEMINI_CALLS)
"""The fields of a message that may hold texts."""


@dataclass(frozen=True, slots=True)
class RequestPart:
    """A part of a request: an instruction, a tool or a message."""

    digest: bytes
    content: bytes
    """The part as JSON, without ids and cache markers."""
    message: Message | None
    """The part as a readable message; None if it is not a message."""
    most_tokens: int
    """An upper bound on the part's tokens: one for each byte, except in attachments."""


class CountedRequest(msgspec.Struct, frozen=True, array_like=True):
    """An answered request of an agent: the hashes of its parts, and the server's count of input tokens."""

    digests: tuple[bytes, ...] = ()
    tokens_in: int = 0
    excess: int = 0
    """The tokens beyond what its bytes explain, as from a gateway that adds a prompt of its own."""
    cached_until: float = 0.0
    """The time until which the server's cache has the request, in seconds since the epoch."""

    @classmethod
    def of(cls, parts: Sequence[RequestPart], tokens_in: int, cached_until: float = 0.0) -> CountedRequest:
        digests = tuple(part.digest for part in parts)
        return cls(digests, tokens_in, max(0, tokens_in - _bound(parts)), cached_until)


def is_count_key(key: bytes) -> bool:
    return key.startswith(b"{") and key.partition(b":")[2].startswith(f"{COUNTS}:".encode())


@dataclass(slots=True)
class Conversation:
    """Remembers an agent's latest answered requests, to estimate the input tokens of its next one."""

    _counted: deque[CountedRequest] = field(default_factory=lambda: deque(maxlen=REMEMBERED))

    def compare(self, parts: Sequence[RequestPart]) -> tuple[int, Sequence[RequestPart]]:
        """Return an upper bound on a request's input tokens, and its new parts (messages or tools)."""
        by_bytes = _bound(parts) + OVERHEAD_TOKENS
        if not self._counted:
            return by_bytes, parts
        closest, new = self._closest(parts)
        return min(by_bytes + closest.excess, closest.tokens_in + _bound(new)), new

    def size_of(self, parts: Sequence[RequestPart], now: float) -> InputSize:
        """Estimate a request's input: the tokens counted for an earlier request, and a bound on new ones."""
        if not self._counted:
            return InputSize(new=_bound(parts))
        closest, new = self._closest(parts)
        counted = min(closest.tokens_in, _bound(parts) - _bound(new) + closest.excess)
        cached_until = closest.cached_until
        return InputSize(counted, _bound(new), is_cached=now < cached_until, cached_until=cached_until)

    def _closest(self, parts: Sequence[RequestPart]) -> tuple[CountedRequest, list[RequestPart]]:
        compared = ((known, _new_parts(parts, known)) for known in reversed(self._counted))
        return min(compared, key=lambda pair: _bound(pair[1]))

    def add(self, request: CountedRequest) -> None:
        self._counted.append(request)


def _new_parts(parts: Sequence[RequestPart], known: CountedRequest) -> list[RequestPart]:
    left = Counter(known.digests)
    new = []
    for part in parts:
        if left[part.digest]:
            left[part.digest] -= 1
        else:
            new.append(part)
    return new


def parts_of(document: Mapping[str, Any]) -> Sequence[RequestPart]:
    return [
        *(_part(item, "system") for name in _SYSTEM for item in _listed(document.get(name))),
        *(_part(item, None) for item in _listed(document.get("tools"))),
        *(_part(document[name], None) for name in _FORMATS if name in document),
        *(_part(item, "user") for name in _ITEMS for item in _listed(document.get(name))),
    ]


def name_of(parts: Sequence[RequestPart]) -> str:
    """Return an id for a conversation: the hash of the model's first reply in it; empty before that reply."""
    replies = (part for part in parts if part.message and part.message.role in ("assistant", "model"))
    return next((part.digest.hex() for part in replies), "")


def system_of(parts: Sequence[RequestPart]) -> str:
    return "\n\n".join(p.message.content for p in parts if p.message and p.message.role == "system")


def messages_of(parts: Sequence[RequestPart]) -> tuple[Message, ...]:
    return tuple(p.message for p in parts if p.message and p.message.role != "system")


def _bound(parts: Sequence[RequestPart]) -> int:
    return sum(part.most_tokens for part in parts)


def _listed(value: object) -> Sequence[object]:
    if isinstance(value, list):
        return value
    if value is None:
        return []
    return [value]


def _part(content: object, role: str | None) -> RequestPart:
    """Build a part. `role` is the default for a message without one; None if it is not a message."""
    plain = msgspec.json.encode(_without_marks(_without_id(content)), order="sorted")
    message = None
    if role is not None:
        message = Message(_role(content) or role, "\n".join(_texts_in(content)))
    most = len(plain) + MESSAGE_TOKENS + (_attachment_correction(content) if message else 0)
    return RequestPart(sha256(plain).digest(), plain, message, most)


def _role(content: object) -> str:
    match content:
        case {"role": str(role)}:
            return role
        case {"type": str(kind)} if kind.endswith("_call") or kind == "reasoning":
            return "assistant"
    return ""


def _without_id(content: object) -> object:
    """Return a part without an id of its own. Programs make new ones for the same messages."""
    if not isinstance(content, dict) or content.get("type") == "item_reference":
        return content
    return {name: value for name, value in content.items() if name != "id"}


def _without_marks(content: object) -> object:
    """Return a part without the marks for the server's cache, which move from request to request."""
    match content:
        case dict():
            return {
                name: _without_marks(_without_id(v) if name in _GEMINI_CALLS else v)
                for name, v in content.items()
                if name != "cache_control"
            }
        case list():
            return [_without_marks(item) for item in content]
    return content


def _texts_in(content: object) -> Iterator[str]:
    """Yield the texts of a message, with the calls of tools and their results."""
    match content:
        case str():
            yield content
        case list():
            for item in content:
                yield from _texts_in(item)
        case {"text": str(text)}:
            yield text
        case (
            {"name": str(name), "input": given}
            | {"name": str(name), "arguments": given}
            | {"name": str(name), "args": given}
        ):
            yield f"[{name}] {given if isinstance(given, str) else msgspec.json.encode(given).decode()}"
        case {"function": dict(function)}:
            yield from _texts_in(function)
        case dict():
            for name in _TEXTS:
                yield from _texts_in(content.get(name))


def _attachment_correction(content: object) -> int:
    """Return what to add to the bytes of a message, so that its attachments count as their most tokens.

    Servers count the pixels of pictures and the pages of PDF files, not their bytes.
    """
    match content:
        case {"type": "image" | "input_image" | "image_url"}:
            return PICTURE_TOKENS - _length(content)
        case {"media_type": str(kind), "data": str(data)} | {"mimeType": str(kind), "data": str(data)}:
            return _attachment_tokens(kind, data) - len(data)
        case {"file_data": str(url)}:
            kind, _, data = url.removeprefix("data:").partition(";base64,")
            return _attachment_tokens(kind, data) - len(data)
        case {"type": "tool_use"} | {"functionCall": _}:  # arguments are text, whatever they look like
            return 0
        case dict():
            return sum(map(_attachment_correction, content.values()))
        case list():
            return sum(map(_attachment_correction, content))
    return 0


def _length(content: object) -> int:
    if isinstance(content, dict):
        return sum(map(_length, content.values()))
    if isinstance(content, str):
        return len(content)
    return 0


def _attachment_tokens(kind: str, data: str) -> int:
    if kind.startswith("image/"):
        return PICTURE_TOKENS
    try:
        pages = len(_PAGE.findall(base64.b64decode(data))) if kind == "application/pdf" else 0
    except ValueError:
        pages = 0
    return pages * PAGE_TOKENS or len(data)  # some files compress their list of pages
