"""A worker that can't run a job's hooks passes on each task of that job."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from codeconvoy.schemas.errors import Relocated
from codeconvoy.schemas.parts.votes import HeldProposal
from codeconvoy.schemas.tasks import AddTestsWork, EditWork
from codeconvoy.workers.checks.hooks.runner import HookRunner
from codeconvoy.workers.coding.rounds.agent_setup import AgentRuns
from codeconvoy.workers.machine.relocation import Relocation, relocatable
from tests.support.worlds.task_world import a_task

TESTS = AddTestsWork(held=HeldProposal(proposal=0, snapshot=0), writes=(), test_directory="")


@pytest.mark.parametrize("work", [EditWork(), TESTS], ids=["author", "tester"])
def test_the_hooks_are_tried_until_a_task_stays(monkeypatch, work):
    trial = AsyncMock(side_effect=["tool: not found", "tool: not found", ""])
    monkeypatch.setattr(HookRunner, "find_problem", trial)
    task = replace(a_task(work), hooks="tool")
    runs = SimpleNamespace(task=task, commands=None, tools=SimpleNamespace(tried_hooks={}))

    def start():
        with relocatable(Relocation(other_workers=lambda: ["other"])):
            asyncio.run(AgentRuns._try_hooks(runs, None))

    for _ in range(2):
        with pytest.raises(Relocated):
            start()
    start()
    start()
    assert trial.await_count == 3
