"""Reads held proposals, adds tests to them, and proposes them again once they are accepted."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass

from msgspec.structs import replace

from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.events import Mode, Usage
from codeconvoy.schemas.parts.findings import CheckFinding
from codeconvoy.schemas.parts.reports import AgentReport
from codeconvoy.schemas.parts.votes import HeldProposal
from codeconvoy.schemas.proposals import NOT_QUEUED, Edit, Proposed, Terms
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import ReleaseWork, Task
from codeconvoy.workers.agents.contract import WholeChange
from codeconvoy.workers.agents.size_limits import excess_of
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.llm.usage import total
from codeconvoy.workers.merge.object_store import object_store
from codeconvoy.workers.merge.validation.own_lines import Revision, has_same_lines
from codeconvoy.workers.runtime.projection.protocol import Records, SeenFile


@dataclass(frozen=True, slots=True)
class HeldChange:
    """A held proposal, read for its reviewers or its tester."""

    reference: HeldProposal
    proposed: Proposed
    """The proposal, with its edits relative to `reference.snapshot`."""
    change: WholeChange

    def with_tests(self, tests: Sequence[Edit], usage: Usage | None) -> Proposed:
        """Return one proposal of an author's edits and a tester's, which were made on top of them.

        Raises:
            AgentError: both together are too large.
        """
        edits = {edit.path: edit for edit in self.proposed.edits}
        for test in tests:
            own = edits.get(test.path, test)
            content = own.content if _keeps_content(test) else test.content
            edits[test.path] = replace(own, result=test.result, content=content)
        combined = replace(
            self.proposed,
            edits=tuple(edits.values()),
            extends=self.reference,
            usage=total([part for part in (self.proposed.usage, usage) if part is not None]),
        )
        if excess := excess_of(combined):
            raise AgentError(f"the change is too large with its tests: {excess}")
        return combined


@dataclass(frozen=True, slots=True)
class HeldProposals:
    files: FileReader
    records: Records

    async def read(self, workspace: str, held: HeldProposal) -> Proposed:
        """Read a held proposal from the log, with its edits restated against the files of `held.snapshot`.

        The edits then show everything that the proposal would overwrite.

        Raises:
            AgentError: the record was erased.
        """
        record = await self.records.proposal(workspace, held.proposal)
        if record is None or not isinstance(record.payload, Proposed):
            raise AgentError("the proposal is not on the log any more")
        await self.files.workspaces.snapshot(workspace, (), held.snapshot)
        edits = [await self._rebase(workspace, edit, held.snapshot) for edit in record.payload.edits]
        changing = tuple(edit for edit in edits if edit.base != edit.result)
        return replace(record.payload, edits=changing, dequeues=NOT_QUEUED, stamp=None, keeps_own_lines=False)

    async def _rebase(self, workspace: str, edit: Edit, snapshot: int) -> Edit:
        base = await self.files.version(workspace, edit.path, snapshot)
        if base.entry != edit.base and edit.result is not None and edit.content is None:
            # An edit of the mode alone refers to the content of its old base.
            (old,) = await self.files.fill(workspace, [SeenFile(edit.path, edit.base, offset=edit.found_at)])
            edit = replace(edit, content=old.content)
        return replace(edit, base=base.entry, found_at=base.offset)

    async def open(self, workspace: str, held: HeldProposal) -> HeldChange:
        proposed = await self.read(workspace, held)
        before, after = await self._versions(workspace, proposed)
        report = proposed.result.report if isinstance(proposed.result, Worked) else None
        change = await asyncio.to_thread(compare_files, before, after, proposed.weakened, report)
        return HeldChange(held, proposed, change)

    async def _versions(
        self, workspace: str, proposed: Proposed
    ) -> tuple[Sequence[SeenFile], Sequence[SeenFile]]:
        """Return the edited files before and after a proposal, with their contents."""
        bases = [SeenFile(edit.path, edit.base, offset=edit.found_at) for edit in proposed.edits]
        before = await self.files.fill(workspace, bases)
        after = []
        for edit, old in zip(proposed.edits, before, strict=True):
            content = old.content if _keeps_content(edit) else edit.content
            after.append(SeenFile(edit.path, edit.result, content=content))
        return before, after

    async def keeps_own_lines(self, workspace: str, reviewed: Proposed, merged: Proposed) -> bool:
        """Return whether two forms of a change edit the same files, and add and remove the same lines."""
        if _outline(reviewed) != _outline(merged):
            return False
        revisions = [
            {
                old.path: Revision(old.content or b"", new.content or b"")
                for old, new in zip(*await self._versions(workspace, proposed), strict=True)
            }
            for proposed in (reviewed, merged)
        ]
        same = (has_same_lines(path, revision, revisions[1][path]) for path, revision in revisions[0].items())
        return await asyncio.to_thread(all, same)

    async def release(self, task: Task, work: ReleaseWork) -> Proposed:
        """Return a held proposal that was accepted as a new proposal, which may now land.

        If it was reworked since, the reworked version is returned. That is held for review again if it adds
        or removes other lines than the accepted one.
        """
        approval = work.approval
        proposed = await self.read(task.workspace, approval.held)
        if work.reworked is not None:
            reworked = await self.read(task.workspace, work.reworked)
            if not await self.keeps_own_lines(task.workspace, proposed, reworked):
                return replace(reworked, terms=_with_check_history(task.terms, reworked), merge=None)
            # The same lines may weaken other tests now. The gate compares with what the reviewers were shown.
            proposed = replace(reworked, keeps_own_lines=True, weakened=proposed.weakened)
        merged_by = proposed.merge.strategy if proposed.merge else None
        return replace(
            proposed,
            terms=replace(_with_check_history(task.terms, proposed), hold=False),
            merge=None,
            extends=None,
            approval=replace(approval, merged_by=merged_by),
        )


def _outline(proposed: Proposed) -> set[tuple[str, Mode | None, Mode | None]]:
    """Return the paths that a proposal edits, with their modes before and after; None if there is no file."""
    return {
        (edit.path, edit.base.mode if edit.base else None, edit.result.mode if edit.result else None)
        for edit in proposed.edits
    }


def _keeps_content(edit: Edit) -> bool:
    return edit.result is not None and edit.content is None


async def change_of_file(files: FileReader, task: Task, since: int, until: int) -> WholeChange:
    versions = [await files.version(task.workspace, task.path, number) for number in (since, until)]
    before, after = await files.fill(task.workspace, versions)
    return await asyncio.to_thread(compare_files, [before], [after])


def compare_files(
    before: Sequence[SeenFile],
    after: Sequence[SeenFile],
    weakened: tuple[CheckFinding, ...] = (),
    report: AgentReport | None = None,
) -> WholeChange:
    with object_store() as store:
        for file in (*before, *after):
            if file.content is not None:
                store.add(file.content)
        old, new = (
            store.tree({file.path: file.entry for file in side if file.entry}) for side in (before, after)
        )
        diff = store.patch(old, new, with_binary=False)
    return WholeChange(
        tuple(before), tuple(after), diff.decode(errors="replace").replace("\0", "\\0"), weakened, report
    )


def _with_check_history(terms: Terms, proposed: Proposed) -> Terms:
    """Add to a task's terms what only the worker of a proposal knows of the check."""
    own = proposed.terms
    return replace(terms, has_failed_check=own.has_failed_check, may_be_slow=own.may_be_slow)
