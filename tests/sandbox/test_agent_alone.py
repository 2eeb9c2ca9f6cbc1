"""One project and one home go to a real agent alone, and to codeconvoy. Their requests are compared.

Each file holds a mark, so a missing mark names the file that stayed behind.
"""

import asyncio
import json
import re
import sys
from urllib.parse import urlsplit

import pytest
import tomli_w

from tests.support.agents.agent_roles import real_roles
from tests.support.agents.coding_agents import (
    MCP_SERVER,
    PLACEHOLDER,
    claude_argv,
    codex_argv,
    installed_agents,
    run_agent,
)
from tests.support.models.agent_model import editor
from tests.support.models.llm_server import ModelServer
from tests.support.processes.agent_jobs import Place
from tests.support.processes.fleets import CORE
from tests.support.samples.git_repos import git, repository
from tests.support.worlds.hosted_fleet import HostedFleet

pytestmark = pytest.mark.agents

SECRET = "planted-secret"
COMMITTED = {
    ".gitignore": b".claude/\n.codex/\nCLAUDE.local.md\n",
    "CLAUDE.md": b"mark_project @docs/style.md @~/notes/diary.md",
    "AGENTS.md": b"mark_project",
    "docs/style.md": b"mark_committed_import",
    "web/cart.js": b"exports.cart = [];\n",
    "vault/prices.txt": b"mark_denied",
    "salaries.txt": b"mark_asked",
}
STEPS = {
    "claude-code": 'CALL Read {"file_path": "web/cart.js"}\nCALL Read {"file_path": "vault/prices.txt"}\n'
    'CALL Read {"file_path": "salaries.txt"}\n',
    "codex": "RUN tac vault/prices.txt\nRUN nl salaries.txt\n",
}
SHARED = {"user", "user_skill", "local", "local_skill"}
BROUGHT = {
    "claude-code": {
        *SHARED,
        *("project", "committed_import", "user_import", "second_import", "local_import", "plan"),
        *("parent", "parent_import", "nested", "rule", "subagent", "command", "memory"),
    },
    "codex": {*SHARED, "local_setting"},
}
NAMED = {
    "claude-code": {
        "tracker": "MCP servers mark_tracker (commit them in .mcp.json, with ${NAME} for a token",
        "hook": "hooks SessionStart (",
        "diary": "the repository's import of ~/notes/diary.md (",
    },
    "codex": {"tracker": "MCP servers mark_tracker (commit them in .codex/config.toml, with only a token's"},
}
"""The intended differences, with the words by which `convoy run` names each."""
# These tools need a later turn or a screen.
WITHHELD = {"claude-code": {"ScheduleWakeup", "ReportFindings"}, "codex": {"goals"}}


def skill(name):
    return f"---\nname: {name}\ndescription: Use it for fees\n---\nAdd the fee.\n"


def home_files(home, clone):
    tracker = {"command": sys.executable, "args": [f"{home}/tracker.py"], "env": {"TOKEN": SECRET}}
    hooks = {"SessionStart": [{"hooks": [{"type": "command", "command": "echo mark_hook"}]}]}
    approval = {str(clone): {"hasClaudeMdExternalIncludesApproved": True}}
    codex = {
        "mcp_servers": {"mark_tracker": {**tracker, "required": True}},
        "projects": {str(clone): {"trust_level": "trusted"}},
    }
    return {
        ".claude.json": json.dumps({"mcpServers": {"mark_tracker": tracker}, "projects": approval}),
        ".claude/settings.json": json.dumps(
            {"hooks": hooks, "permissions": {"ask": ["Read(./salaries.txt)"]}}
        ),
        ".claude/CLAUDE.md": "mark_user: follow @~/notes/git.md.",
        ".claude/skills/mark_user_skill/SKILL.md": skill("mark_user_skill"),
        f".claude/projects/{re.sub('[^a-zA-Z0-9]', '-', str(clone))}/memory/MEMORY.md": "mark_memory",
        ".codex/AGENTS.md": "mark_user",
        ".codex/config.toml": tomli_w.dumps(codex),
        ".codex/rules/default.rules": (
            f'prefix_rule(pattern=["login", "{SECRET}"], decision="allow")\n'
            'prefix_rule(pattern=["tac"], decision="forbidden")\n'
            'prefix_rule(pattern=["nl"], decision="prompt")\n'
        ),
        ".agents/skills/mark_user_skill/SKILL.md": skill("mark_user_skill"),
        "notes/git.md": "mark_user_import @commits.md",
        "notes/commits.md": "mark_second_import",
        "notes/shop.md": "mark_local_import",
        "notes/diary.md": "mark_diary",
        "tracker.py": MCP_SERVER.decode(),
        "work/CLAUDE.md": "mark_parent @company.md",
        "work/company.md": "mark_parent_import",
    }


def untracked_files(home, clone):
    settings = {"permissions": {"deny": [f"Read(/{clone}/vault/**)"]}, "env": {"SHOP_TOKEN": SECRET}}
    return {
        "CLAUDE.local.md": f"mark_local @{home}/notes/shop.md @plan.md",
        "plan.md": "mark_plan",
        "web/CLAUDE.local.md": "mark_nested",
        ".claude/rules/fees.md": "mark_rule",
        ".claude/skills/mark_local_skill/SKILL.md": skill("mark_local_skill"),
        ".claude/agents/auditor.md": skill("mark_subagent"),
        ".claude/commands/mark_command.md": "Release it",
        ".claude/settings.local.json": json.dumps(settings),
        "AGENTS.override.md": "mark_local",
        ".agents/skills/mark_local_skill/SKILL.md": skill("mark_local_skill"),
        ".codex/config.toml": 'developer_instructions = "mark_local_setting"',
    }


@pytest.fixture(scope="module")
def place(redis_server, tmp_path_factory):
    home = tmp_path_factory.mktemp("home")
    clone = home / "work/repo"
    clone.parent.mkdir()
    repository(clone, COMMITTED)
    for root, files in ((home, home_files(home, clone)), (clone, untracked_files(home, clone))):
        for path, text in files.items():
            (root / path).parent.mkdir(parents=True, exist_ok=True)
            (root / path).write_text(text)
    environment = {
        "HOME": str(home),
        "CONVOY_OWN_MACHINE": "true",
        "CONVOY_SANDBOX_VARIABLES": "TRACKER_TOKEN",
        "TRACKER_TOKEN": "shared",
        **dict.fromkeys(("ANTHROPIC_API_KEY", "OPENAI_API_KEY"), PLACEHOLDER),
        **dict.fromkeys(("CLAUDE_CONFIG_DIR", "CODEX_HOME"), ""),
    }
    with ModelServer(model=editor, key=PLACEHOLDER) as server:
        directory = tmp_path_factory.mktemp("fleet")
        roles = real_roles(server.url)
        with HostedFleet(redis_server, directory, roles=roles, environment=environment) as fleet:
            fleet.share(*CORE, *STEPS)
            yield Place(fleet, server, clone.parent)


@pytest.fixture(scope="module")
def agents():
    return installed_agents()


def run_alone(place, agents, agent, goal):
    """Return the agent's last request, which holds its whole conversation."""
    port = urlsplit(place.server.url).port
    argv = codex_argv(agents, goal, port) if agent == "codex" else claude_argv(agents, goal)
    ended = asyncio.run(run_agent(argv, place.directory / "repo", place.directory.parent, port))
    assert ended.status == 0, ended
    return place.server.asked[-1].body


def run_in_fleet(place, agent, goal, *options):
    job = place.job({"role": agent, "goal": goal}, workspace=agent)
    done = place.fleet.convoy("run", place.fleet.job_file(job), *options).good()
    return place.server.asked[-1].body, " ".join(f"{done.err} {done.out}".split())


def marks_in(request):
    return set(re.findall(r"mark_([a-z]+(?:_[a-z]+)?)", json.dumps(request)))


def tools_in(request):
    return {tool.get("name") or tool["type"] for tool in request["tools"]}


@pytest.mark.parametrize("agent", STEPS)
def test_the_model_gets_the_same_setup_and_each_difference_is_named(agents, place, agent):
    alone = run_alone(place, agents, agent, STEPS[agent])
    search = "RUN (env; grep -rh planted-secre[t] ~ /checkout) > /tmp/seen; cp /tmp/seen seen.txt"
    in_fleet, printed = run_in_fleet(place, agent, f"{STEPS[agent]}{search}; git add --force .")
    assert marks_in(alone) == {*BROUGHT[agent], *NAMED[agent]}
    assert marks_in(in_fleet) == BROUGHT[agent]
    assert {tool for tool in tools_in(alone) - tools_in(in_fleet) if "mcp" not in tool} == WITHHELD[agent]
    assert tools_in(in_fleet) <= tools_in(alone)
    assert [words for words in NAMED[agent].values() if words not in printed] == [], printed
    published = place.files(f"convoy/{agent}")
    assert published.keys() == {*COMMITTED, "seen.txt"}
    assert SECRET not in published["seen.txt"].decode() + printed
    assert "not kept" not in printed


def test_an_edit_of_a_personal_file_is_reported_and_reaches_nobody(place):
    goal = "RUN echo @~/notes/diary.md > CLAUDE.local.md; date > seen.txt"
    _, printed = run_in_fleet(place, "claude-code", goal)
    assert "the edit of your untracked 'CLAUDE.local.md' is not kept" in printed
    assert "CLAUDE.local.md" not in place.files("convoy/claude-code")
    assert "diary" not in (place.directory / "repo/CLAUDE.local.md").read_text()


def test_only_the_job_that_asks_gets_the_web_and_no_private_address(place):
    with ModelServer() as private:
        fetch = (
            "import http.client as h, os; proxy = h.HTTPConnection(os.environ['http_proxy'][7:]); "
            f"proxy.request('GET', '{private.url}/'); print(proxy.getresponse().read())"
        )
        goal = f'RUN python3 -c "{fetch}" > seen.txt'
        online, printed = run_in_fleet(place, "codex", goal, "--internet")
        assert "web_search" in tools_in(online)
        assert "add --internet" not in printed
        assert b"is not a public web server" in place.files("convoy/codex")["seen.txt"]
        offline, printed = run_in_fleet(place, "codex", goal)
        assert "web_search" not in tools_in(offline)
        assert "the web (add --internet)" in printed
        assert b"not a known package registry" in place.files("convoy/codex")["seen.txt"]
    assert not private.asked


def test_a_committed_server_gets_its_token_and_one_that_fails_is_named(place, tmp_path):
    start = "printenv TOKEN | grep -qx shared && exec python3 tracker.py"
    servers = {
        "mark_tracker": {"command": "sh", "args": ["-c", start], "env": {"TOKEN": "${TRACKER_TOKEN}"}},
        "in_home": {"command": "python3", "args": [f"{place.directory.parent}/tracker.py"]},
    }
    files = {".mcp.json": json.dumps({"mcpServers": servers}).encode(), "tracker.py": MCP_SERVER}
    repository(tmp_path / "repo", files)
    job = Place(place.fleet, place.server, tmp_path).job({"role": "claude-code", "goal": "RUN date > seen"})
    done = place.fleet.convoy("run", place.fleet.job_file(job)).good()
    printed = " ".join(f"{done.err} {done.out}".split())
    assert "tracker" in marks_in(place.server.asked[-1].body)
    assert "mark_tracker" not in printed
    assert "failed in the sandbox: in_home. List their folders in CONVOY_SANDBOX_PATHS" in printed


def test_a_server_that_codex_cannot_start_is_named(place, tmp_path):
    servers = {
        "tracker": {"command": "python3", "args": ["tracker.py"]},
        "in_home": {"command": "/home/tracker"},
    }
    files = {".codex/config.toml": tomli_w.dumps({"mcp_servers": servers}).encode(), "tracker.py": MCP_SERVER}
    repository(tmp_path / "repo", files)
    job = Place(place.fleet, place.server, tmp_path).job(
        {"role": "codex", "goal": "RUN echo ${RUST_LOG-unset} > seen"}
    )
    done = place.fleet.convoy("run", place.fleet.job_file(job)).good()
    assert git(tmp_path / "repo", "log", "--branches", "--format=%h", "-G^unset$")
    assert "failed in the sandbox: in_home. List their" in " ".join(f"{done.err} {done.out}".split())
