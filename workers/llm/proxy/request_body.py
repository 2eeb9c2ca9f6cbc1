"""Edits the JSON body of an agent's request: adds or lowers its output limit, and asks for token counts."""

from collections.abc import Mapping
from typing import Any

import msgspec

from codeconvoy.schemas.text import decoding
from codeconvoy.workers.llm.provider import Call, Forwarded
from codeconvoy.workers.llm.providers.dialect import GEMINI_CONFIG, GEMINI_LIMIT

LEAST_THINKING_TOKENS = 1_024
"""The lowest `budget_tokens` that Anthropic's API accepts."""


def added_fields(request: Call, sent: Forwarded) -> dict[str, object]:
    """Return the JSON fields that the proxy adds to an agent's request.

    These are a limit on output tokens, if one is needed and the agent has set none, and `stream_options`,
    which asks for token counts. Fields that the server has refused before are left out.
    """
    added: dict[str, object] = {}
    limit = next((name for name in sent.limits if name not in request.left_out), None)
    if limit is not None and sent.own_limit is None and request.sent_limit:
        added = _limit_fields(sent.body, (limit,), request.sent_limit)
    if sent.hides_usage and "stream_options" not in request.left_out:
        added["stream_options"] = {"include_usage": True}
    return added


def lowered_fields(request: Call, sent: Forwarded) -> dict[str, object]:
    """Return the JSON fields to overwrite if an agent's request allows more output tokens than it may have.

    For example, if the agent sent `max_tokens: 32000` and the budget pays for 8,000, the result is
    `{"max_tokens": 8000}`. It is empty if the agent has set no limit, or one that is low enough.
    """
    is_lower = sent.own_limit is not None and request.max_output_tokens < sent.own_limit
    if is_lower:
        return _limit_fields(sent.body, sent.limits, request.max_output_tokens)
    return {}


def thinking_budget(document: Mapping[str, Any]) -> int:
    """Return the tokens that a request sets aside for thinking. Its output limit must be higher."""
    match document:
        case {"thinking": {"budget_tokens": int(tokens)}}:
            return tokens
    return 0


def _limit_fields(body: bytes, names: tuple[str, ...], tokens: int) -> dict[str, object]:
    document = decoding.from_json(body)
    if GEMINI_LIMIT in names:
        return {GEMINI_CONFIG: {**(document.get(GEMINI_CONFIG) or {}), GEMINI_LIMIT: tokens}}
    fields: dict[str, object] = dict.fromkeys(names, tokens)
    if thinking_budget(document) >= tokens:
        lowered = {**document["thinking"], "budget_tokens": tokens - 1}
        fields["thinking"] = lowered if tokens > LEAST_THINKING_TOKENS else {"type": "disabled"}
    return fields


def with_fields(body: bytes, fields: Mapping[str, object]) -> bytes:
    if fields:
        return msgspec.json.encode({**decoding.from_json(body, type=dict[str, msgspec.Raw]), **fields})
    return body
