"""Runs benchmarks, and prints their figures as a table or as JSON lines. `make bench` calls this.

    python -m tests.bench [NAME…] [--scale 0.1] [-o json] [--lines FILE] [--against CONVOY]

A benchmark gets a new Kafka and Redis, or those of CONVOY_TEST_KAFKA and CONVOY_TEST_REDIS. Progress goes to
stderr. Speed is never a failure: the exit status is 1 only if a result was wrong, such as a lost output.
"""

import argparse
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from rich.console import Console

from codeconvoy.orchestrator.hosting.processes.stop_signals import terminating
from codeconvoy.schemas.errors import ConvoyError
from tests.bench import (
    backlog,
    board,
    bytecode,
    campaign,
    coding_agents,
    cold_start,
    company,
    crowd,
    dependent_steps,
    failover,
    fleet_year,
    gate,
    groups,
    landing,
    large_repository,
    merge_driver,
    moved_code,
    ordinary_job,
    overhead,
    pipeline,
    projection,
    pull_requests,
    pulled,
    scaling,
    shared_functions,
    small_day,
    waiting,
)
from tests.bench.figures import Figure, Setting, Wrong, json_line, show
from tests.bench.meeting import scenario as meeting
from tests.bench.real_projects import PROJECTS
from tests.bench.runners import scenario as runners
from tests.bench.testbed import BenchTestbed
from tests.bench.tickets import scenario as tickets

Measure = Callable[[BenchTestbed], Iterator[Figure]]

ALL: Mapping[str, Measure] = {
    "agents": coding_agents.measure,
    "crowd": crowd.measure,
    "company": company.measure,
    "campaign": campaign.measure,
    "groups": groups.measure,
    "pull-requests": pull_requests.measure,
    "tickets": tickets.measure,
    "backlog": backlog.measure,
    "scaling": scaling.measure,
    "gate-one": gate.measure_one,
    "gate-sound": gate.measure_sound,
    "gate-red": partial(gate.measure_red, has_recheck=True),
    "gate-no-report": partial(gate.measure_red, has_recheck=False),
    "gate-campaign": gate.measure_campaign,
    "runners": runners.measure,
    "bytecode": bytecode.measure,
    "second-job": waiting.measure_second_job,
    "looking": waiting.measure_looking,
    "no-fleet": waiting.measure_no_fleet,
    **{name: partial(small_day.measure, name) for name in PROJECTS},
    **{f"{name}-sound": partial(small_day.measure, name, is_sound=True) for name in PROJECTS},
    "morning": dependent_steps.measure_morning,
    **{f"{name}-steps": partial(dependent_steps.measure_project, name) for name in PROJECTS},
    "django": partial(ordinary_job.measure, has_migrations=False),
    "django-migrations": partial(ordinary_job.measure, has_migrations=True),
    "features": meeting.measure_features,
    "one-line": meeting.measure_one_line,
    "commands": overhead.measure_commands,
    "pulled": pulled.measure,
    "start": overhead.measure_start,
    "cold": cold_start.measure,
    "standing": overhead.measure_standing,
    "waiting": overhead.measure_waiting,
    "landing": landing.measure,
    "pipeline": pipeline.measure,
    "projection": projection.measure,
    "failover": failover.measure,
    "year": fleet_year.measure,
    "large-repository": large_repository.measure,
    "merge": merge_driver.measure,
    "moves": moved_code.measure,
    "shared-functions": shared_functions.measure,
    "board": board.measure,
    "result-page": board.measure_result,
}
"""The benchmarks, in the order in which they run. The tests run most of them at scale 0."""
WIDTH = 130
"""The width of the table if the output is no terminal."""


def main(arguments: Sequence[str]) -> int:
    """Measure and print; the exit status."""
    given = _options(arguments)
    setting = Setting(len(os.sched_getaffinity(0)), _commit(), given.scale, os.getloadavg()[0])
    began = time.monotonic()

    def say(text: str) -> None:
        print(f"{time.monotonic() - began:6.1f} s  {text}", file=sys.stderr, flush=True)

    figures: list[Figure] = []
    wrong: list[str] = []
    with terminating(), ExitStack() as stack:
        lines = stack.enter_context(given.lines.open("w")) if given.lines else None
        for name in given.names or ALL:
            say(f"{name} begins")
            try:
                for figure in _measure(name, given, say):
                    figures.append(figure)
                    if lines is not None:
                        print(json_line(figure, setting), file=lines, flush=True)
            except (Wrong, ConvoyError, RuntimeError, AssertionError) as error:
                # The others are measured all the same; the exit status tells.
                wrong.append(f"{name}: {error}")
                say(f"WRONG: {name}: {error}")
    if given.output == "json":
        for figure in figures:
            print(json_line(figure, setting))
    else:
        show(figures, setting, Console(width=None if sys.stdout.isatty() else WIDTH))
    for text in wrong:
        print(f"WRONG: {text}", file=sys.stderr)
    if wrong:
        return 1
    return 0


def _options(arguments: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.bench", description="Run benchmarks.")
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"one of {', '.join(ALL)}; default: all")
    parser.add_argument("--scale", type=float, default=1.0, help="factor for all sizes; 0 is the smallest")
    parser.add_argument("-o", dest="output", choices=("table", "json"), default="table")
    parser.add_argument("--lines", type=Path, metavar="FILE", help="write JSON lines there too")
    parser.add_argument(
        "--against",
        type=Path,
        metavar="CONVOY",
        help="another version's command, for `commands`, `pulled`, `start` and `no-fleet`",
    )
    parser.add_argument("--repository", type=Path, metavar="PATH", help="a Python project, for `crowd`")
    runners.add_options(parser)
    given = parser.parse_args(arguments)
    unknown = [name for name in given.names if name not in ALL]
    if unknown:
        parser.error(f"no figure is called {', '.join(unknown)}: there are {', '.join(ALL)}")
    return given


def _measure(name: str, given: argparse.Namespace, say: Callable[[str], None]) -> Iterator[Figure]:
    against = given.against and given.against.absolute()
    repository = given.repository and given.repository.absolute()
    # A fleet on demand outlives its command by a moment, and may still write there.
    temporary = TemporaryDirectory(prefix="convoy-bench-", ignore_cleanup_errors=True)
    with temporary as directory, ExitStack() as services:
        testbed = BenchTestbed(Path(directory), given.scale, say, services, against, repository, given)
        yield from ALL[name](testbed)


def _commit() -> str:
    """The commit that is measured; with a + where files differ from it."""

    def git(*command: str) -> str:
        done = subprocess.run(("git", *command), capture_output=True, text=True, check=False)
        return done.stdout.strip()

    commit = git("rev-parse", "--short", "HEAD") or "unknown"
    if git("status", "--porcelain", "--untracked-files=no"):
        return f"{commit}+"
    return commit


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
