"""Chooses the address, authentication and headers of a role's model server.

Model providers, the proxy of coding agents, the startup check and `convoy doctor` all use `access_of`.
"""

import re
import shlex
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.roles import Role
from codeconvoy.workers.llm.provider import Credentials, key_variable

if TYPE_CHECKING:  # every command imports this module, and few need an HTTP client
    import httpx2

VERSIONS: Mapping[str, str] = {"anthropic": "/v1", "openai": "/v1", "gemini": "/v1beta"}
"""The first part of all paths, by provider."""
NO_KEY = "none"
"""The value of the option `key` with which no key is sent."""
_URLS = {
    "anthropic": "https://api.anthropic.com/v1",
    "openai": "https://api.openai.com/v1",
    "gemini": "https://generativelanguage.googleapis.com/v1beta",
}
_HEADER = re.compile(r"([\w!#$%&'*+.^`|~-]+) *:[ \t]*([ -~]*)", re.ASCII)
_SDK_HEADERS = re.compile(
    r"host|accept.*|content-.*|connection|user-agent|x-stainless-.*|anthropic-version|openai-(organization|project)"
)


@dataclass(frozen=True, slots=True)
class Account:
    """A server, and the secrets that were configured for it."""

    name: str
    """The value of the option `key` that selects the secrets."""
    url: str = field(default="", repr=False)
    """Empty: the vendor's server."""
    key: str = field(default="", repr=False)
    token: str = field(default="", repr=False)
    """A bearer token."""
    headers: str = field(default="", repr=False)
    """Lines of `Name: value`."""
    unsupported: str = ""
    """A setting that selects a way to the model which the proxy does not have."""

    @property
    def credentials(self) -> Credentials:
        """The secrets that are set, under the names by which `access_of` finds them."""
        named = {self.name: self.key, f"{self.name}:token": self.token, f"{self.name}:headers": self.headers}
        # A secret from a file ends with a newline.
        return {name: secret.strip() for name, secret in named.items() if secret}


@dataclass(frozen=True, slots=True)
class ServerAccess:
    """The address of a role's server, and the authentication of its requests."""

    url: str = field(repr=False)
    """The base URL, with the API's version and without a trailing slash."""
    secret: str = field(default="", repr=False)
    """The key or token; empty if the server needs none."""
    headers: Mapping[str, str] = field(default_factory=dict, repr=False)
    """Sent with every request, by lower-case name. They hold the secret."""

    async def authenticate(self, request: "httpx2.Request") -> None:
        """Replace the credentials in an SDK's request by these.

        The SDKs add headers from environment variables that may be meant for another server, and take keys
        along when they follow a redirect.
        """
        headers, basic = dict(self.headers), request.headers.get("authorization", "")
        if "@" in urlsplit(self.url).netloc and basic.startswith("Basic "):
            headers.pop("x-api-key", None)  # as in the SDKs, a password in the URL replaces the key
            headers["authorization"] = basic
        for name in [name for name in request.headers if not _SDK_HEADERS.fullmatch(name)]:
            del request.headers[name]
        if is_same_server(str(request.url), self.url):
            request.headers.update(headers)


def access_of(role: Role, credentials: Credentials) -> ServerAccess:
    """Return how the server of a model's role is reached. A server with a `base_url` may need no key.

    Raises:
        BadInput: the key is missing, or a key or header can't be sent over HTTP.
    """
    name, place = role.options.get("key", role.provider), f"roles.{role.name}"
    key, token, lines = (credentials.get(f"{name}{part}", "") for part in ("", ":token", ":headers"))
    remedy = f"Set the key {name!r} where this process starts ({key_variable(name)})"
    needs_key = name != NO_KEY and ("key" in role.options or "base_url" not in role.options)
    if needs_key and not (key or token or lines):
        raise BadInput(f"{place}.provider", f"there is no key {name!r} for {role.provider!r}", remedy)
    if not re.fullmatch(r"[!-~]*", key + token):  # the HTTP client would quote it in its error
        reason = f"the key {name!r} has characters that no key has, such as spaces or typographic quotes"
        raise BadInput(f"{place}.provider", reason, remedy)
    headers = {
        **key_headers(role.provider, key),
        **({"authorization": f"Bearer {token}"} if token else {}),
        **_parse_headers(lines.splitlines(), key_variable(name, "CUSTOM_HEADERS")),
        **_parse_headers(_listed(role.options.get("headers", "")), f"{place}.options.headers"),
    }
    return ServerAccess(url_of(role), token or key, headers)


def _listed(option: str) -> list[str]:
    """Return the items of an option that is a list; a single text is one item."""
    try:
        items = shlex.split(option)
    except ValueError:
        return [option]
    return items if shlex.join(items) == option else [option]


def _parse_headers(lines: Iterable[str], source: str) -> dict[str, str]:
    headers = {}
    for number, line in enumerate(filter(None, map(str.strip, lines)), start=1):
        if (found := _HEADER.fullmatch(line)) is None:
            raise BadInput(source, f"header {number} is not valid", 'Write "Name: value", in ASCII')
        headers[found[1].lower()] = found[2]
    return headers


def url_of(role: Role) -> str:
    """Return the address of a role's server, with the version of its API."""
    url = role.options.get("base_url", _URLS[role.provider]).rstrip("/")
    version = VERSIONS[role.provider]
    return url if role.provider == "openai" or url.endswith(version) else url + version


def is_same_server(first: str, second: str) -> bool:
    """Return whether two URLs have the same scheme, host and port."""
    try:
        return _origin(first) == _origin(second)
    except ValueError:
        return False


def _origin(url: str) -> tuple[str, str | None, int]:
    parts = urlsplit(url)
    return parts.scheme, parts.hostname, parts.port or (443 if parts.scheme == "https" else 80)


def key_headers(provider: str, key: str) -> Mapping[str, str]:
    """Return the header that holds the key; none if there is no key."""
    if not key:
        return {}
    if provider == "anthropic":
        return {"x-api-key": key}
    return {"x-goog-api-key": key} if provider == "gemini" else {"authorization": f"Bearer {key}"}
