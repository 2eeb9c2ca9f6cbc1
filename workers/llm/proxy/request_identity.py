"""Decides which requests are the same, so that an agent that begins again after a crash is not paid twice.

The same program in the same directory does not send the same bytes twice: it numbers its sessions and
messages, and shows the model how long its commands took. These differences are left out. Paths are not:
the replies hold them, so an agent must begin again at the same path.
"""

import re
from collections.abc import Mapping, Sequence
from hashlib import sha256
from typing import Any

import msgspec

from codeconvoy.workers.llm.proxy.conversation import PART_FIELDS, RequestPart

_UNREAD = frozenset(("metadata", "client_metadata", "prompt_cache_key", "safety_identifier", "user"))
"""Fields that name the session or the user. No model reads them."""
_BEGIN = r"(?:(?<!\w)|(?<=\\[nrt]))"
"""Matches the start of a word in JSON text, in which an escaped tab or newline ends with a letter."""
_TIME = r"\d\d?:\d\d(?::\d\d(?:\.\d+)?)?"
_NOISE = tuple(
    map(
        re.compile,
        (
            r"[0-9a-fA-F]{8}(?:-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}",
            r"Chunk ID: [0-9a-f]+",  # Codex numbers the outputs of commands.
            rf"{_BEGIN}(?:Jan|Feb|Mar|Apr|May|Jun|Jul|Aug|Sep|Oct|Nov|Dec) [ \d]\d\b",
            rf"{_BEGIN}\d{{4}}-\d\d-\d\d(?:[T ]{_TIME})?(?!\d)",
            rf"{_BEGIN}{_TIME}(?!\d)",
            rf"{_BEGIN}\d+(?:\.\d+)?(?= ?(?:[mµn]?s|secs?|seconds?|milliseconds?|minutes?)\b)",
            rf"{_BEGIN}0x[0-9a-fA-F]{{6,16}}\b",
        ),
    )
)
"""Matches text that differs between two runs of the same command: ids, dates, times, durations, memory
addresses."""


class Identities:
    """Hashes an agent's requests so that a restarted agent's requests get the same hashes as before.

    The hashes of repeated parts, such as earlier messages, are cached.
    """

    def __init__(self) -> None:
        self._known: dict[bytes, bytes] = {}
        """Maps each part's hash to the hash of that part without noise."""

    def of(self, target: str, document: Mapping[str, Any], parts: Sequence[RequestPart]) -> str:
        """Return a request's SHA-256 in hex, ignoring what differs between two runs: ids, times, durations.

        Args:
            target: path and query.
            document: the body.
            parts: the instructions, tools and messages of the body.
        """
        fields = {name: v for name, v in document.items() if name not in _UNREAD | PART_FIELDS}
        hashed = sha256(msgspec.json.encode((target, fields), order="sorted"))
        for part in parts:
            if part.digest not in self._known:
                self._known[part.digest] = sha256(without_noise(part.content.decode()).encode()).digest()
            hashed.update(self._known[part.digest])
        return hashed.hexdigest()


def without_noise(text: str) -> str:
    """Remove from a text what differs between two runs of a command: ids, dates, durations, addresses."""
    for pattern in _NOISE:
        text = pattern.sub("", text)
    return text
