"""Decides which forge a remote is on, and which token is for it.

A token is only used for the host that the environment or `gh` names for it. A URL never chooses one, since
anybody who submits a job can choose the URL.
"""

import logging
import re
import shutil
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum
from functools import lru_cache
from typing import Self
from urllib.parse import urlsplit

from codeconvoy.schemas.errors import BadInput, NoAccess, Unavailable
from codeconvoy.workers.credentials.token_command import CACHE_SECONDS, RenewedToken, command_token
from codeconvoy.workers.forge.protocol import RepositoryName
from codeconvoy.workers.git.remote.access import Transport
from codeconvoy.workers.git.remote.remotes import without_login
from codeconvoy.workers.git.remote.transfer import GitServer
from codeconvoy.workers.git.transport.routes import GitLogin
from codeconvoy.workers.machine.run_program import run_program

GITHUB = "https://github.com"
GITLAB = "https://gitlab.com"
_CLOUD_TOKENS = ("GH_TOKEN", "GITHUB_TOKEN")
_SERVER_TOKENS = ("GH_ENTERPRISE_TOKEN", "GITHUB_ENTERPRISE_TOKEN")
_GITLAB_TOKENS = ("GITLAB_TOKEN", "GITLAB_ACCESS_TOKEN")
_GITLAB_HOSTS = ("GITLAB_HOST", "GITLAB_URI", "GL_HOST", "GITLAB_URL", "CI_SERVER_URL")
"""The variables of glab, of python-gitlab and of GitLab's CI. With any, the token is not for gitlab.com."""
_COMMAND = "_COMMAND"
"""The suffix of a variable that holds a command which prints the token, as in `GITEA_TOKEN_COMMAND`."""
_GH_SECONDS = 30.0
_SEGMENT = re.compile(r"(?!(?:\.\.?|-)\Z)[\w.-]+", re.ASCII)
_TOKEN = re.compile(r"[!-~]+")

logger = logging.getLogger(__name__)

type HostName = Callable[[str], str]
"""Returns the host that ssh connects to for `[user@]host`."""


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
        host = f"[{self.host}]" if ":" in self.host else self.host
        if self.port:
            return f"{host}:{self.port}"
        return host


def ssh_destination(url: str) -> str:
    """Return the `[user@]host` that git passes to ssh for a URL; empty for another protocol.

    The case is kept, since the aliases in ssh's configuration are case-sensitive.
    """
    if "://" not in url:
        return url.partition(":")[0]
    parts = urlsplit(url)
    if "ssh" in parts.scheme:
        return parts.netloc.removesuffix(f":{parts.port}")
    return ""


class ForgeKind(StrEnum):
    """The API that a forge has."""

    GITHUB = "GitHub"
    GITEA = "Gitea"
    GITLAB = "GitLab"


@dataclass(frozen=True, slots=True)
class ForgeHost:
    """A forge, and the token for it."""

    kind: ForgeKind
    url: str
    """The address of its pages, without a slash at the end."""
    token: RenewedToken = field(repr=False)
    token_source: str
    """The variable or the program that the token is from, for messages."""
    ssh_hosts: tuple[str, ...] = ()
    """Other names under which it serves git."""

    @property
    def api(self) -> str:
        if self.kind is not ForgeKind.GITHUB:
            return f"{self.url}/api/{'v1' if self.kind is ForgeKind.GITEA else 'v4'}"
        own = Address.of(self.url)
        if _is_cloud(own.host):
            return f"https://api.{own.host}"
        return f"{self.url}/api/v3"

    def name_of(self, url: str) -> RepositoryName | None:
        """Return the repository that a remote's URL names; None if it is not on this forge."""
        own = Address.of(self.url)
        other = Address.of(url)
        if other.is_web:
            is_here = other.authority == own.authority and f"{other.path}/".startswith(_folder(own.path))
            path = other.path.removeprefix(_folder(own.path))
        else:
            is_here = other.host in (own.host, *self.ssh_hosts)
            path = other.path
        parts = path.removesuffix(".git").split("/")
        *groups, name = parts
        has_owner = len(groups) == 1 or (bool(groups) and self.kind is ForgeKind.GITLAB)
        is_valid = is_here and has_owner and all(map(_SEGMENT.fullmatch, parts))
        if is_valid:
            return RepositoryName("/".join(groups), name)
        return None

    def with_alias(self, url: str, host_name: HostName | None) -> Self:
        """Return this forge with the host of `url` added to `ssh_hosts`, if that is an ssh alias for it."""
        if self.name_of(url) or not self.name_of(_resolved(url, host_name)):
            return self
        return replace(self, ssh_hosts=(*self.ssh_hosts, Address.of(url).host))

    def git_server(self, url: str, transport: Transport) -> GitServer:
        """Return a `GitServer` for `url`, with the token only if scheme, host and port are the forge's."""
        own = Address.of(self.url)
        other = Address.of(url)
        if (other.scheme, other.authority) != (own.scheme, own.authority):
            return GitServer(url, transport)
        user = "oauth2" if self.kind is ForgeKind.GITLAB else "x-access-token"
        login = GitLogin(f"{own.scheme}://{own.authority}", user, self.token)
        return GitServer(without_login(url), transport, login)


def find_host(
    url: str, environment: Mapping[str, str], host_name: HostName | None = None
) -> ForgeHost | None:
    """Return the forge that a remote is on; None if its host is not a known forge.

    Args:
        url: the remote.
        environment: names forges, and holds their tokens.
        host_name: resolves ssh's aliases. Only the remotes of a clone are resolved.

    Raises:
        BadInput: the forge has no token, or a token is set without its host.
    """
    try:
        Address.of(url)
    except ValueError as error:
        raise BadInput("pull_request.remote", "its URL is invalid", "Correct its host and port") from error
    if host := _host_of(url, environment):
        return host
    real = _resolved(url, host_name)
    if real != url and (host := _host_of(real, environment)):
        return replace(host, ssh_hosts=(*host.ssh_hosts, Address.of(url).host))
    _check_tokens_have_hosts(Address.of(real), environment)
    return None


def find_login(url: str, environment: Mapping[str, str]) -> GitLogin | None:
    """Return the token that the environment has for a URL; None if git is left to its own credentials."""
    try:
        if not Address.of(url).is_web or urlsplit(url).username:
            return None
        for host in _list_hosts(frozenset(environment.items())):
            if host.name_of(url) and environment.get(host.token_source, "").strip():
                return _checked(host).git_server(url, Transport()).login
    except (BadInput, ValueError) as error:  # only a job with a pull request fails for that, in `find_host`
        logger.info("git gets no token: %s", error)
    return None


@lru_cache(1)
def _list_hosts(environment: frozenset[tuple[str, str]]) -> tuple[ForgeHost, ...]:
    """Keep the hosts with their tokens, or each call of git would run a token's command."""
    return tuple(_configured_hosts(dict(environment)))


def forges_with_token(environment: Mapping[str, str]) -> list[str]:
    """Return the addresses of the forges for which the environment has a token."""
    hosts = (
        host for host in _configured_hosts(environment) if environment.get(host.token_source, "").strip()
    )
    return list(dict.fromkeys(host.url for host in hosts))


def canonical_name(url: str, environment: Mapping[str, str], host_name: HostName | None = None) -> str:
    """Return `host/owner/name` in lower case, which all URLs of a repository share. It needs no token."""
    real = _resolved(url, host_name)
    for host in _configured_hosts(environment):
        if name := host.name_of(url) or host.name_of(real):
            return f"{Address.of(host.url).host}/{name}".lower()
    address = Address.of(real)
    return f"{address.host}/{address.path}".lower().removesuffix(".git")


def _resolved(url: str, host_name: HostName | None) -> str:
    """Return a remote's URL with the real host in place of an alias of ssh."""
    destination = ssh_destination(url)
    remote = Address.of(url)
    name = host_name(destination) if host_name and destination else ""
    if name in ("", remote.host):
        return url
    return f"ssh://{replace(remote, host=name).authority}/{remote.path}"


def _host_of(url: str, environment: Mapping[str, str]) -> ForgeHost | None:
    known = [host for host in _configured_hosts(environment) if host.name_of(url)]
    for host in known:
        if environment.get(host.token_source, "").strip():
            return _checked(host)
    if not known or known[0].kind is ForgeKind.GITHUB:
        # gh is logged in by host name, and only uses HTTPS.
        remote = Address.of(url)
        authority = remote.authority if remote.is_web else remote.host
        address = known[0].url if known else f"https://{authority}"
        token = _token_of_gh(Address.of(address).authority, environment)
        ssh_hosts = known[0].ssh_hosts if known else ()
        host = ForgeHost(ForgeKind.GITHUB, address, _fixed(token), "gh auth token", ssh_hosts)
        if token and host.name_of(url):
            return _checked(host)
    if known:
        login = ", or run `gh auth login`" if known[0].kind is ForgeKind.GITHUB else ""
        remedy = f"Set {known[0].token_source}{login}. On a standing fleet, the git worker needs it, too"
        raise NoAccess("pull_request", f"there is no token for {known[0].url}", remedy)
    return None


def _configured_hosts(environment: Mapping[str, str]) -> Iterator[ForgeHost]:
    """Yield the forges that the environment names. The variable of a forge's token may be unset."""

    def host(kind: ForgeKind, url: str, names: tuple[str, ...], ssh_host: str = "") -> ForgeHost:
        source = _token_source(environment, names) or names[0]
        value = environment.get(source, "").strip()
        token = command_token(value, source) if source.endswith(_COMMAND) else _fixed(value)
        ssh_hosts = (ssh_host.partition(":")[0].lower(),) if ssh_host else ()
        return ForgeHost(kind, url, token, source, ssh_hosts)

    if gitea := url_setting(environment, "GITEA_INSTANCE_URL"):
        yield host(ForgeKind.GITEA, gitea, ("GITEA_TOKEN",), environment.get("GITEA_INSTANCE_SSH_HOST", ""))
    if _token_source(environment, _GITLAB_TOKENS):  # without a token, the branch is only pushed
        gitlab = next(filter(None, (url_setting(environment, name) for name in _GITLAB_HOSTS)), GITLAB)
        ssh_host = environment.get("GITLAB_SSH_HOST") or ("altssh.gitlab.com" if gitlab == GITLAB else "")
        yield host(ForgeKind.GITLAB, gitlab.removesuffix("/api/v4"), _GITLAB_TOKENS, ssh_host)
    cloud_tokens: tuple[str, ...] = _CLOUD_TOKENS
    if (named := url_setting(environment, "GH_HOST")) not in ("", GITHUB):
        is_cloud = _is_cloud(Address.of(named).host)
        yield host(ForgeKind.GITHUB, named, _CLOUD_TOKENS if is_cloud else _SERVER_TOKENS)
        cloud_tokens = () if is_cloud else cloud_tokens
    # In a workflow, these variables hold the token of the server that runs it.
    if (runner := url_setting(environment, "GITHUB_SERVER_URL")) not in ("", GITHUB):
        kind = ForgeKind.GITEA if environment.get("GITEA_ACTIONS") else ForgeKind.GITHUB
        yield host(kind, runner, _CLOUD_TOKENS)
        cloud_tokens = ()
    # If those variables are for another host, the remedy names the setting that changes it.
    yield host(ForgeKind.GITHUB, GITHUB, cloud_tokens or ("GH_HOST=github.com",), "ssh.github.com")


def _token_source(environment: Mapping[str, str], names: tuple[str, ...]) -> str:
    """Return the first of a token's variables that is set, preferring a command; empty if none is."""
    sources = (*(name + _COMMAND for name in names), *names)
    return next((name for name in sources if environment.get(name, "").strip()), "")


def _fixed(token: str) -> RenewedToken:
    return RenewedToken(lambda: token, CACHE_SECONDS)


def url_setting(environment: Mapping[str, str], name: str) -> str:
    """Read a variable that holds a host or a URL, as a URL."""
    if not (value := environment.get(name, "").strip()):
        return ""
    try:
        address = Address.of(value if "://" in value else f"https://{value}")
    except ValueError:
        address = None
    if address is None or not address.is_web or not address.host:
        raise BadInput(name, "it is neither a host nor a URL of HTTP or HTTPS", "Correct or unset it")
    return f"{address.scheme}://{address.authority}/{address.path}".rstrip("/")


def _token_of_gh(host: str, environment: Mapping[str, str]) -> str:
    """Return the token with which gh is logged in to a host; empty if it is not."""
    if (program := shutil.which("gh", path=environment.get("PATH", ""))) is None:
        return ""
    # gh would answer with one of these variables for any host.
    own = {key: value for key, value in environment.items() if key not in (*_CLOUD_TOKENS, *_SERVER_TOKENS)}
    own |= {"GH_NO_UPDATE_NOTIFIER": "1", "GH_PROMPT_DISABLED": "1"}
    try:
        done = run_program([program, "auth", "token", f"--hostname={host}"], _GH_SECONDS, environment=own)
    except OSError as error:
        reason = f"`gh auth token` failed: {type(error.__cause__ or error).__name__}"
        raise NoAccess("pull_request", reason, "Unlock its keyring, or set GH_TOKEN") from error
    if done.status:
        return ""
    return done.stdout.decode(errors="replace").strip()


def _checked(host: ForgeHost) -> ForgeHost:
    try:
        token = host.token.get()
    except Unavailable as error:  # a job would wait for a command that may never work
        raise NoAccess(host.token_source, error.reason, error.remedy) from error
    if not _TOKEN.fullmatch(token):  # the HTTP client's own error would quote it
        raise NoAccess(
            host.token_source, "the token contains spaces or non-ASCII characters", "Copy it again"
        )
    return host


def _check_tokens_have_hosts(remote: Address, environment: Mapping[str, str]) -> None:
    """Refuse a token whose host is not set. Its user expects a pull request, and would get only a push."""
    for names, variable in ((("GITEA_TOKEN",), "GITEA_INSTANCE_URL"), (_SERVER_TOKENS, "GH_HOST")):
        if (token := _token_source(environment, names)) and not environment.get(variable):
            url = f"{remote.scheme}://{remote.authority}" if remote.is_web else f"https://{remote.host}"
            reason = f"it is not set, so the host for {token} is unknown"
            raise BadInput(variable, reason, f"If the token is for this remote, set {variable}={url}")


def _is_cloud(host: str) -> bool:
    return host == "github.com" or host.endswith(".ghe.com")


def _folder(path: str) -> str:
    if path:
        return f"{path}/"
    return ""
