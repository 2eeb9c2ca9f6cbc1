"""Reads from git which files people have edited on a result branch, so that their edits are carried too."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

import pygit2

from codeconvoy.schemas import ids
from codeconvoy.workers.git.incoming import contains, walk
from codeconvoy.workers.git.trailers import parse, text_of
from codeconvoy.workers.git.trees import changed_paths, entry_at
from codeconvoy.workers.runtime.projection.protocol import Change, WorkspaceView

_RESTORATION = "restore-"


@dataclass(frozen=True, slots=True)
class Merges:
    """The files that people's commits have edited or replaced in a workspace, for carrying its changes."""

    added: Mapping[int, frozenset[str]] = field(default_factory=dict)
    """The files that people have edited on the result branch and not on their own, by change."""
    displaced: Mapping[str, int] = field(default_factory=dict)
    """In old logs, the last change that has replaced a conflicting file with the user's version, by path."""


def read_merges(
    repo: pygit2.Repository,
    view: WorkspaceView,
    changes: Sequence[Change],
    head: str,
    former_heads: Sequence[str] = (),
) -> Merges:
    taken = (one.commit for one in changes if one.commit and one.taken_from == view.base.ref)
    heads = [one for one in (head, *former_heads, *taken) if one in repo]
    added = {}
    displaced: dict[str, int] = {}
    for change in changes:
        commit = change.commit
        if commit and change.taken_from == view.base.branch and not contains(repo, head, commit):
            paths = frozenset(file.path for file in change.files)
            added[change.number] = paths - _paths_of_ref(repo, view, commit, heads)
        if is_displacement(view.name, change) and commit in repo:
            replaced = (path for path, _, after in change.files if after == entry_at(repo, commit, path))
            displaced |= dict.fromkeys(replaced, change.number)
    return Merges(added, displaced)


def is_restoration(task_id: str) -> bool:
    return task_id.startswith(_RESTORATION)


def is_displacement(workspace: str, change: Change) -> bool:
    """Return whether a change has replaced conflicting files with the user's version, dropping goals' edits.

    Only logs that earlier versions have written contain such changes.
    """
    if is_restoration(change.task_id):
        return True
    return bool(change.commit) and change.task_id == ids.derived("displace", workspace, change.commit)


def _paths_of_ref(repo: pygit2.Repository, view: WorkspaceView, tip: str, heads: Sequence[str]) -> set[str]:
    """Return the files that only the ref has changed in a result that a person has rebased or merged."""
    if tip not in repo:
        return set()
    # The commits of any other branch that the person has merged are their work.
    own = {commit.id for commit in walk(repo, tip, [view.base.commit, *heads])}
    has_result = False
    own_paths: set[str] = set()
    other_paths: set[str] = set()
    for commit in reversed(list(walk(repo, tip, [view.base.commit]))):
        trailers = parse(text_of(commit))
        is_published = trailers is not None and trailers.workspace == view.name
        has_result = has_result or is_published
        if is_published or not own.isdisjoint(commit.parent_ids):
            own.add(commit.id)
        if len(commit.parent_ids) == 1:
            (own_paths if commit.id in own else other_paths).update(changed_paths(commit))
    if has_result:
        return other_paths - own_paths
    return set()
