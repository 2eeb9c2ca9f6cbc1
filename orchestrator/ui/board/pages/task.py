"""The page of a task: its conversation, diff, reviews and output."""

from collections.abc import Sequence
from functools import partial

from codeconvoy.orchestrator.ui.board.diffs import FileDiff, file_diff, split_diff
from codeconvoy.orchestrator.ui.board.pages.change import read_diff, shown_diffs
from codeconvoy.orchestrator.ui.board.pages.lanes import read_lane, read_view
from codeconvoy.orchestrator.ui.board.text import terminal_text
from codeconvoy.orchestrator.ui.board.visit import LIVE_SECONDS, QUIET_SECONDS, Paged, PageView, Visit
from codeconvoy.orchestrator.views.attention import is_rescued
from codeconvoy.orchestrator.views.conflicts import awaits_resolution
from codeconvoy.orchestrator.views.drafts import patch_of
from codeconvoy.orchestrator.views.history.conversations import turns_of
from codeconvoy.orchestrator.views.left_work import may_have_draft
from codeconvoy.orchestrator.views.lookup import continuations
from codeconvoy.orchestrator.views.titles import task_title
from codeconvoy.schemas.errors import BadInput, ConvoyError
from codeconvoy.schemas.excerpts import last_lines
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.job.voting import ballots_of
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.topics import partition_of
from codeconvoy.schemas.votes import Ballot
from codeconvoy.workers.llm.prompt_store import EntryKind, TranscriptEntry
from codeconvoy.workers.redact import Redact
from codeconvoy.workers.tasks.checks.command_outputs import read_output

ENTRIES_PER_PAGE = 200
MAX_OUTPUT_CHARS = 50_000
_QUOTED_CHARS = 200
"""The start by which a message is recognised in a prompt, since a transcript cuts long ones."""


async def show(visit: Visit) -> PageView:
    """Read the page of a task."""
    (job, state), fleet = await visit.task(), visit.fleet
    task = state.task
    view = await read_view(visit, job)
    transcript, _ = await fleet.prompts().transcript(task.workspace, task.task_id)
    entries = conversation_of(task, transcript, fleet.redact)
    paged = Paged.of(len(entries), ENTRIES_PER_PAGE, visit.number("entries", 1))  # counted from the end
    continued = continuations(await visit.jobs()) if job.ended else {}
    # Drafts and outputs are on `results`, and nothing but that log shows that there are new ones.
    version = (
        task.round,
        state.status,
        visit.offsets.results[partition_of(task.task_id, fleet.topics.partitions)],
    )
    unread, diffs, outputs = "", list[tuple[str, int, Sequence[FileDiff]]](), list[tuple[int, str, bool]]()
    try:
        diffs = await _read_diffs(visit, job, state, version)
        outputs = await visit.from_log(
            ("output", task.task_id), visit.offsets.results, partial(_read_outputs, visit, task)
        )
    except ConvoyError as error:  # the rest of the page needs only Redis
        unread = str(error)
    lane = await read_lane(visit, view, state)
    steps = [
        *((mark.at, mark.kind, mark.text) for mark in lane.marks),
        *((span.start, span.phase, span.why) for span in lane.spans),
    ]
    is_author = kind_of(task.work).takes_messages
    values = {
        "job": job,
        "state": state,
        "lane": lane,
        "history": sorted(steps, key=lambda step: step[0]),
        "activity": lane.activity,
        "answer": lane.answer,
        "decisions": [one for one in view.decisions if task.task_id in (one.task_id, one.author)],
        "has_conflict": awaits_resolution(state),
        "votes": lane.votes or _votes_on_file(job, state),
        "entries": entries[len(entries) - paged.end : len(entries) - paged.first],
        "paged": paged,
        "has_transcript": bool(transcript),
        "calls": () if transcript else await turns_of(fleet.prompts(), task.workspace, task.task_id),
        "diffs": [(title, number, shown_diffs(visit, files)) for title, number, files in diffs],
        "outputs": outputs,
        "unread": unread,
        "takes_messages": is_author and state.status not in (TaskStatus.CANCELLED, TaskStatus.SKIPPED),
        "can_rescue": may_have_draft(fleet, state)
        and any(not number for _, number, _ in diffs)
        and not await is_rescued(fleet, state),
        "continued_by": continued.get(task.task_id) or continued.get(job.job_id),
    }
    is_quiet = not state.status.is_open and view.has_whole_history and not unread
    return PageView("task.html", task_title(state), values, QUIET_SECONDS if is_quiet else LIVE_SECONDS)


def conversation_of(
    task: Task, transcript: Sequence[TranscriptEntry], redact: Redact
) -> list[tuple[str, str, str]]:
    """Return the kind, speaker and text of each entry. A message follows the prompt that delivered it."""
    entries, pending = [("goal", "goal", task.goal)] if task.goal else [], list(task.messages)
    for entry in transcript:
        entries.append((entry.kind, entry.kind, entry.text))
        while (
            pending
            and entry.kind is EntryKind.PROMPT
            and redact(str(pending[0]))[:_QUOTED_CHARS] in entry.text
        ):
            message = pending.pop(0)
            entries.append(("user", message.by or "convoy", message.text))
    return [*entries, *(("user", message.by or "convoy", message.text) for message in pending)]


def _votes_on_file(job: JobState, state: TaskState) -> Sequence[Ballot]:
    """Return the votes of `pipeline.review`, which are about the task's file and not about its change."""
    return ballots_of(
        one for one in job.tasks.values() if state.unit and one.unit == state.unit and not one.author
    )


async def _read_diffs(
    visit: Visit, job: JobState, state: TaskState, version: object
) -> list[tuple[str, int, Sequence[FileDiff]]]:
    """Return the diffs of a task's draft and changes: a title, the change's number or 0, and the files."""
    task, found = state.task, list[tuple[str, int, Sequence[FileDiff]]]()
    is_review = task.review is not None
    if is_review or state.status is not TaskStatus.DONE:
        files = await visit.from_log(("draft", task.task_id), version, partial(_read_draft, visit, state))
        if files:
            found.append(("The change under review" if is_review else "Draft", 0, files))
    changes = (
        await visit.fleet.workspaces().changes(task.workspace, job.since, state.change)
        if state.changed
        else ()
    )
    for change in reversed(changes):
        if change.task_id == task.task_id:
            found.append(
                (f"Change {change.number}", change.number, await read_diff(visit, task.workspace, change))
            )
    return found


async def _read_draft(visit: Visit, state: TaskState) -> Sequence[FileDiff]:
    try:
        patch = await patch_of(visit.fleet, state)
    except BadInput:  # it has none
        return ()
    lacking = (file_diff(path, "", f"not kept: {reason}") for path, reason in patch.missing.items())
    return [*split_diff(patch.diff.decode(errors="replace")), *lacking]


async def _read_outputs(visit: Visit, task: Task) -> list[tuple[int, str, bool]]:
    """Return the round, the end of its output, and whether there is more."""
    records, found = visit.fleet.records(), []
    for round_ in range(task.round, 0, -1):
        if text := visit.fleet.redact(terminal_text(await read_output(records, task.task_id, round_))):
            found.append((round_, last_lines(text, MAX_OUTPUT_CHARS), len(text) > MAX_OUTPUT_CHARS))
    return found
