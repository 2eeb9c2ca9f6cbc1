"""The files that a preset declares are held back, ignored, or shown to a container."""

from contextlib import closing

from codeconvoy.orchestrator.actions.project.held_back import runnable_files
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.hosting.container.user_files import HOME, find_user_files
from codeconvoy.workers.presets.presets import presets
from codeconvoy.workers.snapshots.file_table import BaseFiles, FileTable
from codeconvoy.workers.snapshots.ignored import IgnoreRules


def test_every_preset_declares_its_settings_in_lower_case():
    for name, preset in presets().items():
        assert preset.held_back, name
        assert all(pattern.islower() for pattern in preset.held_back), name


def test_the_settings_of_agents_are_held_back():
    settings = [
        *(".claude/settings.json", ".mcp.json", ".codex/config.toml", ".agents/skills/a/run.sh"),
        *(".gemini/settings.json", ".opencode/plugin/a.js", "opencode.jsonc", ".aider.conf.yml"),
        "web/.github/hooks/start.json",
    ]
    assert runnable_files([*settings, "AGENTS.md", ".github/CODEOWNERS"], []) == sorted(settings)


def test_an_agents_history_is_ignored_but_not_its_settings():
    with closing(IgnoreRules(FileTable(BaseFiles({})))) as rules:
        assert rules.is_ignored(".aider.chat.history.md")
        assert rules.is_ignored(".aider.tags.cache.v4/cache.db")
        assert not rules.is_ignored(".aider.conf.yml")


def test_a_container_gets_the_folders_and_certificates_of_agents(tmp_path):
    folders = {".claude", ".codex", ".gemini", ".agents/skills", ".config/opencode"}
    for folder in (*folders, ".ssh"):
        (tmp_path / folder).mkdir(parents=True)
    names = ("CODEX_CA_CERTIFICATE", "CLAUDE_CODE_CLIENT_CERT", "CLAUDE_CODE_CLIENT_KEY")
    variables = {name: str(tmp_path / name) for name in names}

    files = find_user_files(Settings(), {"HOME": str(tmp_path), **variables}, {})

    assert {str(path.relative_to(HOME)) for path in files.sources if path.is_relative_to(HOME)} == folders
    assert files.variables == variables
