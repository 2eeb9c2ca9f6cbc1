"""Runs the application of a preview in the sandbox of its check, and restarts it for each new version."""

import asyncio
import socket
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import replace

from codeconvoy.orchestrator.actions.preview.application import Application, NothingReady
from codeconvoy.orchestrator.actions.preview.gateway import Gateway
from codeconvoy.orchestrator.actions.preview.needs import UnmetNeeds, read_own_files
from codeconvoy.orchestrator.actions.project.local_commands import local_commands, local_tree
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.schemas.errors import BadInput, ConvoyError, Unavailable
from codeconvoy.workers.checks.preflight.ignored_files import find_unshared_dotenvs
from codeconvoy.workers.checks.runs.outcome import CommandOutcome
from codeconvoy.workers.sandbox.command_log import CommandLog
from codeconvoy.workers.sandbox.inbound import SandboxNetwork, enter_network
from codeconvoy.workers.sandbox.streams import Streams
from codeconvoy.workers.sandbox.toolchains.shared_files import place_files
from codeconvoy.workers.snapshots.snapshots import describe_missing

FOLLOW_SECONDS = 3.0
_SCAN_SECONDS = 0.3
_RUN_SECONDS = 24 * 3_600
_LOG_BYTES = 32 * 1024

type ReadApplication = Callable[[], Awaitable[Application]]


class AppPreview:
    """Runs a result's application in the sandbox, where browsers reach it through a `Gateway`."""

    def __init__(
        self,
        settings: Settings,
        listener: socket.socket,
        *,
        echo: Callable[[bytes], None] | None = None,
        on_link: Callable[[str], None] = lambda link: None,
        on_use: Callable[[], None] = lambda: None,
        own_files: Sequence[str] = (),
        on_needs: Callable[[UnmetNeeds], None] = lambda needs: None,
    ) -> None:
        """`echo` gets the output, and `on_link` each link once it works. `on_use` reports a connection.

        `own_files` are the absolute paths of the files that the user gives to this application alone.
        `on_needs` gets each new diagnosis, and that of the start again below the output of a failure.
        """
        self.own_files = own_files
        self._on_needs = on_needs
        self._settings = settings
        self._gateway = Gateway(listener, self._connect)
        self._echo = echo
        self._on_link = on_link
        self._on_use = on_use
        self._network: SandboxNetwork | None = None
        self._servers: Mapping[int, str] = {}
        self.log = CommandLog()
        """The output of the present version."""
        self.failure = ""
        """Why the present version has ended."""
        self.notes: tuple[str, ...] = ()
        """Sentences on how the present version differs from the result."""
        self.needs = UnmetNeeds()
        """What the present version lacks."""

    @property
    def links(self) -> dict[int, str]:
        """A link for each port of the application. The first is the main one: $PORT, or else the lowest."""
        ports = sorted(self._servers, key=lambda port: (port != self._gateway.port, port))
        return {port: self._gateway.link(port if index else 0) for index, port in enumerate(ports)}

    async def follow(self, application: Application, read: ReadApplication, *, outlasts_end: bool) -> int:
        """Run `application`, and restart it whenever `read`, which is polled, returns another version.

        If the application's command ends, return its exit code. With `outlasts_end`, wait for the next
        version instead, until this call is cancelled.

        Raises:
            ConvoyError: the application can't be started, or the fleet is gone.
        """
        async with self._gateway.serving():
            while True:
                running = asyncio.create_task(self._run(application))
                waiting = asyncio.create_task(self._wait_for_change(application, read))
                try:
                    await asyncio.wait((running, waiting), return_when=asyncio.FIRST_COMPLETED)
                    if running.done():
                        if not outlasts_end:
                            return running.result().exit_code
                        self.failure = _describe_end(running)
                    application = await waiting
                finally:
                    running.cancel()
                    waiting.cancel()
                    await asyncio.gather(running, waiting, return_exceptions=True)

    async def _wait_for_change(self, application: Application, read: ReadApplication) -> Application:
        while True:
            await asyncio.sleep(FOLLOW_SECONDS)
            try:
                if (latest := await read()) != application:
                    return latest
                self._set_notes(application.notes)
            except NothingReady:
                self._set_notes(("The application restarts when the next change is ready",))
            except BadInput as error:  # as while the user edits convoy.toml
                self._set_notes((f"This is an earlier version. {error.field}: {error.reason}",))

    def _set_notes(self, notes: tuple[str, ...]) -> None:
        for note in notes:
            if note not in self.notes:
                self.log.note(f"[{note}]")
        self.notes = notes

    async def _run(self, application: Application) -> CommandOutcome:
        self.failure = ""
        self.needs = UnmetNeeds()
        self.log = CommandLog(self._echo, _LOG_BYTES)
        self.log.note(f"[starting the application at {application.commit[:12]}]")
        self._set_notes(application.notes)
        setup = application.setup
        tree = await asyncio.to_thread(local_tree, self._settings, application.repository, application.commit)
        if tree.missing:
            self.log.note(f"[the checkout lacks {describe_missing(tree)}]")
        commands = await asyncio.to_thread(local_commands, self._settings, setup, self.log)
        commands = replace(commands, trust=application.trust)
        own_files = await asyncio.to_thread(read_own_files, self.own_files, tree.clone)
        files = (*commands.preparations.policy.toolchains.shared_files, *own_files)
        shared = list(place_files(files, tree.clone))
        dotenvs = await asyncio.to_thread(find_unshared_dotenvs, tree, setup.directory, shared)
        printed = CommandLog(self.log.write, _LOG_BYTES)

        async def diagnose(*, repeats: bool = False) -> None:
            output = printed.content().decode(errors="replace").partition("\n")[2]  # without the command
            needs = await asyncio.to_thread(self.needs.after, output, tree, setup.directory, shared)
            if repeats or needs != self.needs:
                self._set_needs(needs)

        prepared = await commands.prepare(tree)
        at_start = UnmetNeeds(tree.clone, tuple(dotenvs))
        self._set_needs(at_start)
        warm = await commands.preparations.warm_start(
            setup.prepare, tree, prepared, directory=setup.directory
        )
        async with commands.open(tree, _RUN_SECONDS, warm.files, own_files=own_files) as project:
            if (namespaces := project.sandbox.namespaces) is None:
                reason = "without one, the application could read your files and the board's token"
                raise Unavailable("Sandbox", reason, "Read the diff, and run it yourself after `convoy open`")
            project.log = printed  # the messages of `prepare` and of services are not the application's
            async with enter_network(namespaces) as network:
                scanning = asyncio.create_task(self._scan(network, network.find_servers(), diagnose))
                variables = {"PORT": str(self._gateway.port), "PYTHONUNBUFFERED": "1"}
                try:
                    # Watchers such as esbuild's and Tailwind's exit at the end of their input.
                    outcome = await project.run(
                        application.script,
                        variables,
                        directory=setup.directory,
                        label=application.command,
                        has_input=True,
                    )
                finally:
                    scanning.cancel()
                    self._network = None
                    self._servers = {}
        await diagnose(repeats=self.needs == at_start and not outcome.has_passed)
        return outcome

    def _set_needs(self, needs: UnmetNeeds) -> None:
        self.needs = needs
        if needs.reason:
            self._on_needs(needs)

    async def _scan(
        self, network: SandboxNetwork, services: Collection[int], diagnose: Callable[[], Awaitable[None]]
    ) -> None:
        """Keep track of the ports on which the application listens, and of the errors of its requests."""
        self._network = network
        while True:
            known = self.links.values()
            servers = await asyncio.to_thread(network.find_servers)
            self._servers = {port: address for port, address in servers.items() if port not in services}
            for link in self.links.values():
                if link not in known:
                    self._on_link(link)
            await diagnose()
            await asyncio.sleep(FOLLOW_SECONDS if self._servers else _SCAN_SECONDS)

    async def _connect(self, port: int) -> Streams:
        port = port or next(iter(self.links), 0)
        if self._network is None or port not in self._servers:
            raise ConnectionRefusedError
        self._on_use()
        return await self._network.connect(self._servers[port], port)


def _describe_end(running: asyncio.Task[CommandOutcome]) -> str:
    try:
        return running.result().cause or "The command has ended. It must keep the server in the foreground."
    except ConvoyError as error:
        return str(error)
