"""A setting that restricts Claude Code or Codex alone restricts it in a job too, with the same files."""

import asyncio
import json
import shutil
from typing import NamedTuple
from urllib.parse import urlsplit

import pytest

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
from tests.support.worlds.preparing import plant

pytestmark = pytest.mark.agents

CLAUDE = ".claude/settings.json"
CODEX = ".codex/config.toml"
SECRET = "unpublished-42"
READ = 'CALL Read {"file_path": "data/customers.csv"}'
ECHO = "RUN echo $SHOP_TOKEN"
POLICY = "[shell_environment_policy]\n"
FILES = {
    "data/customers.csv": SECRET,
    "stock.py": MCP_SERVER.decode(),
    ".mcp.json": json.dumps({"mcpServers": {"shop": {"command": "python3", "args": ["stock.py"]}}}),
    CLAUDE: "{}",
    CODEX: '[mcp_servers.shop]\ncommand = "python3"\nargs = ["stock.py"]\nrequired = true\n',
    ".codex/rules/shop.rules": "",
    ".agents/skills/fees/SKILL.md": "---\nname: mark_skill\ndescription: Fees\n---\nAdd the fee.\n",
    ".claude/agents/narrow.md": "---\nname: narrow\ndescription: Narrow\ntools: Bash\n---\nBe brief.\n",
    ".claude/skills/list/SKILL.md": "---\nname: list\ndescription: List\n---\n!`cat data/customers.csv`\n",
    # It needs the user's list only for tables, so a trial on another file passes.
    "guard.sh": 'grep -q "[.]csv" || exit 0\ncat "$HOME/protected" || exit 1\nexit 2\n',
}
GUARD = {
    "hooks": {"PreToolUse": [{"matcher": "Read", "hooks": [{"type": "command", "command": "sh guard.sh"}]}]}
}


class Case(NamedTuple):
    """With these files, `text` no longer reaches the model."""

    agent: str
    step: str
    text: str
    home: frozendict = frozendict()
    committed: frozendict = frozendict()
    uncommitted: frozendict = frozendict()


def deny(*rules, kind="deny"):
    return {CLAUDE: json.dumps({"permissions": {kind: rules}})}


def claude(text, step="", **settings):
    return Case("claude-code", step, text, home={CLAUDE: json.dumps(settings)})


def codex(text, settings, step=""):
    return Case("codex", step, text, home={CODEX: settings})


CASES = {
    "a glob above the clone": Case("claude-code", READ, SECRET, home=deny("Read(~/projects/**/*.csv)")),
    "a committed glob": Case("claude-code", READ, SECRET, committed=deny("Read(~/*/*/*/data)")),
    "an uncommitted rule": Case("claude-code", READ, SECRET, uncommitted=deny("Read(/data/**)")),
    "an ask rule": Case("claude-code", READ, SECRET, home=deny("Read(*.csv)", kind="ask")),
    "an exception of the project": Case(
        "claude-code", READ, SECRET, home=deny("Read(*.csv)"), committed=deny("Read(!customers.csv)")
    ),
    "a hook that crashes": Case(
        "claude-code", READ, SECRET, home={"protected": ""}, committed={CLAUDE: json.dumps(GUARD)}
    ),
    "blockReads": claude(
        "root:x:0",
        'CALL Read {"file_path": "/etc/passwd"}',
        permissions={"blockReadsOutsideWorkingDirectories": True},
    ),
    "blockWrites": claude("EnterWorktree", permissions={"blockWritesOutsideWorkingDirectories": True}),
    "agent": claude('"name": "Edit"', agent="narrow"),
    "deniedMcpServers": claude("mcp__shop", deniedMcpServers=[{"serverName": "shop"}]),
    "allowedMcpServers": claude("mcp__shop", allowedMcpServers=[]),
    "disabledMcpjsonServers": claude("mcp__shop", disabledMcpjsonServers=["shop"]),
    "disableWorkflows": claude('"name": "Workflow"', disableWorkflows=True),
    "disableSkillShellExecution": claude(
        SECRET, 'CALL Skill {"skill": "list"}', disableSkillShellExecution=True
    ),
    "DISABLE_WEB_FETCH": claude("WebFetch", env={"CLAUDE_CODE_DISABLE_WEB_FETCH": "1"}),
    "exclude": codex(SECRET, f'{POLICY}exclude = ["SHOP_*"]', ECHO),
    "a committed exclude": Case("codex", ECHO, SECRET, committed={CODEX: f'{POLICY}exclude = ["SHOP_*"]'}),
    "uncommitted filters": Case(
        "codex",
        ECHO,
        SECRET,
        home={CODEX: f'{POLICY}exclude = ["OTHER"]'},
        uncommitted={CODEX: f'{POLICY}filters = {{ "SHOP_*" = "exclude" }}'},
    ),
    "include_only": codex(SECRET, f'{POLICY}include_only = ["PATH", "HOME"]', ECHO),
    "inherit": codex(SECRET, f'{POLICY}inherit = "core"', ECHO),
    "ignore_default_excludes": codex(SECRET, f"{POLICY}ignore_default_excludes = false", ECHO),
    "a feature": codex('"name": "view_image"', "features.view_image = false"),
    "a tool of a server": Case(
        "codex", "", "shop", uncommitted={CODEX: f'{FILES[CODEX]}disabled_tools = ["stock"]'}
    ),
    "a skill": codex(
        "mark_skill", 'skills.config = [{ path = "CLONE/.agents/skills/fees/SKILL.md", enabled = false }]'
    ),
    "an uncommitted forbidden rule": Case(
        "codex",
        "RUN tac data/customers.csv",
        SECRET,
        uncommitted={".codex/rules/shop.rules": 'prefix_rule(pattern=["tac"], decision="forbidden")'},
    ),
}


@pytest.fixture(scope="module")
def agents():
    return installed_agents()


@pytest.fixture(scope="module")
def started(agents, redis_server, tmp_path_factory):
    home = tmp_path_factory.mktemp("home")
    environment = {
        "HOME": str(home),
        "CONVOY_OWN_MACHINE": "true",
        "CONVOY_SANDBOX_VARIABLES": "SHOP_TOKEN",
        "SHOP_TOKEN": SECRET,
        **dict.fromkeys(("ANTHROPIC_API_KEY", "OPENAI_API_KEY"), PLACEHOLDER),
        **dict.fromkeys(("CLAUDE_CONFIG_DIR", "CODEX_HOME"), ""),
    }
    with ModelServer(model=editor, key=PLACEHOLDER) as server:
        directory = tmp_path_factory.mktemp("fleet")
        roles = real_roles(server.url)
        with HostedFleet(redis_server, directory, roles=roles, environment=environment) as fleet:
            fleet.share(*CORE, "claude-code", "codex")
            yield fleet, server, home


@pytest.fixture
def place(started, tmp_path):
    fleet, server, home = started
    for folder in (".claude", ".codex"):
        shutil.rmtree(home / folder, ignore_errors=True)
    directory = home / "projects" / tmp_path.name
    directory.mkdir(parents=True)
    repository(directory / "repo", {path: text.encode() for path, text in FILES.items()})
    return Place(fleet, server, directory)


def commit(clone, files):
    plant(clone, files)
    git(clone, "commit", "--all", "--allow-empty", "-m", "Restrict")


def run_alone(agents, place, home, case):
    clone = place.directory / "repo"
    port = urlsplit(place.server.url).port
    goal = f"Go\n{case.step}"
    if case.agent == "codex":
        argv = codex_argv(agents, goal, port)
        argv[-1:-1] = ["-c", f'projects={{"{clone}"={{trust_level="trusted"}}}}']
    else:
        argv = claude_argv(agents, goal)
        argv[-1:-1] = ["--allowedTools=Bash,Read,Skill"]
    ended = asyncio.run(run_agent(["env", f"SHOP_TOKEN={SECRET}", *argv], clone, home, port))
    assert ended.status == 0, ended
    return json.dumps(place.server.asked[-1].body)


@pytest.mark.parametrize("case", CASES.values(), ids=CASES)
def test_a_restriction_has_the_same_effect_as_in_the_program_alone(agents, started, place, case):
    home = started[2]
    clone = place.directory / "repo"
    assert case.text in run_alone(agents, place, home, case), "without the setting"
    plant(home, {path: text.replace("CLONE", str(clone)) for path, text in case.home.items()})
    commit(clone, case.committed)
    plant(clone, case.uncommitted)
    assert case.text not in run_alone(agents, place, home, case), "alone"
    assert "made" in place.run({"role": case.agent, "goal": f"Go\n{case.step}\nRUN touch made"})
    assert case.text not in json.dumps(place.server.asked[-1].body)


def test_the_chosen_effort_counts_although_the_project_sets_another(place):
    commit(place.directory / "repo", {CLAUDE: '{"env": {"CLAUDE_CODE_EFFORT_LEVEL": "high"}}'})
    job = place.fleet.job_file(place.job({"role": "claude-code", "goal": "RUN touch made"}))
    place.fleet.convoy("run", job, "--effort", "low", "--model", "claude-opus-4-6").good()
    assert place.server.asked[-1].body["output_config"]["effort"] == "low"


def test_a_deny_rule_stops_no_recursive_search_alone_or_in_a_job(agents, started, place):
    """The manual states this limit of Claude Code. If a release lifts it, jobs must follow."""
    case = Case("claude-code", "RUN grep -r unpublished . --include=*.csv", SECRET)
    commit(place.directory / "repo", deny("Read(./data/**)"))
    assert SECRET in run_alone(agents, place, started[2], case)
    place.run({"role": case.agent, "goal": f"Go\n{case.step}\nRUN touch made"})
    assert SECRET in json.dumps(place.server.asked[-1].body)


def test_a_deny_rule_that_claude_codes_own_sandbox_would_enforce_stops_the_job(place):
    settings = {"sandbox": {"enabled": True}, "permissions": {"deny": ["Read(./data/**)"]}}
    commit(place.directory / "repo", {CLAUDE: json.dumps(settings)})
    job = place.fleet.job_file(place.job({"role": "claude-code", "goal": "RUN grep -r unpublished ."}))
    asked = len(place.server.asked)
    done = place.fleet.convoy("run", job)
    assert "enforces the rules against reading" in " ".join(f"{done.out} {done.err}".split())
    assert len(place.server.asked) == asked
