"""Runs a command that may run tests. Their reports can overrule an exit status of 0."""

import asyncio
import fcntl
import os
import re
import stat
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import takewhile
from pathlib import Path
from typing import NamedTuple

from codeconvoy.schemas.errors import InvalidReport
from codeconvoy.schemas.parts.gate_records import CheckOutcome
from codeconvoy.schemas.text.file_limits import MAX_FILE_BYTES
from codeconvoy.schemas.text.globs import is_literal, matches
from codeconvoy.workers.checks.runs.causes import describe_failed, shorten
from codeconvoy.workers.checks.runs.failures import find_failures
from codeconvoy.workers.checks.runs.jest_report import parse_jest_report
from codeconvoy.workers.checks.runs.junit import JunitReport, combine, parse_report
from codeconvoy.workers.checks.runs.outcome import CommandOutcome, end_of
from codeconvoy.workers.checks.runs.printed_tests import parse_output
from codeconvoy.workers.checks.runs.project_sandbox import ProjectSandbox
from codeconvoy.workers.checks.runs.shards import WHOLE, Shard
from codeconvoy.workers.ecosystems.project import JVM_STYLE_REPORT_FILE, PRINTED_REPORT, REPORT_FILE
from codeconvoy.workers.sandbox import pytest_shard, reporter
from codeconvoy.workers.sandbox.directory import Directory, set_owner
from codeconvoy.workers.sandbox.launcher.places import LIBRARY
from codeconvoy.workers.sandbox.sandbox import Sandbox, Stdio

MAX_REPORT_BYTES = 1024**2
"""Limit on the total size of the test reports: about 50,000 runs."""
_REPORT = "report"
_ENDED = re.compile(r"ended ([0-9]{1,9}) ([0-9]{1,9})")


MAX_BYTES = 256 * 1024**2
"""The size of all reports of one run."""
NO_PRINTED_TESTS = "its output lists no tests of `go test -v`, `cargo test` or `unittest -v`"
_MAX_LEVELS = 32
"""Levels of folders that `**` matches."""


class JunitFiles:
    """Reads the test reports that a command writes to its checkout, found by a glob. No symlink is followed.

    Create this object before the command starts. Reports that are committed, or that `prepare` has left,
    count only if the command writes them again.
    """

    def __init__(self, checkout: Path, glob: str) -> None:
        self._checkout = checkout
        self._glob = glob
        self._old = set(self._find())

    def read(self, normalise: Callable[[bytes], bytes] = bytes) -> JunitReport:
        paths = sorted(path for path, _ in set(self._find()) - self._old)
        if not paths:
            return JunitReport(problem=f"it wrote no report {self._glob!r}", is_absent=True)
        reports = list[JunitReport]()
        room = MAX_BYTES
        with Directory(self._checkout) as checkout:
            for path in paths:
                content = checkout.read(path, MAX_FILE_BYTES + 1) or b""
                room -= len(content)
                if room < 0 or len(content) > MAX_FILE_BYTES:
                    limits = f"{MAX_FILE_BYTES >> 20} MiB a file, or {MAX_BYTES >> 20} MiB in all"
                    return JunitReport(problem=f"its reports exceed {limits}, at {path!a}")
                parse = parse_jest_report if content.startswith(b"{") else parse_report
                try:
                    reports.append(parse(normalise(content), path, self._project_of(path)))
                except InvalidReport as error:
                    return JunitReport(problem=f"its report {path!a} can't be read: {error}")
        return combine(reports)

    def _project_of(self, path: str) -> str:
        """Return the folder of a report that `convoy init` has set up.

        For other reports the result is empty, because their folders may differ in each run.
        """
        folder, name = os.path.split(path)
        if "**" in self._glob and name in (REPORT_FILE, JVM_STYLE_REPORT_FILE):
            return folder
        return ""

    def _find(self) -> Iterator[tuple[str, int]]:
        """Yield each matching regular file, with the time of its last write."""
        *folders, _ = self._glob.split("/")
        fixed = list(takewhile(is_literal, folders))
        levels = _MAX_LEVELS if "**" in self._glob else len(folders) - len(fixed)
        with (
            Directory(self._checkout) as checkout,
            suppress(OSError),
            checkout.folder("/".join(fixed)) as top,
        ):
            for where, below, names, folder in os.fwalk(dir_fd=top):
                parts = where.split("/")[1:]
                if len(parts) == levels:
                    below.clear()
                for name in names:
                    if matches([f"/{self._glob}"], path := "/".join((*fixed, *parts, name))):
                        status = os.stat(name, dir_fd=folder, follow_symlinks=False)
                        if stat.S_ISREG(status.st_mode):
                            yield path, status.st_mtime_ns


class _Output:
    """Collects a command's whole output, to read its tests from it."""

    def __init__(self) -> None:
        self._content = bytearray()

    def write(self, chunk: bytes) -> None:
        if len(self._content) <= MAX_FILE_BYTES:
            self._content += chunk

    def read(self, outcome: CommandOutcome, name: str) -> JunitReport:
        if len(self._content) > MAX_FILE_BYTES:
            return JunitReport(problem=f"its output exceeds {MAX_FILE_BYTES >> 20} MiB", is_absent=True)
        text = self._content.decode(errors="replace")
        report = parse_output(text, name, was_killed=outcome.was_killed)
        if report is None:
            return JunitReport(problem=NO_PRINTED_TESTS, is_absent=True)
        if outcome.has_passed:  # a test may print anything, such as the failures of a run that it has started
            return JunitReport(report.passed, skipped=report.skipped)
        return report


async def run_tests(
    project: ProjectSandbox,
    command: Sequence[str] | str,
    *,
    directory: str = "",
    stdio: Stdio | None = None,
    junit: str = "",
    name: str = "",
    needs_tests: bool = False,
    shard: Shard = WHOLE,
) -> CommandOutcome:
    """Run a command as `ProjectSandbox.run` does, and add what its tests have reported.

    Args:
        junit: a glob of the JUnit reports that the command writes, from the top of the checkout; or
            `PRINTED_REPORT`.
        name: that of the command, if the check has several. Such a command needs no report. If it writes
            none, its output is read, since one glob must serve projects in all languages.
        needs_tests: the command fails unless unittest or pytest report a test that has passed.
    """
    sandbox = project.sandbox
    has_files = junit not in ("", PRINTED_REPORT)
    files = await sandbox.in_thread(JunitFiles, sandbox.checkout, junit) if has_files else None
    output = _Output()
    with _Report(sandbox) as pipe:
        outcome = await project.run(
            command,
            pipe.environment | shard.variables,
            directory=directory,
            stdio=stdio,
            on_output=output.write if junit else None,
        )
        counts = pipe.read()
    outcome = replace(outcome, tests_passed=counts.passed)
    if outcome.timed_out:
        return outcome
    # The name of a test may hold the path of the checkout.
    report = await sandbox.in_thread(files.read, sandbox.with_usual_paths) if files else None
    if junit and (report is None or (name and report.is_absent)):
        report = await asyncio.to_thread(output.read, outcome, name)
    may_lack_report = bool(name) or shard != WHOLE  # a shard may have no test
    if report is not None and not (may_lack_report and report.is_absent):
        final_report = report.accepting_retries() if outcome.has_passed else replace(report, cases=())
        outcome = replace(outcome, junit=final_report)
    if outcome.has_passed and (reason := _contradiction(counts, outcome.junit, needs_tests)):
        await project.services.verify()
        outcome = overrule(outcome, reason)
    if outcome.status is CheckOutcome.FAILED:
        cases = report.cases if report else ()
        failures = await asyncio.to_thread(find_failures, outcome.excerpt or outcome.output, cases)
        outcome = replace(outcome, failures=failures)
    if outcome.junit is not None and outcome.junit.failed:
        return replace(outcome, cause=describe_failed(sorted(map(str, outcome.junit.failed))))
    return outcome


def overrule(outcome: CommandOutcome, reason: str) -> CommandOutcome:
    cause = f"exit status 0, but {reason}"
    output = end_of(f"{outcome.output}\n{cause}")
    return replace(
        outcome,
        status=CheckOutcome.FAILED,
        output=output,
        cause=shorten(cause),
        exit_code=1,
        is_overruled=True,
    )


class TestReport(NamedTuple):
    """The numbers of passed and failed tests that pytest and unittest have reported during one command."""

    passed: int = 0
    failed: int = 0
    unfinished: bool = False
    """True if a run began that did not end."""


def read_report(text: str) -> TestReport:
    """Add up the lines `began` and `ended PASSED FAILED` that `sandbox.reporter` has written."""
    lines = text.split("\n")
    ended = [match for line in lines if (match := _ENDED.fullmatch(line))]
    passed, failed = (sum(int(match[group]) for match in ended) for group in (1, 2))
    return TestReport(passed, failed, unfinished=lines.count("began") > len(ended))


class _Report:
    """Sets up the pipe through which pytest and unittest in a sandbox report their counts of tests."""

    def __init__(self, sandbox: Sandbox) -> None:
        library = sandbox.root / LIBRARY
        sandbox.add_to_library("sitecustomize.py", Path(reporter.__file__).read_bytes())
        sandbox.add_to_library(f"{reporter.SHARD_PLUGIN}.py", Path(pytest_shard.__file__).read_bytes())
        os.mkfifo(library / _REPORT, 0o600)
        self._pipe = os.open(library / _REPORT, os.O_RDWR | os.O_NONBLOCK)
        fcntl.fcntl(self._pipe, fcntl.F_SETPIPE_SZ, MAX_REPORT_BYTES)
        # Write-only from now on: what was reported can't be read back, changed or removed.
        os.chmod(library / _REPORT, 0o200)
        set_owner(library / _REPORT, sandbox.home.stat())
        modules = filter(None, (sandbox.library, sandbox.toolchains.variables.get("PYTHONPATH")))
        self.environment = {
            "PYTHONPATH": ":".join(modules),
            reporter.PIPE: f"{sandbox.library}/{_REPORT}",
        }

    def read(self) -> TestReport:
        try:
            return read_report(os.read(self._pipe, MAX_REPORT_BYTES).decode(errors="replace"))
        except BlockingIOError:  # nothing was written
            return TestReport()

    def __enter__(self) -> _Report:
        return self

    def __exit__(self, *error: object) -> None:
        os.close(self._pipe)


def _contradiction(counts: TestReport, junit: JunitReport | None, needs_tests: bool) -> str:
    """Return why the reports contradict an exit status of 0; empty if they don't."""
    if counts.unfinished:
        return "tests began and did not end"
    if counts.failed:
        return f"{counts.failed} tests failed"
    if junit is not None and junit.problem:
        return junit.problem
    if junit is not None and junit.failed:
        return f"its report lists {min(map(str, junit.failed))!r} as failed"
    if needs_tests and not counts.passed:
        return "unittest or pytest reported no test that passed (see docs/design/security.md)"
    return ""
