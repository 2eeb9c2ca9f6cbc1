"""The gate checks the user's commits between its steps."""

from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock

from codeconvoy.schemas.proposals import Proposed
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import FollowWork
from codeconvoy.workers.tasks.git_work.early_commits import MergedCommit
from tests.support.worlds.gate_world import GateWorld
from tests.support.worlds.task_world import a_task


def test_the_queue_is_served_between_two_commits():
    world = GateWorld({"a": b"1"})

    async def take_in(task, commit, land):
        head = await world.log.view(task.workspace)
        proposed = Proposed(snapshot=head.changes, commit=commit, result=Worked())
        await land(MergedCommit(head, proposed, {}, AsyncMock(return_value=None)))

    runner = replace(world.executor, commits=SimpleNamespace(take_in=take_in))
    world.queue("agent", {"b": b"2"})
    for commit in ("first", "second"):
        world.loop.run_until_complete(runner.execute(a_task(FollowWork(commit=commit), task_id=commit)))
    assert [run.stack.items[0].entry.task_id for run in world.requests] == ["first", "agent", "second"]
    assert world.holds()["b"] == b"2"
