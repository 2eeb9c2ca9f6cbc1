"""Fetches pinned jars from this machine, or from the Maven repository that the user's settings.xml names."""

import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from urllib.parse import unquote, urlsplit
from xml.etree.ElementTree import Element, ParseError

import httpx2
import tenacity
from filelock import FileLock
from packageurl.contrib.purl2url import DEFAULT_MAVEN_REPOSITORY
from rich.console import Console
from rich.progress import BarColumn, DownloadColumn, Progress, TimeRemainingColumn

from codeconvoy.orchestrator.hosting.local.pinned_jars import SHOWS_DOWNLOADS, Jar, read_intact
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.workers.credentials.tls_context import client_context
from codeconvoy.workers.ecosystems.jvm import parse_maven_files, server_login
from codeconvoy.workers.ecosystems.tool_settings import ToolSettings

ATTEMPTS = 3
_TIMEOUT = httpx2.Timeout(30.0, connect=10.0)
_CENTRAL = "central"


@dataclass(frozen=True, slots=True)
class MavenRepositories:
    """The places that Maven would look in."""

    local: Path
    mirror: str = field(default="", repr=False)
    """A URL, perhaps with a password. Empty: Maven Central itself."""
    headers: Mapping[str, str] = field(default_factory=dict, repr=False)
    """The mirror's login."""


def find_repositories(environment: Mapping[str, str]) -> MavenRepositories:
    """Read the user's settings, then those of the installed Maven. MVNW_REPOURL overrides their mirror.

    Raises:
        BadInput: a settings file can't be read.
    """
    user = ToolSettings(environment)
    settings = Element("settings")
    try:
        for file in parse_maven_files(user):
            settings.extend(file)
    except ParseError as error:
        raise BadInput("Maven's settings.xml", f"it is not valid XML: {error}", "Correct it") from error
    local = Path(settings.findtext("localRepository") or user.home / ".m2" / "repository")
    if url := environment.get("MVNW_REPOURL"):
        return MavenRepositories(local, url)
    mirror = _mirror_of_central(settings.findall("mirrors/mirror"))
    if mirror is None:
        return MavenRepositories(local)
    servers = (
        server
        for server in settings.findall("servers/server")
        if server.findtext("id") == mirror.findtext("id")
    )
    login = next(map(server_login, servers), "")
    headers = {"Authorization": login} if login else {}
    return MavenRepositories(local, mirror.findtext("url", ""), headers)


def _mirror_of_central(mirrors: Sequence[Element]) -> Element | None:
    """Choose as Maven does: a mirror of exactly this repository, else the first whose patterns match."""
    for mirror in sorted(mirrors, key=lambda mirror: mirror.findtext("mirrorOf") != _CENTRAL):
        patterns = {pattern.strip() for pattern in mirror.findtext("mirrorOf", "").split(",")}
        if patterns & {_CENTRAL, "*", "external:*"} and f"!{_CENTRAL}" not in patterns:
            return mirror
    return None


class _WrongContent(Exception):
    """A download differs from its pin."""


def fetch_all(jars: Sequence[Jar], directory: Path) -> None:
    repositories = find_repositories(os.environ)
    console = Console(stderr=True, highlight=False, markup=False, quiet=not SHOWS_DOWNLOADS.get())
    total = sum(jar.size for jar in jars)
    console.print(f"Fetching Apache Kafka ({total / 1e6:.1f} MB) into {directory}", soft_wrap=True)
    columns = (BarColumn(), DownloadColumn(), TimeRemainingColumn())
    with (
        Progress(*columns, console=console, transient=True, disable=not console.is_terminal) as bar,
        httpx2.Client(
            headers=repositories.headers, timeout=_TIMEOUT, follow_redirects=True, verify=client_context()
        ) as client,
        FileLock(directory / ".lock"),  # another command may be fetching the same jars
    ):
        task = bar.add_task("", total=total)
        done = 0

        def show(before: int, received: int) -> None:
            bar.update(task, completed=before + received)

        for jar in jars:
            if read_intact(jar, directory / jar.name) is None:
                content = _find_copy(jar, directory.parent, repositories) or _download(
                    client, repositories.mirror or DEFAULT_MAVEN_REPOSITORY, jar, partial(show, done)
                )
                _store(directory / jar.name, content)
            done += jar.size
            show(done, 0)


def _store(path: Path, content: bytes) -> None:
    unfinished = path.with_name(".partial")
    unfinished.write_bytes(content)
    unfinished.replace(path)
    for archive in path.parent.glob("*.jsa"):  # Java ignores a class archive that is older than a jar
        archive.unlink(missing_ok=True)


def _find_copy(jar: Jar, cache: Path, repositories: MavenRepositories) -> bytes | None:
    """Look on this machine: in the caches of other versions, and in Maven's repositories."""
    paths = [*cache.glob(f"kafka-*/{jar.name}"), repositories.local / jar.path]
    if repositories.mirror.startswith("file:"):
        paths.append(Path(unquote(urlsplit(repositories.mirror).path), jar.path))
    return next(filter(None, (read_intact(jar, path) for path in paths)), None)


def _download(client: httpx2.Client, repository: str, jar: Jar, show: Callable[[int], None]) -> bytes:
    @tenacity.retry(
        retry=tenacity.retry_if_exception_type((httpx2.HTTPError, _WrongContent)),
        stop=tenacity.stop_after_attempt(ATTEMPTS),
        wait=tenacity.wait_exponential(0.25),
        reraise=True,
    )
    def attempt() -> bytes:
        content = bytearray()
        with client.stream("GET", f"{repository.rstrip('/')}/{jar.path}") as response:
            if not response.is_success:  # httpx's own message would show a password in the URL
                raise httpx2.HTTPError(f"HTTP {response.status_code} {response.reason_phrase}")
            for chunk in response.iter_bytes():
                content += chunk
                if len(content) > jar.size:
                    break
                show(len(content))
        if not jar.matches(bytes(content)):
            raise _WrongContent("its SHA-256 differs from the pinned one")
        return bytes(content)

    try:
        return attempt()
    except (httpx2.HTTPError, httpx2.InvalidURL, _WrongContent) as error:
        source = repository.rpartition("@")[2]
        reason = f"{jar.name} can't be downloaded from {source}: {str(error) or type(error).__name__}"
        remedy = (
            "Check the network, or name a Maven mirror in ~/.m2/settings.xml or MVNW_REPOURL. "
            "If you use a proxy, set HTTPS_PROXY and SSL_CERT_FILE"
        )
        raise Unavailable("Local Kafka", reason, remedy) from error
