"""Keeps a fold engine's outputs of the last minute in Redis, to write them again if a broker loses them."""

from collections import deque
from collections.abc import Sequence

import msgspec

from codeconvoy.schemas.text import decoding
from codeconvoy.workers.runtime.bus.dead_letter import HEADER
from codeconvoy.workers.runtime.bus.protocol import Outgoing
from codeconvoy.workers.runtime.bus.record_limits import key_bytes, key_text

PREFIX = "!sent:"
"""The prefix of the numbered fields that hold recent outputs."""
MAX_BYTES = 16 * 1024 * 1024
"""The approximate limit for one partition. The oldest outputs are removed first."""


class _Sent(msgspec.Struct, frozen=True, array_like=True):
    """The Kafka records that one batch of the fold engine has written, and when."""

    at: int
    """Milliseconds since the epoch."""
    outputs: tuple[tuple[str, bytes, bytes, dict[str, bytes], int | None], ...]
    """Topic, key, value, headers and partition."""


class RecentOutputs:
    def __init__(self, seconds: float) -> None:
        """Keep outputs for `seconds`; 0 keeps none."""
        self._milliseconds = int(1000 * seconds)
        self._kept: deque[tuple[int, int, int]] = deque()
        """Number, time and size of each batch that is stored."""
        self._bytes = 0

    @property
    def fields(self) -> Sequence[str]:
        """The names of the Redis fields that hold the recently written records, the oldest first."""
        return [f"{PREFIX}{number}" for number, _, _ in self._kept]

    def take_over(self, field: str, value: bytes) -> None:
        kept = int(field.removeprefix(PREFIX)), _DECODER.decode(value).at, len(value)
        self._kept = deque(sorted((*self._kept, kept)))
        self._bytes += len(value)

    def outputs(self, stored: Sequence[bytes | None], now: int) -> list[Outgoing]:
        """Decode the `stored` values of the Redis `fields`, and return the records that have not expired."""
        batches = [_DECODER.decode(value) for value in stored if value is not None]
        recent = [batch for batch in batches if batch.at + self._milliseconds > now]
        return [
            Outgoing(topic, key_text(key), value, headers, partition)
            for batch in recent
            for topic, key, value, headers, partition in batch.outputs
        ]

    def has_expired(self, now: int) -> bool:
        return bool(self._kept) and self._kept[0][1] + self._milliseconds <= now

    def add(self, outputs: Sequence[Outgoing], now: int) -> dict[str, bytes | None]:
        """Return the Redis fields to write to keep these outputs. None deletes an expired field."""
        changes: dict[str, bytes | None] = {}
        # An operator would be shown a dead letter twice.
        whole = tuple(
            (output.topic, key_bytes(output.key), output.value, dict(output.headers), output.partition)
            for output in outputs
            if HEADER not in output.headers
        )
        if whole and self._milliseconds:
            number = self._kept[-1][0] + 1 if self._kept else 0
            raw = msgspec.msgpack.encode(_Sent(now, whole))
            changes[f"{PREFIX}{number}"] = raw
            self._kept.append((number, now, len(raw)))
            self._bytes += len(raw)
        while self._bytes > MAX_BYTES or self.has_expired(now):
            number, _, size = self._kept.popleft()
            self._bytes -= size
            changes[f"{PREFIX}{number}"] = None
        return changes


_DECODER = msgspec.msgpack.Decoder(decoding.analysed(_Sent))
