"""Which changes make the workers of a local fleet outdated, and the warning if those must stay."""

import asyncio
import os
from unittest.mock import AsyncMock, Mock

import pytest

from codeconvoy import schemas
from codeconvoy.orchestrator.fleet.announcing import announce
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.hosting.local import fingerprints
from codeconvoy.orchestrator.hosting.local.fingerprints import (
    SIZE,
    TOKENS,
    TOOLS,
    VERSION,
    differences,
    fleet_identity,
    merge_fingerprints,
    take_fingerprint,
    without_other_roles,
)
from codeconvoy.orchestrator.hosting.local.job_fleet import report_outdated_shares, warn_of_outdated
from codeconvoy.orchestrator.ui.cli.common import is_attended
from codeconvoy.schemas.job_spec import JobSpec

ROLES = '[roles.writer]\nkind = "edit"\nprovider = "anthropic"\nmodel = "m"\nprompt_file = "prompt.md"\n'


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    (tmp_path / "roles.toml").write_text(ROLES)
    (tmp_path / "prompt.md").write_text("Be brief.")
    for name, value in (
        ("HOME", tmp_path),
        ("CONVOY_ROLES", tmp_path / "roles.toml"),
        ("ANTHROPIC_API_KEY", 1),
    ):
        monkeypatch.setenv(name, str(value))
    return tmp_path


KEY = "key or server of role writer"
DEFINITION = "definition of role writer"


def take():
    return take_fingerprint(load_settings())


def changes(first, second):
    return without_other_roles(differences(first, second), ["writer"])


def warning(outdated):
    notes = []
    warn_of_outdated(outdated, notes.append, "they are busy", "wait")
    return "".join(notes)


@pytest.mark.parametrize(
    ("name", "value", "parts"),
    [
        ("ANTHROPIC_API_KEY", "2", {"ANTHROPIC_API_KEY", KEY}),
        ("GITHUB_TOKEN", "new", {"GITHUB_TOKEN"}),
        ("NOT_UTF8_\udcff", "1", {"NOT_UTF8_?"}),
        ("CONVOY_PARALLEL", "999", {SIZE}),
        ("CONVOY_PARALLEL", "1", set()),
        ("OLDPWD", "/elsewhere", set()),
        ("PS1", "(venv) $ ", set()),
        ("PROMPT_COMMAND", "history -a", set()),
        ("SHELL", "/bin/of-tmux", set()),
        ("TMUX_PANE", "%7", set()),
    ],
)
def test_a_changed_variable(monkeypatch, name, value, parts):
    before = take()
    monkeypatch.setenv(name, value)
    assert changes(before, take()) == parts


@pytest.mark.extended
@pytest.mark.parametrize(
    ("name", "text", "parts"),
    [
        ("roles.toml", ROLES.replace('"m"', '"n"'), {fingerprints.ROLES, DEFINITION}),
        ("roles.toml", ROLES + ROLES.replace("writer", "added"), {fingerprints.ROLES, SIZE}),
        ("prompt.md", "Be thorough.", {fingerprints.ROLES, DEFINITION}),
        (".npmrc", "registry=https://npm.example.invalid/", {TOOLS}),
        ("notes.txt", "unrelated", set()),
    ],
)
def test_a_changed_file(home, name, text, parts):
    before = take()
    (home / name).write_text(text)
    assert changes(before, take()) == parts


@pytest.fixture
def shared(home, monkeypatch):
    (file := home / ".env").write_text("PASSWORD=first-password")
    monkeypatch.setenv("CONVOY_SANDBOX_FILES", str(file))
    monkeypatch.setenv("CONVOY_SANDBOX_VARIABLES", "STAGE")
    monkeypatch.setenv("STAGE", "first-stage")
    return file


@pytest.mark.extended
@pytest.mark.parametrize("is_file", [True, False])
def test_a_busy_fleet_on_demand_warns_of_a_changed_shared_file_or_variable(shared, monkeypatch, is_file):
    before = take()
    if is_file:
        shared.write_text("PASSWORD=second-password")
    else:
        monkeypatch.setenv("STAGE", "second-stage")
    assert TOOLS in warning(differences(before, take()))


def test_a_standing_fleet_names_the_shared_files_and_variables_that_have_changed(shared, monkeypatch):
    stop = asyncio.Event()
    redis = Mock(set=AsyncMock(side_effect=lambda *_, **__: stop.set()))
    redis.pipeline().execute = AsyncMock()

    def fleet():
        return Mock(roles={}, redis=redis, settings=Mock(sandbox=load_settings().sandbox))

    def warnings():
        notes = []
        asyncio.run(report_outdated_shares(fleet(), JobSpec(repository=".", goal="g"), notes.append))
        return "".join(notes)

    asyncio.run(announce(fleet(), "runner", "runner/1", 1, stop))
    redis.get = AsyncMock(return_value=redis.set.call_args.args[1])
    assert b"first-" not in redis.get.return_value
    assert not warnings()
    monkeypatch.setenv("STAGE", "second-stage")
    assert "current 'STAGE'," in warnings()
    shared.write_text("PASSWORD=second-password")
    monkeypatch.delenv("CONVOY_SANDBOX_FILES")  # another terminal
    monkeypatch.delenv("CONVOY_SANDBOX_VARIABLES")
    assert f"current '{shared}'," in warnings()
    redis.get.return_value = b"{}"  # a worker of an older version
    assert not warnings()


def test_a_changed_key_in_an_agents_settings(home, monkeypatch):
    monkeypatch.delenv("ANTHROPIC_API_KEY")
    monkeypatch.setenv("CLAUDE_CONFIG_DIR", str(home))
    (home / "settings.json").write_text('{"env": {"ANTHROPIC_API_KEY": "1"}}')
    before = take()
    (home / "settings.json").write_text('{"env": {"ANTHROPIC_API_KEY": "2"}}')
    assert changes(before, take()) == {KEY}


def test_a_key_that_a_helper_prints_always_gets_a_new_worker(home, monkeypatch):
    monkeypatch.delenv("ANTHROPIC_API_KEY")
    monkeypatch.setenv("CLAUDE_CONFIG_DIR", str(home))
    (home / "settings.json").write_text('{"apiKeyHelper": "cat ~/key"}')
    assert differences(take(), take()) == {TOKENS}
    assert not warning({TOKENS})  # two jobs may share a worker


@pytest.mark.extended
def test_a_fleet_with_workers_of_two_shells_matches_neither(monkeypatch):
    first = take()
    monkeypatch.setenv("STAGE", "second")
    merged = merge_fingerprints(first, take(), ())
    assert differences(merged, first) == differences(merged, take()) == {"STAGE"}
    assert merge_fingerprints(first, first, ()) == first


@pytest.mark.extended
@pytest.mark.parametrize("key", ["2", ""])
def test_a_role_keeps_the_key_of_the_shell_that_started_its_worker(monkeypatch, key):
    first = take()
    monkeypatch.setenv("ANTHROPIC_API_KEY", key)
    second = take()
    for started, owner, other in (("other", first, second), ("writer", second, first)):
        merged = merge_fingerprints(first, second, [started])
        assert KEY not in changes(merged, owner)
        assert KEY in changes(merged, other)


def test_changed_code_is_another_version(home, monkeypatch):
    (source := home / "module.py").touch()
    monkeypatch.setattr(schemas, "__path__", [*schemas.__path__, str(home)])
    fleet = fleet_identity(load_settings())
    before = take()
    os.utime(source, (1, 1))
    assert fleet_identity(load_settings()) != fleet
    assert VERSION in differences(before, take())


def test_a_long_warning_names_keys_before_variables():
    shown = warning({KEY, SIZE, *(f"A{number}" for number in range(10))})
    assert f"of: {KEY}, A0, " in shown
    assert "A6, and 3 more." in shown


@pytest.mark.parametrize(
    ("terminals", "ci", "is_person"), [(3, "", True), (3, "true", False), (2, "", False)]
)
def test_only_a_person_at_a_terminal_leaves_a_fleet_lingering(monkeypatch, terminals, ci, is_person):
    monkeypatch.setattr(os, "isatty", lambda number: number < terminals)
    monkeypatch.setenv("CI", ci)
    assert is_attended() is is_person
