"""Finds the present path of a folder that a branch has renamed."""

from functools import partial
from itertools import chain, islice

import pygit2

from codeconvoy.schemas.workspace.landing import Changed
from codeconvoy.workers.git.contents import read_blob
from codeconvoy.workers.git.trees import changed_files, has_folder
from codeconvoy.workers.merge.history.folder_renames import SideChanges

_MAX_COMMITS = 1_000


def present_folder(repo: pygit2.Repository, folder: str, head: str, earlier: str) -> str:
    """Return a folder's path in the commit `head`, following a rename of the folder.

    If the folder was deleted, or split evenly between others, its old path is returned. `earlier` is a commit
    that may have the folder, in case the branch was rewritten and its history no longer shows the folder.
    """
    tree = repo[head].peel(pygit2.Tree)
    if not folder or has_folder(tree, folder):
        return folder
    history = islice(repo.walk(pygit2.Oid(hex=head)), _MAX_COMMITS)
    rewritten = [repo[earlier].peel(pygit2.Commit)] if earlier and earlier in repo else []
    last = next((commit for commit in chain(history, rewritten) if has_folder(commit.tree, folder)), None)
    if last is None:
        return folder
    files = (Changed(path, *sides) for path, sides in changed_files(repo, str(last.id), head).items())
    renames = SideChanges(files, partial(has_folder, tree)).destinations(partial(read_blob, repo))
    targets = renames.get(folder, [])
    return targets[0] if len(targets) == 1 else folder
