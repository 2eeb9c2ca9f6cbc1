"""Runs one command to its end in a sandbox of its own: tests and checks."""

import asyncio
import fcntl
import os
import re
import shlex
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import NamedTuple

from codeconvoy.schemas.errors import ServiceFailed, Unavailable, Unlimited
from codeconvoy.schemas.excerpts import last_lines
from codeconvoy.schemas.services import Services
from codeconvoy.workers.isolation.sandbox import reporter, sandbox
from codeconvoy.workers.isolation.sandbox.command_log import CommandLog
from codeconvoy.workers.isolation.sandbox.directory import give
from codeconvoy.workers.isolation.sandbox.junit import JunitReport
from codeconvoy.workers.isolation.sandbox.junit_files import JunitFiles
from codeconvoy.workers.isolation.sandbox.launcher.plan import LIBRARY
from codeconvoy.workers.isolation.sandbox.limits import Limits
from codeconvoy.workers.isolation.sandbox.policy import STRICT, SandboxPolicy
from codeconvoy.workers.isolation.sandbox.sandbox import Sandbox, Stdio
from codeconvoy.workers.isolation.sandbox.services import SandboxServices
from codeconvoy.workers.isolation.sandbox.session import Session

MAX_REPORT_BYTES = 1024**2
"""Limit on the total size of the test reports: about 50,000 runs."""
MAX_EXCERPT_BYTES = 256 * 1024
_REPORT = "report"
_ENDED = re.compile(r"ended ([0-9]{1,9}) ([0-9]{1,9})")
_SIGNALLED = 128


@dataclass(frozen=True, slots=True)
class CommandOutcome:
    """How the command ended."""

    exit_code: int
    """128 + N if signal N ended it; -1: not executed; 1 instead of 0 if its tests reported otherwise."""
    timed_out: bool
    output_tail: bytes
    """The end of stdout and stderr, in one."""
    sandbox: str
    """`bubblewrap`, `unsandboxed` or `none` (not executed)."""
    unset_limits: tuple[str, ...] = ()
    """The limits that could not be enforced: `files`, `memory`, `processes`."""
    tests_passed: int = 0
    """The number that unittest and pytest have reported; also 0 if neither ran."""
    junit: JunitReport | None = None
    """The contents of the command's JUnit reports; None if none were expected, or it has timed out."""
    excerpt: str = ""
    """The start and the end of a failed command's output, in which its cause is searched."""
    is_overruled: bool = False
    """The command has exited with 0, and fails only because of its reports."""
    failed_service: ServiceFailed | None = None
    """The command counts as not executed, because a service did not start, or has ended before it failed."""
    seconds: float = 0.0
    """The time that the command has taken, in an earlier run if that `is_remembered`."""
    is_remembered: bool = False
    """Nothing was run: this is the outcome of an earlier pass."""
    has_older_pass: bool = False
    """The outcome rests on an earlier pass, at least for one command of a check."""
    is_fresh: bool = False
    """The run has reused nothing but downloads."""
    has_prepared: bool = False
    """`prepare` has run for it."""
    earlier_failure: str = ""
    """The cause with which a command that has passed has failed on the same files before, so it is flaky."""
    is_incomplete: bool = False
    """A command of a check has failed, and others were stopped."""


async def run(
    command: Sequence[str] | str,
    fill: Callable[[Path], object] | None,
    limits: Limits,
    *,
    read_only: Sequence[str] = (),
    install: Callable[[Sandbox], Awaitable[None]] | None = None,
    collect: Callable[[Sandbox, bool], Awaitable[None]] | None = None,
    policy: SandboxPolicy = STRICT,
    tests: bool = True,
    directory: str = "",
    log: CommandLog | None = None,
    stdio: Stdio | None = None,
    junit: str = "",
    services: Services | None = None,
    needs_junit: bool = True,
) -> CommandOutcome:
    """Run a command in a private checkout. Cancelling kills all of its processes.

    Args:
        command: arguments, or a line for /bin/sh.
        fill: writes the checkout to the directory that it is given.
        limits: what the command may use; at the time limit all of its processes are killed.
        read_only: directories of the host that it may read.
        install: adds files that need the sandbox itself, such as layers.
        collect: takes files out afterwards. Its second argument is whether a signal has ended the command.
        policy: what the command may see.
        tests: the command's purpose is to run tests, so it has failed if none was reported as passed.
        directory: the folder of the checkout that the command starts in.
        log: receives the whole output.
        stdio: see `Sandbox.start`. No output is kept then.
        junit: a glob of the JUnit reports that the command must write, from the top of the checkout.
        services: started before the command. Their start does not count against its time limit.
        needs_junit: the command fails if it writes no report.

    Raises:
        Unavailable: the command could not be started at all.
    """
    argv = ["/bin/sh", "-c", command] if isinstance(command, str) else list(command)
    try:
        if not policy.unsandboxed:
            await asyncio.to_thread(sandbox.bubblewrap)
    except Unavailable as why:
        return not_executed(why)
    async with await sandbox.open_sandbox(limits, policy) as place:
        if fill is not None:
            await place.in_thread(fill, place.checkout)
        if install is not None:
            await install(place)
        reports = await place.in_thread(JunitFiles, place.checkout, junit) if junit else None
        log = log or CommandLog()
        servers = SandboxServices(place, services or {}, log, directory=directory, read_only=read_only)
        with _Report(place) as report:
            try:
                await servers.start()
                session = await place.start(
                    argv,
                    report.environment,
                    read_only=read_only,
                    stderr=asyncio.subprocess.STDOUT,
                    directory=directory,
                    stdio=stdio,
                )
            except (Unlimited, ServiceFailed) as why:
                return not_executed(why)
            line = command if isinstance(command, str) else shlex.join(command)
            outcome = await _finish(place, session, line, log, limits)
            if reports is not None and not outcome.timed_out:
                found = await place.in_thread(reports.read)
                if needs_junit or not found.is_absent:
                    outcome = replace(
                        outcome, junit=found if outcome.exit_code else found.accepting_retries()
                    )
            if collect is not None:
                await collect(place, outcome.timed_out or outcome.exit_code > _SIGNALLED)
            outcome = judge(outcome, report.read(), limits, tests=tests)
        try:
            if outcome.exit_code != 0:
                await servers.verify()
        except ServiceFailed as why:
            return not_executed(why)
        return outcome


def not_executed(why: Unavailable) -> CommandOutcome:
    """Return the outcome of a command for which there is no sandbox, or whose service has failed."""
    if isinstance(why, ServiceFailed):
        return CommandOutcome(-1, False, why.reason.encode(), "none", failed_service=why)
    unset = why.limits if isinstance(why, Unlimited) else ()
    return CommandOutcome(-1, False, f"{why.reason}. {why.remedy}".encode(), "none", unset)


async def _finish(
    place: Sandbox, session: Session, command: str, log: CommandLog, limits: Limits
) -> CommandOutcome:
    """Wait for a started command, and keep the end of its output."""
    own = CommandLog(log.write, MAX_EXCERPT_BYTES)
    begun = time.monotonic()
    status, tail = await own.record(command, session, limits.output_bytes)
    # Without the lines of the log itself: the command at the start, and its status at the end.
    lines = own.content().decode(errors="replace").split("\n")[command.count("\n") + 1 : -2] if status else ()
    return CommandOutcome(
        exit_code=status,
        timed_out=session.timed_out,
        output_tail=tail,
        excerpt="\n".join(lines),
        sandbox="bubblewrap" if place.is_walled else "unsandboxed",
        unset_limits=session.unset_limits,
        seconds=time.monotonic() - begun,
    )


class TestReport(NamedTuple):
    """Counts of all runs of tests of one command."""

    passed: int = 0
    failed: int = 0
    unfinished: bool = False
    """True if a run began that did not end."""


def read_report(text: str) -> TestReport:
    """Add up the lines `began` and `ended PASSED FAILED`. Others don't count."""
    lines = text.split("\n")
    ended = [found for line in lines if (found := _ENDED.fullmatch(line))]
    passed, failed = (sum(int(found[group]) for found in ended) for group in (1, 2))
    return TestReport(passed, failed, unfinished=lines.count("began") > len(ended))


class _Report:
    """The pipe that tests are reported to, and the reporter that each Python of the command runs."""

    def __init__(self, place: Sandbox) -> None:
        library = place.root / LIBRARY
        place.add_to_library("sitecustomize.py", Path(reporter.__file__).read_bytes())
        os.mkfifo(library / _REPORT, 0o600)
        self._pipe = os.open(library / _REPORT, os.O_RDWR | os.O_NONBLOCK)
        fcntl.fcntl(self._pipe, fcntl.F_SETPIPE_SZ, MAX_REPORT_BYTES)
        # Write-only from now on: what was reported can't be read back, changed or removed.
        os.chmod(library / _REPORT, 0o200)
        give(library / _REPORT, place.home.stat())
        modules = filter(None, (place.library, place.toolchains.variables.get("PYTHONPATH")))
        self.environment = {
            "PYTHONHASHSEED": "0",
            "PYTHONPATH": ":".join(modules),
            reporter.PIPE: f"{place.library}/{_REPORT}",
        }

    def read(self) -> TestReport:
        """Return the counts that were reported so far."""
        try:
            return read_report(os.read(self._pipe, MAX_REPORT_BYTES).decode(errors="replace"))
        except BlockingIOError:  # nothing was written
            return TestReport()

    def __enter__(self) -> "_Report":
        return self

    def __exit__(self, *error: object) -> None:
        os.close(self._pipe)


def judge(outcome: CommandOutcome, report: TestReport, limits: Limits, *, tests: bool) -> CommandOutcome:
    """Add the number of tests, and what the exit status doesn't show: a time limit, or a report that
    contradicts it."""
    counted = replace(outcome, tests_passed=report.passed)
    if outcome.timed_out:
        tail = outcome.output_tail + f"\nstopped after {limits.wall_seconds:.3g} s, its time limit\n".encode()
        return replace(counted, output_tail=last_lines(tail, limits.output_bytes))
    if report.unfinished:
        reason = "tests began and did not end"
    elif report.failed:
        reason = f"{report.failed} tests failed"
    elif outcome.junit is not None and outcome.junit.problem:
        reason = outcome.junit.problem
    elif outcome.junit is not None and outcome.junit.failed:
        reason = f"its report lists {min(map(str, outcome.junit.failed))!r} as failed"
    elif tests and not report.passed:
        reason = "unittest or pytest reported no test that passed (see docs/design/security.md)"
    else:
        return counted
    if outcome.exit_code != 0:
        return counted
    tail = outcome.output_tail + f"\nexit status 0, but {reason}\n".encode()
    return replace(counted, exit_code=1, output_tail=last_lines(tail, limits.output_bytes), is_overruled=True)
