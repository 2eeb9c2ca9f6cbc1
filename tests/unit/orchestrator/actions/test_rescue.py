"""A draft with open conflicts is not proposed as it is."""

import asyncio
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from codeconvoy.orchestrator.actions import rescue
from codeconvoy.orchestrator.views import drafts
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import TaskStatus
from codeconvoy.schemas.tasks import EditWork
from tests.support.agent_rounds import Agent


@pytest.mark.parametrize(("theirs", "named"), [(b"theirs\n", "in new"), (b"\0", "in new~yours")])
def test_a_draft_with_open_conflicts_is_not_rescued(tmp_path, monkeypatch, theirs, named):
    agent = Agent(tmp_path)
    agent.task = replace(agent.task, path="", work=EditWork())
    agent.interrupt_round(lambda root: None)
    agent.world.edit({"new": theirs})
    agent.interrupt_round(lambda root: (root / "new").write_text("mine\n"))

    async def read_draft(fleet, task):
        return agent.former.proposal.payload, ()

    monkeypatch.setattr(drafts, "read_draft", read_draft)
    monkeypatch.setattr(rescue, "read_draft", read_draft)
    with pytest.raises(BadInput, match=f"open conflicts {named}.*convoy retry"):
        asyncio.run(rescue.rescue(None, SimpleNamespace(task=agent.task, status=TaskStatus.FAILED)))
    assert asyncio.run(drafts.command_for_draft(None, agent.task)) == "convoy task show {task} --diff"
