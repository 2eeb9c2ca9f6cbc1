"""`convoy mcp`, through the SDK's client."""

import asyncio
import json
import shlex
import sys

import mcp
import pytest

from codeconvoy.orchestrator.actions.continuing import tell
from codeconvoy.orchestrator.client import Client
from codeconvoy.orchestrator.ui.mcp.server import make_server
from tests.support.pages import ROOT
from tests.support.processes.handed_work import (
    ASKING,
    DEFAULTS,
    STUCK,
    git,
    project,
    script_fleet,
    use_environment,
)
from tests.support.samples.git_repos import commit, tree_of
from tests.support.waits import WAIT_SECONDS


@pytest.fixture(scope="module")
def fleet(kafka, redis_server, tmp_path_factory):
    with script_fleet(kafka, redis_server, tmp_path_factory) as fleet:
        yield fleet


@pytest.fixture
def repo(fleet, tmp_path, monkeypatch):
    use_environment(monkeypatch, fleet.environment)
    return project(tmp_path / "shop")


class Tools:
    def __init__(self, client):
        self._client = client

    async def _call(self, tool, arguments):
        """Repeat a call that has reached its time limit, as the server tells an agent to."""
        async with asyncio.timeout(WAIT_SECONDS):
            while True:
                result = await self._client.call_tool(tool, arguments)
                if not (result.is_error and "Make the same call again" in result.content[0].text):
                    return result

    async def __call__(self, tool, **arguments):
        result = await self._call(tool, arguments)
        assert not result.is_error, result
        return json.loads(result.content[0].text)

    async def refusal(self, tool, **arguments):
        result = await self._call(tool, arguments)
        assert result.is_error, result
        return result.content[0].text

    async def wait_for(self, job, is_reached=lambda result: result["has_ended"], tool="wait"):
        async with asyncio.timeout(WAIT_SECONDS):
            while not is_reached(result := await self(tool, job=job)):
                assert not result["has_ended"], result
        return result


def with_tools(server, scenario):
    async def run():
        async with mcp.Client(server) as client:
            return await scenario(Tools(client))

    return asyncio.run(run())


def test_a_job_outlives_its_server_and_no_repeated_call_pays_twice(fleet, repo):
    arguments = ["-m", "codeconvoy.orchestrator", "mcp"]
    process = mcp.StdioServerParameters(
        command=sys.executable, args=arguments, env=fleet.environment, cwd=repo
    )
    job = with_tools(process, lambda tools: tools("start", goals=[ASKING]))["job"]

    async def scenario(tools):
        asking = await tools.wait_for(job, lambda result: "questions" in result.get("data", ()))
        [question] = asking["data"]["questions"]
        assert not asking["has_ended"]
        assert "Which database?" in question["text"]
        again = await tools("start", goals=[ASKING], budget=1)
        assert (again["job"], again["is_repeated"]) == (job, True)
        assert (await tools("tell", id=question["task"], text="PostgreSQL"))["job"] == job
        ended = await tools.wait_for(job)
        assert ended["status"] == "succeeded"
        assert git(repo, "show", f"{ended['branch']}:db.txt") == "pg\n"
        told = await tools("tell", id=question["task"], text="PostgreSQL")
        assert (told["job"], told["is_repeated"]) == (job, True)
        assert (await tools("diff", job=job))["data"]["patch"].endswith("+pg\n")
        assert (await tools("why", job=job, path="db.txt", line=1))["task"] == question["task"]
        listed = await tools("status")
        assert listed["data"]["jobs"][0]["job"] == job
        assert {goal["state"] for goal in listed["data"]["result"]["goals"]} == {"ready"}
        assert listed["next_command"] == "convoy apply"

    with_tools(make_server(repo), scenario)


def test_a_retry_keeps_to_the_budget_of_the_project_and_to_its_repository(fleet, repo, tmp_path):
    job = Client(repo).start(STUCK, budget=100)

    async def scenario(tools):
        await tools("tell", id=job, text="Be brief")
        assert (await tools("cancel", id=job))["status"] == "cancelled"
        return (await tools.wait_for((await tools("retry", id=job, rule="Go on"))["job"]))["job"]

    other = make_server(project(tmp_path / "other"))
    assert "another repository" in with_tools(other, lambda tools: tools.refusal("cancel", id=job))
    retried = with_tools(make_server(repo), scenario)
    assert retried != job
    assert fleet.job(retried).rule_texts == ("Be brief", "Go on")
    assert fleet.job(retried).spec.budget.usd == 5


def test_an_update_keeps_to_the_budget_of_the_project_and_to_its_repository(fleet, repo, tmp_path):
    job = Client(repo).start("RUN echo new > new.txt", budget=100)

    async def scenario(tools):
        await tools.wait_for(job)
        assert (await tools("update", job=job))["job"] == job
        commit(repo, {"mine.txt": b"mine\n"})
        return (await tools.wait_for((await tools("update", job=job))["job"]))["job"]

    updated = fleet.job(with_tools(make_server(repo), scenario))
    assert {"new.txt", "mine.txt"} <= tree_of(repo, updated.published.branch).keys()
    assert updated.spec.budget.usd == 5
    other = make_server(project(tmp_path / "other"))
    assert "another repository" in with_tools(other, lambda tools: tools.refusal("update", job=job))


def test_only_a_person_gets_a_campaign_past_its_pilot(repo, tmp_path):
    repo = project(tmp_path / "many", **{f"{name}.txt": b"TODO\n" * 20 for name in "abcde"})
    goal = "RUN sed -i /TODO/d $(echo \"$prompt\" | grep -o '[a-e]\\.txt' | head -1)"

    async def scenario(tools):
        job = (
            await tools(
                "start", goals=[goal], until='awk \'/TODO/ {print FILENAME ":" FNR ": " FILENAME FNR}\' *.txt'
            )
        )["job"]
        await tools.wait_for(job, lambda result: f"convoy approve {job[:8]}" in result["next"])
        await tools("cancel", id=job)
        assert "no person has approved" in await tools.refusal("retry", id=job)

    with_tools(make_server(repo), scenario)


def test_a_campaign_gets_its_groundwork_and_its_retry_a_rule(fleet, repo):
    async def scenario(tools):
        job = (await tools("start", goals=["Renew"], until="git ls-files", groundwork="RUN false"))["job"]
        assert (await tools.wait_for(job))["status"] == "failed"
        return (await tools.wait_for((await tools("retry", id=job, rule="Be brief"))["job"]))["job"]

    retried = fleet.job(with_tools(make_server(repo), scenario))
    assert "the groundwork has failed" in retried.reason
    assert retried.rule_texts == ("Be brief",)


PLANNER = b"""
add() { cp "$1.json" ~/convoy-plan.json; echo "REASON: $2"; exit; }
mentions() { printf %s "$prompt" | grep -q "$1"; }
mentions 'Plan the goal' && ! mentions 'The steps:' && add db 'No doubts'
mentions 'Add a tax' && ! mentions '^. tax ' && add tax 'The user wants a tax'
mentions 'No step of your plan is left' && ! test -e manual && add manual 'The manual is missing'
mentions 'Add a fee' && ! mentions '^. fee ' && add fee 'The user wants a fee'
echo 'REASON: Nothing to add'
"""
"""Plans one step. It adds one for each of two messages, and one when it first sees the result."""


def test_a_planner_adds_steps_for_messages_and_for_what_the_result_lacks(fleet, repo):
    goals = {"db": ASKING} | {name: f"RUN touch {name}" for name in ("tax", "manual", "fee")}
    plans = {f"{name}.json": {"tasks": [{"id": name, "goal": goal}]} for name, goal in goals.items()}
    commit(repo, {"planner.sh": PLANNER} | {name: json.dumps(plan).encode() for name, plan in plans.items()})

    async def scenario(tools):
        job = (await tools("start", goals=["RUN sh planner.sh"], plan=True))["job"]
        asking = await tools.wait_for(job, lambda result: "questions" in result.get("data", ()))
        [question] = asking["data"]["questions"]
        assert "Which database?" in question["text"]  # and not whether the user accepts the plan
        assert asking["data"]["plan"] == {"progress": "1 of 1 step left: db", "revisions": []}

        assert (await tools("tell", id=job, text="Add a tax"))["job"] == job
        # A revision needs nothing from the user, so `wait` would return only after its 25 seconds.
        revised = await tools.wait_for(job, lambda result: result["data"]["plan"]["revisions"], "status")
        assert not revised["has_ended"]
        assert revised["data"]["plan"]["revisions"] == ["revision 1 (added tax): The user wants a tax"]

        await tools("tell", id=question["task"], text="PostgreSQL")
        ended = await tools.wait_for(job)
        assert ended["status"] == "succeeded", ended
        assert ended["data"]["plan"]["revisions"][1:] == ["revision 2 (added manual): The manual is missing"]
        assert ended["data"]["plan"]["verdict"] == {"missing": "", "remarks": "Nothing to add"}

        later = (await tools("tell", id=job, text="Add a fee"))["job"]
        continued = await tools.wait_for(later)
        assert continued["status"] == "succeeded", continued
        assert continued["data"]["plan"]["revisions"][-1].endswith("(added fee): The user wants a fee")
        again = await tools("tell", id=job, text="Add a fee")
        assert (again["job"], again["is_repeated"]) == (later, True)
        return continued

    continued = with_tools(make_server(repo), scenario)
    assert {"db.txt", "tax", "manual", "fee"} <= tree_of(repo, continued["branch"]).keys()
    assert fleet.job(continued["job"]).spec.retry.account_usd == 5


def test_limits_and_commands_can_not_be_changed(repo):
    async def scenario(tools):
        before = (await tools("status"))["jobs"]
        for budget in (5.01, 0, -1):
            assert "allows up to $5" in await tools.refusal("start", goals=["One"], budget=budget)
        assert "no argument 'check'" in await tools.refusal("start", goals=["One"], check="true")
        assert "no argument 'budget'" in await tools.refusal("retry", id="5f0c", budget=9)
        (repo / "convoy.toml").write_text(DEFAULTS.replace("5", "500"))
        assert "has changed" in await tools.refusal("start", goals=["One"])
        (repo / "convoy.toml").unlink()
        assert "convoy init" in await tools.refusal("start", goals=["One"])
        assert (await tools("status"))["jobs"] == before

    with_tools(make_server(repo), scenario)


def test_start_returns_before_the_fleet_answers_and_wait_reports_why_it_failed(fleet, repo, monkeypatch):
    monkeypatch.setenv("CONVOY_PARTITIONS", "3")

    async def scenario(tools):
        job = (await tools("start", goals=["One"]))["job"]
        async with asyncio.timeout(WAIT_SECONDS):
            while not (result := await tools._client.call_tool("wait", {"job": job})).is_error:
                pass
        assert "it has not started" in result.content[0].text
        assert "CONVOY_PARTITIONS=4" in result.content[0].text
        return job

    job = with_tools(make_server(repo), scenario)
    use_environment(monkeypatch, fleet.environment)
    [failed] = with_tools(make_server(repo), lambda tools: tools("status"))["data"]["not_started"]
    assert failed["job"] == job
    assert "CONVOY_PARTITIONS=4" in failed["status"]


def test_the_notes_of_a_launch_come_with_the_first_result_of_wait(fleet, repo, tmp_path, monkeypatch):
    job = Client(repo).wait(Client(repo).start("One"), WAIT_SECONDS).job_id
    monkeypatch.setenv("CONVOY_DATA", str(tmp_path))
    (tmp_path / "logs").mkdir()
    (tmp_path / f"logs/start-{job}.log").write_text("Job 5f0c was interrupted.\nThe fleet has the job.\n")

    async def scenario(tools):
        return [(await tools("wait", job=job))["data"].get("notes") for _ in range(2)]

    assert with_tools(make_server(repo), scenario) == [["Job 5f0c was interrupted."], None]


def test_a_message_that_crosses_the_end_of_its_job_gets_no_new_budget(fleet, repo, monkeypatch):
    convoy = Client(repo)
    *_, last = convoy.events(convoy.start(ASKING, budget=100))
    [question] = last.job.questions
    monkeypatch.setattr(tell, "takes_messages", lambda job: True)  # as if the projection lagged behind

    async def scenario(tools):
        return await tools.wait_for((await tools("tell", id=question.task_id, text="PostgreSQL"))["job"])

    ended = with_tools(make_server(repo), scenario)
    assert fleet.job(ended["job"]).spec.budget.usd == 5
    assert git(repo, "show", f"{ended['branch']}:db.txt") == "pg\n"


@pytest.mark.parametrize("at_first", [None, "budget = -1"])
def test_an_agent_can_not_supply_the_convoy_toml(repo, at_first):
    file = repo / "convoy.toml"
    file.write_text(at_first) if at_first else file.unlink()
    server = make_server(repo)
    file.write_text(DEFAULTS)
    assert "restart this session" in with_tools(server, lambda tools: tools.refusal("start", goals=["One"]))


def test_the_server_has_no_tools_in_a_sandbox(fleet, repo):
    async def tools_of(**parameters):
        async with mcp.Client(mcp.StdioServerParameters(**parameters, cwd=repo)) as client:
            return {tool.name for tool in (await client.list_tools()).tools}

    shown = ":".join({sys.prefix, sys.base_prefix, str(ROOT)})
    server = [sys.executable, "-m", "codeconvoy.orchestrator", "mcp"]
    environment = fleet.environment | {"CONVOY_SANDBOX_PATHS": shown}
    inside = ["-m", "codeconvoy.orchestrator", "shell", shlex.join(server)]
    assert asyncio.run(tools_of(command=sys.executable, args=inside, env=environment)) == set()
    offered = {tool.name for tool in asyncio.run(make_server(repo).list_tools())}
    assert offered == {"start", "wait", "status", "diff", "tell", "cancel", "retry", "update", "why"}
