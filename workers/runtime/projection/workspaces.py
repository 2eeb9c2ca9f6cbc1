"""Reads workspaces from the projection."""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import override

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.proposals import BaseListed, ProposalRecord, TreeListing
from codeconvoy.schemas.topics import partition_of
from codeconvoy.schemas.workspace.base_tree import BaseTree, ListedFiles, listed_names
from codeconvoy.schemas.workspace.landing import RequiredKeys
from codeconvoy.schemas.workspace.path_names import name_keys
from codeconvoy.schemas.workspace.state import Base, File, Round, Workspace
from codeconvoy.workers.runtime.bus.forgotten import Ends
from codeconvoy.workers.runtime.bus.protocol import TopicPartition
from codeconvoy.workers.runtime.engine.archive import ARCHIVED, archived_in
from codeconvoy.workers.runtime.projection import workspace_layout as ws
from codeconvoy.workers.runtime.projection.contents import Contents
from codeconvoy.workers.runtime.projection.fields import (
    change_field,
    change_in,
    changed_at_field,
    version_field,
)
from codeconvoy.workers.runtime.projection.protocol import (
    Change,
    SeenFile,
    Snapshot,
    Workspaces,
    WorkspaceView,
)
from codeconvoy.workers.runtime.projection.stored_fields import Fields, StoredFields
from codeconvoy.workers.runtime.projection.tree_listings import TreeListings
from codeconvoy.workers.runtime.projection.workspace_index import (
    by_listing,
    by_moved,
    number_in,
    series_in,
    workspace_in,
)
from codeconvoy.workers.runtime.store.reads import batches

AT_ONCE = 1_000
"""Changes or versions that are read together."""


@dataclass(frozen=True, slots=True)
class StoredWorkspaces(Workspaces):
    fields: StoredFields
    """The stored fields of the projection of workspaces."""
    log_contents: Contents
    partitions: int
    trees: TreeListings = field(default_factory=TreeListings, kw_only=True)

    async def locate(self, names: Sequence[str]) -> tuple[StoredWorkspaces, Sequence[str]]:
        """Look up which of many workspaces are archived, so that they can be read in one pass over Kafka.

        Return a copy of this reader that remembers their offsets, and the names in the order in which to read
        them.
        """
        fields, ordered = await self.fields.locate(self.partitions, names)
        return replace(self, fields=fields), ordered

    @override
    async def names(self) -> Sequence[str]:
        prefix = ws.head_field("")
        names = [name.removeprefix(prefix) for name in await self.fields.scan(self.partitions, prefix)]
        archived = await self.fields.find(self.partitions, [ARCHIVED])
        names += (name.removeprefix(ARCHIVED) for name, raw in archived.items() if archived_in(raw).kept)
        return sorted(set(names))

    @override
    async def moved_series(self, repository: str, ref: str) -> Sequence[str]:
        entries = await self.fields.find(self.partitions, [by_moved(repository, ref)])
        return sorted({series_in(entry) for entry in entries})

    @override
    async def numbers(self, prefix: str, limit: int) -> Sequence[int]:
        entries = await self.fields.find(self.partitions, [prefix], limit)
        return [number_in(entry) for entry in sorted(entries)[:limit]]

    @override
    async def view(self, workspace: str) -> WorkspaceView | None:
        (raw,) = await self._read(workspace, [ws.head_field(workspace)])
        head = ws.head_in(raw)
        if head.base is None:
            return None
        return WorkspaceView(
            workspace,
            head.base,
            head.changes,
            head.published,
            head.gate,
            head.applied,
            head.choices,
            head.claims,
        )

    @override
    async def catch_up(self, workspace: str) -> None:
        log = self.log_contents.log
        partition = self._partition(workspace)
        at = TopicPartition(log.topics.proposals, partition)
        end = (await log.reader.ends([at]))[at]
        await self.fields.read(partition, (), lambda offset, _: offset >= end, f"offset {end} of proposals")

    @override
    async def is_forgotten(self, workspace: str) -> bool:
        return bool(await self.forgotten_at(workspace))

    @override
    async def changed_at(self, workspace: str, paths: Sequence[str]) -> Sequence[int | None]:
        raws = await self._read(workspace, [changed_at_field(workspace, path) for path in paths])
        return [None if raw is None else int(raw) for raw in raws]

    @override
    async def forgotten_at(self, workspace: str) -> Ends:
        (mark,) = await self.fields.read(self._partition(workspace), [ws.forgotten_field(workspace)])
        return ws.ends_in(mark)

    @override
    async def snapshot(self, workspace: str, paths: Sequence[str], after: int = 0) -> Snapshot:
        listed = await self._entries(workspace, paths, after)
        files = await self.log_contents.fill(workspace, list(listed.files.values()))
        return Snapshot(listed.number, {file.path: file for file in files})

    @override
    async def entries(self, workspace: str, paths: Sequence[str]) -> Snapshot:
        return await self._entries(workspace, paths, 0)

    async def _entries(self, workspace: str, paths: Sequence[str], after: int) -> Snapshot:
        """Return the number of the last change and the files as it left them, in one read."""
        names = [ws.head_field(workspace), *(ws.file_field(workspace, path) for path in paths)]
        stored = await self.fields.read(
            self._partition(workspace),
            names,
            lambda _, fields: ws.head_in(fields[0]).changes >= after,
            f"change {after} of {workspace}",
            key=workspace,
        )
        raw, *files = await self._with_base_tree(names, stored)
        seen = (_seen(path, ws.file_in(file)) for path, file in zip(paths, files, strict=True))
        return Snapshot(ws.head_in(raw).changes, {file.path: file for file in seen})

    @override
    async def changes(self, workspace: str, since: int = 0, until: int | None = None) -> Sequence[Change]:
        (raw,) = await self._read(workspace, [ws.head_field(workspace)])
        last = ws.head_in(raw).changes
        wanted_last = last if until is None else until
        numbers = range(since + 1, min(last, wanted_last) + 1)
        fields = [change_field(workspace, number) for number in numbers]
        return [change_in(raw) for raw in await self._read_all(workspace, fields)]

    @override
    async def versions(self, workspace: str, path: str) -> Sequence[SeenFile]:
        (raw,) = await self._read_with_base_tree(workspace, [ws.file_field(workspace, path)])
        if raw is None:
            return ()
        now = ws.file_in(raw)
        fields = [version_field(workspace, path, number) for number in range(now.versions)]
        before = [ws.file_in(raw) for raw in await self._read_all(workspace, fields)]
        return [_seen(path, file) for file in (*before, now)]

    @override
    async def contents(self, workspace: str, files: Sequence[SeenFile]) -> Sequence[SeenFile]:
        return await self.log_contents.fill(workspace, files)

    @override
    async def cache_contents(self, record: ProposalRecord) -> None:
        await self.log_contents.cache_contents(record)

    @override
    async def round(self, workspace: str, task_id: str) -> Round:
        (raw,) = await self._read(workspace, [ws.round_field(workspace, task_id)])
        return ws.round_in(raw)

    @override
    async def load(self, workspace: Workspace, needs: RequiredKeys) -> Workspace:
        name = workspace.name
        read = partial(self._read_with_base_tree, name)
        return (await ws.load({name: (workspace, [needs])}, read)).get(name, workspace)

    @override
    async def listings(self, base: Base, limit: int) -> Sequence[TreeListing]:
        entries = await self.fields.find(self.partitions, [by_listing(base)], limit)
        views = [await self.view(workspace_in(entry)) for entry in sorted(entries)[:limit]]
        return [listing for view in views if view and (listing := view.base.whole_listing)]

    @override
    async def listed_files(self, listing: TreeListing) -> ListedFiles:
        return await self.trees.read(self.log_contents.log, listing)

    @override
    async def unlisted(self, workspace: str, paths: Sequence[str]) -> Sequence[BaseListed]:
        if (view := await self.view(workspace)) is None:  # a failover of Redis may have lost the opening
            await self.catch_up(workspace)
            view = await self.view(workspace)
        if view is None or view.base.extends is None:
            return ()
        lacking: list[str] = []
        for keys in batches(sorted(name_keys(paths)), AT_ONCE):
            stored = await self._read(workspace, [ws.name_field(workspace, key) for key in keys])
            lacking += (key for key, raw in zip(keys, stored, strict=True) if raw is None)
        if lacking and (tree := await self._shared_tree(view.base)):
            return list(listed_names(view.base.commit, map(tree.name, lacking)))
        return ()

    @override
    async def has_ended(self, workspace: str, job_id: str) -> bool:
        (raw,) = await self._read(workspace, [ws.job_field(workspace, job_id)])
        return ws.job_in(raw).answer is not None

    def _partition(self, workspace: str) -> int:
        return partition_of(workspace, self.partitions)

    async def _read(self, workspace: str, names: Sequence[str]) -> Fields:
        return await self.fields.read(self._partition(workspace), names, key=workspace)

    async def _read_with_base_tree(self, workspace: str, names: Sequence[str]) -> Fields:
        asked = [ws.head_field(workspace), *names]
        return (await self._with_base_tree(asked, await self._read(workspace, asked)))[1:]

    async def _with_base_tree(self, names: Sequence[str], stored: Fields) -> Fields:
        """Fill in the files and names that no proposal has touched. The first field must be the head."""
        if None in stored and (tree := await self._shared_tree(ws.head_in(stored[0]).base)):
            return [raw or ws.value_in_tree(tree, name) for name, raw in zip(names, stored, strict=True)]
        return stored

    async def _shared_tree(self, base: Base | None) -> BaseTree | None:
        """Return a workspace's base tree; None if its state has all of it."""
        if base is None or base.extends is None or base.listing is None:
            return None
        return BaseTree(await self.listed_files(base.extends), await self.listed_files(base.listing))

    async def _read_all(self, workspace: str, names: Sequence[str]) -> list[bytes]:
        """Read fields that must exist, unless the projection was lost since their names were read."""
        values = [raw for some in batches(names, AT_ONCE) for raw in await self._read(workspace, some)]
        there = [raw for raw in values if raw is not None]
        if len(there) < len(names):
            raise Unavailable("projection", "it was lost, and is being rebuilt", "Wait a moment")
        return there


def _seen(path: str, file: File) -> SeenFile:
    return SeenFile(path, file.entry, file.change, file.offset)
