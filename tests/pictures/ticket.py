"""Records the picture of a ticket: an issue on Gitea, from its label to its pull request.

    make picture

Gitea, the fleet and Claude Code are real. The model is a local server, and this script is the maintainer.
The agent asks no question: the status comment is edited in place, so its last state would be above one.
"""

import json
import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.pictures.run import ANSWER, CHARACTERS_OF_A_TOKEN, PICTURE, PRICES, START_SECONDS, STEPS, shop
from tests.soak.backlog.scenario import forge_access
from tests.support.models.agent_model import perform
from tests.support.models.llm_server import Asked
from tests.support.models.llm_shapes import Said
from tests.support.processes.browser import chromium, opened
from tests.support.processes.fleets import until
from tests.support.samples.git_repos import commit, git
from tests.support.servers.gitea import Person, gitea

REPOSITORY = "maintainer/shop"
API = f"/repos/{REPOSITORY}"
BOT = "convoy-bot"
SETTINGS = b'agent = "claude-code"\ncheck = "python3 -m compileall -q ."\nbudget = 20\n'
ISSUE = "Customers in the US see only euros. Use the exchange rate at the time of the order."
MARGIN = 12


def model(asked: Asked) -> Said:
    said = perform(asked, "\n".join(STEPS[ANSWER]))
    return replace(said, usage=(len(json.dumps(asked.body)) // CHARACTERS_OF_A_TOKEN, 0, 200))


def push_project(maintainer: Person, clone: Path) -> None:
    maintainer("POST", "/user/repos", name="shop", default_branch="main")
    maintainer("PUT", f"{API}/collaborators/{BOT}", permission="write")
    maintainer("POST", f"{API}/labels", name="convoy", color="#1f6feb")
    commit(clone, {"convoy.toml": SETTINGS}, "Set up codeconvoy")
    git(clone, "push", "--quiet", maintainer.git_url(REPOSITORY), "main")
    until(lambda: not maintainer("GET", API)["empty"], "Gitea has seen the push")


@contextmanager
def intake(directory: Path, environment: Mapping[str, str]) -> Iterator[None]:
    """Run `convoy tickets`."""
    argv = [sys.executable, "-m", "codeconvoy.orchestrator", "tickets", REPOSITORY, "--interval", "2"]
    with subprocess.Popen(argv, cwd=directory, env=environment, stdin=subprocess.DEVNULL) as running:
        try:
            yield
        finally:
            running.terminate()


def work_on_issue(maintainer: Person) -> str:
    """Label an issue, and wait for the pull request. Return the issue's URL."""
    issue = maintainer("POST", f"{API}/issues", title=PRICES, body=ISSUE)
    path = f"{API}/issues/{issue['number']}"

    def comments() -> str:
        return "\n".join(comment["body"] for comment in maintainer("GET", f"{path}/comments"))

    maintainer("POST", f"{path}/labels", labels=["convoy"])
    until(lambda: "Pull request open" in comments(), comments, START_SECONDS)
    return str(issue["html_url"])


def save_picture(url: str) -> None:
    """Save the issue's title and its timeline, without Gitea's menus."""
    with chromium() as browser, opened(browser, url, locale="en-US") as page:
        title = page.locator("h1", has_text=PRICES).bounding_box()
        last = page.locator(".timeline-item:visible").last.bounding_box()
        assert title
        assert last
        left = title["x"] - MARGIN
        top = title["y"] - MARGIN
        right = last["x"] + last["width"] + MARGIN
        bottom = last["y"] + last["height"]
        clip = {"x": left, "y": top, "width": right - left, "height": bottom - top}
        page.screenshot(path=PICTURE.with_name("ticket.png"), clip=clip, full_page=True)


def main() -> None:
    with TemporaryDirectory() as name, gitea() as admin:
        maintainer = admin.add_user("maintainer")
        access = forge_access(admin.add_user(BOT), Path(name))
        with shop(model, no_proxy="127.0.0.1", **access) as (clone, environment):
            push_project(maintainer, clone)
            with intake(clone.parent, environment):
                url = work_on_issue(maintainer)
        save_picture(url)


if __name__ == "__main__":
    main()
