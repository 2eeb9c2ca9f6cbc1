"""Dead letters: records that could not be handled, with the reason.

The value of a record on `dead-letters` is the raw bytes as they were; this record travels
beside them, Avro-encoded, in the header `dead-letter`, and in plain headers for other tools.
"""

import msgspec


class DeadLetter(msgspec.Struct, frozen=True, kw_only=True):
    """The origin of a record that could not be handled, and the reason."""

    topic: str
    partition: int
    offset: int
    reason: str
    """A `Flaw`, or `poison` for a task that kept killing its worker or could not be done."""
    detail: str
    attempts: int
    service: str
    """The process that gave up."""
    timestamp: int
    """Milliseconds since the epoch. Information only."""


RETRIED_TO = "retried-to"
"""The header that names where an operator has sent a dead letter for a retry."""
