"""Standing instructions never replace those of the user."""

import tomllib
from types import SimpleNamespace

import pytest

from codeconvoy.workers.coding.programs.instructions import install_instructions
from codeconvoy.workers.presets.presets import preset_of

TEXT = 'Say "{message}"\nin C:\\'
OWN_SETTING = 'developer_instructions = "mine"'


def install(root, name, files=(), argv=(), text=TEXT):
    for path, content in {"home/.keep": "", "checkout/.keep": "", **dict(files)}.items():
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).write_text(content)
    sandbox = SimpleNamespace(
        home=root / "home", checkout=root / "checkout", add_to_library=lambda *_: "/lib/i"
    )
    return install_instructions(preset_of(name, argv, "role"), text, sandbox, "web/app")


def test_codex_gets_a_setting(tmp_path):
    flag, setting = install(tmp_path, "codex")
    assert (flag, tomllib.loads(setting)) == ("-c", {"developer_instructions": TEXT})


@pytest.mark.parametrize("folder", ["home", "checkout", "checkout/web"])
def test_a_setting_of_the_user_or_the_project_stays(tmp_path, folder):
    assert not install(tmp_path, "codex", {f"{folder}/.codex/config.toml": OWN_SETTING})
    assert TEXT in (tmp_path / "home/.codex/AGENTS.md").read_text()


def test_an_argument_of_the_role_stays(tmp_path):
    assert install(tmp_path, "claude-code", argv=["claude", "--append-system-prompt", "mine"])
    assert not install(tmp_path, "claude-code", argv=["claude", "--append-system-prompt-file=mine.md"])
    assert TEXT in (tmp_path / "home/.claude/rules/codeconvoy.md").read_text()


def test_the_file_that_the_program_prefers_keeps_its_text_and_gets_ours_once(tmp_path):
    files = {"home/.codex/config.toml": OWN_SETTING, "home/.codex/AGENTS.override.md": "Be brief."}
    install(tmp_path, "codex", files, text="first")
    install(tmp_path, "codex", text="second")
    written = (tmp_path / "home/.codex/AGENTS.override.md").read_text()
    assert written.startswith("Be brief.")
    assert written.endswith("second")
    assert "first" not in written


def test_a_text_that_no_argument_holds_goes_into_a_file(tmp_path):
    assert not install(tmp_path, "codex", text="x" * 200_000)
    assert (tmp_path / "home/.codex/AGENTS.md").stat().st_size > 200_000
