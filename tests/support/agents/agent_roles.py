"""Roles for jobs of coding agents: a shell script, and the real Claude Code and Codex."""

from typing import Any

from tests.support.agents.coding_agents import installed_agents
from tests.support.processes.agent_jobs import KEY

SED_ROLE = r"""
[roles.sed]
kind = "edit"
provider = "agent"
prompt = ""
options = { argv = ['sh', '-c', 'eval "$(tee ~/told | grep "^RUN " | cut -c5-)"'] }
"""
"""A shell script that runs the lines of its task that begin with RUN."""
_REAL = """
[roles.claude-code]
model = "claude-sonnet-4-5"
options = {{ argv = ["{agents}/claude"], base_url = "{url}", price_in = 3, price_out = 15 }}
[roles.codex]
model = "gpt-5.4"
options = {{ argv = ["{agents}/codex"], base_url = "{url}/v1", price_in = 3, price_out = 15 }}
"""
REAL_ROLES = ("claude-code", "codex")
KEYS = {"ANTHROPIC_API_KEY": KEY, "OPENAI_API_KEY": KEY}
COSTLY = (130_000, 0, 4_000)
"""Tokens of a reply that costs 0.45 dollars."""


def real_roles(url: str) -> str:
    """Return a roles file in which both programs call the server at this address."""
    return _REAL.format(agents=installed_agents(), url=url)


def sed(*commands: str, **fields: object) -> dict[str, Any]:
    """A task of the scripted agent."""
    return {"role": "sed", "goal": "\n".join(f"RUN {command}" for command in commands), **fields}


def after(name: str) -> str:
    """Ask for the work of others until it has brought a file."""
    return f"until [ -e {name} ]; do echo waiting; sleep 0.2; /codeconvoy/convoy-sync; done"
