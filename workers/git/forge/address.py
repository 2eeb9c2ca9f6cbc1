"""Splits the URLs of remotes and of forges."""

from dataclasses import dataclass
from typing import Self
from urllib.parse import urlsplit


@dataclass(frozen=True, slots=True)
class Address:
    """The parts of a URL, or of `user@host:path`."""

    scheme: str
    host: str
    port: int | None
    path: str

    @classmethod
    def of(cls, url: str) -> Self:
        """Split a URL. Raises `ValueError` if its host or its port is invalid."""
        parts = urlsplit(url if "://" in url else "ssh://" + url.replace(":", "/", 1))
        port = None if parts.port == {"https": 443, "http": 80}.get(parts.scheme) else parts.port
        return cls(parts.scheme, parts.hostname or "", port, parts.path.strip("/"))

    @property
    def is_web(self) -> bool:
        return self.scheme in ("http", "https")

    @property
    def authority(self) -> str:
        """The host, and the port unless it is the default."""
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{host}:{self.port}" if self.port else host


def ssh_destination(url: str) -> str:
    """Return the `[user@]host` that git gives to ssh; empty for another protocol. ssh's aliases have case."""
    if "://" not in url:
        return url.partition(":")[0]
    parts = urlsplit(url)
    return parts.netloc.removesuffix(f":{parts.port}") if "ssh" in parts.scheme else ""
