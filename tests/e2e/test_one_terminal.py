"""The real Claude Code and Codex, steered from one terminal of 80 by 24, and judged by plain git."""

import os
import re
import sys
import threading
from pathlib import Path

import pytest

from tests.support.agents.coding_agents import installed_agents
from tests.support.models.agent_model import call_shell, perform, prompts_in, results
from tests.support.models.llm_server import ModelServer
from tests.support.processes.own_fleet import own_fleet
from tests.support.processes.tmux import terminal
from tests.support.samples.git_repos import git, tree_of
from tests.support.waits import WAIT_SECONDS

pytestmark = [pytest.mark.agents, pytest.mark.tmux]

KEY = "sk-of-the-local-server"
MODEL = "claude-sonnet-4-5"
FAILURE = "FAILED test_refunds"
PRICES = "Show prices"
REFUNDS = "Limit refunds"
BANNER = "Add a banner"
ANSWER = "In dollars"
TAX = "Raise the tax"
SEARCH = "Search the logs"
CORRECTION = "Only write a note"
COUPONS = "Add coupons"
CODEX_MODEL = "gpt-5.4"
STEPS = {
    PRICES: "SAY QUESTION: In which currency?",
    ANSWER: "RUN echo dollars > prices.txt\nSAY Show prices in dollars",
    REFUNDS: "RUN echo wrong > refunds.txt\nSAY Limit refunds",
    FAILURE: "RUN echo draft >> refunds.txt",
    BANNER: "RUN echo sale > banner.txt\nSAY Add a banner",
    TAX: 'In /checkout/tax.txt replace "rate 19" with "rate 21"\nSAY Raise the tax',
    SEARCH: "RUN sleep 600",
    CORRECTION: "RUN echo note > note.txt\nSAY Write a note",
    COUPONS: "RUN echo draft > coupons.txt; sleep 601",
}
"""What the model does when a prompt has one of these texts."""
PATCH = """apply_patch <<'END'
*** Begin Patch
*** Update File: coupons.txt
@@
-draft
+coupons
*** End Patch
END"""
"""What Codex does, on top of the edits of Claude Code."""
CHECK = f"! grep -qs wrong refunds.txt || {{ echo {FAILURE}; exit 1; }}\n"


class Model:
    """Does the steps. It holds back its reply to the agent that has begun to mend the check."""

    def __init__(self):
        self.is_mending = threading.Event()
        self.release = threading.Event()
        self.names = set()
        self.efforts = {}

    def __call__(self, asked):
        prompts = re.sub(r"(?m)^[0-9a-f]{7} .*", "", prompts_in(asked))  # git's log names earlier goals
        self.names.add(asked.body["model"])
        effort = asked.body.get("output_config") or asked.body.get("reasoning") or {}
        self.efforts |= {text: effort.get("effort") for text in STEPS if text in prompts}
        if asked.body["model"] == CODEX_MODEL:
            return perform(asked, "SAY Add coupons") if results(asked) else call_shell(asked, PATCH)
        if FAILURE in prompts and results(asked) == 2:
            self.is_mending.set()
            self.release.wait()
        return perform(asked, "\n".join(steps for text, steps in STEPS.items() if text in prompts))


@pytest.fixture
def model():
    return Model()


@pytest.fixture
def shop(tmp_path):
    with own_fleet(tmp_path) as fleet:
        (fleet.repo / "check.sh").write_text(CHECK)
        git(fleet.repo, "config", "user.name", "Ann")
        git(fleet.repo, "config", "user.email", "ann@example.org")
        (fleet.repo / "tax.txt").write_text("unit EUR\nyear 2027\nrate 19\n")
        git(fleet.repo, "add", "check.sh", "tax.txt")
        git(fleet.repo, "commit", "-m", "Add a check")
        yield fleet
        fleet.convoy("down")


@pytest.fixture
def shell(shop, model, tmp_path):
    """A user without settings or roles of their own."""
    (home := tmp_path / "home").mkdir()
    with ModelServer(model=model, key=KEY) as server:
        environment = {
            "HOME": str(home),
            "PATH": f"{installed_agents()}:{Path(sys.executable).parent}:{os.environ['PATH']}",
            "CONVOY_CACHE": shop.environment["CONVOY_CACHE"],
            "ANTHROPIC_API_KEY": KEY,
            "ANTHROPIC_BASE_URL": server.url,
            "OPENAI_API_KEY": KEY,
            "OPENAI_BASE_URL": f"{server.url}/v1",
        }
        with terminal(shop.repo, environment) as opened:
            yield opened
        model.release.set()


def id_on_line(screen, goal):
    return re.search(rf"{goal} .* (\w{{8}})$", screen, re.MULTILINE)[1]


def test_a_user_answers_takes_over_hands_back_drops_a_goal_and_applies_what_was_shown(shop, model, shell):
    start = git(shop.repo, "rev-parse", "main").strip()
    shell.run(f"convoy run --agent claude-code --model {MODEL} --check 'sh check.sh' '{PRICES}' '{REFUNDS}'")
    screen = shell.shows("In which currency?", "a answer", "sent back: the check fails")
    assert screen.startswith("Note: the job has the default budget of $20.00")
    board, headline = screen.partition("\nJob ")[2].splitlines()[1:3]
    assert board.startswith("Board: http")
    assert "0 of 2 ready" in headline

    shell.press("a")
    shell.enter(ANSWER)
    shell.shows("1 of 2 ready")
    shell.press("+")
    shell.enter(BANNER)
    screen = shell.shows("2 of 3 ready", f"✓ {BANNER}", f"◐ {REFUNDS}")
    refunds = id_on_line(screen, REFUNDS)
    banner = id_on_line(screen, BANNER)
    assert model.is_mending.wait(WAIT_SECONDS)
    assert MODEL in model.names
    shell.press("q")
    assert " ready" not in shell.returns("Come back: convoy watch")

    shell.run(f"worktree=$(convoy open {refunds})")
    shell.returns("Continue the agent's conversation", f"convoy retry {refunds}")
    shell.run("cat $worktree/refunds.txt && echo by hand > $worktree/refunds.txt")
    shell.returns("wrong\ndraft\n")
    shell.run(f"convoy retry {refunds}")
    screen = shell.returns("succeeded", "next      convoy apply", "convoy status --review")
    assert id_on_line(screen, REFUNDS) == refunds

    shell.run(f"convoy undo {banner}")
    shell.returns("published on")
    shell.run("convoy status")
    screen = shell.returns("main · 2 of 2 ready", f"dropped   “{BANNER}”", "next      convoy apply")
    assert [line.split()[0] for line in screen.splitlines() if BANNER in line] == ["dropped", "restore"]
    shell.run("convoy diff")
    shown = shell.returns("diff --git")
    assert git(shop.repo, "rev-parse", "main").strip() == start

    shell.run("convoy apply")
    shell.returns("into main")
    shell.run("convoy status")
    shell.returns("main · 2 of 2 applied")
    applied = git(shop.repo, "diff", start, "main")
    assert applied in shown, shown
    assert applied.count("diff --git") == shown.count("diff --git"), shown
    files = {path: content for path, (_, content) in tree_of(shop.repo, "main").items()}
    assert files.keys() == {"README", "check.sh", "prices.txt", "refunds.txt", "tax.txt"}
    assert (files["prices.txt"], files["refunds.txt"]) == (b"dollars\n", b"by hand\n")
    assert not git(shop.repo, "status", "--porcelain")


def send(shell, key, *fields):
    """Open a prompt, replace its fields, and send it. None leaves a field as it is."""
    shell.press(key)
    shell.shows("Enter send")
    for field in fields:
        if field is not None:
            shell.press("C-u")
            shell.tmux("send-keys", "-l", field)
        shell.press("Tab")
    shell.press("Enter")


def choose_next(shell, goal, mark):
    shell.shows(f"{mark} {goal}")
    shell.press("Down")
    shell.shows(f"› {mark} {goal}")


def test_a_morning_needs_one_screen_and_no_id(shop, model, shell):
    shell.run(
        f"convoy run --agent claude-code --model {MODEL} --check 'sh check.sh' '{PRICES}'; echo exit $?"
    )
    shell.shows("In which currency?", "a answer")
    send(shell, "a", ANSWER)
    shell.shows("main · 1 of 1 ready", "+dollars", "A apply")

    send(shell, "+", TAX, None, "claude-opus-4-6", "low")
    choose_next(shell, TAX, "✓")
    shell.shows("claude-code, claude-opus-4-6, low effort")
    assert model.efforts[TAX] == "low"
    shell.press("t")
    assert "unit EUR" not in shell.shows("Read /checkout/tax.txt\n… ", "-rate 19\n+rate 21")
    shell.press("Escape")
    shell.shows("2 of 2 ready")

    send(shell, "+", SEARCH)
    choose_next(shell, SEARCH, "●")
    shell.shows("Bash sleep 600")
    send(shell, "!", CORRECTION)
    shell.shows(f"✓ {SEARCH}", "+note")

    send(shell, "+", COUPONS)
    choose_next(shell, COUPONS, "●")
    shell.shows("sleep 601")
    shell.press("s", "y")
    shell.shows(f"■ {COUPONS}", "Press r to continue")
    send(shell, "r", "codex", CODEX_MODEL, "high")
    shell.shows(f"✓ {COUPONS}", f"codex, {CODEX_MODEL}, high effort", "+coupons")
    shell.press("t")
    shell.shows("sleep 601", "-draft\n+coupons")
    shell.press("Escape")
    shell.shows("4 of 4 ready")

    send(shell, "+", BANNER)
    choose_next(shell, BANNER, "✓")
    shell.press("x", "y")
    shell.shows("Dropped", "4 of 4 ready", "A apply")
    shell.press("A", "y")
    shell.shows("into main", "4 of 4 applied")
    shell.press("q")
    shell.returns("exit 0")
    files = {path: content for path, (_, content) in tree_of(shop.repo, "main").items()}
    assert files.keys() == {"README", "check.sh", "tax.txt", "prices.txt", "note.txt", "coupons.txt"}
    assert files["tax.txt"].endswith(b"rate 21\n")
