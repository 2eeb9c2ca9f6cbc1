"""Estimates the bill of a request whose usage is not reported: it broke, was cancelled, or its worker died.

The estimate errs on the high side, but stays near the cost of an ordinary call. The worst case would not:
it is often fifty times as much.

The input is the server's own count or, without one, the conversation's last count plus an estimate for the
new bytes. The output follows from the elapsed time and the model's recent replies, since reasoning may be
hidden.
"""

import math
from collections.abc import Sequence
from dataclasses import replace
from statistics import fmean
from typing import NamedTuple

from codeconvoy.workers.llm.partial_reply import PartialReply
from codeconvoy.workers.llm.provider import Call
from codeconvoy.workers.llm.safeguards.worst_case import OVERHEAD_TOKENS, most_input
from codeconvoy.workers.llm.usage import NO_SURCHARGES, Tokens

BYTES_PER_TOKEN = 2
"""A cautious number of bytes per token. Code and prose have three to four."""
MARGIN = 1.5
"""The factor on the length and the speed of a model's recent replies."""
SPEEDS = (150, 400)
"""The lowest and the highest output tokens per second that are assumed."""


class ReplySize(NamedTuple):
    """The output tokens of a complete reply, and the time that its request took."""

    tokens: int
    seconds: float


_USUAL_REPLY = ReplySize(tokens=1_500, seconds=12.0)
"""The size of a reply that is assumed until a model has completed one."""


def reported_tokens(partial: PartialReply) -> Tokens | None:
    """Return the tokens that a failed request is billed for; None if they have to be estimated."""
    tokens = partial.tokens
    if partial.has_error and not (partial.has_output or partial.streamed_chars):
        return tokens or Tokens(0, 0, 0)
    has_ended = partial.has_error or partial.finish_reason
    if has_ended and tokens and tokens.out:
        return tokens
    return None


def estimated_tokens(
    request: Call, partial: PartialReply, seconds: float, recent: Sequence[ReplySize]
) -> Tokens:
    """Return what a request is assumed to be billed after `seconds`, given its model's recent replies."""
    recent = recent or (_USUAL_REPLY,)
    fastest = max(reply.tokens / max(reply.seconds, 0.001) for reply in recent)
    speed = min(max(SPEEDS[0], MARGIN * fastest), SPEEDS[1])
    output = max(
        partial.streamed_chars / BYTES_PER_TOKEN,
        speed * seconds,  # reasoning is billed, but not streamed
        MARGIN * fmean(reply.tokens for reply in recent),  # the server may notice late that nobody listens
    )
    return replace(_input(request, partial), out=min(math.ceil(output), request.max_output_tokens))


def _input(request: Call, partial: PartialReply) -> Tokens:
    forwarded = request.forwarded
    most = most_input(request)
    surcharges = forwarded.surcharges if forwarded else NO_SURCHARGES
    may_have_searched = forwarded is not None and not forwarded.is_stream and surcharges.searches
    if partial.ran_tools or may_have_searched:
        return Tokens(most, 0, 0, most, surcharges)
    if (reported := partial.tokens) is not None:
        return reported
    if forwarded is None:
        into = math.ceil((most - OVERHEAD_TOKENS) / BYTES_PER_TOKEN)
        cached = 0
    else:
        size = forwarded.input_size
        into = min(most, size.counted + math.ceil(size.new / BYTES_PER_TOKEN))
        cached = min(into, size.counted) if size.is_cached else 0
    written_1h = min(surcharges.written_1h, into - cached)
    return Tokens(into, cached, 0, into - cached, replace(surcharges, written_1h=written_1h, searches=0))
