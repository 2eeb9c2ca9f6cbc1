"""Records the picture of the README: `convoy run` with Claude Code and Codex, as a terminal shows it.

    make picture

The programs, the fleet and the output are real. Only the model is not: a local server knows the three goals.
"""

import json
import os
import re
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from io import StringIO
from pathlib import Path
from tempfile import TemporaryDirectory

from rich.console import Console
from rich.highlighter import RegexHighlighter
from rich.terminal_theme import DIMMED_MONOKAI
from rich.theme import Theme

from tests.support.agent_model import editor
from tests.support.coding_agents import installed_agents
from tests.support.fleets import until
from tests.support.git_repos import repository
from tests.support.llm_server import Asked, ModelServer
from tests.support.llm_shapes import Said
from tests.support.ports import CLOSED

PICTURE = Path(__file__).parents[1] / "docs" / "pictures" / "run.svg"
COLUMNS = 100
START_SECONDS = 300.0
KEY = "sk-of-the-local-server"
CHARACTERS_OF_A_TOKEN = 4
MODEL_SECONDS = 1.5
FILES = {
    "cart.py": b'''"""The shopping cart."""

TAX = 0.19


def total(items):
    return sum(item.price * item.count for item in items)


def refund(order):
    order.paid = False
    return order.amount
''',
    "invoice.py": b"from cart import TAX\n\n\ndef tax(amount):\n    return amount * TAX\n",
}
GOALS = {
    "Round totals to cents": (
        'In /checkout/cart.py replace "return sum(item.price * item.count for item in items)"'
        ' with "return round(sum(item.price * item.count for item in items), 2)"',
        "SAY Round totals to cents",
    ),
    "Rename TAX to VAT": (
        "RUN sed -i s/TAX/VAT/ *.py",
        "SAY Rename TAX to VAT",
    ),
    "Refuse a second refund": (
        r'In /checkout/cart.py replace "    order.paid = False"'
        r' with "    if not order.paid:\n        raise ValueError(\"refunded\")\n    order.paid = False"',
        "SAY Refuse a second refund",
    ),
}
"""What the model does for each goal, as `tests.support.agent_model` reads it."""
ROLES = """
[roles.claude-code]
model = "claude-sonnet-4-5"
options = {{ base_url = "{url}", price_in = 3, price_out = 15 }}
[roles.codex]
model = "gpt-5.4"
options = {{ base_url = "{url}/v1", price_in = 1.25, price_out = 10 }}
"""


class Output(RegexHighlighter):
    """The colours of what commands print."""

    base_style = "out."
    highlights = (
        r"(?m)(?P<time>^\d\d:\d\d:\d\d)",
        r"(?P<agent>claude-code|codex)\b",
        r"(?P<good>\bsucceeded\b|(?<=: )done)",
        r"(?P<merge>git merges it|(?<=merged ).*by git)",
        r"(?m)(?P<name>^(job|status|reason|changed|merged|elapsed|spent|branch|look) )",
        r"(?m)(?P<name>^  (change|written by|merged by|task|job|model|cost|prompt|had read|after)  )",
    )


COLOURS = Theme(
    {
        "out.time": "dim",
        "out.agent": "cyan",
        "out.good": "bold green",
        "out.merge": "yellow",
        "out.name": "dim",
    }
)


def model(asked: Asked) -> Said:
    """Do what the goal in a prompt asks for, about as fast as a real model."""
    time.sleep(MODEL_SECONDS)
    text = json.dumps(asked.body)
    for goal, steps in GOALS.items():
        text = text.replace(json.dumps(goal)[1:-1], json.dumps("\n".join(("", *steps, "")))[1:-1])
    said = editor(replace(asked, body=json.loads(text)))
    return replace(said, usage=(len(text) // CHARACTERS_OF_A_TOKEN, 0, 200))


@contextmanager
def fleet(directory: Path, environment: Mapping[str, str]) -> Iterator[None]:
    """Run `convoy up` with the two agents."""
    log = directory / "up.log"
    argv = [
        sys.executable,
        "-m",
        "codeconvoy.orchestrator",
        "up",
        "--no-view",
        "--roles",
        "claude-code,codex",
    ]
    with log.open("w") as output:
        running = subprocess.Popen(argv, cwd=directory, env=environment, stdout=output, stderr=output)
    try:
        until(lambda: "The fleet is up" in log.read_text(), log.read_text, START_SECONDS)
        yield
    finally:
        running.terminate()
        running.wait(START_SECONDS)


@contextmanager
def shop(model: Callable[[Asked], Said]) -> Iterator[tuple[Path, Mapping[str, str]]]:
    """Yield a small repository, and the environment of a fleet whose agents call this model."""
    with TemporaryDirectory() as name, ModelServer(model=model, key=KEY) as server:
        directory = Path(name)
        repo = repository(directory / "shop", FILES)
        (directory / "roles.toml").write_text(ROLES.format(url=server.url))
        environment = {
            **{name: value for name, value in os.environ.items() if not name.startswith("CONVOY_")},
            "CONVOY_DATA": str(directory / "fleet"),
            "DOCKER_HOST": f"tcp://{CLOSED}",  # the fleet starts its own Kafka and Redis
            "CONVOY_ROLES": str(directory / "roles.toml"),
            "ANTHROPIC_API_KEY": KEY,
            "OPENAI_API_KEY": KEY,
            "PATH": f"{installed_agents()}:{Path(sys.executable).parent}:{os.environ['PATH']}",
        }
        with fleet(directory, environment):
            yield repo, environment


def main() -> None:
    """Run the commands, and write their output as an SVG."""
    console = Console(
        record=True, width=COLUMNS, file=StringIO(), force_terminal=True, theme=COLOURS, highlighter=Output()
    )
    goals = " ".join(f'"{goal}"' for goal in GOALS)
    run = f"convoy run --agent claude-code --agent codex \\\n    {goals}"
    with shop(model) as (repo, environment):
        for command in (run, "convoy why cart.py:7"):
            done = subprocess.run(
                command, shell=True, cwd=repo, env=environment, stdout=subprocess.PIPE, text=True
            )
            assert done.returncode == 0, done.stdout
            console.print(f"[bold green]$[/] [bold]{command}[/]", highlight=False)
            console.print(done.stdout.replace(socket.gethostname(), "pc"), markup=False)
    PICTURE.parent.mkdir(exist_ok=True)
    svg = console.export_svg(title="codeconvoy", theme=DIMMED_MONOKAI, unique_id="run")
    PICTURE.write_text(re.sub(r" *@font-face \{[^}]*\}\n", "", svg))  # Rich's fonts are on another host


if __name__ == "__main__":
    main()
