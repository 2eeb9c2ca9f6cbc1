"""Runs a short-lived program to its end, with a timeout.

Every failure is an `OSError`: the system's own if the program can't be started, `ProgramTimeout`, or
`ProgramFailed`.
"""

import os
import signal
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from typing import IO, NamedTuple
lazy import asyncio
lazy from tempfile import TemporaryFile

from codeconvoy.schemas.text.exit_status import describe_status

type Argv = Sequence[str | os.PathLike[str]]
NOT_STARTED_STATUSES = (126, 127)
"""The exit statuses of a shell or a loader that can't execute a program."""
_CLEAN_UP_SECONDS = 5.0
WATCH_SECONDS = 5.0


class ProgramTimeout(TimeoutError):
    """A program has exceeded its timeout, and was killed."""

    def __init__(self, argv: Argv, seconds: float) -> None:
        super().__init__(str(subprocess.TimeoutExpired(argv, seconds)))


class ProgramFailed(ChildProcessError):
    """A program has ended with an exit status that its caller does not accept."""

    def __init__(self, argv: Argv, status: int) -> None:
        super().__init__(f"{os.fspath(argv[0])} has ended with {describe_status(status)}")


class ProgramResult(NamedTuple):
    """The exit status and the output of a program that has ended."""

    argv: Argv
    status: int
    """The exit status, or the negated number of the signal that killed the program."""
    stdout: bytes
    stderr: bytes

    @property
    def printed(self) -> str:
        """Standard output followed by standard error, as text."""
        return (self.stdout + self.stderr).decode(errors="replace")

    @property
    def errors(self) -> str:
        return self.stderr.decode(errors="replace")

    def check(self, accepted: Sequence[int] = (0,)) -> ProgramResult:
        """Return this result, or raise `ProgramFailed` if its status is not accepted."""
        if self.status not in accepted:
            raise ProgramFailed(self.argv, self.status)
        return self


def run_program(
    argv: Argv,
    seconds: float,
    *,
    given: bytes = b"",
    environment: Mapping[str, str] | None = None,
    directory: str | None = None,
    descriptors: Sequence[int] = (),
    own_session: bool = False,
    watch: Callable[[int], None] | None = None,
) -> ProgramResult:
    """Run a program and collect its output. A timeout or an interrupt kills it.

    Args:
        argv: the program and its arguments. No shell reads them.
        seconds: the timeout.
        given: the standard input.
        environment: the whole environment; by default that of this process.
        directory: the working directory.
        descriptors: open files that the program inherits.
        own_session: detach the program from the terminal. Its children are then killed with it.
        watch: is called with the process id every few seconds. An error that it raises kills the program.

    Raises:
        ProgramTimeout: it has not ended in time.
        OSError: it can't be started.
    """
    with ExitStack() as stack:
        stdin: int | IO[bytes] = subprocess.PIPE
        if watch is not None and given:
            # After its first timeout, `communicate` neither writes the rest to a pipe nor closes it.
            stdin = stack.enter_context(TemporaryFile())
            stdin.write(given)
            stdin.seek(0)
        process = subprocess.Popen(
            argv,
            stdin=stdin,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env=environment,
            cwd=directory,
            pass_fds=descriptors,
            start_new_session=own_session,
        )
        stack.enter_context(process)
        try:
            stdout, stderr = _communicate(process, given, seconds, watch)
        except subprocess.TimeoutExpired as late:
            raise ProgramTimeout(argv, seconds) from late
        except KeyboardInterrupt, SystemExit:
            if own_session:  # the terminal's signal has not reached it
                _end_session(process)
            raise
        finally:
            if process.poll() is None:
                _kill(process.pid, own_session)
    return ProgramResult(argv, process.returncode, stdout, stderr)


def _communicate(
    process: subprocess.Popen[bytes], given: bytes | None, seconds: float, watch: Callable[[int], None] | None
) -> tuple[bytes, bytes]:
    ends = time.monotonic() + seconds
    while watch is not None and seconds > WATCH_SECONDS:
        with suppress(subprocess.TimeoutExpired):
            return process.communicate(given, timeout=WATCH_SECONDS)
        watch(process.pid)
        given = None  # only the first call takes it
        seconds = ends - time.monotonic()
    return process.communicate(given, timeout=seconds)


async def run_program_async(
    argv: Argv,
    seconds: float,
    *,
    given: bytes | IO[bytes] = b"",
    output: IO[bytes] | None = None,
    environment: Mapping[str, str] | None = None,
    directory: str | None = None,
    own_session: bool = False,
) -> ProgramResult:
    """Run a program as `run_program` does, without blocking the event loop. Cancelling kills it.

    The call waits until all pipes are closed, also by processes that the program leaves in the background.
    To avoid that, pass files for `given` and for `output`, which then receives both output streams.
    """
    stdin = subprocess.PIPE if isinstance(given, bytes) else given
    process = await asyncio.create_subprocess_exec(
        *argv,
        stdin=stdin,
        stdout=output or subprocess.PIPE,
        stderr=output or subprocess.PIPE,
        env=environment,
        cwd=directory,
        start_new_session=own_session,
    )
    try:
        async with asyncio.timeout(seconds):
            stdout, stderr = await process.communicate(given if isinstance(given, bytes) and given else None)
    except TimeoutError:
        raise ProgramTimeout(argv, seconds) from None
    finally:
        if process.returncode is None:
            _kill(process.pid, own_session)
        status = await process.wait()
    return ProgramResult(argv, status, stdout or b"", stderr or b"")


def _end_session(process: subprocess.Popen[bytes]) -> None:
    """Let a program and its children clean up before they are killed. git would leave its locks behind."""
    try:
        with suppress(ProcessLookupError, subprocess.TimeoutExpired):
            os.killpg(process.pid, signal.SIGTERM)
            process.communicate(timeout=_CLEAN_UP_SECONDS)  # the children hold the pipes, too
    finally:
        _kill(process.pid, with_session=True)


def _kill(pid: int, with_session: bool) -> None:
    with suppress(ProcessLookupError):
        (os.killpg if with_session else os.kill)(pid, signal.SIGKILL)
