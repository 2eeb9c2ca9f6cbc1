"""Decides which requests an agent without internet access may send: downloads from package registries."""

import contextlib
import re
from collections import deque
from typing import NamedTuple
from urllib.parse import unquote, urljoin, urlsplit

from codeconvoy.workers.ecosystems.catalog import gather
from codeconvoy.workers.ecosystems.mirrors import WebOrigin
from codeconvoy.workers.sandbox.toolchains.web_access import WebAccess

_MAX_REDIRECTS = 1_000
"""The number of recent redirects that are remembered. A client follows each at once."""
_QUERIES = gather(lambda ecosystem: ecosystem.queries)
_ARCHIVES = {
    WebOrigin.of(f"https://{host}"): re.compile(paths)
    for host, paths in gather(lambda ecosystem: ecosystem.archives.items())
}


class FailedRequest(NamedTuple):
    """Why a request from a sandbox was refused or has failed."""

    cause: str
    remedy: str
    """The advice for the user, which an agent can't follow."""

    def __str__(self) -> str:
        return f"{self.cause}. {self.remedy}"


class DownloadRules:
    """The rules for one sandbox. They need no look-up, so a refused name never reaches a name server."""

    def __init__(self, web: WebAccess, *, is_enabled: bool) -> None:
        self._web = web
        self._is_enabled = is_enabled
        self._redirects: deque[tuple[WebOrigin, str]] = deque(maxlen=_MAX_REDIRECTS)

    def judge_server(self, origin: WebOrigin) -> FailedRequest | None:
        """Return why no request may go to a server; None if some may."""
        if not self._web.is_mirror(origin) and origin not in _ARCHIVES:
            if any(origin == target for target, _ in self._redirects):
                return None
            return _no_registry(origin)
        if not self._is_enabled:
            return FailedRequest(
                f"'{origin}' was refused, since downloads are off", "Set CONVOY_AGENT_DOWNLOADS=true"
            )
        return None

    def judge_request(self, method: str, origin: WebOrigin, target: str) -> FailedRequest | None:
        """Return why a request is refused; None if it is not."""
        path = target.partition("?")[0]
        if reason := self.judge_server(origin):
            return reason
        is_archive = origin in _ARCHIVES and _ARCHIVES[origin].fullmatch(target)
        if not (self._web.is_mirror(origin) or is_archive or (origin, unquote(path)) in self._redirects):
            return _no_registry(origin)
        if method in ("GET", "HEAD") or (method == "POST" and _is_query(target)):
            return None
        return FailedRequest(
            f"{method} to '{origin}' was refused: agents may only download", "Publish from your own shell"
        )

    def allow_redirect(self, origin: WebOrigin, target: str, location: str) -> None:
        """Allow the one file to which a server has sent a request on. Many registries keep files on a CDN."""
        with contextlib.suppress(ValueError):  # no client can follow it either
            url = urljoin(f"{origin}{target}", location)
            self._redirects.append((WebOrigin.of(url), unquote(urlsplit(url).path or "/")))


def _is_query(target: str) -> bool:
    # A server may cut a path at any of these characters.
    return target.endswith(_QUERIES) and not any(character in target for character in "?#;%")


def _no_registry(origin: WebOrigin) -> FailedRequest:
    remedy = "Add it to CONVOY_SANDBOX_MIRRORS, or allow the web with --internet"
    return FailedRequest(f"'{origin}' was refused: it is not a known package registry", remedy)
