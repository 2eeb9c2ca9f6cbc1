"""The coding agents that take too long to install for every run: each real program makes one edit."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from codeconvoy.workers.presets.presets import presets
from tests.support.agents.coding_agents import installed_agents
from tests.support.models.agent_model import editor
from tests.support.models.llm_server import ModelServer
from tests.support.processes.agent_jobs import CALC, FILES, KEY, Place
from tests.support.processes.fleets import CORE, ProcessFleet, unique_prefix
from tests.support.servers.services import erase_prefix

ROLE = """
[roles.{name}]
model = "{model}"
options = {{ argv = ["{agents}/{name}"], base_url = "{url}", price_in = 3, price_out = 15 }}
"""
INSTALL_SECONDS = 1_800
"""The first test waits for the installation."""
NAMES = sorted(presets().keys() - {"claude-code", "codex"})


@pytest.fixture(scope="module")
def shared(
    kafka: str, redis_server: str, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[tuple[ProcessFleet, ModelServer]]:
    prefix = unique_prefix()
    agents = installed_agents("more_agents")
    with ModelServer(model=editor, key=KEY) as server:
        models = {"gemini": ("gemini-2.5-pro", server.url)}
        others = ("gpt-5.4", f"{server.url}/v1")
        roles = ""
        for name in NAMES:
            model, url = models.get(name, others)
            roles += ROLE.format(name=name, agents=agents, model=model, url=url)
        keys = {"GEMINI_API_KEY": KEY, "OPENAI_API_KEY": KEY}
        directory = tmp_path_factory.mktemp("agents")
        with ProcessFleet(kafka, redis_server, prefix, directory, roles=roles, environment=keys) as started:
            started.start(*CORE)
            yield started, server
    erase_prefix(redis_server, prefix)


@pytest.mark.timeout(INSTALL_SECONDS)
@pytest.mark.parametrize("name", NAMES)
def test_the_real_program_makes_an_edit(
    shared: tuple[ProcessFleet, ModelServer], name: str, tmp_path: Path
) -> None:
    fleet, server = shared
    fleet.start(name)
    goal = 'In /checkout/calc.py replace "    return a - b" with "    return a + b".'
    files = Place(fleet, server, tmp_path).run({"role": name, "goal": goal})
    assert files == {**FILES, "calc.py": CALC.replace(b"a - b", b"a + b")}
