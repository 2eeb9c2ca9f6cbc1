"""Records the picture of the board: Claude Code and Codex in the middle of a job.

    make picture

The programs, the fleet and the page are real. Only the model is not: a local server knows the goals.
"""

import json
import shlex
import time
from dataclasses import replace

import yaml
from playwright.sync_api import expect

from tests.picture import CHARACTERS_OF_A_TOKEN, GOALS, PICTURE, shop
from tests.support.models.agent_model import perform, prompts_in
from tests.support.models.llm_server import Asked
from tests.support.models.llm_shapes import Said
from tests.support.processes.browser import at_terminal, chromium, opened

MODEL_SECONDS = 3.0
STEPS = {
    **GOALS,
    "Store orders in SQLite": ("RUN echo 'import sqlite3' > store.py", "SAY Store orders in SQLite"),
    "List orders in the API": ("RUN echo 'import store' > api.py", "SAY List orders in the API"),
    "Show prices in other currencies": (
        "RUN cat cart.py",
        "SAY QUESTION: Should I use the day's exchange rate, or the one at the time of the order?",
    ),
    "Rename TAX to VAT": ("RUN sed -i s/TAX/VAT/ cart.py", "SAY Rename TAX to VAT"),
    "invoice.py still imports TAX": ("RUN sed -i s/TAX/VAT/ *.py", "SAY Rename TAX to VAT"),
}
JOB = {
    "goal": "Prepare the shop for its launch",
    "tasks": [
        {"role": "claude-code", "goal": "Store orders in SQLite", "id": "store"},
        {"role": "codex", "goal": "List orders in the API", "needs": ["store"]},
        {"role": "claude-code", "goal": "Round totals to cents"},
        {"role": "claude-code", "goal": "Rename TAX to VAT"},
        {"role": "claude-code", "goal": "Show prices in other currencies"},
    ],
    "pipeline": {"generate": [], "review": [], "test": []},
    "accept": {"reviewers": ["codex"]},
    "check": "sleep 2; python3 -m compileall -q .",
    "budget": {"usd": 20},
}


def model(asked: Asked) -> Said:
    """Do what the goal in a prompt asks for. As a reviewer, reject the rename that misses a file."""
    time.sleep(MODEL_SECONDS)
    prompts = prompts_in(asked)
    script = "\n".join(step for goal, steps in STEPS.items() if goal in prompts for step in steps)
    if "convoy-vote.json" in prompts:
        is_incomplete = "+VAT" in prompts and "+from cart import VAT" not in prompts
        vote = {"approved": not is_incomplete, "comments": ["invoice.py still imports TAX"] * is_incomplete}
        script = f"RUN printf %s {shlex.quote(json.dumps(vote))} > ~/convoy-vote.json"
    return replace(
        perform(asked, script), usage=(len(json.dumps(asked.body)) // CHARACTERS_OF_A_TOKEN, 0, 200)
    )


def main() -> None:
    """Run the job until only a question is left, and save its page."""
    with shop(model) as (repository, environment), chromium() as browser:
        job = repository.with_name("job.yaml")
        job.write_text(yaml.safe_dump(JOB | {"repository": str(repository)}))
        with at_terminal(["run", str(job)], environment) as (_, link), opened(browser, link) as page:
            expect(page.locator("#changes li")).to_have_count(4)
            expect(page.locator("#tiles")).to_contain_text("4 commits")
            timeline = page.locator("#timeline").bounding_box()
            clip = {
                "x": 0,
                "y": 0,
                "width": page.viewport_size["width"],
                "height": timeline["y"] + timeline["height"] + 20,
            }
            page.screenshot(path=PICTURE.with_name("board.png"), full_page=True, clip=clip, caret="initial")


if __name__ == "__main__":
    main()
