"""Reads the result branches that a fleet has pushed to a remote, for the user's clone of that remote.

The branches are fetched into a mirror in codeconvoy's cache. So the clone gets no ref, and no git object
before `convoy apply`.
"""

import logging
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Self

import pygit2

from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.forge.clones import Clone, find_clone
from codeconvoy.workers.git.incoming import contains
from codeconvoy.workers.git.remote.divergence import Divergence
from codeconvoy.workers.git.source import Local, borrow_objects, mirror_of, open_source, read_tip
from codeconvoy.workers.runtime.projection.protocol import WorkspaceView

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class RemoteResults:
    """The result branches of a remote repository, read from its mirror in the cache.

    `clone` is the user's clone of `url`.
    """

    clone: Clone
    url: str
    cache: Path

    @classmethod
    def of(cls, repository: str, cache: Path) -> Self | None:
        """Return the `RemoteResults` of the URL `repository`, with the user's clone of it.

        Return None if `repository` is a local path, or if the user is in no clone of it.
        """
        if (clone := find_clone(repository)) is None:
            return None
        return cls(clone, repository, cache)

    def fetch(self, workspaces: Sequence[WorkspaceView]) -> bool:
        """Fetch into the mirror if it lacks the unapplied commits of one of these workspaces.

        Return False if the fetch has failed, or if there is no mirror.
        """
        if (lacking := next(filter(self._lacks, workspaces), None)) is None:
            return mirror_of(self.url, self.cache).is_dir()
        return fetch_quietly(self.url, lacking.base.commit, self.cache)

    def tip(self, branch: str) -> str | None:
        """Return the tip of a branch in the mirror, and let `clone.repo` read the mirror's objects."""
        mirror = mirror_of(self.url, self.cache)
        with suppress(BadInput):  # nothing was fetched yet
            tip = read_tip(Local(mirror), f"refs/heads/{branch}")
            borrow_objects(self.clone.repo, mirror)
            return tip
        return None

    def divergence(self, ref: str) -> Divergence:
        """Return how the user's local branch differs from the remote's branch `ref`.

        Nothing is fetched: the remote's branch is taken as the clone or the mirror last saw it.
        """
        if (branch := self.clone.branch_for(ref)) is None:
            return Divergence()
        name = ref.removeprefix("refs/heads/")
        mirrored = self.tip(name)
        tip = self.clone.fetched_tip(name) or mirrored
        if tip is None:
            return Divergence()
        with suppress(pygit2.GitError, KeyError):  # a partial clone may lack the history
            if mirrored and self.clone.has_moved_from(name, mirrored):
                mirrored = None
            if mirrored and contains(self.clone.repo, mirrored, tip):
                tip = mirrored
            return self.clone.compare(branch, tip)
        return Divergence()

    def _lacks(self, view: WorkspaceView) -> bool:
        if view.published is None or view.applied.through >= view.published.change:
            return False
        tip = self.tip(view.base.branch)
        return tip is None or not contains(self.clone.repo, tip, view.published.commit)


def fetch_quietly(url: str, ref: str, cache: Path) -> bool:
    """Fetch `url` into its mirror in the cache, and return whether that has worked.

    A failure is only logged. A command that needs the mirror reports the cause itself.
    """
    try:
        open_source(url, ref, cache)
    except (BadInput, Unavailable) as error:
        logger.info("could not fetch %s: %s", url, error)
        return False
    return True


def read_result_tips(
    repo: pygit2.Repository, workspaces: Sequence[WorkspaceView], cache: Path
) -> dict[str, str | None]:
    """Map the name of each workspace to the tip of its result branch on a remote.

    `repo` is given access to the mirrors' objects, so that it can read those commits. A deleted branch has
    the tip None. A workspace is left out if its tip is unknown, or if it has a pull request.
    """
    tips: dict[str, str | None] = {}
    for url in {view.base.repository for view in workspaces}:
        views = [view for view in workspaces if view.base.repository == url and not view.has_pull_request]
        if views and (results := RemoteResults.of(url, cache)) and results.fetch(views):
            borrow_objects(repo, mirror_of(url, cache))
            tips |= {view.name: results.tip(view.base.branch) for view in views}
    return tips


def divergence_of(base: Base, cache: Path) -> Divergence:
    """Return how the user's local branch differs from the remote branch that `base` starts from."""
    if (results := RemoteResults.of(base.repository, cache)) is None:
        return Divergence()
    return results.divergence(base.ref)
