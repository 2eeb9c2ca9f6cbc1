"""Shows whether the tests without a fleet notice one-line faults. `make mutants` runs it."""

import argparse
import math
import random
import sys
import time
from pathlib import Path

import pytest

from tests.mutants.experiment import Experiment
from tests.mutants.faults import Mutant, list_mutants
from tests.mutants.nearness import find_importers, find_near_tests
from tests.mutants.reach import read_file
from tests.mutants.report import format_report
from tests.mutants.targets import PACKAGES, find_changed_lines, find_files
from tests.support.changes import find_base

_SUITES = ("tests/unit/", "tests/property/", "tests/simulation/", "tests/contract/")
_ABOUT_THE_HARNESS = ("tests/unit/harness/", "tests/simulation/test_planted_bugs.py")
_UNCAUGHT = Path("build/mutants/uncaught.txt")
_REPORT = Path("build/mutants/report.txt")
_SAMPLE = 100


def count(text: str) -> int:
    """Parse the size of a sample."""
    number = sys.maxsize if text == "all" else int(text)
    if number < 1:
        raise ValueError(text)
    return number


def _build_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m tests.mutants", description=__doc__)
    add = parser.add_argument
    add("paths", nargs="*", help="source files, folders or `costly` (default: the changed lines)")
    add("--base", help="changes count since the branch left this commit (default: as in CI)")
    add("--count", type=count, help=f"the size of the sample, or `all` (default: {_SAMPLE})")
    add("--seed", type=int, default=0, help="draws the sample (default: 0)")
    add("--again", action="store_true", help="try all mutants that were not caught when last tried")
    add("--tests", nargs="+", help="measure and run exactly these test files or folders")
    add("--cap", type=float, default=math.inf, help="the CPU seconds for the tests of one mutant")
    add("--minutes", type=float, default=9, help="the time limit of the run (default: 9)")
    return parser


def _draw(options: argparse.Namespace, changed: dict[str, set[int]], uncaught: set[str]) -> list[Mutant]:
    if options.paths:
        paths = find_files(options.paths)
    elif options.again:
        paths = {name.partition(" ")[0] for name in uncaught}
    else:
        paths = changed
    sources = [path for path in find_files(PACKAGES) if path in paths]
    mutants = [mutant for path in sources for mutant in list_mutants(path, read_file(path))]
    if options.again:
        mutants = [mutant for mutant in mutants if mutant.name in uncaught]
    elif not options.paths:
        mutants = [mutant for mutant in mutants if mutant.line in changed[mutant.path]]
    random.Random(options.seed).shuffle(mutants)
    sample = mutants[: options.count or (len(mutants) if options.again else _SAMPLE)]
    print(f"Drew {len(sample)} of {len(mutants)} mutants with seed {options.seed}.", flush=True)
    return sample


def _choose_near_tests(sources: set[str], test_files: list[str], changed: list[str]) -> dict[str, list[str]]:
    importers = find_importers(find_files((*PACKAGES, "tests")))
    return {
        source: list(dict.fromkeys(find_near_tests(source, test_files, importers) + changed))
        for source in sources
    }


def _run(options: argparse.Namespace) -> int:
    deadline = time.monotonic() + 60 * options.minutes
    changed = find_changed_lines(options.base or find_base(Path.cwd()))
    uncaught = set(_UNCAUGHT.read_text().splitlines()) if _UNCAUGHT.exists() else set()
    named = [
        path for path in find_files(options.tests or ["tests"]) if not path.startswith(_ABOUT_THE_HARNESS)
    ]
    test_files = [path for path in named if path.startswith(_SUITES) and Path(path).match("test_*")]
    if not test_files:
        raise pytest.UsageError(f"TESTS names no test file in {', '.join(_SUITES)}")
    mutants = _draw(options, changed, uncaught)
    if not mutants:
        print("Nothing was tried. Name source files with PATHS=, or an earlier commit with BASE=.")
        return 0
    sources = {mutant.path for mutant in mutants}
    if options.tests:
        near = dict.fromkeys(sources, test_files)
    else:
        near = _choose_near_tests(sources, test_files, [path for path in test_files if path in changed])
    experiment = Experiment(mutants, test_files, near)
    status = experiment.run(deadline, options.cap)
    uncaught -= {mutant.name for mutant in mutants}
    uncaught |= {trial.mutant.name for trial in experiment.trials if not trial.caught_by}
    _UNCAUGHT.write_text("\n".join(sorted(uncaught)))
    report = "\n".join(format_report(experiment.trials, experiment.reaches, len(test_files)))
    _REPORT.write_text(f"{report}\n")
    print(report)
    return status


if __name__ == "__main__":
    try:
        sys.exit(_run(_build_parser().parse_args()))
    except pytest.UsageError as error:
        sys.exit(str(error))
