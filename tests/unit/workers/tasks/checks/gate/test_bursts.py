"""Proposals that arrive in a burst share a run of the check, and one that comes alone does not wait."""

import asyncio

import pytest

from codeconvoy.workers.tasks.checks.gate.gate import burst_wait
from tests.support.fakes.workspaces import NAME
from tests.support.worlds.gate_world import GateWorld


@pytest.mark.parametrize(
    ("queued_at", "check_seconds", "wait"),
    [
        ([10_000], 10, 0),
        ([8_000, 10_000], 10, 0),
        ([10_000, 1_000, 9_800], 10, 1.5),
        ([9_000, 9_500], 10, 1.0),
        ([1_000, 1_100], 10, 0),
        ([9_000, 10_000], 600, 3),
        ([90_000, 90_001], 10, 1.5),
        ([10_000, 10_000], 0, 0),
    ],
)
def test_only_a_burst_is_waited_for_and_never_for_long(queued_at, check_seconds, wait):
    assert burst_wait(queued_at, 10_000, check_seconds) == pytest.approx(wait)


@pytest.mark.parametrize(("late", "runs"), [("c", [3]), ("cdefghijk", [8, 3])])
def test_a_late_proposal_of_a_burst_joins_the_batch_until_that_is_full(monkeypatch, late, runs):
    world, coming, sleep = GateWorld({"base": b"fine"}), list(late), asyncio.sleep
    asyncio.run(world.gate.record_pass(asyncio.run(world.log.view(NAME)), 600))

    async def arrive(seconds):
        if seconds > 1 and coming:
            world.queue(name := coming.pop(0), {name: b"fine"})
        await sleep(0)

    monkeypatch.setattr(asyncio, "sleep", arrive)
    for name in "ab":
        world.queue(name, {name: b"fine"})
    world.drain()
    while coming:
        world.queue(name := coming.pop(0), {name: b"fine"})
    world.drain()
    assert [request.prefix for request in world.requests] == runs
