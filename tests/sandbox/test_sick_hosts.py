"""Whole jobs on two hosts with their own programs, one of which breaks and is repaired."""

import asyncio
import os
import shutil
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import partial
from unittest.mock import patch

import pytest
from prometheus_client import CollectorRegistry

from codeconvoy.orchestrator.hosting.processes.component_kinds import WORKER
from codeconvoy.orchestrator.hosting.processes.components import ComponentMaker
from codeconvoy.workers.llm.proxy import call_retries
from codeconvoy.workers.runtime.engine import sickness
from tests.support.agents.agent_roles import KEYS, real_roles
from tests.support.models.agent_model import editor, results
from tests.support.models.llm_server import DROP, ModelServer
from tests.support.processes.agent_jobs import KEY, Place
from tests.support.processes.fleets import CORE, until
from tests.support.worlds.hosted_fleet import HostedFleet

ROLES = '[roles.agent]\nkind = "edit"\nprovider = "agent"\noptions = { argv = ["tool"] }\n'
WORKS = '#!/bin/sh\n[ "$1" = --check ] || echo done > new.txt\n'
"""As a check it writes nothing, since a file that the check writes does not land."""
MODEL_ROLES = """
[roles.agent]
kind = "edit"
provider = "agent"
model = "claude-sonnet-4-5"
options = { preset = "claude-code", argv = ["tool", "run"], check_at_start = false }
"""
ASKS_MODEL = """#!/usr/bin/env python3
import json, os, urllib.request
body = {"model": "claude-sonnet-4-5", "max_tokens": 9, "messages": [{"role": "user", "content": "Go"}]}
urllib.request.urlopen(os.environ["ANTHROPIC_BASE_URL"] + "/v1/messages", json.dumps(body).encode())
open("new.txt", "a").write("done")
print(json.dumps({"type": "result", "subtype": "success", "result": "Done"}))
"""
MAX_JOBS = 25
"""A task's id decides which host gets it."""


@contextmanager
def host(fleet, folder, role, *programs, **options):
    """Run a worker that has its own `tool`, these further programs, and these options of its role."""
    tool = folder / "bin" / "tool"
    tool.parent.mkdir(parents=True)
    tool.write_text(WORKS)
    tool.chmod(0o755)
    for name in programs:  # its peers would learn of a later install only with their next heartbeats
        shutil.copy(tool, tool.with_name(name))
    stop = asyncio.Event()
    registry = CollectorRegistry()

    async def start(parts):
        if options:
            own = replace(parts.roles[role], options={**parts.roles[role].options, **options})
            parts = replace(parts, roles={**parts.roles, role: own})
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
    [("agent", "runner", {}), ("runner", "agent", {"check": "tool --check 2>/dev/null || exit 3"})],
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


@pytest.mark.parametrize(
    "fields",
    [
        {"script": "extra"},
        {"check": "test ! -e new.txt || extra"},
        {"check": "test ! -e new.txt || extra 2>/dev/null || exit 3"},
        {"prepare": "test ! -e new.txt || extra", "hooks": "true"},
    ],
)
def test_a_tool_that_one_agent_host_lacks_costs_no_round(redis_server, tmp_path, monkeypatch, fields):
    moved = []
    monkeypatch.setattr(sickness.Sickness, "note_failure", lambda *failure: moved.append(failure))
    with HostedFleet(redis_server, tmp_path, roles=ROLES) as fleet:
        fleet.share(*(name for name in CORE if name != "runner"))
        place = Place(fleet, None, tmp_path)
        with (
            host(fleet, tmp_path / "runner", "runner", "extra"),
            host(fleet, tmp_path / "good", "agent", "extra") as (_, good_tool),
            host(fleet, tmp_path / "bad", "agent") as (_, bad_tool),
        ):
            for tool in (good_tool, bad_tool):  # a second turn would add a second line
                tool.write_text(WORKS.replace(">", ">>"))
            for number in range(MAX_JOBS):
                own = {name: f"{command} # {number}" for name, command in fields.items()}
                task = {"role": "agent", "goal": "Add a file"}
                assert place.run(task, workspace=f"w{number}", max_rounds=1, **own)["new.txt"] == b"done\n"
                if moved:
                    break
            assert moved


@pytest.mark.extended
@pytest.mark.parametrize("fault", ["key", "network"])
def test_a_task_leaves_a_host_that_cannot_call_its_model(redis_server, tmp_path, monkeypatch, fault):
    confirmed = []
    monkeypatch.setattr(sickness.Sickness, "note_success_elsewhere", lambda *news: confirmed.append(news))
    keys = {"ANTHROPIC_API_KEY": "secret"}
    with (
        ModelServer() as good,
        ModelServer(key="renewed") as bad,
        HostedFleet(redis_server, tmp_path, roles=MODEL_ROLES, environment=keys) as fleet,
        ExitStack() as stack,
    ):
        fleet.share(*CORE)
        place = Place(fleet, None, tmp_path)
        for name, server in {"good": good, "bad": bad}.items():
            _, tool = stack.enter_context(host(fleet, tmp_path / name, "agent", base_url=server.url))
            tool.write_text(ASKS_MODEL)
        if fault == "network":
            stack.enter_context(bad.refusing())
        for number in range(MAX_JOBS):
            task = {"role": "agent", "goal": "Add a file"}
            assert place.run(task, workspace=f"w{number}", max_rounds=1)["new.txt"] == b"done"
            assert len(good.asked) == number + 1
            if confirmed:
                break
        assert confirmed


@pytest.mark.agents
@pytest.mark.parametrize(("role", "path"), [("claude-code", ""), ("codex", "/v1")])
def test_an_agent_that_loses_its_connection_continues_on_another_host(
    redis_server, tmp_path, monkeypatch, role, path
):
    monkeypatch.setattr(call_retries, "RECONNECT_SECONDS", 0)  # only shortens the wait
    paid = []

    def answer(server, asked):
        if paid == [(server, 0), (server, 1)]:
            stack.enter_context(server.refusing())
            return DROP
        paid.append((server, results(asked)))
        return editor(asked)

    with (
        ModelServer(key=KEY) as one,
        ModelServer(key=KEY) as two,
        HostedFleet(redis_server, tmp_path, roles=real_roles(one.url), environment=KEYS) as fleet,
        ExitStack() as stack,
    ):
        fleet.share(*CORE)
        for name, server in {"one": one, "two": two}.items():
            server.model = partial(answer, server)
            # Until the hosts know of each other, the task stays, and may have to wait for the breaker.
            options = {"base_url": server.url + path, "breaker_seconds": "0.5"}
            stack.enter_context(host(fleet, tmp_path / name, role, **options))
        task = {"role": role, "goal": "\n".join(f"RUN echo {step} >> new.txt" for step in range(3))}
        assert Place(fleet, None, tmp_path).run(task, max_rounds=1)["new.txt"] == b"0\n1\n2\n"
    assert [step for _, step in paid] == [0, 1, 2, 3]
    assert {server for server, _ in paid} == {one, two}
