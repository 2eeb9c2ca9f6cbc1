"""Which draft is rescued, and which is not."""

import asyncio
from types import SimpleNamespace

import msgspec
import pytest
from msgspec.structs import replace

from codeconvoy.orchestrator.actions.by_hand import rescue
from codeconvoy.orchestrator.views.tasks import drafts
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import TaskStatus
from codeconvoy.schemas.proposals import GIT_HEAD, LeftOut
from codeconvoy.schemas.tasks import EditWork
from codeconvoy.workers.coding.turns.activities import Activity, RedisActivities
from tests.support.agents.agent_rounds import Agent


@pytest.mark.parametrize(("theirs", "named"), [(b"theirs\n", "in new"), (b"\0", "in new")])
def test_a_draft_with_open_conflicts_is_not_rescued(tmp_path, monkeypatch, theirs, named):
    agent = Agent(tmp_path)
    agent.task = replace(agent.task, path="", work=EditWork())
    agent.interrupt_round(lambda root: None)
    agent.world.edit({"new": theirs})
    agent.interrupt_round(lambda root: (root / "new").write_text("mine\n"))

    async def read_draft(fleet, state):
        return agent.former.proposal.payload, ()

    monkeypatch.setattr(drafts, "read_draft", read_draft)
    monkeypatch.setattr(rescue, "read_draft", read_draft)
    state = SimpleNamespace(task=agent.task, status=TaskStatus.FAILED, reason="")
    with pytest.raises(BadInput, match=f"open conflicts {named}.*convoy retry"):
        asyncio.run(rescue.rescue(None, state, None))
    assert asyncio.run(drafts.command_for_draft(None, state)) == "convoy task show {task} --diff"


def test_a_draft_that_was_made_on_a_base_branch_is_not_rescued(tmp_path, monkeypatch):
    agent = Agent(tmp_path)
    agent.task = replace(agent.task, path="", work=EditWork())
    agent.interrupt_round(lambda root: (root / "new").write_text("mine\n"))

    async def read_draft(fleet, state):
        return agent.former.proposal.payload, (LeftOut(path=GIT_HEAD, reason="it is at a base branch"),)

    monkeypatch.setattr(drafts, "read_draft", read_draft)
    monkeypatch.setattr(rescue, "read_draft", read_draft)
    state = SimpleNamespace(task=agent.task, status=TaskStatus.FAILED, reason="")
    with pytest.raises(BadInput, match="would undo later work"):
        asyncio.run(rescue.rescue(None, state, None))
    assert asyncio.run(drafts.command_for_draft(None, state)) == "convoy task show {task} --diff"


def test_the_draft_of_a_cancelled_task_is_read_after_its_agent_has_stopped(tmp_path):
    agent = Agent(tmp_path)
    stored = []
    looks = iter([True, True, False])
    agent.task = replace(agent.task, path="", work=EditWork())
    agent.interrupt_round(lambda root: (root / "new").write_text("mine\n"))

    async def mget(keys):
        if next(looks):
            return [msgspec.msgpack.encode(Activity())]
        stored.append(agent.former)
        return [None]

    async def draft(task_id):
        if stored:
            return stored[0]
        return None

    redis = SimpleNamespace(mget=mget)
    records = SimpleNamespace(draft=draft)
    fleet = SimpleNamespace(activities=lambda: RedisActivities(redis, ""), records=lambda: records)
    state = SimpleNamespace(task=agent.task, status=TaskStatus.CANCELLED)
    assert [edit.path for edit in asyncio.run(drafts.read_draft(fleet, state))[0].edits] == ["new"]


def test_work_that_is_only_in_a_worktree_is_named(tmp_path, monkeypatch):
    agent = Agent(tmp_path)
    agent.interrupt_round(lambda root: None)

    async def read_draft(fleet, state):
        return agent.former.proposal.payload, (LeftOut(path="a", reason="in worktree /w", patch=b"+"),)

    monkeypatch.setattr(rescue, "read_draft", read_draft)
    state = SimpleNamespace(task=agent.task, status=TaskStatus.FAILED, reason="")
    with pytest.raises(BadInput, match=r"a \(in worktree /w\).*convoy retry.*--diff"):
        asyncio.run(rescue.rescue(None, state, None))
