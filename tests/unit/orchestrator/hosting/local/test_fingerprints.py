"""Which changes make the processes of a fleet on demand outdated, and what happens if those must stay."""

import asyncio
import os
from unittest.mock import AsyncMock, Mock

import pytest

from codeconvoy import schemas
from codeconvoy.orchestrator.fleet.presence import announce
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.hosting.local.fingerprints import (
    ENVIRONMENT,
    PATH,
    ROLE,
    SHARED,
    SIZE,
    TOKEN,
    VERSION,
    changed_parts,
    fingerprints_of,
    fleet_fingerprint,
    process_fingerprints,
)
from codeconvoy.orchestrator.hosting.local.job_fleet import check_outdated, report_outdated_shares
from codeconvoy.orchestrator.hosting.local.leased_processes import LeasedProcess
from codeconvoy.orchestrator.hosting.local.leases import LeaseRequest
from codeconvoy.orchestrator.ui.cli.common import is_attended
from codeconvoy.schemas.errors import Unavailable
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


def take(components=("git", "writer")):
    return process_fingerprints(load_settings(), components)


@pytest.mark.parametrize(
    ("name", "value", "parts"),
    [
        ("ANTHROPIC_API_KEY", "2", {ENVIRONMENT, ROLE + "writer"}),
        ("OPENAI_API_KEY", "of another role", {ENVIRONMENT}),
        ("PATH", "/usr/bin:/nonexistent", {ENVIRONMENT, PATH}),
        ("CONVOY_PARALLEL", "99", {SIZE + "writer"}),
        ("CONVOY_PARALLEL", "1", set()),
        ("OLDPWD", "/elsewhere", set()),
    ],
)
def test_a_changed_variable(monkeypatch, name, value, parts):
    before = take()
    monkeypatch.setenv(name, value)
    assert changed_parts(before, take()) == parts


@pytest.mark.parametrize(
    ("name", "text", "parts"),
    [
        ("roles.toml", ROLES.replace('"m"', '"n"'), {ENVIRONMENT, ROLE + "writer"}),
        ("prompt.md", "Be thorough.", {ENVIRONMENT, ROLE + "writer"}),
        (".npmrc", "registry=https://npm.example.invalid/", {ENVIRONMENT}),
        ("notes.txt", "unrelated", set()),
    ],
)
def test_a_changed_file(home, name, text, parts):
    before = take()
    (home / name).write_text(text)
    assert changed_parts(before, take()) == parts


@pytest.fixture
def shared(home, monkeypatch):
    (file := home / ".env").write_text("PASSWORD=first-password")
    monkeypatch.setenv("CONVOY_SANDBOX_FILES", str(file))
    monkeypatch.setenv("CONVOY_SANDBOX_VARIABLES", "STAGE")
    monkeypatch.setenv("STAGE", "first-stage")
    return file


@pytest.mark.parametrize("is_file", [True, False])
def test_a_busy_fleet_on_demand_warns_of_a_changed_shared_file_or_variable(shared, monkeypatch, is_file):
    before, notes = take(), []
    if is_file:
        shared.write_text("PASSWORD=second-password")
    else:
        monkeypatch.setenv("STAGE", "second-stage")
    check_outdated(changed_parts(before, take()), notes.append, is_strict=True)
    assert [note.rpartition("their ")[2] for note in notes] == [SHARED]


def test_a_standing_fleet_names_the_shared_files_and_variables_that_have_changed(shared, monkeypatch):
    stop = asyncio.Event()
    redis = Mock(set=AsyncMock(side_effect=lambda *_, **__: stop.set()))

    def fleet():
        return Mock(roles={}, redis=redis, settings=Mock(sandbox=load_settings().sandbox))

    def warnings():
        notes = []
        asyncio.run(report_outdated_shares(fleet(), JobSpec(repository=".", goal="g"), notes.append))
        return "".join(notes)

    asyncio.run(announce(fleet(), "runner", stop))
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
    assert changed_parts(before, take()) == {ROLE + "writer"}


def test_a_key_that_a_helper_prints_always_gets_a_new_worker(home, monkeypatch):
    monkeypatch.delenv("ANTHROPIC_API_KEY")
    monkeypatch.setenv("CLAUDE_CONFIG_DIR", str(home))
    (home / "settings.json").write_text('{"apiKeyHelper": "cat ~/key"}')
    before, notes = take(), []
    assert changed_parts(fingerprints_of(["git", "writer"], before), take()) == {TOKEN + "writer"}
    assert not changed_parts(fingerprints_of(["orchestrator"], before), take())
    check_outdated({TOKEN + "writer"}, notes.append, is_strict=True)  # two jobs may share one
    assert not notes


@pytest.mark.parametrize(("component", "is_outdated"), [("writer", True), ("projector", False)])
def test_a_worker_that_was_started_without_fingerprints_is_replaced(component, is_outdated):
    process = LeasedProcess(None, frozenset([component]), {})
    assert process.is_outdated_for(LeaseRequest((), {}, fingerprints=dict(take()))) is is_outdated
    assert not process.is_outdated_for(LeaseRequest((), {}))


def test_changed_code_is_another_version(home, monkeypatch):
    (source := home / "module.py").touch()
    monkeypatch.setattr(schemas, "__path__", [*schemas.__path__, str(home)])
    fleet, before = fleet_fingerprint(load_settings()), take()
    os.utime(source, (1, 1))
    assert fleet_fingerprint(load_settings()) != fleet and VERSION in changed_parts(before, take())


def test_a_command_that_only_reads_replaces_no_process(monkeypatch):
    before = take()
    monkeypatch.setenv("PATH", "/nonexistent")
    assert not changed_parts(before, take(("projector", "detector")))


@pytest.mark.parametrize("part", [VERSION, ROLE + "writer"])
def test_outdated_workers_that_must_stay_refuse_a_person_and_warn_a_script(part):
    notes = []
    with pytest.raises(Unavailable, match=part):
        check_outdated({part, ENVIRONMENT}, notes.append, is_strict=True)
    check_outdated({part}, notes.append, is_strict=False)
    check_outdated({PATH, ENVIRONMENT}, notes.append, is_strict=True)
    check_outdated({ENVIRONMENT}, notes.append, is_strict=True)
    assert [note.rpartition("their ")[2] for note in notes] == [part, PATH]


@pytest.mark.parametrize(
    ("terminals", "ci", "is_person"), [(3, "", True), (3, "true", False), (2, "", False)]
)
def test_only_a_person_at_a_terminal_leaves_a_fleet_lingering(monkeypatch, terminals, ci, is_person):
    monkeypatch.setattr(os, "isatty", lambda number: number < terminals)
    monkeypatch.setenv("CI", ci)
    assert is_attended() is is_person
