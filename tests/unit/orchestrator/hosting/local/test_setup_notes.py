"""Each setting of the user's agent is copied, irrelevant or named. No value is shown."""

import json

import pytest

from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.hosting.local.setup_notes import setup_notes
from codeconvoy.schemas.job_spec import JobSpec
from codeconvoy.schemas.roles import CODING_AGENT, Role, RoleKind
from tests.support.samples.git_repos import repository

CLAUDE = ".claude/settings.json"
CODEX = ".codex/config.toml"


@pytest.fixture
def note(tmp_path, monkeypatch):
    """Return what a job's first line names, for these files of the home."""
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("CLAUDE_CONFIG_DIR")
    monkeypatch.delenv("CODEX_HOME")

    def note(preset, files, committed=(), shared=()):
        repository(tmp_path / "repo", {"README.md": b"", **dict(committed)})
        for path, text in files.items():
            (tmp_path / path).parent.mkdir(exist_ok=True)
            (tmp_path / path).write_text(text if isinstance(text, str) else json.dumps(text))
        role = Role("r", RoleKind.EDIT, "", CODING_AGENT, options={"preset": preset})
        spec = JobSpec(repository=str(tmp_path / "repo"), internet=True)
        lines = setup_notes(Settings(own_machine=True, sandbox_variables=shared), spec, [role])
        return "".join(lines).partition("works without: ")[2]

    return note


def test_copied_settings_and_those_of_the_terminal_are_not_named(note):
    settings = {
        "modelSettings": {},
        "theme": "dark",
        "spinnerTipsEnabled": False,
        "apiKeyHelper": "print-key",
        "permissions": {"allow": ["Bash"], "deny": ["WebFetch"]},
        "env": {"ANTHROPIC_API_KEY": "k", "ENABLE_PROMPT_CACHING_1H": "1"},
    }
    assert note("claude-code", {CLAUDE: settings, ".claude.json": {"numStartups": 7}}) == ""


def test_every_unknown_key_is_named_without_its_value(note):
    settings = {**dict.fromkeys("abcde", "secret"), "permissions": {"new": False, "deny": []}}
    named = note("claude-code", {CLAUDE: settings})
    assert named == f"settings a, b, c, d, e, permissions.new (commit them in {CLAUDE})"


def test_a_committed_key_is_no_longer_named(note):
    settings = 'new = 1\nmodel = "m"\n[tui]\ntheme = "dark"\n[features]\nfast_mode = true\na = true\nb = true'
    named = note("codex", {CODEX: settings}, {CODEX: b"new = 1\n[features]\na = true"})
    assert named == f"settings features.b (commit them in {CODEX})"


def test_nobody_is_advised_to_commit_a_profile_that_the_workers_sandbox_replaces(note):
    assert note("codex", {CODEX: 'default_permissions = "p"\npermissions.p.extends = ":workspace"'}) == ""


def test_a_long_list_of_plugins_is_shortened(note):
    named = note("claude-code", {CLAUDE: {"enabledPlugins": dict.fromkeys("abcdefghijkl", True)}})
    assert named == "plugins a, b, c, d, e, f, g, h, i, j and 2 more (copy their skills to ~/.claude/skills)"


def test_the_programs_variables_in_the_shell_are_named(note, monkeypatch):
    for name in ("CLAUDE_CODE_NEW", "CLAUDE_CODE_SHARED", "CLAUDE_CODE_EFFORT_LEVEL", "ANTHROPIC_BASE_URL"):
        monkeypatch.setenv(name, "secret")
    monkeypatch.setenv("CLAUDE_CODE_UNSET", "")
    named = note("claude-code", {CLAUDE: {"env": {"ANTHROPIC_NEW": "1"}}}, shared=("CLAUDE_CODE_SHARED",))
    assert named == "variables ANTHROPIC_NEW, CLAUDE_CODE_NEW (set them in CONVOY_SANDBOX_VARIABLES)"


def test_the_variables_of_a_session_that_calls_convoy_are_no_settings(note, monkeypatch):
    monkeypatch.setenv("CLAUDECODE", "1")
    monkeypatch.setenv("CLAUDE_CODE_ENTRYPOINT", "cli")
    assert note("claude-code", {}) == ""
