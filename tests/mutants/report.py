"""Formats the result of a run: each mutant that was not caught, the tests left out, and the score."""

from collections import Counter
from collections.abc import Iterator

from tests.mutants.reach import Reach
from tests.mutants.trial import Trial, Verdict


def format_report(trials: list[Trial], reaches: dict[str, Reach], test_files: int) -> Iterator[str]:
    """Yield the lines of the report."""
    for trial in sorted(trials, key=lambda trial: (trial.mutant.path, trial.mutant.line)):
        if trial.verdict is not Verdict.CAUGHT:
            yield f"{trial.mutant.path}:{trial.mutant.line}: {_describe(trial)}"
            yield f"    - {trial.mutant.before}"
            yield f"    + {trial.mutant.after}"
    for path, reach in reaches.items():
        for name in reach.failed:
            yield f"Left out, since it fails without a mutant: {name}"
        if reach.unmeasured:
            yield f"Too costly to measure: {len(reach.unmeasured)} tests of {path}"
    yield f"Tests were chosen from the {len(reaches)} of {test_files} test files that are measured."
    counts = Counter(trial.verdict for trial in trials)
    verdicts = ", ".join(f"{counts[verdict]} {verdict}" for verdict in Verdict)
    yield f"{len(trials)} mutants: {verdicts}. Score: {100 * counts[Verdict.CAUGHT] // len(trials)} %"


def _describe(trial: Trial) -> str:
    counts = {
        "tests passed": trial.passed,
        "not run": len(trial.waiting),
        "hung or unreliable": trial.unclear,
        "test files not fully measured": trial.unmeasured_files,
    }
    return ", ".join((trial.verdict, *(f"{count} {label}" for label, count in counts.items() if count)))
