"""The gate beside a serial merge queue, with the same agents and the same check, which sleeps.

In both, all agents start together and check their own work side by side; then one runner checks what lands.
The serial queue is plain git without a sandbox. The gate's time is that of all of `convoy run`. The check
itself counts its runs, so the preflight and the run after each agent's turn are included.
"""

import json
import os
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from threading import Lock

from tests.bench.figures import Figure, Wrong
from tests.bench.testbed import BenchTestbed
from tests.bench.user import User
from tests.support.agents import tickets
from tests.support.samples.git_repos import commit, git, repository

AGENTS, CHECK_SECONDS, PAIRS = 30, 10, 2
RUNS_FOR_ONE, RUNS_FOR_EACH = 2, 1.2


class RunCounter:
    """A pipe that a user's sandboxes see, and to which each run of a check writes a byte."""

    def __init__(self, user: User, directory: Path) -> None:
        directory.mkdir()
        os.mkfifo(pipe := directory / "runs")
        pipe.chmod(0o666)
        self._pipe, self._path = os.open(pipe, os.O_RDWR | os.O_NONBLOCK), pipe
        user.environment["CONVOY_SANDBOX_PATHS"] = str(directory)

    def counted(self, check: str) -> str:
        """Return a check that counts its runs."""
        return f"echo > {self._path}; {check}"

    def take(self) -> int:
        """Return the runs since the last call."""
        os.write(self._pipe, b"\n")  # an empty pipe can't be read
        return len(os.read(self._pipe, 2**16)) - 1

    def close(self) -> None:
        os.close(self._pipe)


def measure_runs(testbed: BenchTestbed) -> Iterator[Figure]:
    """Count all runs of the check for one sound goal after `convoy init`, and for many."""
    agents, check = testbed.count(AGENTS, 2), tickets.check(testbed.count(CHECK_SECONDS, 0))
    directory = testbed.directory / "runs"
    user = User(directory, tickets.role(agents))
    with closing(RunCounter(user, directory / "counter")) as counter, user.fleet(tickets.ROLE):
        one = repository(directory / "one", tickets.FILES)
        user.run(one, "init", "--agent", tickets.ROLE, "--check", counter.counted(check))
        _, runs = _gated(user, one, [tickets.goal("t")], check, counter)
        how = "including `convoy init` and the preflight"
        yield Figure("runs of the check, 1 goal", runs, "", "goals", 1, RUNS_FOR_ONE, at_most=True, how=how)
        goals = [tickets.goal(f"t{n}") for n in range(agents)]
        _, runs = _gated(user, repository(directory / "many", tickets.FILES), goals, check, counter)
        yield Figure(
            f"runs of the check, {agents} goals", runs, "", "goals", agents, RUNS_FOR_EACH, at_most=True
        )


def measure(testbed: BenchTestbed) -> Iterator[Figure]:
    """Measure with sound changes, and with pairs that are red together."""
    agents, seconds, pairs = testbed.count(AGENTS, 2), testbed.count(CHECK_SECONDS, 0), testbed.count(PAIRS)
    check, how = tickets.check(seconds), f"{agents} agents, a check of {seconds} s"
    series = {n * agents // (2 * pairs): f"pair{n % pairs}" for n in range(2 * pairs)}
    loads = {
        "sound": [tickets.goal(f"t{n}") for n in range(agents)],
        "clashing": [tickets.goal(f"t{n}", series.get(n, "")) for n in range(agents)],
    }
    directory = testbed.directory / "gate"
    user = User(directory, tickets.role(agents))
    with ThreadPoolExecutor() as pool:  # the serial queues mostly sleep, so they run meanwhile
        serial = {
            name: pool.submit(_serial, directory / f"serial-{name}", goals, check)
            for name, goals in loads.items()
        }
        with closing(RunCounter(user, directory / "counter")) as counter, user.fleet(tickets.ROLE):
            gated = {
                name: _gated(user, repository(directory / name, tickets.FILES), goals, check, counter)
                for name, goals in loads.items()
            }
    for name, (took, runs) in gated.items():
        serial_took, serial_runs = serial[name].result()
        rate, serial_rate = 3600 * agents / took, 3600 * agents / serial_took
        yield Figure(f"gate, {name} changes", rate, "an hour", "serial queue", serial_rate, 2.4, how=how)
        yield Figure(
            f"runs of the check, {name} changes",
            runs / agents,
            "a change",
            "serial queue",
            serial_runs / agents,
            at_most=True,
        )


def _gated(user: User, repo: Path, goals: list[str], check: str, counter: RunCounter) -> tuple[float, int]:
    """Return the seconds of a job, and the runs of its check."""
    began, check = time.monotonic(), counter.counted(check)
    printed = user.run(repo, "run", "--agent", tickets.ROLE, "--check", check, "-o", "json", *goals)
    took, job = time.monotonic() - began, json.loads(printed.splitlines()[-1])
    _verify(repo, job["branch"], goals)
    return took, counter.take()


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
                runs += 2  # alone, and in the queue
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
