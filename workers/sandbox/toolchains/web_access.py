"""How the worker reaches package repositories for a sandbox: through which proxy, with which login."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from urllib.parse import unquote
from urllib.request import proxy_bypass_environment  # type: ignore[attr-defined]

from codeconvoy.workers.ecosystems.catalog import gather
from codeconvoy.workers.ecosystems.mirrors import DEFAULT_PORTS, Mirror, WebOrigin

REGISTRIES = gather(lambda ecosystem: ecosystem.registries)
PUBLIC_REGISTRIES = frozenset(host for registry in REGISTRIES for host in registry.hosts)
"""The hosts of the public package registries. A company's DNS may resolve them to a private address."""
_WAY_UP = re.compile(r"(?:\A|[/\\])\.\.|%")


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
        return any(mirror.authorization for mirror in self.mirrors if mirror.origin == origin)

    def authorization_for(self, method: str, origin: WebOrigin, target: str) -> str:
        """Return the Authorization header for a request; empty unless it downloads from a mirror.

        The same login may also publish packages, or use the server's other APIs. A sandbox may do neither.
        """
        path = unquote(target.partition("?")[0])
        if method not in ("GET", "HEAD") or _WAY_UP.search(path):
            return ""
        logins = {
            mirror.path: mirror.authorization
            for mirror in self.mirrors
            if mirror.origin == origin and mirror.authorization
        }
        return logins.get(max(filter(path.startswith, logins), key=len, default=""), "")

    def proxy_for(self, origin: WebOrigin) -> str:
        """Return the URL of the proxy that leads to a server; empty if it is reached directly."""
        if origin.is_local or proxy_bypass_environment(origin.address, self.proxies):
            return ""
        return self.proxies.get(origin.scheme, "")
