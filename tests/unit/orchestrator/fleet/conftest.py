import os

import pytest

from codeconvoy.orchestrator.fleet.connection import credentials_of, roles_of
from codeconvoy.orchestrator.fleet.settings import load_settings


@pytest.fixture
def configure(tmp_path, monkeypatch):
    """Set variables and a roles file, and return a role with the credentials. Agents count as installed."""
    for program in ("claude", "codex", "gemini", "aider"):
        (tmp_path / program).touch(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    for directory in ("CLAUDE_CONFIG_DIR", "CODEX_HOME"):
        monkeypatch.setenv(directory, str(tmp_path))

    def configured(role, table="", **variables):
        for name, value in variables.items():
            monkeypatch.setenv(name, value)
        (tmp_path / "roles.toml").write_text(f"[roles.{role}]\n{table}")
        settings = load_settings(roles=tmp_path / "roles.toml")
        roles = roles_of(settings)
        return roles[role], credentials_of(settings, roles, os.environ)

    return configured
