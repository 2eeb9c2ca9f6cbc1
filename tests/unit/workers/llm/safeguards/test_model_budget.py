"""What a model call costs, and how a job's budget pays for it: on a virtual clock, with a log in memory."""

import asyncio
import re
from dataclasses import dataclass, field, replace
from decimal import Decimal
from typing import Any

import msgspec
import pytest
from prometheus_client import CollectorRegistry

from codeconvoy.schemas import budget
from codeconvoy.schemas.budget import Amounts, Ledger
from codeconvoy.schemas.errors import BadInput, BusError, OverBudget, Unavailable
from codeconvoy.schemas.job_facts import CallBegun
from codeconvoy.schemas.job_spec import Budget
from codeconvoy.schemas.roles import Role, RoleKind
from codeconvoy.workers.llm.metrics import ModelMetrics
from codeconvoy.workers.llm.prices import OwnPrice, Price, budget_price, check_prices, price_of
from codeconvoy.workers.llm.provider import Call, CallFailed, Failure, Origin, Reply, Stop, fingerprint
from codeconvoy.workers.llm.safeguards.budget import RENEW_SECONDS, BudgetedProvider, Budgets
from codeconvoy.workers.llm.safeguards.budget_state import LEASE_SECONDS, LOST, BudgetState
from codeconvoy.workers.llm.safeguards.cost_log import CostLoggingProvider
from codeconvoy.workers.llm.safeguards.metered import MeteredProvider
from codeconvoy.workers.llm.safeguards.recorded_replies import RecordedProvider
from codeconvoy.workers.llm.safeguards.retry import ATTEMPTS, RetryingProvider
from codeconvoy.workers.llm.safeguards.shared_state import LocalAtomicMap
from codeconvoy.workers.llm.safeguards.worst_case import LEAST_OUTPUT_TOKENS, worst_of
from codeconvoy.workers.llm.usage import Tokens
from tests.support.fakes.budget_log import Log
from tests.support.models.scripted_provider import USAGE, MemoryReplies, clock, request, virtually

ROLE = Role("r", RoleKind.EDIT, "", "openai", model="m")
PRICE = OwnPrice(Decimal(1), Decimal("0.1"), Decimal(10))
SPENT = 90 * 1_000 + 10 * 10_000
"""What the reply of `Server` costs at this price, in billionths of a dollar."""
RICH = Budget(usd=1_000.0)


@dataclass
class Model:
    """A model that does what its script says, once for each request, and then answers."""

    script: list[CallFailed | Reply] = field(default_factory=list)
    seconds: float = 1.0
    name: str = "model"
    asked: list[Call] = field(default_factory=list)

    async def call(self, request: Call) -> Reply:
        self.asked.append(request)
        await asyncio.sleep(self.seconds)
        said = self.script.pop(0) if self.script else Reply("done", USAGE, Stop.FINISHED)
        if isinstance(said, Exception):
            raise said
        return said

    async def close(self) -> None:
        """There is nothing to close."""


class Paid:
    """The links around a model that have to do with money."""

    def __init__(self, model: Model, price: Price | None = PRICE, log: Log | None = None) -> None:
        self.model = model
        self.log = log or Log()
        self.registry = CollectorRegistry()
        self.metrics = ModelMetrics(self.registry)
        self.states: LocalAtomicMap[BudgetState] = LocalAtomicMap(clock)
        self.budgets = Budgets(self.states, self.log, self.metrics)
        metered = MeteredProvider(model, ROLE, price, self.metrics, clock)
        self.provider = BudgetedProvider(RetryingProvider(metered), ROLE, price, self.budgets)

    async def call(self, caps: Budget = RICH, deadline: float = 60.0, **more: Any) -> Reply:
        origin = Origin("w", "job", "task", 1, caps)
        return await self.provider.call(replace(request(deadline=deadline, **more), origin=origin))

    async def state(self) -> BudgetState:
        return await self.states.look("job") or LOST

    def counted(self, what: str) -> float:
        return self.registry.get_sample_value("convoy_budget_total", {"what": what}) or 0.0


WORST = worst_of(request(), PRICE)
BROKEN = Amounts(nano_usd=56 * 1_250 + 100 * 10_000, tokens=56 + 100)
"""The estimate of a request: a token for two bytes, and a reply that reaches its low limit."""


# What a call costs --------------------------------------------------------------------------------


def test_a_roles_own_prices_go_before_those_by_name() -> None:
    role = Role("r", RoleKind.EDIT, "", "anthropic", model="claude-sonnet-4-5")
    listed = price_of(role)
    own = replace(role, options={"price_in": "2", "price_out": "8"})
    tokens = Tokens(into=1_000_000, cached=500_000, out=100_000)
    assert listed is not None
    # Dollars for a million tokens, in billionths for each: 3 in, 0.3 cached, 15 out, above 200k doubled.
    assert listed.nano_usd(Tokens(1_000, 500, 100)) == 500 * 3_000 + 500 * 300 + 100 * 15_000
    assert listed.nano_usd(Tokens(1_000, 0, 0, written=1_000)) == 1_000 * 3_750
    assert listed.nano_usd(tokens) > tokens.into * 3_000 // 2 + tokens.out * 15_000
    assert price_of(own) == OwnPrice(Decimal(2), Decimal(2), Decimal(8))
    cached = replace(own, options={**own.options, "price_cached": "0.5"})
    assert price_of(cached).nano_usd(tokens) == 500_000 * 2_500 + 100_000 * 8_000  # type: ignore[union-attr]
    assert OwnPrice(Decimal("0.0001"), Decimal(0), Decimal(0)).nano_usd(Tokens(1, 0, 0)) == 1, "rounded up"


@pytest.mark.parametrize("name", ["claude-opus-5", "anthropic/claude-opus-5", "us.anthropic.claude-opus-5"])
def test_behind_a_gateway_a_vendors_model_has_its_list_price(name: str) -> None:
    price = budget_price(replace(ROLE, model=name, options={"base_url": "https://gateway.invalid/v1"}))
    assert (price.nano_usd(Tokens(1_000, 0, 100)), price.assumption) == (1_000 * 5_000 + 100 * 25_000, "")


@pytest.mark.parametrize(
    ("name", "family"),
    [
        ("claude-opus-9-9", "opus-[5-8]"),
        ("gpt-9.9-astra", "astra"),
        ("gemini-9-pro", "pro"),
        ("claude-ode-9", "claude"),
    ],
)
def test_an_unlisted_model_costs_more_than_the_newest_of_its_family(name: str, family: str) -> None:
    price = price_of(replace(ROLE, model=name))
    tokens = Tokens(10_000, 4_000, 1_000)
    assert price is not None
    stand_in = price.assumption.partition("booked as ")[2].removesuffix(" plus 25 %")
    assert re.search(family, stand_in)
    assert price.nano_usd(tokens) == 1.25 * budget_price(replace(ROLE, model=stand_in)).nano_usd(tokens)


def test_part_of_a_price_is_refused() -> None:
    role = Role("r", RoleKind.EDIT, "", "openai", model="m", options={"price_out": "1"})
    with pytest.raises(BadInput, match=r"roles\.r\.options\.price_out"):
        check_prices(role)


def test_a_token_is_at_least_a_byte_of_the_prompt() -> None:
    short = request("a")
    long = request("a" + 500 * "ü")
    assert worst_of(long, None).tokens == worst_of(short, None).tokens + 1_000
    assert worst_of(replace(short, max_output_tokens=200), None).tokens == worst_of(short, None).tokens + 100
    written = worst_of(short, price_of(Role("r", RoleKind.EDIT, "", "anthropic", model="claude-sonnet-4-5")))
    into = written.tokens - short.max_output_tokens
    assert written.nano_usd == into * 3_750 + short.max_output_tokens * 15_000


def test_a_reply_says_what_it_cost_with_a_budget_or_without() -> None:
    async def go() -> None:
        paid = Paid(Model())
        for caps in (Budget(), RICH):
            assert (await paid.call(caps)).usage.cost_usd == SPENT / 1e9
        assert paid.registry.get_sample_value(
            "convoy_model_spent_usd_total", {"role": "r", "model": "m", "how": "told"}
        ) == pytest.approx(2 * SPENT / 1e9)
        assert len(paid.log.facts) == 2, "without a budget nothing is written"

    virtually(go)


def test_a_call_that_is_cancelled_while_it_is_booked_counts_at_its_cost() -> None:
    class SlowLog(Log):
        async def write(self, job_id, fact):
            if self.facts:
                calling.cancel()
                await asyncio.sleep(10)
            await super().write(job_id, fact)

    async def go() -> None:
        nonlocal calling
        paid = Paid(Model(), log=SlowLog())
        calling = asyncio.create_task(paid.call())
        await asyncio.wait([calling])
        assert calling.cancelled()
        assert paid.log.ledgers["job"].spent.nano_usd == (await paid.state()).spent.nano_usd == SPENT

    calling = None
    virtually(go)


@pytest.mark.parametrize("caps", [RICH, Budget()])
@pytest.mark.parametrize("slow_step", ["leaving", "booking", "recording"])
def test_a_call_that_is_cancelled_after_its_reply_is_not_paid_again(slow_step, caps) -> None:
    model = Model()
    stalled = asyncio.Event()

    async def stall(step):
        if step == slow_step and model.asked and not stalled.is_set():
            stalled.set()
            await asyncio.sleep(5)

    class SlowLog(Log):
        async def write(self, job_id, fact):
            await stall("booking")
            await super().write(job_id, fact)

    class SlowLimiter(RetryingProvider):
        async def call(self, request):
            reply = await super().call(request)
            await stall("leaving")
            return reply

    class SlowReplies(MemoryReplies):
        async def put(self, prompt, reply):
            await stall("recording")
            await super().put(prompt, reply)

    async def go() -> None:
        paid = Paid(model, log=SlowLog())
        metered = MeteredProvider(model, ROLE, PRICE, paid.metrics, clock)
        logged = CostLoggingProvider(SlowLimiter(metered), paid.log)
        budgeted = BudgetedProvider(logged, ROLE, PRICE, paid.budgets)
        paid.provider = RecordedProvider(budgeted, "p", SlowReplies(), paid.metrics)
        calling = asyncio.create_task(paid.call(caps))
        await stalled.wait()
        calling.cancel()
        await asyncio.wait([calling])
        assert calling.cancelled()
        await paid.call(caps)
        assert len(model.asked) == 1
        assert fingerprint("p", model.asked[0]) == fingerprint("p", request())

    virtually(go)


def test_a_recorded_reply_costs_nothing() -> None:
    async def go() -> None:
        paid = Paid(Model())
        provider = RecordedProvider(paid.provider, "p:m", MemoryReplies(), paid.metrics)
        asked = replace(request(), origin=Origin("w", "job", "task", 1, RICH))
        first = await provider.call(asked)
        again = await provider.call(asked)
        assert first.usage.cost_usd > 0
        assert again.usage == msgspec.structs.replace(first.usage, cost_usd=0.0)
        assert (await paid.state()).spent.nano_usd == SPENT

    virtually(go)


# What is held, and what is settled ----------------------------------------------------------------


def test_the_worst_case_of_all_attempts_is_held_and_what_was_spent_is_settled() -> None:
    async def go() -> None:
        paid = Paid(Model())
        calling = asyncio.create_task(paid.call())
        await asyncio.sleep(0.5)
        [hold] = (await paid.state()).held.values()
        assert hold.worst == Amounts(
            nano_usd=ATTEMPTS * WORST.nano_usd, tokens=ATTEMPTS * WORST.tokens, ms=60_000
        )
        [begun] = paid.log.facts
        assert isinstance(begun, CallBegun)
        assert begun.worst == hold.worst
        await calling
        state = await paid.state()
        assert not state.held
        assert state.spent == Amounts(nano_usd=SPENT, tokens=100, ms=1_000)
        assert paid.log.ledgers["job"] == Ledger(spent=state.spent, calls=1)

    virtually(go)


TIMEOUT = CallFailed(Failure.TIMEOUT, "no reply")


@pytest.mark.parametrize(
    ("script", "estimated", "told"),
    [
        ([TIMEOUT], 1, 1),
        ([Unavailable("agent", "it has hung up", "")], 0, 0),
        ([TIMEOUT, CallFailed(Failure.SERVER, "500")], 2, 1),
        ([TIMEOUT, TIMEOUT, TIMEOUT], 3, 0),
        ([CallFailed(Failure.RATE_LIMITED, "429", status=429, retry_after=1.0)], 0, 1),
        ([CallFailed(Failure.OVERLOADED, "529", status=529)], 0, 1),
        ([CallFailed(Failure.OVERLOADED, "in the middle of a stream")], 1, 1),
        ([CallFailed(Failure.CONNECTION, "refused", is_sent=False)], 0, 1),
        ([CallFailed(Failure.CONNECTION, "cut")], 1, 1),
        ([CallFailed(Failure.KEY, "401", status=401)], 0, 0),
        ([CallFailed(Failure.SERVER, "500", status=500)], 0, 1),
        ([CallFailed(Failure.SERVER, "504", status=504)], 1, 1),
        ([CallFailed(Failure.GARBLED, "?"), CallFailed(Failure.REJECTED, "400", status=400)], 1, 0),
        ([Reply("guessed", USAGE, Stop.FINISHED, usage_estimated=True)], 1, 0),
    ],
)
def test_an_attempt_whose_outcome_is_not_known_is_estimated(
    script: list[CallFailed | Reply], estimated: int, told: int
) -> None:
    async def go() -> None:
        paid = Paid(Model(list(script)))
        try:
            await paid.call()
        except CallFailed, Unavailable:
            assert told == 0
        spent = (await paid.state()).spent
        assert spent.nano_usd == estimated * BROKEN.nano_usd + told * SPENT
        assert spent.tokens == estimated * BROKEN.tokens + told * 100
        assert spent.ms == pytest.approx(1_000 * len(paid.model.asked), abs=len(paid.model.asked))
        assert paid.log.ledgers["job"].total == spent

    virtually(go)


def test_a_call_that_is_cancelled_is_estimated() -> None:
    async def go() -> None:
        paid = Paid(Model(seconds=30.0))
        calling = asyncio.create_task(paid.call())
        await asyncio.sleep(5.0)
        calling.cancel()
        with pytest.raises(asyncio.CancelledError):
            await calling
        spent = (await paid.state()).spent
        assert (spent.nano_usd, spent.tokens) == (BROKEN.nano_usd, BROKEN.tokens)
        assert 4_000 < spent.ms < 5_000
        assert paid.log.ledgers["job"].total == spent

    virtually(go)


def test_where_no_request_is_made_nothing_is_written_and_nothing_spent() -> None:
    @dataclass
    class Open(Model):
        async def call(self, request: Call) -> Reply:
            raise Unavailable("breaker", "it is open", "Wait")

    async def go() -> None:
        paid = Paid(Model())
        provider = BudgetedProvider(Open(), ROLE, PRICE, paid.budgets)
        for _ in range(3):
            with pytest.raises(Unavailable):
                await provider.call(replace(request(), origin=Origin("w", "job", "task", 1, RICH)))
        state = await paid.state()
        assert (state.held, state.spent, paid.log.facts) == ({}, Amounts(), [])

    virtually(go)


def test_a_call_holds_the_model_seconds_that_are_left_and_ends_within_them() -> None:
    async def go() -> None:
        paid = Paid(Model(seconds=4.0))
        caps = Budget(seconds=10)
        for spent in (0, 4, 8):
            assert (await paid.state()).spent.ms == pytest.approx(1_000 * spent, abs=2)
            await paid.call(caps, deadline=60.0)
            assert paid.model.asked[-1].deadline_seconds == pytest.approx(10 - spent, abs=0.01)
        with pytest.raises(OverBudget, match=r"10\.0 of 10 model seconds"):
            await paid.call(caps, deadline=60.0)

    virtually(go)


def test_a_call_is_not_cut_short_for_the_seconds_that_others_hold() -> None:
    async def go() -> None:
        paid = Paid(Model(seconds=4.0))
        caps = Budget(seconds=100)
        first = asyncio.create_task(paid.call(caps, deadline=60.0))
        await asyncio.sleep(1)
        with pytest.raises(Unavailable, match="in flight"):
            await paid.call(caps, deadline=60.0)
        await first
        await paid.call(caps, deadline=60.0)
        assert paid.model.asked[-1].deadline_seconds == pytest.approx(60)

    virtually(go)


# Who is admitted ----------------------------------------------------------------------------------


def cap_for(calls: float) -> Budget:
    """As much as so many calls may cost."""
    return Budget(tokens=int(calls * ATTEMPTS * WORST.tokens))


def test_what_others_hold_is_waited_for_and_what_is_spent_is_not() -> None:
    async def go() -> None:
        paid = Paid(Model())
        caps = cap_for(1.3)
        first = asyncio.create_task(paid.call(caps))
        await asyncio.sleep(0.5)
        with pytest.raises(Unavailable, match="in flight"):
            await paid.call(caps)
        await first
        await paid.call(caps)
        costly = msgspec.structs.replace(USAGE, tokens_in=ATTEMPTS * WORST.tokens - USAGE.tokens_out)
        paid.model.script = [Reply("done", costly, Stop.FINISHED)]
        await paid.call(caps)
        with pytest.raises(OverBudget, match=r"used up: .* tokens spent, and the next call may cost up to"):
            await paid.call(caps)
        with pytest.raises(OverBudget, match=r"too small: 0 of 9 tokens .* up to [\d,]+ tokens\. Raise it"):
            await Paid(Model()).call(Budget(tokens=9))
        assert (paid.counted("waited"), paid.counted("refused")) == (1, 1)
        assert (await paid.state()).spent.tokens <= caps.tokens

    virtually(go)


def test_a_model_of_no_known_family_has_a_price_only_under_a_budget_in_money() -> None:
    async def go() -> None:
        paid = Paid(Model(), price=price_of(ROLE))
        assert (await paid.call(Budget(tokens=10**6))).usage.cost_usd == 0
        assert (await paid.call(RICH)).usage.cost_usd > 0
        ledger = paid.log.ledgers["job"]
        assert ledger.assumed == {budget_price(ROLE).assumption: ledger.spent.nano_usd}

    virtually(go)


def test_the_rest_of_a_budget_pays_for_one_attempt_with_a_shorter_reply() -> None:
    async def call(model: Model, output: int) -> Reply:
        caps = Budget(tokens=WORST.tokens - request().max_output_tokens + output)
        asked = replace(request(), max_output_tokens=16_000, origin=Origin("w", "job", "task", 1, caps))
        return await Paid(model).provider.call(asked)

    async def go() -> None:
        good = Model()
        failing = Model([TIMEOUT])
        await call(good, 5_000)
        assert good.asked[0].max_output_tokens == 5_000
        with pytest.raises(Unavailable, match="another attempt"):
            await call(failing, 5_000)
        assert len(failing.asked) == 1
        with pytest.raises(OverBudget, match="cut off after 5,000 tokens"):
            await call(Model([Reply("half", USAGE, Stop.TRUNCATED)]), 5_000)
        await call(Model(), LEAST_OUTPUT_TOKENS)
        with pytest.raises(OverBudget, match="too small"):
            await call(Model(), LEAST_OUTPUT_TOKENS - 1)

    virtually(go)


@pytest.mark.parametrize("is_redis_lost", [False, True])
@pytest.mark.parametrize("seconds", [1, 100])
def test_a_call_counts_by_the_time_that_it_ran_if_its_worker_dies(seconds: int, is_redis_lost: bool) -> None:
    async def go() -> None:
        paid = Paid(Model(seconds=3_600))
        caps = Budget(usd=2.0)
        long = replace(request(deadline=3_600), max_output_tokens=50_000)
        calling = asyncio.create_task(
            paid.provider.call(replace(long, origin=Origin("w", "job", "t", 1, caps)))
        )
        await asyncio.sleep(seconds)
        survivor = Paid(Model(), log=Log(dict(paid.log.ledgers)))
        if not is_redis_lost:
            survivor.states._values.update(paid.states._values)
        calling.cancel()  # what it writes from here on reaches nobody
        booked = survivor.log.ledgers["job"].total.usd
        assert 150 * seconds * 10e-6 < booked < 200 * (seconds + RENEW_SECONDS) * 10e-6

        origin = Origin("w", "job", "next", 1, caps)
        rest = Amounts(nano_usd=int((2 - booked) * 1e9) - 1, ms=1)
        with pytest.raises(Unavailable, match="in flight"):
            await survivor.budgets.hold(origin, rest)
        await asyncio.sleep(LEASE_SECONDS + budget.GRACE_SECONDS + 1)
        with pytest.raises(OverBudget):
            await survivor.budgets.hold(origin, rest + Amounts(nano_usd=10))
        await survivor.budgets.hold(origin, rest)

    virtually(go)


def test_a_long_call_keeps_its_hold() -> None:
    async def go() -> None:
        paid = Paid(Model(seconds=10 * LEASE_SECONDS))
        caps = cap_for(1.3)
        calling = asyncio.create_task(paid.call(caps, deadline=3_600.0))
        await asyncio.sleep(9 * LEASE_SECONDS)
        with pytest.raises(Unavailable, match="in flight"):
            await paid.call(caps)
        await calling
        assert (await paid.state()).spent.nano_usd == paid.log.ledgers["job"].total.nano_usd == SPENT

    virtually(go)


def test_a_worker_that_was_taken_for_dead_still_books_the_real_cost() -> None:
    async def go() -> None:
        paid = Paid(Model())
        held = await paid.budgets.hold(Origin("w", "job", "slow", 1, RICH), Amounts(nano_usd=900, ms=1_000))
        await paid.budgets.begin(held, Amounts(nano_usd=7))
        await asyncio.sleep(10 * LEASE_SECONDS)
        await paid.call()
        await paid.budgets.end(held, Amounts(nano_usd=500), is_logged=True)
        assert (await paid.state()).spent.nano_usd == paid.log.ledgers["job"].total.nano_usd == SPENT + 500

    virtually(go)


def test_a_lost_budget_is_read_from_the_log_once_for_all_who_ask() -> None:
    async def go() -> None:
        paid = Paid(Model())
        caps = cap_for(20)
        await paid.call(caps)
        paid.states._values.clear()
        await asyncio.gather(*(paid.call(caps) for _ in range(10)))
        assert (paid.counted("opened"), paid.counted("rebuilt")) == (1, 1)
        assert (await paid.state()).spent.tokens == 11 * 100

    virtually(go)


@pytest.mark.parametrize("error", [Unavailable("Kafka", "away", "Wait"), BusError("fatal")])
def test_nothing_is_admitted_while_the_log_is_away(error: Exception) -> None:
    async def go() -> None:
        is_away = True
        log = Log(away=lambda: error if is_away else None)
        paid = Paid(Model(), log=log)
        for _ in range(2):
            with pytest.raises((Unavailable, BusError)):
                await paid.call()
        assert paid.model.asked == []
        is_away = False
        await paid.call()
        is_away = True
        with pytest.raises(Unavailable):
            await paid.call()
        assert len(paid.model.asked) == 1, "what is not on the log is not sent"

    virtually(go)


def test_a_call_whose_budget_was_lost_before_it_was_sent_is_not_sent() -> None:
    async def go() -> None:
        paid = Paid(Model())
        await paid.call()

        def lose() -> None:
            paid.states._values.clear()

        paid.log.away = lose
        with pytest.raises(Unavailable, match="not known"):
            await paid.call()
        paid.log.away = lambda: None
        assert len(paid.model.asked) == 1
        await paid.call()
        assert paid.log.ledgers["job"].total == (await paid.state()).spent

    virtually(go)


def test_what_can_not_be_written_afterwards_is_estimated_and_the_reply_is_kept() -> None:
    async def go() -> None:
        paid = Paid(Model())

        def away_later() -> Exception | None:
            if paid.log.facts:
                return Unavailable("Kafka", "away", "Wait")
            return None

        paid.log.away = away_later
        assert (await paid.call()).text == "done"
        assert paid.counted("unsettled") == 1
        assert (await paid.state()).held
        assert paid.log.ledgers["job"].open
        await asyncio.sleep(60 + budget.GRACE_SECONDS + 1)
        paid.log.away = lambda: None
        await paid.call()
        assert paid.log.ledgers["job"].total.nano_usd == BROKEN.nano_usd + SPENT

    virtually(go)


@pytest.mark.parametrize("has_recovered", [False, True])
def test_a_budget_that_failed_calls_have_used_up_names_their_error(has_recovered: bool) -> None:
    async def go() -> str:
        paid = Paid(Model([CallFailed(Failure.TIMEOUT, "no end of the reply") for _ in range(ATTEMPTS)]))
        with pytest.raises(CallFailed):
            await paid.call()
        if has_recovered:
            await paid.call()
        with pytest.raises(OverBudget) as refused:
            await paid.call(Budget(usd=BROKEN.usd))
        return refused.value.reason

    reason = virtually(go)
    assert "the budget is used up" in reason
    assert ("no end of the reply" in reason) != has_recovered
