"""Types the commands of the tutorial into a terminal, and compares what they print with the page."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.page_output import ID, pattern_of, squeezed, steps
from tests.support.pages import ROOT
from tests.support.processes.fleets import until
from tests.support.processes.own_fleet import link_jars
from tests.support.processes.tmux import terminal
from tests.support.samples.git_repos import git
from tests.support.waits import WAIT_SECONDS

pytestmark = pytest.mark.tmux

PAGE = "docs/start/tutorial.md"
PROMPT = re.compile(r"(.*)^\[exit (\d+)\]\$\Z", re.DOTALL | re.MULTILINE)


@pytest.fixture
def shell(tmp_path):
    """A user in a clone, with a git identity and no settings of codeconvoy."""
    link_jars(cache := tmp_path / "cache")
    (home := tmp_path / "home").mkdir()
    (home / ".gitconfig").write_text("[user]\nname = Ann\nemail = ann@example.org\n")
    environment = {
        "HOME": str(home),
        "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
        "TMPDIR": str(tmp_path),
        "CONVOY_CACHE": str(cache),
    }
    try:
        with terminal(ROOT, environment, columns=100, rows=200) as opened:
            opened.enter(r"PS1='[exit $?]$ '")
            opened.shows("[exit 0]$")
            yield opened
    finally:
        for shop in tmp_path.glob("tmp.*/shop"):
            subprocess.run(["convoy", "down"], cwd=shop, env=environment, timeout=WAIT_SECONDS)


def run(shell, command):
    """Return the exit status of a command, and what it has left on the screen."""

    def screen():
        return shell.tmux("capture-pane", "-p", "-J").rstrip()

    shell.press("C-l")
    until(lambda: screen() == "[exit 0]$", screen, WAIT_SECONDS)
    shell.enter(command)
    output, status = until(lambda: PROMPT.match(screen().partition("\n")[2]), screen, WAIT_SECONDS).groups()
    return int(status), output


def test_the_commands_print_what_the_page_shows(shell, tmp_path):
    real_ids = {}
    for command, printed in steps(PAGE):
        status, output = run(shell, re.sub(ID, lambda shown: real_ids[shown[0]], command))
        match = re.fullmatch(pattern_of(printed), squeezed(output))
        assert status == 0, f"$ {command}\n{output}\nThe page shows:\n{printed}"
        assert match, f"$ {command}\n{output}\nThe page shows:\n{printed}"
        for shown, real in zip(re.findall(ID, printed), match.groups(), strict=True):
            assert real_ids.setdefault(shown, real) == real, f"{shown} means two ids on the page"
    shown_ids = {}
    for shown, real in real_ids.items():
        assert shown_ids.setdefault(real[:6], shown[:6]) == shown[:6], f"{shown} has another id elsewhere"

    [shop] = tmp_path.glob("tmp.*/shop")
    assert sorted(git(shop, "log", "--format=%s", "main").splitlines()) == [
        "Add a discount to total()",
        "Add shipping to total()",
        "Group thousands in prices",
        "Open the shop",
    ]
    program = "from shop import cart, prices; print(prices.format_price(cart.total([123400], 50, 100)))"
    assert subprocess.check_output([sys.executable, "-c", program], cwd=shop, text=True) == "$1,234.50\n"
