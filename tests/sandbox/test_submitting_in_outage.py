"""A command or a client waits for a git host, unless the address may be wrong."""

import json

import pytest

from codeconvoy.orchestrator.client import Client, git_outage
from codeconvoy.schemas.errors import Unreachable
from tests.support.agents.agent_roles import SED_ROLE, sed
from tests.support.processes.fleets import CORE
from tests.support.samples.git_repos import repository
from tests.support.servers.forge_stub import TOKEN, Failure, Reply
from tests.support.servers.github_stub import github_stub
from tests.support.worlds.hosted_fleet import HostedFleet


@pytest.mark.node
def test_a_submission_waits_only_for_an_address_that_has_worked(redis_server, tmp_path, monkeypatch):
    config = tmp_path / "gitconfig"
    config.write_text(f"[http]\nextraHeader = Authorization: Bearer {TOKEN}\n")
    environment = {"no_proxy": "127.0.0.1", "GIT_CONFIG_GLOBAL": str(config)}
    with (
        github_stub(tmp_path) as host,
        HostedFleet(redis_server, tmp_path, roles=SED_ROLE, environment=environment) as fleet,
    ):
        fleet.share(*CORE, "sed")
        repository(host.root / "acme" / "shop", {"a.txt": b"a"}, bare=True)
        job = tmp_path / "job.yaml"
        job.write_text(json.dumps({"repository": f"{host.url}/acme/shop.git", "tasks": [sed("touch b")]}))
        outage = Failure("GET .*/info/refs", Reply(503, b""), 100)
        should_retry = git_outage.GitHostWait.should_retry

        def recover(*arguments):
            host.failures.clear()
            return should_retry(*arguments)

        monkeypatch.setattr(git_outage.GitHostWait, "should_retry", recover)
        monkeypatch.setattr(git_outage, "RETRY_SECONDS", 0)

        host.failures.append(outage)
        unknown = fleet.convoy("submit", str(job))
        assert (unknown.out, "503" in unknown.err) == ("", True)

        fleet.convoy("submit", str(job), "--dry-run").good()
        host.failures.append(outage)
        with monkeypatch.context() as patch:
            patch.setattr(Unreachable, "patience", 0)
            assert fleet.convoy("submit", str(job)).err == unknown.err
        host.failures.append(outage)
        known = fleet.convoy("submit", str(job)).good()
        assert "for the git host" in known.err
        ended = fleet.ended(known.out.strip())
        assert ended.published

        author = next(name for name, state in ended.tasks.items() if state.task.role == "sed")
        notes = []
        client = Client(tmp_path, on_note=notes.append)
        for action in (
            lambda: client.tell(author, "touch c"),
            lambda: client.update(ended.job_id),
            lambda: client.start_file(job),
        ):
            notes.clear()
            host.failures.append(outage)
            fleet.ended(action())
            assert any("for the git host" in note for note in notes)
