"""Runs the property tests and the simulation with new seeds, round after round: what `make explore` calls.

It ends at the first failure, at Ctrl-C, or when the minutes are over.
"""

import argparse
import itertools
import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from random import SystemRandom

from tests.simulation.simulation import FIRST_SEED_VARIABLE
from tests.support.needs import NEEDS

SEEDS_OF_A_ROUND = 1_000
"""The most that one world of the simulation takes, so that no round repeats a seed."""


def steps(first: int) -> Iterator[tuple[int, list[str]]]:
    """Yield a seed and pytest's arguments for each step, without end."""
    for seed in itertools.count(first, SEEDS_OF_A_ROUND):
        hypothesis = ["--hypothesis-profile=explore", f"--hypothesis-seed={seed}", "-n", "auto"]
        selected = f"hypothesis and not ({' or '.join(NEEDS)})"
        yield seed, ["tests/property", "tests/unit", "-m", selected, *hypothesis]
        yield seed, ["tests/simulation/test_simulation.py", "-m", "seeded"]


def run_step(seed: int, arguments: list[str], deadline: float | None) -> int | None:
    """Run pytest up to its first failure. Return its exit status, or None if the time is over."""
    argv = [sys.executable, "-m", "pytest", "--exitfirst", *arguments]
    environment = {**os.environ, FIRST_SEED_VARIABLE: str(seed)}
    with subprocess.Popen(argv, env=environment, process_group=0) as process:
        try:
            return process.wait(None if deadline is None else deadline - time.monotonic())
        except (subprocess.TimeoutExpired, KeyboardInterrupt):
            os.killpg(process.pid, signal.SIGKILL)
            return None


def main() -> int:
    """Explore, and return the exit status: 0 if no test failed."""
    parser = argparse.ArgumentParser(prog="python -m tests.explore", description=__doc__)
    parser.add_argument("--minutes", type=float, help="default: no limit")
    parser.add_argument("--seed", type=int, default=SystemRandom().randrange(10**9), help="default: drawn")
    given = parser.parse_args()
    deadline = None if given.minutes is None else time.monotonic() + 60 * given.minutes
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    for seed, arguments in steps(given.seed):
        print(f"\nseed {seed}: {arguments[0]}", flush=True)
        status = run_step(seed, arguments, deadline)
        if status is None:
            break
        if status:
            print(f"A test failed. To repeat the round: make explore SEED={seed}")
            return 1
    print("\nStopped. No test has failed.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
