"""Builds the `Context` for an agent without a checkout: all that it is shown for one task.

That is the task's files, its proposal of an earlier round, or the held proposal that it reviews or tests.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import PurePosixPath

from msgspec.structs import replace

from codeconvoy.schemas.job.reviews.test_paths import test_path_for
from codeconvoy.schemas.proposals import Proposed
from codeconvoy.schemas.tasks import AddTestsWork, Task, TestWork
from codeconvoy.schemas.text.globs import matches
from codeconvoy.workers.agents.contract import Context, EarlierWork, Intent, WholeChange
from codeconvoy.workers.git.file_reader import FileReader
from codeconvoy.workers.runtime.projection.protocol import Change, Records, SeenFile
from codeconvoy.workers.tasks.held_proposals import HeldChange


@dataclass(frozen=True, slots=True)
class ContextReader:
    files: FileReader
    records: Records

    async def read(self, task: Task, paths: Sequence[str], since: int | None = None) -> Context:
        """Read files from the newest snapshot. With `since`, also read the task's file as of that change.

        Raises:
            AgentError: the workspace is not open.
            BadInput, Unavailable: a file can't be read.
        """
        seen = await self.files.snapshot(task.workspace, tuple(dict.fromkeys(paths)), task.after)
        base = None if since is None else await self._as_of(task.workspace, task.path, since)
        return Context(
            task,
            seen.files.get(task.path, SeenFile(task.path)),
            base=base,
            others=tuple(file for path, file in seen.files.items() if path != task.path),
            former=await self._read_earlier_work(task, list(seen.files)),
            snapshot=seen.number,
        )

    async def read_for_tester(self, task: Task, work: AddTestsWork, held: HeldChange) -> Context:
        """Return the context in which an agent writes one test file for a held proposal.

        The contract of agents has one form for writing tests, `TestWork`. Programs and plug-ins read its
        `test_path`, so the task is shown in that form.
        """
        snapshot = held.reference.snapshot
        base, main = _main_file(held.change, work.writes)
        others = {file.path: file for file in held.change.after if file.path != main.path}
        path = test_path_for(main.path, work.test_directory)
        if path not in others:
            others[path] = await self._as_of(task.workspace, path, snapshot)
        shown = replace(task, path=main.path, work=TestWork(since=snapshot, test_path=path))
        return Context(shown, main, base, tuple(others.values()), snapshot=snapshot, change=held.change)

    async def import_root(self, context: Context) -> str | None:
        """Return the folder from which a context's file is imported; None unless it is a Python module."""
        path = PurePosixPath(context.file.path)
        if path.suffix != ".py":
            return None
        markers = [str(folder / "__init__.py") for folder in path.parents]
        files = dict((await self.files.workspaces.entries(context.task.workspace, markers)).files)
        files |= {file.path: file for file in (context.file, *context.others)}
        # Without a marker, the folders are namespace packages, except for the usual `src`.
        outermost = [marker for marker in markers[:-1] if marker in files and files[marker].entry][-1:]
        root = PurePosixPath(outermost[0]).parent.parent.parts if outermost else path.parts[:-1][:1]
        if not outermost and root != ("src",):
            root = ()
        is_importable = all(map(str.isidentifier, path.with_suffix("").parts[len(root) :]))
        if is_importable:
            return "/".join(root)
        return None

    async def _as_of(self, workspace: str, path: str, change: int) -> SeenFile:
        (filled,) = await self.files.fill(workspace, [await self.files.version(workspace, path, change)])
        return filled

    async def _read_earlier_work(self, task: Task, paths: Sequence[str]) -> EarlierWork | None:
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
        tokens = usage.tokens_in + usage.tokens_out if usage is not None else 0
        return EarlierWork(
            shown=shown,
            made=_edited_files(proposed, shown),
            has_landed=task.former.has_landed,
            moved=moved_since(task, [change for change in changes if change.offset > landed_at]),
            summary=proposed.summary,
            tokens=tokens,
        )


def reviewer_context(task: Task, held: HeldChange) -> Context:
    base, main = _main_file(held.change)
    return Context(task, main, base, held.change.after, snapshot=held.reference.snapshot, change=held.change)


def _main_file(change: WholeChange, tests: Sequence[str] = ()) -> tuple[SeenFile, SeenFile]:
    """Return one file before and after a change, for agents that know only single files.

    Python code that still exists and matches no glob of `tests` suits them best.
    """
    return min(
        zip(change.before, change.after, strict=True),
        key=lambda pair: (
            pair[1].entry is None,
            matches(tests, pair[1].path),
            not pair[1].path.endswith(".py"),
        ),
        default=(SeenFile(""), SeenFile("")),
    )


def _edited_files(proposed: Proposed, shown: Mapping[str, SeenFile]) -> Mapping[str, SeenFile]:
    """Return the files that a proposal edits. An edit without content has changed only the mode."""
    files = {}
    for edit in proposed.edits:
        content = shown[edit.path].content if edit.result and edit.content is None else edit.content
        files[edit.path] = SeenFile(edit.path, edit.result, content=content)
    return files


def moved_since(task: Task, changes: Sequence[Change]) -> Mapping[str, tuple[Intent, ...]]:
    moved: dict[str, tuple[Intent, ...]] = {}
    for change in changes:
        if change.task_id != task.task_id:
            for path, _, _ in change.files:
                moved[path] = (*moved.get(path, ()), Intent(change.role, change.summary))
    return moved
