"""Finds the repositories of submodules: in the user's clone, or at a host that the worker allows.

Only a `.gitmodules` that people have committed is read: no proposal can hold that name.
"""

import posixpath
import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path
from urllib.parse import unquote

import pygit2

from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.git.linked_worktrees import common_directory
from codeconvoy.workers.git.source import Local, Remote, Source, locate, open_source
from codeconvoy.workers.git.transport.command import GitFailed, git

FILE_NAME = ".gitmodules"
_URL = re.compile(
    r"(?:(?P<scheme>https?|ssh|git)://)?(?:[\w.-]+@)?(?P<host>[a-z0-9][a-z0-9.-]*)(?(scheme)(?::\d+)?/|:(?!:|//))",
    re.ASCII | re.IGNORECASE,
)
"""A URL up to its path. It is strict, so that git can't read another host from it."""


@dataclass(frozen=True, slots=True)
class Declared:
    """A submodule's name, path and URL, from its section in `.gitmodules`."""

    name: str
    path: str
    url: str = ""


@lru_cache(maxsize=32)
def read_declared(gitmodules: bytes) -> Mapping[str, Declared]:
    try:
        listed = git(None, ["config", "--file=-", "--no-includes", "--null", "--list"], given=gitmodules)
    except GitFailed:
        return {}
    values = dict(item.partition("\n")[::2] for item in listed.split("\0"))
    return {
        path: Declared(match[1], path, values.get(f"submodule.{match[1]}.url", ""))
        for key, path in values.items()
        if (match := re.fullmatch(r"submodule\.(.+)\.path", key))
    }


def open_submodule(
    parent: Source, declared: Declared, commit: str, hosts: Collection[str], cache: Path
) -> Source:
    """Open the repository of a submodule at a commit.

    Raises:
        BadInput: no clone has the commit, and its host is not allowed or does not have it.
        Unavailable: its host can't be reached.
    """
    for clone in _clones(parent, declared):
        try:
            return open_source(str(clone), commit, cache)
        except BadInput:  # the next one may have it
            continue
    url = resolve_url(declared.url, _url_of(parent))
    host = host_of(url)
    if host and host in hosts and isinstance(locate(url), Remote):
        return open_source(url, commit, cache)
    remedy = "Run the job on a clone, after `git submodule update --init --recursive`"
    if host:
        remedy += f", or add {host} to CONVOY_SUBMODULE_HOSTS"
    raise BadInput("submodule", f"no clone has its commit {commit[:12]}", remedy)


def host_of(url: str) -> str:
    """Return the host of a URL in lower case; empty for a path or an unusual URL."""
    match = _URL.match(url)
    # git takes text in brackets for the host, wherever that is, and also if it is percent-encoded.
    if match and "[" not in unquote(url):
        return match["host"].lower()
    return ""


def resolve_url(url: str, parent: str) -> str:
    """Resolve a URL that is relative to that of the superproject. It stays on the same host."""
    server = _URL.match(parent)
    if server is None or not url.startswith(("./", "../")):
        return url
    return server[0] + posixpath.normpath(posixpath.join(parent[server.end() :], url))


def _clones(parent: Source, declared: Declared) -> list[Path]:
    """Return the places where git keeps the clone of a submodule. A linked work tree may use its main
    one's."""
    if not isinstance(parent.location, Local):
        return []
    repo = parent.opened
    common = common_directory(parent.repo.path)
    work_trees = (repo.workdir, pygit2.Repository(str(common)).workdir)
    places = [(Path(tree), declared.path) for tree in work_trees if tree]
    places += [(Path(directory, "modules"), declared.name) for directory in (repo.path, common)]
    return [
        root / name for root, name in places if (root / name).resolve().parent.is_relative_to(root.resolve())
    ]


def _url_of(source: Source) -> str:
    if isinstance(source.location, Remote):
        return source.location.url
    config = source.repo.config
    if "remote.origin.url" in config:
        return config["remote.origin.url"] or ""
    return ""
