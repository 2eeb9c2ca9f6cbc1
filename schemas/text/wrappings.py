"""Finds a job that a tool has wrapped, such as in Kafka Connect's `{"schema": …, "payload": JOB}`."""

import json
from base64 import b64decode
from collections import deque
from collections.abc import Iterator
from contextlib import suppress

from codeconvoy.schemas.text.file_limits import parse_limited


def find_wrappings(value: object) -> tuple[str, ...]:
    """Return the layers around the first job inside a value, the innermost first; none if it has no job."""
    waiting = deque[tuple[object, tuple[str, ...]]]([(value, ())])
    while waiting:
        value, layers = waiting.popleft()
        if isinstance(value, dict) and isinstance(value.get("repository"), str):
            return layers
        waiting += ((inner, (layer, *layers)) for layer, inner in _unwrap(value))
    return ()


def _unwrap(value: object) -> Iterator[tuple[str, object]]:
    if isinstance(value, dict):
        yield from ((f"the field {name!r:.40}", inner) for name, inner in value.items())
    elif isinstance(value, list):
        yield from (("a list", inner) for inner in value)
    elif isinstance(value, str):
        with suppress(ValueError):
            yield "a string (encoded twice)", parse_limited(json.loads, value)
        with suppress(ValueError):
            yield "Base64", parse_limited(json.loads, b64decode(value, validate=True).decode())
