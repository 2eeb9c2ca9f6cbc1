"""Lists the commands of a project's settings, what their trial run has tested, and what is left to CI."""

from collections.abc import Iterator

from codeconvoy.orchestrator.fleet.wording import duration
from codeconvoy.schemas.parts.named_checks import check_commands
from codeconvoy.schemas.parts.project_setup import ProjectSettings, ProjectSetup
from codeconvoy.workers.checks.runs.causes import has_test_count


def command_rows(settings: ProjectSettings) -> Iterator[tuple[str, str]]:
    if settings.prepare:
        yield "prepare", settings.prepare
    for name, command in check_commands(settings.check).items():
        if command:
            yield "check", f"{name}: {command}" if name else command
    if settings.services:
        yield "services", ", ".join(settings.services)


def trial_rows(setup: ProjectSetup, output: str = "") -> Iterator[tuple[str, str]]:
    """Yield a label and a text for each finding of the trial run of a project's settings.

    The rows are the count of tests, the time of the check, and what the check leaves out. `output` is the
    check's output, if that was kept.
    """
    yield "tests", str(setup.counts or "not counted, since there is no test report")
    if setup.settings.check and setup.counts is None and not has_test_count(output):
        yield "warning", "the check may run no test: break some code, and see whether it fails"
    yield "time", f"{duration(setup.seconds)} for the check, {duration(setup.scratch_seconds)} from scratch"
    if setup.broken_file:
        yield "proof", f"a bug planted in {setup.broken_file} made tests fail"
    for gap in setup.not_covered:
        yield "left out", gap
    if setup.missing_programs:
        yield "missing", ", ".join(setup.missing_programs)
    if setup.not_covered or setup.missing_programs:
        yield "advice", 'to test what is left out, make CI the last check: convoy run --pr --ci "GOAL"'
