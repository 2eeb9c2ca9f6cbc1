"""Makes a proposal of an agent's answer, for models, programs and coding agents alike."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from posixpath import basename

from msgspec.structs import replace

from codeconvoy.schemas.errors import AgentError
from codeconvoy.schemas.events import Entry, Mode
from codeconvoy.schemas.ids import blob_id
from codeconvoy.schemas.job.step import strategies_for
from codeconvoy.schemas.proposals import Edit, Judged, Proposed
from codeconvoy.schemas.results import Result, Reviewed
from codeconvoy.schemas.tasks import ReviewWork, Task
from codeconvoy.workers.agents.contract import Answer, Context, Edits, FileEdit, Plan, Vote
from codeconvoy.workers.agents.validators import writable
from codeconvoy.workers.credentials.redact import HOLDS_TOKEN, find_tokens
from codeconvoy.workers.git.writing.commit_text import default_message
from codeconvoy.workers.merge.object_store import file_entry, object_store
from codeconvoy.workers.merge.validation.losses import is_repeated
from codeconvoy.workers.runtime.projection.protocol import SeenFile
from codeconvoy.workers.snapshots.update import FileChange

MAX_COMMENTS = 50
MAX_COMMENT_CHARS = 2_000


def proposal_of(
    task: Task,
    answer: Answer,
    result: Result,
    agent_id: str,
    snapshot: int,
    edits: Sequence[Edit] = (),
    reads: Mapping[str, int] | None = None,
) -> Proposed:
    """Return the proposal for an answer. `reads` maps each file to the snapshot in which it was read."""
    read = [Judged(path=path, snapshot=number) for path, number in (reads or {}).items()]
    summary = (answer.message.partition("\n")[0] or answer.summary) if isinstance(answer, Edits) else ""
    if isinstance(answer, Edits):
        message = answer.message or answer.summary.strip() or default_message(task)
    else:
        message = ""
    return Proposed(
        snapshot=snapshot,
        began=snapshot,
        edits=tuple(edits),
        reads=tuple(file.path for file in read if file.snapshot == snapshot),
        earlier=tuple(file for file in read if file.snapshot != snapshot),
        terms=task.terms,
        result=result,
        agent_id=agent_id,
        role=task.role,
        summary=summary,
        message=message,
        usage=answer.usage,
    )


def edit_of(task: Task, change: FileChange, found_at: int) -> Edit:
    before = change.before
    after = change.after
    new_content = None if before and after and before.blob == after.blob else change.content
    return Edit(
        path=change.path,
        base=before,
        result=after,
        found_at=found_at,
        content=new_content,
        strategies=strategies_for(task.overrides, change.path),
    )


def propose(context: Context, answer: Answer, result: Result, agent_id: str, seconds: float) -> Proposed:
    """Return the proposal of an agent that has no checkout, and has read only its context.

    Raises:
        AgentError: the answer edits a file outside the task, or adds an access token.
    """
    edits = tuple(edits_in(context, answer)) if isinstance(answer, Edits) else ()
    skipped = {"", *(edit.path for edit in edits)}
    reads = {
        file.path: context.snapshot for file in (context.file, *context.others) if file.path not in skipped
    }
    return replace(
        proposal_of(context.task, answer, result, agent_id, context.snapshot, edits, reads), seconds=seconds
    )


def expect[A: (Edits, Vote, Plan)](kind: type[A], answer: Answer, task: Task) -> A:
    """Return an agent's answer as the kind that its task asks for.

    Raises:
        AgentError: it is of another kind.
    """
    if not isinstance(answer, kind):
        raise AgentError(f"{type(answer).__name__} is not an answer to {type(task.work).__name__}")
    return answer


def result_of_review(work: ReviewWork, vote: Vote) -> Reviewed:
    comments = tuple(comment[:MAX_COMMENT_CHARS] for comment in vote.comments[:MAX_COMMENTS])
    return Reviewed(approved=vote.approved, lens=work.lens, comments=comments, held=work.held)


def edits_in(context: Context, answer: Edits) -> Iterator[Edit]:
    """Yield the edits of an answer, except those that change nothing or have landed already."""
    shown = {file.path: file for file in (context.file, *context.others)}
    allowed = writable(context)
    for file in answer.files:
        if file.path not in allowed:
            raise AgentError(f"{file.path} is outside of the task")
    scripts = _moved_scripts(shown, answer.files)
    for file in answer.files:
        before = shown[file.path]
        if before.content == file.content or _repeats_landed_edit(context, file):
            continue
        for token in find_tokens(file.content or b""):
            if not any(token in (file.content or b"") for file in shown.values()):
                raise AgentError(f"{file.path} can't be taken: {HOLDS_TOKEN}", retryable=True)
        new_mode = Mode.EXECUTABLE if file.path in scripts else Mode.FILE
        mode = before.entry.mode if before.entry is not None else new_mode
        after = None if file.content is None else Entry(blob=blob_id(file.content), mode=mode)
        yield edit_of(context.task, FileChange(file.path, before.entry, after, file.content), before.offset)


def _moved_scripts(shown: Mapping[str, SeenFile], files: Sequence[FileEdit]) -> Collection[str]:
    """Return the new paths of executable files that were moved. An answer has neither modes nor moves.

    If a script has changed too much for git's detection of renames, its name or its `#!` line counts.
    """
    deleted = {
        file.path: entry for file in files if file.content is None and (entry := shown[file.path].entry)
    }
    created = {
        file.path: file.content for file in files if file.content is not None and not shown[file.path].entry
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


def _repeats_landed_edit(context: Context, file: FileEdit) -> bool:
    """Return whether an edit repeats one of the task that has landed, such as adding the same line again."""
    former = context.former
    path = file.path
    if former is None or not former.has_landed or path not in former.made:
        return False
    now = next(file.content for file in (context.file, *context.others) if file.path == path)
    return is_repeated((former.shown[path].content, former.made[path].content), (now, file.content))
