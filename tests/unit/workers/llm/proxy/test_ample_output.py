"""A request waits a while for the reservation of a long reply, and then accepts less. Time is virtual."""

from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.llm.provider import Forwarded
from codeconvoy.workers.llm.proxy.call_retries import AMPLE_WAIT_SECONDS, WAIT_SECONDS, Waits
from tests.support.models.scripted_provider import clock, request, virtually


@pytest.mark.parametrize(
    ("own_limit", "needed", "free_after", "seconds", "tokens"),
    [
        (64_000, 8_192, 4, 4, 32_000),
        (64_000, 8_192, 100, AMPLE_WAIT_SECONDS, 8_192),
        (64_000, 50_000, 100, 100, 50_000),
        (None, 8_192, 100, 0, 8_192),
    ],
)
def test_a_short_wait_is_preferred_to_a_low_output_limit(own_limit, needed, free_after, seconds, tokens):
    receiver = Mock(has_begun=False, is_gone=lambda: False)
    forwarded = Forwarded(
        "POST", "/", {}, b"", "", 0, True, receiver, own_limit=own_limit, needed_output=needed
    )

    async def ask():
        began = clock()

        async def hold(call):
            if clock() - began < free_after and call.forwarded.needed_output > 10_000:
                raise Unavailable("budget", "calls in flight hold what is left of it", "Wait for them")
            return clock() - began, call.forwarded.needed_output

        waits = Waits("vendor", WAIT_SECONDS)
        return await waits.call(SimpleNamespace(call=hold), replace(request(), forwarded=forwarded), receiver)

    assert virtually(ask) == (pytest.approx(seconds, abs=0.5), tokens)
