"""Downloads the jars of a local Kafka, which are pinned by hash.

Every start checks all hashes and fetches the jars that are missing or differ. So an interrupted download
continues, and a damaged cache heals.
"""

import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from hashlib import sha256
from pathlib import Path
from urllib.parse import unquote, urlsplit

import httpx2
import tenacity
from filelock import FileLock
from packageurl import PackageURL
from packageurl.contrib.purl2url import DEFAULT_MAVEN_REPOSITORY
from rich.console import Console
from rich.progress import BarColumn, DownloadColumn, Progress, TimeRemainingColumn

from codeconvoy.orchestrator.hosting.local.maven_repositories import MavenRepositories, find_repositories
from codeconvoy.schemas.errors import Unavailable

KAFKA_LOCK = Path(__file__).with_name("kafka.lock")
ATTEMPTS = 3
_TIMEOUT = httpx2.Timeout(30.0, connect=10.0)


@dataclass(frozen=True, slots=True)
class Jar:
    """One line of the lock file."""

    path: str
    """Within a Maven repository."""
    size: int
    digest: str

    @property
    def name(self) -> str:
        """The file name."""
        return self.path.rpartition("/")[2]

    def matches(self, content: bytes) -> bool:
        """Whether this is the pinned content."""
        return sha256(content).hexdigest() == self.digest


class _WrongContent(Exception):
    """A download differs from its pin."""


def read_lock(lock: Path) -> list[Jar]:
    """Read lines of package URL, size and SHA-256."""
    jars = []
    for line in lock.read_text().splitlines():
        if not line.startswith("#"):
            url, size, digest = line.split()
            package = PackageURL.from_string(url)
            group, name, version = str(package.namespace).replace(".", "/"), package.name, package.version
            jars.append(Jar(f"{group}/{name}/{version}/{name}-{version}.jar", int(size), digest))
    return jars


def kafka_jars(cache: Path, lock: Path = KAFKA_LOCK) -> Path:
    """Return the directory with the jars of a local Kafka, after fetching those that it lacks.

    Raises:
        Unavailable: a jar can't be downloaded or stored.
        BadInput: Maven's settings can't be read.
    """
    directory = cache / f"kafka-{sha256(lock.read_bytes()).hexdigest()[:12]}"
    if missing := [jar for jar in read_lock(lock) if _read_intact(jar, directory / jar.name) is None]:
        try:
            directory.mkdir(parents=True, exist_ok=True)
            _fetch_all(missing, directory, find_repositories(os.environ))
        except OSError as error:
            reason = f"its jars can't be stored in {directory}: {error.strerror}"
            raise Unavailable("Local Kafka", reason, "Make room, or set CONVOY_CACHE") from error
    return directory


def _fetch_all(jars: Sequence[Jar], directory: Path, repositories: MavenRepositories) -> None:
    console, total = Console(stderr=True, highlight=False, markup=False), sum(jar.size for jar in jars)
    console.print(f"Fetching Apache Kafka ({total / 1e6:.1f} MB) into {directory}", soft_wrap=True)
    columns = (BarColumn(), DownloadColumn(), TimeRemainingColumn())
    with (
        Progress(*columns, console=console, transient=True, disable=not console.is_terminal) as bar,
        httpx2.Client(headers=repositories.headers, timeout=_TIMEOUT, follow_redirects=True) as client,
        FileLock(directory / ".lock"),  # another command may be fetching the same jars
    ):
        task, done = bar.add_task("", total=total), 0

        def show(before: int, received: int) -> None:
            bar.update(task, completed=before + received)

        for jar in jars:
            if _read_intact(jar, directory / jar.name) is None:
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


def _read_intact(jar: Jar, path: Path) -> bytes | None:
    with suppress(OSError):
        if jar.matches(content := path.read_bytes()):
            return content
    return None


def _find_copy(jar: Jar, cache: Path, repositories: MavenRepositories) -> bytes | None:
    """Look on this machine: in the caches of other versions, and in Maven's repositories."""
    paths = [*cache.glob(f"kafka-*/{jar.name}"), repositories.local / jar.path]
    if repositories.mirror.startswith("file:"):
        paths.append(Path(unquote(urlsplit(repositories.mirror).path), jar.path))
    return next(filter(None, (_read_intact(jar, path) for path in paths)), None)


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
        remedy = "Check the network, or name a Maven mirror in ~/.m2/settings.xml or MVNW_REPOURL"
        raise Unavailable("Local Kafka", reason, remedy) from error
