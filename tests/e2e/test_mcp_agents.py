"""The real Claude Code and Codex use the plugin, with a scripted model. Their server starts the fleet."""

import json
import os
import subprocess
import sys
import tomllib

import pytest

from codeconvoy.orchestrator.ui.mcp.install import SHIPPED
from tests.support.agents.coding_agents import installed_agents
from tests.support.pages import ROOT
from tests.support.processes.handed_work import DEFAULTS, script_roles
from tests.support.processes.own_fleet import WAIT_SECONDS, own_fleet

pytestmark = pytest.mark.agents

LOOPBACK_ONLY = ("bwrap", "--dev-bind", "/", "/", "--unshare-net", "--")


def run(*argv, directory, environment):
    done = subprocess.run(
        (*LOOPBACK_ONLY, *argv),
        cwd=directory,
        env=environment,
        capture_output=True,
        text=True,
        timeout=2 * WAIT_SECONDS,
    )
    assert done.returncode == 0, done.stdout[-5_000:] + done.stderr[-5_000:]
    return done.stdout


@pytest.fixture
def variables(tmp_path):
    (tmp_path / "home").mkdir()
    return {"HOME": str(tmp_path / "home"), "PATH": f"{installed_agents()}:{os.environ['PATH']}"}


def test_each_starts_a_job_waits_passes_on_an_answer_and_reads_the_diff(tmp_path, variables):
    with own_fleet(tmp_path) as fleet:
        (tmp_path / "roles.toml").write_text(script_roles(tmp_path / "agent"))
        (fleet.repo / "convoy.toml").write_text(DEFAULTS)
        # Codex's server finds the role only if the plugin has it pass CONVOY_ROLES on.
        settings = {name: value for name, value in fleet.environment.items() if name.startswith("CONVOY_")}
        environment = {**settings, **variables, "PYTHONPATH": str(ROOT)}
        printed = run(
            sys.executable,
            "-m",
            "tests.support.processes.mcp_sessions",
            directory=fleet.repo,
            environment=environment,
        )
        for agent, session in json.loads(printed).items():
            assert any("Which database?" in result for result in session["results"]), session
            assert f"+++ b/{agent}.txt" in session["results"][-1], session
            assert session["has_skill"], session
            assert fleet.git("log", "--branches=convoy/*", "--format=", "-p", "--", f"{agent}.txt").endswith(
                "+pg\n"
            )


def test_the_set_up_keeps_other_settings_and_can_be_repeated(tmp_path, variables):
    def here(*argv, **more):
        return run(*argv, directory=tmp_path, environment=variables | more)

    claude = tmp_path / "home/.claude/settings.json"
    codex = tmp_path / "home/.codex/config.toml"
    mine = '# mine\n[mcp_servers.shop]\ncommand = "shop"\n'
    for file, text in ((claude, '{"language": "English"}'), (codex, mine)):
        file.parent.mkdir()
        file.write_text(text)
    install = (sys.executable, "-m", "codeconvoy.orchestrator", "mcp", "--install")
    assert "export CONVOY_CLAUDE_CODE_OAUTH_TOKEN" in here(*install, CLAUDE_CODE_OAUTH_TOKEN="planted-secret")
    first = json.loads(claude.read_text()), tomllib.loads(codex.read_text())
    here(*install, GATEWAY_API_KEY="planted-secret")
    assert (json.loads(claude.read_text()), tomllib.loads(codex.read_text())) == first
    assert first[0]["language"] == "English"
    assert first[0]["enabledPlugins"] == {"convoy@codeconvoy": True}
    assert mine in codex.read_text()
    servers = {one["name"]: one["transport"] for one in json.loads(here("codex", "mcp", "list", "--json"))}
    assert servers.keys() == {"shop", "convoy"}
    assert {"GATEWAY_API_KEY", "OPENAI_API_KEY", "CONVOY_KAFKA"} <= set(servers["convoy"]["env_vars"])
    assert subprocess.run(("grep", "-r", "planted-secret", variables["HOME"])).returncode == 1
    assert "Validation passed" in here("claude", "plugin", "validate", str(SHIPPED))
