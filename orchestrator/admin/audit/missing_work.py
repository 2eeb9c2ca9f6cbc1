"""Decides whether work is lost if the commit that published it is no longer on the result branch.

It is lost if `convoy status` would still offer it, and git has no copy of it. So it is not lost if:

1. its pull request was merged or closed;
2. the ledger has it as applied, dropped or discarded;
3. people have amended, rebased or squashed it, on its own branch or on the one that it is for.

None of these needs the published commit, which a new mirror lacks once the branch is deleted.
"""

from collections.abc import Sequence
from dataclasses import replace

import pygit2

from codeconvoy.schemas.pull_request.record import PullRecord
from codeconvoy.workers.git.incoming import walk
from codeconvoy.workers.git.merged import is_merged
from codeconvoy.workers.git.source import Remote, Source, fetch_commits, ref_tip
from codeconvoy.workers.git.trailers import included_in, is_named, named_changes
from codeconvoy.workers.result.comparison import change_of
from codeconvoy.workers.result.ledger import ResultLedger
from codeconvoy.workers.result.observing import GitObservation, ResultBranch, observe
from codeconvoy.workers.runtime.projection.protocol import Change


def is_lost(source: Source, recorded: ResultLedger, tip: str | None, pull: PullRecord | None) -> bool:
    """Return whether a workspace's published work is lost, given that its result branch lacks the commit.

    The work is lost if `convoy status` would still offer it, and git has no copy of it. `tip` is the result
    branch's tip, or None if that is deleted. `source` is open at the branch that the result is for.
    """
    if not _offered_changes(recorded) or (pull is not None and pull.report.stage.has_ended):
        return False
    repo = source.repo
    result = ResultBranch.of(repo, recorded.view, tip)
    is_on_forge = pull is not None and bool(pull.link.number) and isinstance(source.location, Remote)
    if tip is not None or is_on_forge:  # otherwise it is merged or discarded, and either will do
        fetch_commits(source, [result.published])
    seen = observe(repo, result, source.commit)
    if is_on_forge:  # only closing a pull request discards its work
        seen = GitObservation(seen.applied)
    if not (offered := _offered_changes(replace(recorded, seen=seen))):
        return False
    # The ref may be a tag, a commit or a merged feature branch, so HEAD counts, too.
    heads = filter(None, {tip, source.commit, ref_tip(source, "HEAD")})
    return not any(_has_copy(repo, result, offered, head) for head in heads)


def _offered_changes(ledger: ResultLedger) -> list[Change]:
    return [change for change in ledger.pending if change.number <= ledger.published]


def _has_copy(repo: pygit2.Repository, result: ResultBranch, changes: Sequence[Change], head: str) -> bool:
    """Return whether a commit's history has the content of a result, or names all of these changes."""
    if result.published in repo and is_merged(repo, result.published, head):
        return True
    commits = list(walk(repo, head, [result.base] if result.base in repo else []))
    named = named_changes(commits)
    own = (commit for commit in commits if change_of(result.workspace, commit))
    carried = {number for commit in own for number in included_in(commit)}
    return all(
        change.number in carried or is_named(change.task_id, change.number, named) for change in changes
    )
