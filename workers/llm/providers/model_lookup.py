"""Asks a model server whether it knows a key and a model."""

import httpx2

from codeconvoy.schemas.roles import Role
from codeconvoy.workers.llm.provider import host_of
from codeconvoy.workers.llm.providers.http_errors import status_failure
from codeconvoy.workers.llm.providers.servers import ServerAccess
from codeconvoy.workers.llm.providers.transport import json_in, request_to, trusted


async def look_up(role: Role, access: ServerAccess, seconds: float) -> None:
    """Ask a role's server whether it knows the key and the model, without a call that costs anything.

    Raises:
        CallFailed: one is not known (`KEY`, or status 404), or there is no answer.
    """
    address = role.options.get("base_url")
    server = f"{role.provider} ({host_of(address)})" if address else role.provider
    headers = {"anthropic-version": "2023-06-01", **access.headers}
    url = f"{access.url}/models" + (f"/{role.model}" if role.model else "")
    async with request_to(server, seconds), httpx2.AsyncClient(timeout=None, verify=trusted()) as client:
        response = await client.get(url, headers=headers)
    if not response.is_success:
        raise status_failure(server, response.status_code, response.headers, json_in(response), access.secret)
