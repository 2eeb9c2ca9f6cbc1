"""Compares a result with a branch of the user: which commits the branch has, and which conflict with it.

No ref changes. The branch has a commit if it contains it, or a copy that a rebase, a
cherry-pick or a squash has made. That remains so if the user has edited or reverted the copy since.
"""

import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property

import pygit2

from codeconvoy.schemas.parts.applied import NOTHING_APPLIED, AppliedChanges
from codeconvoy.workers.git import trailers
from codeconvoy.workers.git.edit_traces import has_lines_already, trace_edits
from codeconvoy.workers.git.incoming import contains, walk
from codeconvoy.workers.git.merged import conflicts_of, is_merged, merge_on
from codeconvoy.workers.git.picks import merge_change, scratch_commit, with_files_of
from codeconvoy.workers.git.trees import changed_paths, entry_at, find_edits, is_utf8
from codeconvoy.workers.git.trial_merges import merge_commits
from codeconvoy.workers.result.merges import is_restoration
lazy from codeconvoy.workers.git.rebase.commits import base_without

_SQUASHED = re.compile(r"^(?:commit |Convoy-Squashed: |Convoy: .*squash=)([0-9a-f]{40})$", re.MULTILINE)
"""Finds the commits that the message of a squash names: ours, or that of `git merge --squash`."""


@dataclass(frozen=True, slots=True)
class Comparison:
    """The commits of a result branch, grouped by whether the user's branch has, lacks or conflicts with them.

    Each list begins with the oldest commit, and has no merges.
    """

    applied: Sequence[pygit2.Commit]
    """The workspace's commits that the branch has."""
    pending: Sequence[pygit2.Commit]
    """The result's own commits that the branch lacks, with those that people have added to the result."""
    foreign: Sequence[pygit2.Commit]
    """The commits that the result builds on and the branch lacks: of another branch, or dropped since."""
    copied: Sequence[pygit2.Commit]
    """The commits that the branch has only under another id. A merge would bring them a second time."""
    merge_base: str | None = None
    """The base with which a merge brings only the pending commits; None if a plain merge does."""
    conflicting: Sequence[pygit2.Commit] = ()
    """The pending commits that conflict with the branch."""
    conflicts: tuple[str, ...] = ()
    """The files in which the pending commits conflict with the branch."""
    absorbed: Sequence[pygit2.Commit] = ()
    """The commits that count as applied since the branch has their net effect, as of a goal and its undo."""

    @property
    def is_applied(self) -> bool:
        """Whether the user's branch has all of the result's own commits, or copies of them."""
        return not self.pending


def compare_result(
    repo: pygit2.Repository,
    workspace: str,
    base: str,
    result: str,
    head: str,
    recorded: AppliedChanges = NOTHING_APPLIED,
    former_heads: Sequence[str] = (),
    *,
    squashed: Collection[pygit2.Oid] = (),
) -> Comparison:
    """Find out which commits of a result branch the user's branch has, lacks or conflicts with.

    Args:
        repo: holds all three commits.
        workspace: the name of the result's workspace.
        base: the commit that the workspace began with.
        result: a commit of the result branch, usually its tip.
        head: the tip of the user's branch.
        recorded: the changes that count as applied, whatever the branch has now.
        former_heads: earlier tips of the user's branch. The changes that they name count as applied, too.
        squashed: the commits that the branch has received by a squash that does not name them.
    """
    singles = [commit for commit in walk(repo, result, [head]) if len(commit.parent_ids) == 1][::-1]
    absent = [commit for commit in singles if not _restores(commit)]
    copies = _Branch(repo, base, head).find_copies(result, absent).union(squashed)
    copies |= _rewritten_away(repo, absent, head, former_heads)
    copies |= _recorded_commits(repo, workspace, absent, head, recorded)
    lacking = [commit for commit in absent if commit.id not in copies]
    own = _own_commits(repo, workspace, base, result, {commit.id for commit in lacking})
    pending = [commit for commit in lacking if commit.id in own]
    foreign = [commit for commit in lacking if commit.id not in own]
    copied = [commit for commit in absent if commit.id in copies]
    of_workspace = [
        commit
        for commit in walk(repo, result, [base])
        if len(commit.parent_ids) == 1 and change_of(workspace, commit) and not trailers.included_in(commit)
    ][::-1]
    if not pending:
        return Comparison(of_workspace, (), foreign, copied)
    merge_base = None
    if foreign or copied or _has_foreign_merge(repo, workspace, result, head, own):
        merge_base = merge_base_without(repo, result, head, foreign, copied)
        merged = merge_on(repo, merge_base, head, result)
        conflicts = tuple(conflicts_of(merged))
        is_absorbed = changes_nothing(merged, repo[head].peel(pygit2.Tree))
    elif contains(repo, result, head):  # a fast-forward needs no trial merge, which is slow
        conflicts = ()
        is_absorbed = False
    else:
        conflicts = tuple(conflicts_of(merge_commits(repo, head, result)))
        is_absorbed = _was_squashed(repo, result, head)
    if is_absorbed:
        return Comparison(of_workspace, (), foreign, copied, absorbed=pending)
    applied = [commit for commit in of_workspace if commit.id not in own]
    applied = [commit for commit in applied if not _completes_pending(repo, workspace, commit, pending)]
    conflicting = _find_conflicting(repo, pending, head, conflicts)
    return Comparison(applied, pending, foreign, copied, merge_base, conflicting, conflicts)


def merge_base_without(
    repo: pygit2.Repository,
    result: str,
    head: str,
    foreign: Sequence[pygit2.Commit],
    copied: Sequence[pygit2.Commit],
) -> str:
    """Return a merge base with which merging `result` into `head` brings only the result's pending commits.

    The merge leaves out the `foreign` commits, on which the result only builds, and the `copied` ones, which
    `head` has under other ids. If a commit of the result has restored the user's version of a file, the
    copied edits of that file before it are already gone, and are not left out a second time.
    """
    copied = _carried_by_updates(repo, result, head, copied)
    base = base_without(repo, result, head, [*foreign, *copied])
    copied_paths = set[str]().union(*map(changed_paths, copied))
    for restoring in reversed(list(walk(repo, result, [head]))):
        if not (paths := _restored_paths(repo, restoring, head, copied_paths)):
            continue
        later = [commit for commit in copied if not repo.descendant_of(restoring.id, commit.id)]
        restored = repo[base_without(repo, result, head, [*foreign, *later])].peel(pygit2.Tree)
        tree = with_files_of(repo, repo[base].peel(pygit2.Tree), restored, paths)
        base = scratch_commit(repo, tree, [base])
    return base


def _carried_by_updates(
    repo: pygit2.Repository, result: str, head: str, commits: Sequence[pygit2.Commit]
) -> list[pygit2.Commit]:
    """Return those commits of a result whose edits no later update has left out."""
    wanted = {commit.id for commit in commits}
    holders: dict[pygit2.Oid, int] = {}  # the change that has a commit's edits by now, or 0
    for commit in reversed(list(walk(repo, result, [head]))):
        if (named := trailers.parse(trailers.text_of(commit))) is None:
            continue
        if named.includes:
            for copy, originals in named.includes:
                holders |= {one: copy for one, number in holders.items() if number in originals}
            first, _ = named.includes[0]
            holders |= {one: 0 for one, number in holders.items() if number < first}
        elif commit.id in wanted:
            holders[commit.id] = named.change
    return [commit for commit in commits if holders.get(commit.id) != 0]


def _restored_paths(repo: pygit2.Repository, commit: pygit2.Commit, head: str, paths: set[str]) -> set[str]:
    """Return those of the files that a commit of a result has replaced with the user's version."""
    if _restores(commit):
        return paths & changed_paths(commit)
    if len(commit.parent_ids) != 2 or not contains(repo, head, taken := str(commit.parent_ids[1])):
        return set()
    changed = filter(is_utf8, paths & changed_paths(commit))
    return {path for path in changed if entry_at(repo, str(commit.id), path) == entry_at(repo, taken, path)}


def _completes_pending(
    repo: pygit2.Repository, workspace: str, commit: pygit2.Commit, pending: Sequence[pygit2.Commit]
) -> bool:
    """Return whether a commit resolves a conflict of a person's pending ones. Its change holds those, too."""
    named = trailers.parse(trailers.text_of(commit))
    if named is None or not trailers.is_by_hand(named):
        return False
    return any(repo.descendant_of(commit.id, one.id) for one in pending if not change_of(workspace, one))


def _restores(commit: pygit2.Commit) -> bool:
    named = trailers.parse(trailers.text_of(commit))
    return named is not None and (is_restoration(named.task) or bool(named.includes))


def change_of(workspace: str, commit: pygit2.Commit) -> int:
    """Return the number of the workspace's change that a commit holds; 0 for any other commit."""
    named = trailers.parse(trailers.text_of(commit))
    if named is None or named.workspace != workspace:
        return 0
    return named.change


def _recorded_commits(
    repo: pygit2.Repository,
    workspace: str,
    commits: Sequence[pygit2.Commit],
    head: str,
    recorded: AppliedChanges,
) -> set[pygit2.Oid]:
    found = {
        commit.id for commit in commits if (number := change_of(workspace, commit)) and number in recorded
    }
    for tip in recorded.commits:
        if tip in repo:
            found.update(commit.id for commit in walk(repo, tip, [head]))
    return found


def squashed_tips(repo: pygit2.Repository, result: str, head: str, tips: Sequence[str]) -> list[str]:
    """Return those `tips` of other branches that held commits of a result, and were squashed into `head`.

    For example, the user may edit a result on a branch of their own, and then squash that branch.
    """
    absent = list(walk(repo, result, [head]))
    if not _rewritten_away(repo, absent, head, tips):  # one walk answers the usual case
        return []
    holding = (tip for tip in tips if _rewritten_away(repo, absent, head, [tip]))
    return [tip for tip in holding if _was_squashed(repo, tip, head)]


def _rewritten_away(
    repo: pygit2.Repository, commits: Sequence[pygit2.Commit], head: str, former_heads: Sequence[str]
) -> set[pygit2.Oid]:
    """Return the commits that the branch once had. Equal edits are no evidence: they may precede the job."""
    walker = walk(repo, head, [head])
    for tip in former_heads:
        if tip in repo:
            walker.push(pygit2.Oid(hex=tip))
    changes = trailers.named_changes(walker)
    return {commit.id for commit in commits if _is_among(commit, changes)}


def _is_among(commit: pygit2.Commit, changes: set[trailers.NamedChange]) -> bool:
    named = trailers.parse(trailers.text_of(commit))
    return named is not None and trailers.is_named(named.task, named.change, changes)


def _own_commits(
    repo: pygit2.Repository, workspace: str, base: str, result: str, lacking: Collection[pygit2.Oid]
) -> set[pygit2.Oid]:
    """Return those of the lacking commits that were made on the result branch.

    The commits of the user's branch reach it as second parents, or were there before its first commit.
    """
    first_parents = walk(repo, result, [base])
    first_parents.simplify_first_parent()
    on_branch: set[pygit2.Oid] = set()
    for commit in first_parents:
        on_branch.add(commit.id)
        if trailers.base_of(commit) and change_of(workspace, commit):
            break
    own: set[pygit2.Oid] = set()
    after_own: set[pygit2.Oid] = set()
    for commit in reversed(list(walk(repo, result, [base]))):
        follows_own = not after_own.isdisjoint(commit.parent_ids)
        if commit.id in lacking and (follows_own or commit.id in on_branch or change_of(workspace, commit)):
            own.add(commit.id)
        if follows_own or commit.id in own:
            after_own.add(commit.id)
    return own


def _has_foreign_merge(
    repo: pygit2.Repository, workspace: str, result: str, head: str, own: Collection[pygit2.Oid]
) -> bool:
    """Return whether the result builds on a merge or a root commit that the branch has amended or dropped."""
    after_own = set(own)
    for commit in reversed(list(walk(repo, result, [head]))):
        if not after_own.isdisjoint(commit.parent_ids):
            after_own.add(commit.id)
        elif len(commit.parent_ids) != 1 and not change_of(workspace, commit):
            return True
    return False


def changes_nothing(merged: pygit2.Index, tree: pygit2.Tree) -> bool:
    return merged.conflicts is None and not len(merged.diff_to_tree(tree))


def _was_squashed(repo: pygit2.Repository, result: str, head: str) -> bool:
    """Return whether a branch has got all changes of a result at once. No changes are no evidence."""
    fork = repo.merge_base(pygit2.Oid(hex=head), pygit2.Oid(hex=result))
    if fork is None or repo[fork].peel(pygit2.Tree).id == repo[result].peel(pygit2.Tree).id:
        return False
    return is_merged(repo, result, head)


def _find_conflicting(
    repo: pygit2.Repository, pending: Sequence[pygit2.Commit], head: str, conflicts: Collection[str]
) -> Sequence[pygit2.Commit]:
    """Return the commits that cause the conflicts. Others may have edited other lines of the same files."""
    if not conflicts:
        return ()
    # If the branch has renamed a file, the conflict may have a path that no commit has touched.
    suspects = [commit for commit in pending if not changed_paths(commit).isdisjoint(conflicts)] or pending
    if len(suspects) == 1:
        return suspects
    tree = repo[head].peel(pygit2.Tree)
    conflicting = []
    for commit in pending:
        merged = merge_change(repo, commit, tree)
        if merged.conflicts is None:
            tree = repo[merged.write_tree(repo)].peel(pygit2.Tree)
        elif commit in suspects:
            conflicting.append(commit)
    return conflicting or suspects


class _Branch:
    """The commits that the user's branch has gained since a workspace began."""

    def __init__(self, repo: pygit2.Repository, base: str, head: str) -> None:
        self._repo = repo
        self._base = base
        self._head = head
        self._commits = list(walk(repo, head, [base]))
        self._singles = [commit for commit in self._commits if len(commit.parent_ids) == 1]

    def find_copies(self, result: str, commits: Sequence[pygit2.Commit]) -> set[pygit2.Oid]:
        """Return those commits of a result, given oldest first, that the branch has under another id."""
        if not (self._commits and commits):
            return set()
        unsquashed = {commit.id for commit in walk(self._repo, result, [self._head, *self._squashed()])}
        copies = {commit.id for commit in commits if commit.id not in unsquashed or self._is_named(commit)}
        edits = list(find_edits(self._singles, set[str]().union(*map(changed_paths, commits))))
        for commit in reversed(commits):
            if commit.id in copies or not self._has_edits_of(commit, edits):
                continue
            copies.add(commit.id)
            # A squash holds only the last version of lines that several commits have edited.
            if is_merged(self._repo, str(commit.id), self._head):
                copies.update(earlier.id for earlier in walk(self._repo, str(commit.id), [self._head]))
        return copies

    def _squashed(self) -> Iterator[str]:
        for commit in self._commits:
            for named in _SQUASHED.findall(trailers.text_of(commit)):
                if isinstance(self._repo.get(named), pygit2.Commit):
                    yield named

    def _is_named(self, commit: pygit2.Commit) -> bool:
        """Return whether a commit here has the trailers of this one or, for a person's, its authorship."""
        named = trailers.parse(trailers.text_of(commit))
        if named is None:
            others = find_edits(self._by_authorship.get(_authorship(commit), ()), changed_paths(commit))
            return any(other.id not in self._ancestors(commit) for other, _ in others)
        return _is_among(commit, self._changes)

    def _has_edits_of(self, commit: pygit2.Commit, edits: Sequence[tuple[pygit2.Commit, set[str]]]) -> bool:
        """Return whether the commits here have made all the edits of this one, at once or bit by bit."""
        paths = changed_paths(commit)
        related = [(other, edited) for other, edited in edits if not paths.isdisjoint(edited)]
        earlier = self._ancestors(commit) if related else set()
        related = [(other, edited) for other, edited in related if other.id not in earlier]
        if not related or paths.difference(*(edited for _, edited in related)):
            return False
        before = commit.parents[0].tree
        lacks_edits = trace_edits(self._repo, before, commit.tree, paths)

        def holds(holder: pygit2.Commit) -> bool:
            tree = holder.tree
            return not lacks_edits(tree) and changes_nothing(merge_change(self._repo, commit, tree), tree)

        # Another task may have made the same edit earlier, which this one repeats after an undo.
        others = [other for other, _ in related]
        if trailers.named_changes(others) and not holds(self._repo[self._head].peel(pygit2.Commit)):
            others = [other for other in others if not trailers.named_changes([other])]
        # Suppose that a goal adds a line, and is dropped after the goal below it was applied alone. That
        # goal's commit looks like a copy of the drop, but the branch never had the dropped line.
        if all(has_lines_already(other.parents[0].tree, before, commit.tree, paths) for other in others):
            return False
        # The oldest come first, since all commits after a copy hold its edits, too.
        return any(holds(other) and not holds(other.parents[0]) for other in reversed(others))

    def _ancestors(self, commit: pygit2.Commit) -> set[pygit2.Oid]:
        return {ancestor.id for ancestor in walk(self._repo, str(commit.id), [self._base])}

    @cached_property
    def _changes(self) -> set[trailers.NamedChange]:
        return trailers.named_changes(self._commits)

    @cached_property
    def _by_authorship(self) -> dict[tuple[bytes, int, bytes], list[pygit2.Commit]]:
        commits: dict[tuple[bytes, int, bytes], list[pygit2.Commit]] = {}
        for commit in self._singles:
            commits.setdefault(_authorship(commit), []).append(commit)
        return commits


def _authorship(commit: pygit2.Commit) -> tuple[bytes, int, bytes]:
    """Return what a rebase and an amendment keep of a commit: its author, its date and its subject."""
    return commit.author.raw_email, commit.author.time, commit.raw_message.partition(b"\n")[0]
