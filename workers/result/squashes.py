"""Follows a squash that `convoy apply` has left with conflicts, whatever message the user gives it.

Unlike a merge, its commit has no parent that shows what it holds. So `apply` names the squashed commits in
the reflog of `HEAD`. The next entry there shows whether the user has committed the squash or given it up.
"""

from collections.abc import Collection, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

import pygit2

from codeconvoy.workers.git.incoming import contains
from codeconvoy.workers.git.reflogs import read_reflog
from codeconvoy.workers.git.trees import changed_paths

_ACTION = "convoy apply (squash)"
_COMMIT_ACTIONS = ("commit", "commit (amend)")
_COMMITS_PER_ENTRY = 1_000
"""An entry has to fit into one argument of `git update-ref`."""


class ResolvedSquash(NamedTuple):
    """The commit that the user has made after a squash with conflicts."""

    commit: str
    squashed: tuple[str, ...]


def reflog_messages(commits: Sequence[pygit2.Commit]) -> Iterator[str]:
    """Yield the reflog messages in which `convoy apply` notes the commits of a squash with conflicts."""
    for first in range(0, len(commits), _COMMITS_PER_ENTRY):
        named = " ".join(str(commit.id) for commit in commits[first : first + _COMMITS_PER_ENTRY])
        yield f"{_ACTION}: {named}"


def read_squashes(common_directory: Path) -> Iterator[ResolvedSquash]:
    """Yield each squash that `convoy apply` began and the user then committed, by all worktrees' reflogs."""
    for directory in (common_directory, *sorted(common_directory.glob("worktrees/*"))):
        squashed: list[str] = []
        for entry in read_reflog(directory, "HEAD", containing=_ACTION):
            action, _, named = entry.message.partition(": ")
            if action == _ACTION:
                squashed += named.split()
                continue
            if squashed and action in _COMMIT_ACTIONS:
                yield ResolvedSquash(entry.commit, tuple(squashed))
            squashed = []


def squashed_commits(
    repo: pygit2.Repository, squashes: Sequence[ResolvedSquash], head: str, former_heads: Collection[str]
) -> set[pygit2.Oid]:
    """Return the commits that a branch has received by these squashes."""
    received: set[pygit2.Oid] = set()
    for commit, squashed in squashes:
        if commit not in repo or not (commit in former_heads or contains(repo, head, commit)):
            continue
        originals = [repo[name].peel(pygit2.Commit) for name in squashed if name in repo]
        # `git restore` gives a squash up without an entry, and the next commit is then about something else.
        edited = changed_paths(repo[commit].peel(pygit2.Commit))
        if any(edited & changed_paths(original) for original in originals):
            received.update(original.id for original in originals)
    return received
