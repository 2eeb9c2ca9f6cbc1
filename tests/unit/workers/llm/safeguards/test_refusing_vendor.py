"""Agents behind the safeguards of a fleet, against the same agents alone. Time is virtual."""

import asyncio
import random
from dataclasses import dataclass, field, replace

import pytest

from codeconvoy.workers.llm.provider import CallFailed, Failure, Forwarded, ModelUnavailable, Reply, Stop
from codeconvoy.workers.llm.proxy.call_retries import WAIT_SECONDS, Waits
from codeconvoy.workers.llm.proxy.refusals import refusal_of
from codeconvoy.workers.llm.safeguards.breaker import OPEN_SECONDS, BreakerLimits, BreakingProvider
from codeconvoy.workers.llm.safeguards.concurrency import ConcurrentProvider
from codeconvoy.workers.llm.safeguards.rate_limit import LimitedProvider, Rates, adapt_rate, take_place
from codeconvoy.workers.llm.safeguards.retry import RetryingProvider
from codeconvoy.workers.llm.safeguards.shared_state import LocalAtomicMap
from tests.support.extended import sampled
from tests.support.models.scripted_provider import USAGE, clock, request, virtually

REFUSALS = {
    "529": (Failure.OVERLOADED, None),
    "500": (Failure.SERVER, None),
    "429": (Failure.RATE_LIMITED, None),
    "429 with a pause": (Failure.RATE_LIMITED, 10.0),
    "dropped": (Failure.CONNECTION, None),
}
OUTAGE = (100.0, 400.0)


class Connection:
    has_begun = False

    def is_gone(self):
        return False

    async def begin(self, status, headers):
        self.has_begun = True


@dataclass
class Vendor:
    """Refuses at once, and replies slowly. Each agent draws from its own seed, so both runs are alike."""

    refusal: str
    share_at: object
    refusal_seconds: float = 0.1
    reply_seconds: tuple = (1, 15)
    name: str = "vendor"
    draws: dict = field(default_factory=dict)
    requests: list = field(default_factory=list)
    replies: list = field(default_factory=list)

    async def call(self, call):
        agent = call.forwarded.identity
        draws = self.draws.setdefault(agent, random.Random(agent))
        self.requests.append(clock())
        if draws.random() < self.share_at(clock()):
            await asyncio.sleep(self.refusal_seconds)
            failure, pause = REFUSALS[self.refusal]
            raise CallFailed(failure, "vendor: refused", retry_after=pause)
        await asyncio.sleep(draws.uniform(0.5, 3))
        await call.forwarded.begin(200, {})
        await asyncio.sleep(draws.uniform(*self.reply_seconds))
        self.replies.append(clock())
        return Reply("done", USAGE, Stop.FINISHED)


def alone(vendor):
    """Return how an agent calls by itself: it doubles its pause, from half a second."""

    async def ask(call):
        for attempt in range(100):
            try:
                return await vendor.call(call)
            except CallFailed as failed:
                await asyncio.sleep(failed.retry_after or min(0.5 * 2**attempt, 32))
        raise AssertionError("the vendor never answers")

    return ask


def in_a_fleet(vendor, requests_per_minute=0):
    concurrent = ConcurrentProvider(vendor, "m", LocalAtomicMap(clock), 0)
    limited = LimitedProvider(
        concurrent, "m", LocalAtomicMap(clock), Rates(requests_per_minute), lambda wait: None
    )
    chain = RetryingProvider(
        BreakingProvider(limited, "m", LocalAtomicMap(clock), BreakerLimits()), attempts=1
    )
    return lambda call: Waits("vendor", WAIT_SECONDS).call(chain, call, call.forwarded.receiver)


def work(ask, agents, seconds, seed=0):
    async def agent(name):
        while True:
            forwarded = Forwarded("POST", "/", {}, b"", name, 100, True, Connection())
            await ask(replace(request(deadline=3_600), forwarded=forwarded))

    async def go():
        running = [asyncio.create_task(agent(f"{seed} {number}")) for number in range(agents)]
        crashed, _ = await asyncio.wait(running, timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
        for task in running:
            task.cancel()
        await asyncio.wait(running)
        assert not crashed

    random.seed(seed)  # the jitter of retries
    virtually(go)


@pytest.mark.extended
@pytest.mark.parametrize("refusal", sampled(REFUSALS, 1))
@pytest.mark.parametrize(("agents", "seconds"), [(1, 3_000), (4, 1_000), (30, 200)])
def test_a_fleet_gets_nine_tenths_of_its_replies_if_a_fifth_of_all_requests_is_refused(
    refusal, agents, seconds
):
    for seed, requests_per_minute in enumerate((0, 20 * agents)):
        direct, behind_us = (Vendor(refusal, lambda now: 0.2) for _ in range(2))
        work(alone(direct), agents, seconds, seed)
        work(in_a_fleet(behind_us, requests_per_minute), agents, seconds, seed)
        assert len(behind_us.replies) >= 0.9 * len(direct.replies) > 150


def during_the_outage(now):
    if OUTAGE[0] <= now < OUTAGE[1]:
        return 1.0
    return 0.0


@pytest.mark.parametrize("agents", sampled([1, 30], 1))
@pytest.mark.parametrize(
    ("refusal_seconds", "noticed_after"), [(0.1, 40), (20, 170)], ids=["refuses", "hangs"]
)
def test_a_vendor_that_is_down_gets_only_probes(agents, refusal_seconds, noticed_after):
    vendor = Vendor("529", during_the_outage, refusal_seconds)
    work(in_a_fleet(vendor), agents, OUTAGE[1] + 100)
    noticed = OUTAGE[0] + noticed_after
    probes = [at for at in vendor.requests if noticed <= at < OUTAGE[1]]
    assert 0 < len(probes) <= 1 + (OUTAGE[1] - noticed) / OPEN_SECONDS
    assert sum(at > OUTAGE[1] for at in vendor.replies) > agents


def test_the_fleet_goes_on_once_the_reply_to_a_probe_begins():
    vendor = Vendor("529", lambda now: now < 10, reply_seconds=(100, 100))
    work(in_a_fleet(vendor), 30, 60)
    assert sum(at > 10 for at in vendor.requests) == 30


def test_a_refusal_among_successes_is_repeated_only_after_the_pause_that_it_asks_for():
    vendor = Vendor("429 with a pause", lambda now: len(vendor.requests) == 6)
    work(in_a_fleet(vendor), 1, 200)
    assert vendor.requests[6] - vendor.requests[5] == pytest.approx(10.1)


def test_an_agent_is_told_of_a_pause_that_is_longer_than_its_request_may_wait():
    vendor = Vendor("429 with a pause", lambda now: 1)
    call = replace(request(), forwarded=Forwarded("POST", "/", {}, b"", "", 100, True, Connection()))

    async def ask():
        with pytest.raises(ModelUnavailable) as raised:
            await Waits("vendor", 5).call(RetryingProvider(vendor, 1), call, call.forwarded.receiver)
        return refusal_of("anthropic", raised.value, str)

    assert (virtually(ask).headers["retry-after"], len(vendor.requests)) == ("10", 1)


def test_the_line_closes_and_slows_once_half_of_the_requests_get_a_429():
    state = None
    rates = Rates(600)
    for _ in range(10):
        state, _ = take_place(state, 100.0, rates, 0)
    for _ in range(5):
        assert (state.closed_until, state.share) == (0, 1)
        state, _ = adapt_rate(state, 100.1, limited=True, retry_after=20.0)
    assert (state.closed_until, state.share) == (120.1, 0.5)
