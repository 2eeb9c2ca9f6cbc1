"""Makes a proposal of what an agent answers."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from posixpath import basename

from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.job.step import strategies_for
from codeconvoy.schemas.proposals import Edit, Proposed
from codeconvoy.schemas.results import Planned, Result, Reviewed, Worked
from codeconvoy.schemas.tasks import EditWork, PlanWork, ReviewWork, TestWork
from codeconvoy.workers.agents.contract import Answer, Context, Edits, FileEdit, Plan, Vote
from codeconvoy.workers.agents.validators import writable
from codeconvoy.workers.projection.protocol import SeenFile
from codeconvoy.workers.resolution.losses import is_repeated
from codeconvoy.workers.resolution.object_store import file_entry, object_store

MAX_COMMENTS = 50
MAX_COMMENT_CHARS = 2_000


def propose(context: Context, answer: Answer, lens: str, agent_id: str, seconds: float) -> Proposed:
    """The proposal that an answer comes to.

    Args:
        context: what the agent was shown.
        answer: what it answered.
        lens: what the role's reviewers look for.
        agent_id: who answered.
        seconds: how long that took.

    Raises:
        AgentError: it is no answer to this kind of work, or it edits what it may not.
    """
    task = context.task
    result, edits = _result(context, answer, lens), tuple(_edits(context, answer))
    edited = {edit.path for edit in edits}
    shown = [file.path for file in (context.file, *context.others) if file.path]
    return Proposed(
        snapshot=context.snapshot,
        edits=edits,
        reads=tuple(path for path in shown if path not in edited),
        terms=task.terms,
        result=result,
        agent_id=agent_id,
        role=task.role,
        summary=answer.summary if isinstance(answer, Edits) else "",
        message=(answer.summary.strip() or task.goal) if isinstance(answer, Edits) else "",
        usage=answer.usage,
        seconds=seconds,
    )


def _result(context: Context, answer: Answer, lens: str) -> Result:
    match context.task.work, answer:
        case PlanWork(), Plan(tasks=tasks):
            return Planned(tasks=tasks)
        case ReviewWork(), Vote(approved=approved, comments=comments):
            cut = tuple(comment[:MAX_COMMENT_CHARS] for comment in comments[:MAX_COMMENTS])
            return Reviewed(approved=approved, lens=lens, comments=cut)
        case EditWork(), Edits():
            return Worked()
        case TestWork(), Edits():
            return Worked(is_test=True)
    raise AgentError(f"{type(answer).__name__} is no answer to {type(context.task.work).__name__}")


def _edits(context: Context, answer: Answer) -> Iterator[Edit]:
    """The edits of an answer, but for those that change nothing or were made before."""
    if not isinstance(answer, Edits):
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
        new_mode = Mode.EXECUTABLE if file.path in scripts else Mode.FILE
        mode = before.entry.mode if before.entry is not None else new_mode
        yield Edit(
            path=file.path,
            base=before.entry,
            result=None if file.content is None else Entry(blob=blob_id(file.content), mode=mode),
            found_at=before.offset,
            content=file.content,
            strategies=strategies_for(context.task.overrides, file.path),
        )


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
