"""Finds the functions that both a result and the user's newer commits on their branch have changed.

`convoy apply` merges the two with git alone. So the summary, which the user reads before that, is the last
chance to name these functions.
"""

from collections.abc import Iterator, Sequence
from functools import partial

import pygit2

from codeconvoy.schemas.parts.meetings import Meeting
from codeconvoy.schemas.text.excerpts import MAX_CAUSE_CHARS
from codeconvoy.schemas.workspace.landing import Changed
from codeconvoy.workers.git.contents import read_blob
from codeconvoy.workers.git.incoming import walk
from codeconvoy.workers.git.trees import changed_files, entry_at
from codeconvoy.workers.meetings.shared_functions import (
    SharedFunction,
    SourceFiles,
    find_shared_functions,
    has_changed,
    is_project_code,
)
from codeconvoy.workers.merge.lines.text_merge import merge_text
from codeconvoy.workers.merge.sides import Sides
from codeconvoy.workers.merge.three_way import TEXT_MODES, MergedFile
from codeconvoy.workers.runtime.projection.protocol import Change


def list_commit_meetings(
    repo: pygit2.Repository, base: str, result: str, head: str, pending: Sequence[Change]
) -> Iterator[Meeting]:
    """Yield a `Meeting` for each function that both a `pending` change and the user's commits have changed.

    `pending` are changes of the commit `result`. The user's commits are those between `base` and `head`.

    Raises:
        GitUnavailable: a partial clone lacks a content.
    """
    for function in _find_shared(repo, base, result, head):
        commits = (
            commit
            for commit in walk(repo, head, [base])
            if len(commit.parents) == 1 and _edits(repo, function, [_read_edit(repo, commit, function.path)])
        )
        title = next(commits, repo[head].peel(pygit2.Commit)).message.partition("\n")[0]
        for change in pending:
            if _edits(repo, function, [file for file in change.files if file.path == function.path]):
                yield Meeting(
                    path=function.path,
                    function=function.title,
                    task_id=change.task_id,
                    other_task_id="",
                    other_title=title[:MAX_CAUSE_CHARS],
                )


def _find_shared(repo: pygit2.Repository, base: str, result: str, head: str) -> list[SharedFunction]:
    ours, theirs = (changed_files(repo, base, commit) for commit in (head, result))
    files = {}
    for path in sorted(filter(is_project_code, ours.keys() & theirs.keys())):
        entries = [entry for entry in (*ours[path], theirs[path][1]) if entry and entry.mode in TEXT_MODES]
        if len(entries) == len(Sides._fields):
            files[path] = Sides(*(read_blob(repo, entry.blob) for entry in entries))
    merged = [MergedFile(path, text, sides) for path, sides in files.items() if (text := merge_text(sides))]
    versions = (SourceFiles({path: sides[side] or b"" for path, sides in files.items()}) for side in range(3))
    return find_shared_functions(merged, *versions)


def _read_edit(repo: pygit2.Repository, commit: pygit2.Commit, path: str) -> Changed:
    return Changed(
        path, entry_at(repo, str(commit.parent_ids[0]), path), entry_at(repo, str(commit.id), path)
    )


def _edits(repo: pygit2.Repository, function: SharedFunction, files: Sequence[Changed]) -> bool:
    read = partial(read_blob, repo)
    before = SourceFiles.read({path: old for path, old, new in files if old and old != new}, read)
    after = SourceFiles.read({path: new for path, old, new in files if new and old != new}, read)
    return has_changed(function.name, before, after)
