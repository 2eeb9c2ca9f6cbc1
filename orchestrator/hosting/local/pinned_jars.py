"""A jar that is pinned by its hash."""

from contextlib import suppress
from contextvars import ContextVar
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path

SHOWS_DOWNLOADS = ContextVar("shows_downloads", default=True)
"""Whether the present thread may print to stderr. In a program that uses the client, it may not."""


@dataclass(frozen=True, slots=True)
class Jar:
    """One of Kafka's jars, with its size and SHA-256, as a line of `kafka.lock` pins it."""

    path: str
    """The jar's path within a Maven repository."""
    size: int
    digest: str

    @property
    def name(self) -> str:
        return self.path.rpartition("/")[2]

    def matches(self, content: bytes) -> bool:
        return sha256(content).hexdigest() == self.digest


def read_intact(jar: Jar, path: Path) -> bytes | None:
    with suppress(OSError):
        if jar.matches(content := path.read_bytes()):
            return content
    return None
