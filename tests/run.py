"""Runs the suites side by side with pytest, for `make quick`, `make test` and `make test-all`.

    python -m tests.run quick|test|extended [pytest options]

A suite's output is printed when it ends, and the progress twice a minute. Last come the time of each suite
and the slowest tests, with their fixtures. Then the failures, the tests that were left out, and the counts.
A skipped test is a failure.
"""

import os
import signal
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Event

from codeconvoy.schemas.errors import ConvoyError
from tests.support.runner.interrupts import TEARDOWN_SECONDS, interrupt_on_signals, stop_pytest
from tests.support.runner.needs import NEEDS, OUTSIDE
from tests.support.runner.results import Result, read_results
from tests.support.runner.search_path import search_path
from tests.support.runner.short_reports import shorten_line
from tests.support.servers.services import shared_services

_EXTENDED = f"extended or {' or '.join(OUTSIDE)}"
SELECTIONS = {
    "quick": f"not (extended or {' or '.join(NEEDS)})",
    "test": f"not ({_EXTENDED})",
    "extended": _EXTENDED,
}
"""Expressions of markers. Each test is in exactly one of `test` and `extended`."""
SUITES = ("unit", "integration", "e2e", "sandbox", "faults", "contract", "simulation", "property")
"""The order in which suites start. The last ones are short and never wait, so no core is idle at the end."""
SUITES_AT_ONCE = 2
"""Fleets wait for much of their time, so it takes about two tests to keep a core busy. More would only
starve each other."""
_USUAL_WORKERS = max(2, (os.cpu_count() or 1) // 2)
_LONGEST = ("unit", "integration")
WORKERS = dict.fromkeys(SUITES, _USUAL_WORKERS) | dict.fromkeys(_LONGEST, _USUAL_WORKERS * 3 // 2)
"""The processes of each suite. Without more of them, the longest would end long after the others."""
PROGRESS_SECONDS = 30
SILENT_SECONDS = 1_800
"""A suite without a new result for so long hangs outside of a test: pytest ends a test after half of it."""
SLOWEST = 5
MOST_FAILURES = 25
"""Failures that are named at the end. All are in the output of pytest above."""
_NONE_SELECTED = 5
"""pytest's exit status."""


@dataclass(frozen=True, slots=True)
class Suites:
    """Runs suites, and keeps their output and results in a directory."""

    directory: Path
    options: Sequence[str]
    environment: Mapping[str, str]
    workers: Mapping[str, int] = field(default_factory=dict)
    statuses: dict[str, int] = field(default_factory=dict)
    """The exit status of each suite that has ended."""
    hung: set[str] = field(default_factory=set)
    interrupted: Event = field(default_factory=Event)

    def run(self, suite: str) -> None:
        """Run a suite, and print its output if it had a test to run."""
        if self.interrupted.is_set():
            return
        log = self.directory / f"{suite}.log"
        results = f"--results={self.directory / suite}"
        options = list(self.options)
        if suite in self.workers:  # a file stays in one process, so that its fixtures are made once
            options = [f"--numprocesses={self.workers[suite]}", "--dist=loadfile", *options]
        with log.open("wb") as output:
            # In its own session, pytest gets one SIGINT from here, whichever signal ends the run.
            process = subprocess.Popen(
                [sys.executable, "-m", "pytest", f"tests/{suite}", results, *options],
                env=self.environment,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )
        self._wait(suite, process)
        self.statuses[suite] = process.returncode
        if process.returncode != _NONE_SELECTED:
            print(f"\n===== {suite} =====\n{log.read_text(errors='replace')}", end="", flush=True)

    def _wait(self, suite: str, process: subprocess.Popen[bytes]) -> None:
        """Wait for the end of a suite. Stop it if it hangs, or if the run is interrupted."""
        path = self.directory / suite
        size = 0
        grown = time.monotonic()
        while process.poll() is None:
            if path.exists() and (new_size := path.stat().st_size) > size:
                size = new_size
                grown = time.monotonic()
            if time.monotonic() - grown > SILENT_SECONDS:
                self.hung.add(suite)
            if suite in self.hung or self.interrupted.wait(0.2):
                stop_pytest(process)

    def results(self) -> dict[str, list[Result]]:
        """Return the results of each suite so far."""
        found = {suite: read_results(self.directory / suite) for suite in SUITES}
        for suite, status in list(self.statuses.items()):
            hang = f"pytest had no result for {SILENT_SECONDS} s, and was stopped"
            if problem := hang if suite in self.hung else find_problem(status, found[suite]):
                found[suite].append(Result(f"tests/{suite}", "failed", message=problem))
        return found


def find_problem(status: int, results: Sequence[Result]) -> str:
    """Return what went wrong with a pytest that has ended, apart from the failures of its tests."""
    outcomes = Counter(result.outcome for result in results)
    if status >= 0:
        end = f"pytest ended with status {status}"
    else:
        end = f"pytest got {signal.Signals(-status).name}"
    if outcomes["pending"]:
        return f"{end}, and {outcomes['pending']} tests did not run"
    if not results:
        return f"{end}, and collected no tests"
    if status in (0, _NONE_SELECTED) or outcomes["failed"]:
        return ""
    return end


def counts(results: Sequence[Result]) -> str:
    """Return how many tests passed and failed."""
    outcomes = Counter(result.outcome for result in results)
    return f"{outcomes['passed']} passed, {outcomes['failed']} failed"


def progress(suites: Mapping[str, Sequence[Result]], seconds: float) -> str:
    """Return one line about the suites that are running, and the counts of all."""
    running = []
    for suite, results in suites.items():
        outcomes = Counter(result.outcome for result in results)
        if outcomes["pending"]:
            done = outcomes["passed"] + outcomes["failed"]
            running.append(f"{suite} {done}/{done + outcomes['pending']}")
    failed = sum(result.outcome == "failed" for results in suites.values() for result in results)
    minutes = f"[{seconds // 60:2.0f}:{int(seconds % 60):02}]"
    return f"{minutes} {', '.join(running) or 'collecting tests'}{f'; failures: {failed}' if failed else ''}"


def left_out(suites: Mapping[str, Sequence[Result]]) -> Iterator[str]:
    """Yield a line for each further selection, with the number of its tests by need or by suite."""
    product: list[frozenset[str]] = []
    outside: list[frozenset[str]] = []
    extended: list[frozenset[str]] = []
    for suite, results in suites.items():
        for result in results:
            if result.outcome != "deselected":
                continue
            if programs := result.needs.intersection(OUTSIDE):
                outside.append(programs)
            elif result.is_extended:
                extended.append(frozenset([suite]))
            elif result.needs:
                product.append(result.needs)
    for target, kind, tests in (
        ("test", "tests that need", product),
        ("test-all", "slower tests in", extended),
        ("test-all", "tests that need", outside),
    ):
        if tests:
            totals = sorted(Counter(name for names in tests for name in names).items())
            named = ", ".join(f"{name} ({count})" for name, count in totals)
            yield f"left to `make {target}`: {len(tests)} {kind} {named}"


def summary(suites: Mapping[str, Sequence[Result]], selection: str, seconds: float) -> Iterator[str]:
    """Yield the lines that are printed last."""
    yield "\nsuite        time of its tests and fixtures"
    for suite, own in suites.items():
        if any(result.outcome != "deselected" for result in own):
            yield f"{suite:<12} {sum(result.seconds for result in own):7.1f} s  {counts(own)}"
    results = [result for own in suites.values() for result in own]
    yield "\nslowest tests"
    for result in sorted(results, key=lambda result: -result.seconds)[:SLOWEST]:
        yield f"{result.seconds:7.1f} s  {result.name}"
    failed = [result for result in results if result.outcome == "failed"]
    if failed:
        yield "\nfailures"
    for result in failed[:MOST_FAILURES]:
        yield shorten_line(f"{result.name}: {result.message}")
    if len(failed) > MOST_FAILURES:
        yield f"and {len(failed) - MOST_FAILURES} more"
    yield ""
    if selection in ("quick", "test"):
        yield from left_out(suites)
    yield f"{counts(results)} in {seconds:.0f} s"


def run_suites(suites: Suites, begun: float) -> None:
    """Run all suites to their end, and print the progress meanwhile."""
    with ThreadPoolExecutor(SUITES_AT_ONCE) as threads:
        try:
            runs = [threads.submit(suites.run, suite) for suite in SUITES]
            while wait(runs, PROGRESS_SECONDS).not_done:
                print(progress(suites.results(), time.monotonic() - begun), flush=True)
        except KeyboardInterrupt:
            print(f"\nStopping the tests, which takes at most {TEARDOWN_SECONDS} s.", flush=True)
            raise
        finally:
            suites.interrupted.set()
    for run in runs:
        run.result()


def main(selection: str, *options: str) -> int:
    """Run the selected tests of all suites, and return the exit status."""
    begun = time.monotonic()
    interrupt_on_signals()
    if selection != "extended":
        os.environ["PATH"] = search_path()  # the servers are then those of the product's wheels
    with TemporaryDirectory(prefix="convoy-tests-") as name, ExitStack() as stack:
        environment = dict(os.environ)
        if selection != "quick":
            print("Starting Kafka and Redis. The first run downloads Kafka.", flush=True)
            environment |= stack.enter_context(shared_services(Path(name)))
        suites = Suites(Path(name), ("-m", SELECTIONS[selection], *options), environment, WORKERS)
        run_suites(suites, begun)
        results = suites.results()
    print(*summary(results, selection, time.monotonic() - begun), sep="\n")
    outcomes = {result.outcome for own in results.values() for result in own}
    if "passed" in outcomes and "failed" not in outcomes:
        return 0
    return 1


if __name__ == "__main__":
    if not sys.argv[1:] or sys.argv[1] not in SELECTIONS:
        sys.exit(__doc__)
    try:
        sys.exit(main(*sys.argv[1:]))
    except ConvoyError as error:
        sys.exit(str(error))
    except KeyboardInterrupt:
        sys.exit("Interrupted.")
