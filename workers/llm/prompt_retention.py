"""The limits on the age and the size of stored conversations with models."""

from dataclasses import dataclass

KEEP_SECONDS = 7 * 24 * 3_600
KEEP_MEGABYTES = 1_024


@dataclass(frozen=True, slots=True)
class Keep:
    """The retention time and the size limit of the prompt store."""

    seconds: int = KEEP_SECONDS
    """The retention time; 0 turns the store off."""
    megabytes: int = KEEP_MEGABYTES
    """Limit on the compressed size of the whole fleet's store."""


KEEP = Keep()
