"""Decides which forge a remote is on, and which token is for it.

A token is only used for the host that the environment or `gh` names for it. A URL never chooses one, since
anybody who submits a job can choose the URL.
"""

import re
import shutil
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from urllib.parse import urlsplit

from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.git.forge.protocol import RepositoryName
from codeconvoy.workers.git.remotes import without_login
from codeconvoy.workers.git.transfer import GitServer
from codeconvoy.workers.run_program import run_program

GITHUB = "https://github.com"
_CLOUD_TOKENS = ("GH_TOKEN", "GITHUB_TOKEN")
_SERVER_TOKENS = ("GH_ENTERPRISE_TOKEN", "GITHUB_ENTERPRISE_TOKEN")
_GH_SECONDS = 30.0
_NAME = re.compile(r"(?!\.\.?/)([\w.-]+)/(?!\.\.?\Z)([\w.-]+)", re.ASCII)
_TOKEN = re.compile(r"[!-~]+")


class ForgeKind(StrEnum):
    """The API that a forge has."""

    GITHUB = "GitHub"
    GITEA = "Gitea"


@dataclass(frozen=True, slots=True)
class _Address:
    """The parts of a URL, or of `user@host:path`."""

    scheme: str
    host: str
    port: int | None
    path: str

    @classmethod
    def of(cls, url: str) -> "_Address":
        parts = urlsplit(url if "://" in url else "ssh://" + url.replace(":", "/", 1))
        port = None if parts.port == {"https": 443, "http": 80}.get(parts.scheme) else parts.port
        return cls(parts.scheme, parts.hostname or "", port, parts.path.strip("/"))

    @property
    def is_web(self) -> bool:
        return self.scheme in ("http", "https")

    @property
    def authority(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{host}:{self.port}" if self.port else host


@dataclass(frozen=True, slots=True)
class ForgeHost:
    """A forge, and the token for it."""

    kind: ForgeKind
    url: str
    """The address of its pages, without a slash at the end."""
    token: str = field(repr=False)
    token_source: str
    """The variable or the program that the token is from, for messages."""
    ssh_host: str = ""
    """Another name under which it serves git."""

    @property
    def api(self) -> str:
        """The base URL of the REST API."""
        if self.kind is ForgeKind.GITEA:
            return f"{self.url}/api/v1"
        own = _Address.of(self.url)
        return f"https://api.{own.host}" if _is_cloud(own.host) else f"{self.url}/api/v3"

    def name_of(self, url: str) -> RepositoryName | None:
        """Return the repository that a remote's URL names; None if it is not on this forge."""
        own, other = _Address.of(self.url), _Address.of(url)
        if other.is_web:
            is_here = other.authority == own.authority and f"{other.path}/".startswith(_folder(own.path))
            path = other.path.removeprefix(_folder(own.path))
        else:
            is_here, path = other.host in (own.host, self.ssh_host), other.path
        found = _NAME.fullmatch(path.removesuffix(".git")) if is_here else None
        return RepositoryName(found[1], found[2]) if found else None

    def git_server(self, url: str) -> GitServer:
        """Return a remote with the token, if git reaches it at the very address that the token is for."""
        own, other = _Address.of(self.url), _Address.of(url)
        if (other.scheme, other.authority) != (own.scheme, own.authority):
            return GitServer(url)
        return GitServer(without_login(url), f"{own.scheme}://{own.authority}", self.token)


def find_host(url: str, environment: Mapping[str, str]) -> ForgeHost | None:
    """Return the forge that a remote is on; None if its host is no known forge.

    Raises:
        BadInput: the forge has no token, or a token is set without its host.
    """
    try:
        remote = _Address.of(url)
    except ValueError as error:
        raise BadInput("pull_request.remote", "its URL is invalid", "Correct its host and port") from error
    known = [host for host in _configured_hosts(environment) if host.name_of(url)]
    for host in known:
        if host.token:
            return _checked(host)
    # gh is logged in by host name, and only uses HTTPS.
    address = known[0].url if known else f"https://{remote.authority if remote.is_web else remote.host}"
    if not known or known[0].kind is ForgeKind.GITHUB:
        ssh_host = known[0].ssh_host if known else ""
        token = _token_of_gh(_Address.of(address).authority, environment)
        host = ForgeHost(ForgeKind.GITHUB, address, token, "gh auth token", ssh_host)
        if token and host.name_of(url):
            return _checked(host)
    if known:
        login = ", or run `gh auth login`" if known[0].kind is ForgeKind.GITHUB else ""
        remedy = f"Set {known[0].token_source}{login}. On a standing fleet, the git worker needs it, too"
        raise BadInput("pull_request", f"there is no token for {known[0].url}", remedy)
    _check_tokens_have_hosts(remote, environment)
    return None


def _configured_hosts(environment: Mapping[str, str]) -> Iterator[ForgeHost]:
    """Yield the forges that the environment names, each with its token, which may be empty."""

    def host(kind: ForgeKind, url: str, names: tuple[str, ...], ssh_host: str = "") -> ForgeHost:
        name = next((name for name in names if environment.get(name)), names[0])
        return ForgeHost(kind, url, environment.get(name, "").strip(), name, ssh_host)

    if gitea := _setting(environment, "GITEA_INSTANCE_URL"):
        ssh_host = environment.get("GITEA_INSTANCE_SSH_HOST", "").partition(":")[0].lower()
        yield host(ForgeKind.GITEA, gitea, ("GITEA_TOKEN",), ssh_host)
    cloud_tokens: tuple[str, ...] = _CLOUD_TOKENS
    if (named := _setting(environment, "GH_HOST")) not in ("", GITHUB):
        is_cloud = _is_cloud(_Address.of(named).host)
        yield host(ForgeKind.GITHUB, named, _CLOUD_TOKENS if is_cloud else _SERVER_TOKENS)
        cloud_tokens = () if is_cloud else cloud_tokens
    # In a workflow, these variables hold the token of the server that runs it.
    if (runner := _setting(environment, "GITHUB_SERVER_URL")) not in ("", GITHUB):
        kind = ForgeKind.GITEA if environment.get("GITEA_ACTIONS") else ForgeKind.GITHUB
        yield host(kind, runner, _CLOUD_TOKENS)
        cloud_tokens = ()
    if cloud_tokens:
        yield host(ForgeKind.GITHUB, GITHUB, cloud_tokens, "ssh.github.com")
    else:
        yield ForgeHost(ForgeKind.GITHUB, GITHUB, "", "GH_HOST=github.com", "ssh.github.com")


def _setting(environment: Mapping[str, str], name: str) -> str:
    """Read a variable that holds a host or a URL, as a URL."""
    if not (value := environment.get(name, "").strip()):
        return ""
    try:
        address = _Address.of(value if "://" in value else f"https://{value}")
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
        reason = f"`gh auth token` has failed: {type(error.__cause__ or error).__name__}"
        raise BadInput("pull_request", reason, "Unlock its keyring, or set GH_TOKEN") from error
    return "" if done.status else done.stdout.decode(errors="replace").strip()


def _checked(host: ForgeHost) -> ForgeHost:
    if not _TOKEN.fullmatch(host.token):  # the HTTP client's own error would quote it
        raise BadInput(host.token_source, "the token holds spaces or other than ASCII", "Copy it again")
    return host


def _check_tokens_have_hosts(remote: _Address, environment: Mapping[str, str]) -> None:
    """Refuse to only push if the user has set a token, and so expects a pull request."""
    for token, variable in (
        ("GITEA_TOKEN", "GITEA_INSTANCE_URL"),
        *((one, "GH_HOST") for one in _SERVER_TOKENS),
    ):
        if environment.get(token) and not environment.get(variable):
            url = f"{remote.scheme}://{remote.authority}" if remote.is_web else f"https://{remote.host}"
            reason = f"it is not set, so {token} is sent to no host"
            raise BadInput(variable, reason, f"If the token is for this remote, set {variable}={url}")


def _is_cloud(host: str) -> bool:
    return host == "github.com" or host.endswith(".ghe.com")


def _folder(path: str) -> str:
    return f"{path}/" if path else ""
