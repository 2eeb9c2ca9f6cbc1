"""Reads only those workspaces of a series NAME, NAME-2, NAME-3 that decide which one a job gets."""

import asyncio
import heapq
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from msgspec.structs import replace

from codeconvoy.schemas.parts.branch_identity import BranchIdentity
from codeconvoy.schemas.workspace.state import Base
from codeconvoy.workers.git.source import Local, Source, locate, ref_name
from codeconvoy.workers.result.identity import BranchFinder, is_abandoned
from codeconvoy.workers.runtime.projection.protocol import Workspaces, WorkspaceView
from codeconvoy.workers.runtime.projection.workspace_index import by_adoption, by_owner, by_series, place_of


@dataclass(eq=False, repr=False)
class WorkspaceSeries:
    """The workspaces of a series that have been read so far. Those of other refs are left out."""

    workspaces: Workspaces
    source: Source
    finder: BranchFinder
    ref: str
    first: str
    _views: dict[int, WorkspaceView] = field(default_factory=dict)
    _last: int = 0

    @property
    def views(self) -> list[WorkspaceView]:
        """The workspaces of the series that have been read so far, the oldest first."""
        return [self._views[number] for number in sorted(self._views)]

    @property
    def next_name(self) -> str:
        return self._name(self._last + 1)

    async def read(self, number: int) -> bool:
        """Read the workspace with this number in the series, and return whether its name is taken."""
        if number in self._views:
            return True
        name = self._name(number)
        await self.workspaces.catch_up(name)
        if (view := await self.workspaces.view(name)) is None:
            return await self.workspaces.is_forgotten(name)
        view = await asyncio.to_thread(self.finder.follow, view)
        if await asyncio.to_thread(self._is_of_ref, view.base):
            self._views[number] = view
        return True

    async def read_ends(self) -> None:
        """Read the first and the last workspace of the series, and the latest that a user has adopted.

        That user also owns the other workspaces from before jobs had owners.
        """
        self._last = await self._read_latest(by_series(self.first))
        if self._last:
            await self.read(1)
            await self._read_latest(by_adoption(self.first))
        while await self.read(self._last + 1):  # the index may be behind the log
            self._last += 1

    async def read_last_of(self, owner: str, branch: str, fits: Callable[[WorkspaceView], bool]) -> None:
        """Read the series backwards, up to the owner's latest workspace for which `fits` is true.

        The same is done for the workspaces from before jobs had owners, and for those whose result branch is
        `branch`.
        """
        if len(self._views) == self._last:
            return
        for opener in (owner, None):
            for wanted in dict.fromkeys(("", branch)):
                await self._read_latest(by_owner(self.first, opener, wanted), fits)
        first, number = place_of(branch.removeprefix("convoy/"))
        if first == self.first:
            await self.read(number)

    async def read_since(self, name: str) -> None:
        """Read a workspace and all later ones, if it is part of the series."""
        first, since = place_of(name)
        if first == self.first:
            for number in range(since, self._last + 1):
                await self.read(number)

    async def _read_latest(self, prefix: str, fits: Callable[[WorkspaceView], bool] = lambda _: True) -> int:
        """Read the last fitting workspace with a prefix in the index. Return its number, or else 0."""
        limit = 1
        while True:
            numbers = await self.workspaces.numbers(prefix, limit)
            for number in numbers[limit // 2 :]:
                await self.read(number)
                if number in self._views and fits(self._views[number]):  # it may have been forgotten
                    return number
            if len(numbers) < limit:
                return 0
            limit *= 2

    def _is_of_ref(self, base: Base) -> bool:
        location = locate(base.repository)
        if base.ref == "HEAD" and isinstance(location, Local) and location != self.source.location:
            return False  # early versions did not resolve `HEAD`, and each worktree has its own
        return ref_name(self.source, base.ref) == self.ref

    def _name(self, number: int) -> str:
        if number == 1:
            return self.first
        return f"{self.first}-{number}"


def oldest_first(several: Iterable[WorkspaceSeries]) -> list[WorkspaceView]:
    """Return the workspaces that were read of several series in one list, by the time of their opening.

    Workspaces that earlier versions opened have no such time, and keep the order of their series.
    """
    return list(heapq.merge(*(series.views for series in several), key=_opened_at))


def opened_after(
    asked: Base, earlier: Iterable[WorkspaceView], last: WorkspaceView | None
) -> BranchIdentity | None:
    """Return the `BranchIdentity` for a new workspace, with an opening time after all `earlier` ones.

    Workspaces are ordered by that time, so a wrong clock must not put the new one first. `last` is the
    workspace that it replaces. Return None if `asked` has no identity, as for a repository at a URL.
    """
    if asked.identity is None:
        return None
    latest = max(map(_opened_at, earlier), default=0)
    identity = replace(asked.identity, since=max(asked.identity.since, latest + 1))
    if last is not None and is_abandoned(last):  # the work of a deleted branch stays apart
        return replace(identity, created=0)
    return identity


def _opened_at(view: WorkspaceView) -> int:
    if view.base.identity is None:
        return 0
    return view.base.identity.since
