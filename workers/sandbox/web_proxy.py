"""The HTTP proxy between a sandbox and the web. It judges each request, and adds the logins of mirrors.

Programs use a mirror's real URL, so their lock files are the same as in the user's shell.
"""

import asyncio
import contextlib
import json
import re
from collections.abc import AsyncIterator, Collection, Iterator
from functools import partial
from http import HTTPStatus
from typing import cast
from urllib.parse import quote, urlsplit

import h11

from codeconvoy.workers.ecosystems.catalog import gather
from codeconvoy.workers.ecosystems.mirrors import DEFAULT_PORTS, WebOrigin, login_in
from codeconvoy.workers.sandbox.addresses import permitted_address
from codeconvoy.workers.sandbox.certificates import Certificates
from codeconvoy.workers.sandbox.downloads import DownloadRules, FailedRequest
from codeconvoy.workers.sandbox.streams import Streams, copy_stream, join
from codeconvoy.workers.sandbox.toolchains.web_access import WebAccess
from codeconvoy.workers.sandbox.web_contacts import WebContacts

CONNECT_SECONDS = 20.0
PROBE_SECONDS = 5.0
_MAX_FAILURES = 5
_MAX_REASON_CHARS = 500
_MAX_BODY_BYTES = 1024**2
_END_OF_HEAD = b"\r\n\r\n"
_REPLACED = (b"host", b"connection", b"keep-alive", b"upgrade", b"proxy-connection", b"proxy-authorization")
_DOWNLOAD_HEADERS = (b"accept", b"if-", b"range", b"user-agent", b"cache-control", b"git-protocol")
"""Prefixes of the headers sent with a login. Others could change the request's method or path."""
_QUERY_HEADERS = (b"authorization", b"content-type", b"content-length", b"content-encoding")
"""Further headers that a sandbox without internet access may send."""
_JSON_ERROR_HEADERS = gather(lambda ecosystem: ecosystem.json_error_headers)
_LOCATION = re.compile(rb"(?is)\A\S+ 3\d\d\b.*?\r\nlocation:[ \t]*(\S+)")
_CONNECTION = re.compile(rb"(?i)\r\n(?:connection|keep-alive):[^\r]*")
_STATUS = re.compile(rb"\S+ (\d{3})\b")
_INTERIM = re.compile(rb"\S+ 1\d\d\b")


class _RefusalError(Exception):
    """The proxy answers a request itself."""

    def __init__(self, status: HTTPStatus, reason: FailedRequest, *, as_json: bool = False) -> None:
        self.status = status
        self.reason = reason
        self.as_json = as_json


class WebProxy:
    """The HTTP proxy of one sandbox: refuses forbidden requests, and adds the user's logins for mirrors."""

    def __init__(
        self,
        web: WebAccess,
        certificates: Certificates,
        refused: Collection[str],
        failures: list[FailedRequest],
        downloads: DownloadRules | None = None,
        vendors: Collection[WebOrigin] = (),
    ) -> None:
        """Never reach the `refused` hosts, and append the first reasons of failed requests to `failures`.

        With `downloads`, only requests that these rules allow are sent. Otherwise the whole web is open.
        Connections to `vendors` are always allowed, and never decrypted.
        """
        self._web = web
        self._certificates = certificates
        self._refused = refused
        self._failures = failures
        self._downloads = downloads
        self._vendors = vendors
        self.contacts = WebContacts()
        self.has_refused_host = False
        """A program has asked for a host that is neither public nor a mirror."""

    def reads_requests(self, origin: WebOrigin) -> bool:
        """Return whether the proxy decrypts and reads the requests to a server, instead of tunnelling them.

        It does so to allow only downloads, or to add a mirror's login.
        """
        return self._rules_for(origin) is not None or self._web.has_login(origin)

    def _rules_for(self, origin: WebOrigin) -> DownloadRules | None:
        if origin in self._vendors:
            return None
        return self._downloads

    async def serve(self, client: Streams) -> None:
        with self._answering_refusals(client):
            request = await _read_request(client)
            url = request.target.decode()
            if request.method != b"CONNECT":
                parts = urlsplit(url)
                target = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
                await self._forward(client, request, WebOrigin.of(url), target)
                return
            origin = WebOrigin.of(f"https://{url}")
            plain = origin._replace(scheme="http")  # Node.js tunnels plain HTTP too
            is_plain = plain.port == DEFAULT_PORTS["http"] or any(
                mirror.origin == plain for mirror in self._web.mirrors
            )
            if plain in self._vendors or (is_plain and self.reads_requests(plain)):
                origin = plain
            # The refusal itself follows inside the connection: few clients show the answer to CONNECT.
            if (rules := self._rules_for(origin)) is not None:
                await rules.look_for_language(origin)
                if reason := rules.judge_server(origin):
                    self.contacts.note_request(origin.address, is_refused=True)
                    self._note_failure(reason)
            server = None if self.reads_requests(origin) else await self._tunnel(origin)
            client[1].write(b"HTTP/1.1 200 Connected\r\n\r\n")
            if server is not None:
                self._add_probe(plain if is_plain else origin)
                await join(client, server)
                return
            if origin.scheme == "https":
                plain_transport = client[1].transport
                await client[1].start_tls(self._certificates.as_server(origin.host))
                # If a large request arrives with the end of the handshake, asyncio pauses the plain
                # transport, and later resumes only the TLS transport.
                cast("asyncio.Transport", plain_transport).resume_reading()
            await self.serve_mirror(origin, client)

    async def serve_mirror(self, origin: WebOrigin, client: Streams) -> None:
        """Forward a client's connection to the server `origin`: as one checked request, or through a tunnel.

        If `reads_requests` is true for that server, the caller must already have ended the client's TLS.
        """
        with self._answering_refusals(client):
            if self.reads_requests(origin):
                request = await _read_request(client)
                await self._forward(client, request, origin, request.target.decode())
            else:
                server = await self._tunnel(origin)
                self._add_probe(origin)
                await join(client, server)

    async def _forward(self, client: Streams, request: h11.Request, origin: WebOrigin, target: str) -> None:
        if not target.startswith("/") or request.method == b"TRACE":  # its response would echo a login
            raise ValueError(target)
        headers = [(name, value) for name, value in request.headers if name not in _REPLACED]
        if (rules := self._rules_for(origin)) is not None:
            await rules.look_for_language(origin)
            if reason := rules.judge_request(request.method.decode(), origin, target):
                self.contacts.note_request(origin.address, is_refused=True)
                await _discard_body(client, dict(headers))
                raise _RefusalError(HTTPStatus.FORBIDDEN, reason, as_json=_wants_json(dict(headers)))
            allowed = (*_DOWNLOAD_HEADERS, *_QUERY_HEADERS, b"transfer-encoding")
            headers = [(name, value) for name, value in headers if name.startswith(allowed)]
        if login := self._web.authorization_for(request.method.decode(), origin, target):
            headers = [(name, value) for name, value in headers if name.startswith(_DOWNLOAD_HEADERS)]
            headers.append((b"Authorization", login.encode()))
        async with self._sending(request.method, origin, target, headers) as server:
            self._add_probe(origin)
            # No further request may follow on a connection that has the worker's rights, or was judged once.
            if login or self._plain_proxy(origin) or rules is not None:
                server[1].write(await _read_body(client, dict(headers)))
                with self._reaching(origin):
                    response = await _read_response_head(server)
                self.contacts.note_status(origin.address, _status_of(response))
                if rules is not None and (location := _LOCATION.match(response)):
                    rules.allow_redirect(origin, target, location[1].decode("latin-1"))
                client[1].write(response)
                await copy_stream(server[0], client[1])
            else:
                await join(client, server)

    def _plain_proxy(self, origin: WebOrigin) -> str:
        """Return the proxy that takes requests without a tunnel. Most allow CONNECT for port 443 only."""
        return self._web.proxy_for(origin) if origin.scheme == "http" else ""

    @contextlib.asynccontextmanager
    async def _sending(
        self, method: bytes, origin: WebOrigin, target: str, headers: list[tuple[bytes, bytes]]
    ) -> AsyncIterator[Streams]:
        """Send the head of a request, and yield its connection."""
        proxy = self._plain_proxy(origin)
        own = [(b"Host", origin.authority.encode()), (b"Connection", b"close"), *_proxy_login(proxy)]
        head = _encode(method, f"{origin}{target}" if proxy else target, headers + own)
        server = await self._connect(origin) if proxy else await self._tunnel(origin)
        with contextlib.closing(server[1]):
            if origin.scheme == "https":
                with self._reaching(origin):
                    await server[1].start_tls(self._certificates.as_client, server_hostname=origin.host)
            server[1].write(head)
            yield server

    def _add_probe(self, origin: WebOrigin) -> None:
        """Offer a request for the root of a server or of its mirror, if the sandbox itself may send that."""
        root = next((quote(mirror.path) for mirror in self._web.mirrors if mirror.origin == origin), "/")
        is_refused = self._downloads is not None and self._downloads.judge_request("GET", origin, root)
        if not is_refused and origin not in self._vendors:
            self.contacts.add_probe(origin.address, partial(self._probe, origin, root))

    async def _probe(self, origin: WebOrigin, target: str) -> int:
        """Return the status of a request without a login; 0 if there is none. No redirect is followed."""
        apart = WebProxy(self._web, self._certificates, self._refused, [])  # its contacts don't count
        try:
            async with (
                asyncio.timeout(PROBE_SECONDS),
                apart._sending(b"GET", origin, target, [(b"User-Agent", b"codeconvoy")]) as server,
            ):
                return _status_of(await _read_response_head(server))
        except _RefusalError, OSError, EOFError, asyncio.LimitOverrunError, h11.ProtocolError:
            return 0

    async def _connect(self, origin: WebOrigin) -> Streams:
        """Connect to a server that the sandbox may reach, or to the worker's proxy if that leads there."""
        proxy = self._web.proxy_for(origin)
        self.contacts.note_request(origin.address)
        address: str | None = origin.host
        if not (self._web.is_mirror(origin) or origin in self._vendors):
            with self._reaching(origin):
                address = await permitted_address(
                    origin.host, origin.port, self._refused, by_proxy=bool(proxy)
                )
        if address is None:
            self.has_refused_host = True
            remedy = "If it is a mirror, add its URL to CONVOY_SANDBOX_MIRRORS"
            reason = FailedRequest(f"'{origin.address}' is not a public web server", remedy)
            raise _RefusalError(HTTPStatus.FORBIDDEN, reason)
        with self._reaching(origin):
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
            with contextlib.ExitStack() as on_error, self._reaching(origin):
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
        self.contacts.note_success(origin.address)
        return reader, writer

    @contextlib.contextmanager
    def _answering_refusals(self, client: Streams) -> Iterator[None]:
        try:
            yield
        except ValueError, h11.ProtocolError:
            client[1].write(_response(HTTPStatus.BAD_REQUEST, "the request is malformed"))
        except _RefusalError as refusal:
            self._note_failure(refusal.reason)
            client[1].write(_response(refusal.status, str(refusal.reason), as_json=refusal.as_json))

    def _note_failure(self, reason: FailedRequest) -> None:
        reason = reason._replace(cause=reason.cause[:_MAX_REASON_CHARS])
        if reason not in self._failures and len(self._failures) < _MAX_FAILURES:
            self._failures.append(reason)

    @contextlib.contextmanager
    def _reaching(self, origin: WebOrigin) -> Iterator[None]:
        try:
            yield
        except (OSError, EOFError, ValueError) as error:
            self.contacts.note_failure(origin.address, is_mirror=self._web.is_mirror(origin))
            cause = str(error) or "timed out"
            reason = FailedRequest(
                f"can't connect to '{origin.address}': {cause}", "Check HTTPS_PROXY and SSL_CERT_FILE"
            )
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
            HTTPStatus.REQUEST_ENTITY_TOO_LARGE,
            FailedRequest("no large or chunked upload is forwarded to this server", "Use your own shell"),
        )
    return await client[0].readexactly(length)


async def _discard_body(client: Streams, headers: dict[bytes, bytes]) -> None:
    """Read the body of a refused request. Most clients read no response until they have sent it."""
    left = int(headers.get(b"content-length", 0))
    while left > 0 and (chunk := await client[0].read(min(left, _MAX_BODY_BYTES))):
        left -= len(chunk)


async def _read_response_head(server: Streams) -> bytes:
    """Read the head of the final response, and make it announce the end of the connection."""
    while _INTERIM.match(head := await server[0].readuntil(_END_OF_HEAD)):
        pass
    return _CONNECTION.sub(b"", head.removesuffix(_END_OF_HEAD)) + b"\r\nConnection: close" + _END_OF_HEAD


def _status_of(head: bytes) -> int:
    match = _STATUS.match(head)
    return int(match[1]) if match else 0


def _encode(method: bytes, target: str, headers: list[tuple[bytes, bytes]]) -> bytes:
    return h11.Connection(h11.CLIENT).send(h11.Request(method=method, target=target, headers=headers))


def _proxy_login(proxy: str) -> list[tuple[bytes, bytes]]:
    if login := login_in(proxy):
        return [(b"Proxy-Authorization", login.encode())]
    return []


def _wants_json(headers: dict[bytes, bytes]) -> bool:
    return b"json" in headers.get(b"accept", b"") or any(name in headers for name in _JSON_ERROR_HEADERS)


def _response(status: HTTPStatus, reason: str, *, as_json: bool = False) -> bytes:
    """Return a refusal. Some tools show the field `error` of JSON, and the others show plain text."""
    text = f"codeconvoy: {reason}"
    body = (json.dumps({"error": text}) if as_json else text).encode() + b"\n"
    head = (
        f"HTTP/1.1 {status} {status.phrase}\r\nConnection: close\r\nContent-Length: {len(body)}\r\n"
        f"Content-Type: {'application/json' if as_json else 'text/plain; charset=utf-8'}"
    )
    return head.encode() + _END_OF_HEAD + body
