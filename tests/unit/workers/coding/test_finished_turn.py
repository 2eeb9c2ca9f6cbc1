"""A turn that an outage has kept from being judged is not paid for again."""

import asyncio
from shutil import rmtree
from types import SimpleNamespace
from unittest.mock import AsyncMock, patch

import pytest
from msgspec.structs import replace

from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.errors import Outage
from codeconvoy.workers.coding.rounds.agent_check import AgentCheck
from tests.support.agents.agent_rounds import Agent


@pytest.mark.extended
@pytest.mark.parametrize(("next_round", "turns"), [(1, 0), (2, 1)])
def test_the_same_round_goes_on_without_its_agent(tmp_path, next_round, turns):
    agent = Agent(tmp_path)
    work = agent.begin(lambda root: (root / "b.py").write_text("x = 2\n"))
    work.tools.redact = str
    work.tools.writer = SimpleNamespace(
        record=lambda task, payload: replace(agent.world.record(payload, task.task_id), round=task.round)
    )
    outage = AsyncMock(side_effect=Outage("package index", "it is down", "Wait"))
    with patch.object(AgentCheck, "failure", outage), pytest.raises(Outage):
        asyncio.run(work.complete(None))
    agent.former = asyncio.run(work.collect_draft())
    rmtree(work.checkout.path)

    agent.task = replace(agent.task, round=next_round - 1)
    paid = []
    assert agent.do_round(paid.append) is AnswerKind.LANDED
    assert agent.content("b.py") == b"x = 2\n"
    assert len(paid) == turns
