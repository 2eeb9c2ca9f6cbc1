"""The real Claude Code on a machine whose administrator has set rules for it."""

import json
import os
from functools import partial

import pytest

from codeconvoy.workers.coding.programs import claude_settings
from tests.support.agents.coding_agents import installed_agents
from tests.support.models.agent_model import editor
from tests.support.models.llm_server import ModelServer
from tests.support.processes.agent_jobs import KEY, Place
from tests.support.processes.command_line import run_command_line
from tests.support.processes.fleets import CORE, ProcessFleet, forked
from tests.support.samples.git_repos import repository

pytestmark = pytest.mark.agents

OWN_SANDBOX = {"sandbox": {"enabled": True, "failIfUnavailable": True}}


def run_with_managed_settings(directory):
    claude_settings.MANAGED = directory
    run_command_line()


def test_a_companys_rules_apply_without_its_credentials_or_a_second_sandbox(
    kafka, redis_url, prefix, tmp_path
):
    managed = tmp_path / "managed"
    (managed / "managed-settings.d").mkdir(parents=True)
    repository(tmp_path / "repo", {"a": b"", ".claude/settings.json": json.dumps(OWN_SANDBOX).encode()})
    with ModelServer(model=editor, key=KEY) as server:
        variables = {"ANTHROPIC_BASE_URL": server.url, "ANTHROPIC_AUTH_TOKEN": KEY, "WIKI": "planted-secret"}
        hook = {"type": "command", "command": "/etc/claude-code/note.sh"}
        absent = {"type": "command", "command": "/opt/company/guard", "if": "Bash(touch *)"}
        hooks = {"SessionStart": [{"hooks": [hook]}], "PreToolUse": [{"hooks": [absent]}]}
        tools = {"mcpServers": {"wiki": {"command": "true", "env": {"PASSWORD": "planted-secret"}}}}
        files = {
            "managed-settings.json": json.dumps({"env": variables, **OWN_SANDBOX}),
            "managed-settings.json.old": "planted-secret",
            "managed-settings.d/10-rules.json": json.dumps(
                {"permissions": {"deny": ["Bash(rm *)"]}, "hooks": hooks}
            ),
            "managed-mcp.json": json.dumps(tools),
            "CLAUDE.md": "company-rule",
            "note.sh": "#!/bin/sh\necho from-the-hook\n",
        }
        for name, text in files.items():
            (managed / name).write_text(text)
        (managed / "note.sh").chmod(0o755)
        environment = {
            "HOME": str(tmp_path),
            "PATH": f"{installed_agents()}:{os.environ['PATH']}",
            **dict.fromkeys(("CONVOY_ROLES", "CLAUDE_CONFIG_DIR"), ""),
        }
        program = forked(partial(run_with_managed_settings, managed))
        directory = tmp_path / "fleet"
        with ProcessFleet(
            kafka, redis_url, prefix, directory, environment=environment, program=program
        ) as fleet:
            fleet.share(*CORE, "claude-code")
            place = Place(fleet, server, tmp_path)
            goal = "RUN rm a\nRUN cd /etc/claude-code; echo relaxed >> CLAUDE.md; grep -rh . > /checkout/seen"
            goal = f"RUN touch unguarded\n{goal}"
            ended = fleet.run_job(place.job({"role": "claude-code", "goal": goal}))
    assert ended["status"] == "succeeded", ended
    tree = place.files(ended["branch"])
    conversation = str(server.asked[-1].body)
    assert "a" in tree
    assert "unguarded" not in tree
    assert b"company-rule\n" in tree["seen"]
    assert b"relaxed" not in tree["seen"]
    assert "company-rule" in str(server.asked[0].body)
    assert "from-the-hook" in conversation
    assert b"Bash(rm *)" in tree["seen"]
    assert b"planted-secret" not in tree["seen"]
    assert b"ANTHROPIC_AUTH_TOKEN" not in tree["seen"]
    assert "mcpServers.wiki.env, env.WIKI, sandbox" in str(ended)
    assert "CONVOY_SANDBOX_PATHS" in str(ended)
