"""A denied command ends a task early only if it may have kept the agent from all work."""

import asyncio
from unittest.mock import AsyncMock

import pytest

from codeconvoy.schemas.errors import AgentError
from codeconvoy.workers.coding.programs.printed_events import Progress
from codeconvoy.workers.coding.turns.failures import Objection
from codeconvoy.workers.coding.turns.turn import Ended
from tests.support.agents.agent_rounds import Agent


@pytest.mark.parametrize("has_edited", [True, False])
def test_an_agent_that_could_edit_despite_a_denial_keeps_its_rounds(tmp_path, has_edited):
    run = Agent(tmp_path).begin(lambda root: None).run
    turns = [Ended(Progress(has_ended=True, denied=denied)) for denied in (("git push",), (), ())]
    run._run_turn = AsyncMock(side_effect=turns)
    unchanged = Objection("it changed nothing", "", lacks_work=True)
    first = Objection("it left a conflict marker", "") if has_edited else unchanged
    with pytest.raises(AgentError, match="not allowed to use git push") as raised:
        asyncio.run(run.complete("goal", AsyncMock(side_effect=[first, unchanged, unchanged])))
    assert raised.value.retryable == has_edited
