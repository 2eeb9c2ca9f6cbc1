"""Stores the draft of a running agent soon after each edit, so that a crash loses only the latest work."""

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Sequence

from codeconvoy.schemas.proposals import GIT_HEAD, Edit, Proposed, StoredResult
from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.runtime.projection.draft_parts import split_draft

CHECKPOINT_SECONDS = 120.0
"""The interval while the edits stay the same, and at most the conversation grows."""
EDITED_SECONDS = 15.0
"""The interval if the edits have changed. Until the next look and the broker's flush, that is under 30 s."""
CHECKPOINT_SHARE = 20
"""The interval between checkpoints is at most the task's time limit divided by this number."""
WRITE_SECONDS = 20.0
"""The time limit for writing a checkpoint. The agent is not watched meanwhile."""
MAX_DELTAS = 100
"""The most deltas that a reader has to apply."""
MAX_SKIPPED = 5
"""Up to this many checkpoints in a row are skipped if they lack a file's edits, which may be stashed."""

logger = logging.getLogger(__name__)


class Checkpoints:
    """Writes the draft of a running agent to the log at intervals, during one round on one worker.

    The first checkpoint is a whole draft, and the later ones are deltas.
    """

    def __init__(
        self,
        task: Task,
        write: Callable[[Sequence[StoredResult]], Awaitable[None]],
        *,
        is_periodic: Callable[[], bool] = lambda: True,
    ) -> None:
        """Unless `is_periodic()`, a checkpoint is stored only if a user waits for it."""
        self._is_periodic = is_periodic
        self._task_id = task.task_id
        self._write = write
        self._seconds = min(CHECKPOINT_SECONDS, task.deadline_seconds / CHECKPOINT_SHARE)
        self._tried_at = time.monotonic()
        self._edits: object = {}
        """The edits at the last try that has not failed."""
        self._base: StoredResult | None = None
        """The last checkpoint, if it is known to be on the log."""
        self._deltas = 0
        self._skipped = 0
        self._room = 0
        """The bytes left for deltas. Once they outweigh their whole draft, a new one is written."""

    async def store_if_due(
        self, collect: Callable[[], Awaitable[StoredResult]], edits: object, is_requested: bool
    ) -> bool:
        """Store the draft from `collect` if a checkpoint is due, or if a user has requested one.

        Return whether the log is now up to date. `edits` identifies the agent's current edits: if it differs
        from the last checkpoint's, the next one is due sooner. After a turn it is None, which counts as a
        change.
        """
        seconds = self._seconds if edits == self._edits else min(self._seconds, EDITED_SECONDS)
        is_due = self._is_periodic() and time.monotonic() >= self._tried_at + seconds
        if not (is_due or is_requested):
            return False
        try:
            is_stored = await self.store(await collect())
        except Exception as error:  # noqa: BLE001 - the next checkpoint, or the round's draft, replaces it
            logger.warning("a checkpoint of task %s was not stored: %r", self._task_id, error)
            return False
        finally:
            self._tried_at = time.monotonic()
        self._edits = edits
        return is_stored

    async def store(self, draft: StoredResult) -> bool:
        """Write a draft to the log as a checkpoint, and return whether the log now has its work.

        Nothing is written if the draft is unchanged, or if no later round could continue it, as during `git
        bisect`.
        """
        if self._base is not None and _work_in(draft) == _work_in(self._base):
            return True
        if not _can_continue(draft):
            return self._base is None and not draft.left_out  # there is nothing to store yet
        if self._base is not None and _drops_edits(draft, self._base) and self._skipped < MAX_SKIPPED:
            self._skipped += 1
            return False
        self._skipped = 0
        base = self._base if self._room > 0 and self._deltas < MAX_DELTAS else None
        records = await asyncio.to_thread(list, split_draft(draft, base))
        self._base = None  # a write that fails may still reach the log
        async with asyncio.timeout(WRITE_SECONDS):
            await self._write(records)
        size = sum(len(record.part.content) for record in records if record.part is not None)
        self._base = draft
        if base is None:
            self._deltas = 0
            self._room = size
        else:
            self._deltas += 1
            self._room -= size
        return True


def _can_continue(draft: StoredResult) -> bool:
    # On an older commit, as during a bisection, the files differ from the snapshot by reverted history.
    if any(file.path == GIT_HEAD for file in draft.left_out):
        return False
    return bool(draft.session or _edits_in(draft))


def _drops_edits(draft: StoredResult, previous: StoredResult) -> bool:
    dropped = {edit.path for edit in _edits_in(previous)} - {edit.path for edit in _edits_in(draft)}
    return any(file.path in dropped for file in draft.left_out)


def _work_in(draft: StoredResult) -> object:
    return _edits_in(draft), draft.session, draft.left_out, draft.objection


def _edits_in(draft: StoredResult) -> Sequence[Edit]:
    payload = draft.proposal.payload
    if isinstance(payload, Proposed):
        return payload.edits
    return ()
