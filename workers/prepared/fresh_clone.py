"""Makes a check from scratch look like one in a new `git clone`: at a new path, and with new file times."""

import secrets
import time
from typing import Self

import msgspec


class FreshClone(msgspec.Struct, frozen=True):
    """The random path and the file time of the checkout in which a check runs from scratch.

    The run's `prepare` and its commands share them. No other run has had them.
    """

    path: str
    """The path in the sandbox. It is random, so that no agent can write it into a test."""
    made_ns: int
    """The modification time of all tracked files. What `prepare` writes is newer."""

    @classmethod
    def new(cls) -> Self:
        return cls(f"/fresh-clone-{secrets.token_hex(4)}", time.time_ns())
