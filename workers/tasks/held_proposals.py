"""Reads held proposals, adds tests to them, and proposes them again once they are accepted."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass

from msgspec.structs import replace

from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.events import Usage
from codeconvoy.schemas.proposals import NOT_QUEUED, Edit, Proposed
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.votes import Approval, HeldProposal
from codeconvoy.workers.agents.contract import WholeChange
from codeconvoy.workers.agents.size_limits import excess_of
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.llm.usage import total
from codeconvoy.workers.projection.protocol import Records, SeenFile
from codeconvoy.workers.resolution.object_store import object_store


@dataclass(frozen=True, slots=True)
class HeldProposals:
    """The held proposals of all workspaces."""

    files: FileReader
    records: Records

    async def read(self, workspace: str, held: HeldProposal) -> Proposed:
        """Return a proposal with its edits relative to `held.snapshot`, so they show all that it overwrites.

        Raises:
            AgentError: the record was erased.
        """
        record = await self.records.proposal(workspace, held.proposal)
        if record is None or not isinstance(record.payload, Proposed):
            raise AgentError("the proposal is not on the log any more")
        await self.files.workspaces.snapshot(workspace, (), held.snapshot)
        edits = [await self._rebase(workspace, edit, held.snapshot) for edit in record.payload.edits]
        changing = tuple(edit for edit in edits if edit.base != edit.result)
        return replace(record.payload, edits=changing, dequeues=NOT_QUEUED, stamp=None)

    async def _rebase(self, workspace: str, edit: Edit, snapshot: int) -> Edit:
        base = await self.files.version(workspace, edit.path, snapshot)
        if base.entry != edit.base and edit.result is not None and edit.content is None:
            # An edit of the mode alone refers to the content of its old base.
            (old,) = await self.files.fill(workspace, [SeenFile(edit.path, edit.base, offset=edit.found_at)])
            edit = replace(edit, content=old.content)
        return replace(edit, base=base.entry, found_at=base.offset)

    async def change_of(self, workspace: str, proposed: Proposed) -> WholeChange:
        """Return a proposal as its tester and reviewers see it."""
        bases = [SeenFile(edit.path, edit.base, offset=edit.found_at) for edit in proposed.edits]
        before = await self.files.fill(workspace, bases)
        after = [
            SeenFile(edit.path, edit.result, content=old.content if _keeps_content(edit) else edit.content)
            for edit, old in zip(proposed.edits, before, strict=True)
        ]
        return await asyncio.to_thread(compare_files, before, after)

    async def release(self, task: Task, approval: Approval) -> Proposed:
        """Return an accepted proposal in the form that can land."""
        proposed = await self.read(task.workspace, approval.held)
        return replace(
            proposed,
            terms=replace(task.terms, hold=False),
            merge=None,
            extends=None,
            approval=replace(approval, merged_by=proposed.merge.strategy if proposed.merge else None),
        )


def _keeps_content(edit: Edit) -> bool:
    return edit.result is not None and edit.content is None


async def change_of_file(files: FileReader, task: Task, since: int, until: int) -> WholeChange:
    """Return how the file of a task differs between two snapshots."""
    versions = [await files.version(task.workspace, task.path, number) for number in (since, until)]
    before, after = await files.fill(task.workspace, versions)
    return await asyncio.to_thread(compare_files, [before], [after])


def compare_files(before: Sequence[SeenFile], after: Sequence[SeenFile]) -> WholeChange:
    """Compare two versions of the same files."""
    with object_store() as store:
        for file in (*before, *after):
            if file.content is not None:
                store.add(file.content)
        old, new = (
            store.tree({one.path: one.entry for one in side if one.entry}) for side in (before, after)
        )
        diff = store.patch(old, new, with_binary=False)
    return WholeChange(tuple(before), tuple(after), diff.decode(errors="replace").replace("\0", "\\0"))


def with_tests(
    proposed: Proposed, held: HeldProposal, tests: Sequence[Edit], usage: Usage | None
) -> Proposed:
    """Return one proposal of an author's edits and a tester's, which were made on top of them.

    Raises:
        AgentError: both together are too large.
    """
    edits = {edit.path: edit for edit in proposed.edits}
    for test in tests:
        own = edits.get(test.path, test)
        content = own.content if _keeps_content(test) else test.content
        edits[test.path] = replace(own, result=test.result, content=content)
    combined = replace(
        proposed,
        edits=tuple(edits.values()),
        extends=held,
        usage=total([one for one in (proposed.usage, usage) if one is not None]),
    )
    if excess := excess_of(combined):
        raise AgentError(f"the change is too large with its tests: {excess}")
    return combined
