"""Assembles the replies of four model APIs, from whole documents or from streamed events.

Each API has a `ReplyReader`. Only the output text counts: reasoning is ignored, and so are tool calls, since
no tools are offered.
"""

from dataclasses import dataclass, field
from typing import override

from codeconvoy.workers.llm.partial_reply import PartialReply
from codeconvoy.workers.llm.providers.exchange import Document, ReplyReader
from codeconvoy.workers.llm.providers.finish_reasons import CHAT, MESSAGES, RESPONSES, later
from codeconvoy.workers.llm.usage import Surcharges, percent_of

_TEXT_PARTS = (None, "text", "output_text")
_TOOL_ITEMS = ("function_call", "custom_tool_call")
_SERVER_ITEMS = ("web_search_call", "file_search_call", "code_interpreter_call", "mcp_call")
_SERVER_BLOCKS = ("server_tool_use", "mcp_tool_use", "compaction")
_COUNTS = ("input_tokens", "cache_read_input_tokens", "cache_creation_input_tokens", "output_tokens")
_BILLED_APART = ("compaction", "advisor_message")
"""Anthropic's iterations whose tokens are not in the totals of a message."""
_LAST = ("response.completed", "response.incomplete", "response.failed", "response.cancelled")


@dataclass(slots=True)
class Completion(ReplyReader):
    """Reads a reply of the Chat Completions API."""

    finish = CHAT
    partial: PartialReply = field(default_factory=PartialReply)
    _index: int | None = None
    """The index of the choice that is read. Only one was requested."""
    _has_deltas: bool = False

    @override
    def add(self, document: Document) -> bool:
        choices = {choice.get("index") or 0: choice for choice in document.get("choices") or ()}
        if choices and self._index is None:
            self._index = min(choices)
        if choice := choices.get(self._index):
            self._add_choice(choice)
        if usage := document.get("usage"):
            details = usage.get("prompt_tokens_details") or {}
            cached = details.get("cached_tokens") or 0
            self.partial.usage = usage.get("prompt_tokens"), cached, usage.get("completion_tokens")
            self.partial.tokens_written = details.get("cache_write_tokens") or 0
            self.partial.surcharges = Surcharges(percent=percent_of(document))
        return False

    def _add_choice(self, choice: Document) -> None:
        partial = self.partial
        part = choice.get("delta") or {}
        if "delta" in choice:
            self._has_deltas = True
            partial.streamed_chars += _chars(part)
        elif message := choice.get("message"):
            part = message
            partial.text = "" if self._has_deltas and text_of(message.get("content")) else partial.text
        refusal = text_of(part.get("refusal"))
        partial.text += text_of(part.get("content")) + text_of(choice.get("text")) + refusal
        if refusal:
            partial.is_refusal = True
        if part.get("tool_calls") or part.get("function_call"):
            partial.calls_tools = True
        partial.finish_reason = later(CHAT, partial.finish_reason, choice.get("finish_reason"))


@dataclass(slots=True)
class Response(ReplyReader):
    """Reads a reply of OpenAI's Responses API."""

    finish = RESPONSES
    partial: PartialReply = field(default_factory=PartialReply)

    @override
    def add(self, document: Document) -> bool:
        event = document.get("type")
        self.partial.streamed_chars += _chars(document.get("delta"))
        if event == "response.output_text.delta":
            self.partial.text += document["delta"]
        elif event == "response.output_item.added":
            self.partial.has_output = True
            if (document.get("item") or {}).get("type") in _SERVER_ITEMS:
                self.partial.ran_tools = True
        elif event in _LAST or "output" in document:
            self._end(document["response"] if event in _LAST else document)
            return True
        return False

    def _end(self, response: Document) -> None:
        """Take the whole response. Some servers do not repeat the text that they have streamed."""
        partial = self.partial
        parts = [
            part
            for item in response["output"]
            if item.get("type") == "message"
            for part in item.get("content") or ()
        ]
        refusal = "".join(text_of(part.get("refusal")) for part in parts)
        partial.text = text_of(parts) or refusal or partial.text
        partial.is_refusal = bool(refusal)
        partial.calls_tools = any(item.get("type") in _TOOL_ITEMS for item in response["output"])
        details = response.get("incomplete_details") or {}
        partial.finish_reason = str(details.get("reason") or response.get("status") or "")
        if usage := response.get("usage"):
            inputs = usage.get("input_tokens_details") or {}
            cached = inputs.get("cached_tokens") or 0
            partial.tokens_written = inputs.get("cache_write_tokens") or 0
            searches = sum(1 for item in response["output"] if item.get("type") == "web_search_call")
            partial.surcharges = Surcharges(searches=searches, percent=percent_of(response))
            partial.usage = usage.get("input_tokens"), cached, usage.get("output_tokens")


@dataclass(slots=True)
class MessagesReader(ReplyReader):
    """Reads a reply of Anthropic's Messages API."""

    finish = MESSAGES
    partial: PartialReply = field(default_factory=PartialReply)
    _counts: Document = field(default_factory=dict)

    @override
    def add(self, document: Document) -> bool:
        """Add an event of the stream, or a whole message. Return True for the last event, `message_stop`.

        An event's token counts are totals since the start of the reply.
        """
        partial = self.partial
        match document.get("type"):
            case "message_start":
                begun = document["message"]
                # Of the output it has seen the beginning only: without a later count there is none.
                self._add_blocks({**begun, "usage": {**(begun.get("usage") or {}), "output_tokens": None}})
            case "content_block_start":
                self._add_blocks({"content": [document["content_block"]]})
            case "content_block_delta":
                partial.text += text_of(document["delta"].get("text"))
                partial.streamed_chars += _chars(document["delta"])
            case "message_delta":
                self._count(document)
                partial.finish_reason = str(document["delta"].get("stop_reason") or partial.finish_reason)
            case "message_stop":
                return True
            case "message" | None:
                self._add_blocks(document)
        return False

    def _add_blocks(self, message: Document) -> None:
        blocks = message.get("content") or []
        self.partial.text += text_of(blocks)
        if blocks:
            self.partial.has_output = True
        if any(block.get("type") in _SERVER_BLOCKS for block in blocks):
            self.partial.ran_tools = True
        if any(block.get("type") == "tool_use" for block in blocks):
            self.partial.calls_tools = True
        self.partial.finish_reason = str(message.get("stop_reason") or self.partial.finish_reason)
        self._count(message)

    def _count(self, event: Document) -> None:
        self._counts |= {name: n for name, n in (event.get("usage") or {}).items() if n is not None}
        counts = self._counts
        if "input_tokens" not in counts:
            return
        billed = [
            counts,
            *(part for part in counts.get("iterations", ()) if part.get("type") in _BILLED_APART),
        ]
        into, cached, written, out = (sum(part.get(name) or 0 for part in billed) for name in _COUNTS)
        self.partial.usage = into + cached + written, cached, out if "output_tokens" in counts else None
        self.partial.tokens_written = written
        self.partial.surcharges = Surcharges(
            written_1h=sum(
                _number(part.get("cache_creation"), "ephemeral_1h_input_tokens") for part in billed
            ),
            searches=_number(counts.get("server_tool_use"), "web_search_requests"),
            percent=percent_of({**counts, "service_tier": None}),  # Anthropic's priority tier is prepaid
        )


@dataclass(slots=True)
class GeneratedContent(ReplyReader):
    """Reads a reply of Gemini's generateContent API. Each event is a reply with a part of the text."""

    finish = CHAT
    partial: PartialReply = field(default_factory=PartialReply)

    @override
    def add(self, document: Document) -> bool:
        partial = self.partial
        candidate: Document = next(iter(document.get("candidates") or ()), {})
        parts = (candidate.get("content") or {}).get("parts") or ()
        partial.text += "".join(text_of(part) for part in parts if not part.get("thought"))
        if any("functionCall" in part for part in parts):
            partial.calls_tools = True
        partial.streamed_chars += _chars(parts)
        if queries := (candidate.get("groundingMetadata") or {}).get("webSearchQueries"):
            partial.surcharges = Surcharges(searches=len(queries))
        blocked = (document.get("promptFeedback") or {}).get("blockReason")
        partial.finish_reason = str(candidate.get("finishReason") or blocked or partial.finish_reason)
        if usage := document.get("usageMetadata"):
            into = usage.get("promptTokenCount", 0) + usage.get("toolUsePromptTokenCount", 0)
            out = usage.get("candidatesTokenCount", 0) + usage.get("thoughtsTokenCount", 0)
            partial.usage = into, usage.get("cachedContentTokenCount", 0), out
        return bool(partial.finish_reason)


def _number(counts: object, name: str) -> int:
    number = counts.get(name) if isinstance(counts, dict) else 0
    if isinstance(number, int) and 0 < number < 2**31:
        return number
    return 0


def _chars(delta: object) -> int:
    match delta:
        case str():
            return len(delta)
        case list():
            return sum(map(_chars, delta))
        case dict():
            return sum(
                _chars(value) for name, value in delta.items() if name not in ("type", "role", "signature")
            )
    return 0


def text_of(content: object) -> str:
    """Return the text of a message's content, which is a string or a list of parts, without reasoning."""
    match content:
        case str():
            return content
        case list():
            return "".join(text_of(part) for part in content)
        case {"text": text, **part} if part.get("type") in _TEXT_PARTS:
            return text_of(text)
        case {"value": str(value)}:
            return value
    return ""
