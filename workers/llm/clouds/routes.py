"""Converts requests between Anthropic's Messages API and the forms of Bedrock and Vertex AI.

Those two clouds name the model in the path. The proxy converts an agent's request to Anthropic's form when it
arrives, and back when it is sent, so all code in between sees only Anthropic's form.
"""

import re
from urllib.parse import quote, unquote, urlsplit

import msgspec

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.text import decoding
from codeconvoy.workers.llm.clouds.cloud import Cloud, Platform

MESSAGES = "/v1/messages"
COUNT = "/v1/messages/count_tokens"
_STREAMED = "invoke-with-response-stream"
_VERTEX_COUNT = "count-tokens"
_PATHS = {
    Platform.BEDROCK: re.compile(rf"/model/(?P<model>.+)/(?P<action>invoke|{_STREAMED}|count-tokens)"),
    Platform.VERTEX: re.compile(
        r"/projects/[^/]+/locations/[^/]+/publishers/anthropic/models/"
        r"(?P<model>[^/]+):(?P<action>rawPredict|streamRawPredict)"
    ),
}
_VERSIONS = {Platform.BEDROCK: "bedrock-2023-05-31", Platform.VERTEX: "vertex-2023-10-16"}
_MODEL = re.compile(r"\w[\w.:@/-]*", re.ASCII)
Fields = dict[str, msgspec.Raw]
"""A JSON object whose values stay as they were written."""


def has_own_routes(platform: Platform) -> bool:
    return platform in _PATHS


def from_cloud(platform: Platform, target: str, body: bytes) -> tuple[str, bytes]:
    """Convert an agent's request for Bedrock or Vertex AI to the path and body of Anthropic's own API.

    Project and region are dropped: the worker's settings decide about them, never an agent.

    Raises:
        BadInput: the request is not a model call.
    """
    if not has_own_routes(platform):
        return target, body
    path = urlsplit(target).path
    if (match := _PATHS[platform].fullmatch(path)) is None:
        raise BadInput(path, "the proxy does not forward it", "Only calls of models are forwarded")
    model = unquote(match["model"])
    action = match["action"]
    if model == _VERTEX_COUNT:
        return COUNT, body
    fields: dict[str, object] = {**_fields(body), "model": model}
    if action == "count-tokens":
        return COUNT, msgspec.json.encode(fields)
    return MESSAGES, msgspec.json.encode({**fields, "stream": action in (_STREAMED, "streamRawPredict")})


def model_in(body: bytes) -> str:
    """Return the model that a request in Anthropic's form names; empty if it has no body.

    Raises:
        BadInput: the name can't be part of a path.
    """
    if not body:
        return ""
    model = decoding.from_json(_fields(body).get("model", b"null"))
    if not isinstance(model, str) or not _MODEL.fullmatch(model) or ".." in model:
        raise BadInput("model", f"{model!r} is not a model id", "Use the id that the cloud lists")
    return model


def to_cloud(cloud: Cloud, project: str, path: str, body: bytes) -> tuple[str, bytes]:
    """Convert a request for Anthropic's own API to the path and body that Bedrock or Vertex AI expects.

    The path is relative to the cloud's base URL.

    Raises:
        BadInput: the cloud has no such endpoint.
    """
    if path not in (MESSAGES, COUNT):
        raise BadInput(path, "the cloud has no such endpoint", "Only calls of models are forwarded")
    model = model_in(body)
    fields = dict[str, object](_fields(body))
    is_stream = fields.get("stream") == msgspec.Raw(b"true")
    if path == MESSAGES:
        fields.setdefault("anthropic_version", _VERSIONS[cloud.platform])
    if cloud.platform is Platform.BEDROCK:
        if path == COUNT:
            action = "count-tokens"
        elif is_stream:
            action = _STREAMED
        else:
            action = "invoke"
        sent = {name: value for name, value in fields.items() if name not in ("model", "stream")}
        return f"/model/{quote(model, safe=':')}/{action}", msgspec.json.encode(sent)
    place = f"/projects/{quote(project, safe=':')}/locations/{cloud.region_of(model)}"
    models = f"{place}/publishers/anthropic/models"
    if path == COUNT:
        return f"{models}/{_VERTEX_COUNT}:rawPredict", body
    del fields["model"]
    action = "streamRawPredict" if is_stream else "rawPredict"
    return f"{models}/{quote(model, safe='@')}:{action}", msgspec.json.encode(fields)


def _fields(body: bytes) -> Fields:
    try:
        return decoding.from_json(body, type=Fields)
    except (msgspec.DecodeError, RecursionError) as error:
        raise BadInput("body", f"it is not a JSON object: {error}", "Send JSON") from error
