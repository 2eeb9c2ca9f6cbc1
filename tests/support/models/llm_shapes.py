"""Reads what a model said, writes it as four model APIs do: whole, or as the events of a stream.

OpenAI's Responses (`responses`) and Chat Completions (`chat`), Anthropic's Messages (`messages`), and for
coding agents Gemini's generateContent (`gemini`).
"""

import json
import uuid
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

APIS = ("responses", "chat", "messages")
PIECES = 4
"""In so many a text comes in a stream."""
Event = dict[str, Any]


@dataclass(frozen=True)
class ToolCall:
    """A tool that the model calls, among those that it was offered."""

    name: str
    arguments: Mapping[str, Any]
    id: str = field(default_factory=lambda: uuid.uuid4().hex[:24])
    code: str = ""
    """The input of a custom tool, which takes text instead of arguments."""
    namespace: str = ""

    @property
    def text(self) -> str:
        """The arguments as JSON."""
        return json.dumps(self.arguments)


@dataclass(frozen=True)
class Said:
    """A reply of the model."""

    text: str
    stop: str = "finished"
    """finished, truncated or refused."""
    usage: tuple[int, int, int] | None = (100, 40, 7)
    """Input tokens in all, cached among them, output; None: the reply tells none."""
    call: ToolCall | None = None
    written: int | None = None
    """Of the input, what was written to the cache; None: 10 tokens in Anthropic's API."""
    model: str = "test"


def whole(api: str, said: Said) -> dict[str, Any]:
    """The body of a reply that is not streamed."""
    return _WHOLE[api](said)


def events(api: str, said: Said) -> list[Event]:
    """The events of one that is; the last ones say that it is whole."""
    return list(_EVENTS[api](said))


def error_event(api: str, error: dict[str, Any]) -> Event:
    """What says in the middle of a stream that there will be no more."""
    match api:
        case "responses":
            said = {"code": error.get("type"), "message": error.get("message")}
            return {"type": "error", "param": None, "sequence_number": 9, **said}
        case "chat" | "gemini":
            return {"error": error}
        case _:
            return {"type": "error", "error": error}


def failed_event(error: dict[str, Any]) -> Event:
    """The other way in which a response ends."""
    failed = {"code": error.get("type"), "message": error.get("message")}
    return {
        "type": "response.failed",
        "response": {**_response(Said("")), "status": "failed", "error": failed},
    }


def encoded(api: str, event: Event) -> bytes:
    """An event on the wire: OpenAI's chat and Gemini name none."""
    name = "" if api in ("chat", "gemini") else f"event: {event['type']}\n"
    return f"{name}data: {json.dumps(event)}\n\n".encode()


def _pieces(text: str) -> Iterator[str]:
    each = len(text) // PIECES + 1
    return (text[start : start + each] for start in range(0, len(text), each))


def _response(said: Said) -> dict[str, Any]:
    refused = said.stop == "refused"
    if refused:
        part = {"type": "refusal", "refusal": said.text}
    else:
        part = {"type": "output_text", "text": said.text, "annotations": []}
    item = {"id": "m", "type": "message", "role": "assistant", "status": "completed", "content": [part]}
    if call := said.call:
        item = {"id": f"fc_{call.id}", "type": "function_call", "status": "completed", "name": call.name}
        item |= {"call_id": f"call_{call.id}", "arguments": call.text}
        if call.namespace:
            item["namespace"] = call.namespace
        if call.code:
            item |= {"type": "custom_tool_call", "input": call.code}
    reply: dict[str, Any] = {
        "id": "r",
        "object": "response",
        "created_at": 0,
        "model": said.model,
        "status": "incomplete" if said.stop == "truncated" else "completed",
        "incomplete_details": {"reason": "max_output_tokens"} if said.stop == "truncated" else None,
        "output": [item],
    }
    if said.usage:
        into, cached, out = said.usage
        reply["usage"] = {
            "input_tokens": into,
            "input_tokens_details": {"cached_tokens": cached, "cache_write_tokens": said.written or 0},
            "output_tokens": out,
            "output_tokens_details": {"reasoning_tokens": 0},
            "total_tokens": into + out,
        }
    return reply


def _response_events(said: Said) -> Iterator[Event]:
    reply = _response(said)
    begun = {**reply, "status": "in_progress", "output": [], "usage": None, "incomplete_details": None}
    yield {"type": "response.created", "response": begun}
    yield {"type": "response.in_progress", "response": begun}
    at = {"item_id": "m", "output_index": 0, "content_index": 0}
    kind = "refusal" if said.stop == "refused" else "output_text"
    yield {
        "type": "response.output_item.added",
        "output_index": 0,
        "item": {"type": "message", "content": []},
    }
    for number, piece in enumerate(_pieces(said.text) if said.call is None else ()):
        yield {"type": f"response.{kind}.delta", "delta": piece, "sequence_number": number, **at}
    yield {"type": "response.output_item.done", "output_index": 0, "item": reply["output"][0]}
    last = "incomplete" if said.stop == "truncated" else "completed"
    yield {"type": f"response.{last}", "response": reply}


def _completion(said: Said) -> dict[str, Any]:
    refused = said.stop == "refused"
    message = {
        "role": "assistant",
        "content": None if refused else said.text,
        "refusal": said.text if refused else None,
        **_completion_calls(said),
    }
    reply: dict[str, Any] = {
        "id": "c",
        "object": "chat.completion",
        "created": 0,
        "model": said.model,
        "choices": [{"index": 0, "message": message, "finish_reason": _finish_reason(said)}],
    }
    if said.usage:
        reply["usage"] = _completion_usage(*said.usage)
    return reply


def _completion_calls(said: Said) -> dict[str, Any]:
    if (call := said.call) is None:
        return {}
    function = {"name": call.name, "arguments": call.text}
    return {"tool_calls": [{"index": 0, "id": f"call_{call.id}", "type": "function", "function": function}]}


def _finish_reason(said: Said) -> str:
    if said.call:
        return "tool_calls"
    return {"truncated": "length"}.get(said.stop, "stop")


def _completion_usage(into: int, cached: int, out: int) -> dict[str, Any]:
    return {
        "prompt_tokens": into,
        "prompt_tokens_details": {"cached_tokens": cached},
        "completion_tokens": out,
        "total_tokens": into + out,
    }


def _completion_events(said: Said) -> Iterator[Event]:
    kind = "refusal" if said.stop == "refused" else "content"

    def chunk(delta: dict[str, Any], finish_reason: str | None = None) -> Event:
        choice = {"index": 0, "delta": delta, "finish_reason": finish_reason}
        return {"id": "c", "object": "chat.completion.chunk", "created": 0, "model": "t", "choices": [choice]}

    yield chunk({"role": "assistant", "content": ""})
    for piece in _pieces(said.text):
        yield chunk({kind: piece})
    if said.call:
        yield chunk(_completion_calls(said))
    yield chunk({}, _finish_reason(said))
    if said.usage:
        yield {**chunk({}), "choices": [], "usage": _completion_usage(*said.usage)}


def _message(said: Said) -> dict[str, Any]:
    reasons = {"finished": "end_turn", "truncated": "max_tokens", "refused": "refusal"}
    reply: dict[str, Any] = {
        "id": said.call.id if said.call else "a",  # an agent takes equal ids for parts of one message
        "type": "message",
        "role": "assistant",
        "model": said.model,
        "content": [_block(said)],
        "stop_reason": "tool_use" if said.call else reasons[said.stop],
        "stop_sequence": None,
    }
    if said.usage:
        into, cached, out = said.usage
        written = 10 if said.written is None else said.written
        reply["usage"] = {
            "input_tokens": into - cached - written,
            "cache_read_input_tokens": cached,
            "cache_creation_input_tokens": written,
            "output_tokens": out,
        }
    return reply


def _block(said: Said) -> dict[str, Any]:
    if (call := said.call) is None:
        return {"type": "text", "text": said.text}
    return {"type": "tool_use", "id": f"toolu_{call.id}", "name": call.name, "input": call.arguments}


def _message_events(said: Said) -> Iterator[Event]:
    reply = _message(said)
    usage = reply.get("usage")
    begun = {**reply, "content": [], "stop_reason": None}
    if usage:
        begun["usage"] = {**usage, "output_tokens": 1}
    yield {"type": "message_start", "message": begun}
    begun_block = {"type": "text", "text": ""} if said.call is None else {**_block(said), "input": {}}
    yield {"type": "content_block_start", "index": 0, "content_block": begun_block}
    yield {"type": "ping"}
    kind, part = ("text_delta", "text") if said.call is None else ("input_json_delta", "partial_json")
    for piece in _pieces(said.text if said.call is None else said.call.text):
        yield {"type": "content_block_delta", "index": 0, "delta": {"type": kind, part: piece}}
    yield {"type": "content_block_stop", "index": 0}
    counted = {"usage": {"output_tokens": usage["output_tokens"]}} if usage else {}
    yield {"type": "message_delta", "delta": {"stop_reason": reply["stop_reason"]}, **counted}
    yield {"type": "message_stop"}


def _generated(said: Said) -> dict[str, Any]:
    reasons = {"finished": "STOP", "truncated": "MAX_TOKENS", "refused": "SAFETY"}
    part: dict[str, Any] = {"text": said.text}
    if call := said.call:
        part = {"functionCall": {"name": call.name, "args": call.arguments}}
    content = {"role": "model", "parts": [part]}
    reply: dict[str, Any] = {
        "candidates": [{"index": 0, "content": content, "finishReason": reasons[said.stop]}],
        "modelVersion": "test",
        "responseId": "g",
    }
    if said.usage:
        into, cached, out = said.usage
        reply["usageMetadata"] = {
            "promptTokenCount": into,
            "cachedContentTokenCount": cached,
            "candidatesTokenCount": out - 2,
            "thoughtsTokenCount": 2,
            "totalTokenCount": into + out,
        }
    return reply


def _generated_events(said: Said) -> Iterator[Event]:
    last = _generated(said)
    if said.call is None:
        *pieces, rest = [*_pieces(said.text)] or [""]
        for piece in pieces:
            part = {"candidates": [{"index": 0, "content": {"role": "model", "parts": [{"text": piece}]}}]}
            yield {**part, "modelVersion": "test", "responseId": "g"}
        last["candidates"][0]["content"]["parts"] = [{"text": rest}]
    yield last


_WHOLE: dict[str, Callable[[Said], dict[str, Any]]] = {
    "responses": _response,
    "chat": _completion,
    "messages": _message,
    "gemini": _generated,
}
_EVENTS: dict[str, Callable[[Said], Iterator[Event]]] = {
    "responses": _response_events,
    "chat": _completion_events,
    "messages": _message_events,
    "gemini": _generated_events,
}
