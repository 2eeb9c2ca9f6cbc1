"""Reads the files that an agent is shown, and what it proposed before."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.proposals import Proposed
from codeconvoy.schemas.tasks import EditWork, PlanWork, ReviewWork, Task, TestWork
from codeconvoy.workers.agents.contract import Context, EarlierWork, Intent
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.projection.protocol import Change, Records, SeenFile


@dataclass(frozen=True, slots=True)
class ContextReader:
    """Reads the contexts of tasks."""

    files: FileReader
    records: Records

    async def read(self, task: Task) -> Context:
        """What the task's agent is shown.

        Raises:
            AgentError: it is no work for an agent, or the workspace is not open.
            BadInput, Unavailable: a file can't be read.
        """
        match task.work:
            case EditWork(also=also):
                paths, since = (task.path, *also, *task.reads), None
            case TestWork(test_path=test_path, since=since):
                paths = (task.path, test_path, *task.reads)
            case ReviewWork(since=since):
                paths = (task.path, *task.reads)
            case PlanWork():
                paths, since = (), None
            case other:
                raise AgentError(f"no agent does {type(other).__name__}")
        seen = await self.files.snapshot(task.workspace, tuple(dict.fromkeys(paths)), task.after)
        return Context(
            task,
            seen.files.get(task.path, SeenFile(task.path)),
            base=None if since is None else await self._as_of(task.workspace, task.path, since),
            others=tuple(file for path, file in seen.files.items() if path != task.path),
            former=await self._former(task, list(seen.files)),
            snapshot=seen.number,
        )

    async def _as_of(self, workspace: str, path: str, change: int) -> SeenFile:
        """A file as a change left it."""
        (found,) = await self.files.fill(workspace, [await self.files.version(workspace, path, change)])
        return found

    async def _former(self, task: Task, paths: Sequence[str]) -> EarlierWork | None:
        """What the task proposed before; None if that was nothing, or was erased."""
        if task.former is None:
            return None
        record = await self.records.proposal(task.workspace, task.former.proposal)
        if record is None or not isinstance(record.payload, Proposed) or not record.payload.edits:
            return None
        proposed = record.payload
        bases = {edit.path: SeenFile(edit.path, edit.base, offset=edit.found_at) for edit in proposed.edits}
        filled = await self.files.fill(task.workspace, list(bases.values()))
        shown = {file.path: file for file in filled}
        for path in paths:
            if path not in shown:
                shown[path] = await self._as_of(task.workspace, path, proposed.snapshot)
        changes = await self.files.workspaces.changes(task.workspace, proposed.snapshot)
        landed_at = task.former.proposal if task.former.has_landed else -1
        usage = proposed.usage
        return EarlierWork(
            shown=shown,
            made=_made(proposed, shown),
            has_landed=task.former.has_landed,
            moved=moved_since(task, [change for change in changes if change.offset > landed_at]),
            summary=proposed.summary,
            tokens=usage.tokens_in + usage.tokens_out if usage is not None else 0,
        )


def _made(proposed: Proposed, shown: Mapping[str, SeenFile]) -> Mapping[str, SeenFile]:
    """The files as a proposal has them. Without a content of its own it has changed the mode only."""
    return {
        edit.path: SeenFile(
            edit.path,
            edit.result,
            content=shown[edit.path].content if edit.result and edit.content is None else edit.content,
        )
        for edit in proposed.edits
    }


def moved_since(task: Task, changes: Sequence[Change]) -> Mapping[str, tuple[Intent, ...]]:
    """What others have changed, and why, by path. A task's own edits are no news to it."""
    moved: dict[str, tuple[Intent, ...]] = {}
    for change in changes:
        if change.task_id != task.task_id:
            for path, _, _ in change.files:
                moved[path] = (*moved.get(path, ()), Intent(change.role, change.summary))
    return moved
