"""Merges a proposal with the changes that have landed since its snapshot. Merge tasks of any role run here.

git merges the trees. What it could not merge is left to the merge rules (`structural`), or to an agent
(`semantic`). A merge is never trusted because it is clean: see `validate` and `meetings`.
"""

import asyncio
from collections.abc import Mapping, Sequence
from typing import override

import msgspec

from codeconvoy.schemas.errors import AgentError, FilesNotMerged, MergeNotConfirmed
from codeconvoy.schemas.events import Entry, Strategy, Usage
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.parts.meetings import join_meetings
from codeconvoy.schemas.parts.merge_rules import needs_check
from codeconvoy.schemas.proposals import MAX_PROPOSAL_BYTES, Edit, Proposed
from codeconvoy.schemas.tasks import MergeWork, ReleaseWork, Task
from codeconvoy.schemas.text.excerpts import first_names
from codeconvoy.schemas.workspace.holding import keeps_approval
from codeconvoy.workers.agents.contract import Agent, Context, Edits, Intent, Merge
from codeconvoy.workers.agents.validators import DROPPED, lost_by_merge
from codeconvoy.workers.consumers.merge_worker.sides import (
    MergeSides,
    read_all_sides,
    read_last_seen,
    read_sides,
)
from codeconvoy.workers.git.attributes import Attributes, names_above
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.llm.usage import total
from codeconvoy.workers.meetings.other_side import MetChange, list_meetings, read_met_changes
from codeconvoy.workers.meetings.shared_functions import (
    SourceFiles,
    find_shared_functions,
    may_share_functions,
)
from codeconvoy.workers.merge.lines.partial_merge import partial_merge
from codeconvoy.workers.merge.moved_code.trees import may_follow_moves, may_miss_moves, merge_moved_code
from codeconvoy.workers.merge.three_way import Clash, MergedFile, MergedTree, merge_by_structure, unite
from codeconvoy.workers.runtime.projection.protocol import Change, Records, SeenFile, Snapshot
from codeconvoy.workers.tasks.held_proposals import HeldProposals
from codeconvoy.workers.tasks.task_handler import Executor

MAX_NAMES = 5
MAX_INTENTS = 20
"""The number of a side's latest intents that an agent is shown."""


class MergeTasks(Executor):
    def __init__(self, files: FileReader, records: Records, agent: Agent | None = None) -> None:
        """`agent` merges regions; without one only git merges."""
        self._files = files
        self._records = records
        self._agent = agent

    @override
    async def close(self) -> None:
        if self._agent is not None:
            await self._agent.close()

    @override
    async def execute(self, task: Task) -> Proposed:
        match work := task.work:
            case ReleaseWork():
                return await HeldProposals(self._files, self._records).release(task, work)
            case MergeWork():
                return await self._merge(task, work)
        raise AgentError(f"role {task.role} can't do {type(work).__name__}")

    async def _merge(self, task: Task, work: MergeWork) -> Proposed:
        record = await self._records.proposal(task.workspace, work.proposal)
        if record is None or not isinstance(record.payload, Proposed):
            raise AgentError("the proposal is not on the log any more")
        return await self.merge(task, work, record.payload)

    async def merge(self, task: Task, work: MergeWork, proposed: Proposed) -> Proposed:
        """Return a proposal as edits of the newest snapshot, or raise `AgentError` if it does not merge."""
        if work.merge.strategy is Strategy.LAST_WRITER_WINS:
            return msgspec.structs.replace(proposed, merge=work.merge)
        sides = await read_sides(self._files, task.workspace, proposed, task.after)
        merged = await asyncio.to_thread(sides.merge)
        usage = proposed.usage
        merged = await self._resolve(task.workspace, work, proposed, merged)
        if followed := await self._follow_moves(task.workspace, work, proposed, sides, merged):
            sides, merged = followed
        if merged.clashes:
            if work.merge.strategy is not Strategy.SEMANTIC or self._agent is None:
                raise FilesNotMerged(*((clash.path, clash.reason) for clash in merged.clashes))
            merged, usage = await self._ask(self._agent, task, proposed, sides, merged)
        await asyncio.to_thread(_check, merged)
        met = await self._find_met_changes(task.workspace, proposed, sides, merged)
        if proposed.confirms_merges:
            _ask_to_confirm(met)
        unread = list_meetings(met, task.task_id, proposed.summary if proposed.commit else "")
        edits = merged_edits(proposed, sides.now, merged, sides.contents)
        # A queued proposal is merged again, and still needs the check that its first merge needed.
        rules = tuple(sorted({*proposed.rules, *merged.rules}))
        result = msgspec.structs.replace(
            proposed,
            edits=edits,
            merge=work.merge,
            usage=usage,
            rules=rules,
            merged_on=sides.now.number,
            meetings=join_meetings(proposed.meetings, unread),
        )
        if work.merge.strategy is Strategy.SEMANTIC or needs_check(merged.rules):
            result = msgspec.structs.replace(result, keeps_own_lines=False)
        if proposed.approval is None or not proposed.terms.is_gated or keeps_approval(result):
            return result
        held = HeldProposals(self._files, self._records)
        is_same = await held.keeps_own_lines(task.workspace, proposed, result)
        return msgspec.structs.replace(result, keeps_own_lines=is_same)

    async def _find_met_changes(
        self, workspace: str, proposed: Proposed, sides: MergeSides, merged: MergedTree
    ) -> list[MetChange]:
        may_share = await asyncio.to_thread(any, map(may_share_functions, merged.merged))
        if not (may_share or merged.moved_code):
            return []
        if not merged.moved_code:  # else all files are read already
            sides = await read_all_sides(self._files, workspace, proposed, sides) or sides
        # With too many changed files, only the contents of the merged ones are known.
        versions = (
            SourceFiles.read(tree, lambda blob: sides.contents.get(blob, b"")) for tree in sides.trees
        )
        shared = await asyncio.to_thread(find_shared_functions, merged.merged, *versions)
        since = await read_last_seen(self._files, workspace, proposed, {one.path for one in shared})
        changes = await self._files.workspaces.changes(workspace, since, sides.now.number)
        return await read_met_changes(self._files, workspace, changes, shared)

    async def _resolve(
        self, workspace: str, work: MergeWork, proposed: Proposed, merged: MergedTree
    ) -> MergedTree:
        if merged.clashes:
            merged = await self._unite(workspace, merged)
        if merged.clashes and work.merge.strategy is Strategy.STRUCTURAL:
            return await asyncio.to_thread(
                merge_by_structure, merged, is_checked_later=proposed.terms.is_gated
            )
        return merged

    async def _follow_moves(
        self, workspace: str, work: MergeWork, proposed: Proposed, sides: MergeSides, merged: MergedTree
    ) -> tuple[MergeSides, MergedTree] | None:
        """Merge again with the edits of moved code at its new place; None if `merged` has missed none."""
        is_structural = work.merge.strategy is Strategy.STRUCTURAL
        if not may_follow_moves(proposed.terms) or (merged.clashes and not is_structural):
            return None
        if not may_miss_moves(merged):
            return None
        if (whole := await read_all_sides(self._files, workspace, proposed, sides)) is None:
            return None
        followed = await asyncio.to_thread(merge_moved_code, whole.trees, whole.contents.__getitem__)
        if followed is None:
            return None
        followed = await self._resolve(workspace, work, proposed, followed.with_conflicts(whole.misplaced))
        if followed.has_same_result(merged):
            return None
        if not is_structural:
            raise FilesNotMerged(
                *((path, "one side moved code that the other changed") for path in followed.moved_code)
            )
        return whole, followed

    async def _unite(self, workspace: str, merged: MergedTree) -> MergedTree:
        names = names_above(clash.path for clash in merged.clashes)
        read = (await self._files.snapshot(workspace, names)).files.values()
        with Attributes({file.path: file.content for file in read if file.content is not None}) as attributes:
            return await asyncio.to_thread(unite, merged, attributes.is_union)

    # Merging by regions -----------------------------------------------------------------------------

    async def _ask(
        self,
        agent: Agent,
        task: Task,
        proposed: Proposed,
        sides: MergeSides,
        merged: MergedTree,
    ) -> tuple[MergedTree, Usage | None]:
        """Have an agent merge the files that git could not, one after the other."""
        files = dict(merged.files)
        done = list(merged.merged)
        usages = [proposed.usage]
        changes = await self._files.workspaces.changes(task.workspace, proposed.snapshot, sides.now.number)
        author = (Intent(proposed.role, proposed.summary, proposed.terms.goal),)
        for clash in merged.clashes:
            context = merge_context(task, clash, intents_of(changes, clash.path), author, sides.now.number)
            answer = await agent.work(context)
            if not isinstance(answer, Edits) or len(answer.files) != 1 or answer.files[0].content is None:
                raise FilesNotMerged((clash.path, "a merge is the content of its one file"))
            content = answer.files[0].content
            assert clash.sides is not None
            if refusal := context.merge.partial.refusal(content) if context.merge else "":
                raise FilesNotMerged((clash.path, refusal))
            if lost := "" if DROPPED in answer.summary else lost_by_merge(clash.path, clash.sides, content):
                raise FilesNotMerged((clash.path, f"the merge lost what one side has: {lost}"))
            files[clash.path] = Entry(blob=blob_id(content), mode=clash.mode)
            done.append(MergedFile(clash.path, content, clash.sides))
            usages.append(answer.usage)
        usage = total([part for part in usages if part is not None])
        return MergedTree(files, tuple(done), ()), usage


def intents_of(changes: Sequence[Change], path: str) -> tuple[Intent, ...]:
    intents = [
        Intent(change.role, change.summary)
        for change in changes
        if any(file.path == path for file in change.files)
    ]
    return tuple(intents[-MAX_INTENTS:])


def merge_context(
    task: Task, clash: Clash, ours: tuple[Intent, ...], theirs: tuple[Intent, ...], snapshot: int
) -> Context:
    """Return an agent's context for a file that git could not merge.

    Raises:
        AgentError: it can't be merged by regions.
    """
    sides = clash.sides
    if sides is None:
        raise FilesNotMerged((clash.path, clash.reason))

    def seen(content: bytes | None) -> SeenFile:
        entry = None if content is None else Entry(blob=blob_id(content), mode=clash.mode)
        return SeenFile(clash.path, entry, content=content)

    merge = Merge(partial_merge(sides), seen(sides.theirs), (ours, theirs))
    own = msgspec.structs.replace(task, path=clash.path)
    return Context(own, seen(sides.ours), base=seen(sides.base), merge=merge, snapshot=snapshot)


def merged_edits(
    proposed: Proposed, now: Snapshot, merged: MergedTree, known: Mapping[str, bytes]
) -> tuple[Edit, ...]:
    """Return the merged tree as edits of the newest snapshot. `known` are contents by blob id."""
    edits_by_path = {edit.path: edit for edit in proposed.edits}
    contents = {**known, **{blob_id(file.content): file.content for file in merged.merged}}
    contents |= {
        edit.result.blob: edit.content for edit in proposed.edits if edit.result and edit.content is not None
    }
    edits = []
    for path, file in now.files.items():
        result = merged.files.get(path)
        if result == file.entry:
            continue
        same = file.entry is not None and result is not None and file.entry.blob == result.blob
        new_content = None if same or result is None else contents.get(result.blob)
        strategies = edits_by_path[path].strategies if path in edits_by_path else ()
        edits.append(
            Edit(
                path=path,
                base=file.entry,
                result=result,
                found_at=file.offset,
                content=new_content,
                strategies=strategies,
            )
        )
    return tuple(edits)


def _ask_to_confirm(met: Sequence[MetChange]) -> None:
    """Refuse a merge that a check can't judge: each side tests its own feature, and nobody both at once."""
    titles: dict[str, dict[str, None]] = {}
    for function in (one.function for one in met if one.needs_agent):
        titles.setdefault(function.path, {})[function.title] = None
    if titles:
        reasons = (f"both sides changed {first_names([*names], MAX_NAMES)}" for names in titles.values())
        raise MergeNotConfirmed(*zip(titles, reasons, strict=True))


def _check(tree: MergedTree) -> None:
    """Refuse a merge that is clean and broken, or too large."""
    against = [(file.path, text) for file in tree.merged for text in tree.find_objections(file)]
    against += [
        (file.path, f"it has {len(file.content)} bytes, over the limit of {MAX_PROPOSAL_BYTES}")
        for file in tree.merged
        if len(file.content) > MAX_PROPOSAL_BYTES
    ]
    if against:
        raise FilesNotMerged(*against)
