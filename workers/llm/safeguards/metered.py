"""Measures the cost of each request to a model, or estimates it if its usage is not reported."""

import math
import time
from collections import deque
from collections.abc import Callable
from dataclasses import replace
from typing import override

import msgspec

from codeconvoy.schemas.budget import Amounts
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.roles import Role
from codeconvoy.workers.llm.metrics import ModelMetrics
from codeconvoy.workers.llm.partial_reply import PartialReply
from codeconvoy.workers.llm.prices import Price, budget_price
from codeconvoy.workers.llm.provider import Call, CallFailed, Provider, ProviderWrapper, Reply
from codeconvoy.workers.llm.safeguards.estimate import ReplySize, estimated_tokens, reported_tokens
from codeconvoy.workers.llm.safeguards.worst_case import cost_of
from codeconvoy.workers.llm.usage import Tokens

RECENT_REPLIES = 32
"""The number of a model's recent replies from which the cost of a broken reply is estimated."""
_ESTIMATED = "the cost of replies that broke off, or had no usage, is estimated"
_MAY_STILL_RUN = (408, 504, 524)
"""Statuses of a gateway that has stopped waiting for the model. Any other error status means that there was
no reply, and nothing is charged."""


def price_for(request: Call, role: Role, price: Price | None) -> Price | None:
    """Return `price`, or a cautious assumed price if it is None and a budget in dollars limits the call.

    Without such a budget, a model without a price counts as free.
    """
    needs_one = request.origin is not None and request.origin.limits_money
    if price is None and needs_one:
        return budget_price(role)
    return price


def _is_free(error: BaseException, partial: PartialReply) -> bool:
    """Return whether a request has failed before a model worked on it."""
    if not isinstance(error, CallFailed):
        return isinstance(error, Unavailable)
    is_refused = bool(error.status) and error.status not in _MAY_STILL_RUN
    return (is_refused or not error.is_sent) and partial == PartialReply()


class MeteredProvider(ProviderWrapper):
    """A provider that computes each request's cost, for the reply, the call's `Meter` and Prometheus."""

    def __init__(
        self,
        provider: Provider,
        role: Role,
        price: Price | None,
        metrics: ModelMetrics,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        super().__init__(provider)
        self._role = role
        self._price = price
        self._clock = clock
        self._spent = {how: metrics.spent.labels(role.name, role.model, how) for how in ("told", "assumed")}
        self._recent: deque[ReplySize] = deque(maxlen=RECENT_REPLIES)

    @override
    async def call(self, request: Call) -> Reply:
        """Make one HTTP request to the model, and count its cost, which is estimated if no usage is reported.

        Raises:
            Unavailable: the request must not be sent.
        """
        meter = request.meter
        partial = PartialReply()
        price = price_for(request, self._role, self._price)
        began = self._clock()

        def cost(billed: Tokens | None, later: float = 0.0) -> Amounts:
            seconds = self._clock() - began + later
            tokens = billed or estimated_tokens(request, partial, seconds, self._recent)
            # The request selects the cache's lifetime. If it mixes two, all writes are priced as the longer.
            if request.forwarded is not None and request.forwarded.surcharges.is_cached_12h:
                tokens = replace(tokens, surcharges=replace(tokens.surcharges, is_cached_12h=True))
            return msgspec.structs.replace(cost_of(tokens, price), ms=math.ceil(1000 * seconds))

        if meter is not None:
            await meter.begin(lambda later: cost(None, later))
        began = self._clock()
        billed = None
        failure = ""
        try:
            reply = await self._provider.call(replace(request, meter=None, partial=partial))
            if not reply.usage_estimated:
                billed = reply.tokens
                self._recent.append(ReplySize(billed.out, self._clock() - began))
        except BaseException as error:
            billed = Tokens(0, 0, 0) if _is_free(error, partial) else reported_tokens(partial)
            failure = str(error) or "it was stopped before its reply had ended"
            raise
        finally:
            spent = cost(billed)
            if billed is None:
                assumption = _ESTIMATED
            elif price:
                assumption = price.assumption
            else:
                assumption = ""
            if meter is not None:
                meter.count(spent, assumption, failure)
            self._spent["assumed" if assumption else "told"].inc(spent.usd)
        reply = replace(reply, usage=msgspec.structs.replace(reply.usage, cost_usd=spent.usd))
        if request.on_reply:
            request.on_reply(reply)
        return reply
