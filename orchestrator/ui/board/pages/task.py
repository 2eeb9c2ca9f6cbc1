"""The page of a task: its conversation, diff, votes and check runs."""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from codeconvoy.orchestrator.job_file.goals import coding_agents
from codeconvoy.orchestrator.ui.board.diffs import FileDiff
from codeconvoy.orchestrator.ui.board.display_text import terminal_text
from codeconvoy.orchestrator.ui.board.pages.change import read_diff
from codeconvoy.orchestrator.ui.board.pages.diff import diff_section, recipient_of
from codeconvoy.orchestrator.ui.board.pages.drafts import draft_version, split_patch
from codeconvoy.orchestrator.ui.board.pages.inboxes import is_quiet, read_result_of
from codeconvoy.orchestrator.ui.board.pages.job_lanes import read_lane, read_view
from codeconvoy.orchestrator.ui.board.review.shown import read_author_review
from codeconvoy.orchestrator.ui.board.visit import LIVE_SECONDS, QUIET_SECONDS, Paged, PageView, Visit
from codeconvoy.orchestrator.views.history.conversations import read_calls
from codeconvoy.orchestrator.views.lookup import find_earlier_turns
from codeconvoy.orchestrator.views.needs_person.conflicts import awaits_resolution
from codeconvoy.orchestrator.views.needs_person.decisions import OpenDecision, judged_author
from codeconvoy.orchestrator.views.results.left_work import may_have_draft
from codeconvoy.orchestrator.views.tasks.drafts import patch_of
from codeconvoy.orchestrator.views.tasks.versions import LoggedRun, runs_in, version_in, votes_by_version
from codeconvoy.orchestrator.views.titles import task_title
from codeconvoy.schemas.errors import BadInput, ConvoyError
from codeconvoy.schemas.job.state import JobState, TaskState, TaskStatus
from codeconvoy.schemas.job.work_kinds import kind_of
from codeconvoy.schemas.parts.messages import UserMessage
from codeconvoy.schemas.tasks import Task
from codeconvoy.schemas.text.excerpts import last_lines
from codeconvoy.workers.credentials.redact import Redact
from codeconvoy.workers.llm.prompt_store import EntryKind, TranscriptEntry
from codeconvoy.workers.runtime.projection.task_records import task_ids
from codeconvoy.workers.tasks.command_outputs import read_log

ENTRIES_PER_PAGE = 200
MAX_OUTPUT_CHARS = 50_000
_QUOTED_CHARS = 200
"""The number of leading characters by which a message is found in a prompt. Transcripts cut long messages."""


async def show(visit: Visit) -> PageView:
    job, state = await visit.task()
    fleet = visit.fleet
    task = state.task
    view = await read_view(visit, job)
    family = await visit.family(job) if task.continues else ()
    earlier_turns = find_earlier_turns(task, family)
    transcript = list[TranscriptEntry]()
    turns = (*(earlier.state.task for earlier in earlier_turns), task)
    for turn in turns:
        stored, _ = await fleet.prompts().transcript(turn.workspace, turn.task_id)
        transcript += stored
    lane = await read_lane(visit, view, state)
    entries = conversation_of(task, transcript, fleet.redact, lane.pending_messages)
    paged = Paged.of(len(entries), ENTRIES_PER_PAGE, visit.number("entries", 1))  # counted from the end
    inbox = await read_result_of(visit, job)
    goal = inbox.find_goal(task.goal_id) if inbox else None
    version = draft_version(visit, state)
    decision = next((candidate for candidate in view.decisions if _is_about(job, candidate, state)), None)
    unread = ""
    diffs = list[tuple[str, int, Sequence[FileDiff]]]()
    outputs = list[tuple[int, LoggedRun, bool]]()
    try:
        diffs = await _read_diffs(visit, job, state, decision, version)
        outputs = await visit.from_log(
            ("output", task.task_id), visit.offsets.results, partial(_read_outputs, visit, task)
        )
    except ConvoyError as error:  # the rest of the page needs only Redis
        unread = str(error)
    steps = [
        *((mark.at, mark.kind, mark.text) for mark in lane.marks),
        *((span.start, span.phase, span.why) for span in lane.spans),
    ]
    recipient = recipient_of(job, state)
    sections = [(title, number, diff_section(visit, str(number), files)) for title, number, files in diffs]
    values = {
        "job": job,
        "state": state,
        "lane": lane,
        "agents": [] if task.path or job.membership.group else list(coding_agents(visit.fleet.roles)),
        "inbox": inbox,
        "goal": goal,
        "turns": turns,
        "earlier_turns": earlier_turns,
        "history": sorted(steps, key=lambda step: step[0]),
        "activity": lane.activity,
        "answer": lane.answer,
        "decision": decision,
        "has_conflict": awaits_resolution(state),
        "votes": votes_by_version(view, state),
        "entries": entries[len(entries) - paged.end : len(entries) - paged.first],
        "paged": paged,
        "has_transcript": bool(transcript),
        "calls": () if transcript else await read_calls(fleet.prompts(), task.workspace, task.task_id),
        "diffs": sections,
        "review": await read_author_review(visit, recipient, [diff for _, _, diff in sections]),
        "recipient": recipient,
        "query": visit.query,
        "runs": [(version_in(lane.spans, round_), run, is_cut) for round_, run, is_cut in outputs],
        "unread": unread,
        "takes_messages": kind_of(task.work).takes_messages and recipient is not None,
        "has_draft": may_have_draft(fleet, state) and any(not number for _, number, _ in diffs),
    }
    is_complete = view.has_whole_history and not unread
    refresh_seconds = QUIET_SECONDS if is_complete and await is_quiet(visit) else LIVE_SECONDS
    return PageView("task.html", task_title(state), values, refresh_seconds)


def conversation_of(
    task: Task, transcript: Sequence[TranscriptEntry], redact: Redact, unread: Sequence[UserMessage] = ()
) -> list[tuple[str, str, str]]:
    """Return a task's conversation for its page, as `(kind, speaker, text)` for each entry.

    The goal comes first, then the transcript. Each message to the agent is inserted after the prompt that
    delivered it. Messages in no prompt come last, and those in `unread` have the speaker `pending`.
    """
    entries = [("goal", "goal", task.goal)] if task.goal else []
    pending = list(task.messages)
    for entry in transcript:
        entries.append((entry.kind, entry.kind, entry.text))
        while (
            pending
            and entry.kind is EntryKind.PROMPT
            and redact(str(pending[0]))[:_QUOTED_CHARS] in entry.text
        ):
            entries.append(_entry_of(pending.pop(0)))
    return [*entries, *(_entry_of(message, is_unread=message in unread) for message in pending)]


def _entry_of(message: UserMessage, *, is_unread: bool = False) -> tuple[str, str, str]:
    """Show a review as its author wrote it, without the instructions for the agent."""
    comments = [f"**Comment {one.number}**\n{one}" for one in message.comments if one.text]
    kind = "agent" if message.is_from_planner else "user"
    return kind, "pending" if is_unread else message.sender, "\n\n".join(comments) or message.text


def _is_about(job: JobState, decision: OpenDecision, state: TaskState) -> bool:
    arbiter = job.tasks[decision.task_id]
    return state.task.task_id in (decision.task_id, judged_author(job, arbiter).task.task_id)


async def _read_diffs(
    visit: Visit, job: JobState, state: TaskState, decision: OpenDecision | None, version: object
) -> list[tuple[str, int, Sequence[FileDiff]]]:
    """Return the diffs of a goal's draft and changes: a title, the change's number or 0, and the files."""
    task = state.task
    diffs = list[tuple[str, int, Sequence[FileDiff]]]()
    # A person decides on what the reviewers saw, which may hold more than the author's draft.
    source = job.tasks[decision.task_id] if decision else state
    is_review = source.task.review is not None
    if is_review or state.status is not TaskStatus.DONE:
        files = await visit.from_log(
            ("draft", source.task.task_id), version, partial(_read_draft, visit, source)
        )
        if files:
            diffs.append(("The change under review" if is_review else "Draft", 0, files))
    if task.continues:
        changes = await visit.fleet.workspaces().changes(task.workspace)
    elif state.changed:
        changes = await visit.fleet.workspaces().changes(task.workspace, job.since, state.change)
    else:
        changes = ()
    for change in reversed(changes):
        if change.task_id in task_ids(task):
            diffs.append(
                (f"Change {change.number}", change.number, await read_diff(visit, task.workspace, change))
            )
    return diffs


async def _read_draft(visit: Visit, state: TaskState) -> Sequence[FileDiff]:
    try:
        patch = await patch_of(visit.fleet, state)
    except BadInput:  # it has none
        return ()
    return split_patch(patch)


async def _read_outputs(visit: Visit, task: Task) -> list[tuple[int, LoggedRun, bool]]:
    """Return each run, the latest first: its round, the run with the end of its output, whether it is cut."""
    records = visit.fleet.records()
    outputs = []
    for round_ in range(task.round, 0, -1):
        logs = [await read_log(records, task.task_id, round_, is_gate=is_gate) for is_gate in (False, True)]
        for run in runs_in(*logs):
            text = visit.fleet.redact(terminal_text(run.output))
            end = last_lines(text, MAX_OUTPUT_CHARS)
            outputs.append((round_, replace(run, output=end), len(text) > MAX_OUTPUT_CHARS))
    return outputs
