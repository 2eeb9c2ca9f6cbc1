"""Jobs on a repository whose check fails without them, from the command line."""

import json
import re

import pytest

from tests.support.processes.command_line import Command
from tests.support.processes.fleets import CORE, ProcessFleet, until
from tests.support.processes.terminal_command import TerminalCommand
from tests.support.samples.git_repos import git, repository

AGENT = """#!/bin/sh
exec sh -c "$(sed -n 's/^RUN //p' | head -1)"
"""
CARELESS = ["sh", "-c", """cat > /dev/null; echo '{"edits": [{"path": "bug", "content": "x"}]}'"""]
"""Its task names a file, so its change lands unchecked."""
NO_BUG = "test ! -e bug || { echo 'not ok 1 - adds'; echo '# duration_ms 210.5'; exit 1; }"


@pytest.fixture
def fleet(kafka, redis_url, prefix, tmp_path):
    agent = tmp_path / "agent" / "run"
    agent.parent.mkdir()
    agent.write_text(AGENT)
    agent.chmod(0o755)
    roles = f'[roles.script]\nkind = "edit"\nprovider = "agent"\noptions = {{ argv = ["{agent}"] }}\n'
    roles += '[roles.careless]\nkind = "edit"\nprovider = "command"\n'
    roles += f"options = {{ argv = {json.dumps(CARELESS)} }}"
    with ProcessFleet(kafka, redis_url, prefix, tmp_path / "fleet", roles=roles) as fleet:
        fleet.share(*CORE, "script", "careless")
        yield fleet


def arguments(check, script):
    return ["run", "--agent", "script", "--check", check, f"RUN {script}"]


def run(fleet, repo, check, script):
    return fleet.end(Command(repo, arguments(check, script), fleet.environment))


def run_at_terminal(fleet, repo, check, script, answer):
    """Return the exit status, and all that the terminal has shown."""
    command = TerminalCommand(repo, arguments(check, script), fleet.environment)
    try:
        # Earlier, the live view would take the answer for a key.
        until(lambda: b"[y/N]" in command.shown, lambda: repr(command.shown))
        command.enter(answer)
        return command.end()
    finally:
        command.kill()


def result_branches(repo):
    return git(repo, "branch", "--list", "--format=%(refname:short)", "convoy/*").split()


def test_a_red_base(fleet, tmp_path):
    repo = repository(tmp_path / "shop", {"bug": b""})
    server = "python3 -c \"import socket; socket.create_connection(('127.0.0.1', 5432))\""
    done = run(fleet, repo, server, "touch paid")
    assert re.search(r"(?m)^reason +no agent was started, because the check needs a server", done.out)

    status, shown = run_at_terminal(fleet, repo, NO_BUG, "touch paid", "n")
    assert "Warning: nothing is checked" in shown
    assert "Let the agents work anyway" in shown
    assert (status, result_branches(repo)) == (1, [])

    # The check has run before, so the agent starts at once. If it is stopped within its turn, it runs again.
    status, shown = run_at_terminal(fleet, repo, NO_BUG, "rm -f bug", "y")
    assert status == 0, shown
    (branch,) = result_branches(repo)
    assert not git(repo, "ls-tree", branch)

    broken = run(fleet, repo, NO_BUG, "touch bug")
    assert re.search(r"(?m)^failed .*the check fails with its edits: adds failed", broken.out), broken.out


def test_discarded_work_stays_discarded(fleet, tmp_path):
    repo = repository(tmp_path / "shop", {"readme": b""})
    job = tmp_path / "job.json"
    tasks = [{"role": "careless", "path": "bug", "goal": "Add it"}]
    pipeline = {"review": [], "test": []}
    job.write_text(
        json.dumps({"repository": str(repo), "check": NO_BUG, "tasks": tasks, "pipeline": pipeline})
    )

    def land_bug():
        done = fleet.end(Command(repo, ["run", str(job)], fleet.environment))
        assert re.search(r"(?m)^reason +the check failed with exit status 1: adds failed$", done.out), done
        return re.search(r"(?m)^red +(\S+-red) ", done.out)[1]

    run(fleet, repo, NO_BUG, "echo NOTHING TO DO").good()
    red = land_bug()
    git(repo, "branch", "-D", *result_branches(repo))
    assert f"{red} was deleted" in run(fleet, repo, NO_BUG, "touch one").good().out
    (green,) = result_branches(repo)
    assert git(repo, "ls-tree", "--name-only", green).split() == ["one", "readme"]

    # A red branch that was merged is not discarded, even if it is gone.
    red = land_bug()
    git(repo, "branch", "--force", green, red)
    git(repo, "branch", "-D", red)
    run(fleet, repo, NO_BUG, "rm bug").good()
    assert result_branches(repo) == [green]
