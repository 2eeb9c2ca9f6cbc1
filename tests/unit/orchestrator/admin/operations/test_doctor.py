"""What `convoy doctor` reports of a machine that lacks something."""

import asyncio
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock

import pytest

from codeconvoy.orchestrator.admin.operations import doctor
from codeconvoy.orchestrator.admin.operations.broker_health import _processes, check_version
from codeconvoy.orchestrator.fleet.addresses import ON_DEMAND_LOCK, find_connection
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.fleet.versions import OLDEST, why_too_old
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.topics import Topics

DEPLOYED = {"kafka": "kafka.invalid:9092", "redis": "redis://redis.invalid"}


def test_without_a_sandbox_it_reports_that_coding_agents_do_not_run(tmp_path, monkeypatch):
    def missing():
        raise Unavailable("Sandbox", "bubblewrap is not installed", "Install it")

    monkeypatch.setattr(doctor, "bubblewrap", missing)
    settings = Settings(kafka="", redis="", data=tmp_path / "data", cache=tmp_path / "cache")
    findings = asyncio.run(doctor.examine(settings, {}))
    reported = [finding.says for finding in findings if finding.remedy == "Install it"]
    assert reported == ["bubblewrap is not installed: coding agents and checks don't run here"]


@pytest.mark.parametrize(
    ("options", "use", "has_agent", "grade"),
    [
        ({}, {}, False, "note"),
        ({}, {}, True, "bad"),
        ({}, {"agents": ["isort"]}, True, "note"),
        ({}, {"agents": ["codex"]}, False, "bad"),
        ({}, {"agents": ["isort"], "has_commands": True}, False, "bad"),
        ({"unsandboxed": True}, {"has_commands": True}, True, "note"),
        (DEPLOYED, {"has_commands": True}, True, "note"),
        (DEPLOYED, {"processes": ["runner"]}, False, "bad"),
        (DEPLOYED, {"processes": ["projector"], "has_commands": True}, True, "note"),
    ],
)
def test_a_missing_sandbox_is_bad_if_it_is_needed_here(tmp_path, monkeypatch, options, use, has_agent, grade):
    stand_ins = {
        "bubblewrap": MagicMock(side_effect=Unavailable("Sandbox", "it is missing", "Install it")),
        "check_role": MagicMock(side_effect=None if has_agent else BadInput("role", "no key", "Set one")),
        "find_pools": AsyncMock(),
        "diagnose_redis": AsyncMock(return_value=doctor.good("redis", "")),
        **dict.fromkeys(("diagnose_version", "diagnose_pools"), AsyncMock(return_value=[])),
        **dict.fromkeys(("diagnose_broker", "_roles", "toolchains_of"), MagicMock()),
        "describe_view": MagicMock(return_value=[]),
    }
    for name, stand_in in stand_ins.items():
        monkeypatch.setattr(doctor, name, stand_in)
    settings = Settings(**{"kafka": "", "redis": "", "data": tmp_path, "cache": tmp_path} | options)
    [found] = [one for one in asyncio.run(doctor.examine(settings, {}, **use)) if one.what == "sandbox"]
    assert found.grade == grade
    is_client = options == DEPLOYED and "processes" not in use
    assert (found.remedy == "Install it") is not is_client


def test_a_process_of_a_cluster_needs_a_broker(tmp_path):
    settings = Settings(kafka="", redis="", data=tmp_path / "data", cache=tmp_path / "cache")
    connection, *_ = asyncio.run(doctor.examine(settings, {}, ["runner"]))
    assert (connection.grade, connection.says) == ("bad", "Kafka: no broker is set")


@pytest.mark.parametrize(
    ("program", "old", "supported"),
    [("git", "2.9.5", "2.34.1"), ("Redis", "5.0.14", "6.0.16"), ("Kafka", "3.6-IV2", "3.10-IV0")],
)
def test_the_manual_states_the_versions_that_are_checked(program, old, supported):
    manual = (Path(__file__).parents[5] / "docs/start/getting-started.md").read_text()
    [row] = [line for line in manual.splitlines() if line.startswith(f"| {program}")]
    assert "| {}.{}".format(*OLDEST[program]) in row
    assert f"{program} {old} is too old" in why_too_old(program, old)
    assert not why_too_old(program, supported)


def test_only_a_broker_that_tells_an_old_version_is_reported():
    assert check_version(SimpleNamespace(protocol_version=lambda: "")) is None
    assert "Upgrade" in check_version(SimpleNamespace(protocol_version=lambda: "3.6-IV2")).remedy


@pytest.mark.parametrize(
    ("use", "able", "explained"),
    [
        ({"agents": ["aider"]}, "", {"aider"}),
        ({}, "codex", set()),
        ({}, "", {"aider", "gemini"}),
        ({"agents": ["aider"], "processes": ["runner"]}, "", {"aider", "gemini"}),
    ],
)
def test_only_the_agents_that_a_project_may_use_are_explained(tmp_path, monkeypatch, use, able, explained):
    def check_role(role, credentials):
        if role.name != able:
            raise BadInput("role", f"{role.name} is missing", f"Install {role.name}")

    monkeypatch.setattr(doctor, "check_role", check_role)
    monkeypatch.setattr(doctor, "diagnose_models", MagicMock())
    monkeypatch.setattr(doctor, "toolchains_of", MagicMock())
    monkeypatch.setattr(doctor, "describe_view", MagicMock(return_value=[]))
    monkeypatch.setattr(doctor, "_sandbox", MagicMock(return_value=doctor.good("sandbox", "")))
    settings = Settings(kafka="", redis="", data=tmp_path / "data", cache=tmp_path / "cache")
    findings = asyncio.run(doctor.examine(settings, {}, **use))
    remedies = {finding.remedy.removeprefix("Install ") for finding in findings}
    assert remedies & {"aider", "gemini"} == explained
    assert any("gemini" in finding.says for finding in findings)


@pytest.mark.parametrize(("is_local", "remedy"), [(True, "Wait"), (False, "Start them")])
def test_nobody_is_advised_to_start_the_processes_of_a_local_fleet(is_local, remedy):
    admin = SimpleNamespace(members=lambda groups: dict.fromkeys(groups, 0))
    assert _processes(admin, Topics(), is_local=is_local).remedy.startswith(remedy)


def test_after_a_failed_first_start_no_setting_is_blamed(tmp_path):
    settings = Settings(kafka="", redis="", data=tmp_path)
    (tmp_path / ON_DEMAND_LOCK).touch()
    with pytest.raises(Unavailable, match="none has completed its start"):
        find_connection(settings)
    (tmp_path / "kafka").mkdir()
    with pytest.raises(Unavailable, match="no broker is set"):
        find_connection(settings)
