"""An agent that has had a connection moves only if its connection stays lost. Time is virtual."""

from contextlib import nullcontext
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from codeconvoy.schemas.errors import Outage
from codeconvoy.workers.llm.provider import CallFailed, Failure
from codeconvoy.workers.llm.proxy.call_retries import WAIT_SECONDS, Waits
from codeconvoy.workers.machine.relocation import Relocation, relocatable
from tests.support.models.scripted_provider import clock, request, virtually


@pytest.mark.parametrize(
    ("seconds", "others", "moves"), [(8, ["other"], False), (60, ["other"], True), (60, [], False)]
)
@pytest.mark.parametrize("is_cut", [False, True])
def test_an_agent_moves_if_its_connection_stays_lost_and_another_worker_runs(seconds, others, moves, is_cut):
    async def ask(waits, outage):
        ends = clock() + outage

        async def call(_):
            if clock() < ends:
                raise CallFailed(Failure.CONNECTION, "no route", is_sent=is_cut)
            return "reply"

        receiver = Mock(has_begun=False, is_gone=lambda: False)
        assert await waits.call(SimpleNamespace(call=call), request(), receiver) == "reply"

    async def go():
        with relocatable(Relocation(other_workers=lambda: others)):
            waits = Waits("vendor", WAIT_SECONDS)
        if not is_cut:
            await ask(waits, 0)
        with pytest.raises(Outage) if moves else nullcontext():
            for _ in range(3):  # short losses don't add up
                await ask(waits, seconds)

    virtually(go)
