"""Builds the diff section of a page: one page of its files, and the line that is being commented on."""

from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import dataclass

from codeconvoy.orchestrator.ui.board.diffs import DiffRow, FileDiff, ShownDiff, fold_diffs, page_starts
from codeconvoy.orchestrator.ui.board.urls import Query
from codeconvoy.orchestrator.ui.board.visit import Paged, Visit
from codeconvoy.orchestrator.views.needs_person.decisions import judged_author
from codeconvoy.schemas import ids
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.workers.result.goals import GoalTask


@dataclass(frozen=True, slots=True)
class DiffSection:
    name: str
    """The section's name, which is unique on its page."""
    files: Sequence[FileDiff]
    shown: Sequence[ShownDiff]
    paged: Paged
    query: Query
    context: int = 0
    """The lines of context in the opened file; 0 if this diff can't show more."""

    @property
    def is_split(self) -> bool:
        return self.query.values.get("view") == "split"

    @property
    def added(self) -> int:
        return sum(file.added for file in self.files)

    @property
    def removed(self) -> int:
        return sum(file.removed for file in self.files)

    def anchor(self, file: FileDiff) -> str:
        """Return the HTML id of a file's diff. The id of a line is this id plus the line's `key`."""
        return f"f{ids.derived('diff', self.name, file.path)[:8]}"

    @property
    def commented(self) -> tuple[FileDiff, DiffRow] | None:
        anchor, _, key = self.query.values.get("comment", "").partition("-")
        files = (shown for shown in self.shown if anchor and self.anchor(shown.file) == anchor)
        return next(
            ((shown.file, row) for shown in files for row in shown.rows or () if row.key == key), None
        )


def recipient_of(job: JobState, state: TaskState) -> GoalTask | None:
    """Return the task that gets review comments on the edits shown for the task `state`.

    That is the task itself, or the author whose edits it reviews or tests. Return None if that task takes no
    messages, or was skipped or cancelled other than by a stop of its own.
    """
    author = judged_author(job, state)
    is_over = not author.is_stopped and author.status in (TaskStatus.CANCELLED, TaskStatus.SKIPPED)
    if kind_of(author.task.work).takes_messages and not is_over:
        return GoalTask(job, author)
    return None


def diff_section(
    visit: Visit, name: str, files: Sequence[FileDiff], wider: Sequence[FileDiff] = (), context: int = 0
) -> DiffSection:
    """Return the section that shows a diff, with the page of `files` that the URL asks for.

    `wider` has the same files with `context` unchanged lines around each hunk. It is used for the file that
    the visitor has opened.
    """
    starts = page_starts(files)
    opened = visit.given.get("file", "")
    place = next((index for index, file in enumerate(files) if file.path == opened), 0)
    page = max(1, min(visit.number("files", bisect_right(starts, place)), len(starts)))
    paged = Paged(page, starts[page - 1], [*starts, len(files)][page], len(files))
    chosen = [wide if file.path == opened else file for file, wide in zip(files, wider or files, strict=True)]
    shown = fold_diffs(chosen[paged.first : paged.end], visit.fleet.redact, opened, visit.number("part", 1))
    return DiffSection(name, files, shown, paged, visit.query, context)
