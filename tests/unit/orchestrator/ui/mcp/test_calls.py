"""The time limit of a tool call, on a virtual clock."""

import asyncio
from unittest.mock import Mock

import pytest

from codeconvoy.orchestrator.ui.mcp.calls import ToolCalls, ToolError
from tests.support.models.scripted_provider import clock, virtually


def test_a_call_ends_before_its_client_gives_up_after_a_minute():
    async def go():
        calls = ToolCalls(Mock())
        assert await calls.answer(lambda _: asyncio.sleep(45, "slow"), clock()) == '"slow"'
        with pytest.raises(ToolError, match="Make the same call again"):
            await calls.answer(lambda _: asyncio.sleep(59), clock())

    virtually(go)
