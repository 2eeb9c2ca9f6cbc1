"""Chooses the address, authentication and headers of a role's model server.

Model providers, the proxy of coding agents, the startup check and `convoy doctor` all use `access_of`.
"""

import re
import shlex
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from urllib.parse import urlsplit

import msgspec

from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.roles import Role
from codeconvoy.schemas.text import decoding
from codeconvoy.workers.llm.clouds.cloud import TITLES, Cloud, Platform, cloud_of
from codeconvoy.workers.llm.clouds.credentials import RenewedCredentials, TokenSource, check_extra
from codeconvoy.workers.llm.clouds.routes import has_own_routes
from codeconvoy.workers.llm.provider import Credentials, key_variable
from codeconvoy.workers.llm.providers.tls import DEFAULT_TLS, Tls, ssl_context

VERSIONS: Mapping[str, str] = {"anthropic": "/v1", "openai": "/v1", "gemini": "/v1beta"}
"""The first part of all paths, by provider."""
NO_KEY = "none"
"""The value of the option `key` with which no key is sent."""
SUBSCRIPTIONS = ("$CLAUDE_CODE_OAUTH_TOKEN", "$CODEX_ACCESS_TOKEN")
"""The names of the accounts whose token only the vendor's own program may send."""
_URLS = {
    "anthropic": "https://api.anthropic.com/v1",
    "openai": "https://api.openai.com/v1",
    "gemini": "https://generativelanguage.googleapis.com/v1beta",
}
_HEADER = re.compile(r"([\w!#$%&'*+.^`|~-]+) *:[ \t]*([ -~]*)", re.ASCII)


class _Connection(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An account's query parameters, token source and TLS files. They may hold secrets.

    So they are passed on as one JSON entry of the `Credentials`.
    """

    query: Mapping[str, str] = {}
    source: TokenSource | None = None
    tls: Tls = DEFAULT_TLS


@dataclass(frozen=True, slots=True)
class Account:
    """The user's access to a model server: its URL, with a key, token, headers or a cloud's credentials."""

    name: str
    """The value of the option `key` that selects the secrets."""
    url: str = field(default="", repr=False)
    """The server's base URL; empty for the vendor's server."""
    key: str = field(default="", repr=False)
    token: str = field(default="", repr=False)
    """A bearer token."""
    headers: str = field(default="", repr=False)
    """Lines of `Name: value`."""
    unsupported: str = ""
    """The name of a setting that selects a kind of access which the worker does not support."""
    remedy: str = ""
    """What to do about `unsupported`."""
    query: Mapping[str, str] = field(default_factory=dict, repr=False)
    """Parameters of every request, such as Azure's `api-version`."""
    source: TokenSource | None = field(default=None, repr=False)
    """The source of credentials that expire."""
    tls: Tls = field(default=DEFAULT_TLS, repr=False)
    cloud: Cloud | None = None
    model: str = ""
    """The deployment for roles that name no model."""

    @property
    def credentials(self) -> Credentials:
        """The secrets that are set, under the names by which `access_of` finds them."""
        named = {self.name: self.key, f"{self.name}:token": self.token, f"{self.name}:headers": self.headers}
        connection = _Connection(query=self.query, source=self.source, tls=self.tls)
        if connection != _Connection():
            named[f"{self.name}:connection"] = msgspec.json.encode(connection).decode()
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
    query: Mapping[str, str] = field(default_factory=dict, repr=False)
    renewed: RenewedCredentials | None = field(default=None, repr=False)
    token_headers: tuple[str, ...] = ()
    """The headers that get a renewed token, besides `authorization`."""
    tls: Tls = field(default=DEFAULT_TLS, repr=False)
    cloud: Cloud | None = None


class MissingKey(BadInput):
    """A role's server needs a key, and none is set."""


def access_of(role: Role, credentials: Credentials) -> ServerAccess:
    """Return the URL and the authentication for a role's model server. One with a `base_url` may need no key.

    Raises:
        BadInput: the key is missing, a key or header can't be sent over HTTP, or a library is missing.
    """
    name = role.options.get("key", role.provider)
    place = f"roles.{role.name}"
    key, token, lines = (credentials.get(f"{name}{part}", "") for part in ("", ":token", ":headers"))
    remedy = f"Set the key {name!r} where this process starts ({key_variable(name)})"
    if name in SUBSCRIPTIONS:
        reason = "a subscription's token is only for its vendor's coding agent"
        raise BadInput(f"{place}.options.key", reason, "Use an API key or a cloud account")
    connection = decoding.from_json(credentials.get(f"{name}:connection", "{}"), type=_Connection)
    source = connection.source
    cloud = cloud_of(role)
    _check_libraries(cloud, source, f"{place}.provider")
    if connection.tls.certificate:
        ssl_context(connection.tls)
    # The agents' own settings may name a server that takes no key.
    is_keyless = name == NO_KEY or ("base_url" in role.options and name.startswith(("$", "~")))
    needs_key = not is_keyless and ("key" in role.options or "base_url" not in role.options)
    if needs_key and not (key or token or lines or source):
        raise MissingKey(f"{place}.provider", f"there is no key {name!r} for {role.provider!r}", remedy)
    if not re.fullmatch(r"[!-~]*", key + token):  # the HTTP client would quote it in its error
        reason = f"the key {name!r} has invalid characters, such as spaces or typographic quotes"
        raise BadInput(f"{place}.provider", reason, remedy)
    headers = {
        **key_headers(role.provider, key),
        **({"authorization": f"Bearer {token}"} if token else {}),
        **_parse_headers(lines.splitlines(), key_variable(name, "CUSTOM_HEADERS")),
        **_parse_headers(_listed(role.options.get("headers", "")), f"{place}.options.headers"),
    }
    renewed = RenewedCredentials(source) if source else None
    # Claude Code sends the key of `apiKeyHelper` in both headers.
    token_headers = ("x-api-key",) if source and not source.library and role.provider == "anthropic" else ()
    return ServerAccess(
        url_of(role),
        token or key,
        headers,
        query=connection.query,
        renewed=renewed,
        token_headers=token_headers,
        tls=connection.tls,
        cloud=cloud,
    )


def _check_libraries(cloud: Cloud | None, source: TokenSource | None, place: str) -> None:
    if cloud is not None and cloud.platform is Platform.BEDROCK:  # its streams need it, even with an API key
        check_extra("aws", place, TITLES[cloud.platform])
    elif cloud is not None and source is not None and source.library:
        check_extra(source.library, place, TITLES[cloud.platform])


def _listed(option: str) -> list[str]:
    """Return the items of an option that is a list; a single text is one item."""
    try:
        items = shlex.split(option)
    except ValueError:
        return [option]
    if shlex.join(items) == option:
        return items
    return [option]


def _parse_headers(lines: Iterable[str], source: str) -> dict[str, str]:
    headers = {}
    for number, line in enumerate(filter(None, map(str.strip, lines)), start=1):
        if (match := _HEADER.fullmatch(line)) is None:
            raise BadInput(source, f"header {number} is not valid", 'Write "Name: value", in ASCII')
        headers[match[1].lower()] = match[2]
    return headers


def url_of(role: Role) -> str:
    """Return the address of a role's server, with the version of its API."""
    url = role.options.get("base_url", _URLS[role.provider]).rstrip("/")
    version = VERSIONS[role.provider]
    if (cloud := cloud_of(role)) is not None and has_own_routes(cloud.platform):
        return url + version  # even if it ends so already: `ServerAuth` replaces this one
    if role.provider == "openai" or url.endswith(version):
        return url
    return url + version


def is_same_server(first: str, second: str) -> bool:
    try:
        return _origin(first) == _origin(second)
    except ValueError:
        return False


def _origin(url: str) -> tuple[str, str | None, int]:
    parts = urlsplit(url)
    return parts.scheme, parts.hostname, parts.port or (443 if parts.scheme == "https" else 80)


def key_headers(provider: str, key: str) -> Mapping[str, str]:
    if not key:
        return {}
    if provider == "anthropic":
        return {"x-api-key": key}
    if provider == "gemini":
        return {"x-goog-api-key": key}
    return {"authorization": f"Bearer {key}"}
