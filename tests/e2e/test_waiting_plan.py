"""The real Claude Code plans. Its user answers, leaves, cancels and edits: at a terminal and on the board."""

import html
import json
import os
import re
import shlex
import sys
import urllib.error
import urllib.request
from pathlib import Path
from urllib.parse import urlencode, urljoin

import pytest

from tests.support.agents.coding_agents import installed_agents
from tests.support.models.agent_model import last_result, perform, prompts_in, results
from tests.support.models.llm_server import ModelServer
from tests.support.processes.fleets import JOB_SECONDS, until
from tests.support.processes.own_fleet import own_fleet
from tests.support.processes.tmux import terminal
from tests.support.samples.git_repos import git
from tests.support.waits import WAIT_SECONDS

pytestmark = [pytest.mark.agents, pytest.mark.tmux]

KEY = "sk-of-the-local-server"
RUN = "convoy run --agent claude-code --model claude-sonnet-4-5 --check true --plan 'Fees, in cents'"
STEPS = [{"id": "fee", "goal": "Add a fee"}, {"id": "show", "goal": "Print it", "needs": ["fee"]}]
DOUBT = "I have assumed a flat fee"
ANSWER = "Make it a total"
PLAN = shlex.quote(json.dumps({"tasks": STEPS}))
SCRIPTS = {
    "Plan the goal": f"RUN echo {PLAN} > ~/convoy-plan.json\nSAY {DOUBT}",
    ANSWER: "RUN sed -i 's/Print it/Print the total/' ~/convoy-plan.json\nSAY No doubt is left",
    "“fee: ": "RUN echo 1 > fee.cfg\nSAY The fee is in fee.cfg",
    "“show: ": "RUN git log --format=%s | tee log.txt\nSAY Printed",
}


class Model:
    """Does the scripts whose keys are in its prompts. A conversation that began anew would repeat a step."""

    def __init__(self):
        self.calls = []
        self.last_step = None

    def __call__(self, asked):
        prompts = prompts_in(asked)
        self.calls.append(prompts)
        if "“show: " in prompts and results(asked):
            self.last_step = prompts, last_result(asked)
        return perform(asked, "\n".join(script for text, script in SCRIPTS.items() if text in prompts))


@pytest.fixture
def model():
    return Model()


@pytest.fixture
def shell(model, tmp_path):
    (home := tmp_path / "home").mkdir()
    with own_fleet(tmp_path) as fleet, ModelServer(model=model, key=KEY) as server:
        git(fleet.repo, "config", "user.name", "Ann")
        git(fleet.repo, "config", "user.email", "ann@example.org")
        environment = {
            "HOME": str(home),
            "PATH": f"{installed_agents()}:{Path(sys.executable).parent}:{os.environ['PATH']}",
            "CONVOY_CACHE": fleet.environment["CONVOY_CACHE"],
            "ANTHROPIC_API_KEY": KEY,
            "ANTHROPIC_BASE_URL": server.url,
            "EDITOR": f"sed -i -f {tmp_path / 'edit.sed'}",
        }
        try:
            with terminal(fleet.repo, environment, columns=100) as opened:
                yield opened
        finally:
            fleet.convoy("down")


def assert_last_step_knew_the_whole(model):
    prompts, log = model.last_step
    assert "1. fee: Add a fee\n2. show: Print the total (after fee)" in prompts
    assert "Fees, in groschen" in prompts
    assert "The fee is in fee.cfg" in prompts
    assert "Add a fee" in log
    assert "Snapshot" not in log


def test_a_plan_at_the_terminal(shell, model, tmp_path):
    shell.run(RUN)
    shell.shows("1. fee: Add a fee", "2. show: Print it (after fee)", DOUBT, seconds=JOB_SECONDS)
    shell.press("q")
    job = re.search(r"convoy watch (\w+)", shell.returns("Come back"))[1]
    shell.run("convoy down")
    shell.returns("still waits for you", "The fleet has stopped", seconds=JOB_SECONDS)
    shell.run("convoy status")
    shell.returns(DOUBT, f"convoy approve {job}", seconds=JOB_SECONDS)
    shell.run("convoy watch")
    shell.shows("1. fee: Add a fee", DOUBT, "e edit", seconds=JOB_SECONDS)
    shell.press("q")
    shell.returns("still waits for you")
    shell.run(f"convoy cancel {job}")
    shell.returns()
    paid = len(model.calls)
    shell.run(f"convoy retry {job}")
    shell.shows(DOUBT, "e edit", seconds=JOB_SECONDS)
    assert len(model.calls) == paid

    shell.press("a")
    shell.shows("Answer the planner")
    shell.enter(ANSWER)
    shell.shows("2. show: Print the total", "No doubt is left", "e edit")
    assert model.calls[-1].count("Plan the goal") == 1
    assert "You have worked on this task before" not in model.calls[-1]
    shell.press("y")
    shell.shows("Start this plan?")
    shell.press("n")
    assert "splits the goal" not in shell.shows("e edit")

    (tmp_path / "edit.sed").write_text(r"s/cents/groschen/; s/\[fee\]/[feee]/")
    shell.press("e")
    shell.shows("groschen", "Start this plan?")
    shell.press("y")
    shell.shows("Error: tasks[1].needs[0]", "The plan waits for you")
    (tmp_path / "edit.sed").write_text("s/feee/fee/")
    shell.press("e")
    shell.shows("[fee]", "Start this plan?")
    shell.press("y")
    shell.shows("2 of 2 ready", seconds=JOB_SECONDS)
    assert_last_step_knew_the_whole(model)
    shell.press("q")
    assert "Not sent" not in shell.returns(seconds=JOB_SECONDS)


def test_a_plan_on_the_board(shell, model):
    browser = urllib.request.build_opener(urllib.request.HTTPCookieProcessor())

    def sign_in(*texts):
        link = re.search(r"Board: (\S+)", shell.shows("Board: ", *texts, seconds=JOB_SECONDS))[1]
        browser.open(link, timeout=WAIT_SECONDS).close()
        return link

    shell.run(RUN)
    link = sign_in(DOUBT)

    def fetch(path, **fields):
        headers = {"Origin": urljoin(link, "/")[:-1], "Accept": "application/json"} if fields else {}
        request = urllib.request.Request(urljoin(link, path), urlencode(fields).encode() or None, headers)
        try:
            with browser.open(request, timeout=WAIT_SECONDS) as response:
                return html.unescape(response.read().decode())
        except urllib.error.HTTPError as error:
            with error:
                return f"{error.code}: {error.read().decode()}"

    page = fetch("/")
    assert "2. show: Print it (after fee)" in page
    assert DOUBT in page
    accept, answer = (re.search(rf'action="(\S+/{name})"', page)[1] for name in ("plan", "message"))
    assert "Start the plan" in fetch(answer.removesuffix("/message"))
    fetch(answer, text=ANSWER, question=1, seen=0)
    page = until(lambda: "No doubt is left" in (page := fetch("/")) and page, "the plan is revised")
    shell.press("q")
    shell.returns("Come back")
    shell.run("convoy down && convoy board")
    link = sign_in("still waits for you")
    page = fetch("/")
    shown = re.search(r'name="plan"[^>]*>(.*?)</textarea>', page, re.DOTALL)[1]
    assert "no longer waits" in fetch(accept, question=1, plan=shown, shown=shown)
    assert "level of effort" in fetch(accept, question=2, plan=f"{shown}  effort: huge\n", shown=shown)
    assert "not YAML" in fetch(accept, question=2, plan=f"{shown}[", shown=shown)
    assert "has started" in fetch(accept, question=2, plan=shown.replace("cents", "groschen"), shown=shown)
    until(lambda: model.last_step, "the last step works", JOB_SECONDS)
    assert_last_step_knew_the_whole(model)


def test_a_detached_plan_is_answered_and_accepted_by_commands(shell, model):
    shell.run(f"{RUN.replace('cents', 'groschen')} --detach")
    job = re.search(r"wait for you: convoy watch (\w+)", shell.returns("wait for", seconds=JOB_SECONDS))[1]
    for doubt, command in ((DOUBT, f"answer '{ANSWER}'"), ("No doubt is left", "approve")):
        shell.run(f"convoy watch {job}")
        shell.shows(doubt, "e edit", seconds=JOB_SECONDS)
        shell.press("q")
        shell.returns()
        restart = "convoy down; " if command == "approve" else ""
        shell.run(f"{restart}convoy {command} -o json > /dev/null; echo status $?")
        shell.returns("status 0", seconds=JOB_SECONDS)
    until(lambda: model.last_step, "the last step works", JOB_SECONDS)
    assert_last_step_knew_the_whole(model)
