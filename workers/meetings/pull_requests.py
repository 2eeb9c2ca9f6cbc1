"""Finds the functions that both a pull request and its base have changed."""

import threading
from functools import partial

import pygit2
from cachetools import LRUCache, cached

from codeconvoy.workers.git.contents import read_blob
from codeconvoy.workers.git.picks import commit_trial_merge
from codeconvoy.workers.git.trees import changed_files, entry_at
from codeconvoy.workers.meetings.shared_functions import (
    SourceFiles,
    find_shared_functions,
    is_project_code,
    name_functions,
)
from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.three_way import TEXT_MODES, MergedFile


# Commits never change, and each poll of a pull request asks again.
@cached(LRUCache(4096), key=lambda repo, head, base: (head, base), lock=threading.Lock())
def name_meetings(repo: pygit2.Repository, head: str, base: str) -> str:
    """Return the names of the functions that both a pull request's `head` and its `base` have changed.

    The text is empty if there are none, or if git can't merge the commits.

    Raises:
        BadInput, GitUnavailable: the repository lacks a commit or a content.
    """
    fork = str(repo.merge_base(head, base) or "")
    if fork in ("", head, base) or (merge := commit_trial_merge(repo, base, head)) is None:
        return ""
    own = changed_files(repo, fork, head)
    merged = [
        MergedFile(path, read_blob(repo, entry.blob), Sides(None, None, None))
        for path, (_, entry) in changed_files(repo, base, merge).items()
        if entry and entry.mode in TEXT_MODES and is_project_code(path)
        if entry != entry_at(repo, head, path)
    ]
    if not merged:
        return ""
    paths = {*own, *(file.path for file in merged)}  # the base may have renamed a file

    def read_side(commit: str) -> SourceFiles:
        tree = {path: entry for path in paths if (entry := entry_at(repo, commit, path))}
        return SourceFiles.read(tree, partial(read_blob, repo))

    return name_functions(find_shared_functions(merged, *map(read_side, (fork, base, head))))
