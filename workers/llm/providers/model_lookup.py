"""Asks a model server whether it knows a key and a model."""

import asyncio

import httpx2
import msgspec

from codeconvoy.schemas.roles import Role
from codeconvoy.workers.llm.provider import CallFailed, Failure, host_of
from codeconvoy.workers.llm.providers.certificates import trusted
from codeconvoy.workers.llm.providers.http_errors import connection_failure, status_failure
from codeconvoy.workers.llm.providers.servers import ServerAccess


async def look_up(role: Role, access: ServerAccess, seconds: float) -> None:
    """Ask a role's server whether it knows the key and the model, without a call that costs anything.

    Raises:
        CallFailed: one is not known (`KEY`, or status 404), or there is no answer.
    """
    address = role.options.get("base_url")
    server = f"{role.provider} ({host_of(address)})" if address else role.provider
    headers = {"anthropic-version": "2023-06-01", **access.headers}
    url = f"{access.url}/models" + (f"/{role.model}" if role.model else "")
    try:
        async with asyncio.timeout(seconds), httpx2.AsyncClient(timeout=None, verify=trusted()) as client:
            response = await client.get(url, headers=headers)
    except TimeoutError as error:
        raise CallFailed(Failure.TIMEOUT, f"{server}: no answer within {seconds:.0f} s") from error
    except (httpx2.HTTPError, httpx2.InvalidURL) as error:
        raise connection_failure(server, error, is_timeout=False) from error
    if response.is_success:
        return
    try:
        body: object = msgspec.json.decode(response.content)
    except ValueError:
        body = None  # often a page for browsers
    raise status_failure(server, response.status_code, response.headers, body, access.secret)
