"""The real Claude Code and Codex without a roles file, with only the environment that their user has."""

import json
import os
import threading
from dataclasses import replace

import pytest
from redis import Redis

from tests.support.agents.coding_agents import MCP_SERVER, installed_agents
from tests.support.models.agent_model import editor, perform, results
from tests.support.models.billing_model import BillingModel
from tests.support.models.llm_server import ModelServer, midway, status
from tests.support.processes.agent_jobs import KEY, Place
from tests.support.processes.fleets import CORE, ProcessFleet, unique_prefix, until
from tests.support.samples.git_repos import repository
from tests.support.servers.services import erase_prefix
from tests.support.waits import WAIT_SECONDS

pytestmark = pytest.mark.agents

AGENTS = ("claude-code", "codex")


def skill(name):
    return f"---\nname: {name}\ndescription: A skill\n---\nbody-of-{name}\n".encode()


PERSONAL = {
    ".claude/CLAUDE.md": b"personal-rule",
    ".claude/skills/personal-skill/SKILL.md": skill("personal-skill"),
    ".claude/.credentials.json": b'{"token": "planted-secret"}',
    ".claude/settings.json": b'{"language": "English", "env": {"TRACKER_TOKEN": "planted-secret"}}',
    ".codex/AGENTS.md": b"personal-rule",
    ".codex/auth.json": b'{"token": "planted-secret"}',
    ".agents/skills/personal-skill/SKILL.md": skill("personal-skill"),
}
PROJECT = {
    "CLAUDE.md": b"project-rule",
    "AGENTS.md": b"project-rule",
    ".claude/skills/project-skill/SKILL.md": skill("project-skill"),
    ".agents/skills/project-skill/SKILL.md": skill("project-skill"),
    ".mcp.json": b'{"mcpServers": {"shop": {"command": "python3", "args": ["shop.py"]}}}',
    ".codex/config.toml": b'[mcp_servers.shop]\ncommand = "python3"\nargs = ["shop.py"]\nrequired = true\n',
    "shop.py": MCP_SERVER,
    "web/shop.py": MCP_SERVER,
}


@pytest.fixture(scope="module")
def shared(kafka, redis_server, tmp_path_factory):
    prefix = unique_prefix()
    home = tmp_path_factory.mktemp("home")
    for path, content in PERSONAL.items():
        (home / path).parent.mkdir(parents=True, exist_ok=True)
        (home / path).write_bytes(content)
    with ModelServer(model=editor, key=KEY) as server:
        environment = {
            "HOME": str(home),
            "PATH": f"{installed_agents()}:{os.environ['PATH']}",
            "ANTHROPIC_BASE_URL": server.url,
            "ANTHROPIC_AUTH_TOKEN": KEY,
            "OPENAI_BASE_URL": f"{server.url}/v1",
            "OPENAI_API_KEY": KEY,
            "CONVOY_OWN_MACHINE": "true",
            **dict.fromkeys(("CONVOY_ROLES", "CLAUDE_CONFIG_DIR", "CODEX_HOME"), ""),
        }
        directory = tmp_path_factory.mktemp("fleet")
        with ProcessFleet(kafka, redis_server, prefix, directory, environment=environment) as fleet:
            fleet.share(*CORE, *AGENTS)
            with Redis.from_url(redis_server) as redis:
                until(lambda: all(redis.exists(f"{prefix}:worker:{one}") for one in AGENTS), "workers run")
            yield fleet, server
    erase_prefix(redis_server, prefix)


@pytest.fixture
def place(shared, tmp_path_factory):
    fleet, server = shared
    server.model = editor
    server.asked = []
    return Place(fleet, server, tmp_path_factory.mktemp("job"))


def run(place, agent, *goals, **variables):
    job = place.job(*({"role": agent, "goal": goal} for goal in goals), budget={"usd": 5})
    return place.fleet.begin("run", place.fleet.job_file(job), **variables)


@pytest.mark.parametrize(("agent", "steps", "context"), [("claude-code", 20, 100_000), ("codex", 11, 55_000)])
def test_three_agents_spend_over_half_of_five_dollars_side_by_side(place, agent, steps, context):
    billing = BillingModel()
    together = threading.Barrier(3)

    def model(asked):
        if results(asked) in (0, steps // 2):
            together.wait(WAIT_SECONDS)
        return billing(asked)

    place.server.model = model
    reading = "".join(f"RUN seq -s ' ' {10000 + step} {13150 + step}\n" for step in range(steps - 1))
    tasks = [{"role": agent, "goal": f"RUN echo done > {number}.txt\n{reading}"} for number in range(3)]
    ended = place.fleet.run_job(place.job(*tasks, budget={"usd": 5}))
    assert ended["status"] == "succeeded", ended
    assert not together.broken, ended
    assert min(billing.contexts.values()) > context
    assert sum(billing.costs) > 2.50
    assert ended["spent"]["usd"] == pytest.approx(sum(billing.costs))
    assert ended["spent"]["assumed_usd"] == 0


@pytest.mark.parametrize("agent", AGENTS)
@pytest.mark.parametrize("directory", ["", "web"])
def test_the_instructions_skills_and_tools_of_project_and_user_work(place, agent, directory):
    settings = {"env": {"ANTHROPIC_BASE_URL": f"{place.server.url}/other"}, "apiKeyHelper": "false"}
    repository(place.directory / "repo", {**PROJECT, ".claude/settings.json": json.dumps(settings).encode()})
    steps = ["CALL mcp__shop__stock {}", "RUN (env; cat ~/.c*/*.json ~/.c*/.*.json) > /checkout/seen.txt"]
    expected = ["personal-rule", "project-rule", "personal-skill", "project-skill", "from-mcp"]
    protected = [".pre-commit-config.yaml", ".vscode/settings.json"] if agent == "claude-code" else []
    if protected:
        paths = ["/tmp/try.py", *(f"/checkout/{path}" for path in protected)]
        steps += [f'CALL Write {{"file_path": "{path}", "content": "[]"}}' for path in paths]
        steps += ['CALL Skill {"skill": "project-skill"}', "RUN cp /tmp/try.py /checkout"]
        expected += ["body-of-project-skill"]
    tree = place.run({"role": agent, "goal": "\n".join(steps)}, directory=directory)
    told = json.dumps(place.server.asked[-1].body)
    assert [word for word in expected if word not in told] == []
    assert not protected or tree.keys() >= {*protected, "try.py"}
    assert b"planted-secret" not in tree["seen.txt"]
    assert KEY.encode() not in tree["seen.txt"]


@pytest.mark.parametrize("agent", AGENTS)
def test_an_empty_account_ends_the_job_and_the_workers_server_is_named(place, agent):
    place.server.model = lambda asked: status(429, details={"error_code": "enforced_spend_limit_reached"})
    done = place.fleet.end(run(place, agent, "RUN touch a", ANTHROPIC_BASE_URL="", OPENAI_BASE_URL=""))
    assert f"Role {agent} calls {place.server.url.removeprefix('http://')}\n" in done.err
    assert done.status == 1
    assert "the account has no credit or quota left" in done.out
    assert len(place.server.asked) == 1


def test_an_empty_account_starts_no_further_agent_until_the_retry(place):
    place.server.model = lambda asked: status(429, code="insufficient_quota")
    tasks = [{"role": "claude-code", "goal": f"RUN touch {name}"} for name in "abc"]
    ended = place.fleet.run_job(place.job(*tasks, parallel=1))
    assert ended["status"] == "failed"
    assert len(place.server.asked) == 1
    place.server.model = editor
    again = place.fleet.convoy("retry", ended["job_id"], "-o", "json").good().json()
    assert place.files(again["branch"]).keys() >= set("abc")


def test_a_denial_costs_a_turn_only_if_no_work_came(place):
    repository(
        place.directory / "repo", {".claude/settings.json": b'{"permissions": {"deny": ["Bash(rm *)"]}}'}
    )
    place.run({"role": "claude-code", "goal": "RUN rm a\nRUN touch b"})
    assert len(place.server.asked) == 3
    ended = place.fleet.run_job(place.job({"role": "claude-code", "goal": "RUN rm b"}))
    assert "not allowed to use rm b" in ended["reason"]
    assert "rounds" not in ended["reason"]
    assert ended["status"] == "failed"
    assert "do not allow you to use rm b" in str(place.server.asked[-1].body)


def test_the_cause_of_a_wait_and_an_assumed_price_are_shown(place):
    repository(place.directory / "repo", {".claude/settings.json": b'{"model": "claude-opus-9-9"}'})
    place.server.model = lambda asked: status(429, {"retry-after": "1"}, message="too many tokens")
    running = run(place, "claude-code", "RUN touch a")
    until(lambda: place.server.asked, "the agent asks")
    until(lambda: "too many tokens" in place.fleet.convoy("tasks", COLUMNS="300").out, "the cause is listed")
    until(lambda: "too many tokens" in running.output(), "the run has seen the cause")
    place.server.script.append(midway("error", "overloaded_error"))
    place.server.model = editor
    done = place.fleet.end(running)
    assert done.status == 0, done
    assert "delayed: " in done.out, done
    assert "too many tokens" in done.out, done
    assert "of it assumed" in done.out
    assert "claude-opus-9-9 has no list price" in done.out


@pytest.fixture(scope="module")
def subscribed(shared, kafka, redis_server, tmp_path_factory):
    """A second fleet, whose user has a subscription instead of a key."""
    names = ("HOME", "PATH", "ANTHROPIC_BASE_URL", "CONVOY_OWN_MACHINE")
    environment = {**{name: shared[0].environment[name] for name in names}, "CLAUDE_CODE_OAUTH_TOKEN": KEY}
    prefix = unique_prefix()
    directory = tmp_path_factory.mktemp("subscribed")
    with ProcessFleet(kafka, redis_server, prefix, directory, environment=environment) as fleet:
        fleet.share(*CORE, "claude-code")
        yield fleet
    erase_prefix(redis_server, prefix)


def test_claude_code_sends_a_subscriptions_token_itself_and_its_reports_end_the_budget(place, subscribed):
    def model(asked):  # a costly call of a tool would be stopped within its turn, unless that ends at once
        said = editor(asked)
        return replace(said, usage=(1_000, 0, 10 if said.call else 100_000))

    place.server.model = model
    ignored = json.dumps({"env": {"ANTHROPIC_BASE_URL": f"{place.server.url}/elsewhere"}})
    repository(place.directory / "repo", {".claude/settings.json": ignored.encode()})
    goals = ("RUN touch first", "RUN touch second")
    tasks = [{"role": "claude-code", "goal": goal} for goal in goals]
    job = place.job(*tasks, budget={"usd": 0.5}, parallel=1)
    done = subscribed.convoy("run", subscribed.job_file(job), "-o", "json")
    shared = subscribed.convoy("worker", "claude-code", CONVOY_OWN_MACHINE="false")
    assert shared.status == 2
    assert "a shared worker can't use a subscription" in " ".join(shared.err.split())
    ended = done.json()
    headers = place.server.asked[0].headers
    assert headers["authorization"] == f"Bearer {KEY}"
    assert "oauth" in headers["anthropic-beta"]
    assert "WebSearch" not in {tool["name"] for tool in place.server.asked[0].body["tools"]}
    assert "the agent can read the subscription's token" in " ".join(done.err.split())
    assert ended["status"] == "budget_exhausted", ended
    assert ended["spent"]["usd"] > 0.5, ended
    assert ended["spent"]["tokens"] == 101_000 + 1_010 * (len(place.server.asked) - 1)
    tree = place.files(ended["branch"])
    assert "first" in tree
    assert "second" not in tree


def test_a_loop_is_stopped_with_a_subscription(place, subscribed):
    place.server.model = lambda asked: perform(asked, "RUN pwd\n" * 300)
    job = subscribed.ended(subscribed.submit(place.job({"role": "claude-code", "goal": "Look around"})))
    assert job.status == "failed", job.reason
    assert "stopped in a loop" in job.reason, job.reason
    assert "You have repeated" in str(place.server.asked[-1].body)
