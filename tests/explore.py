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
from pathlib import Path
from random import SystemRandom
from tempfile import TemporaryDirectory

from tests.support.runner.interrupts import interrupt_on_signals
from tests.support.runner.needs import NEEDS
from tests.support.runner.results import read_results
from tests.support.seeds import FIRST_SEED_VARIABLE, SEEDS_OF_A_ROUND


def steps(first: int) -> Iterator[tuple[int, list[str]]]:
    """Yield a seed and pytest's arguments for each step, without end."""
    for seed in itertools.count(first, SEEDS_OF_A_ROUND):
        hypothesis = ["--hypothesis-profile=explore", f"--hypothesis-seed={seed}", "-n", "auto"]
        selected = f"(hypothesis or seeded) and not ({' or '.join(NEEDS)})"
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
    """Explore, and return the exit status: 0 if tests have run, and none failed."""
    parser = argparse.ArgumentParser(prog="python -m tests.explore", description=__doc__)
    parser.add_argument("--minutes", type=float, help="default: no limit")
    parser.add_argument("--seed", type=int, default=SystemRandom().randrange(10**9), help="default: drawn")
    given = parser.parse_args()
    deadline = None if given.minutes is None else time.monotonic() + 60 * given.minutes
    interrupt_on_signals()
    passed = 0
    for seed, arguments in steps(given.seed):
        print(f"\nseed {seed}: {arguments[0]}", flush=True)
        with TemporaryDirectory(prefix="convoy-explore-") as name:
            status = run_step(seed, [*arguments, f"--results={name}/results"], deadline)
            results = read_results(Path(name, "results"))
        # After a failure, pytest waits for its other workers: it may be stopped before it reports any.
        failures = [f"{result.name}: {result.message}" for result in results if result.outcome == "failed"]
        passed += sum(result.outcome == "passed" for result in results)
        if status or failures:
            print("", *failures, f"A test failed. To repeat the round: make explore SEED={seed}", sep="\n")
            return 1
        if status is None:
            break
    print(f"\nStopped. {passed} tests passed." if passed else "\nStopped before any test had ended.")
    print(f"The last round is unfinished. To repeat it: make explore SEED={seed}")
    if passed:
        return 0
    return 1


if __name__ == "__main__":
    sys.exit(main())
