"""Proposals that arrive in a burst share a run of the check."""

import asyncio

import pytest

from codeconvoy.workers.tasks.checks.gate.gate import burst_wait
from tests.support.worlds.gate_world import GateWorld


@pytest.mark.parametrize(
    ("queued_at", "check_seconds", "wait"),
    [
        (10_000, 10, 1.5),
        (9_500, 10, 1.0),
        (1_100, 10, 0),
        (10_000, 600, 3),
        (90_001, 10, 1.5),
        (10_000, 0, 0),
    ],
)
def test_the_wait_for_a_burst_is_a_small_part_of_the_check(queued_at, check_seconds, wait):
    assert burst_wait(queued_at, 10_000, check_seconds) == pytest.approx(wait)


@pytest.mark.parametrize(("late", "runs"), [("c", [3]), ("cdefghijklmnopqrs", [16, 3])])
def test_a_late_proposal_of_a_burst_joins_the_batch_until_that_is_full(monkeypatch, late, runs):
    world, coming, sleep = GateWorld({"base": b"fine"}), list(late), asyncio.sleep
    world.measure(600)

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
