"""Converts the file histories of a workspace in format 0 into records for the `proposals` topic.

Each record is first run through the detector's fold, so that one which would be refused is left out.

The new workspace opens at the last commit that an old job read, because the commits before it may be gone or
already contain agents' work. A file's history then begins with the import of what it held at first.
"""

import heapq
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from itertools import groupby

from codeconvoy.orchestrator.admin.migration.old_files import REVIEWED, TESTED, OldFile, OldVersion
from codeconvoy.orchestrator.admin.migration.old_jobs import NewChange, OldJob, strategy_of
from codeconvoy.orchestrator.admin.migration.old_records import OldEvent, OldPayload
from codeconvoy.schemas import ids
from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.job.state import GIT_ROLE
from codeconvoy.schemas.proposals import (
    MAX_EDITS,
    Close,
    Edit,
    MergeTry,
    ProposalPayload,
    ProposalRecord,
    Proposed,
    StoredResult,
    WorkspaceOpened,
)
from codeconvoy.schemas.results import Result, Reviewed, Tested, Worked
from codeconvoy.schemas.workspace import landing
from codeconvoy.schemas.workspace.state import NO_FILE, File, Workspace
from codeconvoy.workers.consumers.git_worker.list_tree import listed_parts
from codeconvoy.workers.consumers.git_worker.workspace_access import parts_of
from codeconvoy.workers.git.contents import read_blob
from codeconvoy.workers.git.source import Source
from codeconvoy.workers.git.trees import files_of
from codeconvoy.workers.merge.lines.text_merge import merge_text
from codeconvoy.workers.merge.sides import Sides

SOURCE = "migrate"
NO_COMMIT = "0" * 40
"""The base of a workspace whose repository is gone. No ref contains it, so no job continues there."""


class NewWorkspace:
    """Builds the `proposals` records that recreate one old workspace in the present format."""

    def __init__(self, name: str, jobs: Sequence[OldJob], log: list[ProposalRecord]) -> None:
        """`log` is the workspace's partition of `proposals`, to which the records are appended."""
        self.state = Workspace(name=name)
        self.changes = defaultdict[str, list[NewChange]](list)
        """The changes of each job."""
        self.forked: dict[str, str] = {}
        """A file in an unresolved conflict, by task."""
        self.drafts: list[StoredResult] = []
        self.left_out: list[str] = []
        self._jobs = {job.job_id: job for job in jobs}
        self._log = log
        self._imports = [(job, result) for job in jobs for result in job.imports]
        self._credited: set[str] = set()
        self._held: dict[tuple[str, Entry | None], File] = {}

    def restore(self, files: Mapping[str, OldFile], source: Source | None) -> None:
        """Append the records that open the workspace, land its files' versions in order, and close its jobs.

        `source` is the repository at the last commit that an old job imported; None if it can't be read.
        """
        tree = files_of(source.repo, source.commit) if source else {}
        self._open(source.commit if source else NO_COMMIT, tree)
        # Files were on different partitions, so only timestamps order the edits of different files.
        lines = (files[path].line for path in sorted(files))
        versions = heapq.merge(*lines, key=lambda version: version.event.timestamp)
        for _, together in groupby(versions, lambda version: (version.event.task_id, version.event.round)):
            self._land(list(together))
        if source is not None and (committed := list(self._committed(files, source, tree))):
            self._land(committed)
        self._keep_drafts(files)
        rounds = defaultdict[str, list[str]](list)
        for task_id, known in self.state.rounds.items():
            rounds[known.job_id].append(task_id)
        for job in self._jobs.values():
            close = Close(number=1, tasks=tuple(sorted(rounds[job.job_id])))
            self._append(self._record(close, job.ended_at, job.job_id))

    def _open(self, commit: str, tree: Mapping[str, Entry]) -> None:
        job = self._imports[-1][0]
        parts = list(listed_parts(tree))
        for number, part in enumerate(parts):
            opened = WorkspaceOpened(
                repository=job.spec.repository,
                ref=commit,  # the old work has its branches: only a job that names the workspace continues it
                commit=commit,
                branch=f"convoy/{self.state.name}",
                check=job.spec.check,
                files=part,
                part=number,
                parts=len(parts),
            )
            self._append(self._record(opened, self._imports[0][0].submitted_at))

    def _land(self, versions: Sequence[OldVersion]) -> None:
        last = versions[-1]
        event = versions[-1].event
        by_path = {
            version.event.file_path: version
            for version in versions
            if event.event_type not in (REVIEWED, TESTED)
        }
        edits = [_edit(self.state.file(path), version) for path, version in by_path.items()]
        # A user's commit belongs to no job: `convoy undo` must not take it back.
        job_id = event.job_id if event.job_id in self._jobs and not _is_import(event) else ""
        for part in parts_of(edits, MAX_EDITS):
            # A round lands once, but format 0 settled each of its files by itself.
            round_ = max(event.round, self.state.round(event.task_id).number + 1)
            proposed = _proposed(last, part, self.state.changes)
            verdict = self._append(self._record(proposed, event.timestamp, job_id, event.task_id, round_))
            assert verdict.answer is not None, "an edit of the current file has no conflict"
            if verdict.answer.kind is not AnswerKind.LANDED:
                self.left_out.append(f"the edits of task {event.task_id}: {verdict.answer.reason}")
                continue
            self._held |= {(edit.path, edit.result): self.state.file(edit.path) for edit in part}
            self._credited.update(by_path[edit.path].event.event_id for edit in part)
            if paths := tuple(changed.path for changed in verdict.changed):
                self.changes[job_id].append(NewChange(self.state.changes, event.task_id, paths))

    def _committed(
        self, files: Mapping[str, OldFile], source: Source, tree: Mapping[str, Entry]
    ) -> Iterator[OldVersion]:
        """Yield the files that users have changed since their last import, so that no commit is undone."""
        imported = {
            file["path"]: file["event_id"]
            for _, imported_fact in self._imports
            for file in imported_fact["files"]
        }
        at = max(job.ended_at for job in self._jobs.values())
        payload = OldPayload(commit=source.commit)
        name = self.state.name
        task_id = ids.derived(SOURCE, self.state.name)
        for path, file in sorted(files.items()):
            known = file.edits.get(imported.get(path, ""))
            entry = tree.get(path)
            is_settled = known is None or file.is_settled(known)
            if not file.line or (is_settled and entry == (known.entry if known else None)):
                continue
            is_file = entry is not None and entry.mode in (Mode.FILE, Mode.EXECUTABLE)
            content = read_blob(source.repo, entry.blob) if entry and is_file else None
            ours = file.line[-1]
            if is_settled and known and known.content and ours.content and content:
                content = merge_text(Sides(known.content, ours.content, content)) or content
            event = OldEvent("", "FILE_IMPORTED", name, path, "", task_id, 1, SOURCE, GIT_ROLE, at, payload)
            yield OldVersion(event, content, entry is not None and entry.mode is Mode.EXECUTABLE)

    def _keep_drafts(self, files: Mapping[str, OldFile]) -> None:
        """Keep each edit that did not land as a draft of its task: its conflict is open, or it has lost."""
        by_task = defaultdict[str, dict[str, tuple[File, OldVersion]]](dict)
        for path, file in sorted(files.items()):
            for version in file.edits.values():
                event = version.event
                if (
                    event.event_id not in self._credited
                    and event.role != "detector"
                    and not _is_import(event)
                ):
                    by_task[event.task_id][path] = self._base_of(file, version), version
                    if not file.is_settled(version):
                        self.forked[event.task_id] = path
        for sides in (list(by_path.values()) for by_path in by_task.values()):
            version = sides[-1][1]
            event = sides[-1][1].event
            proposed = _proposed(version, [_edit(*side) for side in sides], min(b.change for b, _ in sides))
            record = self._record(proposed, event.timestamp, event.job_id, event.task_id, event.round)
            self.drafts.append(StoredResult(proposal=record, is_draft=True))

    def _base_of(self, file: OldFile, version: OldVersion) -> File:
        """Return the nearest ancestor of an edit that the new workspace has held."""
        while version.event.parent_event_ids:
            version = file.edits[version.event.parent_event_ids[0]]
            if (held := self._held.get((version.event.file_path, version.entry))) is not None:
                return held
        return NO_FILE

    def _record(
        self, payload: ProposalPayload, timestamp: int, job_id: str = "", task_id: str = "", round_: int = 0
    ) -> ProposalRecord:
        return ProposalRecord(
            workspace=self.state.name,
            job_id=job_id,
            task_id=task_id,
            round=round_,
            source=SOURCE,
            timestamp=timestamp,
            payload=payload,
        )

    def _append(self, record: ProposalRecord) -> landing.Verdict:
        self.state, verdict = landing.fold(self.state, record, len(self._log))
        if verdict.answer is None or verdict.answer.kind is not AnswerKind.REFUSED:  # it may fit no record
            self._log.append(record)
        return verdict


def _is_import(event: OldEvent) -> bool:
    return event.role == GIT_ROLE and event.event_type != "CODE_REVERTED"


def _edit(base: File, version: OldVersion) -> Edit:
    path = version.event.file_path
    content = version.content
    return Edit(path=path, base=base.entry, result=version.entry, found_at=base.offset, content=content)


def _proposed(version: OldVersion, edits: Sequence[Edit], snapshot: int) -> Proposed:
    event = version.event
    payload = version.event.payload
    reads = [*(() if edits else [event.file_path]), *(read["path"] for read in event.reads)]
    imported = f"Import from commit {payload.commit[:12]}" if payload.commit else ""
    merge_try = MergeTry(strategy=strategy_of(version.merged_by), number=1) if version.merged_by else None
    return Proposed(
        snapshot=snapshot,
        edits=tuple(edits),
        reads=tuple(dict.fromkeys(reads)),
        merge=merge_try,
        result=_result(event),
        agent_id=event.agent_id,
        role=event.role,
        summary=payload.summary or payload.reason or imported,
        usage=event.usage,
    )


def _result(event: OldEvent) -> Result:
    payload = event.payload
    if event.event_type == REVIEWED:
        return Reviewed(approved=payload.approved, lens=payload.lens, comments=payload.comments)
    if event.event_type == TESTED:
        return Tested(outcome=payload.outcome, detail=payload.output_tail)
    reverts = event.job_id if event.event_type == "CODE_REVERTED" else ""
    return Worked(is_test=event.event_type == "TEST_WRITTEN", reverts=reverts)
