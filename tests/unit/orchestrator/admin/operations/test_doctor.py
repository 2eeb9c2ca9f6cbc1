"""What `convoy doctor` reports of a machine on which the sandbox can't start."""

import asyncio

from codeconvoy.orchestrator.admin.operations import doctor
from codeconvoy.orchestrator.fleet.settings import Settings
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
