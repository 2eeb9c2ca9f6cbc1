"""Reads the edits of an unfinished goal for a page.

A page never waits for a worker. It asks the worker for a new draft, and shows the last stored draft until a
live update brings the new one.
"""

from collections.abc import Hashable, Sequence
from functools import partial

from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.ui.board.diffs import FileDiff, file_diff, split_diff
from codeconvoy.orchestrator.ui.board.pages.diff import diff_section
from codeconvoy.orchestrator.ui.board.pages.result_diff import ResultDiff
from codeconvoy.orchestrator.ui.board.visit import Visit
from codeconvoy.orchestrator.views.jobs.goals import GoalView
from codeconvoy.orchestrator.views.tasks.drafts import REFRESH_SECONDS, Patch, read_stored_edits
from codeconvoy.schemas.errors import ConvoyError
from codeconvoy.schemas.job.state import TaskState, TaskStatus
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.topics import partition_of
from codeconvoy.workers.coding.turns.activities import Activity
from codeconvoy.workers.runtime.projection.protocol import Change

REQUEST_MS = 30_000
"""How often a draft is requested while an agent edits the same files. Each one is written to the log."""


async def read_goal_draft(visit: Visit, goal: GoalView, landed: Sequence[Change]) -> ResultDiff | None:
    """Return the diff of the edits in a goal's drafts that have not landed; None without any."""
    if not goal.status.is_pending:
        return None
    authors = [author for author in goal.authors if author.state.status is not TaskStatus.DONE]
    files = list[FileDiff]()
    try:
        for author in authors:
            task = author.state.task
            if author.activity is not None:
                await _request_draft(visit, task, author.activity)
            version = draft_version(visit, author.state), len(landed)
            read = partial(_read_files, visit.fleet, task, landed)
            files += await visit.from_log(("unlanded", task.task_id), version, read)
    except ConvoyError as error:  # the rest of the page needs only Redis
        return ResultDiff(diff_section(visit, "draft", ()), unread=str(error))
    if files or any(author.activity and author.activity.files for author in authors):
        return ResultDiff(diff_section(visit, "draft", files))
    return None


def draft_version(visit: Visit, state: TaskState) -> Hashable:
    """Return a cache key that changes whenever a task may have a new draft.

    A new draft changes nothing in the job's state, so the key includes the offset of the task's partition of
    the `results` topic.
    """
    partition = partition_of(state.task.task_id, visit.fleet.topics.partitions)
    return state.task.round, state.status, visit.offsets.results[partition]


def split_patch(patch: Patch) -> list[FileDiff]:
    lacking = (file_diff(path, "", f"not kept: {reason}") for path, reason in patch.missing.items())
    return [*split_diff(patch.diff.decode(errors="replace")), *lacking]


async def _read_files(fleet: Fleet, task: Task, landed: Sequence[Change]) -> list[FileDiff]:
    return split_patch(await read_stored_edits(fleet, task, landed))


async def _request_draft(visit: Visit, task: Task, activity: Activity) -> None:
    async def request(fleet: Fleet) -> bool:
        return await fleet.activities().request_draft(task.task_id, REFRESH_SECONDS)

    version = activity.files, visit.fleet.now() // REQUEST_MS
    await visit.session.cached_slowly(("draft request", task.task_id), version, request, 0)
