"""Package mirrors: where the user's package managers download from, and with which login."""

import re
from base64 import b64encode
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple, Self
from urllib.parse import unquote, urlsplit

DEFAULT_PORTS: Mapping[str, int] = {"http": 80, "https": 443}
_INDEX = re.compile(r"/(?:\+?simple|index)/?\Z")


class WebOrigin(NamedTuple):
    """The scheme, host and port of a web server."""

    scheme: str
    host: str
    port: int

    @classmethod
    def of(cls, url: str) -> Self:
        """Return the server of a URL.

        Raises:
            ValueError: it is not an HTTP or HTTPS URL.
        """
        parts = urlsplit(url)
        if parts.scheme not in DEFAULT_PORTS or not parts.hostname:
            raise ValueError("a URL must begin with http:// or https://")
        return cls(parts.scheme, parts.hostname, parts.port or DEFAULT_PORTS[parts.scheme])

    @property
    def address(self) -> str:
        """Host and port, as CONNECT takes them."""
        if ":" in self.host:
            return f"[{self.host}]:{self.port}"
        return f"{self.host}:{self.port}"

    @property
    def authority(self) -> str:
        """The value of the Host header."""
        return self.address.removesuffix(f":{DEFAULT_PORTS[self.scheme]}")

    @property
    def is_local(self) -> bool:
        """Whether the server is on the worker's own loopback."""
        return self.host in ("localhost", "127.0.0.1")

    def __str__(self) -> str:
        return f"{self.scheme}://{self.authority}"


@dataclass(frozen=True, slots=True)
class Mirror:
    """A package repository that the user has configured."""

    origin: WebOrigin
    path: str
    """The path prefix of the mirror's index and packages. It ends with a slash."""
    authorization: str = field(default="", repr=False)
    """The value of the Authorization header. It never enters a sandbox."""
    files: str = ""
    """Set if only projects in one language may reach the mirror: see `PackageRegistry.files`."""

    @classmethod
    def of(cls, url: str, authorization: str = "") -> Self:
        """Return the mirror whose package index is at `url`.

        Without `authorization`, the login in the URL is used.
        """
        path = _INDEX.sub("", unquote(urlsplit(url).path))  # packages are stored beside their index
        return cls(WebOrigin.of(url), f"{path.rstrip('/')}/", authorization or login_in(url))

    def __str__(self) -> str:
        return f"{self.origin}{self.path}"


def basic_login(user: str, password: str) -> str:
    return f"Basic {b64encode(f'{user}:{password}'.encode()).decode()}"


def login_in(url: str) -> str:
    parts = urlsplit(url)
    if parts.username is None:
        return ""
    return basic_login(unquote(parts.username), unquote(parts.password or ""))
