"""Timeouts and error handling for every HTTP request to a model server."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import httpx2

from codeconvoy.schemas.text import decoding
from codeconvoy.schemas.text.excerpts import MAX_CAUSE_CHARS
from codeconvoy.workers.llm.provider import CallFailed, Failure
from codeconvoy.workers.llm.providers.http_errors import connection_failure

CONNECT_SECONDS = 10.0


def timeout_of(idle_seconds: float | None) -> httpx2.Timeout:
    return httpx2.Timeout(None, connect=CONNECT_SECONDS, read=idle_seconds)


@asynccontextmanager
async def request_to(server: str, seconds: float) -> AsyncIterator[None]:
    """Limit the block, which sends a request and reads the reply, to `seconds`, and classify its errors.

    Raises:
        CallFailed: the time is over, the connection failed, or the reply is malformed.
    """
    try:
        async with asyncio.timeout(seconds):
            yield
    except TimeoutError as error:
        raise CallFailed(Failure.TIMEOUT, f"no reply within {seconds:.0f} s", server=server) from error
    except (httpx2.HTTPError, httpx2.InvalidURL) as error:
        is_timeout = isinstance(error, httpx2.TimeoutException)
        raise connection_failure(server, error, is_timeout=is_timeout) from error
    except (AttributeError, TypeError, LookupError, RecursionError) as error:
        raise malformed(server, error) from error


def malformed(server: str, error: Exception) -> CallFailed:
    """Wrap an error from parsing a reply, such as a `KeyError`, in a `CallFailed` for a garbled reply."""
    cause = f"the reply does not match the API's format: {error}"
    return CallFailed(Failure.GARBLED, cause[:MAX_CAUSE_CHARS], server=server)


def json_in(response: httpx2.Response) -> object:
    try:
        return decoding.from_json(response.content)
    except ValueError:
        return None


def request_id_in(headers: httpx2.Headers) -> str:
    return str(headers.get("x-request-id") or headers.get("request-id", ""))
