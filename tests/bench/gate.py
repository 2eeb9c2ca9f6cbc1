"""The gate beside a serial merge queue, with the same agents and the same check, which sleeps.

In both, all agents start together and check their own work side by side; then one runner checks what lands.
The serial queue is plain git without a sandbox. The gate's time is that of all of `convoy run`.
"""

import json
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Lock

from tests.bench.figures import Figure, Wrong
from tests.bench.ground import Ground
from tests.bench.user import User
from tests.support import tickets
from tests.support.git_repos import commit, git, repository

AGENTS, CHECK_SECONDS, PAIRS = 30, 10, 2


def measure(ground: Ground) -> Iterator[Figure]:
    """Measure with sound changes, and with pairs that are red together."""
    agents, seconds, pairs = ground.count(AGENTS, 2), ground.count(CHECK_SECONDS, 0), ground.count(PAIRS)
    check, how = tickets.check(seconds), f"{agents} agents, a check of {seconds} s"
    series = {n * agents // (2 * pairs): f"pair{n % pairs}" for n in range(2 * pairs)}
    loads = {
        "sound": [tickets.goal(f"t{n}") for n in range(agents)],
        "clashing": [tickets.goal(f"t{n}", series.get(n, "")) for n in range(agents)],
    }
    directory = ground.directory / "gate"
    user = User(directory, tickets.role(agents))
    with ThreadPoolExecutor() as pool:  # the serial queues mostly sleep, so they run meanwhile
        serial = {
            name: pool.submit(_serial, directory / f"serial-{name}", goals, check)
            for name, goals in loads.items()
        }
        with user.fleet(tickets.ROLE):
            gated = {name: _gated(user, directory / name, goals, check) for name, goals in loads.items()}
    for name, (took, runs) in gated.items():
        serial_took, serial_runs = serial[name].result()
        rate, serial_rate = 3600 * agents / took, 3600 * agents / serial_took
        yield Figure(f"gate, {name} changes", rate, "an hour", "serial queue", serial_rate, 2.4, how=how)
        aim = 0.5 if name == "sound" else None
        yield Figure(
            f"gate runs, {name} changes",
            runs / agents,
            "a change",
            "serial queue",
            serial_runs / agents,
            aim,
            at_most=True,
        )


def _gated(user: User, repo: Path, goals: list[str], check: str) -> tuple[float, int]:
    """Return the seconds of a job, and the runs of its gate."""
    repository(repo, tickets.FILES)
    began = time.monotonic()
    printed = user.run(repo, "run", "--agent", tickets.ROLE, "--check", check, "-o", "json", *goals)
    took, job = time.monotonic() - began, json.loads(printed.splitlines()[-1])
    _verify(repo, job["branch"], goals)
    return took, job["gate"]["runs"]


def _serial(directory: Path, goals: list[str], check: str) -> tuple[float, int]:
    """Return the seconds and the runs of a queue that rebases, checks and lands one change at a time."""
    repo, runner = repository(directory / "repo", tickets.FILES), Lock()

    def passes(clone: Path) -> bool:
        return subprocess.run(check, shell=True, cwd=clone, capture_output=True, check=False).returncode == 0

    def land(number: int, goal: str) -> int:
        clone, runs = directory / str(number), 0
        git(directory, "clone", "-q", str(repo), str(clone))
        while True:
            subprocess.run(tickets.AGENT, shell=True, cwd=clone, input=goal.encode(), check=True)
            commit(clone, {})
            if not passes(clone):
                raise Wrong(f"{goal} fails the check alone")
            with runner:
                runs += 1
                git(clone, "pull", "-q", "--rebase")
                if passes(clone):
                    git(repo, "pull", "-q", "--ff-only", str(clone))
                    return runs

    began = time.monotonic()
    with ThreadPoolExecutor(len(goals)) as agents:
        runs = sum(agents.map(land, range(len(goals)), goals))
    took = time.monotonic() - began
    _verify(repo, "main", goals)
    return took, runs


def _verify(repo: Path, branch: str, goals: list[str]) -> None:
    if faults := tickets.find_faults(repo, branch, goals):
        raise Wrong(f"{repo}: {faults}")
