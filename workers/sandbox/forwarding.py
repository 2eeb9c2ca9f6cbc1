"""Lets connections out of a sandbox: to one socket of the worker, to package registries, or to the web.

The worker accepts them on ports of the sandbox's own loopback, so nothing else runs inside, and no program
in there reaches the host's network by itself.
"""

import asyncio
import contextlib
import socket
import ssl
from collections.abc import Awaitable, Callable, Collection
from functools import partial
from pathlib import Path

from codeconvoy.workers.ecosystems.catalog import gather
from codeconvoy.workers.ecosystems.mirrors import WebOrigin
from codeconvoy.workers.machine.own_connections import is_own_connection
from codeconvoy.workers.sandbox.certificates import JAVA_PASSWORD, Certificates, certificates_for
from codeconvoy.workers.sandbox.downloads import (
    RELAY_FILES,
    DownloadRules,
    FailedRequest,
    ListFiles,
    has_committed_file,
    has_project_file,
)
from codeconvoy.workers.sandbox.sandbox import Sandbox
from codeconvoy.workers.sandbox.streams import Streams, join
from codeconvoy.workers.sandbox.toolchains.toolchains import CERTIFICATE_VARIABLES
from codeconvoy.workers.sandbox.web_contacts import WebContacts
from codeconvoy.workers.sandbox.web_proxy import WebProxy

MAX_HEADER_BYTES = 16 * 1024
_HERE = "127.0.0.1"
_SOCKET_PORT = 61001
"""The port that leads to a forwarded socket. It is above the kernel's range of ephemeral ports."""
_PROXY_PORT = 61002
"""The port of the proxy, also above the range of ephemeral ports."""
_PROXY_VARIABLES = gather(lambda ecosystem: ecosystem.proxy_variables)
_PROXY_SWITCHES = gather(lambda ecosystem: ecosystem.proxy_switches)
_QUIET = dict(gather(lambda ecosystem: ecosystem.quiet_variables.items()))
_FROM_CACHES = dict(
    gather(lambda ecosystem: (ecosystem.cache_variables or ecosystem.offline_variables).items())
)
"""The variables that make tools use the caches that `prepare` has left, if downloads are off."""


class Forwarding:
    """Listens on a sandbox's loopback, and forwards its programs' connections to the worker or the web.

    Close it before the sandbox.
    """

    def __init__(self, sandbox: Sandbox, vendors: Collection[str] = ()) -> None:
        """`vendors` are the URLs of model servers that an agent calls directly."""
        self._vendors = tuple(map(WebOrigin.of, vendors))
        self._sandbox = sandbox
        self._servers: list[asyncio.Server] = []
        self._connections: set[asyncio.Task[None]] = set()
        self._proxy: WebProxy | None = None
        self.failures: list[FailedRequest] = []
        """Why the first connections to the web were refused or failed, each with a remedy."""
        self.was_used = False
        """A program has opened a connection."""

    @property
    def has_refused_host(self) -> bool:
        return self._proxy is not None and self._proxy.has_refused_host

    @property
    def contacts(self) -> WebContacts | None:
        """The results of the connections to the web; None if no program has opened one."""
        if self._proxy is not None and self.was_used:
            return self._proxy.contacts
        return None

    async def to_socket(self, path: Path) -> str:
        """Let programs reach a Unix socket of the worker. Returns its URL for them: `http://127.0.0.1:PORT`."""

        async def forward(client: Streams) -> None:
            await join(client, await asyncio.open_unix_connection(path))

        return f"http://{_HERE}:{await self._serve(forward, self._sandbox.listen(_SOCKET_PORT))}"

    async def to_internet(self, refused: Collection[str]) -> dict[str, str]:
        """Let programs reach public web servers, and the mirrors of the worker's user.

        Args:
            refused: hosts that are not reached even if they are public, such as the fleet's broker.

        Returns:
            The variables by which programs find the way.
        """
        return await self._start_proxy(refused, None)

    async def to_registries(
        self, servers: Collection[str] = (), users_files: ListFiles = tuple
    ) -> dict[str, str]:
        """Let an agent download packages, and return the proxy variables for its programs.

        If the worker's policy forbids downloads, not even `servers` are allowed, and the variables make tools
        use the caches that `prepare` has left.
        """
        if not self._sandbox.is_isolated:  # programs have the worker's network
            return {}
        if self._sandbox.policy.agent_downloads:
            return await self.to_downloads(servers, users_files)
        return await self.to_downloads((), users_files) | _FROM_CACHES

    async def to_downloads(self, servers: Collection[str], users_files: ListFiles) -> dict[str, str]:
        """Start a proxy through which programs may only download: from `servers`, registries and mirrors.

        If the worker's policy forbids downloads, only `servers` are allowed. `users_files` lists the paths in
        the user's own commit: Go's module proxy is allowed only if that commit has a file of Go.

        Returns:
            The variables by which programs find the way.
        """
        sandbox = self._sandbox
        policy = sandbox.policy

        async def has_file(names: str) -> bool:
            if names in RELAY_FILES:
                return await asyncio.to_thread(lambda: has_committed_file(users_files(), names))
            return await sandbox.in_thread(has_project_file, sandbox.checkout, names)

        rules = DownloadRules(policy.toolchains.web, has_file, servers, is_enabled=policy.agent_downloads)
        return await self._start_proxy(policy.refused, rules) | _QUIET

    async def _start_proxy(self, refused: Collection[str], downloads: DownloadRules | None) -> dict[str, str]:
        web = self._sandbox.toolchains.web
        certificates = await asyncio.to_thread(certificates_for, web, decrypts_all=downloads is not None)
        proxy = WebProxy(web, certificates, refused, self.failures, downloads, self._vendors)
        self._proxy = proxy
        port = await self._serve(proxy.serve, self._sandbox.listen(_PROXY_PORT))
        # Programs use no proxy for the loopback, so a mirror there gets the same port inside.
        origins = (*(mirror.origin for mirror in web.mirrors), *self._vendors)
        for origin in {candidate.port: candidate for candidate in origins if candidate.is_local}.values():
            is_decrypted = origin.scheme == "https" and proxy.reads_requests(origin)
            context = certificates.as_server(origin.host) if is_decrypted else None
            await self._serve(partial(proxy.serve_mirror, origin), self._sandbox.listen(origin.port), context)
        return await asyncio.to_thread(self._variables, port, certificates)

    def _variables(self, port: int, certificates: Certificates) -> dict[str, str]:
        """Return the variables that lead programs to the proxy and to the trusted certificates."""
        sandbox = self._sandbox
        url = f"http://{_HERE}:{port}"
        variables = {"https_proxy": url, "http_proxy": url, "no_proxy": f"{_HERE},localhost,0.0.0.0,::1"}
        variables |= {name.upper(): value for name, value in variables.items()}
        variables |= dict.fromkeys(_PROXY_VARIABLES, url) | dict.fromkeys(_PROXY_SWITCHES, "1")
        if bundle := certificates.bundle():
            path = sandbox.add_to_library("certificates.pem", bundle)
            variables |= dict.fromkeys(CERTIFICATE_VARIABLES, path)
            # With GnuTLS, wget reads none of those variables. `./mvnw` prefers it to curl.
            variables["SYSTEM_WGETRC"] = sandbox.add_to_library("wgetrc", f"ca_certificate={path}\n".encode())
        java = [f"-D{scheme}.proxyHost={_HERE} -D{scheme}.proxyPort={port}" for scheme in ("http", "https")]
        # Maven ignores those without a further property, which has one name in 3.9 and another in 3.10.
        java += (
            f"-Daether.{part}.useSystemProperties=true" for part in ("connector.http", "transport.apache")
        )
        if certificates.has_authority:
            store = sandbox.add_to_library("certificates.p12", certificates.java_store)
            java.append(
                f"-Djavax.net.ssl.trustStore={store} -Djavax.net.ssl.trustStorePassword={JAVA_PASSWORD}"
            )
        own = sandbox.toolchains.variables.get("JAVA_TOOL_OPTIONS", "")
        return {**variables, "JAVA_TOOL_OPTIONS": " ".join((own, *java)).strip()}

    async def _serve(
        self,
        forward: Callable[[Streams], Awaitable[None]],
        listener: socket.socket,
        context: ssl.SSLContext | None = None,
    ) -> int:
        """Serve the connections to a port of the sandbox. Returns that port."""

        async def connected(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            # Without a sandbox, the port is on the machine's loopback, where other users can connect.
            if not (self._sandbox.is_isolated or is_own_connection(writer.get_extra_info("socket"))):
                writer.close()
                return
            task = asyncio.current_task()
            assert task is not None
            self._connections.add(task)
            self.was_used = True
            try:
                # The client finds out by the end of its connection.
                with contextlib.suppress(OSError, EOFError, asyncio.LimitOverrunError):
                    await forward((reader, writer))
            finally:
                self._connections.discard(task)
                writer.close()

        self._servers.append(
            await asyncio.start_server(connected, sock=listener, limit=MAX_HEADER_BYTES, ssl=context)
        )
        return int(listener.getsockname()[1])

    async def close(self) -> None:
        for server in self._servers:
            server.close()
        for task in self._connections:
            task.cancel()
        await asyncio.gather(*self._connections, return_exceptions=True)
