"""Opens the sandbox for a project's files, and runs commands in it: `prepare`, checks, hooks and finders."""

import asyncio
import shlex
import time
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from codeconvoy.schemas.errors import NoSandbox
from codeconvoy.schemas.parts.gate_records import CheckOutcome
from codeconvoy.schemas.parts.services import Services
from codeconvoy.schemas.text.exit_status import KILLED, describe_kill
from codeconvoy.workers.checks.runs.causes import find_cause
from codeconvoy.workers.checks.runs.outcome import CommandOutcome, Isolation, MachineUsage, end_of
from codeconvoy.workers.prepared.prepared import Prepared
from codeconvoy.workers.sandbox.command_log import CommandLog
from codeconvoy.workers.sandbox.downloads import has_committed_file
from codeconvoy.workers.sandbox.limits import Limits
from codeconvoy.workers.sandbox.policy import SandboxPolicy
from codeconvoy.workers.sandbox.sandbox import Sandbox, Stdio, open_sandbox
from codeconvoy.workers.sandbox.services.running import SandboxServices
from codeconvoy.workers.sandbox.session import Session
from codeconvoy.workers.snapshots.snapshots import SnapshotTree

MAX_EXCERPT_BYTES = 256 * 1024
FIRST_SAMPLE_SECONDS = 2.0
"""A command's usage is first measured after this time, and then whenever it has run a quarter longer."""


@dataclass(slots=True)
class ProjectSandbox:
    """A sandbox with the services and the log that its commands share."""

    sandbox: Sandbox
    limits: Limits
    log: CommandLog = field(default_factory=CommandLog)
    """Receives the whole output."""
    read_only: Sequence[str] = ()
    """The directories of the host that commands may read."""
    services: SandboxServices = field(init=False)

    def __post_init__(self) -> None:
        self.services = SandboxServices(self.sandbox, {}, self.log)

    async def start_services(self, services: Services, directory: str = "") -> None:
        """Start servers in a folder of the checkout. This does not count against a command's time limit.

        Raises:
            ServiceFailed: one has ended, or was not ready in time.
        """
        self.services = SandboxServices(
            self.sandbox, services, self.log, directory=directory, read_only=self.read_only
        )
        await self.services.start()

    async def run(
        self,
        command: Sequence[str] | str,
        environment: Mapping[str, str] | None = None,
        *,
        directory: str = "",
        label: str = "",
        stdio: Stdio | None = None,
        has_input: bool = False,
        on_output: Callable[[bytes], None] | None = None,
    ) -> CommandOutcome:
        """Run a command in the sandbox until it ends or reaches the time limit, and return its outcome.

        Args:
            command: arguments, or a line for /bin/sh.
            label: stands for the command in the log.
            environment, directory, stdio, has_input: see `Sandbox.start`.
            on_output: gets the whole output, of which the outcome keeps only a part.

        Raises:
            ServiceFailed: the command has failed, and a service has ended.
            Unavailable: the command could not be started.
        """
        argv = ["/bin/sh", "-c", command] if isinstance(command, str) else command
        label = label or (command if isinstance(command, str) else shlex.join(command))
        session = await self.sandbox.start(
            argv,
            environment,
            read_only=self.read_only,
            stderr=asyncio.subprocess.STDOUT,
            directory=directory,
            stdio=stdio,
            has_input=has_input,
        )
        begun = time.monotonic()
        printed = CommandLog(self.log.write, MAX_EXCERPT_BYTES)
        self.log.note(f"$ {label}")
        last_output = begun
        samples: list[MachineUsage] = []
        sampling = asyncio.create_task(_sample_usage(session, samples))
        try:
            async for chunk in session.chunks():
                printed.write(chunk)
                if on_output is not None:
                    on_output(chunk)
                last_output = time.monotonic()
        finally:
            sampling.cancel()
        exit_code = await session.wait()
        seconds = time.monotonic() - begun
        end_note = "[stopped at its time limit]" if session.timed_out else f"[exit status {exit_code}]"
        self.log.note(end_note)
        output = printed.content().decode(errors="replace")
        excerpt = output
        if session.timed_out:
            status = CheckOutcome.TIMED_OUT
            cause = f"stopped after {round(self.limits.wall_seconds, 2):g} s, its time limit"
            if session.is_stalled:
                cause = f"stopped after {self.limits.quiet_seconds:g} s without output or use of a processor"
            output = f"{output.rstrip()}\n{cause}"
        elif exit_code and (cause := self._explain_kill(exit_code)):
            status = CheckOutcome.FAILED
            output = f"{output.rstrip()}\n{cause}"
            self.log.note(f"[{cause}]")
        elif exit_code:
            status = CheckOutcome.FAILED
            cause = await asyncio.to_thread(find_cause, output) or f"exit status {exit_code}"
        else:
            status = CheckOutcome.PASSED
            cause = ""
            excerpt = ""
        if status is not CheckOutcome.PASSED:
            await self.services.verify()
        return CommandOutcome(
            status,
            end_of(output),
            cause=cause,
            exit_code=exit_code,
            excerpt=excerpt,
            isolation=Isolation(is_sandboxed=self.sandbox.is_isolated, unset_limits=session.unset_limits),
            seconds=seconds,
            last_output_seconds=last_output - begun,
            usage=samples[-1] if samples else None,
        )

    def _explain_kill(self, exit_code: int) -> str:
        setting = self.limits.memory_setting
        if setting and (exit_code == KILLED or self.sandbox.has_run_out_of_memory()):
            return f"{describe_kill(KILLED)}; for over {self.limits.memory_bytes >> 20} MB, raise {setting}"
        return describe_kill(exit_code)


async def _sample_usage(session: Session, samples: list[MachineUsage]) -> None:
    """Measure a command while it runs: the kernel keeps no total for a sandbox that has ended."""
    begun = time.monotonic()
    memory = 0
    await asyncio.sleep(FIRST_SAMPLE_SECONDS)
    while True:
        seconds = time.monotonic() - begun
        memory = max(memory, session.memory_bytes())
        samples.append(MachineUsage(session.cpu_seconds() / seconds, memory))
        await asyncio.sleep(max(1.0, seconds / 4))


@asynccontextmanager
async def sandbox_for(
    tree: SnapshotTree, policy: SandboxPolicy, limits: Limits, log: CommandLog, *results: Prepared | None
) -> AsyncIterator[ProjectSandbox]:
    """Open an empty sandbox for a tree, with room for these results of `prepare`.

    Leaving the block kills all of its processes and removes its files.

    Raises:
        Unavailable: there is no sandbox here, or an installer of the tree's languages would lack a setting.
    """
    policy = policy.for_project(tree.clone)
    for problem, languages in policy.toolchains.lost_settings:
        if any(has_committed_file(tree.files, names) for names in languages):
            raise NoSandbox(*problem)
    for result in filter(None, results):
        limits = result.add_room(limits)
    async with await open_sandbox(limits, policy) as sandbox:
        yield ProjectSandbox(sandbox, limits, log, tree.shared)
