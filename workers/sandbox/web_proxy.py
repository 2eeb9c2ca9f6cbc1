"""The HTTP proxy between a sandbox and the web. It judges each address, and adds the logins of mirrors.

Programs use a mirror's real URL, so their lock files are the same as in the user's shell.
"""

import asyncio
import contextlib
from collections.abc import Collection, Iterator
from http import HTTPStatus
from urllib.parse import urlsplit

import h11

from codeconvoy.workers.sandbox.addresses import permitted_address
from codeconvoy.workers.sandbox.certificates import Certificates
from codeconvoy.workers.sandbox.streams import Streams, copy_stream, join
from codeconvoy.workers.toolchains.mirrors import WebAccess, WebOrigin, login_in

CONNECT_SECONDS = 20.0
_MAX_FAILURES = 3
_MAX_BODY_BYTES = 1024**2
_END_OF_HEAD = b"\r\n\r\n"
_REPLACED = (b"host", b"connection", b"keep-alive", b"upgrade", b"proxy-connection", b"proxy-authorization")
_DOWNLOAD_HEADERS = (b"accept", b"if-", b"range", b"user-agent", b"cache-control", b"git-protocol")
"""Prefixes of the headers sent with a login. Others could change the request's method or path."""


class _RefusalError(Exception):
    """The proxy answers a request itself."""

    def __init__(self, status: HTTPStatus, reason: str) -> None:
        self.status, self.reason = status, reason


class WebProxy:
    """Serves the connections of one sandbox."""

    def __init__(
        self, web: WebAccess, certificates: Certificates, refused: Collection[str], failures: list[str]
    ) -> None:
        """Never reach the `refused` hosts, and append the first reasons of failed requests to `failures`."""
        self._web, self._certificates, self._refused, self._failures = web, certificates, refused, failures

    async def serve(self, client: Streams) -> None:
        """Serve a connection to the proxy's port."""
        with self._answering_refusals(client):
            request = await _read_request(client)
            url = request.target.decode()
            if request.method != b"CONNECT":
                parts = urlsplit(url)
                target = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
                await self._forward(client, request, WebOrigin.of(url), target)
                return
            origin = WebOrigin.of(f"https://{url}")
            if self._web.has_login(plain := origin._replace(scheme="http")):  # Node.js tunnels plain HTTP too
                origin = plain
            server = None if self._web.has_login(origin) else await self._tunnel(origin)
            client[1].write(b"HTTP/1.1 200 Connected\r\n\r\n")
            if server is not None:
                await join(client, server)
                return
            if origin.scheme == "https":
                await client[1].start_tls(self._certificates.as_server[origin.host])
            await self.serve_mirror(origin, client)

    async def serve_mirror(self, origin: WebOrigin, client: Streams) -> None:
        """Serve a connection that is meant for a mirror. If that has a login, TLS is already removed."""
        with self._answering_refusals(client):
            if self._web.has_login(origin):
                request = await _read_request(client)
                await self._forward(client, request, origin, request.target.decode())
            else:
                await join(client, await self._tunnel(origin))

    async def _forward(self, client: Streams, request: h11.Request, origin: WebOrigin, target: str) -> None:
        """Send one request to its server, and copy the response."""
        if not target.startswith("/") or request.method == b"TRACE":  # its response would echo a login
            raise ValueError(target)
        headers = [(name, value) for name, value in request.headers if name not in _REPLACED]
        if login := self._web.authorization_for(request.method.decode(), origin, target):
            headers = [(name, value) for name, value in headers if name.startswith(_DOWNLOAD_HEADERS)]
            headers.append((b"Authorization", login.encode()))
        headers += [(b"Host", origin.authority.encode()), (b"Connection", b"close")]
        proxy = self._web.proxy_for(origin) if origin.scheme == "http" else ""
        if proxy:  # most proxies allow CONNECT for port 443 only
            target = f"http://{origin.authority}{target}"
            headers += _proxy_login(proxy)
        head = _encode(request.method, target, headers)
        server = await self._connect(origin) if proxy else await self._tunnel(origin)
        with contextlib.closing(server[1]):
            if origin.scheme == "https":
                with _reaching(origin):
                    await server[1].start_tls(self._certificates.as_client, server_hostname=origin.host)
            server[1].write(head)
            if login or proxy:  # no further request may follow on a connection that has the worker's rights
                server[1].write(await _read_body(client, dict(headers)))
                await copy_stream(server[0], client[1])
            else:
                await join(client, server)

    async def _connect(self, origin: WebOrigin) -> Streams:
        """Connect to a server that the sandbox may reach, or to the worker's proxy if that leads there."""
        proxy = self._web.proxy_for(origin)
        address: str | None = origin.host
        if not self._web.is_mirror(origin):
            address = await permitted_address(origin.host, origin.port, self._refused, by_proxy=bool(proxy))
        if address is None:
            remedy = "If it is a mirror, add its URL to CONVOY_SANDBOX_MIRRORS"
            reason = f"'{origin.address}' is not a public web server. {remedy}"
            raise _RefusalError(HTTPStatus.FORBIDDEN, reason)
        with _reaching(origin):
            async with asyncio.timeout(CONNECT_SECONDS):
                if not proxy:
                    return await asyncio.open_connection(address, origin.port)
                scheme, host, port = WebOrigin.of(proxy)
                context = self._certificates.as_client if scheme == "https" else None
                return await asyncio.open_connection(host, port, ssl=context)

    async def _tunnel(self, origin: WebOrigin) -> Streams:
        """Return a connection that carries bytes to a server unchanged."""
        reader, writer = await self._connect(origin)
        if proxy := self._web.proxy_for(origin):
            with contextlib.ExitStack() as on_error, _reaching(origin):
                on_error.callback(writer.close)
                writer.write(
                    _encode(
                        b"CONNECT", origin.address, [(b"Host", origin.address.encode()), *_proxy_login(proxy)]
                    )
                )
                async with asyncio.timeout(CONNECT_SECONDS):
                    status = (await reader.readuntil(_END_OF_HEAD)).partition(b" ")[2][:3].decode()
                if status != "200":
                    raise ConnectionError(f"the proxy has answered with status {status}")
                on_error.pop_all()
        return reader, writer

    @contextlib.contextmanager
    def _answering_refusals(self, client: Streams) -> Iterator[None]:
        try:
            yield
        except (ValueError, h11.ProtocolError):
            client[1].write(_response(HTTPStatus.BAD_REQUEST, "the request is malformed"))
        except _RefusalError as refusal:
            if refusal.reason not in self._failures and len(self._failures) < _MAX_FAILURES:
                self._failures.append(refusal.reason)
            client[1].write(_response(refusal.status, refusal.reason))


@contextlib.contextmanager
def _reaching(origin: WebOrigin) -> Iterator[None]:
    try:
        yield
    except (OSError, EOFError, ValueError) as error:
        cause = str(error) or "timed out"
        reason = f"can't connect to '{origin.address}': {cause}. Check HTTPS_PROXY and SSL_CERT_FILE"
        raise _RefusalError(HTTPStatus.BAD_GATEWAY, reason) from error


async def _read_request(client: Streams) -> h11.Request:
    """Read the head of a request, and leave its body in the stream."""
    head = await client[0].readuntil(_END_OF_HEAD)
    parser = h11.Connection(h11.SERVER)
    # Some clients send CONNECT without a Host header, which only HTTP/1.0 allows.
    parser.receive_data(head.replace(b" HTTP/1.1\r\n", b" HTTP/1.0\r\n", 1))
    request = parser.next_event()
    if not isinstance(request, h11.Request):
        raise ValueError(request)
    return request


async def _read_body(client: Streams, headers: dict[bytes, bytes]) -> bytes:
    length = int(headers.get(b"content-length", 0))
    if b"transfer-encoding" in headers or length > _MAX_BODY_BYTES:
        raise _RefusalError(
            HTTPStatus.REQUEST_ENTITY_TOO_LARGE, "large or chunked uploads through a proxy need HTTPS"
        )
    return await client[0].readexactly(length)


def _encode(method: bytes, target: str, headers: list[tuple[bytes, bytes]]) -> bytes:
    return h11.Connection(h11.CLIENT).send(h11.Request(method=method, target=target, headers=headers))


def _proxy_login(proxy: str) -> list[tuple[bytes, bytes]]:
    return [(b"Proxy-Authorization", login.encode())] if (login := login_in(proxy)) else []


def _response(status: HTTPStatus, reason: str) -> bytes:
    body = f"codeconvoy: {reason}\n".encode()
    head = f"HTTP/1.1 {status} {status.phrase}\r\nConnection: close\r\nContent-Length: {len(body)}"
    return head.encode() + _END_OF_HEAD + body
