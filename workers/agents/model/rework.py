"""Continues a model's conversation from its own earlier answer.

The conversation is rebuilt from the earlier proposal: the original prompt, and the answer as edit blocks. So
it needs no storage, every worker builds the same one, and the provider's prompt cache covers its beginning.
The changes of others follow as diffs.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from difflib import SequenceMatcher

from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.workers.agents.contract import Context, EarlierWork, FileEdit
from codeconvoy.workers.agents.model.delimiters import id_for
from codeconvoy.workers.agents.model.edit_format import propose
from codeconvoy.workers.agents.model.fences import delimiter_id, diff_part, feedback_parts, file_part
from codeconvoy.workers.agents.validators import writable
from codeconvoy.workers.git.writing.commit_text import subject_from
from codeconvoy.workers.runtime.projection.protocol import SeenFile
from codeconvoy.workers.source_code.text import EMPTY, Text, decode

AROUND = 3
"""The number of context lines around a change in its SEARCH block."""


@dataclass(frozen=True, slots=True)
class Earlier:
    """The prompt's context and the model's answer from a task's earlier round, rebuilt from its proposal."""

    context: Context
    """The context of the earlier prompt."""
    answer: str
    """The earlier answer, as blocks."""


def earlier(context: Context) -> Earlier | None:
    """Rebuild the context and the model's answer of the task's earlier round, to continue that conversation.

    Return None if there is no earlier proposal, or if edit blocks can't express it.
    """
    former = context.former
    if former is None or not kind_of(context.task.work).is_authored:
        return None
    then = replace(
        context,
        task=context.task.in_first_round(),
        file=former.shown.get(context.file.path, context.file),
        others=tuple(former.shown.get(file.path, file) for file in context.others),
        former=None,
    )
    answer = as_answer(former, delimiter_id(then))
    if answer is not None:
        return Earlier(then, answer)
    return None


def again_parts(context: Context, former: EarlierWork) -> list[str]:
    task = context.task
    may_write = writable(context)
    if former.has_landed:
        request = "Correct your change. Your earlier edits are in the files below: don't repeat them."
    else:
        request = "Make your whole change again. None of your earlier edits is in the files below."
    how = "Answer with blocks against the files as they are now, and keep what others have added."
    # After a conflict, too: if a clean merge was refused, the diffs don't show why.
    parts = [
        f"{request} {how}",
        *feedback_parts("Your answer was not accepted, because:", task.feedback[-1:]),
    ]
    for file in (context.file, *context.others):
        then = former.shown.get(file.path)
        if former.has_landed:
            then = former.made.get(file.path, then)
        has_moved = then is not None and then.content != file.content
        if has_moved:
            titles = (
                subject_from(intent.summary) or intent.role for intent in former.moved.get(file.path, ())
            )
            named = "; ".join(dict.fromkeys(titles))
            attribution = f" ({named})" if named else ""
            parts.append(diff_part(f"Changed since in {file.path}{attribution}", then, file))
        if file.path in former.made or (has_moved and file.path in may_write):
            parts.append(file_part("As it is now, to which your blocks apply", file))
    return parts


def as_answer(former: EarlierWork, mark: str = "") -> str | None:
    """Express an earlier proposal as an answer in blocks; return None if blocks can't express it.

    `mark` is the id of the delimiters that were asked for. Without it, one is chosen if the texts need it.
    """
    bodies = []
    for path, edited in former.made.items():
        base = former.shown[path]
        wanted = (FileEdit(path, edited.content),) if base.content != edited.content else ()
        body = next(
            (
                body
                for body in _bodies(base, edited, mark)
                if propose(body, {path: base.content}).files == wanted
            ),
            None,
        )
        if body is None:
            return None
        bodies.append(body)
    return f"SUMMARY: {' '.join(former.summary.split()) or 'the edit'}\n{''.join(bodies)}"


def _bodies(base: SeenFile, edited: SeenFile, mark: str) -> Iterator[str]:
    """Yield the ways to write an edit as blocks, the shortest first."""
    if base.content == edited.content:
        yield "NO CHANGES\n"
        return
    if edited.content is None:
        yield f"{base.path}\n<<<<<<< DELETE\n>>>>>>> DELETE\n"
        return
    old = EMPTY if base.content is None else decode(base.content)
    new = decode(edited.content)
    mark = mark or id_for(old.shown, new.shown)
    behind = f" {mark}" if mark else ""
    if old.lines:
        yield _searches(base.path, old, new, behind)
    yield f"{base.path}\n<<<<<<< WHOLE{behind}\n{new.shown}>>>>>>> WHOLE{behind}\n"


def _searches(path: str, old: Text, new: Text, behind: str) -> str:
    matcher = SequenceMatcher(None, old.lines, new.lines)
    blocks = []
    for group in matcher.get_grouped_opcodes(AROUND):
        search = old.lines[group[0][1] : group[-1][2]]
        replacement = new.lines[group[0][3] : group[-1][4]]
        head, divider, end = (f"{line}{behind}" for line in ("<<<<<<< SEARCH", "=======", ">>>>>>> REPLACE"))
        lines = (path, head, *search, divider, *replacement, end)
        blocks.append("".join(f"{line}\n" for line in lines))
    return "".join(blocks)
