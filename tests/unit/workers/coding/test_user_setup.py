"""What of the worker's user reaches the home of a coding agent."""

import json
import os
import tomllib

import pytest

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.roles import CODING_AGENT, Role, RoleKind
from codeconvoy.workers.coding.programs.personal import copies
from codeconvoy.workers.coding.programs.program import program_of
from codeconvoy.workers.coding.programs.user_setup import UserSetup


def install(directory, preset, files, *, own_machine=True, variables=(), **options):
    """Give a user these files. Returns the files and the variables that the agent gets."""
    user = directory / "user"
    home = directory / "agent"
    home.mkdir()
    for path, content in files.items():
        (user / path).parent.mkdir(parents=True, exist_ok=True)
        (user / path).write_text(content)
        (user / path).chmod(0o700 if path.endswith(".sh") else 0o600)
    role = Role("r", RoleKind.EDIT, "", CODING_AGENT, options={"preset": preset, "argv": "true", **options})
    found = UserSetup({"HOME": str(user), **dict(variables)}, own_machine).install(program_of(role), home)
    return {
        str(file.relative_to(home)): file.read_text() for file in home.rglob("*") if file.is_file()
    }, found


def test_instructions_and_preferences_come_without_credentials(tmp_path):
    skills = tmp_path / "user/.claude/skills"
    skills.mkdir(parents=True)
    for name, target in {"a": "../../dotfiles/a", "up": "../..", "notes": "../.credentials.json"}.items():
        (skills / name).symlink_to(target)
    taken = {"model": "sonnet"}
    settings = {**taken, "hooks": {}, "env": {"ANTHROPIC_API_KEY": "secret", "MAX_THINKING_TOKENS": 9}}
    given = {
        ".claude/CLAUDE.md": "rules",
        ".claude/settings.json": json.dumps(settings),
        "dotfiles/a/run.sh": "script",
        **dict.fromkeys((".claude/.credentials.json", "dotfiles/a/.env", "dotfiles/a/token.json"), "secret"),
    }
    files, variables = install(tmp_path, "claude-code", given, variables={"ANTHROPIC_MODEL": "m", "KEY": "k"})
    assert json.loads(files.pop(".claude/settings.json")) == taken
    assert files == {".claude/CLAUDE.md": "rules", ".claude/skills/a/run.sh": "script"}
    assert os.access(tmp_path / "agent/.claude/skills/a/run.sh", os.X_OK)
    assert variables == {"ANTHROPIC_MODEL": "m", "MAX_THINKING_TOKENS": "9"}


def test_codex_gets_its_users_model_but_not_their_servers(tmp_path):
    files, _ = install(
        tmp_path, "codex", {".codex/config.toml": 'model = "m"\n[mcp_servers.a.env]\nKEY = "k"'}
    )
    assert tomllib.loads(files[".codex/config.toml"]) == {"model": "m"}


@pytest.mark.parametrize("setting", [{"own_machine": False}, {"personal": "false"}])
def test_nothing_personal_is_taken_on_a_shared_worker_or_if_the_role_declines(tmp_path, setting):
    assert install(tmp_path, "claude-code", {".claude/CLAUDE.md": "rules"}, **setting) == ({}, {})


def test_too_many_personal_bytes_are_refused_with_the_remedy(tmp_path, monkeypatch):
    monkeypatch.setattr(copies, "MAX_PERSONAL_BYTES", 4)
    with pytest.raises(BadInput, match=r"CLAUDE\.md.*personal = false"):
        install(tmp_path, "claude-code", {".claude/CLAUDE.md": "rules"})


def test_a_login_comes_without_its_refresh_token(tmp_path):
    path = ".codex/auth.json"
    login = {"tokens": {"access_token": "short-lived", "refresh_token": "kept"}, "mcpOAuth": {"a": "kept"}}
    source = tmp_path / "user" / path
    files, _ = install(tmp_path, "codex", {path: json.dumps(login)}, login=str(source.parent))
    assert "short-lived" in files[path]
    assert "kept" not in files[path]
    assert json.loads(source.read_text()) == login


def test_codexs_access_token_replaces_the_files_of_a_login(tmp_path, monkeypatch):
    token = {"CODEX_ACCESS_TOKEN": "t"}
    monkeypatch.setenv("CODEX_ACCESS_TOKEN", "t")
    assert install(tmp_path, "codex", {}, variables=token, login=str(tmp_path)) == ({}, token)
