"""Whole jobs on two hosts with their own programs, one of which breaks and is repaired."""

import asyncio
import os
import shutil
from contextlib import contextmanager
from unittest.mock import patch

import pytest
from prometheus_client import CollectorRegistry

from codeconvoy.orchestrator.hosting.processes.component_kinds import WORKER
from codeconvoy.orchestrator.hosting.processes.components import ComponentMaker
from codeconvoy.workers.runtime.engine import sickness
from tests.support.processes.agent_jobs import Place
from tests.support.processes.fleets import CORE, until
from tests.support.worlds.hosted_fleet import HostedFleet

ROLES = '[roles.agent]\nkind = "edit"\nprovider = "agent"\noptions = { argv = ["tool"] }\n'
WORKS = "#!/bin/sh\necho done > new.txt\n"
MAX_JOBS = 25
"""A task's id decides which host gets it."""


@contextmanager
def host(fleet, folder, role):
    """Run a worker that has its own `tool`."""
    tool = folder / "bin" / "tool"
    tool.parent.mkdir(parents=True)
    tool.write_text(WORKS)
    tool.chmod(0o755)
    stop = asyncio.Event()
    registry = CollectorRegistry()

    async def start(parts):
        component = ComponentMaker(parts, folder.name, registry).make(WORKER, role)
        return component, asyncio.ensure_future((await component.start())(stop))

    async def end(_):
        stop.set()
        await running

    with patch.dict(os.environ, PATH=f"{tool.parent}:{os.environ['PATH']}"):
        component, running = fleet.ask(start)
        until(lambda: registry.get_sample_value("convoy_rebalances_total", {"engine": role}), "it has joined")
    try:
        yield component, tool
    finally:
        fleet.ask(end)


@pytest.mark.parametrize(
    ("role", "other", "fields"),
    [("agent", "runner", {}), ("runner", "agent", {"check": "tool 2>/dev/null || exit 3"})],
)
def test_jobs_succeed_beside_a_broken_host_which_returns(
    redis_server, tmp_path, monkeypatch, role, other, fields
):
    monkeypatch.setattr(sickness, "TEST_SECONDS", 0.5)  # only shortens the wait for its return
    with HostedFleet(redis_server, tmp_path, roles=ROLES) as fleet:
        fleet.share(*(name for name in CORE if name != "runner"))
        place = Place(fleet, None, tmp_path)
        with (
            host(fleet, tmp_path / "other", other),
            host(fleet, tmp_path / "good", role) as (good, _),
            host(fleet, tmp_path / "bad", role) as (bad, tool),
        ):
            tool.write_text("#!/bin/sh\nexit 127\n")
            for number in range(MAX_JOBS):
                # The hosts share a cache here, so each job needs a check that has not passed yet.
                own = {name: f"{command} # {number}" for name, command in fields.items()}
                task = {"role": "agent", "goal": "Add a file"}
                assert place.run(task, workspace=f"w{number}", max_rounds=1, **own)["new.txt"] == b"done\n"
                if bad.problems():
                    break
            [problem] = bad.problems()
            assert "bad is sick" in problem
            assert not good.problems()
            tool.write_text(WORKS)
            until(lambda: not bad.problems(), "the repaired host returns")


@pytest.mark.parametrize("fields", [{"script": "extra"}, {"check": "test ! -e new.txt || extra"}])
def test_a_tool_that_one_agent_host_lacks_costs_no_round(redis_server, tmp_path, monkeypatch, fields):
    moved = []
    monkeypatch.setattr(sickness.Sickness, "note_failure", lambda *failure: moved.append(failure))
    with HostedFleet(redis_server, tmp_path, roles=ROLES) as fleet:
        fleet.share(*(name for name in CORE if name != "runner"))
        place = Place(fleet, None, tmp_path)
        with (
            host(fleet, tmp_path / "runner", "runner") as (_, runners_tool),
            host(fleet, tmp_path / "good", "agent") as (_, good_tool),
            host(fleet, tmp_path / "bad", "agent") as (_, bad_tool),
        ):
            for tool in (runners_tool, good_tool):
                shutil.copy(tool, tool.with_name("extra"))
            for tool in (good_tool, bad_tool):  # a second turn would add a second line
                tool.write_text(WORKS.replace(">", ">>"))
            for number in range(MAX_JOBS):
                own = {name: f"{command} # {number}" for name, command in fields.items()}
                task = {"role": "agent", "goal": "Add a file"}
                assert place.run(task, workspace=f"w{number}", max_rounds=1, **own)["new.txt"] == b"done\n"
                if moved:
                    break
            assert moved
