"""Adds credentials to each request to a model server, and converts it for Bedrock or Vertex AI if needed."""

import re
from collections.abc import AsyncGenerator, AsyncIterator
from typing import override
from urllib.parse import unquote, urlsplit

import httpx2
lazy from botocore.auth import SigV4Auth
lazy from botocore.awsrequest import AWSRequest
lazy from botocore.credentials import Credentials

from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.workers.llm.clouds import event_stream
from codeconvoy.workers.llm.clouds.cloud import Platform
from codeconvoy.workers.llm.clouds.credentials import AccessGrant
from codeconvoy.workers.llm.clouds.routes import has_own_routes, model_in, to_cloud
from codeconvoy.workers.llm.provider import CallFailed, Failure
from codeconvoy.workers.llm.providers.servers import ServerAccess, is_same_server

_SDK_HEADERS = re.compile(
    r"host|accept.*|content-.*|connection|user-agent|x-stainless-.*|anthropic-version|openai-(organization|project)"
)
_CLOUD_HEADERS = ("x-amz", "x-goog-user-project", "x-vertex-")
"""Prefixes of the headers that choose guardrails, tiers and the payer. Only the worker may set them."""
_AWS_SERVICES = {Platform.BEDROCK: "bedrock", Platform.MANTLE: "bedrock-mantle"}
_AWS_REFUSAL = re.compile(
    r"ExpiredToken|UnrecognizedClient|InvalidSignature|InvalidClientTokenId"
    r"|token (included in the request )?(is|has) (expired|invalid)|API Key is valid",
    re.IGNORECASE,
)
"""Matches AWS's errors for invalid credentials. Status 403 alone may also mean a missing permission."""


class NoCredentials(CallFailed):
    """The command or library that provides an account's credentials has failed."""

    def __init__(self, server: str, error: Unavailable) -> None:
        super().__init__(Failure.CONNECTION, str(error), server=server, code="no_credentials", is_sent=False)
        self.error = error


class ServerAuth(httpx2.Auth):
    """Adds credentials to each HTTP request to a model server.

    If the server refuses them and they can be renewed, the request is repeated with new ones.
    """

    def __init__(self, access: ServerAccess, server: str, *, is_sdk: bool = False) -> None:
        """`server` is named in errors. An SDK adds headers from variables that may be meant for another."""
        self._access = access
        self._server = server
        self._is_sdk = is_sdk

    async def guard_redirect(self, request: httpx2.Request) -> None:
        """Remove the secrets from a request that an SDK has redirected to another server."""
        if request.extensions.get("server") != request.url.netloc or not (
            request.url.scheme == "https" or is_same_server(str(request.url), self._access.url)
        ):
            for name in [name for name in request.headers if not _SDK_HEADERS.fullmatch(name)]:
                del request.headers[name]

    async def credentials(self, refused: AccessGrant | None = None) -> AccessGrant | None:
        """Return short-lived credentials, newer than `refused` if possible; None with a fixed key.

        Raises:
            CallFailed: none can be obtained. The call may be retried, since the user can log in meanwhile.
        """
        try:
            if self._access.renewed:
                return await self._access.renewed.get(refused)
            return None
        except Unavailable as error:
            raise NoCredentials(self._server, error) from None

    @override
    async def async_auth_flow(
        self, request: httpx2.Request
    ) -> AsyncGenerator[httpx2.Request, httpx2.Response]:
        await request.aread()
        grant = await self.credentials()
        response = yield self._prepare(request, grant)
        if await self._is_refusal(response) and (renewed := await self.credentials(grant)) != grant:
            response = yield self._prepare(request, renewed)
        if await self._is_refusal(response):
            response.status_code = 401
        elif response.headers.get("content-type") == event_stream.CONTENT_TYPE:
            response.headers["content-type"] = "text/event-stream"
            assert isinstance(response.stream, httpx2.AsyncByteStream), "the client is asynchronous"
            response.stream = _EventStream(response.stream)

    async def _is_refusal(self, response: httpx2.Response) -> bool:
        cloud = self._access.cloud
        if response.status_code != 403 or cloud is None or not cloud.platform.is_aws:
            return response.status_code == 401
        await response.aread()
        return bool(_AWS_REFUSAL.search(f"{response.headers.get('x-amzn-errortype')} {response.text}"))

    def _prepare(self, request: httpx2.Request, grant: AccessGrant | None) -> httpx2.Request:
        access = self._access
        cloud = self._access.cloud
        try:
            url, body, region = self._route(request, grant)
        except BadInput as error:
            raise CallFailed(Failure.REJECTED, str(error), server=self._server, is_sent=False) from error
        headers = {
            name: value
            for name, value in request.headers.items()
            if name not in ("host", "content-length")
            and (_SDK_HEADERS.fullmatch(name) or not self._is_sdk)
            and not (cloud and name.startswith(_CLOUD_HEADERS))
        }
        if grant is not None and not grant.access_key:
            headers |= self._token_headers(grant)
        headers |= access.headers
        if cloud is not None and cloud.platform is Platform.BEDROCK:
            headers["accept-encoding"] = "identity"  # the event stream is read before httpx would unpack it
        full_url = url.copy_merge_params(access.query) if access.query else url
        sent = httpx2.Request(
            request.method,
            full_url,
            headers=headers,
            content=body or None,
            extensions={**request.extensions, "server": url.netloc},
        )
        if grant is not None and grant.access_key and cloud is not None:
            _sign(sent, grant, _AWS_SERVICES[cloud.platform], region)
        elif (login := urlsplit(access.url)).username or login.password:
            if self._is_sdk:  # as in the SDKs, a password in the URL replaces the key
                sent.headers.pop("x-api-key", None)
            next(
                httpx2.BasicAuth(unquote(login.username or ""), unquote(login.password or "")).auth_flow(sent)
            )
        return sent

    def _token_headers(self, grant: AccessGrant) -> dict[str, str]:
        headers = {"authorization": f"Bearer {grant.token}"}
        if grant.quota_project:
            headers["x-goog-user-project"] = grant.quota_project
        return headers | dict.fromkeys(self._access.token_headers, grant.token)

    def _route(self, request: httpx2.Request, grant: AccessGrant | None) -> tuple[httpx2.URL, bytes, str]:
        """Return the URL, the body and the region of a request."""
        cloud = self._access.cloud
        body = request.content
        if cloud is None or cloud.platform is Platform.FOUNDRY:
            return request.url, body, ""
        base = self._access.url.removesuffix("/v1")
        path = request.url.raw_path.decode().removeprefix(httpx2.URL(base).raw_path.decode().rstrip("/"))
        region = cloud.region_of(model_in(body))
        if base == cloud.address(cloud.region):
            base = cloud.address(region)
        if has_own_routes(cloud.platform):
            project = cloud.project or (grant.project if grant else "")
            if cloud.platform is Platform.VERTEX and not project:
                raise BadInput(
                    "project", "Google's credentials name no project", "Set ANTHROPIC_VERTEX_PROJECT_ID"
                )
            path, body = to_cloud(cloud, project, path.partition("?")[0], body)
        return httpx2.URL(base + path), body, region


def _sign(request: httpx2.Request, grant: AccessGrant, service: str, region: str) -> None:
    """Add AWS's Signature Version 4. Headers that a proxy on the way may change are not signed."""
    headers = {k: v for k, v in request.headers.items() if k.startswith(("host", "content-type", "x-amz"))}
    signed = AWSRequest(request.method, str(request.url), headers, request.content)
    keys = Credentials(grant.access_key, grant.secret_key, grant.token or None)
    SigV4Auth(keys, service, region).add_auth(signed)
    request.headers.update(dict(signed.headers.items()))


class _EventStream(httpx2.AsyncByteStream):
    def __init__(self, binary: httpx2.AsyncByteStream) -> None:
        self._binary = binary

    @override
    async def __aiter__(self) -> AsyncIterator[bytes]:
        async for event in event_stream.to_events(self._binary):
            yield event

    @override
    async def aclose(self) -> None:
        await self._binary.aclose()
