"""Builds the text pages of the live view: a goal's report and diff, its transcript, and a plan."""

import re
from collections.abc import AsyncIterator, Iterator, Sequence
from pathlib import Path

from rich.text import Text

from codeconvoy.orchestrator.actions.applying.diff import read_diff
from codeconvoy.orchestrator.fleet.fleet import Fleet
from codeconvoy.orchestrator.fleet.wording import SHORT_ID, counted, plain
from codeconvoy.orchestrator.ui.cli.terminal.patches import coloured
from codeconvoy.orchestrator.ui.cli.terminal.result_summary import describe_point
from codeconvoy.orchestrator.views.history.conversations import follow_transcript
from codeconvoy.orchestrator.views.jobs.goals import GoalStatus, GoalView
from codeconvoy.orchestrator.views.jobs.plan import PlanView
from codeconvoy.orchestrator.views.results.read_first import Point
from codeconvoy.orchestrator.views.tasks.agent_phrases import without_mark
from codeconvoy.schemas.job.plan_outline import describe_step
from codeconvoy.schemas.results import Planned
from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.llm.prompt_store import EntryKind, TranscriptEntry

MAX_DIFF_LINES = 5_000
"""The most lines of a diff that are shown. Wrapping more would delay the response to keys."""
_OUTPUT_LINES = 3
"""The last lines of a command's output are shown, since they usually have its verdict."""
_ENTRY_STYLES = {EntryKind.PROMPT: "yellow", EntryKind.TOOL: "cyan", EntryKind.OUTPUT: "dim"}
_READING = re.compile(
    r"""(?ix) (bash\ | \S*sh\ -l?c\ ['"]?)?
    (read|read_file|view|grep|glob|rg|cat|head|tail|nl|ls|find|sed\ -n) \b [^;&>]*"""
)
"""Matches a step that only reads: a tool, or a command that is not followed by another."""


async def diff_texts(fleet: Fleet, goal: GoalView, points: Sequence[Point]) -> AsyncIterator[Sequence[Text]]:
    yield _explanations(goal, points)
    diff = await read_diff(fleet, goal.task_id, Path.cwd(), with_binary=False)
    texts = _patch_texts(diff.patch, goal)
    for draft in diff.drafts:
        texts += (Text(plain(draft.note), "yellow"), *_patch_texts(draft.patch, goal))
    yield texts or [Text("It has changed no file", "dim")]


async def transcript_texts(fleet: Fleet, goal: GoalView, *, folds: bool) -> AsyncIterator[Sequence[Text]]:
    """Yield the lines of a goal's conversations in all its jobs, and new ones while its agent runs.

    With `folds`, the first prompt is reduced to the user's request, and the output of commands is shortened.
    """
    tasks = {author.state.task.task_id: author.state.task for author in (*goal.kept_authors, *goal.authors)}
    for task in tasks.values():
        is_first = True
        step = ""
        async for entry in follow_transcript(fleet, task):
            if not isinstance(entry, TranscriptEntry):
                continue
            if folds and is_first and entry.kind is EntryKind.PROMPT:  # every agent gets these instructions
                yield [Text(plain(_request_of(task)), _ENTRY_STYLES[entry.kind])]
            else:
                yield _entry_texts(entry, step if folds else "")
            is_first = False
            if entry.kind is EntryKind.TOOL:
                step = entry.text


def plan_texts(plan: Planned, shown: PlanView | None) -> Iterator[Text]:
    yield Text(plain(plan.summary), "yellow")
    yield from (Text(plain(sentence)) for sentence in (shown.order if shown else ()))
    if shown and shown.contract:
        yield Text("\nThe contract, which every step gets", "bold")
        yield Text(plain(shown.contract))
    for number, task in enumerate(plan.tasks, 1):
        yield Text(plain(f"\n{describe_step(number, task)}"), "bold")
        yield Text(plain(task.goal))


def _request_of(task: Task) -> str:
    own = [message for message in task.messages if not (message.is_relayed or message.is_from_planner)]
    return own[-1].text if task.continues and own else task.goal


def _entry_texts(entry: TranscriptEntry, step: str) -> Sequence[Text]:
    """Format an entry. An output is folded if the `step` that it follows is given."""
    if entry.kind is EntryKind.EDIT:
        return list(coloured(entry.text.encode()).split())
    text = plain(entry.text)
    if entry.kind is EntryKind.OUTPUT and step:
        lines = text.splitlines()
        shown = [] if all(map(_READING.fullmatch, step.splitlines())) else lines[-_OUTPUT_LINES:]
        if (folded := len(lines) - len(shown)) > 1:  # a single line may be an error
            text = "\n".join((f"… {counted(folded, 'line')}", *shown))
    return [Text(text, _ENTRY_STYLES.get(entry.kind, ""))]


def _explanations(goal: GoalView, points: Sequence[Point]) -> list[Text]:
    """Return in full what the goal's line has no room for, with the points on the whole result."""
    texts = [Text(plain(goal.phrase), "yellow")] if goal.status is GoalStatus.CONFLICTS else []
    for point in points:
        is_meant = point.goal is None or point.goal.goal_id == goal.goal_id
        if is_meant and not (point.kind.is_quote or point.kind.is_state):
            texts.append(Text(f"{point.kind.capitalize()}: {describe_point(point)}", "yellow"))
    for label, text in goal.report.rows if goal.report else ():
        texts.append(Text(plain(f"{label.capitalize()}: {text}"), "yellow" if label == "caveat" else ""))
    for task in goal.authors:
        state = task.state
        if (question := task.question) is not None:
            texts += (Text(plain(text), "yellow") for text in (question.preamble, question.text) if text)
        elif state.status.is_unfinished and state.reason:
            texts.append(Text(plain(state.reason), "red"))
        if task.answer:
            texts.append(Text(plain(without_mark(task.answer))))
    texts += (Text(plain(f"Review: {ballot}")) for task in goal.kept_authors for ballot in task.votes)
    return texts


def _patch_texts(patch: bytes, goal: GoalView) -> list[Text]:
    lines = patch.splitlines(keepends=True)
    texts = list(coloured(b"".join(lines[:MAX_DIFF_LINES])).split()) if lines else []
    if (more := len(lines) - MAX_DIFF_LINES) > 0:
        texts.append(Text(f"… and {more:,} more lines: convoy diff {goal.goal_id[:SHORT_ID]}", "yellow"))
    return texts
