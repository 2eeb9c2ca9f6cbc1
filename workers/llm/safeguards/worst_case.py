"""The most that a model call can cost, and how a call is made smaller to fit into a budget.

The worst case prices all input as a cache write, and assumes the longest reply that the request allows. A
model role waits until all its attempts are covered. A coding agent waits only for its `needed_output`, and
its output limit is lowered to what is held for it. If the model's longest reply is held, no limit is added.
"""

import math
from bisect import bisect_left
from dataclasses import replace

import msgspec

from codeconvoy.schemas.budget import Amounts
from codeconvoy.workers.llm.prices import Price
from codeconvoy.workers.llm.provider import Call
from codeconvoy.workers.llm.safeguards.budget_state import Need
from codeconvoy.workers.llm.usage import NO_SURCHARGES, Tokens

OVERHEAD_TOKENS = 1_000
"""The most tokens that a server adds to a prompt."""
MESSAGE_TOKENS = 50
"""The most tokens that a server adds to each message of a prompt."""
LEAST_OUTPUT_TOKENS = 4_096
"""A budget that can't pay for a call's input and this much output is used up."""
USUAL_AGENT_SECONDS = 600.0
"""The seconds of a time budget that a coding agent's call needs, although its deadline is its task's."""


def cost_of(tokens: Tokens, price: Price | None) -> Amounts:
    nano_usd = price.nano_usd(tokens) if price else 0
    return Amounts(nano_usd=nano_usd, tokens=tokens.into + tokens.out)


def worst_of(request: Call, price: Price | None) -> Amounts:
    """Return the most money and tokens that one request to a model can cost.

    This assumes a token for each byte of input, no cache hits, and a reply as long as the output limit.
    """
    into = most_input(request)
    out = request.max_output_tokens
    money = 0
    if price is not None:
        more = request.forwarded.surcharges if request.forwarded else NO_SURCHARGES
        plain = Tokens(into, 0, out, 0, replace(more, written_1h=0))
        money = max(price.nano_usd(plain), price.nano_usd(Tokens(into, 0, out, into, more)))
    return Amounts(nano_usd=money, tokens=into + out)


def demand_of(request: Call, price: Price | None, attempts: int) -> tuple[Amounts, Need]:
    """Return what to reserve for a model call: the worst cost of all attempts, and the least it accepts."""

    def cost(output: int, seconds: float, times: int = 1) -> Amounts:
        attempt = worst_of(replace(request, max_output_tokens=output), price)
        ms = math.ceil(1000 * min(seconds, request.deadline_seconds))
        return Amounts(nano_usd=times * attempt.nano_usd, tokens=times * attempt.tokens, ms=ms)

    limit = request.max_output_tokens
    sent = request.forwarded
    worst = cost(limit, math.inf, attempts)
    usual = worst if sent is None else cost(min(limit, sent.needed_output), USUAL_AGENT_SECONDS)
    least = cost(min(limit, LEAST_OUTPUT_TOKENS), usual.ms / 1000)
    if sent is not None and sent.longest_reply:
        return cost(sent.longest_reply, math.inf, attempts), Need(usual, least, with_limit=worst)
    return worst, Need(usual, least)


def fitted(request: Call, price: Price | None, held: Amounts) -> Call:
    """Return a copy of the call whose output limit and deadline fit into the reserved amounts, `held`."""

    def is_too_much(output: int) -> bool:
        return not covers(held, worst_of(replace(request, max_output_tokens=output), price))

    output = request.max_output_tokens
    longest = request.forwarded.longest_reply if request.forwarded else 0
    if longest and not is_too_much(longest):
        output = longest
    elif is_too_much(output):
        output = bisect_left(range(output), True, key=is_too_much) - 1
    seconds = min(request.deadline_seconds, held.ms / 1000)
    return replace(request, max_output_tokens=output, deadline_seconds=seconds)


def covers(held: Amounts, cost: Amounts) -> bool:
    return cost.nano_usd <= held.nano_usd and cost.tokens <= held.tokens


def most_input(request: Call) -> int:
    if request.forwarded is not None:
        return request.forwarded.max_tokens_in
    texts = [request.system, *(message.content for message in request.messages)]
    schema = msgspec.json.encode(request.json_schema) if request.json_schema is not None else b""
    size = sum(len(text.encode("utf-8", "surrogatepass")) for text in texts) + len(schema)
    return size + OVERHEAD_TOKENS + MESSAGE_TOKENS * len(texts)
