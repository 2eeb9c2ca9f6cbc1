"""Decides whether the commit of `--include-uncommitted` is still a part of its result.

The user has to put that work aside before `apply`, which then brings it back. If they have edited or deleted
it instead, the commit is outdated, and is left out like any other that their branch has dropped.
"""

from collections.abc import Iterator

import pygit2
from pygit2.enums import FileStatus, RepositoryOpenFlag

from codeconvoy.schemas.events import Entry
from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.git.linked_worktrees import existing_worktree
from codeconvoy.workers.git.outgoing import UNCOMMITTED_MESSAGE
from codeconvoy.workers.git.trailers import text_of
from codeconvoy.workers.git.trees import changed_files, files_of, is_utf8


def is_uncommitted_work(commit: pygit2.Commit) -> bool:
    return bool(commit.parent_ids) and text_of(commit).strip() == UNCOMMITTED_MESSAGE


def has_outdated_base(repo: pygit2.Repository, base: Base) -> bool:
    """Return whether a workspace began with uncommitted work that the user has since replaced or deleted.

    A file that is still uncommitted decides nothing, since `apply` refuses to overwrite it.
    """
    start = repo.get(base.commit)
    if not (isinstance(start, pygit2.Commit) and is_uncommitted_work(start)):
        return False
    try:
        worktree = pygit2.Repository(
            existing_worktree(base.repository, base.identity), RepositoryOpenFlag.NO_SEARCH
        )
    except pygit2.GitError:  # it is on another machine
        return False
    if worktree.is_bare or worktree.head_is_unborn:
        return False
    before = str(start.parent_ids[0])
    taken = changed_files(repo, before, base.commit)
    committed = changed_files(repo, before, str(worktree.head.target))
    held = {(path, after) for path, (_, after) in committed.items()}.union(_stashed_files(worktree))
    lost = (path for path, (_, after) in taken.items() if (path, after) not in held and is_utf8(path))
    return not all(_is_uncommitted(worktree, path) for path in lost)


def _stashed_files(repo: pygit2.Repository) -> Iterator[tuple[str, Entry | None]]:
    for stash in repo.listall_stashes():
        head, *others = map(str, repo[stash.commit_id].peel(pygit2.Commit).parent_ids)
        for path, (_, after) in changed_files(repo, head, str(stash.commit_id)).items():
            yield path, after
        for untracked in others[1:]:  # the second parent is the index
            yield from files_of(repo, untracked).items()


def _is_uncommitted(worktree: pygit2.Repository, path: str) -> bool:
    try:
        return worktree.status_file(path) not in (FileStatus.CURRENT, FileStatus.IGNORED)
    except (KeyError, ValueError):  # there is no such file, or a folder in its place
        return False
    except pygit2.GitError:  # libgit2 can't read every kind of index
        return True
