"""Package mirrors and web proxies: where the user's package managers download from, and with which login."""

import re
from base64 import b64encode
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple, Self
from urllib.parse import unquote, urlsplit
from urllib.request import proxy_bypass_environment  # type: ignore[attr-defined]

DEFAULT_PORTS: Mapping[str, int] = {"http": 80, "https": 443}
PUBLIC_REGISTRIES = frozenset(
    {
        *("pypi.org", "files.pythonhosted.org", "registry.npmjs.org", "registry.yarnpkg.com"),
        *("proxy.golang.org", "sum.golang.org", "index.crates.io", "static.crates.io"),
        *("repo.maven.apache.org", "repo1.maven.org", "plugins.gradle.org", "services.gradle.org"),
        *("crates.io", "repo.yarnpkg.com", "rubygems.org", "index.rubygems.org", "api.nuget.org"),
    }
)
"""The package managers' defaults. A company's DNS may point these names to a cache with a private address."""
_INDEX = re.compile(r"/(?:\+?simple|index)/?\Z")
_WAY_UP = re.compile(r"(?:\A|[/\\])\.\.|%")


class WebOrigin(NamedTuple):
    """A web server."""

    scheme: str
    host: str
    port: int

    @classmethod
    def of(cls, url: str) -> Self:
        """Return the server of a URL.

        Raises:
            ValueError: it is no URL of HTTP or HTTPS.
        """
        parts = urlsplit(url)
        if parts.scheme not in DEFAULT_PORTS or not parts.hostname:
            raise ValueError("a URL must begin with http:// or https://")
        return cls(parts.scheme, parts.hostname, parts.port or DEFAULT_PORTS[parts.scheme])

    @property
    def address(self) -> str:
        """Host and port, as CONNECT takes them."""
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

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
    """Begins the paths of its index and its packages, and ends with a slash."""
    authorization: str = field(default="", repr=False)
    """The value of the Authorization header. It never enters a sandbox."""

    @classmethod
    def of(cls, url: str, authorization: str = "") -> Self:
        """Return the mirror with this index. Without `authorization`, the login in the URL is used."""
        path = _INDEX.sub("", unquote(urlsplit(url).path))  # packages are stored beside their index
        return cls(WebOrigin.of(url), f"{path.rstrip('/')}/", authorization or login_in(url))

    def __str__(self) -> str:
        return f"{self.origin}{self.path}"


@dataclass(frozen=True, slots=True)
class WebAccess:
    """How the worker reaches package repositories and the internet on behalf of a sandbox."""

    mirrors: tuple[Mirror, ...] = ()
    proxies: Mapping[str, str] = field(default_factory=dict, repr=False)
    """URLs under `http` and `https`, and the hosts that need no proxy under `no`."""
    certificates: tuple[str, ...] = ()
    """Files with certificate authorities that the user's tools trust."""

    def is_mirror(self, origin: WebOrigin) -> bool:
        """Return whether a server is a registry or a mirror. It is reached even if its address is private."""
        if origin.host in PUBLIC_REGISTRIES and origin.port == DEFAULT_PORTS["https"]:
            return True
        return any(mirror.origin.address == origin.address for mirror in self.mirrors)

    def has_login(self, origin: WebOrigin) -> bool:
        """Return whether the worker holds a login for a mirror on this server."""
        return any(mirror.authorization for mirror in self.mirrors if mirror.origin == origin)

    def authorization_for(self, method: str, origin: WebOrigin, target: str) -> str:
        """Return the Authorization header for a request; empty unless it downloads from a mirror.

        The same login may also publish packages, or use the server's other APIs. A sandbox may do neither.
        """
        path = unquote(target.partition("?")[0])
        if method not in ("GET", "HEAD") or _WAY_UP.search(path):
            return ""
        logins = {
            one.path: one.authorization for one in self.mirrors if one.origin == origin and one.authorization
        }
        return logins.get(max(filter(path.startswith, logins), key=len, default=""), "")

    def proxy_for(self, origin: WebOrigin) -> str:
        """Return the URL of the proxy that leads to a server; empty if it is reached directly."""
        if origin.is_local or proxy_bypass_environment(origin.address, self.proxies):
            return ""
        return self.proxies.get(origin.scheme, "")


def basic_login(user: str, password: str) -> str:
    """Return the Authorization header for a user and a password."""
    return f"Basic {b64encode(f'{user}:{password}'.encode()).decode()}"


def login_in(url: str) -> str:
    """Return the Authorization header for the login in a URL; empty if it has none."""
    parts = urlsplit(url)
    return (
        "" if parts.username is None else basic_login(unquote(parts.username), unquote(parts.password or ""))
    )
