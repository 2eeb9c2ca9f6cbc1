"""A project and a fleet for the client and the MCP server. The agent runs the line of its goal after RUN."""

import os
import subprocess
from contextlib import contextmanager

from tests.support.processes.fleets import CORE, ProcessFleet, unique_prefix
from tests.support.samples.git_repos import repository
from tests.support.servers.services import erase_prefix

_AGENT = """#!/bin/sh
export prompt="$(cat)"
line=$(printf '%s\\n' "$prompt" | sed -n 's/^RUN //p' | head -1)
[ -n "$line" ] || line='echo done > "work-$(echo "$prompt" | cksum | cut -d" " -f1).txt"'
exec sh -c "$line"
"""
ASKING = 'RUN case "$prompt" in *Postgre[S]QL*) echo pg > db.txt;; *) echo "QUESTION: Which database?";; esac'
"""Asks until it gets the answer PostgreSQL."""
STUCK = 'RUN case "$prompt" in *Go\\ [o]n*) echo late > late.txt;; *) sleep 600;; esac'
"""Works until it is stopped, unless it has the message `Go on`."""
DEFAULTS = 'agent = "script"\ncheck = "test ! -e broken"\nbudget = 5\n'


def script_roles(directory):
    """Return a roles file with the role `script`."""
    directory.chmod(0o755)  # for the user of the sandbox
    agent = directory / "script"
    agent.write_text(_AGENT)
    agent.chmod(0o755)
    return f'[roles.script]\nkind = "edit"\nprovider = "agent"\noptions = {{ argv = ["{agent}"] }}\n'


def project(path, defaults=DEFAULTS, **files):
    repository(path, {"README": b"Shop\n", "convoy.toml": defaults.encode(), **files})
    return path


def git(repo, *arguments):
    return subprocess.run(("git", *arguments), cwd=repo, capture_output=True, text=True, check=True).stdout


@contextmanager
def script_fleet(kafka, redis_server, tmp_path_factory):
    prefix = unique_prefix()
    roles = script_roles(tmp_path_factory.mktemp("agent"))
    with ProcessFleet(kafka, redis_server, prefix, tmp_path_factory.mktemp("fleet"), roles=roles) as fleet:
        fleet.share(*CORE, "script")
        yield fleet
    erase_prefix(redis_server, prefix)


def use_environment(monkeypatch, environment):
    for name in os.environ.keys() - environment.keys():
        monkeypatch.delenv(name)
    for name, value in environment.items():
        monkeypatch.setenv(name, value)
