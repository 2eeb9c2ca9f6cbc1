"""The first message to a model, with its system prompt."""

from collections.abc import Mapping
from dataclasses import dataclass

from codeconvoy.workers.llm.provider import Message


@dataclass(frozen=True, slots=True)
class Prompt:
    """The input for a model: a system prompt, the user message, and perhaps earlier messages and a schema."""

    system: str
    message: str
    json_schema: Mapping[str, object] | None = None
    files_left_out: int = 0
    """Number of the task's files that are left out of the prompt."""
    unmapped: int = 0
    """Files of the repository that are neither shown nor on the map."""
    before: tuple[Message, ...] = ()
    """The earlier messages of the conversation."""
