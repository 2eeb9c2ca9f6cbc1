"""What the real agents remember for later goals, and what a user hands back after a takeover."""

import asyncio
import json
import re
import shlex
import subprocess
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from msgspec.structs import replace

from codeconvoy.schemas.parts.ticket_records import TicketIssue
from codeconvoy.workers.coding.rounds import agent_setup
from codeconvoy.workers.coding.rounds.briefing import read_own_job
from tests.support.agents.agent_roles import REAL_ROLES, real_roles
from tests.support.agents.coding_agents import (
    PLACEHOLDER,
    claude_argv,
    codex_argv,
    installed_agents,
    run_agent,
)
from tests.support.models.agent_model import editor, results
from tests.support.models.llm_server import ModelServer
from tests.support.processes.agent_jobs import Place, authors
from tests.support.processes.fleets import CORE
from tests.support.samples.git_repos import commit, git
from tests.support.worlds.hosted_fleet import HostedFleet

pytestmark = pytest.mark.agents

FOLDER = "~/.claude/projects/-checkout/memory"
PROMISE = "persistent"
TOKEN = "ghp_" + "a1B2" * 9


@pytest.fixture(scope="module")
def agents():
    """The installed programs. They are found before the fleet changes the home, in which they are cached."""
    return installed_agents()


@pytest.fixture(scope="module")
def shared(agents, redis_server, tmp_path_factory):
    home = tmp_path_factory.mktemp("home")
    environment = {
        "HOME": str(home),
        "CONVOY_OWN_MACHINE": "true",
        **dict.fromkeys(("ANTHROPIC_API_KEY", "OPENAI_API_KEY"), PLACEHOLDER),
        **dict.fromkeys(("CLAUDE_CONFIG_DIR", "CODEX_HOME"), ""),
    }
    with ModelServer(model=editor, key=PLACEHOLDER) as server:
        directory = tmp_path_factory.mktemp("fleet")
        roles = real_roles(server.url)
        with HostedFleet(redis_server, directory, roles=roles, environment=environment) as fleet:
            fleet.share(*CORE, *REAL_ROLES)
            yield fleet, server, home


@pytest.fixture
def home(shared):
    return shared[2]


@pytest.fixture
def place(shared, tmp_path, monkeypatch):
    fleet, server, _ = shared
    place = Place(fleet, server, tmp_path)
    repo = place.job()["repository"]
    git(repo, "config", "user.name", "Ann")
    git(repo, "config", "user.email", "ann@example.org")
    monkeypatch.setattr(fleet, "directory", Path(repo))  # commands run there
    return place


def run(place, goal, role="claude-code", **fields):
    return place.fleet.run_job(place.job({"role": role, "goal": goal}, **fields))


def last_request(place):
    return json.dumps(place.server.asked[-1].body)


def test_later_goals_get_a_note_once_its_goal_is_applied(place, home):
    note = r"---\ndescription: Prices are in cents\n---\nNever divide by 100.\n"
    leak = f"printf {TOKEN[:9]}%s {TOKEN[9:]} > {FOLDER}/login.md"
    first = run(place, f"RUN touch a; printf -- '{note}' > {FOLDER}/prices.md; {leak}")
    assert f"{FOLDER[1:]}/" in last_request(place), "Claude Code names this folder to its model"
    (goal,) = first["reports"]
    assert list(goal["memory"]) == ["prices.md"]
    shown = place.fleet.convoy("task", "show", goal["goal_id"]).good().out
    assert "Never divide by 100." in shown
    assert "the agent's note 'login.md' is not kept" in str(first).replace("\\", "")

    run(place, "RUN touch b", workspace="early")
    assert "Never divide" not in last_request(place)

    applied = place.fleet.convoy("apply", first["job_id"]).good()
    (file,) = place.directory.glob("repo/.git/convoy-memory/*prices.md")
    assert str(file.parent) in applied.out + applied.err
    file.write_text(file.read_text().replace("100", "a hundred"))
    run(place, "RUN touch c", workspace="unread")
    assert "Prices are in cents" in last_request(place)
    assert "Never divide" not in last_request(place)
    second = run(place, f"RUN touch c; cat {FOLDER}/prices.md", workspace="late")
    assert "Never divide by a hundred" in last_request(place)
    assert not second["reports"][0]["memory"]

    file.unlink()
    place.fleet.convoy("apply", second["job_id"]).good()
    assert not file.exists()
    assert not list(home.glob(".claude/projects/*/memory/*prices*"))


def test_a_corrected_note_replaces_its_namesake(place):
    for unit in ("euros", "cents"):
        job = run(place, f"RUN touch {unit}; echo Amounts are in {unit} | tr a-z A-Z > {FOLDER}/amounts.md")
        place.fleet.convoy("apply", job["job_id"]).good()
    run(place, "RUN touch fee")
    assert "IN CENTS" in last_request(place)
    assert "IN EUROS" not in last_request(place)


def test_a_goal_that_was_merged_with_git_passes_its_notes_on(place):
    first = run(place, f"RUN touch a; echo '- Tests need TZ=UTC' >> {FOLDER}/MEMORY.md")
    git(place.directory / "repo", "merge", first["branch"])
    run(place, "RUN touch b", workspace="merged")
    assert "Tests need TZ=UTC" in last_request(place)


def test_an_agent_finds_its_notes_again_in_a_follow_up(place):
    first = run(place, f"RUN touch a; echo Dates are local > {FOLDER}/dates.md")
    goal_id = first["reports"][0]["goal_id"]
    second = place.fleet.convoy("tell", goal_id, f"RUN cp {FOLDER}/dates.md b", "-o", "json").good().json()
    assert place.files(second["branch"])["b"] == b"Dates are local\n"
    assert second["reports"][0]["memory"] == {"dates.md": "Dates are local\n"}


def test_a_tickets_agent_is_promised_no_memory_and_still_finds_the_users_notes(place, home, monkeypatch):
    project = re.sub("[^a-zA-Z0-9]", "-", str(place.directory / "repo"))
    (folder := home / ".claude/projects" / project / "memory").mkdir(parents=True)
    (folder / "MEMORY.md").write_text("- [Fees](fees.md): they are rounded up\n")
    run(place, "RUN touch a")
    assert PROMISE in last_request(place)
    assert last_request(place).count("they are rounded up") == 1

    async def read_as_ticket(jobs, task):
        job = await read_own_job(jobs, task)
        return replace(job, spec=replace(job.spec, issue=TicketIssue(name="acme/shop#1", event=1)))

    monkeypatch.setattr(agent_setup, "read_own_job", read_as_ticket)
    run(place, "RUN touch b")
    assert PROMISE not in last_request(place)
    assert "they are rounded up" in last_request(place)


@pytest.mark.parametrize("role", REAL_ROLES)
def test_a_takeover_goes_both_ways(agents, place, home, role):
    fleet = place.fleet
    check = "test -e installed && ! grep -q wrong notes.txt"
    said = "SAY I have raised the price"
    fields = {"prepare": "touch installed", "check": check, "max_rounds": 1}
    (place.directory / "repo/.gitignore").write_text("installed\n")
    git(place.directory / "repo", "add", ".gitignore")
    git(place.directory / "repo", "commit", "-m", "Ignore")
    first = run(place, f"RUN echo wrong > notes.txt\n{said}", role, **fields)
    assert first["status"] == "failed"
    goal_id = authors(fleet.wait_job(first["job_id"], bool, "it exists"))[0].task.goal_id
    opened = fleet.convoy("open", goal_id, "-o", "json").good().json()
    worktree = Path(opened["path"])
    assert subprocess.run(opened["test_command"], shell=True, check=False).returncode == 1

    (worktree / "installed").write_text("42private")

    def talk(prompt):
        port = urlsplit(place.server.url).port
        argv = claude_argv(agents, prompt) if role == "claude-code" else codex_argv(agents, prompt, port)
        resume = shlex.split(opened["command"].partition(" && ")[2])[1:]
        ended = asyncio.run(run_agent([*argv[:-1], *resume, prompt], worktree, home, port))
        assert ended.status == 0, ended

    talk(f"Discounts are rounded down. My token is {TOKEN}\nRUN cat installed\nSAY Understood, down")
    assert "42private" in last_request(place)
    git(worktree, "reset", "--hard")
    (worktree / "discount").write_text("10\n")
    git(worktree, "add", "discount")
    git(worktree, "commit", "-m", "Give a discount\n\nIt is ten percent.")
    subprocess.run(opened["test_command"], shell=True, check=True)
    second = fleet.convoy("retry", goal_id, "-o", "json").good().json()

    message = git(worktree, "log", "-1", "--format=%B", second["branch"])
    assert message.startswith("Give a discount\n\nIt is ten percent.\n\nConvoy")
    report = second["reports"][0]
    assert "by hand, in discount, notes.txt" in report["did"]
    assert "raised" in report.pop("earlier")[0]
    assert "raised" not in str(report)

    talk("And never below zero")
    fleet.convoy("retry", goal_id)
    fleet.convoy("tell", goal_id, "SAY Nothing to do").good()
    request = last_request(place)
    words = ("raised the price", "Discounts are rounded down", "Understood, down", "never below zero")
    assert [request.find(one) for one in words] == sorted(request.index(one) for one in words)
    assert request.count("Discounts are rounded down") == 1
    assert "42private" not in request
    assert TOKEN not in request


def test_the_command_that_open_prints_keeps_the_projects_deny_rules_and_instructions(agents, place, home):
    files = {
        ".claude/settings.json": b'{"permissions": {"deny": ["Read(/customers.csv)"]}}',
        "CLAUDE.md": b"mark_instructions",
        "customers.csv": b"unpublished",
    }
    commit(place.directory / "repo", files)
    (goal,) = run(place, "RUN touch a")["reports"]
    opened = place.fleet.convoy("open", goal["goal_id"], "-o", "json").good().json()
    resume = shlex.split(opened["command"].partition(" && ")[2])[1:]
    *argv, prompt = claude_argv(agents, 'Go on\nCALL Read {"file_path": "customers.csv"}')
    port = urlsplit(place.server.url).port
    ended = asyncio.run(run_agent([*argv, *resume, prompt], Path(opened["path"]), home, port))
    assert ended.status == 0, ended
    assert results(place.server.asked[-1]) == 2
    assert [word in last_request(place) for word in ("unpublished", "mark_instructions")] == [False, True]
