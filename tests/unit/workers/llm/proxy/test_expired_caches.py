"""An expired cache is reported with its extra cost, but only if the fleet's wait has caused it."""

import asyncio
from dataclasses import replace

import pytest

from codeconvoy.schemas.budget import NANO
from codeconvoy.schemas.events import Usage
from codeconvoy.schemas.roles import Role, RoleKind
from codeconvoy.workers.llm.provider import Reply, Stop
from codeconvoy.workers.llm.proxy.cache_lifetime import cache_seconds
from codeconvoy.workers.llm.proxy.expired_caches import ExpiredCaches
from codeconvoy.workers.llm.usage import InputSize, Surcharges

ROLE = Role(
    "r", RoleKind.EDIT, "", "anthropic", options={"price_in": "4", "price_cached": "0.2", "price_out": "20"}
)
EARLIER = InputSize(counted=100_000, cached_until=1_300)
"""A request of the time 1,000."""


def reply(cached=0, into=101_000):
    usage = Usage(
        provider="",
        model="",
        tokens_in=into,
        tokens_cached=cached,
        tokens_out=50,
        cost_usd=1,
        prompt_sha256="",
    )
    return Reply("", usage, Stop.FINISHED, tokens_written=into - cached)


class Agent:
    def __init__(self, turn_began_at):
        self.reported = []
        self.caches = ExpiredCaches(self._report, turn_began_at)

    async def _report(self, nano_usd, is_of_earlier_turn):
        self.reported.append((nano_usd / NANO, is_of_earlier_turn))

    def call(self, *times, size=EARLIER, got=None, role=ROLE):
        """The times are those of each request for one reply, and then that of the reply."""
        for time in times[:-1]:
            self.caches.note_request(time, 300)
        asyncio.run(self.caches.note_reply(role, size, got or reply(), times[-1]))
        return self.reported


@pytest.mark.parametrize(
    ("got", "usd"),
    [
        (reply(), 0.48),
        (reply(cached=25_000), 0.36),  # other agents have kept the system prompt warm
        (reply(into=50_000), 0.24),
        (replace(reply(), tokens_written=0), 0.38),
        (replace(reply(), surcharges=Surcharges(written_1h=101_000)), 0.78),
    ],
)
def test_the_cost_is_what_a_warm_cache_would_have_saved(got, usd):
    assert Agent(turn_began_at=1_400).call(1_401, 1_402, got=got) == [(usd, True)]


def test_a_request_that_was_held_or_refused_counts_from_its_first_arrival():
    agent = Agent(turn_began_at=900)
    assert agent.call(1_010, 1_310, 1_320) == [(0.48, False)]
    assert agent.call(1_700, 1_701, size=replace(EARLIER, cached_until=1_610)) == [(0.48, False)]


def test_the_agents_own_long_command_is_no_wait_of_the_fleet():
    assert Agent(turn_began_at=900).call(1_401, 1_402) == []


@pytest.mark.parametrize(
    "case",
    [
        {"got": reply(cached=99_500)},  # the cache lasts an hour
        {"got": replace(reply(), recorded=True)},
        {"got": replace(reply(), usage_estimated=True)},
        {"size": replace(EARLIER, cached_until=0)},
        {"size": replace(EARLIER, cached_until=1_500)},
        {"role": replace(ROLE, options={"price_in": "0", "price_out": "0"})},
        {"role": replace(ROLE, model="unknown", options={})},
    ],
)
def test_nothing_is_reported_without_a_known_loss(case):
    assert Agent(turn_began_at=1_400).call(1_401, 1_402, **case) == []


@pytest.mark.parametrize(
    ("model", "body", "minutes"),
    [
        ("claude-opus-5-5", b'{"cache_control": {"type": "ephemeral"}}', 5),
        ("claude-opus-5-5", b'{"cache_control": {"type": "ephemeral", "ttl": "1h"}}', 60),
        ("gpt-5", b"{}", 5),
        ("gpt-5.5", b"{}", 5),
        ("gpt-35-turbo", b"{}", 5),
        ("openai/gpt-5.6", b"{}", 30),
        ("gpt-6-astra", b"{}", 30),
        ("gpt-6.3-astra", b'{"prompt_cache_options":{"ttl":"12h"}}', 720),
    ],
)
def test_a_cache_lasts_as_long_as_its_vendor_promises(model, body, minutes):
    assert cache_seconds(model, body) == 60 * minutes
