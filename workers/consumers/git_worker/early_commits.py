"""Merges a new commit of the user's branch into a workspace while agents work, if it passes the check.

    1. The commit is proposed with `hold`, so it is merged like any other, but does not land.
    2. With a gate, the check runs on that merge. If no work has landed yet, queued changes share that run.
    3. The merge is proposed again, and lands.

A change can't be taken back, and a red head would stop the gate. So after any failure the workspace stays as
it is, and the commit is left for the job's end. Either way its round is answered, since agents wait for that.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from functools import partial

from msgspec.structs import replace

from codeconvoy.schemas import ids
from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.errors import AgentError, ConvoyError
from codeconvoy.schemas.events import Mode, Strategy
from codeconvoy.schemas.job.life_cycle.following import can_take_commit
from codeconvoy.schemas.proposals import Proposed, Void
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.text.paths import is_normal
from codeconvoy.workers.consumers.git_worker.incoming_folders import follow_folders
from codeconvoy.workers.consumers.git_worker.read_ledger import record_ledger
from codeconvoy.workers.consumers.git_worker.result_branch import read_branch
from codeconvoy.workers.consumers.git_worker.workspace_access import (
    MERGE_SECONDS,
    PEOPLE,
    WorkspaceAccess,
    parts_of,
)
from codeconvoy.workers.git.contents import read_blob
from codeconvoy.workers.git.incoming import Differences, contains
from codeconvoy.workers.git.pruned import protect
from codeconvoy.workers.git.source import Source, open_source
from codeconvoy.workers.result.lifetime import why_outdated, why_surplus
from codeconvoy.workers.runtime.projection.protocol import Records, WorkspaceView
from codeconvoy.workers.tasks.task_handler import is_awaited

_ON_TRIAL = replace(PEOPLE, strategies=(Strategy.THREE_WAY, Strategy.FIRST_WRITER_WINS), hold=True)
"""A conflict refuses the commit, so no person is asked."""
_AS_CHECKED = replace(PEOPLE, strategies=(Strategy.FIRST_WRITER_WINS,))

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class MergedCommit:
    """A commit of the user that fits the head of a workspace, and has not landed."""

    head: WorkspaceView
    proposed: Proposed
    blobs: Mapping[str, bytes]
    """The contents of its edits, by blob id."""
    land: Callable[[], Awaitable[Answer | None]]


@dataclass(frozen=True, slots=True)
class EarlyCommits:
    """Merges a commit that the user has made while agents work into their workspace (`FollowWork`).

    A runner does this task if the workspace has a gate. Otherwise the git worker does.
    """

    access: WorkspaceAccess
    records: Records

    async def take_in(
        self, task: Task, commit: str, land: Callable[[MergedCommit], Awaitable[object]]
    ) -> None:
        """Merge a user's new commit with the workspace's head, and pass the result to `land`.

        `land` may run the check first. After any failure, the commit is left for the job's end.
        """
        access = self.access
        await access.workspaces.catch_up(task.workspace)
        if not await is_awaited(access.workspaces, task):
            return
        try:
            await land(await self._merge(task, commit))
        except (ConvoyError, OSError) as error:  # a retry would hold up the gate's lane
            logger.info("commit %s is left for the end of job %s: %s", commit[:12], task.job_id, error)
            void = Void(reason="it is left for the job's end")
            await access.record(access.writer.ownerless(task.workspace, task.task_id, void))

    async def _merge(self, task: Task, commit: str) -> MergedCommit:
        access = self.access
        await access.follow(task.workspace)
        head = await access.view(task.workspace)
        await self._require_ready_jobs(head)
        source = await asyncio.to_thread(open_source, head.base.repository, head.base.ref, access.cache)
        proposed = await self._proposal_of(head, source, commit)
        trial_id = ids.derived("trial", task.task_id, head.changes)
        trial = access.writer.ownerless(head.name, trial_id, replace(proposed, terms=_ON_TRIAL))
        answer = await access.writer.answer(trial, MERGE_SECONDS)
        if answer is None or answer.kind is not AnswerKind.HELD:
            raise AgentError("it was not merged with the work that has landed")
        held = await self.records.proposal(head.name, answer.held)
        if held is None or not isinstance(held.payload, Proposed):
            raise AgentError("its merge is not on the log any more")
        merged = replace(held.payload, terms=_AS_CHECKED, merge=None)
        blobs = await asyncio.to_thread(_contents_of, source, merged)
        return MergedCommit(head, merged, blobs, partial(self._land, task, head, merged))

    async def _proposal_of(self, head: WorkspaceView, source: Source, commit: str) -> Proposed:
        access = self.access
        lineage = await access.lineage(head, source)
        if not contains(source.repo, source.commit, commit):
            raise AgentError("it is no longer on the branch")
        view, tip = await read_branch(access, head.name, source)
        if reason := why_surplus(await record_ledger(access, view, source, tip), is_update=False):
            raise AgentError(reason)
        if reason := await asyncio.to_thread(why_outdated, source.repo, head.base, lineage, tip, commit):
            raise AgentError(reason)
        differences, _ = await access.incoming(source, lineage, commit)
        if differences is None:
            raise AgentError("the workspace has it")
        followed = await follow_folders(access.workspaces, source.repo, lineage, commit, differences)
        if followed.conflicts:
            raise AgentError("a new file can't follow its renamed folder")
        own_edits = await access.edits(source, lineage, followed.differences)
        edits, *further = parts_of([*own_edits, *followed.edits])
        if further or not _are_plain_files(differences):
            raise AgentError("its files can't be checked as one proposal")
        await asyncio.to_thread(protect, source, commit, access.cache)
        return access.proposed(source, lineage, commit, commit, edits, head.base.ref)

    async def _land(self, task: Task, head: WorkspaceView, merged: Proposed) -> Answer | None:
        await self._require_ready_jobs(head)  # the check may have taken minutes
        record = self.access.writer.ownerless(head.name, task.task_id, merged)
        return await self.access.writer.answer(record, MERGE_SECONDS)

    async def _require_ready_jobs(self, head: WorkspaceView) -> None:
        """Raise `AgentError` unless every job in the workspace can take the commit."""
        if head.is_for_forge or (head.published is not None and head.published.pull_request is not None):
            raise AgentError("the result has a pull request")
        running = await self.access.jobs.recent(ended=0) if self.access.jobs else ()
        jobs = [job for job in running if job.spec and job.spec.workspace == head.name]
        if not jobs or not all(map(can_take_commit, jobs)):
            raise AgentError("a job in the workspace can't take a commit now")


def _are_plain_files(differences: Differences) -> bool:
    modes = {entry.mode for sides in differences.values() for entry in sides if entry}
    return Mode.SUBMODULE not in modes and all(map(is_normal, differences))


def _contents_of(source: Source, merged: Proposed) -> Mapping[str, bytes]:
    return {
        edit.result.blob: read_blob(source.repo, edit.result.blob) if edit.content is None else edit.content
        for edit in merged.edits
        if edit.result is not None
    }
