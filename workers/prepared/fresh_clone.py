"""The place and the time of a run from scratch, which are as new as those of a `git clone`."""

import secrets
import time
from typing import Self

import msgspec


class FreshClone(msgspec.Struct, frozen=True):
    """A checkout that no other run has had. Its `prepare` and its commands share it."""

    path: str
    """The path in the sandbox. It is random, so that no agent can write it into a test."""
    made_ns: int
    """The modification time of all tracked files. What `prepare` writes is newer."""

    @classmethod
    def new(cls) -> Self:
        return cls(f"/fresh-clone-{secrets.token_hex(4)}", time.time_ns())
