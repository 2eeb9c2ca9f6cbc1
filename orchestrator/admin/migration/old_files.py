"""Folds the events of one file by the rules of format 0, and turns its forks into one line of versions.

An edit named its parents. Concurrent edits made several heads, and readers saw the first one until a
resolution joined them. While a conflict was being resolved, other edits were deferred.
"""

from collections.abc import Collection, Iterable
from io import BytesIO
from typing import NamedTuple

from codeconvoy.orchestrator.admin.migration.old_records import OldEvent, OldPatch
from codeconvoy.schemas import ids
from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.workers.merge.lines.text_merge import merge_text
from codeconvoy.workers.merge.sides import Sides

RESOLVED = "CONFLICT_RESOLVED"
REVIEWED = "REVIEW_SUBMITTED"
TESTED = "TEST_EXECUTED"


class OldVersion(NamedTuple):
    """A version of a file in the old log, with the event that wrote it, or that reviewed or tested it."""

    event: OldEvent
    content: bytes | None
    executable: bool = False
    merged_by: str = ""

    @property
    def entry(self) -> Entry | None:
        """The version's git blob id and mode; None if the file is deleted."""
        mode = Mode.EXECUTABLE if self.executable else Mode.FILE
        if self.content is None:
            return None
        return Entry(blob=ids.blob_id(self.content), mode=mode)


class OldFile:
    """Folds one file's events of format 0 into a linear list of versions, and keeps all its valid edits."""

    def __init__(self, events: Iterable[OldEvent], dead: Collection[str]) -> None:
        """`dead` names the edits that the old fleet refused, also for exceeding the limits of its memory."""
        self.line: list[OldVersion] = []
        """The versions that readers saw, in order, with the reviews and test runs in between."""
        self.edits: dict[str, OldVersion] = {}
        """The valid edits by id, in the order of the log."""
        self._dead = dead
        self._heads: set[str] = set()
        self._visible = ""
        self._settled: set[str] = set()
        self._claim: tuple[str, set[str]] | None = None
        self._deferred: list[OldEvent] = []
        self._voided: set[tuple[str, int]] = set()
        for event in events:
            self._fold(event)
        for event in self._deferred:
            if (version := self._apply(event)) is not None:
                self.edits[event.event_id] = version

    def is_settled(self, version: OldVersion) -> bool:
        """Return whether an edit became the file's visible version, or was part of a resolved conflict."""
        return version.event.event_id in self._settled

    def _fold(self, event: OldEvent) -> None:
        payload = event.payload
        if payload.patch is not None:
            if self._claim in (None, (payload.conflict_id, set(event.parent_event_ids))):
                self._edit(event)
            else:
                self._deferred.append(event)
        elif event.event_type == "CONFLICT_DETECTED":
            if self._claim is None and set(payload.heads) <= self._heads:
                self._claim = payload.conflict_id, set(payload.heads)
        elif event.event_type == "ROUND_VOIDED":
            self._voided.add((payload.task_id, payload.round))
        elif event.event_type in (REVIEWED, TESTED) and payload.version in self.edits:
            judged = self.edits[payload.version]
            if judged.entry == self.edits[self._visible].entry:
                self.line.append(judged._replace(event=event))

    def _edit(self, event: OldEvent) -> None:
        version = self._apply(event)
        joins = event.event_type == RESOLVED
        others = self._heads - set(event.parent_event_ids)
        if version is None or (others and event.consistency == "strong" and not joins):
            return
        self.edits[event.event_id] = version
        self._heads = others | {event.event_id}
        if not others or (joins and self._visible in self._unsettled_ancestry(event)):
            self.line += self._unfold(version) if joins else [version]
            self._settled |= self._unsettled_ancestry(event)
            self._visible = event.event_id
        deferred = self._deferred
        self._deferred = []
        self._claim = None
        for waiting in deferred:
            self._edit(waiting)

    def _apply(self, event: OldEvent) -> OldVersion | None:
        """Return what an edit made of its first parent, or None if it is invalid."""
        parents = event.parent_event_ids
        patch = event.payload.patch
        is_refused = event.event_id in self._dead or (event.task_id, event.round) in self._voided
        if patch is None or is_refused or not self.edits.keys() >= set(parents):
            return None
        if patch.result_sha256 is None:
            return OldVersion(event, None)
        content = _patched(self._before(event) or b"", patch)
        is_whole = ids.sha256(content) == patch.result_sha256
        if is_whole:
            return OldVersion(event, content, patch.executable)
        return None

    def _before(self, event: OldEvent) -> bytes | None:
        if event.parent_event_ids:
            return self.edits[event.parent_event_ids[0]].content
        return None

    def _unsettled_ancestry(self, event: OldEvent, *, with_losers: bool = True) -> set[str]:
        """Return an edit and its ancestors, back to the first settled ones."""
        event_ids = set[str]()
        waiting = [event]
        while waiting:
            ancestor = waiting.pop()
            if ancestor.event_id not in event_ids and ancestor.event_id not in self._settled:
                parents = set(ancestor.parent_event_ids) - set(() if with_losers else ancestor.payload.losers)
                waiting += (self.edits[parent].event for parent in parents)
            event_ids.add(ancestor.event_id)
        return event_ids

    def _unfold(self, resolution: OldVersion) -> list[OldVersion]:
        """Merge the edits of a resolution one at a time, so that `convoy why` finds each line's author."""
        joined = self._unsettled_ancestry(resolution.event, with_losers=False) - self._settled
        sides = [edit for id_, edit in self.edits.items() if id_ in joined and edit.event.role != "detector"]
        # The last author gets the resolution's own bytes, whatever today's merge would make of the sides.
        *earlier, last = sides or [resolution]
        versions = []
        now = self.edits[self._visible].content
        for side in earlier:
            base = self._before(side.event)
            if base is None or now is None or side.content is None:
                continue
            if (merged := merge_text(Sides(base, now, side.content))) is not None:
                versions.append(side._replace(content=merged, merged_by="three_way"))
                now = merged
        return [*versions, resolution._replace(event=last.event, merged_by=resolution.event.payload.strategy)]


def _patched(base: bytes, patch: OldPatch) -> bytes:
    if patch.content is not None:
        return patch.content
    lines = BytesIO(base).readlines()
    for hunk in reversed(patch.hunks):
        lines[hunk.start : hunk.start + hunk.removed] = [hunk.lines]
    return b"".join(lines)
