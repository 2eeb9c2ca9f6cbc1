"""Runs a job's services beside the programs of one sandbox.

A service shares the sandbox's loopback, home, /tmp and limits. It has its own processes, so it outlasts the
turns of an agent, and a careless `pkill` does not reach it.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, field

from codeconvoy.schemas.errors import ServiceFailed
from codeconvoy.schemas.parts.services import Services
from codeconvoy.schemas.text.excerpts import last_lines, without_colours
from codeconvoy.schemas.text.exit_status import describe_status
from codeconvoy.workers.sandbox.command_log import CommandLog
from codeconvoy.workers.sandbox.etc_files import ETC_FILES
from codeconvoy.workers.sandbox.sandbox import Sandbox
from codeconvoy.workers.sandbox.services.ready_made import resolve, variables_of
from codeconvoy.workers.sandbox.session import Session
from codeconvoy.workers.sandbox.toolchains.shared_files import place_files
from codeconvoy.workers.waiting.backoff import pause_after

READY_SECONDS = 120.0
WATCH_SECONDS = (2.0, 60.0)
"""The pause between checks of an agent's services, and the longest one if they keep failing."""
_QUOTED_CHARS = 1_200
_SUPERVISOR = """\
exec 3>&1 >&2
sh -c "$1" 3>&- &
server=$!
exit_if_ended() {
  sleep 0.1
  if [ "$server" ] && [ ! -e "/proc/$server" ]; then wait "$server" || exit; server=; fi
  set -- /proc/[0-9]*
  [ "$server" ] || [ $# -gt 2 ] || exit 0
}
until output=$(sh -c "$2" 2>&1 3>&- </dev/null); do
  [ "$output" = "$printed" ] || printf '[ready] %s\\n' "$output" | tail -n 5
  printed=$output
  exit_if_ended
done
echo >&3
while read -r line; do exit_if_ended; echo >&3; done
"""
"""Runs the start command `$1`, and prints a line once the probe `$2` succeeds. The log goes to stderr.

Then it answers each line on stdin with one, as long as the service runs. A command that exits with 0 may have
left a daemon: that has ended when only this shell and the namespace's init are left.
"""


@dataclass(eq=False, repr=False)
class SandboxServices:
    """The services of one sandbox. They end with it."""

    sandbox: Sandbox
    services: Services
    log: CommandLog
    directory: str = ""
    """This and `read_only` are as for `Sandbox.start`."""
    read_only: Sequence[str] = ()
    _sessions: dict[str, Session] = field(default_factory=dict)

    async def start(self) -> None:
        """Start the services in their order, each once the one before is ready, and set their variables.

        Raises:
            ServiceFailed: one has ended, or was not ready in time.
            Unavailable: as for `Sandbox.start`.
        """
        if not self.services:
            return
        if not self.sandbox.is_isolated:  # the tests would reach the machine's own database on the same port
            raise ServiceFailed(
                next(iter(self.services)), "can't start: without a sandbox it has no loopback of its own"
            )
        self.sandbox.variables = variables_of(self.services)
        # Compose and GitLab CI reach a service by its name.
        hosts = f"{ETC_FILES['hosts']}127.0.0.1 {' '.join(self.services)}\n"
        self.sandbox.add_to_library("hosts", hosts.encode())
        for name in self.services:
            await self._start(name)

    async def verify(self) -> None:
        """Check that each service still runs.

        Raises:
            ServiceFailed: one has ended.
        """
        for name in self._sessions:
            await self._verify(name)

    @contextlib.asynccontextmanager
    async def restarting(self) -> AsyncIterator[None]:
        """Start services again if they end: an agent may work for an hour, and can't do that itself."""
        tasks = [asyncio.create_task(self._restart(name)) for name in self.services if self._sessions]
        try:
            yield
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    async def _restart(self, name: str) -> None:
        failures = 0
        while True:
            await asyncio.sleep(pause_after(failures + 1, WATCH_SECONDS))
            try:
                await (self._verify(name) if name in self._sessions and not failures else self._start(name))
                failures = 0
            except ServiceFailed:  # it is in the log
                failures += 1

    async def _start(self, name: str) -> None:
        toolchains = self.sandbox.toolchains
        files = place_files(toolchains.shared_files, toolchains.project).values()
        service = resolve(
            name, self.services[name], [assignment for file in files for assignment in file.assignments]
        )
        self.log.note(f"[starting service {name}]")
        self._sessions[name] = await self.sandbox.start_beside(
            ["/bin/sh", "-c", _SUPERVISOR, "sh", service.start, service.ready],
            service.variables,
            read_only=self.read_only,
            directory=self.directory,
        )
        await self._expect_line(name, "before it was ready", f"was not ready after {READY_SECONDS:.0f} s")

    async def _verify(self, name: str) -> None:
        await self._sessions[name].write(b"\n")
        await self._expect_line(name, "while it was in use", "does not respond")

    async def _expect_line(self, name: str, when: str, if_silent: str) -> None:
        """Wait for the supervisor's next line. Without one, stop the service and record its log."""
        session = self._sessions[name]
        try:
            async with asyncio.timeout(READY_SECONDS), contextlib.aclosing(session.chunks()) as chunks:
                if await anext(chunks, None):
                    return
            what = f"has ended with {describe_status(await session.wait())} {when}"
        except TimeoutError:
            await session.kill()
            what = if_silent
        session.close()
        self.log.note(f"[service {name} {what}]")
        self.log.write(session.errors())
        text = last_lines(without_colours(session.errors().decode(errors="replace")).strip(), _QUOTED_CHARS)
        raise ServiceFailed(name, what, text)
