"""`convoy doctor --call-models` makes one turn of the real Claude Code and Codex, without a fleet."""

import asyncio
import os
import re
from dataclasses import replace

import pytest

from codeconvoy.orchestrator.admin.operations.doctor import examine
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.workers.coding.turns import trial_turn
from tests.support.agents.agent_roles import COSTLY, KEYS, SED_ROLE, real_roles
from tests.support.models.agent_model import editor, perform
from tests.support.models.llm_server import ModelServer, status
from tests.support.processes.agent_jobs import KEY


@pytest.fixture
def server():
    with ModelServer(model=editor, key=KEY) as server:
        yield server


@pytest.fixture
def turns(server, tmp_path, monkeypatch):
    """Return a function that runs the doctor with a roles file, and returns its findings about turns."""

    def run(roles):
        (tmp_path / "roles.toml").write_text(roles)
        places = {"HOME": "", "CONVOY_ROLES": "roles.toml", "CONVOY_DATA": "data", "CONVOY_CACHE": "cache"}
        for name, path in places.items():
            monkeypatch.setenv(name, str(tmp_path / path))
        urls = {"ANTHROPIC_BASE_URL": server.url, "OPENAI_BASE_URL": f"{server.url}/v1"}
        for name, value in (KEYS | urls).items():
            monkeypatch.setenv(name, value)
        findings = asyncio.run(examine(load_settings(kafka="", redis=""), os.environ, calls_models=True))
        assert KEY[:12] not in str(findings)
        return [finding for finding in findings if finding.what == "agent turn"]

    return run


@pytest.mark.agents
def test_each_agent_makes_one_call_and_is_named_with_its_version(server, turns):
    claude, codex = turns(real_roles(server.url))
    assert re.match(r"claude-code \(Claude Code \d\S+\) answered, \d+ tokens in", claude.says)
    assert re.match(r"codex \(Codex \d\S+\) answered, \d+ tokens in", codex.says)
    assert len(server.asked) == 2


@pytest.mark.agents
@pytest.mark.parametrize(("http", "cause"), [(401, "the key is not accepted"), (400, "gateway.invalid")])
def test_a_refusal_is_reported_without_the_secrets_that_the_server_echoes(server, turns, http, cause):
    server.model = lambda asked: status(http, message=f"https://my-login@gateway.invalid {KEY * 30}")
    findings = turns(real_roles(server.url))
    assert [(finding.grade, cause in finding.says) for finding in findings] == [("bad", True)] * 2
    assert "my-login" not in str(findings)


@pytest.mark.agents
def test_an_agent_that_goes_on_is_stopped_at_the_limit_of_cost(server, turns):
    server.model = lambda asked: replace(perform(asked, "RUN true\n" * 9), usage=COSTLY)
    findings = turns(real_roles(server.url))
    assert ["limit of cost" in finding.says for finding in findings] == [True, True]
    assert len(server.asked) == 2


@pytest.mark.parametrize(
    ("script", "seconds", "cause"), [("sleep 600", 1, "has not ended"), ("true", 60, "without a reply")]
)
def test_a_program_that_calls_no_model_fails(server, turns, monkeypatch, script, seconds, cause):
    monkeypatch.setattr(trial_turn, "TRIAL_SECONDS", seconds)
    options = f'argv = ["sh", "-c", "{script}"], key = "openai", base_url = "{server.url}/v1"'
    [finding] = turns(f'[roles.own]\nkind = "edit"\nprovider = "agent"\noptions = {{ {options} }}')
    assert finding.grade == "bad"
    assert cause in finding.says


def test_it_is_noted_if_no_agent_was_tried(turns):
    [finding] = turns(SED_ROLE)
    assert (finding.grade, finding.says[:10]) == ("note", "not tried:")
