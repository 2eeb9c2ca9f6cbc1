"""A baseline: agents work side by side, and a merge queue checks their changes one at a time.

Like the gate, the queue lands a change only after an install and a whole run in a fresh clone. Unlike the
gate, it returns a change after one failure, and never runs the old version of a test.
"""

import subprocess
import time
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


def run_serial_queue(repo: Path, agents: Sequence[str], install_and_check: str) -> Cost:
    """Land each agent's change on the repository's branch. Agents are shell commands.

    Raises:
        Wrong: a change still fails after all the others could have landed.
    """

    def clone() -> Path:
        folder = mkdtemp(dir=repo.parent)
        git(repo, "clone", ".", folder)
        return Path(folder)

    def try_to_land(checkout: Path) -> bool:
        merged = clone()
        git(merged, "pull", "--no-rebase", "--no-edit", str(checkout))
        if _shell(merged, install_and_check).returncode:
            return False
        git(repo, "pull", "--ff-only", str(merged))
        return True

    def work(agent: str, checkout: Path) -> list[float]:
        ends = []
        for _ in agents:
            _shell(checkout, agent).check_returncode()
            ends.append(time.monotonic())
            git(checkout, "add", "--all")
            git(checkout, "commit", "--allow-empty", "-m", agent)
            if queue.submit(try_to_land, checkout).result():
                return ends
            git(checkout, "pull", "--no-rebase", "--no-edit")
        raise Wrong(f"the serial queue has not landed `{agent}`")

    checkouts = [clone() for _ in agents]
    with ThreadPoolExecutor(1) as queue, ThreadPoolExecutor(len(agents)) as team:
        turn_ends = list(team.map(work, agents, checkouts))
    turns = sum(map(len, turn_ends))
    last_end = max(ends[0] for ends in turn_ends)
    return Cost(time.monotonic() - last_end, suites=turns, installs=turns, turns=turns)


def _shell(folder: Path, script: str) -> subprocess.CompletedProcess[bytes]:
    return subprocess.run(("sh", "-c", script), cwd=folder, capture_output=True, timeout=COMMAND_SECONDS)
