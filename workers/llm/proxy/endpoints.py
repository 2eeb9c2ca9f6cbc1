"""The endpoints of model APIs that agents may use, and what a request to them asks for."""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlsplit

import msgspec

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.text import decoding
from codeconvoy.workers.llm.provider import Forwarded
from codeconvoy.workers.llm.providers.dialect import GEMINI_CONFIG, GEMINI_LIMIT, LIMITS
from codeconvoy.workers.llm.providers.exchange import ReplyReader
from codeconvoy.workers.llm.providers.replies import Completion, GeneratedContent, MessagesReader, Response
from codeconvoy.workers.llm.providers.servers import VERSIONS

MAX_MODEL_CHARS = 200
_MODEL = re.compile(r"/models(/\w[\w.:@-]*){1,2}")
_MODEL_ACTION = re.compile(r"/models/(?P<model>\w[\w.-]*)(?P<action>:\w+)")
"""Matches the paths of Gemini's API, which name the model."""
_STREAM = ":streamGenerateContent"


@dataclass(frozen=True, slots=True)
class Endpoint:
    reader: Callable[[], ReplyReader] | None = None
    """Creates a reader for the endpoint's replies; None if its requests are free."""
    limits: tuple[str, ...] = ()
    """The fields that may limit the output tokens."""


ENDPOINTS: Mapping[str, Mapping[tuple[str, str], Endpoint]] = {
    "anthropic": {
        ("POST", "/messages"): Endpoint(MessagesReader, ("max_tokens",)),
        ("POST", "/messages/count_tokens"): Endpoint(),
        ("GET", "/models"): Endpoint(),
    },
    "openai": {
        ("POST", "/responses"): Endpoint(Response, ("max_output_tokens",)),
        ("POST", "/chat/completions"): Endpoint(Completion, LIMITS),
        ("GET", "/models"): Endpoint(),
    },
    "gemini": {
        ("POST", "/models:generateContent"): Endpoint(GeneratedContent, (GEMINI_LIMIT,)),
        ("POST", f"/models{_STREAM}"): Endpoint(GeneratedContent, (GEMINI_LIMIT,)),
        ("POST", "/models:countTokens"): Endpoint(),
        ("GET", "/models"): Endpoint(),
    },
}
"""The endpoints of each provider, relative to the API's version. Nothing else is forwarded."""


@dataclass(frozen=True, slots=True)
class ProxyRequest:
    endpoint: Endpoint
    method: str
    target: str
    """Path and query, below the version."""
    headers: Mapping[str, str]
    body: bytes
    document: Mapping[str, Any]
    """The body as JSON; empty without one."""
    model: str = ""
    """The requested model; empty if the request names none."""

    @property
    def limits(self) -> Mapping[str, int]:
        """The limits of output tokens that the request sets, by field."""
        config = self.document.get(GEMINI_CONFIG)
        fields = (
            config if isinstance(config, dict) and GEMINI_LIMIT in self.endpoint.limits else self.document
        )
        values = {name: fields.get(name) for name in self.endpoint.limits}
        return {name: number for name, number in values.items() if isinstance(number, int) and number > 0}

    @property
    def is_free(self) -> bool:
        return self.endpoint.reader is None

    @property
    def is_stream(self) -> bool:
        return bool(self.document.get("stream")) or _STREAM in self.target

    @property
    def lacks_usage(self) -> bool:
        """Whether this is a streamed Chat Completions request that does not ask for token counts."""
        is_chat = self.endpoint.reader is Completion
        return is_chat and self.is_stream and "stream_options" not in self.document


def read_request(api: str, method: str, path: str, headers: Mapping[str, str], body: bytes) -> ProxyRequest:
    """Parse a coding agent's HTTP request to a model API, and check that the proxy forwards its endpoint.

    Args:
        api: the provider whose API it is.
        method: the HTTP method.
        path: with the query, as the agent sent it.
        headers: the request's headers.
        body: decompressed.

    Raises:
        BadInput: the API has no such endpoint, or the body is not what it takes.
    """
    url = urlsplit(path)
    version = VERSIONS[api]
    below = url.path.removeprefix(version)
    endpoint = _endpoint(api, method, below) if url.path.startswith(f"{version}/") else None
    if endpoint is None:
        known = ", ".join(sorted({version + route for _, route in ENDPOINTS[api]}))
        raise BadInput(f"{method} {url.path}", "the proxy does not forward it", f"Use one of {known}")
    query = "&".join(
        parameter for parameter in url.query.split("&") if parameter and not parameter.startswith("key=")
    )
    target = below + (f"?{query}" if query else "")
    if method == "GET":
        return ProxyRequest(endpoint, method, target, headers, b"", {})
    try:
        document = decoding.from_json(body, type=dict[str, Any])
    except (msgspec.DecodeError, RecursionError) as error:
        raise BadInput("body", f"it is not a JSON object: {error}", "Send JSON") from error
    if _STREAM in target and "alt=sse" not in query:
        raise BadInput("alt", "only events are streamed", "Add ?alt=sse")
    in_path = _MODEL_ACTION.fullmatch(below)
    model = in_path["model"] if in_path else document.get("model")
    if not isinstance(model, str) or not 0 < len(model) <= MAX_MODEL_CHARS:
        raise BadInput("model", "the request names none", "Name the model")
    return ProxyRequest(endpoint, method, target, headers, body, document, model)


def reader_for(provider: str, sent: Forwarded) -> ReplyReader | None:
    """Return a new `ReplyReader` for a request's endpoint; None for a free one, such as counting tokens."""
    endpoint = _endpoint(provider, sent.method, urlsplit(sent.target).path)
    if endpoint is not None and endpoint.reader is not None:
        return endpoint.reader()
    return None


def _endpoint(api: str, method: str, path: str) -> Endpoint | None:
    route = path.rstrip("/")
    if method == "GET" and _MODEL.fullmatch(path):
        route = "/models"
    elif match := _MODEL_ACTION.fullmatch(path):
        route = f"/models{match['action']}"
    return ENDPOINTS[api].get((method, route))
