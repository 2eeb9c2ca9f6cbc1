"""A change of API that needs a shared helper, over several retries. A fresh clone judges the result."""

import re
import sys
from pathlib import Path

import pytest

from tests.support.agents import migration_agent
from tests.support.models.llm_server import ModelServer
from tests.support.models.llm_shapes import Said
from tests.support.processes.fleets import CORE, ProcessFleet, unique_prefix
from tests.support.samples.git_repos import git, repository
from tests.support.servers.services import erase_prefix

ROLE = """
[roles.{name}]
kind = "edit"
provider = "agent"
model = "priced"
[roles.{name}.options]
preset = "aider"
argv = ["{agent}", "{name}"]
base_url = "{url}/v1"
price_in = 0.01
price_out = 1000
"""
"""A call costs a dollar."""
KEY = "made-up-key-0123456789"
WIRE = {"wire.ts": b"oldGet('/v1'); // WIRE\n"}


@pytest.fixture(scope="module")
def shared(kafka, redis_server, tmp_path_factory):
    agent = tmp_path_factory.mktemp("agent") / "migrate"
    prefix = unique_prefix()
    agent.write_text(f"#!{sys.executable}\n{Path(migration_agent.__file__).read_text()}")
    for path in (agent, agent.parent):
        path.chmod(0o755)
    reply = Said("ok", usage=(10, 0, migration_agent.OUTPUT_TOKENS))
    with ModelServer(model=lambda asked: reply, key=KEY) as server:
        roles = "".join(ROLE.format(name=name, agent=agent, url=server.url) for name in ("cheap", "strong"))
        directory = tmp_path_factory.mktemp("fleet")
        environment = {"OPENAI_API_KEY": KEY}
        with ProcessFleet(
            kafka, redis_server, prefix, directory, roles=roles, environment=environment
        ) as fleet:
            fleet.share(*CORE, "cheap", "strong")
            yield fleet, server
    erase_prefix(redis_server, prefix)


@pytest.fixture
def fleet(shared):
    shared[1].asked.clear()
    return shared[0]


@pytest.fixture
def prompts(shared):
    return lambda: [asked.prompt for asked in shared[1].asked]


def migrate(fleet, repo, *options):
    job = {"repository": str(repo), "goal": "Replace it", "until": "git grep -n oldGet"}
    job_file = fleet.job_file({**job, "pipeline": {"generate": ["cheap"]}})
    return fleet.convoy("run", job_file, "--groundwork", "Add a helper", *options, "-o", "json").json()


def callers(count):
    lines = "".join(f"oldGet('/{{0}}/{line}');\n" for line in range(20))
    return {f"page{number}.ts": lines.format(number).encode() for number in range(count)}


def test_it_runs_out_of_budget_and_its_retry_builds_on_the_same_helper(fleet, prompts, tmp_path):
    repo = repository(tmp_path / "shop", callers(3))
    first = migrate(fleet, repo, "--budget", "2.5")
    assert first["status"] == "partial", first["reason"]
    assert 0 < first["campaign"]["left"] < 60, first["reason"]
    git(repo, "merge", "-q", first["branch"])  # so the retry gets another workspace
    again = fleet.convoy("retry", first["job_id"], "--budget", "9", "--rule", "Be brief", "-o", "json").json()
    assert again["status"] == "succeeded", again["reason"]

    git(tmp_path, "clone", "-q", "-b", again["branch"], str(repo), "clone")
    code = "".join(file.read_text() for file in (tmp_path / "clone").glob("*.ts"))
    assert (code.count("oldGet"), code.count("getJson('"), code.count("export")) == (0, 60, 1)
    assert sum("Add a helper" in prompt for prompt in prompts()) == 1
    assert "Be brief" in prompts()[-1]


def test_groundwork_whose_branch_was_deleted_is_laid_again(fleet, prompts, tmp_path):
    repo = repository(tmp_path / "afresh", callers(1))
    first = migrate(fleet, repo, "--budget", "1.2")
    git(repo, "branch", "-D", first["branch"])
    again = fleet.convoy("retry", first["job_id"], "--budget", "9", "-o", "json").json()
    assert again["status"] == "succeeded"
    assert "getJson" in git(repo, "show", f"{again['branch']}:http.ts")


def test_a_false_positive_is_escalated_and_only_the_user_can_accept_it(fleet, prompts, tmp_path):
    repo = repository(tmp_path / "wire", WIRE)
    first = migrate(fleet, repo, "--escalate", "strong")
    assert (first["status"], first["campaign"]["left"], first["campaign"]["accepted"]) == ("partial", 1, 0)
    assert any("you take over" in prompt and "wire format" in prompt for prompt in prompts())
    assert any("The user has protected" in prompt for prompt in prompts())

    (line,) = re.findall(r"^ +(wire\.ts.*)", fleet.convoy("watch", first["job_id"]).out, re.MULTILINE)
    (repo / "convoy-accepted.txt").write_text(f"{line}\n")
    git(repo, "add", "convoy-accepted.txt")
    git(repo, "commit", "-qm", "Accept the wire format")
    calls = len(prompts())
    assert "1 accepted" in fleet.convoy("retry", first["job_id"]).good().out
    assert len(prompts()) == calls
