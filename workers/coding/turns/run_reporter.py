"""Makes the work of a running agent visible outside of its worker: its activity and its checkpoints."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import msgspec

from codeconvoy.workers.coding.turns.activities import Activity, RedisActivities
from codeconvoy.workers.coding.turns.inbox import Inbox
from codeconvoy.workers.machine.disk_space import find_full_disk


@dataclass(slots=True)
class RunReporter:
    """Reports what one agent does, and stores its draft when that is due or requested."""

    task_id: str
    activities: RedisActivities
    folders: Sequence[Path]
    """No checkpoint is stored while the disk of one of these folders is full."""
    checkpoint: Callable[[object, bool], Awaitable[bool]] | None = None
    """`Checkpoints.store_if_due`. Called repeatedly while the agent's work could be continued."""
    inbox: Inbox = field(default_factory=Inbox)
    _activity: Activity = field(default_factory=Activity)

    async def show(self, activity: Activity) -> None:
        """Report what the agent does now. The fault of its last turn stays visible."""
        self._activity = msgspec.structs.replace(activity, fault=self._activity.fault)
        await self._write(self._activity)

    async def show_fault(self, fault: str) -> None:
        """Report what the agent has to correct in its next turn."""
        self._activity = msgspec.structs.replace(self._activity, fault=fault)
        await self._write(self._activity)

    async def show_check(self, commands: tuple[str, ...], since: int) -> None:
        """Report which commands run on the agent's edits after its turn, and since when."""
        checking = msgspec.structs.replace(self._activity, waiting="", checks=commands, check_since=since)
        await self._write(checking)
        await self.store_checkpoint(None)  # a check may take minutes

    async def _write(self, activity: Activity) -> None:
        seen = max(self.inbox.seen, self.inbox.delivered)
        await self.activities.write(self.task_id, msgspec.structs.replace(activity, last_message=seen))

    async def is_draft_requested(self) -> bool:
        return self.checkpoint is not None and await self.activities.is_draft_requested(self.task_id)

    async def store_checkpoint(self, edits: object) -> None:
        if self.checkpoint is None or find_full_disk(self.folders):
            return
        is_requested = await self.is_draft_requested()
        if await self.checkpoint(edits, is_requested) and is_requested:
            await self.activities.confirm_draft(self.task_id)
