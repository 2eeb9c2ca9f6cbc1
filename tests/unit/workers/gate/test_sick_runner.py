"""The gate tries another runner only if its control run fails."""

import pytest

from codeconvoy.schemas.errors import Relocated
from codeconvoy.schemas.gate_records import CheckOutcome
from codeconvoy.workers.gate.evidence import CheckRun
from codeconvoy.workers.relocation import FailedTry, Relocation, relocatable
from tests.support.worlds.gate_world import GateWorld


async def lack_tool(request):
    return CheckRun(CheckOutcome.FAILED, "exit status 3", exit_code=3)


def test_a_red_change_stays_on_its_runner():
    world = GateWorld({"a": b""})
    world.queue("t", {"a": b"broken"})
    with relocatable(Relocation(other_workers=lambda: ["other"])):
        world.drain()
    assert world.blamed() == {"t"}


def test_a_runner_without_a_tool_blames_neither_the_change_nor_the_head():
    world = GateWorld({"a": b""})
    world.queue("t", {"a": b"fine"})
    world.interfere = lack_tool
    first = Relocation(other_workers=lambda: ["other"])
    with relocatable(first), pytest.raises(Relocated):
        world.drain()
    assert (world.blamed(), world.state.red) == (set(), None)
    assert not world.loop.run_until_complete(first.suspicion.self_test())

    world.interfere = None
    assert world.loop.run_until_complete(first.suspicion.self_test())
    failed = FailedTry("first", "host", first.suspicion.step, 1)
    reported = []
    with relocatable(Relocation([failed], on_success=reported.append)):
        world.drain()
    assert (world.state.green, reported) == (1, [failed])
