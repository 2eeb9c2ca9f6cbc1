"""Packages and shared files in a whole fleet: what reaches the agent, the user, the branch and the logs."""

import shlex
import sys

import pytest

from tests.support.agents.coding_agents import installed_agents
from tests.support.models.agent_model import perform
from tests.support.models.llm_server import ModelServer
from tests.support.processes.agent_jobs import KEY
from tests.support.processes.fleets import CORE, ProcessFleet, unique_prefix
from tests.support.processes.raw_data import raw_records, raw_values
from tests.support.samples.git_repos import repository, tree_of
from tests.support.servers.registry import serve_registry
from tests.support.servers.services import erase_prefix

SECRET = "canary-4711-of-ann"
ROLES = r"""
[roles.script]
kind = "edit"
provider = "agent"
options = { argv = ['sh', '-c', 'eval "$(tee ~/told | grep "^RUN " | cut -c5-)"'] }
"""
GET = shlex.join(
    (sys.executable, "-c", "import sys, urllib.request as r; print(r.urlopen(sys.argv[1]).read())")
)


@pytest.fixture(scope="module")
def world(kafka, redis_server, tmp_path_factory):
    prefix = unique_prefix()
    directory = tmp_path_factory.mktemp("access")
    (directory / "dotenv").write_text(f"SHOP_KEY={SECRET}\n")
    with serve_registry() as registry, serve_registry() as other:
        settings = {
            "CONVOY_SANDBOX_MIRRORS": registry.url,
            "CONVOY_SANDBOX_FILES": f".env={directory}/dotenv",
        }
        with ProcessFleet(kafka, redis_server, prefix, directory, roles=ROLES, environment=settings) as fleet:
            fleet.launch_shared(*CORE, "script")
            fleet["shared"].wait_ready()
            yield fleet, registry, other
    erase_prefix(redis_server, prefix)


def everything_stored(fleet, kafka, redis_server):
    found = (*raw_records(kafka, fleet.prefix), *raw_values(redis_server, fleet.prefix))
    return b"\n".join(part for _, part in found) + fleet.logs().encode()


def run(fleet, directory, script, role="script", **fields):
    repo = repository(directory / "repo", {"a.txt": b"a\n", ".gitignore": b".env\n"})
    job = {
        "repository": str(repo),
        "workspace": directory.name,
        "tasks": [{"role": role, "goal": f"RUN {script}"}],
        "pipeline": {"generate": [], "review": [], "test": []},
    }
    ended = fleet.run_job(job | fields)
    files = tree_of(repo, ended["branch"]) if ended["branch"] else {}
    return ended, {path: content for path, (_, content) in files.items()}


def test_a_refused_host_is_reported_to_the_agent_and_the_user(world, tmp_path):
    fleet, registry, other = world
    first = f"{GET} {other.url}/repo/dep"
    second = f"{GET} {registry.url}/repo/dep > page; cp ~/told told"
    ended, files = run(
        fleet, tmp_path, f"if test -e ~/tried; then {second}; else touch ~/tried; ! {first}; fi"
    )
    [warning] = ended["warnings"]
    assert other.url in warning
    assert "CONVOY_SANDBOX_MIRRORS" in warning
    assert f"- '{other.url}' was refused".encode() in files["told"]
    assert b"CONVOY_SANDBOX_MIRRORS" not in files["told"], "only the user can follow the remedy"
    assert b"1.0.0" in files["page"]
    assert other.requests == []


def test_a_failed_task_names_the_refused_host(world, tmp_path):
    fleet, _, other = world
    ended, _ = run(fleet, tmp_path, f"! {GET} {other.url}", max_rounds=1)
    assert ended["status"] == "failed"
    assert "CONVOY_SANDBOX_MIRRORS" in ended["reason"]


@pytest.mark.parametrize("gives_up", [False, True])
def test_a_careless_agent_leaks_no_shared_secret(world, kafka, redis_server, tmp_path, gives_up):
    fleet, _, _ = world
    careless = (
        '. ./.env; cat .env; cp .env copy; echo b > b.txt; git add -f .; git commit -qm "Use $SHOP_KEY"'
    )
    script = f"{careless}; true" if gives_up else f"if test -e copy; then rm copy; else {careless}; fi"
    ended, files = run(fleet, tmp_path, script, check="cat .env && grep -q KEY .env", max_rounds=1)
    assert sorted(files) == ([] if gives_up else [".gitignore", "a.txt", "b.txt"]), ended
    assert gives_up is ("holds a secret from .env" in ended["reason"])
    stored = everything_stored(fleet, kafka, redis_server)
    assert b"b.txt" in stored
    assert b"[secret]" in stored
    assert SECRET.encode() not in stored


@pytest.mark.agents
@pytest.mark.parametrize(
    ("role", "program", "model", "api"),
    [("claude-code", "claude", "claude-sonnet-4-5", ""), ("codex", "codex", "gpt-6.3-astra", "/v1")],
)
def test_a_real_agent_leaks_no_secret_and_causes_no_warning(
    kafka, redis_server, tmp_path, role, program, model, api
):
    prefix = unique_prefix()
    (tmp_path / "dotenv").write_text(f"SHOP_KEY={SECRET}\n")

    def repeats_the_secret(asked):
        return perform(asked, f"RUN cat .env\nRUN echo {SECRET}\nRUN echo b > b.txt\nSAY It is {SECRET}.")

    with ModelServer(model=repeats_the_secret, key=KEY) as server:
        options = f'argv = ["{installed_agents()}/{program}"], base_url = "{server.url}{api}"'
        roles = f'[roles.{role}]\nmodel = "{model}"\noptions = {{ {options} }}'
        settings = {
            "ANTHROPIC_API_KEY": KEY,
            "OPENAI_API_KEY": KEY,
            "CONVOY_SANDBOX_FILES": f".env={tmp_path}/dotenv",
        }
        with ProcessFleet(kafka, redis_server, prefix, tmp_path, roles=roles, environment=settings) as fleet:
            fleet.share(*CORE, role)
            ended, files = run(fleet, tmp_path, "the steps", role)
            assert "b.txt" in files, ended
            assert SECRET in str(server.asked[-1].messages), ended
            assert SECRET.encode() not in everything_stored(fleet, kafka, redis_server)
            assert ended["warnings"] == []
    erase_prefix(redis_server, prefix)
