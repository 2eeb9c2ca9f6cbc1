"""The gate tries another runner only if its control run fails, or a program is missing."""

from unittest.mock import AsyncMock

import pytest

from codeconvoy.schemas.errors import Relocated
from codeconvoy.schemas.parts.gate_records import CheckOutcome
from codeconvoy.workers.consumers.gate.evidence import CheckRun
from codeconvoy.workers.machine.relocation import FailedTry, Relocation, relocatable
from codeconvoy.workers.result.last_check import Control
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


@pytest.mark.parametrize("other_has_tool", [True, False])
def test_a_tool_that_only_the_change_needs_is_looked_for_on_another_runner(other_has_tool):
    async def lack_new_tool(request):
        if request.prefix:
            return CheckRun(CheckOutcome.FAILED, "tool: not found", exit_code=127)
        return CheckRun(CheckOutcome.PASSED)

    world = GateWorld({"a": b""})
    world.queue("t", {"a": b"fine"})
    world.interfere = lack_new_tool
    first = Relocation(other_workers=lambda: ["other"])
    with relocatable(first), pytest.raises(Relocated):
        world.drain()
    assert not world.blamed()

    world.interfere = None if other_has_tool else lack_new_tool
    failed = FailedTry("first", "host", first.suspicion.step, 1)
    reported = []
    with relocatable(Relocation([failed], lambda: ["first"], reported.append)):
        world.drain()
    assert (world.blamed(), reported) == ((set(), [failed]) if other_has_tool else ({"t"}, []))


@pytest.mark.parametrize(
    ("status", "control_outcome"), [(3, CheckOutcome.FAILED), (127, CheckOutcome.PASSED)]
)
def test_a_last_check_leaves_a_runner_without_its_tool(status, control_outcome):
    world = GateWorld({"a": b""})
    world.queue("t", {"a": b"fine"})
    world.drain()
    world.interfere = AsyncMock(return_value=CheckRun(CheckOutcome.FAILED, "no tool", exit_code=status))
    control = AsyncMock(return_value=Control(AsyncMock(return_value=CheckRun(control_outcome)), (), True))
    first = Relocation(other_workers=lambda: ["other"])
    with relocatable(first), pytest.raises(Relocated):
        world.last_check(control, is_fresh=True)
    assert world.state.red is None

    world.interfere = None
    failed = FailedTry("first", "host", first.suspicion.step, 1)
    reported = []
    with relocatable(Relocation([failed], on_success=reported.append)):
        assert world.last_check(control, is_fresh=True).passed
    assert reported == [failed]


def test_a_runner_that_appears_later_tries_a_head_that_has_passed_and_then_failed():
    world = GateWorld({"a": b""})
    world.queue("t", {"a": b"fine"})
    world.interfere = lack_tool
    alone_at_first = Relocation(other_workers=lambda: [] if world.state.red is None else ["other"])
    with relocatable(alone_at_first), pytest.raises(Relocated):
        world.drain()

    world.interfere = None
    with relocatable(Relocation([FailedTry("first", "host", alone_at_first.suspicion.step, 1)])):
        world.drain()
    assert (world.blamed(), world.state.green, world.state.red) == (set(), 1, None)


def test_a_red_change_is_blamed_only_after_a_runner_with_more_programs_has_tried_it():
    world = GateWorld({"a": b""})
    world.queue("t", {"a": b"broken"})
    first = Relocation(with_more_programs=lambda: ["other"])
    with relocatable(first), pytest.raises(Relocated):
        world.drain()
    assert not world.blamed()

    failed = FailedTry("first", "host", first.suspicion.step, 1, first.suspicion.among)
    with relocatable(Relocation([failed], lambda: ["first"], with_more_programs=lambda: ["first"])):
        world.drain()
    assert world.blamed() == {"t"}
