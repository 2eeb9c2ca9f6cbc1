"""What the gate may conclude from a pass that it has not made itself."""

import asyncio

from codeconvoy.schemas.gate_records import CheckOutcome
from codeconvoy.workers.isolation.checkouts.passes import Reuse
from codeconvoy.workers.tasks.checks.gate import gate
from codeconvoy.workers.tasks.checks.gate.search import CheckRun
from tests.support.gate_world import GateWorld, report_of
from tests.support.task_world import NAME

REMEMBERED = CheckRun(CheckOutcome.PASSED, "ok", is_remembered=True, has_older_pass=True)
INFERRED = CheckRun(CheckOutcome.PASSED, "ok", has_older_pass=True, is_inferred=True)


def test_a_remembered_pass_is_green_and_no_run_but_blame_gets_a_fresh_one() -> None:
    world = GateWorld({"a": b""})

    async def remember(request):
        is_first = request.stack.head.changes == 0 and request.prefix == 1
        return REMEMBERED if is_first and request.reuse is not Reuse.NONE else None

    world.interfere = remember
    world.queue("sound", {"b": b"fine"})
    world.queue("faulty", {"c": b"broken"})
    world.drain()
    assert (world.state.green, world.blamed()) == (1, {"faulty"})
    runs = [(one.stack.head.changes, one.prefix, one.reuse is Reuse.NONE) for one in world.requests]
    assert runs == [(0, 2, False), (0, 1, False), (1, 0, True), (1, 1, False)]
    assert world.state.runs == 3


def inferring_world(files=None) -> GateWorld:
    world = GateWorld(files or {"a": b""})

    async def infer(request):
        return INFERRED if request.reuse is Reuse.SAME_INPUTS else None

    world.interfere = infer
    return world


def test_a_batch_for_which_a_command_was_left_out_is_not_green() -> None:
    world = inferring_world()
    for name, content in (("unseen", b"broken"), ("next", b"fine")):
        world.queue(name, {name: content})
        world.drain()
    assert (world.log.workspace.changes, world.state.green) == (2, 0)
    final = asyncio.run(world.gate.check_head(asyncio.run(world.log.view(NAME)), 2, 100))
    assert (final.passed, world.state.green, world.state.red) == (False, 0, 2)


def test_all_commands_run_again_if_green_has_long_stayed_behind(monkeypatch) -> None:
    monkeypatch.setattr(gate, "MAX_INFERRED_SECONDS", -1)
    world, greens = inferring_world(), []
    for name in "bcd":
        world.queue(name, {name: b"fine"})
        world.drain()
        greens.append(world.state.green)
    assert greens == [0, 2, 2]


def test_no_command_is_left_out_before_the_first_green_snapshot() -> None:
    """Until then, a job that is cancelled publishes all that has landed."""
    world = inferring_world({"a": b"broken"})
    world.queue("repair", {"a": b"fine"})
    world.drain()
    assert world.state.green == 1


def test_a_run_that_was_stopped_early_does_not_show_that_a_change_is_no_worse() -> None:
    world = GateWorld({"a": b""}, has_report=True)

    async def lint_has_begun_to_fail(request):
        failed = ["lint"] + ["slow"] * (request.prefix > 0 and not request.stops_early)
        report = report_of(failed, ["quick"])
        return CheckRun(CheckOutcome.FAILED, "failed", report, is_incomplete=request.stops_early)

    world.interfere = lint_has_begun_to_fail
    world.queue("faulty", {"b": b"breaks the slow command"})
    world.drain()
    assert (world.log.workspace.changes, world.blamed()) == (0, {"faulty"})
