"""The parts of a set are merged into one proposal, on which their authors can build."""

import asyncio

from msgspec.structs import replace

from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.job.branch.gate import gate_task
from codeconvoy.schemas.job_facts import Queued
from codeconvoy.schemas.proposals import Proposed, Terms
from codeconvoy.schemas.tasks import JoinWork
from codeconvoy.workers.consumers.gate.joining import join_parts
from codeconvoy.workers.consumers.gate.queued_base import find_joint_base
from tests.support.fakes.workspaces import NAME
from tests.support.worlds.gate_world import GateWorld

LINES = b"first\n\n\n\nlast\n"


def hold(world: GateWorld, task: str, files: dict[str, bytes]) -> int:
    answer = world.queue(task, files, together="port", summary=f"Write {task}").answer
    assert answer.kind is AnswerKind.HELD
    return answer.held


def join(world: GateWorld, *parts: int) -> Proposed:
    """Join parts in the second round of the task `a`."""
    task = gate_task(NAME, "j", Queued(task_id="a", round=2, proposal=0))
    task = replace(task, terms=Terms(is_gated=True, together="port"))
    return asyncio.run(join_parts(world.files, world.log, task, JoinWork(parts=parts)))


def test_parts_that_fail_alone_land_as_one_change_after_one_run():
    world = GateWorld({"list": LINES})
    a = hold(world, "a", {"a": b"needs b", "list": LINES.replace(b"first", b"A")})
    b = hold(world, "b", {"b": b"needs a", "list": LINES.replace(b"last", b"B")})
    world.log.add(world.record(join(world, a, b), "a", 2))
    world.drain()
    assert world.holds() == {"a": b"needs b", "b": b"needs a", "list": b"A\n\n\n\nB\n"}
    assert (world.state.green, len(world.requests)) == (1, 1)


def test_a_joint_change_has_the_title_of_its_first_member_whoever_has_ended_first():
    world = GateWorld({"list": LINES})
    b = hold(world, "b", {"b": b"B"})
    a = hold(world, "a", {"a": b"A"})
    assert join(world, a, b).message == "Write a (+1 more)\n\nWrite a\n\nWrite b"


def test_the_output_of_a_failed_joint_change_has_no_advice_for_a_single_author():
    world = GateWorld({"list": LINES})
    parts = hold(world, "a", {"a": b"broken"}), hold(world, "b", {"b": b"B"})
    world.log.add(world.record(join(world, *parts), "a", 2))
    world.drain(disputes=False)
    answer = world.log.workspace.round("a").answer
    assert answer.is_early
    assert "keep the change" not in answer.check_output


def test_a_carrier_whose_part_conflicts_gets_the_joint_change_as_the_work_of_others():
    world = GateWorld({"list": LINES})
    b = hold(world, "b", {"list": b"B\n"})
    a = hold(world, "a", {"a": b"own", "list": b"A\n"})
    answer = world.log.add(world.record(join(world, a, b), "a", 2)).answer
    assert (answer.kind, [misfit.task_id for misfit in answer.misfits]) == (AnswerKind.HELD, ["a"])
    (joint,) = asyncio.run(find_joint_base(world.log, world.log, NAME, answer.held)).landed
    assert [file.path for file in joint.files] == ["list"]
    assert (joint.task_id, joint.has_work_of("a", 1), joint.has_work_of("b", 1)) == ("", False, True)
