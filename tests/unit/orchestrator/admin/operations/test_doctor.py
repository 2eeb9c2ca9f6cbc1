"""What `convoy doctor` reports of a machine that lacks something."""

import asyncio
from pathlib import Path
from types import SimpleNamespace

import pytest

from codeconvoy.orchestrator.admin.operations import doctor
from codeconvoy.orchestrator.admin.operations.broker_health import check_version
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.fleet.versions import OLDEST, why_too_old
from codeconvoy.schemas.errors import Unavailable


def test_without_a_sandbox_it_reports_that_coding_agents_do_not_run(tmp_path, monkeypatch):
    def missing():
        raise Unavailable("Sandbox", "bubblewrap is not installed", "Install it")

    monkeypatch.setattr(doctor, "bubblewrap", missing)
    settings = Settings(kafka="", redis="", data=tmp_path / "data", cache=tmp_path / "cache")
    findings = asyncio.run(doctor.examine(settings, {}))
    reported = [finding.says for finding in findings if finding.remedy == "Install it"]
    assert reported == ["bubblewrap is not installed: coding agents and checks don't run here"]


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
