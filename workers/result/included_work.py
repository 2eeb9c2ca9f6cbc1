"""Keeps the commit of `--include-uncommitted` below a result, and out of the user's history.

    the branch ─▶ the uncommitted changes ─▶ the goals

That commit is the base of a workspace, and names the branch to follow. `apply` leaves it out.
If the goals are carried, the next base is the branch's tip with the changes that are still uncommitted.

These workspaces have a series of their own, so that no other job or pull request gets the files.
"""

import os
import re
from collections.abc import Collection
from pathlib import Path

import pygit2
from pygit2.enums import FileStatus, RepositoryOpenFlag

from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.git.merged import conflicts_of
from codeconvoy.workers.git.picks import merge_change, without_files
from codeconvoy.workers.git.remote.outgoing import UNCOMMITTED_MESSAGE, is_uncommitted_work
from codeconvoy.workers.git.trailers import text_of
from codeconvoy.workers.git.trees import changed_paths, entry_at, is_utf8
from codeconvoy.workers.result.identity import RepositoryIdentity

_BRANCH = re.compile(r"^Convoy-Branch: (.+)$", re.MULTILINE)


def message_for(branch: str) -> str:
    """Return the message of the commit that `--include-uncommitted` makes, with a trailer for the branch.

    On a detached HEAD, `branch` is empty, and there is no trailer.
    """
    if not branch:
        return UNCOMMITTED_MESSAGE
    return f"{UNCOMMITTED_MESSAGE}\n\nConvoy-Branch: refs/heads/{branch}"


def branch_below(repo: pygit2.Repository, commit: str) -> str:
    """Return the branch whose uncommitted changes a commit holds; empty for any other commit."""
    work = _included(repo, commit)
    match = _BRANCH.search(text_of(work)) if work else None
    return match[1] if match else ""


def fork_point(repo: pygit2.Repository, base: Base) -> str:
    """Return the commit of the user's branch on which a workspace began, below any uncommitted changes."""
    if base.included and (work := _included(repo, base.commit)):
        return str(work.parent_ids[0])
    return base.commit


def pending_files(repo: pygit2.Repository, base: Base) -> frozenset[str]:
    """Return the files that `--include-uncommitted` put below a workspace, and that are still uncommitted."""
    if (work := _included(repo, base.commit)) is None:
        return frozenset()
    return _pending_on(base, changed_paths(work))


def has_outdated_base(repo: pygit2.Repository, base: Base) -> bool:
    """Return whether the user has since committed or discarded a file that `--include-uncommitted` took."""
    work = _included(repo, base.commit) if base.included else None
    return work is not None and pending_files(repo, base) != changed_paths(work)


def next_base(repo: pygit2.Repository, asked: Base, *, is_whole: bool) -> str:
    """Return the base commit for a new workspace: the branch's tip with the user's uncommitted changes.

    The tip is `asked.commit`, and `asked.included` is the commit that `--include-uncommitted` has made.
    Unless `is_whole`, only those of its files are taken that are still uncommitted. In a conflict, the tip's
    file stays.
    """
    if (work := _included(repo, asked.included)) is None:
        return asked.commit
    tip = repo[asked.commit].peel(pygit2.Commit)
    paths = changed_paths(work)
    unwanted = set(conflicts_of(merge_change(repo, work, tip.tree)))
    if not is_whole:
        unwanted |= paths - _pending_on(asked, paths)
    if not unwanted and work.parent_ids == [tip.id]:
        return asked.included
    merged = merge_change(repo, without_files(repo, work, unwanted), tip.tree)
    if merged.conflicts is not None or (tree := merged.write_tree(repo)) == tip.tree_id:
        return asked.commit
    return str(repo.create_commit(None, work.author, tip.committer, text_of(work), tree, [tip.id]))


def uncommitted_among(root: str, paths: Collection[str]) -> frozenset[str]:
    """Return those of the files that differ from HEAD in a working tree or its index."""
    worktree = pygit2.Repository(root, RepositoryOpenFlag.NO_SEARCH)
    return frozenset(path for path in paths if not is_utf8(path) or _is_uncommitted(worktree, path))


def _pending_on(base: Base, paths: Collection[str]) -> frozenset[str]:
    root = RepositoryIdentity(base.repository).worktree_on(base.ref)
    if not base.included and Path(base.repository, ".git").exists():  # its ref is the commit itself
        root = Path(base.repository)
    if root is None:  # the user may have put the files aside, to work on another branch
        return frozenset(paths)
    return uncommitted_among(str(root), paths)


def _included(repo: pygit2.Repository, commit: str) -> pygit2.Commit | None:
    found = repo.get(commit) if commit else None
    return found if isinstance(found, pygit2.Commit) and is_uncommitted_work(found) else None


def _is_uncommitted(worktree: pygit2.Repository, path: str) -> bool:
    try:
        return worktree.status_file(path) not in (FileStatus.CURRENT, FileStatus.IGNORED)
    except KeyError, ValueError:  # there is no such file, or a folder in its place
        return False
    except pygit2.GitError:  # libgit2 can read neither a sparse nor a split index
        return _differs_from_head(worktree, path)


def _differs_from_head(worktree: pygit2.Repository, path: str) -> bool:
    """Compare the bytes of a file with HEAD. If git would convert them, they count as different."""
    committed = entry_at(worktree, str(worktree.head.target), path)
    file = Path(worktree.workdir, path)
    if file.is_symlink():
        blob = pygit2.hash(os.fsencode(os.readlink(file)))
    elif file.is_file():
        blob = pygit2.hashfile(str(file))
    else:
        return committed is not None
    return committed is None or committed.blob != str(blob)
