"""Finds where a person has merged the user's branch into a result, or has rebased the result onto it.

From there on, the work of the earlier goals is the difference between that branch and the person's commit.
Only git knows this: a resolution that keeps the result's side makes no change on the log.
"""

from collections.abc import Sequence
from dataclasses import dataclass

import pygit2

from codeconvoy.schemas.text.paths import is_normal
from codeconvoy.workers.git.incoming import Lineage, contains, walk
from codeconvoy.workers.git.trees import changed_files, changed_paths, entry_at
from codeconvoy.workers.git.trial_merges import merge_commits
from codeconvoy.workers.result.comparison import change_of, changes_nothing
from codeconvoy.workers.result.resets import taken_out


@dataclass(frozen=True, slots=True)
class Resolution:
    """A commit in which a person has resolved the conflicts between a result and the user's branch in git.

    The default values mean that there is no such commit.
    """

    commit: str = ""
    onto: str = ""
    """The commit of the user's branch that it builds on."""
    changes: frozenset[int] = frozenset()
    """The changes that it holds, including people's."""
    paths: frozenset[str] = frozenset()
    """The goals' files that the person or the user's branch has edited too."""
    vanished: frozenset[str] = frozenset()
    """Those of them that were moved or deleted."""
    further: frozenset[str] = frozenset()
    """The files of no goal that the resolution has edited, such as one that a goal's code has moved to."""
    personal: frozenset[str] = frozenset()
    """The files of no goal that both the user's branch and a separate commit of the person have edited."""


def read_resolution(repo: pygit2.Repository, lineage: Lineage, tip: str, heads: Sequence[str]) -> Resolution:
    """Find the last point at which a person has rebased a result branch, or merged into it with edits.

    `tip` is the tip of the result branch. `heads` are the present and former tips of the user's branch.
    """
    if not tip or tip not in repo:
        return Resolution()
    hidden = [head for head in (lineage.base, *heads) if head in repo]
    own = list(walk(repo, tip, hidden))[::-1]
    numbers: dict[pygit2.Oid, int] = {}
    resolved = 0
    for commit in own:
        inherited = [numbers[parent] for parent in commit.parent_ids if parent in numbers]
        number = change_of(lineage.workspace, commit)
        numbers[commit.id] = max(number, lineage.rewritten, *inherited)
        is_rebased = lineage.rewritten and not inherited and not _is_on(commit, lineage.base)
        if is_rebased or (not number and _is_edited_merge(repo, commit)):
            resolved = max(resolved, numbers[commit.id])
    if not resolved:
        return Resolution()
    # The person may have finished the resolution in further commits.
    last = next(str(commit.id) for commit in reversed(own) if numbers[commit.id] == resolved)
    held = list(walk(repo, last, hidden))
    forks = {str(parent) for commit in held for parent in commit.parent_ids if parent not in numbers}
    for onto in forks - {lineage.base}:
        if all(contains(repo, onto, fork) for fork in forks):
            return _describe(repo, lineage, held, onto, resolved)
    return Resolution()


def _is_on(commit: pygit2.Commit, parent: str) -> bool:
    return pygit2.Oid(hex=parent) in commit.parent_ids


def _is_edited_merge(repo: pygit2.Repository, commit: pygit2.Commit) -> bool:
    if len(commit.parent_ids) != 2:
        return False
    ours, theirs = map(str, commit.parent_ids)
    return not changes_nothing(merge_commits(repo, ours, theirs), commit.tree)


def _describe(
    repo: pygit2.Repository, lineage: Lineage, held: Sequence[pygit2.Commit], onto: str, last_change: int
) -> Resolution:
    tip = str(held[0].id)
    replaced = taken_out(lineage.changes[:last_change])  # the person has seen their copies
    of_goals = [change for change in lineage.changes[replaced:last_change] if not change.commit]
    of_people = [
        change
        for change in lineage.changes[replaced:]
        if change.commit and (change.number <= last_change or contains(repo, tip, change.commit))
    ]
    written = {file.path: file.after for change in of_goals for file in change.files}
    edited = {path for path, entry in written.items() if entry != entry_at(repo, tip, path)}
    of_ref = changed_files(repo, lineage.base, onto).keys()
    added = (one for one in held if len(one.parent_ids) == 1 and not change_of(lineage.workspace, one))
    unrelated = set[str]().union(*map(changed_paths, added))
    vanished = frozenset(path for path in edited if entry_at(repo, tip, path) is None)
    if not vanished.isdisjoint(of_ref):  # the commit may put a goal's code where the branch has moved it
        unrelated.difference_update(of_ref)
    return Resolution(
        commit=tip,
        onto=onto,
        changes=frozenset(change.number for change in (*of_goals, *of_people)),
        paths=frozenset(edited | (written.keys() & of_ref)),
        vanished=vanished,
        further=frozenset(filter(is_normal, changed_files(repo, onto, tip))).difference(written, unrelated),
        personal=frozenset(unrelated.intersection(of_ref).difference(written)),
    )
