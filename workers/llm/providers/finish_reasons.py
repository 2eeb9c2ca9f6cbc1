"""The finish reasons of model APIs, and which of them mean that a reply is complete.

A reply is accepted only with a known reason: an unknown one may mean half an edit. Compatible servers have
reasons of their own; the tables hold those of the well-known ones. Upper case and separators don't matter.
"""

import re
from collections.abc import Mapping

from codeconvoy.workers.llm.provider import CallFailed, Failure, Stop

MAX_NAME_CHARS = 60
type Finish = Mapping[str, Stop | None]
"""Maps each finish reason to a `Stop`, or to None if the server aborted the reply."""


def _table(*rows: tuple[Stop | None, str]) -> Finish:
    return {_plain(name): stop for stop, names in rows for name in names.split()}


def _plain(reason: str) -> str:
    return re.sub(
        r"[^a-z0-9]", "", reason.lower().removeprefix("finish_reason_").removeprefix("finishreason.")
    )


CHAT = _table(
    (Stop.FINISHED, "stop eos eos_token end_of_text stop_sequence end_turn complete completed"),
    (Stop.TRUNCATED, "length max_tokens max_output_tokens model_length model_context_window_exceeded"),
    (Stop.REFUSED, "content_filter content_filtered guardrail_intervened refusal sensitive error_toxic"),
    (Stop.REFUSED, "safety recitation blocklist prohibited_content spii"),
    (Stop.TOOLS, "tool_calls tool_call tool_use function_call"),
    (None, "insufficient_system_resource network_error error abort aborted cancelled canceled timeout"),
)
"""Chat Completions: OpenAI, Azure, Mistral, DeepSeek, vLLM, SGLang, TGI, Ollama, llama.cpp, Together, Groq,
OpenRouter, GLM, and the compatible endpoints of Gemini, Cohere and Bedrock."""

MESSAGES = _table(
    (Stop.FINISHED, "end_turn stop_sequence"),
    (Stop.TRUNCATED, "max_tokens model_context_window_exceeded"),
    (Stop.REFUSED, "refusal"),
    (Stop.TOOLS, "tool_use"),
    (None, "pause_turn"),
)
"""The finish reasons of Anthropic's Messages API."""

RESPONSES = _table(
    (Stop.FINISHED, "completed"),
    (Stop.TRUNCATED, "max_output_tokens max_tokens"),
    (Stop.REFUSED, "content_filter"),
    (None, "cancelled in_progress queued failed incomplete"),
)
"""OpenAI's Responses: the status, or why it is incomplete."""


def later(table: Finish, before: str, reason: object) -> str:
    """Return the finish reason that counts when a stream sends `reason` after it has already sent `before`.

    The later one counts, unless it is empty, or is a normal end such as `stop`, which must not hide a
    failure.
    """
    if not reason or (before and table.get(_plain(str(reason))) is Stop.FINISHED):
        return before
    return str(reason)


def stop_for(table: Finish, reason: str, server: str) -> Stop:
    """Translate a server's finish reason, such as `length` or `end_turn`, into a `Stop`.

    Args:
        table: the API's finish reasons.
        reason: as the server wrote it.
        server: named in the error.

    Raises:
        CallFailed: the reply is incomplete, or may be.
    """
    name = repr(reason[:MAX_NAME_CHARS])
    known = _plain(reason)
    if stop := table.get(known):
        return stop
    if known in table:
        why = f"the server broke off its reply, with the finish reason {name}"
        raise CallFailed(Failure.INTERRUPTED, why, server=server)
    why = f"the reply ended with the unknown finish reason {name}, so it may be incomplete"
    raise CallFailed(Failure.GARBLED, why, server=server)
