"""Finds the agent that a comment or a CI result is for: the one that wrote the line, as `convoy why` does."""

import re
from collections.abc import Sequence
from dataclasses import dataclass

from codeconvoy.orchestrator.actions.pull_requests.feedback import Feedback
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.log_reader import LogReader
from codeconvoy.orchestrator.views.history.branches import change_on_branch
from codeconvoy.orchestrator.views.history.history import causes_of
from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.git.forge.protocol import CodeLocation
from codeconvoy.workers.runtime.projection.protocol import Change, WorkspaceView


@dataclass(frozen=True, slots=True)
class Authors:
    """The agents that have written a workspace's changes."""

    fleet: Fleet
    log: LogReader
    view: WorkspaceView
    changes: Sequence[Change]
    """The changes of tasks that take messages, the oldest first. There is at least one."""

    async def task_for(self, item: Feedback) -> str:
        """Return the task that wrote the line; else the last one that changed the file, or else any file."""
        at = item.comment.location if item.comment and item.comment.location else self._first_named(item)
        if at is None:
            return self.changes[-1].task_id
        writer = await self._writer_of(at)
        of_file = [change for change in self.changes if any(file.path == at.path for file in change.files)]
        return (
            writer
            if any(change.task_id == writer for change in of_file)
            else (of_file or self.changes)[-1].task_id
        )

    def _first_named(self, item: Feedback) -> CodeLocation | None:
        """Return the first changed file that a text names, preferring one with the number of a line."""
        paths = {file.path for change in self.changes for file in change.files if file.path in item.text}
        if not paths:
            return None
        names = "|".join(map(re.escape, sorted(paths, key=len, reverse=True)))
        mentions = list(
            re.finditer(rf'(?<![\w.-])({names})(?![\w-])(?:(?::|\(|", line )(\d{{1,9}}))?', item.text)
        )
        best = next((mention for mention in mentions if mention[2]), next(iter(mentions), None))
        return CodeLocation(item.commit, best[1], int(best[2] or 0)) if best else None

    async def _writer_of(self, at: CodeLocation) -> str:
        if not at.line:
            return ""
        fleet, name = self.fleet, self.view.name
        try:
            number = None
            if at.commit:
                number = await change_on_branch(fleet, name, at.path, self.view.base.repository, at.commit)
            return (await causes_of(fleet, self.log, name, at.path, at.line, number)).change.task_id
        except BadInput:  # no agent has written the line, or its commit is not on this machine
            return ""
