"""A worker's model proxy in front of a scripted server, and a client in the place of an agent."""

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import httpx2
from prometheus_client import CollectorRegistry

from codeconvoy.orchestrator.fleet.redis_client import open_redis
from codeconvoy.schemas.job_spec import Budget
from codeconvoy.schemas.roles import Role, RoleKind
from codeconvoy.workers.credentials.redact import Redactor
from codeconvoy.workers.llm.metrics import ModelMetrics
from codeconvoy.workers.llm.provider import Origin
from codeconvoy.workers.llm.providers.servers import access_of
from codeconvoy.workers.llm.providers.tls import ssl_context
from codeconvoy.workers.llm.proxy.agent_calls import AgentCalls
from codeconvoy.workers.llm.proxy.model_proxy import ModelProxy
from codeconvoy.workers.llm.proxy.pause import Pause
from codeconvoy.workers.llm.safeguards.chain import Chain
from tests.support.fakes.budget_log import Log
from tests.support.models.llm_server import Asked, ModelServer
from tests.support.models.llm_shapes import APIS
from tests.support.waits import WAIT_SECONDS

KEY = "sk-the-real-key-0123456789abcdef"
PROXIED = (*APIS, "gemini")
PATHS = {"responses": "/v1/responses", "chat": "/v1/chat/completions", "messages": "/v1/messages"}
PROVIDERS = {"messages": "anthropic", "gemini": "gemini"}
LIMITS = {
    "responses": "max_output_tokens",
    "chat": "max_tokens",
    "messages": "max_tokens",
    "gemini": "maxOutputTokens",
}


@dataclass
class Client:
    """A client in a sandbox."""

    api: str
    http: httpx2.AsyncClient
    calls: AgentCalls

    def path(self, *, stream: bool = True) -> str:
        action = "streamGenerateContent?alt=sse" if stream else "generateContent"
        return PATHS.get(self.api, f"/v1beta/models/m:{action}")

    def body(self, text: str = "do it", *, stream: bool = True, **more: object) -> dict[str, Any]:
        if self.api == "gemini":
            config = {"temperature": 0, "maxOutputTokens": 100}
            return {"contents": [{"role": "user", "parts": [{"text": text}]}], "generationConfig": config}
        messages = [{"role": "user", "content": text}]
        limit = {"max_tokens": 100} if self.api != "responses" else {"max_output_tokens": 100}
        name = "input" if self.api == "responses" else "messages"
        return {"model": "m", name: messages, "stream": stream, **limit, **more}

    async def ask(self, text: str = "do it", *, stream: bool = True, **more: Any) -> httpx2.Response:
        return await self.http.post(self.path(stream=stream), json=self.body(text, stream=stream, **more))


@dataclass
class Place:
    server: ModelServer
    redis_url: str
    prefix: str
    directory: Path
    key: str = KEY
    budget: Budget = field(default_factory=Budget)
    log: Log = field(default_factory=Log)
    options: dict[str, str] = field(default_factory=lambda: {"price_in": "3", "price_out": "15"})
    can_resume: bool = False
    has_internet: bool = False
    seconds: float = 3_600.0
    pause: Pause = field(default_factory=Pause)
    reported: list[str] = field(default_factory=list)

    async def report(self, cause: str) -> None:
        self.reported.append(cause)

    @asynccontextmanager
    async def client(self, api: str, task: str = "t") -> AsyncIterator[Client]:
        """A worker that has just started, with the client of one task."""
        redis = open_redis(self.redis_url)
        registry = CollectorRegistry()
        redactor = Redactor(frozenset({KEY}))
        chain = Chain(
            redis, self.prefix, ModelMetrics(registry), time.monotonic, budget_log=self.log, redact=redactor
        )
        provider = PROVIDERS.get(api, "openai")
        url = self.server.url + ("/v1" if provider == "openai" else "")
        options = {"base_url": url, "breaker_seconds": "0.3", **self.options}
        role = Role("r", RoleKind.EDIT, "edits", provider, model="m", options=options)
        proxy = ModelProxy(
            role,
            access_of(role, {role.provider: self.key}),
            chain,
            has_internet=self.has_internet,
            pause=self.pause,
        )
        path = self.directory / f"{task}.sock"
        http = httpx2.AsyncClient(
            transport=httpx2.AsyncHTTPTransport(uds=str(path), verify=ssl_context()),
            base_url="http://proxy",
            headers={"x-api-key": "none"},
            timeout=WAIT_SECONDS,
        )
        try:
            async with (
                proxy.open(
                    Origin("w", "j", task, 1, self.budget),
                    path,
                    self.seconds,
                    self.report,
                    can_resume=self.can_resume,
                ) as calls,
                http,
            ):
                yield Client(api, http, calls)
        finally:
            await proxy.close()
            await redis.aclose()


def limit_of(asked: Asked) -> int:
    """Return the limit of output tokens that reached the server."""
    return int(asked.body.get("generationConfig", asked.body)[LIMITS[asked.api]])


def run(place: Place, test: Callable[[], Awaitable[None]]) -> None:
    async def bounded() -> None:
        async with asyncio.timeout(WAIT_SECONDS):
            await test()

    with place.server:
        asyncio.run(bounded())
