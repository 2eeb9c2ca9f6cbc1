"""Calls that count for an account, a group or a day besides their job."""

import asyncio
from dataclasses import replace
from decimal import Decimal
from functools import partial
from types import SimpleNamespace

import pytest
from prometheus_client import CollectorRegistry

from codeconvoy.schemas.budget import NANO, Amounts, Ceilings, Ledger
from codeconvoy.schemas.errors import BusError, CeilingReached, OverBudget, Unavailable
from codeconvoy.schemas.job_spec import Budget
from codeconvoy.schemas.roles import Role, RoleKind
from codeconvoy.workers.llm.metrics import ModelMetrics
from codeconvoy.workers.llm.prices import OwnPrice
from codeconvoy.workers.llm.provider import Origin, Reply, Stop, fingerprint
from codeconvoy.workers.llm.safeguards.budget import (
    NO_LOG,
    READING_SECONDS,
    RENEW_SECONDS,
    BudgetedProvider,
    BudgetMeter,
    Budgets,
)
from codeconvoy.workers.llm.safeguards.budget_scopes import DAY_MS, day_name
from codeconvoy.workers.llm.safeguards.budget_state import Need, begin_reading
from codeconvoy.workers.llm.safeguards.shared_state import LocalAtomicMap
from tests.support.fakes.budget_log import Log
from tests.support.models.scripted_provider import USAGE, clock, request, virtually

FREE = Origin("w", "job", "task", 1, owner="ann")
JOB = replace(FREE, budget=Budget(usd=100))
ACCOUNT = replace(FREE, account="first", account_usd=100)
GROUP = replace(FREE, group="types", group_usd=100)
DAY = replace(FREE, ceilings=Ceilings(fleet_day_usd=100))
TODAY = day_name(3)
PRICE = OwnPrice(Decimal(1), Decimal(1), Decimal(1))
NO_CHARGE = OwnPrice(Decimal(0), Decimal(0), Decimal(0))


def usd(amount):
    return Amounts(nano_usd=amount * NANO)


class SharedLog(Log):
    stated_usd = 0

    async def account_ledger(self, first_job):
        return await self.ledger(first_job)

    async def group_ledger(self, owner, name):
        return await self.ledger(name)

    async def group_usd(self, owner, name):
        return self.stated_usd


class Worker:
    """The budgets of a process, a minute before midnight. It is their `CeilingSource`, too."""

    def __init__(self, origin, spent=None):
        self.origin = origin
        self.log = SharedLog({name: Ledger(spent=usd(amount)) for name, amount in (spent or {}).items()})
        self.states = LocalAtomicMap(clock)
        self.registry = CollectorRegistry()
        self.budgets = Budgets(self.states, self.log, ModelMetrics(self.registry), self)

    def now(self):
        return 4 * DAY_MS - 60_000

    async def ceilings(self, *, are_needed):
        return self.origin.ceilings

    async def ledger(self, day, name):
        return await self.log.ledger(name)

    def hold(self, amount, need=None, **options):
        return virtually(lambda: self.budgets.hold(self.origin, usd(amount), need, **options))

    def state(self, name):
        return virtually(lambda: self.states.look(name))


@pytest.mark.parametrize(
    ("origin", "ledger", "error"),
    [
        (JOB, "job", OverBudget),
        (ACCOUNT, "first", OverBudget),
        (GROUP, "types", OverBudget),
        (DAY, TODAY, CeilingReached),
    ],
)
def test_each_scope_counts_its_own_ledger(origin, ledger, error):
    worker = Worker(origin, {ledger: 99})
    virtually(lambda: worker.budgets.check(origin))
    assert worker.log.facts == []
    with pytest.raises(error):
        worker.hold(2)
    held = worker.hold(1)
    assert list(worker.state(held.tightest.name).held) == [held.call_id]
    with pytest.raises(error):
        virtually(lambda: Worker(origin, {ledger: 100}).budgets.check(replace(origin, ceilings=Ceilings())))


def test_a_call_waits_for_midnight_without_a_hold_unless_no_day_could_pay_for_it():
    worker = Worker(replace(DAY, budget=Budget(usd=500)), {TODAY: 99})
    with pytest.raises(CeilingReached, match="1970-01-05 00:00") as pause:
        worker.hold(100)
    with pytest.raises(OverBudget, match=r"\$101") as refusal:
        worker.hold(101)
    assert (pause.value.seconds, refusal.value.ceiling) == (60, "CONVOY_CEILING_FLEET_DAY_USD")
    assert (worker.state("job").held, worker.log.facts) == ({}, [])
    assert worker.registry.get_sample_value("convoy_budget_total", {"what": "paused"}) == 1


@pytest.mark.parametrize(
    ("origin", "error"),
    [(JOB, Unavailable), (ACCOUNT, Unavailable), (GROUP, CeilingReached), (DAY, CeilingReached)],
)
def test_only_the_wait_for_other_jobs_calls_may_be_a_pause(origin, error):
    worker = Worker(origin)
    worker.hold(100)
    for may_pause, expected in ((True, error), (False, Unavailable)):
        with pytest.raises(Unavailable) as wait:
            worker.hold(1, may_pause=may_pause)
        assert wait.type is expected


@pytest.mark.parametrize(
    ("spent", "granted", "error"),
    [({TODAY: 50}, 50, CeilingReached), ({TODAY: 49}, 51, OverBudget), ({"job": 90}, 10, OverBudget)],
)
def test_a_reply_that_was_cut_off_waits_only_for_a_day_with_twice_the_room(spent, granted, error):
    worker = Worker(replace(DAY, budget=JOB.budget), spent)
    held = worker.hold(80, Need(usd(80), usd(1)))
    assert (held.worst, type(worker.budgets.cut_off(held, 9))) == (usd(granted), error)


@pytest.mark.parametrize(("origin", "granted"), [(JOB, 90), (DAY, 20)])
def test_a_jobs_only_agent_leaves_room_only_in_the_day(origin, granted):
    worker = Worker(origin)
    worker.log.agents = 1
    assert worker.hold(90, Need(usd(10), usd(1), usd(20))).worst == usd(granted)


@pytest.mark.parametrize(
    ("spent", "refused", "task", "ceiling", "starts"),
    [
        (50, 60, "task", 100, False),
        (50, 100, "task", 100, False),
        (50, 60, "task", 110, True),
        (10, 95, "task", 90, True),
        (90, 60, "other", 100, True),
        (91, 60, "other", 100, False),
    ],
)
def test_an_agent_does_not_start_only_to_wait_for_the_ceiling(spent, refused, task, ceiling, starts):
    worker = Worker(DAY, {TODAY: spent})
    with pytest.raises(CeilingReached):
        worker.hold(refused)
    worker.origin = replace(DAY, ceilings=Ceilings(fleet_day_usd=ceiling))
    start = partial(worker.budgets.check_start, replace(FREE, task_id=task))
    if not starts:
        with pytest.raises(CeilingReached):
            virtually(start)
        worker.hold(1)
    virtually(start)


@pytest.mark.parametrize(("stated", "cap"), [(0, 100), (7, 7)])
def test_a_running_job_follows_the_budget_of_its_group(stated, cap):
    worker = Worker(GROUP)
    worker.log.stated_usd = stated
    assert virtually(lambda: worker.budgets.with_ceilings(GROUP)).group_usd == cap


def test_a_cost_without_a_hold_is_booked_even_above_the_cap():
    worker = Worker(DAY)
    for origin, amount in ((FREE, 5), (DAY, 0), (DAY, 150)):
        virtually(partial(worker.budgets.book, origin, usd(amount), "reported"))
    assert worker.log.ledgers["job"] == Ledger(spent=usd(150), calls=1, assumed={"reported": 150 * NANO})
    assert worker.state(TODAY).spent == usd(150)


def test_a_hold_that_is_cancelled_after_it_was_stored_is_released():
    worker = Worker(JOB)
    change = worker.states.change

    async def change_and_cancel(name, how):
        answer = await change(name, how)
        if (await worker.states.look(name)).held:
            raise asyncio.CancelledError
        return answer

    worker.states.change = change_and_cancel
    with pytest.raises(asyncio.CancelledError):
        worker.hold(1)
    assert worker.state("job").held == {}


@pytest.mark.parametrize("origin", [JOB, ACCOUNT, GROUP, DAY])
def test_a_process_without_a_log_admits_no_call(origin):
    budgets = Budgets(LocalAtomicMap(clock), NO_LOG, ModelMetrics(CollectorRegistry()))
    with pytest.raises(Unavailable):
        virtually(lambda: budgets.hold(origin, usd(1)))


def test_a_log_that_hangs_is_given_up_after_one_reading():
    worker = Worker(JOB)
    worker.log.ledger = lambda _: asyncio.Event().wait()

    async def run():
        async with asyncio.timeout(READING_SECONDS + 1):
            await worker.budgets.hold(JOB, usd(1))

    with pytest.raises(Unavailable):
        virtually(run)


def test_the_log_has_the_estimate_of_each_attempt_until_its_cost_is_known():
    worker = Worker(JOB)
    meter = BudgetMeter(worker.budgets, worker.hold(30), usd(10))

    async def run():
        for _ in range(2):
            await meter.begin(lambda seconds: usd(5))
            meter.count(usd(1))
        renewing = asyncio.create_task(meter.keep())
        await asyncio.sleep(RENEW_SECONDS + 1)
        renewing.cancel()
        worker.log.away = lambda: BusError("away")
        await meter.begin(lambda seconds: usd(5))  # the call is on the log already

    virtually(run)
    assert ([fact.estimate for fact in worker.log.facts], meter.assumed) == ([usd(5), usd(6), usd(2)], ())


def call(worker, price, asked):
    async def answer(paid):
        reply = Reply(str(paid.max_output_tokens), USAGE, Stop.FINISHED)
        if paid.on_reply:
            paid.on_reply(reply)
        return reply

    role = Role("r", RoleKind.EDIT, "", "openai", model="m")
    model = SimpleNamespace(name="model", call=answer)
    provider = BudgetedProvider(model, role, price, worker.budgets)
    return virtually(lambda: provider.call(asked))


def test_a_ceiling_pauses_only_calls_that_cost_money():
    assert call(Worker(DAY, {TODAY: 101}), NO_CHARGE, replace(request(), origin=DAY)).stop is Stop.FINISHED
    worker = Worker(DAY)
    worker.hold(100)
    with pytest.raises(CeilingReached):
        call(worker, PRICE, replace(request(), origin=FREE))


def test_a_whole_reply_under_a_lowered_limit_is_that_of_the_original_prompt():
    replies = []
    origin = replace(FREE, budget=Budget(tokens=9_000))
    asked = replace(request(), max_output_tokens=16_000, origin=origin, on_reply=replies.append)
    reply = call(Worker(origin), PRICE, asked)
    assert int(reply.text) < 9_000
    assert (replies, reply.usage.prompt_sha256) == ([reply], fingerprint("model", asked))


def test_a_ceiling_also_stops_a_model_without_a_known_price():
    with pytest.raises(CeilingReached):
        call(Worker(DAY, {TODAY: 100}), None, replace(request(), origin=FREE))


def test_a_call_waits_while_another_process_reads_its_ledger():
    worker = Worker(JOB)
    virtually(
        lambda: worker.states.change("job", partial(begin_reading, epoch="other", seconds=READING_SECONDS))
    )
    with pytest.raises(Unavailable):
        worker.hold(1)
