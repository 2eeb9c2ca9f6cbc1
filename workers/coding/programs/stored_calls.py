"""Reads the model calls that a coding agent has written to its session files."""

from collections.abc import Iterator
from typing import NamedTuple

from codeconvoy.schemas.job_spec import MODEL_NAME
from codeconvoy.workers.coding.programs.printed_events import search_line
from codeconvoy.workers.llm.usage import Surcharges, Tokens, percent_of, valid_tokens
from codeconvoy.workers.presets.event_paths import EventPaths


class StoredCall(NamedTuple):
    """One model call of an agent or a subagent, with its tokens, as a session file records it."""

    id: str
    model: str
    tokens: Tokens


def stored_calls(lines: bytes, paths: EventPaths | None) -> Iterator[StoredCall]:
    """Yield the calls in a part of a session file. Any program in the sandbox can write other lines."""
    if paths is None or not paths.call:
        return
    for line in lines.splitlines():
        match found := search_line(paths.call, line):
            case {
                "id": str(call_id),
                "model": str(model),
                "tokens": [into, cached, out, written, for_an_hour],
            }:
                tokens = valid_tokens(into, cached, out, written)
                if tokens and isinstance(for_an_hour, int) and MODEL_NAME.fullmatch(model):
                    written_1h = max(0, min(for_an_hour, tokens.written))
                    surcharges = Surcharges(written_1h=written_1h, percent=percent_of(found))
                    yield StoredCall(call_id, model, Tokens(into, cached, out, written, surcharges))
