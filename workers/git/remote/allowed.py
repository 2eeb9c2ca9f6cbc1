"""The repositories and branches that the operator allows.

A repository is compared as the place that git would reach. A URL that git and its server may read in
different ways matches no pattern.
"""

import os
import re
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path
from urllib.parse import unquote

from codeconvoy.schemas.errors import BadInput
lazy from codeconvoy.workers.git.remote.remotes import without_login
lazy from codeconvoy.workers.git.source import Local, locate

ANY = "*"
_URL = re.compile(r"(?P<server>[A-Za-z]+://[^/]+/|[^/:]+:(?!//))(?P<path>.+)")
_AMBIGUOUS = re.compile(r"[?#\\]")
_AMBIGUOUS_PATH = re.compile(r"[%;\[\\\x00-\x1f]|(\A|/)\.[. ]*(/|\Z)")


@dataclass(frozen=True, slots=True, kw_only=True)
class AllowedPlaces:
    """The repositories and branches that a fleet may use, as patterns in which `*` matches any text.

    If a list has no pattern, it allows everything.
    """

    repositories: tuple[str, ...] = ()
    branches: tuple[str, ...] = ()

    @property
    def servers(self) -> list[str]:
        """The beginnings of the patterns that name one server, such as `https://HOST/`."""
        urls = filter(None, map(_split_url, self.repositories))
        return [server for server, _ in urls if ANY not in server]

    def allows(self, repository: str) -> bool:
        try:
            self.check_repository(repository)
        except BadInput:
            return False
        return True

    def check_repository(self, repository: str, field: str = "repository") -> None:
        """Raise `BadInput` unless the fleet may use the repository at this path or URL."""
        if not self.repositories or ANY in self.repositories:
            return
        shown = without_login(repository)
        if isinstance(location := locate(shown), Local):
            paths = (pattern for pattern in self.repositories if pattern.startswith("/"))
            is_allowed = any(fnmatchcase(_real_path(location.path), _real_path(path)) for path in paths)
        else:
            is_listed = any(_matches_url(shown, without_login(pattern)) for pattern in self.repositories)
            is_allowed = is_listed and not _AMBIGUOUS.search(repository)
        if not is_allowed:
            patterns = tuple(map(without_login, self.repositories))
            raise _refusal(field, shown, "CONVOY_ALLOW_REPOSITORIES", patterns)

    def check_branch(self, branch: str) -> None:
        """Raise `BadInput` unless the fleet may write `refs/heads/<branch>`."""
        patterns = tuple(pattern.removeprefix("refs/heads/") for pattern in self.branches)
        if patterns and not any(fnmatchcase(branch, pattern) for pattern in patterns):
            raise _refusal("branch", branch, "CONVOY_ALLOW_BRANCHES", patterns)


def check_repository_pattern(pattern: str) -> str:
    """Return the pattern, or raise `ValueError` if no repository can match it."""
    if pattern == ANY or pattern.startswith("/") or _split_url(pattern):
        return pattern
    raise ValueError("each entry must be an absolute path, or a URL with a path, such as https://HOST/acme/*")


def _refusal(field: str, value: str, setting: str, patterns: tuple[str, ...]) -> BadInput:
    remedy = f"Use one that matches {', '.join(patterns)[:500]}, or ask the fleet's operator"
    return BadInput(field, f"{setting} does not allow {value[:200]!r}", remedy)


def _real_path(path: str | Path) -> str:
    return os.path.realpath(path).removesuffix("/.git")


def _split_url(url: str) -> tuple[str, str] | None:
    """Return the server and the path of a URL; None if it has no single meaning."""
    if (parts := _URL.fullmatch(url)) is None or _AMBIGUOUS.search(url):
        return None
    path = unquote(parts["path"]).rstrip("/").removesuffix(".git").rstrip("/")
    if _AMBIGUOUS_PATH.search(path):
        return None
    return parts["server"].lower(), path


def _matches_url(url: str, pattern: str) -> bool:
    given = _split_url(url)
    wanted = _split_url(pattern)
    if given is None or wanted is None:
        return False
    server, path = given
    server_pattern, path_pattern = wanted
    servers = re.escape(server_pattern).replace(r"\*", "[a-z0-9.-]*")
    return re.fullmatch(servers, server) is not None and fnmatchcase(path, path_pattern)
