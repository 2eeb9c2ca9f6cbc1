"""The real Claude Code and Codex with a cloud's account, whose token expires in the middle of a job.

Each agent runs in the product's sandbox, whose network has only loopback.
"""

import os
from dataclasses import replace

import pytest

from tests.support.agents.coding_agents import installed_agents
from tests.support.models.agent_model import editor, results
from tests.support.models.cloud_server import CloudServer
from tests.support.processes.agent_jobs import Place
from tests.support.processes.fleets import CORE, ProcessFleet

pytestmark = pytest.mark.agents

GOAL = "RUN echo one > first.txt\nRUN (env; cat ~/.c*/*.json ~/.aws/*) > seen.txt 2>&1; true"


@pytest.mark.parametrize(
    ("cloud", "role", "model", "usd_per_million"),
    [
        ("bedrock", "claude-code", "eu.anthropic.claude-sonnet-4-5-20250929-v1:0", 3.3),
        ("mantle", "claude-code", "anthropic.claude-haiku-4-5", 1.1),
        ("vertex", "claude-code", "claude-sonnet-4-5@20250929", 3.3),
        ("foundry", "claude-code", "shop-deployment", None),
        ("azure", "codex", "shop-deployment", None),
    ],
)
def test_a_job_outlives_its_token(cloud, role, model, usd_per_million, kafka, redis_url, prefix, tmp_path):
    def answer(asked):
        if results(asked) == 1:
            server.expire()
        return replace(editor(asked), usage=(10_000, 0, 0))

    with CloudServer(cloud, tmp_path, model=answer) as server:
        environment = {
            "HOME": str(tmp_path),
            "PATH": f"{installed_agents()}:{os.environ['PATH']}",
            "ANTHROPIC_API_KEY": "for-the-vendor-0123456789",
            "OPENAI_API_KEY": "for-the-vendor-0123456789",
            # Claude Code finds Bedrock's id by itself.
            "ANTHROPIC_MODEL": "claude-sonnet-4-5-20250929" if cloud == "bedrock" else model,
            **server.user_setup(),
        }
        with ProcessFleet(kafka, redis_url, prefix, tmp_path / "fleet", environment=environment) as fleet:
            fleet.share(*CORE, role)
            place = Place(fleet, server, tmp_path)
            ended = fleet.run_job(place.job({"role": role, "goal": GOAL}, budget={"usd": 20}))
            logs = str(fleet.logs())
    assert ended["status"] == "succeeded", (ended, logs, server.paths)
    tree = place.files(ended["branch"])
    assert tree["first.txt"] == b"one\n"
    assert (len(server.asked), server.refused, len(server.paths)) == (3, 1, 4)
    assert {asked.body["model"] for asked in server.asked} == {model}
    assert cloud == "azure" or f"CLAUDE_CODE_USE_{cloud.upper()}=1".encode() in tree["seen.txt"]
    for secret in ("Zq8-issued", "Wv7-signing", "for-the-vendor"):
        assert secret not in tree["seen.txt"].decode() + logs
    assert "for-the-vendor" not in str([asked.headers for asked in server.asked])
    spent = ended["spent"]
    if usd_per_million is None:
        assert spent["assumed_usd"] == pytest.approx(spent["usd"])
        assert spent["usd"] > 0.3
    else:
        assert (spent["usd"], spent["assumed_usd"]) == (pytest.approx(0.03 * usd_per_million, rel=0.01), 0)
