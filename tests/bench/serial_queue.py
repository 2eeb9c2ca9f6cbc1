"""A baseline: agents work side by side, and a merge queue checks their changes one at a time.

Like the gate, the queue lands a change only after an install and a whole run in a fresh clone. Unlike the
gate, it returns a change after one failure, and never runs the old version of a test.
"""

import subprocess
import time
from collections import defaultdict
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from tempfile import mkdtemp
from typing import NamedTuple

from tests.bench.figures import Wrong
from tests.bench.user import COMMAND_SECONDS
from tests.support.samples.git_repos import git


class Cost(NamedTuple):
    """What a job has cost."""

    wait_seconds: float
    """From the end of the last agent's first turn to the result."""
    suites: int
    installs: int
    turns: int


def run_serial_queue(
    repo: Path, agents: Sequence[str], install_and_check: str, *, waits_for_rework: bool = False
) -> Cost:
    """Land each agent's change on the repository's branch. Agents are shell commands.

    A change that conflicts or fails joins the end of the queue after its rework. With `waits_for_rework`, it
    stays at the front instead, so that nobody overtakes it.

    Raises:
        Wrong: a change still fails after all the others could have landed.
    """
    turn_ends: dict[Path, list[float]] = defaultdict(list)
    checked: list[Path] = []

    def clone() -> Path:
        folder = mkdtemp(dir=repo.parent)
        git(repo, "clone", ".", folder)
        return Path(folder)

    def take_turn(agent: str, checkout: Path) -> None:
        if len(turn_ends[checkout]) == len(agents):
            raise Wrong(f"the serial queue has not landed `{agent}`")
        if turn_ends[checkout]:
            _merge(checkout, repo)
        _shell(checkout, agent).check_returncode()
        turn_ends[checkout].append(time.monotonic())
        git(checkout, "add", "--all")
        git(checkout, "commit", "--allow-empty", "-m", agent)

    def passes(merged: Path) -> bool:
        checked.append(merged)
        return _shell(merged, install_and_check).returncode == 0

    def try_to_land(agent: str, checkout: Path) -> bool:
        while not (_merge(merged := clone(), checkout) and passes(merged)):
            if not waits_for_rework:
                return False
            take_turn(agent, checkout)
        git(repo, "pull", "--ff-only", str(merged))
        return True

    def work(agent: str, checkout: Path) -> None:
        take_turn(agent, checkout)
        while not queue.submit(try_to_land, agent, checkout).result():
            take_turn(agent, checkout)

    checkouts = [clone() for _ in agents]
    with ThreadPoolExecutor(1) as queue, ThreadPoolExecutor(len(agents)) as team:
        list(team.map(work, agents, checkouts))
    turns = sum(map(len, turn_ends.values()))
    last_end = max(ends[0] for ends in turn_ends.values())
    return Cost(time.monotonic() - last_end, suites=len(checked), installs=len(checked), turns=turns)


def _merge(checkout: Path, other: Path) -> bool:
    """Return whether another clone's branch merges cleanly. If not, the conflicts stay in the files."""
    try:
        git(checkout, "pull", "--no-rebase", "--no-edit", str(other))
    except AssertionError:
        if not git(checkout, "ls-files", "--unmerged"):
            raise
        return False
    return True


def _shell(folder: Path, script: str) -> subprocess.CompletedProcess[bytes]:
    command = ("sh", "-c", script)
    return subprocess.run(command, cwd=folder, input=b"", capture_output=True, timeout=COMMAND_SECONDS)
