"""Decides which web requests may leave a sandbox that may only download packages.

That applies to an agent without `--internet`, and to `prepare` when it runs on an agent's edits. Both may
download from the user's mirrors, from the registries of the project's languages, and from the servers that
`prepare` has used on the user's own commit.
"""

import contextlib
import os
import re
from collections import deque
from collections.abc import Awaitable, Callable, Collection, Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple
from urllib.parse import unquote, urljoin, urlsplit

from codeconvoy.workers.ecosystems.catalog import gather
from codeconvoy.workers.ecosystems.mirrors import WebOrigin
from codeconvoy.workers.sandbox.addresses import may_be_public
from codeconvoy.workers.sandbox.toolchains.web_access import REGISTRIES, WebAccess

_MAX_REDIRECTS = 1_000
"""The number of recent redirects that are remembered. A client follows each at once."""
_QUERIES = gather(lambda ecosystem: ecosystem.queries)
_ARCHIVES = {
    WebOrigin.of(f"https://{host}"): re.compile(paths)
    for registry in REGISTRIES
    for host, paths in registry.archives.items()
}
_LANGUAGE_FILES = {
    WebOrigin.of(f"https://{host}").address: registry.files
    for registry in REGISTRIES
    for host in (*registry.hosts, *registry.archives)
}
RELAY_FILES = frozenset(registry.files for registry in REGISTRIES if registry.is_relay)
"""The patterns of the files that open a registry only if the user has committed them."""
_NOT_OF_PROJECT = re.compile(r"\.git|\.?venv|node_modules|site-packages|vendor|target")
"""Matches the folders of installed packages, which often bring files in other languages along."""
UPLOAD_REMEDY = "Send it from your own shell, or allow the web with --internet"
_ALLOW = "Add it to CONVOY_SANDBOX_MIRRORS, or allow the web with --internet"
_ALLOW_PRIVATE = "If it is a mirror, add it to CONVOY_SANDBOX_MIRRORS. Else run it as one of the `services`"

type ListFiles = Callable[[], Iterable[str]]


class FailedRequest(NamedTuple):
    """Why a request from a sandbox was refused or has failed."""

    cause: str
    remedy: str
    """The advice for the user, which an agent can't follow."""

    def __str__(self) -> str:
        return f"{self.cause}. {self.remedy}"


@dataclass(eq=False, repr=False)
class DownloadRules:
    """Decides to which servers a sandbox without internet access may send which requests.

    The rules need no DNS look-up, so a refused name never reaches a name server.
    """

    web: WebAccess
    has_file: Callable[[str], Awaitable[bool]]
    """Finds out whether the project now has a file whose name matches a regular expression."""
    servers: Collection[str] = ()
    """The addresses of further servers that are open for downloads."""
    is_enabled: bool = field(kw_only=True)
    """False if only `servers` are open."""
    _languages: set[str] = field(default_factory=set)
    """The patterns for which a file was found."""
    _redirects: deque[tuple[WebOrigin, str]] = field(default_factory=lambda: deque(maxlen=_MAX_REDIRECTS))

    async def look_for_language(self, origin: WebOrigin) -> None:
        """Allow downloads from the registry `origin` if the project now has a file of its language.

        An agent may just have added one, such as the project's first `package.json`.
        """
        if (files := self._missing_language(origin)) and await self.has_file(files):
            self._languages.add(files)

    def _missing_language(self, origin: WebOrigin) -> str:
        """Return the pattern of the files that would open a server; empty if it needs none."""
        own = [mirror.files for mirror in self.web.mirrors if mirror.origin.address == origin.address]
        files = min(own) if own else _LANGUAGE_FILES.get(origin.address, "")
        if files in self._languages or origin.address in self.servers:
            return ""
        return files

    def judge_server(self, origin: WebOrigin) -> FailedRequest | None:
        """Return why no request may go to a server; None if some may."""
        if any(origin == target for target, _ in self._redirects):
            return None
        return self._judge_source(origin)

    def _judge_source(self, origin: WebOrigin) -> FailedRequest | None:
        """Return why a server is not open by itself, without a redirect."""
        if origin.address in self.servers:
            return None
        if not self.web.is_mirror(origin) and origin not in _ARCHIVES:
            return _no_registry(origin)
        if not self.is_enabled:
            return FailedRequest(
                f"'{origin}' was refused, since downloads are off", "Set CONVOY_AGENT_DOWNLOADS=true"
            )
        if files := self._missing_language(origin):
            place = "the user's commit" if files in RELAY_FILES else "the project"
            return FailedRequest(f"'{origin}' was refused: {place} has no file in its language", _ALLOW)
        return None

    def judge_request(self, method: str, origin: WebOrigin, target: str) -> FailedRequest | None:
        """Return why a request is refused; None if it is not."""
        path = target.partition("?")[0]
        if (origin, unquote(path)) not in self._redirects:
            if reason := self._judge_source(origin):
                return reason
            is_wholly_open = self.web.is_mirror(origin) or origin.address in self.servers
            if not (is_wholly_open or _ARCHIVES[origin].fullmatch(target)):
                return _no_registry(origin)
        if method in ("GET", "HEAD") or (method == "POST" and _is_query(target)):
            return None
        return FailedRequest(f"{method} to '{origin}' was refused: agents may only download", UPLOAD_REMEDY)

    def allow_redirect(self, origin: WebOrigin, target: str, location: str) -> None:
        """Allow the one file to which a server has sent a request on. Many registries keep files on a CDN."""
        with contextlib.suppress(ValueError):  # no client can follow it either
            url = urljoin(f"{origin}{target}", location)
            self._redirects.append((WebOrigin.of(url), unquote(urlsplit(url).path or "/")))


def has_project_file(checkout: Path, names: str) -> bool:
    """Return whether a checkout has a file whose name matches. No symlink is followed. This blocks."""
    for _, folders, files, _ in os.fwalk(checkout):
        if any(re.fullmatch(names, name) for name in files):
            return True
        folders[:] = [name for name in folders if not _NOT_OF_PROJECT.fullmatch(name)]
    return False


def has_committed_file(paths: Iterable[str], names: str) -> bool:
    """Return whether a file name among `paths` matches the regular expression `names`.

    As in `has_project_file`, folders of installed packages, such as `node_modules`, don't count.
    """
    return any(
        re.fullmatch(names, name) and not any(map(_NOT_OF_PROJECT.fullmatch, folders))
        for *folders, name in (path.split("/") for path in paths)
    )


def _is_query(target: str) -> bool:
    # A server may cut a path at any of these characters.
    return target.endswith(_QUERIES) and not any(character in target for character in "?#;%")


def _no_registry(origin: WebOrigin) -> FailedRequest:
    remedy = _ALLOW if may_be_public(origin.host, origin.port) else _ALLOW_PRIVATE
    return FailedRequest(f"'{origin}' was refused: it is not a known package registry", remedy)
