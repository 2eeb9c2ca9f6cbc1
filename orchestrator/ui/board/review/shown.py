"""Collects the review comments for a page, sent or not, and places each below its line or its goal."""

import asyncio
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace

from codeconvoy.orchestrator.actions.continuing.review import SentComment, sent_comments
from codeconvoy.orchestrator.ui.board.diffs import DiffRow, ShownDiff
from codeconvoy.orchestrator.ui.board.pages.diff import DiffSection
from codeconvoy.orchestrator.ui.board.review.pending import PendingComments
from codeconvoy.orchestrator.ui.board.review.placing import follow_line, is_quoted, row_of
from codeconvoy.orchestrator.ui.board.urls import Query, job_url
from codeconvoy.orchestrator.ui.board.visit import Visit
from codeconvoy.orchestrator.views.history.history import with_contents
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.parts.messages import ReviewComment
from codeconvoy.workers.result.goals import GoalTask


@dataclass(frozen=True, slots=True)
class ShownComment:
    goal_id: str
    comment: ReviewComment
    sent: SentComment | None = None
    """None while the comment is pending."""
    is_at_line: bool = False
    is_outdated: bool = False
    """The line above the comment is not the one that it quotes."""


@dataclass(frozen=True, slots=True)
class ShownReview:
    """The review comments on the goals of a page, both sent and unsent."""

    url: str
    """The address of its forms."""
    query: Query
    goal_ids: Collection[str]
    """The goals that take comments."""
    workspace: str
    change: int
    """The last change that the page shows."""
    comments: Sequence[ShownComment]
    at_lines: Mapping[tuple[str, str], Sequence[ShownComment]] = field(default_factory=dict)
    """The comments below each line, by its file's anchor and its key."""

    @property
    def pending(self) -> list[ShownComment]:
        return [one for one in self.comments if one.sent is None and one.goal_id in self.goal_ids]

    @property
    def sent(self) -> list[SentComment]:
        return [one.sent for one in self.comments if one.sent]

    @property
    def reviewed_change(self) -> int:
        """The number of the last change that the page showed when comments were last sent.

        The diff "Since the last review" starts after it. It is 0 if no comment was sent in this workspace.
        """
        return max(
            (one.comment.change for one in self.sent if one.comment.workspace == self.workspace), default=0
        )

    def below(self, anchor: str, *rows: DiffRow | None) -> list[ShownComment]:
        """Return the comments to show below a row of the diff of the file `anchor`.

        In the split view, `rows` are the two lines that are side by side.
        """
        keys = dict.fromkeys(row.key for row in rows if row)
        return [one for key in keys for one in self.at_lines.get((anchor, key), ())]

    def of_goal(self, goal_id: str) -> list[ShownComment]:
        """Return the comments to show below a goal: all that are not placed at a line of a diff."""
        return [one for one in self.comments if one.goal_id == goal_id and not one.is_at_line]

    async def placed_in(self, visit: Visit, diffs: Sequence[DiffSection]) -> ShownReview:
        """Return a copy in which each comment on a line is attached to its row in `diffs`.

        If several diffs show the comment's file, the last one is used. A moved file is found by either path.
        A comment whose line is not shown stays with its goal.
        """
        shown = ((diff.anchor(one.file), one) for diff in diffs for one in diff.shown if one.rows)
        files = {path: (anchor, one) for anchor, one in shown for path in one.file.paths}
        comments = []
        at_lines: dict[tuple[str, str], list[ShownComment]] = {}
        for one in self.comments:
            anchor, diff = files.get(one.comment.path, ("", None))
            row = await _find_row(visit, self.workspace, one.comment, diff) if diff else None
            if row is None:
                comments.append(one)
                continue
            placed = replace(one, is_at_line=True, is_outdated=not is_quoted(row.text, one.comment))
            comments.append(placed)
            at_lines.setdefault((anchor, row.key), []).append(placed)
        return replace(self, comments=comments, at_lines=at_lines)


async def _find_row(visit: Visit, workspace: str, comment: ReviewComment, diff: ShownDiff) -> DiffRow | None:
    async def follow() -> int | None:
        histories = [await visit.fleet.workspaces().versions(workspace, path) for path in diff.file.paths]
        versions = [one for history in histories for one in history if one.entry]
        shown = (end for end, one in enumerate(versions, 1) if one.entry and one.entry.blob.startswith(blob))
        files = await with_contents(visit.fleet, workspace, versions[: max(shown, default=0)])
        return await asyncio.to_thread(follow_line, comment, [file.content or b"" for file in files])

    blob = diff.file.blobs[1]
    line = await visit.session.cached(("line", comment.id), blob, follow) if workspace and blob else None
    return row_of(comment, diff.rows or (), line)


async def read_review(
    visit: Visit, jobs: Sequence[JobState], goal_ids: Collection[str], workspace: str = "", change: int = 0
) -> ShownReview:
    """Return the sent comments on these goals, and the visitor's unsent ones.

    `workspace` and `change` name the last change that the page shows. They are stored with the comments that
    are sent from it.
    """
    starting = [job for job in await visit.jobs() if job.purpose.is_follow_up]  # may have no workspace yet
    sent = sent_comments(list({job.job_id: job for job in (*starting, *jobs)}.values()), goal_ids)
    comments = {one.comment.id: ShownComment(one.goal_id, one.comment, one) for one in sent}
    if not visit.options.is_read_only:
        for pending in PendingComments(visit).on(goal_ids):
            comments.setdefault(pending.comment.id, ShownComment(pending.goal_id, pending.comment))
    url = f"{job_url(jobs[0].job_id)}/comments"
    return ShownReview(url, visit.query, goal_ids, workspace, change, list(comments.values()))


async def read_author_review(
    visit: Visit, author: GoalTask | None, diffs: Sequence[DiffSection]
) -> ShownReview | None:
    """Return the review comments on one task's goal, placed in `diffs`; None without a task."""
    if author is None:
        return None
    task = author.state.task
    review = await read_review(visit, await visit.family(author.job), [task.goal_id], task.workspace)
    return await review.placed_in(visit, diffs)


async def read_pilot_review(visit: Visit, job: JobState, diff: DiffSection) -> ShownReview:
    authors = (state.task for state in job.tasks.values() if kind_of(state.task.work).takes_messages)
    workspace = job.spec.workspace if job.spec else ""
    review = await read_review(visit, [job], [task.goal_id for task in authors], workspace)
    return await review.placed_in(visit, [diff])
