"""The vendor gets the same requests from a real agent alone and in a job, apart from `LISTED`.

Both runs have one home, whose settings choose the model, the effort, the cache and compaction. The last
step's reply reports a long conversation, so an agent that has its user's settings compacts it.
"""

import asyncio
import json
from dataclasses import replace
from urllib.parse import urlsplit

import pytest
import tomli_w

from tests.support.agents.coding_agents import PLACEHOLDER, installed_agents, run_agent
from tests.support.models.agent_model import editor
from tests.support.models.llm_server import ModelServer
from tests.support.processes.agent_jobs import FILES, Place
from tests.support.processes.fleets import CORE
from tests.support.samples.git_repos import repository
from tests.support.worlds.hosted_fleet import HostedFleet

pytestmark = pytest.mark.agents

GOAL = "RUN date > seen.txt\nRUN true\nRUN true"
STEPS = 3
LONG = (150_000, 0, 7)
"""Tokens above the users' limits for compaction, and below the programs' own."""
ROLES = """
[roles.claude-code]
options = {{ argv = ["{agents}/claude"], base_url = "{url}", price_in = 3, price_out = 15 }}
[roles.codex]
options = {{ argv = ["{agents}/codex"], base_url = "{url}/v1", price_in = 3, price_out = 15 }}
"""
CLAUDE = {
    "model": "claude-opus-4-7",
    "modelSettings": {"claude-opus-4-7": {"effortLevel": "low"}},
    "promptCacheTtl": "1h",
    "autoCompactWindow": 100_000,
    "theme": "dark",
    "settingOfNextYear": True,
}
CODEX = {
    "model": "gpt-5.5",
    "model_reasoning_effort": "low",
    "model_reasoning_summary": "detailed",
    "model_verbosity": "high",
    "service_tier": "priority",
    "model_auto_compact_token_limit": 100_000,
    "tui": {"animations": False},
    "setting_of_next_year": True,
}
CHOSEN = {
    "claude-code": {"model": CLAUDE["model"], "output_config": {"effort": "low"}, "cache lifetimes": {"1h"}},
    "codex": {
        "model": CODEX["model"],
        "reasoning": {"effort": "low", "summary": "detailed"},
        "text": {"verbosity": "high"},
        "service_tier": "priority",
    },
}
"""The effects of the settings. They fail the test if a program has begun to ignore one, even alone."""
UNKNOWN = {"claude-code": "settingOfNextYear", "codex": "setting_of_next_year"}
_OF_BOTH = {
    "header content-length": "the texts differ",
    "header accept-encoding": "the proxy is another HTTP client",
    "header connection": "the proxy is another HTTP client",
}
LISTED = {
    "claude-code": {
        **_OF_BOTH,
        "system": "it has our rules, and the sandbox's paths",
        "messages": "they have our first message, and the sandbox's paths",
        "tool Bash": "its description names a longer time limit if messages come on stdin",
        **dict.fromkeys(("tool ScheduleWakeup", "tool ReportFindings"), "it can't work unattended"),
        "metadata": "ids of the session",
        "header x-claude-code-session-id": "an id of the session",
    },
    "codex": {
        **_OF_BOTH,
        "input": "it has our rules and first message, and the sandbox's paths",
        "max_output_tokens": "a budget adds it, unless it can spare the model's longest reply",
        "prompt_cache_key": "an id of the session",
        "client_metadata": "ids of the session",
        **dict.fromkeys(
            (
                *("header session-id", "header thread-id", "header x-client-request-id"),
                *("header x-codex-window-id", "header x-codex-turn-metadata"),
            ),
            "ids of the session",
        ),
    },
}
"""The parts of a request that may differ, with the reason. test_agent_alone.py compares the texts."""


@pytest.fixture(scope="module")
def programs():
    return installed_agents()


@pytest.fixture(scope="module")
def place(programs, redis_server, tmp_path_factory):
    home = tmp_path_factory.mktemp("home")
    repository(home / "repo", FILES)
    files = {".claude/settings.json": json.dumps(CLAUDE), ".codex/config.toml": tomli_w.dumps(CODEX)}
    for path, text in files.items():
        (home / path).parent.mkdir()
        (home / path).write_text(text)
    environment = {
        "HOME": str(home),
        "CONVOY_OWN_MACHINE": "true",
        **dict.fromkeys(("ANTHROPIC_API_KEY", "OPENAI_API_KEY"), PLACEHOLDER),
        **dict.fromkeys(("CLAUDE_CONFIG_DIR", "CODEX_HOME"), ""),
    }
    with ModelServer(key=PLACEHOLDER) as server:
        roles = ROLES.format(agents=programs, url=server.url)
        directory = tmp_path_factory.mktemp("fleet")
        with HostedFleet(redis_server, directory, roles=roles, environment=environment) as fleet:
            fleet.share(*CORE, *LISTED)
            yield Place(fleet, server, home)


def begin_conversation(server):
    """Forget all requests. The model takes the goal's steps, and then has nothing more to do."""

    def answer(asked):
        if len(server.asked) == STEPS:
            return replace(editor(asked), usage=LONG)
        return editor(asked) if len(server.asked) < STEPS else "Done."

    server.asked.clear()
    server.model = answer


def run_alone(programs, place, agent):
    argv = [str(programs / "claude"), "-p", GOAL, "--allowedTools", "Bash"]
    argv += ["--output-format", "stream-json", "--verbose"]  # for plain text, it asks for no progress notes
    if agent == "codex":
        settings = [
            f'model_providers.own={{name="own", base_url="{place.server.url}/v1", env_key="STUB_KEY"}}',
            'model_provider="own"',
            'web_search="disabled"',  # as in a job without --internet
            "analytics.enabled=false",
            "features.goals=false",  # as in every job
            "features.plugins=false",
        ]
        options = [word for setting in settings for word in ("-c", setting)]
        argv = [str(programs / "codex"), "exec", "--dangerously-bypass-approvals-and-sandbox", *options, GOAL]
    port = urlsplit(place.server.url).port
    ended = asyncio.run(run_agent(argv, place.directory / "repo", place.directory, port))
    assert ended.status == 0, ended


def cache_lifetimes(value):
    if isinstance(value, dict):
        if "cache_control" in value:
            yield value["cache_control"].get("ttl", "5m")
        value = list(value.values())
    for inner in value if isinstance(value, list) else ():
        yield from cache_lifetimes(inner)


def parts_of(asked):
    """Return each field, tool and header of a request by its name."""
    fields = dict(asked.body)
    tools = {f"tool {tool.get('name') or tool['type']}": tool for tool in fields.pop("tools", ())}
    headers = {f"header {name}": value for name, value in asked.headers.items()}
    return {**fields, **tools, **headers, "cache lifetimes": set(cache_lifetimes(asked.body))}


@pytest.mark.parametrize("agent", LISTED)
def test_each_difference_between_the_requests_is_listed(programs, place, agent):
    begin_conversation(place.server)
    run_alone(programs, place, agent)
    alone = [parts_of(asked) for asked in place.server.asked]
    assert {name: alone[0].get(name) for name in CHOSEN[agent]} == CHOSEN[agent]
    assert len(alone) > STEPS + 1, "the agent compacts between its steps and its last message"

    begin_conversation(place.server)
    job = place.job({"role": agent, "goal": GOAL}, workspace=agent, budget={"usd": 20})
    done = place.fleet.convoy("run", place.fleet.job_file(job)).good()
    in_job = [parts_of(asked) for asked in place.server.asked]
    assert len(in_job) == len(alone)
    differences = {
        name: (theirs.get(name), ours.get(name))
        for theirs, ours in zip(alone, in_job, strict=True)
        for name in theirs.keys() | ours.keys()
        if theirs.get(name) != ours.get(name) and name not in LISTED[agent]
    }
    assert differences == {}
    assert f"works without: settings {UNKNOWN[agent]} (commit" in " ".join(f"{done.err} {done.out}".split())


@pytest.mark.parametrize(
    ("agent", "step", "offered", "withheld"),
    [
        ("claude-code", "RUN true", "NotebookEdit", ("ScheduleWakeup", "CronCreate", "ReportFindings")),
        ("codex", 'CALL exec_command {"cmd": ALL_TOOLS.map(t => t.name).join()}', "apply_patch", ("_goal",)),
    ],
)
def test_no_tool_is_offered_that_needs_a_later_turn_or_a_screen(place, agent, step, offered, withheld):
    place.server.asked.clear()
    place.server.model = editor
    goal = f"{step}\nRUN touch tools.txt"
    models = {"codex": "gpt-6.3-astra"} if agent == "codex" else {}  # its scripts can list the hidden tools
    place.run({"role": agent, "goal": goal}, workspace=f"tools-{agent}", models=models)
    request = json.dumps(place.server.asked[-1].body)
    assert offered in request
    assert [name for name in withheld if name in request] == []
