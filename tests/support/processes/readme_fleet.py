"""The fleets of the README and of a guide, started by the page's own commands.

Only the addresses, the ports and the prefix of the topics are replaced.
"""

import os
import re
import signal
import subprocess
import sys
import urllib.request
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from tests.support.models.llm_server import ModelServer
from tests.support.pages import block_with
from tests.support.processes.fleets import unique_prefix, until
from tests.support.samples.git_repos import repository
from tests.support.servers.ports import reserve_port
from tests.support.servers.services import delete_topics, erase_prefix
from tests.support.waits import WAIT_SECONDS

_AGENT = """#!/bin/sh
if [ "$1" = claude ]; then prompt=$(printf %b "$(head -1)"); else prompt=$(cat); fi
goal=$(printf '%s\\n' "$prompt" | grep -v '^[-*] ')  # lists name the goals of others
{work}
if [ "$1" = claude ]; then
    echo '{{"type": "result", "subtype": "success", "result": "Done", "session_id": "s"}}'
else
    echo '{{"type": "thread.started", "thread_id": "s"}}'
    echo '{{"type": "turn.completed"}}'
fi
"""
_ROLES = """
[roles.claude-code]
options = {{ argv = ["{agent}", "claude"], base_url = "{url}" }}
[roles.codex]
options = {{ argv = ["{agent}", "codex"], base_url = "{url}/v1" }}
"""
_SETTINGS = b'agent = ["claude-code", "codex"]\ncheck = "python3 -m unittest"\nbudget = 20\n'
_TEST = b"""import unittest

class Shop(unittest.TestCase):
    def test_import(self):
        import cart
"""


@dataclass
class PageFleet:
    repo: Path
    export: str
    """The page's line that names the servers."""
    environment: dict
    replacements: dict
    targets: list
    """The address of each process' metrics."""

    def localise(self, text):
        return re.sub(
            "|".join(map(re.escape, self.replacements)), lambda old: self.replacements[old[0]], text
        )

    def run(self, script):
        """Run a shell script in the repository, after the page's `export`."""
        argv = ["sh", "-c", self.localise(f"{self.export}; {script}")]
        return subprocess.run(
            argv, cwd=self.repo, env=self.environment, capture_output=True, text=True, timeout=WAIT_SECONDS
        )


def _is_healthy(address):
    with suppress(OSError), urllib.request.urlopen(f"http://{address}/healthz", timeout=5):
        return True
    return False


@contextmanager
def page_fleet(page, repo, kafka, redis_url, variables):
    """Yield the fleet of a page once it is up. The folder above `repo` is its home."""
    commands = block_with(page, "sh", "convoy worker")
    prefix = unique_prefix()
    printed_ports = re.findall(r"--metrics-port (\d+)", commands)
    ports = {printed: str(reserve_port()) for printed in printed_ports}
    log = repo.parent / "fleet.log"
    with log.open("w") as output:
        fleet = PageFleet(
            repo,
            commands.splitlines()[0],
            {
                "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
                "HOME": str(repo.parent),
                "CONVOY_PREFIX": prefix,
                **variables,
            },
            {
                "localhost:9092": kafka,
                "redis://localhost:6379": redis_url,
                "convoy.submissions": f"{prefix}.submissions",
                **ports,
            },
            [f"127.0.0.1:{port}" for port in ports.values()],
        )
        # The shell ignores SIGTERM, so its end means that all processes have drained.
        shell = subprocess.Popen(
            ["sh", "-c", f"{fleet.localise(commands)}trap '' TERM; wait"],
            cwd=fleet.repo,
            env={**fleet.environment, "CONVOY_GRACE_SECONDS": "5"},  # a test may leave agents at work
            stdout=output,
            stderr=output,
            start_new_session=True,
        )
        try:
            until(lambda: all(map(_is_healthy, fleet.targets)), log.read_text)
            yield fleet
        finally:
            with suppress(ProcessLookupError):
                os.killpg(shell.pid, signal.SIGTERM)
            shell.wait(WAIT_SECONDS)
            delete_topics({"bootstrap.servers": kafka}, prefix)
            erase_prefix(redis_url, prefix)


@contextmanager
def readme_fleet(directory, kafka, redis_url, work):
    """Yield the README's fleet, in which the shell script `work` replaces Claude Code and Codex.

    The script has its goal in $goal, and can read the folder `directory / "agent"` as $AGENT_DIRECTORY.
    """
    agent = directory / "agent" / "script"
    roles = directory / "roles.toml"
    agent.parent.mkdir(mode=0o755)
    agent.write_text(_AGENT.format(work=work))
    agent.chmod(0o755)
    repo = repository(directory / "shop", {"cart.py": b"", "test_cart.py": _TEST, "convoy.toml": _SETTINGS})
    with ModelServer() as models:
        roles.write_text(_ROLES.format(agent=agent, url=models.url))
        variables = {
            "ANTHROPIC_API_KEY": models.key,
            "OPENAI_API_KEY": models.key,
            "CONVOY_ROLES": str(roles),
            "CONVOY_SANDBOX_PATHS": str(agent.parent),
            "CONVOY_SANDBOX_VARIABLES": f"AGENT_DIRECTORY={agent.parent}",
        }
        with page_fleet("README.md", repo, kafka, redis_url, variables) as fleet:
            yield fleet
