"""Records model calls as spans, by OpenTelemetry's GenAI conventions.

Each HTTP request is a span `chat MODEL`. A call without a request (a recorded reply, an open breaker) is an
event in the task's span. Neither prompts nor replies are recorded.
"""

from typing import override
from urllib.parse import urlsplit

from opentelemetry.trace import SpanKind

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.llm.provider import Call, CallFailed, Provider, ProviderWrapper, Reply, Stop
from codeconvoy.workers.runtime.bus.tracing import Attributes, Tracing

_PORTS = {"http": 80, "https": 443}
_FINISH = {
    Stop.FINISHED: "stop",
    Stop.EMPTY: "stop",
    Stop.TRUNCATED: "length",
    Stop.REFUSED: "content_filter",
    Stop.TOOLS: "tool_calls",
}


class TracedProvider(ProviderWrapper):
    """A provider that records a span for each request."""

    def __init__(self, provider: Provider, base_url: str, tracing: Tracing) -> None:
        """`base_url` is the server's; empty: the vendor's own."""
        super().__init__(provider)
        self._tracing = tracing
        self._server = _server(base_url)

    @override
    async def call(self, request: Call) -> Reply:
        asked = {**_asked(self.name, request), **self._server}
        with self._tracing.span(f"chat {request.model}", asked, SpanKind.CLIENT, _kind_of):
            try:
                reply = await self._provider.call(request)
            except CallFailed as failed:
                if failed.status:
                    self._tracing.note({"http.response.status_code": failed.status})
                raise
            self._tracing.note(_answered(reply))
            return reply


class WatchedProvider(ProviderWrapper):
    """A provider that adds an event to the current span if a call is not made, as when a breaker is open."""

    def __init__(self, provider: Provider, tracing: Tracing) -> None:
        super().__init__(provider)
        self._tracing = tracing

    @override
    async def call(self, request: Call) -> Reply:
        try:
            return await self._provider.call(request)
        except Unavailable as held:
            attributes = {"gen_ai.request.model": request.model, "error.type": type(held).__name__}
            self._tracing.event("convoy.call.held", attributes)
            raise


def _server(base_url: str) -> Attributes:
    url = urlsplit(base_url)
    if not url.hostname:
        return {}
    port = url.port or _PORTS.get(url.scheme)
    return {"server.address": url.hostname, **({"server.port": port} if port else {})}


def _kind_of(error: BaseException) -> str:
    if isinstance(error, CallFailed):
        return str(error.failure)
    return type(error).__name__


def _asked(provider: str, request: Call) -> Attributes:
    asked: dict[str, str | int | float] = {
        "gen_ai.operation.name": "chat",
        "gen_ai.provider.name": provider,
        "gen_ai.request.model": request.model,
        "gen_ai.output.type": "text" if request.json_schema is None else "json",
    }
    if request.sent_limit:
        asked["gen_ai.request.max_tokens"] = request.sent_limit
    if request.temperature is not None:
        asked["gen_ai.request.temperature"] = request.temperature
    if request.seed is not None:
        asked["gen_ai.request.seed"] = request.seed
    return asked


def _answered(reply: Reply) -> Attributes:
    return {
        "gen_ai.response.finish_reasons": [_FINISH[reply.stop]],
        "gen_ai.usage.input_tokens": reply.usage.tokens_in,
        "gen_ai.usage.cache_read.input_tokens": reply.usage.tokens_cached,
        "gen_ai.usage.output_tokens": reply.usage.tokens_out,
    }
