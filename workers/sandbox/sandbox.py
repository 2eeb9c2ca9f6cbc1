"""Isolates untrusted programs: agents, and the tests that they write.

A program in a sandbox sees a checkout, a home directory, the system's programs and the user's
toolchains. It has no privileges, an environment of its own, and a network with nothing but itself and what
`forwarding` lets through. What it writes is in one limited file system in memory. If the sandbox or one of
the limits is unavailable, nothing runs, unless the worker was started to allow that. docs/design/security.md
describes what is trusted and what is not.
"""

import asyncio
import contextlib
import functools
import math
import os
import platform
import resource
import shlex
import shutil
import socket
import sys
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from codeconvoy.schemas.errors import NoSandbox, NotStarted, Unavailable, Unlimited
from codeconvoy.schemas.text.excerpts import last_words
from codeconvoy.schemas.text.exit_status import describe_status
from codeconvoy.workers.machine.operating_system import LIBRARY_INSIDE, is_in_container, require_linux
from codeconvoy.workers.sandbox import cgroups, seccomp
from codeconvoy.workers.sandbox.bubblewrap import (
    CHECKOUT_PATH,
    EMPTY,
    bubblewrap_arguments,
    environment_of,
    inside,
)
from codeconvoy.workers.sandbox.directory import Directory
from codeconvoy.workers.sandbox.etc_files import ETC_FILES
from codeconvoy.workers.sandbox.host_view import view_of
from codeconvoy.workers.sandbox.launcher import places
from codeconvoy.workers.sandbox.launcher.launch_plan import LaunchPlan
from codeconvoy.workers.sandbox.launcher.places import STAGE, WRITABLE
from codeconvoy.workers.sandbox.limits import Limits
from codeconvoy.workers.sandbox.namespaces import IMPORT_LAUNCHER, Namespaces, open_namespaces
from codeconvoy.workers.sandbox.policy import STRICT, SandboxPolicy
from codeconvoy.workers.sandbox.scratch import ScratchDirectory
from codeconvoy.workers.sandbox.session import PipeEnd, Session
from codeconvoy.workers.sandbox.toolchains.shared_files import place_files

_PROBE_SECONDS = 120.0
_REMEDY = "See docs/design/security.md, or start the worker with CONVOY_UNSANDBOXED=true"
_OVERHEAD = 4
"""The number of the sandbox's own processes, which don't count against the limit."""
APPARMOR_RESTRICTION = Path("/proc/sys/kernel/apparmor_restrict_unprivileged_userns")
_START_LAUNCHER = f"{IMPORT_LAUNCHER}main; main.main(sys.argv)"
_PROBING = threading.Lock()


@functools.cache
def bubblewrap() -> str:
    """Return the path of bubblewrap, after a test that it can make a sandbox here.

    Raises:
        Unavailable: it can't, with the reason; the next call tries again.
    """
    require_linux("Sandbox")
    program = shutil.which("bwrap")
    if program is None:
        raise NotStarted("Sandbox", "bubblewrap is not installed", "Run `apt-get install bubblewrap`")
    program = os.path.realpath(program)  # a link to it may be in a directory that only this user can enter
    if platform.machine() not in seccomp.MACHINES:
        raise NotStarted("Sandbox", f"there is no system call filter for {platform.machine()}", _REMEDY)
    if reason := asyncio.run(_probe(program)):
        raise NotStarted("Sandbox", f"bubblewrap can't be used here: {reason}", _apparmor_remedy() or _REMEDY)
    return program


def _bubblewrap_in_turn() -> str:
    """Call `bubblewrap` from one thread at a time. Otherwise agents that start together would each probe."""
    with _PROBING:
        return bubblewrap()


def _apparmor_remedy() -> str:
    """Return the remedy if AppArmor restricts user namespaces on this machine, else an empty text.

    The usual one, a profile for bwrap, does not help: Python creates the namespaces before bwrap starts.
    """
    with contextlib.suppress(OSError):
        if APPARMOR_RESTRICTION.read_text().strip() == "1":
            setting = f"kernel.{APPARMOR_RESTRICTION.name}=0"
            allow = f"echo {setting} | sudo tee /etc/sysctl.d/60-codeconvoy.conf && sudo sysctl --system"
            if is_in_container():
                return (
                    "AppArmor restricts user namespaces on the machine that runs the container. "
                    f"Allow them with Colima: `colima ssh -- sh -c {shlex.quote(allow)}`. On Linux: `{allow}`"
                )
            python = os.path.realpath(sys.executable)
            file = "/etc/apparmor.d/codeconvoy"
            profile = f'abi <abi/4.0>, profile codeconvoy "{python}" flags=(unconfined) {{ userns, }}'
            return (
                "AppArmor restricts user namespaces, and a profile for bwrap is not enough. "
                f"Allow them for the whole machine: `{allow}`. "
                f"Or only for this Python: `echo {shlex.quote(profile)} "
                f"| sudo tee {file} && sudo apparmor_parser -r {file}`"
            )
    return ""


async def _probe(program: str) -> str:
    """Start the interpreter, not just `true`: it must find its files. Returns why that fails, or nothing."""
    lenient = SandboxPolicy(unsandboxed=True)
    try:
        async with await _open(program, Limits(wall_seconds=_PROBE_SECONDS), lenient) as sandbox:
            session = await sandbox.start([sys.executable, "-c", ""])
            code = await session.wait()
            if code:
                return session.errors().decode(errors="replace").strip() or describe_status(code)
            return ""
    except Unavailable as why:
        return why.reason


type Stdio = tuple[int, int, int]
"""Descriptors for the stdin, stdout and stderr of a program."""


@dataclass(frozen=True, slots=True)
class _Command:
    """A command for the launcher. See `Sandbox.start`, and `LaunchPlan` for the directories."""

    argv: Sequence[str]
    environment: Mapping[str, str]
    stderr: int
    read_only: Sequence[str] = ()
    descriptors: Sequence[int] = ()
    directory: str = ""
    stdio: Stdio | None = None
    is_beside: bool = False
    has_input: bool = True


class Sandbox:
    """Files, home and network that the programs of one agent share, one program after the other.

    Use it as an async context manager, or call `close`. If the worker is killed, the sandbox is gone too.
    """

    def __init__(
        self,
        program: str | None,
        storage: Namespaces | ScratchDirectory,
        groups: Sequence[cgroups.ControlGroup],
        limits: Limits,
        policy: SandboxPolicy,
    ) -> None:
        self._program = program
        self._made = storage
        self._groups = groups
        self._limits = limits
        self._lenient = policy.unsandboxed
        self.policy = policy
        self.toolchains = policy.toolchains
        self.layers: Sequence[Path] = ()
        """The directories of the host that are mounted beneath `root`."""
        self._renames = False
        self._callbacks = contextlib.ExitStack()
        self.variables: Mapping[str, str] = {}
        """A job's variables for all programs. They are set inside, so they have no effect on the launcher."""
        self.checkout_path = CHECKOUT_PATH
        """The path at which the programs of an isolated sandbox see the checkout."""
        self._session: Session | None = None
        self._beside: list[Session] = []
        self._threads: list[asyncio.Future[Any]] = []
        self._shared: list[str] = []
        self._etc: list[str] = []
        if isinstance(storage, Namespaces):
            self._stage = STAGE
            self.root = Path(f"/proc/self/fd/{storage.root}")
            self.add_to_library(EMPTY, b"")
            for name, text in ETC_FILES.items():
                self.add_to_etc(name, text.encode())
        else:
            self._stage = str(storage.path)
            self.root = storage.path
            for name in (*WRITABLE, places.LIBRARY):
                (self.root / name).mkdir()

    @property
    def checkout(self) -> Path:
        """The directory that programs start in, as this process reaches it.

        A running program may change it at any moment, and place symlinks there: use `Directory` then.
        """
        return self.root / places.CHECKOUT

    @property
    def home_inside(self) -> str:
        """The home, as programs see it."""
        return inside(places.HOME, self._stage)

    @property
    def checkout_inside(self) -> str:
        """The checkout, as programs see it."""
        return self.checkout_path if self.is_isolated else str(self.checkout)

    @property
    def home(self) -> Path:
        """The home directory, as this process reaches it. See `checkout`."""
        return self.root / places.HOME

    @property
    def library(self) -> str:
        """The path inside the sandbox of the read-only directory that `add_to_library` writes to."""
        if self.is_isolated:
            return LIBRARY_INSIDE
        return f"{self._stage}/{places.LIBRARY}"

    @property
    def is_isolated(self) -> bool:
        """False if programs run without a sandbox, since the worker was started to allow that."""
        return self._program is not None

    @property
    def namespaces(self) -> Namespaces | None:
        """The namespaces of an isolated sandbox."""
        return self._made if isinstance(self._made, Namespaces) else None

    def with_usual_paths(self, output: bytes) -> bytes:
        """Return a program's output as if the checkout had its usual path, so that runs can be compared."""
        return output.replace(self.checkout_path.encode(), CHECKOUT_PATH.encode())

    @property
    def writable_places(self) -> Mapping[str, str]:
        """Maps the checkout, the home and /tmp from their names below `root` to their paths inside."""
        return {
            places.CHECKOUT: self.checkout_inside,
            places.HOME: self.home_inside,
            places.TEMPORARY: inside(places.TEMPORARY, self._stage),
        }

    def locate(self, path: str, directory: str = "") -> str | None:
        """Translate a path that a program in the sandbox names, such as `~/out.png`, to one below `root`.

        Return None if it is outside the checkout, the home and the temporary directory. A relative path
        starts from the checkout's folder `directory`. Open the result only with `Directory`.
        """
        start, _, rest = path.partition("/")
        if start in ("~", "$HOME"):
            path = f"{self.home_inside}/{rest}"
        named = Path(os.path.normpath(Path(self.checkout_inside, directory, path)))
        for place, folder in self.writable_places.items():
            if named.is_relative_to(folder):
                return f"{place}/{named.relative_to(folder)}"
        return None

    def add_to_library(self, name: str, content: bytes, mode: int = 0o644) -> str:
        """Write a file that programs may only read. Returns its path as they see it."""
        library = self.root / places.LIBRARY
        for folder in reversed(Path(name).parents[:-1]):
            (library / folder).mkdir(exist_ok=True)
            (library / folder).chmod(0o755)
        (library / name).write_bytes(content)
        (library / name).chmod(mode)
        return f"{self.library}/{name}"

    def add_to_etc(self, name: str, content: bytes, mode: int = 0o644) -> None:
        """Write a file that the programs which start later find below /etc, and may only read."""
        self.add_to_library(name, content, mode)
        if (top := Path(name).parts[0]) not in self._etc:
            self._etc.append(top)

    async def add_layers(self, directories: Sequence[Path], *, renames: bool = False) -> bool:
        """Mount host directories as lower layers of an overlay at `root`, so that their files need no copy.

        Call this before the first program starts. Writes stay in the sandbox.

        Args:
            directories: the layers, the top one first.
            renames: programs must be able to rename the folders in them.

        Returns:
            False if the sandbox has layers already, or this machine can't mount them.
        """
        if self.layers or not isinstance(self._made, Namespaces):
            return False
        if await self.in_thread(self._made.add_layers, directories, renames):
            self.layers = directories
            self._renames = renames
        return bool(self.layers)

    def on_close(self, callback: Callable[[], None]) -> None:
        """Have `close` call a function, in a thread, after the last program has ended."""
        self._callbacks.callback(callback)

    async def in_thread[*Arguments, T](self, work: Callable[[*Arguments], T], *arguments: *Arguments) -> T:
        """Call a function that uses the sandbox's files in a thread, and make `close` wait for that thread.

        `root` is a path through a descriptor, which after `close` may belong to another sandbox.
        """
        thread = asyncio.ensure_future(asyncio.to_thread(work, *arguments))
        self._threads.append(thread)
        return await asyncio.shield(thread)

    async def start(
        self,
        argv: Sequence[str],
        environment: Mapping[str, str] | None = None,
        *,
        read_only: Sequence[str] = (),
        stderr: int = asyncio.subprocess.PIPE,
        directory: str = "",
        stdio: Stdio | None = None,
        has_input: bool = False,
    ) -> Session:
        """Start a program in the checkout. The one before must have ended.

        Args:
            argv: the program, looked up in the environment's PATH, and its arguments.
            environment: variables in addition to those of every sandbox.
            read_only: directories and files of the host that the program may read, at their own paths.
            stderr: the destination of stderr, by default `Session.errors`.
            directory: the folder of the checkout that the program starts in; empty: the top.
            stdio: used in place of the session's pipes, such as the terminal of `convoy shell`.
            has_input: stdin is a pipe for `Session.write`. Otherwise it is /dev/null, since programs such as
                ripgrep read even an empty pipe in place of the files.

        Raises:
            Unlimited: one of the limits can't be set here, and must be.
            Unavailable: the sandbox can't be made.
        """
        if self._session is not None:
            self._session.close()
        await self._add_user_files()
        base_variables = environment_of(self._stage, self.toolchains, environment or {})
        command = _Command(
            argv, base_variables, stderr, directory=directory, stdio=stdio, has_input=has_input
        )
        if self._program is None:
            return await self._launch(command)
        variables = {name: value for name, value in self.variables.items() if name not in (environment or {})}
        return await self._launch_isolated(replace(command, read_only=read_only), variables)

    async def start_beside(
        self, argv: Sequence[str], variables: Mapping[str, str], *, read_only: Sequence[str], directory: str
    ) -> Session:
        """Start a background program, such as a database, that runs until the sandbox is closed. See `start`.

        In an isolated sandbox, other programs don't see what it writes to the checkout, so that is never
        taken for an agent's edit. It gets `variables` in addition to `self.variables`.
        """
        await self._add_user_files()
        base_variables = environment_of(self._stage, self.toolchains, {})
        command = _Command(
            argv, base_variables, asyncio.subprocess.PIPE, read_only, (), directory, is_beside=True
        )
        if self._program is None:
            return await self._launch(replace(command, environment={**base_variables, **variables}))
        return await self._launch_isolated(command, {**self.variables, **variables})

    async def _launch_isolated(self, command: _Command, variables: Mapping[str, str]) -> Session:
        assert self._program is not None, "the sandbox is isolated"
        rules = seccomp.filter_program(platform.machine(), owned_memory_only=not self._counts_memory)
        view = await self.in_thread(view_of, self.toolchains, command.read_only, self.checkout)
        with _readable(rules) as descriptor:
            bubblewrap = bubblewrap_arguments(
                self._program, view, descriptor, command.directory, variables, self._etc, self.checkout_path
            )
            wrapped = replace(
                command, argv=[*bubblewrap, *command.argv], read_only=view.read_only, directory=""
            )
            return await self._launch(replace(wrapped, descriptors=(descriptor,)))

    async def _add_user_files(self) -> None:
        """Add the user's tool settings and shared files, before the first program of any kind."""
        if self._session is None and not self._beside:
            await self.in_thread(self._fill_home)
            await self.in_thread(self._add_shared_files)

    def _fill_home(self) -> None:
        """Write the user's tool settings, unless `prepare` has left its own version of them."""
        with Directory(self.home) as home:
            for path, content, mode in self.toolchains.home_files(inside(places.HOME, self._stage)):
                if home.blocking_path(path) is None:
                    home.write(path, content, mode=mode)

    def _add_shared_files(self) -> None:
        """Copy the user's ignored files into the checkout. A tracked file is never replaced."""
        with Directory(self.checkout) as checkout:
            for path, file in place_files(self.toolchains.shared_files, self.toolchains.project).items():
                if checkout.blocking_path(path) is None:
                    checkout.write(path, file.content, mode=file.mode)
                    self._shared.append(path)

    def remove_shared_files(self) -> None:
        """Remove the user's ignored files from the checkout, before its files are stored."""
        with Directory(self.checkout) as checkout:
            for path in self._shared:
                with contextlib.suppress(IsADirectoryError):  # the program has replaced it
                    checkout.remove(path)

    async def _launch(self, command: _Command) -> Session:
        """Start the launcher, and wait until it has started the command."""
        spaces = self._made.spaces if isinstance(self._made, Namespaces) else ()
        output, stdout = await PipeEnd.open()
        stdin = asyncio.subprocess.PIPE if command.has_input else asyncio.subprocess.DEVNULL
        stdio = command.stdio or (stdin, stdout, command.stderr)
        reading, writing = os.pipe()
        with os.fdopen(reading, "rb") as reports:
            try:
                process = await asyncio.create_subprocess_exec(
                    sys.executable,
                    *("-I", "-S", "-c", _START_LAUNCHER, str(Path(__file__).parent)),
                    *(self._plan(writing, spaces, command).encode(), *command.argv),
                    stdin=stdio[0],
                    stdout=stdio[1],
                    stderr=stdio[2],
                    env=command.environment,
                    cwd="/",
                    start_new_session=True,
                    pass_fds=(writing, *spaces, *command.descriptors),
                )
            except BaseException:
                output.close()
                raise
            finally:
                os.close(writing)
                os.close(stdout)
            session = Session(process, output, self._limits.output_bytes)
            if command.is_beside:
                self._beside.append(session)
            else:
                self._session = session
            try:
                report = await asyncio.to_thread(reports.readline)
            except asyncio.CancelledError:
                await asyncio.shield(asyncio.ensure_future(session.kill()))
                raise
        if not report:
            await session.kill()
            printed = session.errors() + b"".join([chunk async for chunk in session.chunks()])
            raise NotStarted(
                "Sandbox", last_words(printed.decode(errors="replace"), 500), "See docs/design/security.md"
            )
        session.unset_limits = tuple(report.decode().split())
        if session.unset_limits and not self._lenient:
            await session.kill()
            raise Unlimited(session.unset_limits, _REMEDY)
        if command.is_beside:
            session.begin(math.inf)
        else:
            session.begin(self._limits.wall_seconds, self._limits.quiet_seconds)
        return session

    def has_run_out_of_memory(self) -> bool:
        """Return whether a cgroup has killed a process. Its parent may report that with any exit status."""
        return any(group.has_run_out_of_memory() for group in self._groups)

    @property
    def _counts_memory(self) -> bool:
        return any("memory" in group.limits for group in self._groups)

    def _plan(self, report: int, spaces: Sequence[int], command: _Command) -> LaunchPlan:
        limits = self._limits
        if isinstance(self._made, Namespaces) and self._made.counts_processes:
            held_limits = ["processes"]
        else:
            held_limits = []
        return LaunchPlan(
            worker=os.getpid(),
            report=report,
            namespaces=list(spaces),
            stage=self._stage,
            read_only=list(command.read_only),
            groups=[(list(group.limits), str(group.procs)) for group in self._groups],
            held=held_limits,
            rlimits=_rlimits(limits),
            memory_bytes=limits.memory_bytes,
            processes=limits.processes + _OVERHEAD,
            tick_seconds=limits.tick_seconds,
            lenient=self._lenient,
            directory=command.directory,
            renames=self._renames and not command.is_beside,
            beside=tuple(session.pid for session in self._beside if not session.has_ended),
            has_private_writes=command.is_beside,
        )

    def listen(self, port: int) -> socket.socket:
        """Return a socket for a port of the sandbox's loopback, or without a sandbox for any free port.

        The caller closes it.
        """
        if isinstance(self._made, ScratchDirectory):
            return socket.create_server(("127.0.0.1", 0))
        if not self._made.listeners:
            reason = f"it can forward at most {places.SOCKETS} ports"
            raise NotStarted("Sandbox", reason, "Use fewer mirrors on localhost")
        listener = self._made.listeners.pop()
        listener.bind(("127.0.0.1", port))
        return listener

    async def close(self) -> None:

        async def end() -> None:
            for session in filter(None, (self._session, *self._beside)):
                await session.kill()
                session.close()
            await asyncio.gather(*self._threads, return_exceptions=True)
            self._threads.clear()
            await asyncio.to_thread(self._callbacks.close)
            for group in self._groups:
                await asyncio.to_thread(group.remove)
            if isinstance(self._made, Namespaces):
                await asyncio.to_thread(self._made.close)  # the kernel frees all files in this call
            else:
                await asyncio.to_thread(self._made.remove)

        await asyncio.shield(asyncio.ensure_future(end()))

    async def __aenter__(self) -> Sandbox:
        return self

    async def __aexit__(self, *error: object) -> None:
        await self.close()


async def open_sandbox(limits: Limits, policy: SandboxPolicy = STRICT) -> Sandbox:
    """Make a sandbox for one agent or command.

    Raises:
        Unavailable: it can't be made here.
    """
    try:
        program: str | None = await asyncio.to_thread(_bubblewrap_in_turn)
    except Unavailable as error:
        if not policy.unsandboxed:
            raise NoSandbox(error.reason, error.remedy) from error
        program = None
    opening = asyncio.ensure_future(_open(program, limits, policy))
    try:
        return await asyncio.shield(opening)
    except asyncio.CancelledError:
        with contextlib.suppress(Unavailable):
            await (await opening).close()
        raise


async def _open(program: str | None, limits: Limits, policy: SandboxPolicy) -> Sandbox:
    groups = await asyncio.to_thread(cgroups.create, limits.memory_bytes, limits.processes + _OVERHEAD)
    try:
        storage: Namespaces | ScratchDirectory
        if program is None:
            storage = await asyncio.to_thread(ScratchDirectory)
        else:
            storage = await open_namespaces(limits.disk_bytes, limits.files)
    except BaseException:
        for group in groups:
            group.remove()
        raise
    return Sandbox(program, storage, groups, limits, policy)


def _rlimits(limits: Limits) -> list[tuple[int, int]]:
    """Return the limits of each process. Memory is not among them: sanitizers reserve terabytes unused."""
    return [
        (resource.RLIMIT_CPU, limits.cpu_seconds),
        (resource.RLIMIT_FSIZE, limits.file_bytes),
        (resource.RLIMIT_CORE, 0),
        (resource.RLIMIT_NOFILE, limits.descriptors),
    ]


@contextlib.contextmanager
def _readable(content: bytes) -> Iterator[int]:
    """Yield a descriptor from which the content can be read once. The content must fit into a pipe."""
    reading, writing = os.pipe()
    try:
        os.write(writing, content)
    finally:
        os.close(writing)
    try:
        yield reading
    finally:
        os.close(reading)
