"""Checks the sizes of records and of commit metadata before they are sent to Kafka.

The limits that the codec applies when it encodes a value are stricter.
"""

from collections.abc import Mapping, Sequence

from codeconvoy.schemas.errors import TooLarge
from codeconvoy.schemas.topics import MAX_LARGE_MESSAGE_BYTES, MAX_LARGE_RECORD_BYTES, MAX_LETTER_BYTES
from codeconvoy.workers.runtime.bus.dead_letter import HEADER
from codeconvoy.workers.runtime.bus.protocol import Committed, Outgoing, TopicPartition

MAX_METADATA = 4_095
"""Characters of the metadata of a committed offset: brokers refuse more than 4,096 bytes."""
_BATCH_OVERHEAD = 512
"""An upper bound on the bytes that Kafka's framing adds to a record's key, headers and value."""


def key_bytes(key: str) -> bytes:
    """Encode a record's key for Kafka. This reverses `key_text` exactly, even for a key that is not UTF-8."""
    return key.encode("utf-8", "surrogateescape")


def key_text(key: bytes | None) -> str:
    """Decode a record's key. A missing key becomes the empty string.

    Bytes that are not UTF-8 become lone surrogates, so a foreign record neither crashes a reader nor loses
    its key.
    """
    if key is None:
        return ""
    return key.decode("utf-8", "surrogateescape")


def check_limits(outputs: Sequence[Outgoing], offsets: Mapping[TopicPartition, Committed] | None) -> None:
    """Check that records and offsets are within the broker's limits.

    Raises:
        TooLarge: a value, a record with its key and headers, or an offset's metadata is over its cap.
        ValueError: metadata is not plain ASCII (a client would refuse or cut it).
    """
    for output in outputs:
        # A dead letter holds a foreign record unchanged, even an oversized one.
        is_letter = HEADER in output.headers
        if len(output.value) > MAX_LARGE_RECORD_BYTES and not is_letter:
            raise TooLarge(
                f"{output.topic} {output.key!r}: {len(output.value)} bytes, over {MAX_LARGE_RECORD_BYTES}"
            )
        whole = len(output.value) + len(key_bytes(output.key)) + _BATCH_OVERHEAD
        for name, value in output.headers.items():
            whole += len(name.encode()) + len(value)
        if whole > (MAX_LETTER_BYTES if is_letter else MAX_LARGE_MESSAGE_BYTES):
            raise TooLarge(f"{output.topic} {output.key[:80]!r}: key and headers make it {whole} bytes")
    for partition, committed in (offsets or {}).items():
        if len(committed.metadata) > MAX_METADATA:
            raise TooLarge(f"{partition}: offset metadata of {len(committed.metadata)} characters")
        if not committed.metadata.isascii() or "\0" in committed.metadata:
            raise ValueError(f"{partition}: offset metadata must be ASCII without NUL")
