"""Makes requests to a forge with gidgethub: pages, conditional requests, rate limits and errors."""

import asyncio
import json
import logging
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from http import HTTPStatus
from typing import Any, override

import gidgethub
import httpx2
import msgspec
from gidgethub.abc import CACHE_TYPE, GitHubAPI
from gidgethub.sansio import format_url

from codeconvoy.schemas.errors import (
    BadInput,
    GitUnavailable,
    NoAccess,
    NoAnswer,
    Outage,
    RateLimited,
    Unavailable,
    Unreachable,
)
from codeconvoy.schemas.text import decoding
from codeconvoy.schemas.text.excerpts import MAX_QUOTE_CHARS
from codeconvoy.workers.credentials.redact import PATTERN_REDACTOR
from codeconvoy.workers.forge.hosts import ForgeHost, ForgeKind
from codeconvoy.workers.forge.protocol import CheckOutput

SERVICE = "git forge"
MAX_WAIT_SECONDS = 130.0
"""The longest wait for a rate limit within one request."""
SECONDARY_LIMIT_SECONDS = 60.0
"""GitHub asks for this wait, doubled with each try, if its reply names none."""
MAX_ITEMS = 20_000
"""The most items that are read of one paginated list. A longer list is an error."""
PAGE_SIZE = 100
LOG_CHARS = 12_000
"""The most characters of a CI job's log that a message quotes."""
TRIES = 3
_LOG_BYTES = 10_000_000
_LOG_SECONDS = 120.0
_DOWNLOAD_SECONDS = 120.0
_RETRY_SECONDS = 1.0
_JSON = "application/vnd.github+json, application/json"

logger = logging.getLogger(__name__)


class ForgeRefusal(NoAccess):
    """A forge has answered with a status of 4xx that is not a rate limit."""

    def __init__(self, status: int, reason: str, remedy: str) -> None:
        super().__init__("pull_request", reason, remedy)
        self.status = status

    @property
    def lacks_right(self) -> bool:
        """Whether the status is 403 or 404, which forges also return for what a token may not see."""
        return self.status in (HTTPStatus.FORBIDDEN, HTTPStatus.NOT_FOUND)


@contextmanager
def skipping(source: str, skipped: list[str]) -> Iterator[None]:
    """Suppress a forge's 403 or 404 in the block, and note in `skipped` that `source` can't be read."""
    try:
        yield
    except ForgeRefusal as refusal:
        if not refusal.lacks_right:
            raise
        skipped.append(f"{source}, which the token may not read (HTTP {refusal.status:d})")


@contextmanager
def ignoring_absence() -> Iterator[None]:
    """Suppress a forge's 404 in the block."""
    try:
        yield
    except ForgeRefusal as refusal:
        if refusal.status != HTTPStatus.NOT_FOUND:
            raise


def rate_limit_wait(status: int, headers: Mapping[str, str], message: str, attempt: int) -> float | None:
    """Return the seconds to wait before a refused request is repeated; None if no rate limit refused it."""
    if status not in (HTTPStatus.FORBIDDEN, HTTPStatus.TOO_MANY_REQUESTS):
        return None
    if (after := headers.get("retry-after", "")).isdecimal():
        return float(after)
    if (
        headers.get("x-ratelimit-remaining") == "0"
        and (at := headers.get("x-ratelimit-reset", "")).isdecimal()
    ):
        return max(0.0, int(at) - time.time()) + 1
    is_limit = status == HTTPStatus.TOO_MANY_REQUESTS or "rate limit" in message.lower()
    if is_limit:
        return SECONDARY_LIMIT_SECONDS * 2.0 ** (attempt - 1)
    return None


class ForgeApi(GitHubAPI):
    """The REST API of one host. Its methods raise `ForgeRefusal` or `Unavailable`."""

    def __init__(self, client: httpx2.AsyncClient, host: ForgeHost, cache: CACHE_TYPE | None = None) -> None:
        super().__init__("codeconvoy", base_url=host.api, cache=cache)
        self.host = host
        self._client = client

    async def read[T](self, path: str, kind: type[T], accept: str = _JSON) -> T:
        with self._explained(f"GET {path}"):
            return decoding.convert(await self.getitem(path, accept=accept), kind)

    async def read_pages[T](
        self, path: str, kind: type[T], key: str | None = None, accept: str = _JSON
    ) -> list[T]:
        """Get a list by following the `Link` headers. `key` is the field of each page that holds it."""
        values = list[T]()
        length = 0
        query = f"{'&' if '?' in path else '?'}per_page={PAGE_SIZE}"
        url: str | None = format_url(path + query, {}, base_url=self.base_url)
        with self._explained(f"GET {path}"):
            while url:
                page, following, _ = await self._make_request("GET", url, {}, b"", accept)
                items = decoding.convert(page, dict[str, Any])[key] if key else page
                values += [decoding.convert(item, kind) for item in decoding.convert(items, list[Any])]
                length += len(items) or PAGE_SIZE  # a page may be empty if its items are hidden
                self.check_length(path, length)
                if self._cache and not following and len(items) >= PAGE_SIZE:
                    self._cache.pop(url, None)  # its ETag would stay the same when it gets a next page
                url = following
        return values

    async def write[T](self, method: str, path: str, data: Mapping[str, object] | None, kind: type[T]) -> T:
        """Send a request other than GET, and decode the reply as `kind`.

        It is retried after a rate limit, which has no effect, but not after a server's error.
        """
        with self._explained(f"{method} {path}"):
            reply, _, _ = await self._make_request(method, path, {}, b"" if data is None else data, _JSON)
            return decoding.convert(reply, kind)

    async def read_log(self, path: str, parse: Callable[[str], CheckOutput]) -> CheckOutput:
        """Get a job's log, or else why it is missing.

        Logs expire, need a right of their own, and are often on another host, which a firewall may block.
        """
        headers = {**self._authorization(await self._token()), "user-agent": self.requester}
        tail = bytearray()
        url = f"{self.base_url}{path}"
        try:
            # The client drops the token if it is redirected to another host.
            async with (
                asyncio.timeout(_LOG_SECONDS),
                self._client.stream("GET", url, headers=headers, follow_redirects=True) as response,
            ):
                if not response.is_success:
                    return CheckOutput(
                        why_missing=f"{response.url.host} has answered with HTTP {response.status_code}"
                    )
                async for part in response.aiter_bytes():
                    tail += part
                    del tail[: -_LOG_BYTES - 1]
        except httpx2.RequestError as error:
            return CheckOutput(
                why_missing=f"{error.request.url.host} can't be reached ({type(error).__name__})"
            )
        except TimeoutError:
            return CheckOutput(why_missing=f"it has not arrived within {_LOG_SECONDS:.0f} s")
        if len(tail) > _LOG_BYTES:
            tail[: tail.find(b"\n") + 1] = b"[The log is too long, so its beginning is left out.]\n"
        return await asyncio.to_thread(parse, tail.decode(errors="replace"))

    async def download(self, url: str, limit: int) -> bytes:
        """Get an uploaded file, and stop once it has more than `limit` bytes."""
        headers = {"user-agent": self.requester}
        if _has_same_origin(url, self.host.url):
            headers |= self._authorization(await self._token())
        content = bytearray()
        try:
            # A forge may redirect to its storage. The client drops the token then.
            async with (
                asyncio.timeout(_DOWNLOAD_SECONDS),
                self._client.stream("GET", url, headers=headers, follow_redirects=True) as response,
            ):
                if not response.is_success:
                    reason = f"{response.url.host} has answered with HTTP {response.status_code}"
                    raise ForgeRefusal(response.status_code, reason, "Download it in a browser")
                async for part in response.aiter_bytes():
                    content += part
                    if len(content) > limit:
                        break
        except (httpx2.RequestError, TimeoutError) as error:
            reason = f"the download has failed ({type(error).__name__})"
            raise Unreachable(SERVICE, reason, "Check the network and the server") from error
        return bytes(content)

    def check_length(self, path: str, length: int) -> None:
        """Raise `BadInput` if a list exceeds `MAX_ITEMS`, so that endless pagination stops."""
        if length > MAX_ITEMS:
            raise BadInput(
                "pull_request", f"{path} lists more than {MAX_ITEMS:,} items", "Open a new pull request"
            )

    @override
    async def _request(
        self, method: str, url: str, headers: Mapping[str, str], body: bytes = b""
    ) -> tuple[int, Mapping[str, str], bytes]:
        for _ in range(TRIES):
            if not _has_same_origin(url, self.base_url):  # a `Link` or a `Location` may name any host
                reason = f"{self.host.url} refers to another host, {httpx2.URL(url).host}"
                raise BadInput("pull_request", reason, "Use the forge's own address in the remote's URL")
            response = await self._send(method, url, headers, body)
            moved = response.next_request  # a repository that was renamed
            if moved is None or moved.method != method:
                break
            url = str(moved.url)
        return response.status_code, response.headers, _with_message(response)

    async def _send(self, method: str, url: str, headers: Mapping[str, str], body: bytes) -> httpx2.Response:
        """Send a request, and once more if its token is refused and a new one can be had."""

        async def send(token: str) -> httpx2.Response:
            signed = {**headers, **self._authorization(token)}
            return await self._client.request(method, url, headers=signed, content=body)

        response = await send(token := await self._token())
        if response.status_code == HTTPStatus.UNAUTHORIZED and (renewed := await self._token(token)) != token:
            return await send(renewed)
        return response

    async def _token(self, refused: str = "") -> str:
        try:
            return await self.host.token.get_async(refused)
        except Unavailable as error:  # a watch waits for it as for the forge
            raise GitUnavailable(
                SERVICE, f"{self.host.token_source}: {error.reason}", error.remedy
            ) from error

    def _authorization(self, token: str) -> dict[str, str]:
        # GitLab's own header, PRIVATE-TOKEN, would follow a redirect to another host.
        return {"authorization": f"{'Bearer' if self.host.kind is ForgeKind.GITLAB else 'token'} {token}"}

    @override
    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    @override
    async def handle_rate_limit_error(
        self, *, method: str, url: str, exception: gidgethub.HTTPException, attempt: int
    ) -> bool:
        wait = rate_limit_wait(exception.status_code, exception.headers, str(exception), attempt)
        if wait is None:
            if method != "GET" or attempt >= TRIES or not isinstance(exception, gidgethub.GitHubBroken):
                return False
            wait = _RETRY_SECONDS * attempt
        elif attempt >= TRIES or wait > MAX_WAIT_SECONDS:
            reason = f"the rate limit of {self.host.url} is used up"
            raise RateLimited(SERVICE, reason, wait) from exception
        else:
            logger.warning("waiting %.0f s for the rate limit of %s", wait, self.host.url)
        await self.sleep(wait)
        return True

    @contextmanager
    def _explained(self, request: str) -> Iterator[None]:
        host = self.host
        request = request.partition("?")[0]
        try:
            yield
        except gidgethub.HTTPException as error:
            status = error.status_code
            reason = f"{host.url} answered {request} with HTTP {status:d}: {self._quote(error)}"
            if status >= HTTPStatus.INTERNAL_SERVER_ERROR:
                raise Outage(SERVICE, reason, "Try again later") from error
            remedy = _REMEDIES.get(status, "Correct the cause").format(host.token_source)
            raise ForgeRefusal(status, reason, remedy) from error
        except httpx2.HTTPError as error:
            reason = f"{host.url} can't be reached: {self._quote(error)}"
            kind = NoAnswer if isinstance(error, httpx2.TimeoutException) else Unreachable
            raise kind(SERVICE, reason, "Check the network and the server") from error
        except (msgspec.ValidationError, ValueError, KeyError, TypeError) as error:
            # gidgethub raises the last three for a body or a status that it does not know.
            reason = f"the reply of {host.url} to {request} is not valid for {host.kind}:{self._quote(error)}"
            raise Unreachable(SERVICE, reason, "Check the server and its address") from error

    def _quote(self, error: Any) -> str:
        return PATTERN_REDACTOR(str(error) or type(error).__name__)[:MAX_QUOTE_CHARS]


_REMEDIES: Mapping[int, str] = {
    HTTPStatus.UNAUTHORIZED: "Renew the token in {}",
    HTTPStatus.FORBIDDEN: "Give the token in {} the rights to write pull requests and to read issues",
    HTTPStatus.NOT_FOUND: "Check that it exists, and that the token in {} has access to it",
}


def _with_message(response: httpx2.Response) -> bytes:
    """Return a reply's body. gidgethub only reads an error from `message`, and GitLab also uses `error`."""
    if not response.is_client_error:
        return response.content
    try:
        fields = decoding.from_json(response.content, type=dict[str, Any])
    except msgspec.DecodeError:
        return response.content
    message = fields.get("message") or fields.get("error_description") or fields.get("error") or ""
    return json.dumps({**fields, "message": str(message)}).encode()


def _has_same_origin(url: str, other: str) -> bool:
    first = httpx2.URL(url)
    second = httpx2.URL(other)
    return (first.scheme, first.host, first.port) == (second.scheme, second.host, second.port)
