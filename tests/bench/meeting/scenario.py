"""Runs goals that all meet with the real Claude Code: first on a fleet, then through a serial merge queue.

The queue waits for each rework, so it needs the fewest turns that a queue can: 2N - 1 for N goals.
"""

import json
import os
import shlex
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from tests.bench.figures import Figure, Wrong
from tests.bench.meeting import shop
from tests.bench.meeting.model import SCRIPT, CountingModel, word_goal
from tests.bench.serial_queue import run_serial_queue
from tests.bench.small_day import shell
from tests.bench.testbed import BenchTestbed
from tests.bench.user import standing_user
from tests.support.agents.coding_agents import installed_agents
from tests.support.models.llm_server import ModelServer
from tests.support.samples.git_repos import repository

FEATURES = 30
GOALS_ON_LINE = 10
SUITE_SECONDS = 60
WORK_SECONDS = 90
"""A first turn outlasts the job's trial run of the check, as a real one does."""
REWORK_SECONDS = 45
WAIT_AIM = 0.7
_MODEL = "claude-sonnet-4-5"


@dataclass(frozen=True, slots=True)
class Workload:
    """The goals of one benchmark."""

    action: str
    """See `shop`."""
    goals: int
    files: tuple[Path, ...]
    """The files that have to name each goal in the end."""
    time_scale: float = 0.0

    @property
    def names(self) -> list[str]:
        return [f"feature_{number:03}" for number in range(self.goals)]

    @property
    def check(self) -> str:
        return f"python3 {SCRIPT} check {SUITE_SECONDS * self.time_scale:g}"


class Measured(NamedTuple):
    """The cost of a workload, as the model's server has seen it."""

    turns: int
    most_turns: int
    wait_seconds: float


Side = Callable[[BenchTestbed, Workload, Path, ModelServer], float]
"""Brings all goals onto a repository's branch. Returns when they were ready, on the monotonic clock."""


def measure_features(testbed: BenchTestbed) -> Iterator[Figure]:
    """Each goal adds a dependency, a route, a migration and a line of the changelog. Nothing sleeps."""
    files = (shop.DEPENDENCIES, shop.ROUTES, shop.CHANGELOG)
    workload = Workload("feature", testbed.count(FEATURES, 2), files)
    ours, serial = (_measure(testbed, workload, side) for side in (_run_fleet, _run_queue))
    yield from _compare_turns(f"{workload.goals} features", ours, serial)


def measure_one_line(testbed: BenchTestbed) -> Iterator[Figure]:
    """Each goal adds a word to the same line. The scale shortens the check and the turns."""
    goals = GOALS_ON_LINE if testbed.scale else 2
    workload = Workload("line", goals, (shop.LINE,), testbed.scale)
    ours, serial = (_measure(testbed, workload, side) for side in (_run_fleet, _run_queue))
    row = f"{goals} goals on one line"
    name = f"{row}: from the last agent's end"
    how = f"checks take {SUITE_SECONDS * testbed.scale:g} s, reworks {REWORK_SECONDS * testbed.scale:g} s"
    yield Figure(name, ours.wait_seconds, "s", "serial queue", serial.wait_seconds, WAIT_AIM, True, how)
    yield from _compare_turns(row, ours, serial)


def _compare_turns(row: str, ours: Measured, serial: Measured) -> Iterator[Figure]:
    yield Figure(f"{row}: turns", ours.turns, "", "serial queue", serial.turns, 1.0, at_most=True)
    yield Figure(f"{row}: most turns of a goal", ours.most_turns, "", "serial queue", serial.most_turns)


def _measure(testbed: BenchTestbed, workload: Workload, side: Side) -> Measured:
    files = {str(path): text.encode() for path, text in shop.list_first_files().items()}
    files[SCRIPT] = Path(shop.__file__).read_bytes()
    repo = repository(testbed.directory / side.__name__ / "shop", files)
    scale = workload.time_scale
    model = CountingModel(workload.action, workload.goals, WORK_SECONDS * scale, REWORK_SECONDS * scale)
    with ModelServer(model=model, key="a-key-for-the-benchmark") as server:
        ready_at = side(testbed, workload, repo, server)
    shell(repo, f"python3 {SCRIPT} check 0")
    for path in workload.files:
        if wrong := [name for name in workload.names if (repo / path).read_text().count(name) != 1]:
            raise Wrong(f"{repo / path} lacks or repeats {', '.join(wrong)}")
    measured = Measured(model.turns.total(), max(model.turns.values()), ready_at - model.first_turns_ended)
    testbed.say(str(measured))
    return measured


def _run_fleet(testbed: BenchTestbed, workload: Workload, repo: Path, server: ModelServer) -> float:
    roles = f"""
[roles.claude-code]
model = "{_MODEL}"
concurrency = {workload.goals}
options = {{ argv = ["{installed_agents()}/claude"], base_url = "{server.url}" }}
"""
    user = standing_user(testbed, testbed.directory / "user", roles)
    user.environment["ANTHROPIC_API_KEY"] = server.key
    options = ("--agent", "claude-code", "--check", workload.check, "--parallel", str(workload.goals))
    with user.fleet("claude-code"):
        printed = user.run(repo, "run", *options, "--budget", "1000", *map(word_goal, workload.names))
        ready_at = time.monotonic()
        tally = json.loads(user.run(repo, "watch", "-o", "json"))["tally"]
        testbed.say(f"{printed}\nturns on the job's log: {tally['turns']}")
        user.run(repo, "apply")
    return ready_at


def _run_queue(testbed: BenchTestbed, workload: Workload, repo: Path, server: ModelServer) -> float:
    agents = [_set_up_agent(repo.parent / name, word_goal(name), server) for name in workload.names]
    run_serial_queue(repo, agents, workload.check, waits_for_rework=True)
    return time.monotonic()


def _set_up_agent(home: Path, goal: str, server: ModelServer) -> str:
    """Return a command for a turn of Claude Code, which continues the conversation in this home."""
    home.mkdir()
    variables = (
        f"PATH={os.environ['PATH']}",
        f"HOME={home}",
        f"ANTHROPIC_BASE_URL={server.url}",
        f"ANTHROPIC_API_KEY={server.key}",
        "CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC=1",
    )
    options = ("--continue", "--model", _MODEL, "--allowedTools", "Bash")
    return shlex.join(("env", "-i", *variables, f"{installed_agents()}/claude", "-p", goal, *options))
