"""The orchestrator publishes its ceilings, folds the day's costs, and pauses the jobs that have to wait."""

import asyncio
from dataclasses import replace
from unittest.mock import AsyncMock, Mock

import pytest
from prometheus_client import CollectorRegistry

from codeconvoy.orchestrator.fleet.ceilings import (
    CLOCK_SKEW_MS,
    PUBLISH_SECONDS,
    REFRESH_SECONDS,
    FleetCeilings,
)
from codeconvoy.orchestrator.fleet.log_reader import LogReader
from codeconvoy.orchestrator.service import ceiling_watch
from codeconvoy.orchestrator.service.ceiling_watch import RENEW_MS, CeilingMetrics, CeilingWatch
from codeconvoy.schemas.budget import NANO, Amounts, Ceilings
from codeconvoy.schemas.errors import BusError, CeilingReached, Unavailable
from codeconvoy.schemas.job_facts import CallBegun, CallEnded, JobFact, WorkPaused
from codeconvoy.schemas.roles import Role, RoleKind
from codeconvoy.workers.llm.safeguards.budget_scopes import DAY_MS, day_name
from codeconvoy.workers.llm.safeguards.budget_state import BudgetState
from codeconvoy.workers.llm.safeguards.shared_state import LocalAtomicMap
from codeconvoy.workers.runtime.bus.protocol import TopicPartition
from tests.support.models.scripted_provider import clock, virtually
from tests.support.worlds.idle_fleet import append_fact, idle_fleet

DAY = 3
MIDNIGHT = DAY * DAY_MS


@pytest.fixture
def fleet(tmp_path):
    return idle_fleet(tmp_path, MIDNIGHT)


@pytest.fixture
def states(monkeypatch):
    states = LocalAtomicMap(clock)
    monkeypatch.setattr(ceiling_watch, "budget_states", lambda *_: states)
    return states


def with_ceilings(fleet, **ceilings):
    return replace(fleet, settings=replace(fleet.settings, ceilings=Ceilings(**ceilings)))


def spend(fleet, owner, usd, at=MIDNIGHT, day=0):
    call_id = f"{owner} {usd}"
    worst = Amounts(nano_usd=99 * NANO)
    append_fact(
        fleet, "job", CallBegun(call_id=call_id, task_id="", round=1, worst=worst, owner=owner, day=day), at
    )
    append_fact(fleet, "job", CallEnded(call_id=call_id, spent=Amounts(nano_usd=usd * NANO)), at)


def new_watch(fleet, jobs=None, registry=None):
    jobs = jobs or Mock(**{"waiting_jobs.return_value": {}})
    return CeilingWatch(fleet, FleetCeilings(fleet), jobs, CeilingMetrics(registry or CollectorRegistry()))


def test_a_worker_follows_the_published_ceilings_and_keeps_its_other_ones(fleet):
    worker = FleetCeilings(with_ceilings(fleet, job_usd=1, fleet_day_usd=9))

    async def run():
        await asyncio.sleep(10)
        assert (await worker.ceilings(are_needed=False)).job_usd == 1
        with pytest.raises(CeilingReached):
            await worker.ceilings(are_needed=True)
        for usd in (2, 3):
            await FleetCeilings(with_ceilings(fleet, job_usd=usd)).publish()
            assert await worker.ceilings(are_needed=True) == Ceilings(job_usd=2, fleet_day_usd=9)
        for _ in ("published", "lost"):
            await asyncio.sleep(REFRESH_SECONDS)
            assert (await worker.ceilings(are_needed=True)).job_usd == 3
            fleet.redis.values.clear()

    virtually(run)


def test_a_call_counts_once_for_the_day_that_has_admitted_it(fleet):
    source = FleetCeilings(fleet)

    def spent(day, owner=None):
        return virtually(lambda: source.ledger(day, day_name(day, owner))).total.usd

    spend(fleet, "ann", 1, MIDNIGHT - CLOCK_SKEW_MS, day=DAY)
    spend(fleet, "ann", 2, day=DAY - 1)
    assert spent(DAY) == 1
    spend(fleet, "bob", 4)
    assert [spent(DAY), spent(DAY, "ann"), spent(DAY, "bob"), spent(DAY - 1)] == [5, 1, 4, 2]


def test_a_reading_that_has_failed_continues_at_the_next_record(fleet, monkeypatch):
    async def fail_after_a_call(log, at, start, end):
        async for record in log.reread(at, start, 2):
            yield record
        raise BusError("away")

    source = FleetCeilings(fleet)
    spend(fleet, "ann", 1)
    spend(fleet, "ann", 2)
    with monkeypatch.context() as patch, pytest.raises(Unavailable):
        patch.setattr(LogReader, "records", fail_after_a_call)
        virtually(lambda: source.costs(DAY))
    assert virtually(lambda: source.ledger(DAY, day_name(DAY))).total.usd == 3


def test_offsets_without_a_record_are_read_only_once(fleet, monkeypatch):
    readings = []

    async def skip_the_last_offset(log, at, start, end):
        readings.append((start, end))
        async for record in log.reread(at, start, end - 1):
            yield record

    source = FleetCeilings(fleet)
    spend(fleet, "ann", 1)
    monkeypatch.setattr(LogReader, "records", skip_the_last_offset)
    for _ in range(2):
        virtually(lambda: source.costs(DAY))
    assert readings == [(0, 2)]


def test_the_used_shares_are_exported_also_after_an_outage(fleet, states, caplog):
    registry = CollectorRegistry()
    watch = new_watch(with_ceilings(fleet, owner_day_usd=4, fleet_day_usd=10), registry=registry)
    fleet.redis.getset = AsyncMock(side_effect=[OSError("no Redis"), None])
    spend(fleet, "ann", 1)
    spend(fleet, "bob", 2)

    async def run():
        async with asyncio.timeout(1.5 * PUBLISH_SECONDS):
            await watch.run()

    with pytest.raises(TimeoutError):
        virtually(run)
    [used] = registry.collect()
    assert {one.labels["owner"]: one.value for one in used.samples} == {"": 0.3, "ann": 0.25, "bob": 0.5}
    assert "no Redis" in caplog.text


def test_stored_states_are_dropped_only_at_a_start_with_other_ceilings(fleet, states, monkeypatch):
    forget = AsyncMock()
    monkeypatch.setattr(ceiling_watch, "forget_budget_states", forget)
    first, same, other = (new_watch(with_ceilings(fleet, job_usd=usd)) for usd in (1, 1, 2))
    for watch, drops in ((first, 0), (same, 0), (other, 1), (first, 1), (other, 1)):
        virtually(watch.update)
        assert forget.await_count == drops


def test_jobs_with_paid_roles_pause_while_their_owner_lacks_a_refused_amount(fleet, states):
    roles = {
        name: Role(
            name, RoleKind.EDIT, "", "openai", model="m", options={"price_in": price, "price_out": price}
        )
        for name, price in (("paid", "1"), ("free", "0"))
    }
    jobs = Mock(**{"waiting_jobs.return_value": {"ann": ["a", "b"], "bob": ["c"]}})
    watch = new_watch(replace(with_ceilings(fleet, owner_day_usd=1), roles=roles), jobs)

    async def run():
        for owner, spent in (("ann", 1), ("bob", 0)):
            state = BudgetState("epoch", spent=Amounts(nano_usd=spent), refused=NANO)
            await states.change(day_name(DAY, owner), lambda *_, state=state: (state, None))
        await watch.update()
        return await fleet.bus.reader().read(TopicPartition(fleet.topics.jobs, 0), 0, 9, 0)

    facts = [fleet.codec.decode(record.value, JobFact) for record in virtually(run)]
    assert [(fact.job_id, type(fact.payload)) for fact in facts] == [("a", WorkPaused), ("b", WorkPaused)]
    jobs.waiting_jobs.assert_called_once_with({"paid"}, MIDNIGHT + RENEW_MS)
