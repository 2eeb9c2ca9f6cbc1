"""Which changes make the processes of a fleet on demand outdated, and what happens if those must stay."""

import os

import pytest

from codeconvoy import schemas
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.hosting.local.fingerprints import (
    ENVIRONMENT,
    PATH,
    ROLE,
    SIZE,
    VERSION,
    changed_parts,
    fleet_fingerprint,
    process_fingerprints,
)
from codeconvoy.orchestrator.hosting.local.job_fleet import check_outdated
from codeconvoy.orchestrator.ui.cli.common import is_attended
from codeconvoy.schemas.errors import Unavailable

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
