"""A user's clone and a deployed fleet without bounds, which share only Kafka, Redis and a git server."""

import json
import sys

import pytest

from codeconvoy.orchestrator.fleet.client_records import write
from codeconvoy.schemas import ids
from codeconvoy.workers.runtime.bus.protocol import Outgoing
from tests.support.agents.agent_roles import SED_ROLE
from tests.support.processes.fleets import CORE, ProcessFleet, executed
from tests.support.samples.git_repos import commit, git
from tests.support.servers.private_git_server import READER, serve_privately
from tests.support.worlds.laptop import Laptop, fleet_login, goal

pytestmark = pytest.mark.sandbox


def test_a_clone_works_through_its_remote(kafka, redis_url, prefix, tmp_path):
    home = tmp_path / "home"
    home.mkdir()
    without_home = ("bwrap", "--dev-bind", "/", "/", "--tmpfs", str(home))
    host = executed(*without_home, sys.executable, "-m", "codeconvoy.orchestrator")
    options = {"roles": SED_ROLE, "environment": fleet_login(tmp_path), "program": host}
    with (
        serve_privately(tmp_path / "server") as address,
        ProcessFleet(kafka, redis_url, prefix, tmp_path / "fleet", **options) as fleet,
    ):
        fleet.share(*CORE, "sed")
        laptop = Laptop(fleet, home, tmp_path / "server/shop")
        laptop.environment["GIT_CONFIG_GLOBAL"] = "/dev/null"
        laptop.git("remote", "set-url", "company", f"http://{READER}@{address}/shop.git")
        pushed = laptop.git("rev-parse", "HEAD")
        commit(laptop.root, {"private.txt": b"mine\n"}, "Try an idea")

        ran = laptop.convoy("run", goal("ls > seen.txt"), "-o", "json").good()
        assert "1 unpushed commit" in ran.err
        assert "Try an idea" in ran.err
        assert ran.json()["repository"] == f"http://{address}/shop.git"
        assert laptop.result()["next"] == "convoy apply"
        assert "+convoy.toml" in laptop.convoy("diff").good().out
        laptop.convoy("tell", goal("echo told > told.txt")).good()
        fleet.wait_job(laptop.result()["goals"][0]["job_id"], lambda job: job.ended, "the follow-up ends")
        laptop.convoy("apply").good()

        assert "private.txt" not in laptop.read("seen.txt")
        assert laptop.read("told.txt") == "told\n"
        assert laptop.result()["next"] == ""

        record = {"repository": f"http://{address}/shop", "goals": [goal("echo fixed > ticket.txt")]}

        async def submit(connected):
            await write(
                connected, [Outgoing(connected.topics.submissions, "ticket", json.dumps(record).encode())]
            )

        fleet.ask(submit)
        ticket = ids.job_id(b"ticket", 0, 0)
        assert (
            fleet.wait_job(ticket, lambda job: job.ended, "the ticket ends").spec.check == "test ! -e broken"
        )
        laptop.convoy("apply", ticket).good()
        assert laptop.read("ticket.txt") == "fixed\n"

        assert git(laptop.server, "rev-parse", "main") == pushed
        jobs = fleet.ask(lambda connected: connected.jobs().jobs())
        assert READER.partition(":")[2] not in f"{jobs} {fleet.logs()} {ran}"
