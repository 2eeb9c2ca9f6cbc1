"""Formats files, diffs and reasons as parts of a prompt.

Content from the repository is fenced by marks that it can't contain. Truncated text carries a note.
"""

import difflib
from collections.abc import Sequence

from codeconvoy.workers.agents.contract import Context
from codeconvoy.workers.agents.model.delimiters import id_for
from codeconvoy.workers.agents.prompt_parts import NUMBERED, describe_context, fenced, numbered_diff
from codeconvoy.workers.runtime.projection.protocol import SeenFile
from codeconvoy.workers.source_code.charset import charset_of
from codeconvoy.workers.source_code.text import EMPTY, UNENDED, Text, decode

MAX_FEEDBACK_ITEMS = 20
MAX_FEEDBACK_CHARS = 4_000
MAX_DIFF_LINES = 4_000


def feedback_parts(title: str, items: Sequence[str]) -> list[str]:
    """Return a prompt's part that lists why an earlier answer was refused; an empty list without `items`.

    The number and the length of the items are limited.
    """
    kept = [_clipped(item) for item in items[:MAX_FEEDBACK_ITEMS]]
    if len(items) > len(kept):
        kept.append(f"({len(items) - len(kept)} more are left out)")
    if kept:
        return [f"{title}\n" + fenced("Feedback", "\n".join(f"- {item}" for item in kept))]
    return []


def _clipped(item: str) -> str:
    if len(item) <= MAX_FEEDBACK_CHARS:
        return item
    return f"{item[:MAX_FEEDBACK_CHARS]} (the rest is left out)"


def file_part(title: str, file: SeenFile) -> str:
    if file.content is None:
        return f"{title}: {file.path} (there is no such file)"
    text = decode(file.content)
    return fenced(f"{title}: {file.path}{_written(text)}", text.shown)


def numbered_file_part(title: str, file: SeenFile) -> str:
    if file.content is None:
        return file_part(title, file)
    lines = (f"{number:>5} {line}" for number, line in enumerate(decode(file.content).lines, 1))
    return fenced(f"{title}, with line numbers: {file.path}", "\n".join(lines))


def numbered_diff_part(title: str, diff: str) -> str:
    return fenced(f"{title}. {NUMBERED}", numbered_diff(diff))


def _written(text: Text) -> str:
    """Describe a file's encoding and last line, if a model needs that to edit the file."""
    charset = text.charset
    notes = []
    if charset.proven is not None:
        notes.append("its encoding is unknown: it takes only ASCII, and the characters that it has")
    elif not charset.codec.startswith("utf-"):
        notes.append(f"in {charset.name}: it takes no other characters")
    if charset.mark:
        notes.append(
            f"{charset.mark} and two hex digits stand for a byte that is no text: keep them as they are"
        )
    if not text.closed:
        notes.append(f"the last line has no newline: after it one may search for, or write, {UNENDED!r}")
    if notes:
        return f" ({'; '.join(notes)})"
    return ""


def diff_part(title: str, base: SeenFile | None, file: SeenFile, limit: int = MAX_DIFF_LINES) -> str:
    """Format a unified diff. If it is cut at `limit` lines, a note is added."""
    old = base.content if base else None
    before = _as_in_diff(old)
    after = _as_in_diff(file.content)
    names = (
        "/dev/null" if old is None else file.path,
        "/dev/null" if file.content is None else file.path,
    )
    lines = list(difflib.unified_diff(before, after, *names, lineterm=""))
    if len(lines) > limit:
        lines = [
            *lines[:limit],
            f"({len(lines) - limit} more lines of this diff are left out)",
        ]
    return fenced(title, "\n".join(lines) or "(no difference)")


def _as_in_diff(content: bytes | None) -> list[str]:
    text = EMPTY if content is None else decode(content)
    return [*text.lines, *(() if text.closed else (UNENDED,))]


def delimiter_id(context: Context) -> str:
    """Return the id that a model must append to the delimiters of its edit blocks; empty if none is needed.

    One is needed if the task's goal or files have lines that look like delimiters, such as `=======`.
    """
    theirs = context.merge.theirs if context.merge is not None else None
    files = (context.file, *context.others, theirs, context.base)
    texts = (
        charset_of(file.content).decode(file.content) for file in files if file is not None and file.content
    )
    return id_for(context.task.goal, *describe_context(context.task), *texts)
