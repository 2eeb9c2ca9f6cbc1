"""Asks a model server whether it knows a key and a model."""

import httpx2

from codeconvoy.schemas.roles import Role
from codeconvoy.workers.llm.provider import host_of
from codeconvoy.workers.llm.providers.http_errors import status_failure
from codeconvoy.workers.llm.providers.server_auth import ServerAuth
from codeconvoy.workers.llm.providers.servers import ServerAccess
from codeconvoy.workers.llm.providers.tls import ssl_context
from codeconvoy.workers.llm.providers.transport import json_in, request_to


async def look_up(role: Role, access: ServerAccess, seconds: float) -> None:
    """Ask a role's server whether it knows the key and the model, without a call that costs anything.

    The clouds have no such endpoint, so there the check ends once credentials are found.

    Raises:
        CallFailed: the key (`KEY`) or the model (status 404) is unknown, or the server does not respond.
    """
    address = role.options.get("base_url")
    server = f"{role.provider} ({host_of(address)})" if address else role.provider
    auth = ServerAuth(access, server)
    await auth.credentials()  # a command has a longer time limit than the server
    if access.cloud is not None:
        return
    url = f"{access.url}/models" + (f"/{role.model}" if role.model else "")
    client = httpx2.AsyncClient(timeout=None, verify=ssl_context(access.tls), auth=auth)
    async with request_to(server, seconds), client:
        response = await client.get(url, headers={"anthropic-version": "2023-06-01"})
    if not response.is_success:
        raise status_failure(server, response.status_code, response.headers, json_in(response), access.secret)
