"""Commands that a user waits for load nothing slow that they don't use."""

import subprocess
import sys

import pytest

AGENTS = "codeconvoy.workers.roles.factory"


@pytest.mark.extended
@pytest.mark.parametrize(
    ("command", "unused"),
    [
        ("jobs", {AGENTS, "pygit2", "httpx2", "yaml"}),
        ("status", {AGENTS, "httpx2", "yaml", "codeconvoy.workers.agents.contract"}),
        ("tasks", {AGENTS, "pygit2", "httpx2"}),
        ("why", {AGENTS, "httpx2"}),
        ("up", {AGENTS, "pygit2", "httpx2", "prometheus_client"}),
        ("processes", {AGENTS, "httpx2"}),
    ],
)
def test_a_command_does_not_load(command, unused):
    script = f"import sys, codeconvoy.orchestrator.ui.cli.commands.{command}; print(*sys.modules)"
    loaded = subprocess.run([sys.executable, "-c", script], check=True, capture_output=True, text=True).stdout
    assert not unused.intersection(loaded.split())
