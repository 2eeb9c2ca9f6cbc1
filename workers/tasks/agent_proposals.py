"""Makes a proposal of an agent's answer, for models, programs and coding agents alike."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from posixpath import basename

from msgspec.structs import replace

from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.job.step import strategies_for
from codeconvoy.schemas.proposals import Edit, Judged, Proposed
from codeconvoy.schemas.results import Planned, Result, Reviewed, Worked
from codeconvoy.schemas.tasks import EditWork, PlanWork, ReviewWork, Task, TestWork
from codeconvoy.workers.agents.contract import Answer, Context, Edits, FileEdit, Plan, Vote
from codeconvoy.workers.agents.validators import writable
from codeconvoy.workers.checkouts.update import FileChange
from codeconvoy.workers.projection.protocol import SeenFile
from codeconvoy.workers.redact import HOLDS_TOKEN, find_tokens
from codeconvoy.workers.resolution.losses import is_repeated
from codeconvoy.workers.resolution.object_store import file_entry, object_store

MAX_COMMENTS = 50
MAX_COMMENT_CHARS = 2_000


def proposal_of(
    task: Task,
    answer: Answer,
    agent_id: str,
    snapshot: int,
    edits: Sequence[Edit] = (),
    reads: Mapping[str, int] | None = None,
) -> Proposed:
    """Return the proposal for an answer. `reads` maps each file to the snapshot in which it was read.

    Raises:
        AgentError: the answer does not fit the kind of work.
    """
    read = [Judged(path=path, snapshot=number) for path, number in (reads or {}).items()]
    return Proposed(
        snapshot=snapshot,
        began=snapshot,
        edits=tuple(edits),
        reads=tuple(file.path for file in read if file.snapshot == snapshot),
        earlier=tuple(file for file in read if file.snapshot != snapshot),
        terms=task.terms,
        result=_result(task, answer),
        agent_id=agent_id,
        role=task.role,
        summary=answer.summary if isinstance(answer, Edits) else "",
        message=(answer.message or answer.summary.strip() or task.goal) if isinstance(answer, Edits) else "",
        usage=answer.usage,
    )


def edit_of(task: Task, change: FileChange, found_at: int) -> Edit:
    """Return the edit of one file, whose earlier content is at the offset `found_at`."""
    before, after = change.before, change.after
    return Edit(
        path=change.path,
        base=before,
        result=after,
        found_at=found_at,
        content=None if before and after and before.blob == after.blob else change.content,
        strategies=strategies_for(task.overrides, change.path),
    )


def propose(context: Context, answer: Answer, agent_id: str, seconds: float) -> Proposed:
    """Return the proposal of an agent that has no checkout, and has read only its context.

    Raises:
        AgentError: the answer does not fit the kind of work, or edits a file outside the task.
    """
    edits = tuple(_edits(context, answer))
    skipped = {"", *(edit.path for edit in edits)}
    reads = {one.path: context.snapshot for one in (context.file, *context.others) if one.path not in skipped}
    return replace(
        proposal_of(context.task, answer, agent_id, context.snapshot, edits, reads), seconds=seconds
    )


def _result(task: Task, answer: Answer) -> Result:
    match task.work, answer:
        case PlanWork(), Plan(tasks=tasks):
            return Planned(tasks=tasks)
        case ReviewWork(lens=lens, held=held), Vote(approved=approved, comments=comments):
            cut = tuple(comment[:MAX_COMMENT_CHARS] for comment in comments[:MAX_COMMENTS])
            return Reviewed(approved=approved, lens=lens, comments=cut, held=held)
        case EditWork(feedback=feedback), Edits(reply=reply, summary=summary):
            return Worked(summary=reply, delivered=task.last_message, reply=summary if feedback else "")
        case TestWork(), Edits():
            return Worked(is_test=True)
    raise AgentError(f"{type(answer).__name__} is no answer to {type(task.work).__name__}")


def _edits(context: Context, answer: Answer) -> Iterator[Edit]:
    """The edits of an answer, but for those that change nothing or were made before."""
    if not isinstance(answer, Edits) or not isinstance(context.task.work, EditWork | TestWork):
        return
    shown = {file.path: file for file in (context.file, *context.others)}
    allowed = writable(context)
    for file in answer.files:
        if file.path not in allowed:
            raise AgentError(f"{file.path} is outside of the task")
    scripts = _moved_scripts(shown, answer.files)
    for file in answer.files:
        before = shown[file.path]
        if before.content == file.content or _was_made_before(context, file):
            continue
        for token in find_tokens(file.content or b""):
            if not any(token in (one.content or b"") for one in shown.values()):
                raise AgentError(f"{file.path} can't be taken: {HOLDS_TOKEN}", retryable=True)
        new_mode = Mode.EXECUTABLE if file.path in scripts else Mode.FILE
        mode = before.entry.mode if before.entry is not None else new_mode
        after = None if file.content is None else Entry(blob=blob_id(file.content), mode=mode)
        yield edit_of(context.task, FileChange(file.path, before.entry, after, file.content), before.offset)


def _moved_scripts(shown: Mapping[str, SeenFile], files: Sequence[FileEdit]) -> Collection[str]:
    """Return the new paths of executable files that were moved. An answer has neither modes nor moves.

    If a script has changed too much for git's detection of renames, its name or its `#!` line counts.
    """
    deleted = {one.path: entry for one in files if one.content is None and (entry := shown[one.path].entry)}
    created = {
        one.path: one.content for one in files if one.content is not None and not shown[one.path].entry
    }
    scripts = {path for path, entry in deleted.items() if entry.mode is Mode.EXECUTABLE}
    if not scripts or not created:
        return ()
    with object_store() as store:
        for content in (*created.values(), *(shown[path].content or b"" for path in deleted)):
            store.add(content)
        after = store.tree({path: file_entry(content) for path, content in created.items()})
        renames = store.renames(store.tree(deleted), after)
    unmatched = {basename(path) for path in scripts - set(renames.values())}
    return {new for new, old in renames.items() if old in scripts} | {
        path
        for path in created.keys() - renames.keys()
        if unmatched and (basename(path) in unmatched or created[path].startswith(b"#!"))
    }


def _was_made_before(context: Context, file: FileEdit) -> bool:
    """Whether the edit is the one that the task has made before, on top of itself: a program that is asked
    again, and adds its line again."""
    former, path = context.former, file.path
    if former is None or not former.has_landed or path not in former.made:
        return False
    now = next(one.content for one in (context.file, *context.others) if one.path == path)
    return is_repeated((former.shown[path].content, former.made[path].content), (now, file.content))
