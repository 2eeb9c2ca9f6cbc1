"""Writes the message that explains to a coding agent how others' changes were merged into its checkout.

The agent gets it after it has run `convoy-sync`, or when it is sent back. The message has three parts: what
the agent has to do, the places where both sides have worked, and the changes that are new to the agent.
"""

import asyncio
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from posixpath import dirname
from typing import NamedTuple

from msgspec.structs import replace

from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.events import Consistency, Entry
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.proposals import Proposed
from codeconvoy.workers.coding.rounds.agent_setup import Tools
from codeconvoy.workers.coding.rounds.others_work import change_title
from codeconvoy.workers.coding.rounds.output_file import attach_diffs
from codeconvoy.workers.coding.rounds.round_state import RoundState
from codeconvoy.workers.coding.wording import messages
from codeconvoy.workers.coding.wording.file_diff import diff_file
from codeconvoy.workers.coding.wording.first_message import paragraphs
from codeconvoy.workers.coding.wording.meetings import ask_to_fit, quote_goals
from codeconvoy.workers.coding.wording.other_changes import OtherChange, OtherChanges, whole_diffs
from codeconvoy.workers.coding.wording.shared_places import MergedText, is_secondary, quote_places
from codeconvoy.workers.coding.wording.stranded_edits import stranded_message
from codeconvoy.workers.consumers.gate.queued_base import read_proposed
from codeconvoy.workers.git.writing.commit_text import purpose_of
from codeconvoy.workers.meetings.other_side import MetChange, read_met_changes
from codeconvoy.workers.merge.history.marker_labels import label_conflicts
from codeconvoy.workers.merge.lines.kinds import strip_lines
from codeconvoy.workers.merge.lines.markers import conflicts_by_line, has_conflict, original_of, take_own_side
from codeconvoy.workers.runtime.projection.protocol import Change
from codeconvoy.workers.runtime.projection.task_records import task_ids
from codeconvoy.workers.snapshots.snapshots import SnapshotTree
from codeconvoy.workers.snapshots.update import FileChange, read_all

MAX_DIFFS = 20
"""The most diffs that are read for one message. Further files are only named."""

type Edits = Mapping[str, FileChange]


class MergeMessage(NamedTuple):
    """The parts of a message about a merge. Each is empty if there is nothing to report."""

    request: str
    """What the agent has to resolve or confirm."""
    news: str
    met: list[MetChange]


class Handover:
    """Writes an agent's message about the last merge of a newer snapshot into its checkout."""

    def __init__(self, tools: Tools, state: RoundState) -> None:
        self._tools = tools
        self._state = state
        self._others = state.others
        self._run = state.run
        self._checkout = state.run.checkout

    async def explain(
        self,
        former: SnapshotTree,
        conflicts: Mapping[str, str],
        merged: Sequence[Change],
        new: Sequence[Change],
        read: Collection[str],
    ) -> MergeMessage:
        """Put the titles of the other changes on the conflict markers, and write the message.

        Args:
            former: the agent's files before the move.
            conflicts: the files that have conflicts now, with the reason.
            merged: the changes that the move has brought.
            new: the changes of others that are new to the agent.
            read: the files that it has read or edited.
        """
        moved = self._checkout.last_move
        edits = {edit.path: edit for edit in (await self._checkout.collect()).edits}
        if conflicts or moved.to_confirm:
            edits |= await self._label_markers(edits, {*conflicts, *(one.path for one in moved.to_confirm)})
        met = await read_met_changes(
            self._tools.checkouts.files, self._run.task.workspace, merged, moved.to_confirm
        )
        goals = await self._read_goals(met)
        new, with_own_lines = await self._leave_out_own_parts(new)
        changes: OtherChanges = {
            number: change._replace(purpose="") if number in goals else change
            for number, change in describe_changes(new, read).items()
        }
        request = self._write_request(edits, conflicts)
        places = await asyncio.to_thread(quote_places, [*self._list_merged(edits, former)])
        changed = {path for change in changes.values() for path in (*change.paths, *change.deleted)}
        shared = {*changed.intersection(read), *moved.followed}
        successors = {path: targets for path, targets in moved.successors.items() if path in shared}
        diffs = ""
        if not (request and places):  # else the places have the lines that matter
            # The diff of a file whose code has moved would lead the agent to port it again.
            diffed = {*read} - moved.successors.keys() - with_own_lines
            changes = await self._add_diffs(changes, diffed, edits.keys())
            diffs = await attach_diffs(self._run.sandbox, whole_diffs(changes))
        is_strong = self._run.task.terms.consistency is Consistency.STRONG
        news = paragraphs(
            places,
            quote_goals([*goals.values()]),
            messages.moved_code_message(successors, has_conflicts=bool(conflicts)),
            messages.changes_message(changes, must_read=is_strong),
            diffs,
        )
        return MergeMessage(request, news, met)

    async def _leave_out_own_parts(self, changes: Sequence[Change]) -> tuple[list[Change], set[str]]:
        """Reduce the joint change of the agent's own set to the parts of the other members.

        Also return the files of the agent's parts, whose diffs would show its own lines as those of others.
        """
        task = self._run.task
        of_others = []
        own_paths = set[str]()
        for change in changes:
            if not any(part.task_id in task_ids(task) for part in change.parts):
                of_others.append(change)
                continue
            titles: dict[str, str] = {}
            for part in change.parts:
                _, proposed = await read_proposed(self._tools.records, task.workspace, part.proposal)
                paths = [edit.path for edit in proposed.edits]
                if part.task_id in task_ids(task):
                    own_paths.update(paths)
                else:
                    titles |= dict.fromkeys(paths, proposed.summary)
            if files := tuple(file for file in change.files if file.path in titles):
                summary = "; ".join(dict.fromkeys(titles.values()))
                of_others.append(replace(change, summary=summary, message="", files=files))
        return of_others, own_paths

    async def _read_goals(self, met: Sequence[MetChange]) -> dict[int, str]:
        """Return what the other side was asked for, by its change. Only that tells how both work together."""
        goals = {}
        for change in dict.fromkeys(one.change for one in met if not one.change.commit):
            record = await self._tools.records.proposal(self._run.task.workspace, change.offset)
            if record and isinstance(record.payload, Proposed) and record.payload.terms.goal:
                goals[change.number] = record.payload.terms.goal
        return goals

    def _write_request(self, edits: Edits, conflicts: Mapping[str, str]) -> str:
        moved = self._checkout.last_move
        marked = [path for path in conflicts if path in edits and has_conflict(edits[path].content or b"")]
        originals = {original_of(path) for path in edits}
        aside = {
            path: reason
            for path, reason in conflicts.items()
            if path not in marked and any(f"{name}/".startswith(f"{path}/") for name in originals)
        }
        unmarked = [path for path in conflicts if path not in marked and path not in aside]
        flawed = {path: reason for path, reason in moved.refusals.items() if path in unmarked}
        back = [path for path in unmarked if path not in flawed]
        refusals = {path: reason for path, reason in moved.refusals.items() if path in marked}
        unfinished = messages.unfinished_merge_message(flawed)
        # No marker shows these flaws in a draft, so it has to store them.
        self._state.objection = paragraphs(self._state.objection, unfinished)
        return paragraphs(
            messages.conflict_message(sorted(marked, key=is_secondary), aside, back),
            stranded_message(moved.stranded),
            messages.refusal_message(refusals),
            unfinished,
            ask_to_fit(self._run.task, moved.to_confirm, has_conflicts=bool(marked)),
        )

    async def _label_markers(self, edits: Edits, paths: Collection[str]) -> Edits:
        """Name the other changes on the markers of these files. From now on, the agent knows those."""
        changes, work = await self._others.read(edits)
        titles = self._others.titles(changes)
        labelled = {}
        for path in paths:
            names = (path, *self._list_sources(path))
            self._others.notice_files(work, names)
            edit = edits.get(path)
            if edit and edit.after and edit.content and has_conflict(edit.content):
                for conflict in conflicts_by_line(edit.content).values():
                    self._others.own_sides.update(strip_lines(take_own_side(conflict.encode())))
                history = next((work.histories[name] for name in names if name in work.histories), None)
                content = await asyncio.to_thread(
                    label_conflicts, edit.content, history, work.contents, titles
                )
                after = Entry(blob=blob_id(content), mode=edit.after.mode)
                labelled[path] = FileChange(path, edit.before, after, content)
        await asyncio.to_thread(self._checkout.write_edits, labelled.values())
        return labelled

    def _list_sources(self, path: str) -> list[str]:
        """Return the files from which code has moved to this one."""
        successors = self._checkout.last_move.successors
        return [source for source, targets in successors.items() if path in targets]

    def _list_merged(self, edits: Edits, former: SnapshotTree) -> Iterator[MergedText]:
        for path, edit in sorted(edits.items()):
            is_merged = edit.after != former.files.get(path) or has_conflict(edit.content or b"")
            if edit.content and is_merged and not original_of(path):
                names = (path, *self._list_sources(path))
                yours, others = (read_all(tree, names) for tree in (former, self._checkout.tree))
                shared = [one for one in self._checkout.last_move.to_confirm if one.path == path]
                functions = [lines for function in shared for lines in function.lines]
                yield MergedText(path, edit.content, yours, others, functions)

    async def _add_diffs(
        self, changes: OtherChanges, read: Collection[str], edited: Collection[str]
    ) -> OtherChanges:
        """Add the changed lines of the files that the agent knows, so that it need not read them again."""
        task = self._run.task
        if task.terms.consistency is Consistency.STRONG:  # only a new read makes its proposal current
            return changes
        named = [
            (number, path)
            for number, change in changes.items()
            for path in change.paths
            if path in read and (path in edited or not is_secondary(path))
        ]
        named.sort(key=lambda file: (is_secondary(file[1]), file[1] not in edited))
        files = self._tools.checkouts.files
        described = dict(changes)
        with suppress(BadInput, Unavailable):  # the checkout has moved, so the agent must get the names
            for number, path in named[:MAX_DIFFS]:
                versions = [await files.version(task.workspace, path, at) for at in (number - 1, number)]
                old, new = await files.fill(task.workspace, versions)
                if old.content is None or new.content is None:
                    continue
                diff = await asyncio.to_thread(diff_file, path, old.content, new.content)
                change = described[number]
                paths = [other for other in change.paths if other != path]
                described[number] = change._replace(paths=paths, diffs=[*change.diffs, diff])
        return described


def describe_changes(changes: Sequence[Change], own: Collection[str]) -> OtherChanges:
    """Describe changes with their files. Long lists are cut, so files near the agent's `own` come first."""
    folders = set(map(dirname, own))

    def rank(path: str) -> tuple[bool, bool, bool]:
        return is_secondary(path), path not in own, dirname(path) not in folders

    return {
        change.number: OtherChange(
            change_title(change),
            paths=sorted((path for path, before, after in change.files if before and after), key=rank),
            added=sorted((path for path, before, _ in change.files if before is None), key=rank),
            deleted=sorted((path for path, _, after in change.files if after is None), key=rank),
            purpose="" if change.commit else purpose_of(change.message),
        )
        for change in changes
    }
