"""The calls of a job without a budget reach its ledger, however they end, and never wait for it."""

import asyncio
from dataclasses import replace

import pytest

from codeconvoy.schemas.budget import Amounts
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.job_spec import Budget
from codeconvoy.workers.llm.provider import CallFailed, Failure, Origin
from codeconvoy.workers.llm.safeguards.cost_log import CostLoggingProvider
from tests.support.fakes.budget_log import Log
from tests.support.models.scripted_provider import Server, request, virtually

COST = Amounts(nano_usd=500, tokens=10)


class MeteredServer(Server):
    async def call(self, request):
        try:
            return await super().call(request)
        finally:
            if request.meter is not None:
                request.meter.count(COST, "estimated")


def call(server, log, budget=None):
    origin = Origin("w", "j", "t", 1, budget or Budget())
    return CostLoggingProvider(server, log).call(replace(request(), origin=origin))


@pytest.mark.parametrize("end", ["reply", "failure", "cancel"])
def test_a_call_is_written_however_it_ends(end):
    async def go():
        log = Log()
        failed = CallFailed(Failure.CONNECTION, "cut") if end == "failure" else None
        running = asyncio.create_task(call(MeteredServer(lambda now: failed), log))
        await asyncio.sleep(0.5)
        if end == "cancel":
            running.cancel()
        await asyncio.gather(running, return_exceptions=True)
        ledger = log.ledgers["j"]
        assert (ledger.spent, ledger.open, ledger.assumed) == (COST, {}, {"estimated": 500})

    virtually(go)


def test_a_reply_is_kept_if_the_log_is_unavailable(caplog):
    async def go():
        log = Log(away=lambda: Unavailable("Kafka", "it is down", "Start it"))
        assert (await call(MeteredServer(), log)).text == "done"

    virtually(go)
    assert "can't be written" in caplog.text


def test_free_calls_and_those_of_a_budget_are_not_written():
    async def go():
        log = Log()
        await call(Server(), log)
        await call(MeteredServer(), log, Budget(usd=1))
        assert log.facts == []

    virtually(go)
