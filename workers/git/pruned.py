"""Lets a job finish although its base commit was amended and pruned meanwhile.

A job's first task keeps the history in the cache. Readers borrow from that copy, and publishing writes the
pruned objects back, because the result branch needs them. The mirror of a URL is never pruned.
"""

import logging
from collections.abc import Iterable, Iterator
from pathlib import Path

import pygit2
from pygit2.enums import FileMode

from codeconvoy.schemas.errors import BadInput, GitUnavailable, Unavailable
from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.git.history_cache import find_history, keep_history, shallow_commits
from codeconvoy.workers.git.linked_worktrees import common_directory, existing_worktree
from codeconvoy.workers.git.source import Local, Source, borrow_objects, open_source
from codeconvoy.workers.machine.disk_space import raise_if_full

logger = logging.getLogger(__name__)


def protect(source: Source, commit: str, cache: Path) -> None:
    """Copy a commit's history from a local repository to the cache, in case git prunes it during the job.

    If that fails, only a warning is logged.
    """
    if isinstance(source.location, Local):
        try:
            keep_history(source.repo, commit, cache)
        except (BadInput, Unavailable) as error:
            # Only a precaution has failed. A task that needs the copy reports its absence to the job.
            logger.warning("commit %s is not protected against pruning: %s", commit[:12], error)


def open_base(base: Base, cache: Path) -> Source:
    """Open the repository of a workspace at its base commit, which may be only in the cache by now.

    Raises:
        BadInput, Unavailable: as for `open_source`.
    """
    repository = existing_worktree(base.repository, base.identity)
    return open_source(repository, base.commit, cache, spare=find_history(base.commit, cache))


def borrow(source: Source, commits: Iterable[str], cache: Path) -> None:
    """Make pruned commits readable through `source.repo`, if the cache has them. Nothing is written."""
    for commit in commits:
        if commit not in source.repo and (kept := find_history(commit, cache)):
            borrow_objects(source.repo, kept)


def restore(source: Source, commits: Iterable[str], cache: Path) -> None:
    """Write pruned commits back to the repository, if the cache has them. No ref is changed.

    Raises:
        BadInput: a shallow clone has lost the commit at which its history ended.
        Unavailable: the repository can't be written.
    """
    objects = pygit2.Odb(str(common_directory(source.repo.path) / "objects"))
    for commit in commits:
        if commit in objects or (kept := find_history(commit, cache)) is None:
            continue
        copy = pygit2.Repository(str(kept))
        lacking = list(_lacking(copy, commit, objects))
        if set(map(str, lacking)) & set(shallow_commits(kept)):  # its absent parents would break the clone
            raise BadInput("ref", f"commit {commit[:12]} was pruned from a shallow clone", "Fetch it again")
        try:
            for oid in lacking:
                objects.write(*copy.odb.read(oid))
        except (pygit2.GitError, OSError) as error:
            raise_if_full(error, Path(source.repo.path))
            reason = f"{source.repo.path} can't be written: {error}"
            raise GitUnavailable("git", reason, "Check its permissions") from error


def _lacking(copy: pygit2.Repository, commit: str, objects: pygit2.Odb) -> Iterator[pygit2.Oid]:
    """Yield the objects to write, each after those that it names, so that a crash leaves no gap."""
    waiting = [(pygit2.Oid(hex=commit), False)]
    seen = set[pygit2.Oid]()
    while waiting:
        oid, is_ready = waiting.pop()
        if is_ready:
            yield oid
        elif oid not in seen and oid not in objects and oid in copy:
            seen.add(oid)
            waiting += [(oid, True), *((named, False) for named in _named_by(copy[oid]))]


def _named_by(git_object: pygit2.Object) -> list[pygit2.Oid]:
    if isinstance(git_object, pygit2.Commit):
        return [git_object.tree_id, *git_object.parent_ids]
    if isinstance(git_object, pygit2.Tree):
        return [item.id for item in git_object if item.filemode != FileMode.COMMIT]
    return []
