"""Fetches the objects that a partial clone lacks. git does that whenever it misses one, but libgit2 doesn't.

A sparse clone without blobs has only the files of its cone, whereas agents and checks get all files. So a
commit is completed before it is read. The objects come from the clone's promisor remotes, and are stored
where git would store them. No ref, setting, index or working tree changes.
"""

import logging
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import pygit2

from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.workers.git.history_cache import is_partial
from codeconvoy.workers.git.incoming import walk
from codeconvoy.workers.git.linked_worktrees import common_directory
from codeconvoy.workers.git.remote.access import transport_of
from codeconvoy.workers.git.remote.allowed import AllowedPlaces
from codeconvoy.workers.git.remote.transfer import GitServer, missing_objects
from codeconvoy.workers.git.source import Local, Source, open_source
from codeconvoy.workers.git.transport.user_context import USER_DIRECTORY

FETCH_REMEDY = "Check that `git fetch` works there without a prompt, or use a full clone"

logger = logging.getLogger(__name__)


class NotFetched(BadInput):
    """A partial clone lacks objects, and none of its remotes has sent them."""


@dataclass(frozen=True, slots=True)
class FetchRights:
    """Limits the fetches for a partial clone: which URLs are allowed, and whether its own settings apply.

    A clone's settings can name any server and any program.
    """

    follows_user: bool = True
    allowed: AllowedPlaces = field(default_factory=AllowedPlaces)


def open_with_files(repository: str, ref: str, cache: Path) -> Source:
    """Open a repository at a ref, and fetch the files of that commit which a partial clone lacks."""
    source = open_source(repository, ref, cache)
    fetch_files(source.repo, [source.commit])
    return source


def fetch_files(repo: pygit2.Repository, commits: Sequence[str], rights: FetchRights | None = None) -> None:
    """Fetch the files of these commits that a partial clone lacks.

    Without `rights`, nothing is fetched unless this process is a user's own command.

    Raises:
        NotFetched: some are still missing.
    """
    directory = common_directory(repo.path)
    may_fetch = rights is not None or USER_DIRECTORY.get() is not None
    if not (may_fetch and is_partial(directory) and missing_objects(repo, commits)):
        return
    rights = rights or FetchRights()
    # ssh must not start in a linked worktree, which may have agents' files.
    transport = transport_of(pygit2.Repository(str(directory)), follows_user=rights.follows_user)
    source = Source(repo, commits[0], Local(directory), repo)
    failures = []
    for name, url in _list_promisors(repo):
        try:
            rights.allowed.check_repository(url)
            GitServer(url, transport).fetch_files(source, commits)
        except (BadInput, Unavailable) as error:
            failures.append(f"{name}: {' '.join(error.reason.split()).rstrip('.')}")
        if not missing_objects(repo, commits):
            return
    cause = "; ".join(failures) or "none of its remotes has them"
    reason = f"this partial clone lacks files of {commits[0][:12]}, and can't fetch them ({cause})"
    raise NotFetched("repository", reason, FETCH_REMEDY)


def fetch_history(repo: pygit2.Repository, old: str, new: str, rights: FetchRights | None = None) -> None:
    """Try to fetch what a comparison of two commits may read: all files since their histories forked."""
    if not is_partial(common_directory(repo.path)) or old not in repo:
        return
    between = [*walk(repo, new, [old]), *walk(repo, old, [new])]
    commits = (str(oid) for commit in between for oid in (commit.id, *commit.parent_ids))
    try:
        fetch_files(repo, list(dict.fromkeys((new, *commits))), rights)
    except NotFetched as error:
        # Most comparisons read few of these files, so they work offline. The others report what they miss.
        logger.info("comparing %s with %s without some files: %s", old[:12], new[:12], error)


def _list_promisors(repo: pygit2.Repository) -> Iterator[tuple[str, str]]:
    """Yield the name and the URL of each remote from which git would fetch a missing object."""
    for remote in repo.remotes:
        key = f"remote.{remote.name}.promisor"
        if remote.name and remote.url and key in repo.config and repo.config.get_bool(key):
            yield remote.name, remote.url
