"""Fetches git servers for `convoy prune`, to find result branches that were merged or deleted there.

Neither leaves a record in Kafka.
"""

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pygit2

from codeconvoy.orchestrator.views.results.inbox import BranchInbox
from codeconvoy.orchestrator.views.results.result_goals import follow_goals
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.workers.forge.clones import is_url
from codeconvoy.workers.git.incoming import contains
from codeconvoy.workers.git.linked_worktrees import existing_worktree
from codeconvoy.workers.git.source import Local, mirror_of, open_source, read_tip
from codeconvoy.workers.result.ledger import ResultLedger
from codeconvoy.workers.result.observing import GitObservation, ResultBranch, observe
from codeconvoy.workers.runtime.projection.protocol import WorkspaceView


class RemoteObserver:
    """Compares pending results with their git servers, and fetches each URL only once.

    Read the results from the log before the fetch: a result that is published after it would seem deleted.
    """

    def __init__(self, cache: Path, on_note: Callable[[str], None]) -> None:
        self._cache = cache
        self._on_note = on_note
        self._is_fetched: dict[str, bool] = {}
        self.unreachable: set[str] = set()
        """The workspaces whose remote could not be fetched."""

    def refresh(self, inbox: BranchInbox) -> BranchInbox:
        """Return the results in `inbox`, updated with the merges and deletions on their server. Blocks."""
        workspaces = {name: self._refresh_ledger(ledger) for name, ledger in inbox.workspaces.items()}
        history = follow_goals(inbox.views, workspaces, inbox.branch)
        return replace(inbox, workspaces=workspaces, history=history)

    def _refresh_ledger(self, ledger: ResultLedger) -> ResultLedger:
        view = ledger.view
        url = view.base.repository
        if not is_url(url) or view.has_pull_request:
            return ledger
        # A trial merge in the operator's clone ends nothing.
        recorded = replace(ledger, seen=GitObservation())
        if not recorded.pending or not recorded.published:
            return recorded
        if not self._is_reached(view):
            return recorded
        observed = replace(ledger, seen=_observe_in(mirror_of(url, self._cache), view))
        # A branch that was deleted after its squash looks discarded, but never had the later changes.
        if observed.is_discarded and recorded.pending[-1].number > recorded.published:
            return recorded
        return observed

    def is_kept_by_git(self, ledger: ResultLedger) -> bool:
        """Return whether a result's branch has all of its pending changes, so pruning loses none. Blocks."""
        view = ledger.view
        base = view.base
        has_unpublished = any(change.number > ledger.published for change in ledger.pending)
        if view.published is None or has_unpublished or ledger.unsettled:
            return False
        if not is_url(base.repository):
            path = Path(existing_worktree(base.repository, base.identity))
        elif self._is_reached(view):
            path = mirror_of(base.repository, self._cache)
        else:
            return False
        try:
            tip = read_tip(Local(path), f"refs/heads/{base.branch}")
            return tip is not None and contains(pygit2.Repository(str(path)), tip, view.published.commit)
        except BadInput, Unavailable, pygit2.GitError, KeyError, ValueError:  # without proof, it stays
            return False

    def _is_reached(self, view: WorkspaceView) -> bool:
        url = view.base.repository
        if url not in self._is_fetched:
            self._is_fetched[url] = self._fetch(url)
        if not self._is_fetched[url]:
            self.unreachable.add(view.name)
        return self._is_fetched[url]

    def _fetch(self, url: str) -> bool:
        self._on_note(f"Fetching {url}…")
        try:
            open_source(url, "HEAD", self._cache)
        except (BadInput, Unavailable, OSError) as error:
            if isinstance(error, BadInput) and error.field == "ref":  # it only lacks a default branch
                return True
            self._on_note(f"Keeping the results at {url}: {error}")
            return False
        return True


def _observe_in(mirror: Path, view: WorkspaceView) -> GitObservation:
    """Compare a result with the branch that it is for, or with the default branch if there is none."""
    try:
        repo = pygit2.Repository(str(mirror), pygit2.enums.RepositoryOpenFlag.BARE)
        tip = read_tip(Local(mirror), f"refs/heads/{view.base.branch}")
        head = read_tip(Local(mirror), f"refs/heads/{view.base.ref.removeprefix('refs/heads/')}")
        return observe(repo, ResultBranch.of(repo, view, tip), head or str(repo.head.target))
    except BadInput, pygit2.GitError, KeyError, ValueError:  # without a comparison, the result stays
        return GitObservation()
