"""A program that runs in a sandbox: its input, its output, and its end."""

import asyncio
import contextlib
import os
import signal
import sys
from collections.abc import AsyncGenerator, AsyncIterator

import psutil

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.sandbox.launcher.process_usage import descendants, measure

MAX_LINE_BYTES = 32 * 1024**2
"""`Session.lines` cuts longer lines to this length."""
START_SECONDS = 60.0
"""Timeout for the launcher to start the program. On a busy machine a process may wait long to be
scheduled."""
IDLE_SHARE = 0.05
"""The share of a processor below which a program counts as idle. Waiting uses some, too."""
_QUIET_LOOKS = 20
"""How often a program's progress is read within its `quiet_seconds`."""
_END_SECONDS = 15.0
"""Timeout for the launcher to exit after SIGTERM."""
_CHUNK = 64 * 1024


class PipeEnd:
    """The reading end of a pipe for a program's output, used in place of asyncio's subprocess pipes.

    With its own pipes, asyncio reports a program's exit only after they were read to their end.
    """

    def __init__(self, reader: asyncio.StreamReader, transport: asyncio.BaseTransport) -> None:
        self.reader = reader
        self._transport = transport

    @classmethod
    async def open(cls) -> tuple[PipeEnd, int]:
        """Make a pipe. Returns its reading end, and the descriptor of the other one."""
        reading, writing = os.pipe()
        reader = asyncio.StreamReader()
        try:
            transport, _ = await asyncio.get_running_loop().connect_read_pipe(
                lambda: asyncio.StreamReaderProtocol(reader), os.fdopen(reading, "rb", 0)
            )
        except BaseException:
            os.close(writing)
            raise
        return cls(reader, transport), writing

    def close(self) -> None:
        self._transport.close()


class Session:
    """A program that runs in a sandbox, as `Sandbox.start` returns it: its input, output and exit status.

    The program runs until it ends, its time is over, or `kill` is called.
    """

    def __init__(self, process: asyncio.subprocess.Process, output: PipeEnd, keep: int) -> None:
        """Watch a program that is being started.

        Args:
            process: the launcher.
            output: the program's stdout.
            keep: bytes of the end of stderr that are kept.
        """
        self._process = process
        self._output = output
        self._keep = keep
        self.unset_limits: tuple[str, ...] = ()
        """The limits that could not be enforced: `files`, `memory`, `processes`."""
        self.timed_out = False
        self.is_stalled = False
        """It has timed out early, because it made no progress."""
        self._has_printed = False
        self._watching: asyncio.Task[None] | None = None
        self._errors = bytearray()
        self._reading = asyncio.create_task(self._read_errors())
        self._timer = asyncio.get_running_loop().call_later(START_SECONDS, self._time_out)
        self._cpu_seconds = 0.0

    @property
    def pid(self) -> int:
        """The id of the launcher, below which all processes of the program are."""
        return self._process.pid

    @property
    def has_ended(self) -> bool:
        return self._process.returncode is not None

    def begin(self, wall_seconds: float, quiet_seconds: float = 0.0) -> None:
        """Start the program's time limit: all of its processes are killed after `wall_seconds`.

        They are killed earlier if they print nothing and are idle for `quiet_seconds`.
        """
        self._timer.cancel()
        self._timer = asyncio.get_running_loop().call_later(wall_seconds, self._time_out)
        if 0 < quiet_seconds < wall_seconds:
            self._watching = asyncio.create_task(self._stop_if_stalled(quiet_seconds))

    async def _stop_if_stalled(self, seconds: float) -> None:
        clock = asyncio.get_running_loop().time
        active_at = clock()
        cpu_then = 0.0
        while clock() - active_at < seconds:
            await asyncio.sleep(seconds / _QUIET_LOOKS)
            cpu = self.cpu_seconds()
            if self._has_printed or cpu - cpu_then > IDLE_SHARE * seconds:
                self._has_printed = False
                active_at = clock()
                cpu_then = cpu
        self.is_stalled = True
        self._time_out()

    def _time_out(self) -> None:
        self.timed_out = True
        self._signal(signal.SIGTERM)

    async def _read_errors(self) -> None:
        while self._process.stderr and (chunk := await self._process.stderr.read(_CHUNK)):
            self._errors += chunk
            del self._errors[: -self._keep]

    async def write(self, data: bytes) -> None:
        """Write to the program's stdin. If it doesn't read any more, nothing happens: see `wait`."""
        if self._process.stdin is not None:
            with contextlib.suppress(ConnectionError):
                self._process.stdin.write(data)
                await self._process.stdin.drain()

    def close_stdin(self) -> None:
        if self._process.stdin is not None:
            self._process.stdin.close()

    async def chunks(self) -> AsyncGenerator[bytes]:
        """Yield the program's stdout as it arrives. The program blocks if it is not read."""
        while chunk := await self._output.reader.read(_CHUNK):
            self._has_printed = True
            yield chunk

    async def lines(self) -> AsyncIterator[bytes]:
        """Yield the lines of the program's stdout, without their ends, until all its processes have closed
        it."""
        rest = bytearray()
        async for chunk in self.chunks():
            first, *others = chunk.split(b"\n")
            rest += first[: MAX_LINE_BYTES - len(rest)]
            for line in others:
                yield bytes(rest)
                rest = bytearray(line)
        if rest:
            yield bytes(rest)

    def errors(self) -> bytes:
        """Return the end of what the program has written to stderr."""
        return bytes(self._errors)

    def interrupt(self, number: signal.Signals = signal.SIGINT) -> None:
        """Send SIGINT, as Ctrl-C does, or SIGTERM to the process group that the program began with.

        A program that has only just been started may not get it.
        """
        # SIGTERM would end the launcher itself.
        self._signal({signal.SIGINT: signal.SIGINT, signal.SIGTERM: signal.SIGUSR1}[number])

    def cpu_seconds(self) -> float:
        """Processor time that the program and all of its processes have used. It never decreases."""
        used = 0.0
        for pid in descendants(self._process.pid):
            with contextlib.suppress(psutil.Error):  # it has just ended: its parent has its time
                times = psutil.Process(pid).cpu_times()
                used += times.user + times.system + times.children_user + times.children_system
        self._cpu_seconds = max(self._cpu_seconds, used)
        return self._cpu_seconds

    def memory_bytes(self) -> int:
        """The memory that the program's processes use now."""
        return measure([self._process.pid], sys.maxsize).memory_bytes

    async def wait(self) -> int:
        """Wait until the program has ended. Returns its exit status, or 128 + N if signal N ended it.

        Read `lines` first: a program blocks if its output is not read.

        Raises:
            Unavailable: the launcher was stopped from outside, so the status is no verdict on the work.
        """
        launcher_status = await self._process.wait()
        status = await self._finish()
        if -launcher_status in (signal.SIGTERM, signal.SIGHUP):
            raise Unavailable("Sandbox", "a signal has stopped it, as at a shutdown", "It is retried")
        return status

    async def kill(self) -> int:
        """Kill all processes of the program, and wait until they have ended. Returns its exit status."""
        self._signal(signal.SIGTERM)
        ending = asyncio.ensure_future(self._process.wait())
        await asyncio.wait({ending}, timeout=_END_SECONDS)
        self._signal(signal.SIGKILL)
        await ending
        return await self._finish()

    def close(self) -> None:
        self._output.close()

    async def _finish(self) -> int:
        self._timer.cancel()
        if self._watching is not None:
            self._watching.cancel()
        await self._reading
        code = self._process.returncode or 0
        if code >= 0:
            return code
        return 128 - code

    def _signal(self, number: signal.Signals) -> None:
        """Send a signal to a process that runs. The method of `process` may take its exit status from
        asyncio."""
        if self._process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self._process.pid, number)
