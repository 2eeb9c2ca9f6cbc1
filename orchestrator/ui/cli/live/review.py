"""The state of the review of a result: its goals, the diff of the chosen one, and the user's decision.

The review changes nothing itself. A decision is a command of `convoy`, which its caller then runs.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence

from redis.exceptions import RedisError
from rich.console import Console
from rich.text import Text
from typing_extensions import override

from codeconvoy.orchestrator.fleet.wording import SHORT_ID, plain
from codeconvoy.orchestrator.ui.cli.live.dialogs import FullScreenView, InputRequest
from codeconvoy.orchestrator.ui.cli.live.page import Page
from codeconvoy.orchestrator.ui.cli.terminal.cells import fitted, one_line
from codeconvoy.orchestrator.ui.cli.terminal.goal_table import goal_lines
from codeconvoy.orchestrator.ui.cli.terminal.patches import coloured
from codeconvoy.orchestrator.ui.cli.terminal.result_summary import describe_point, verdict_line
from codeconvoy.orchestrator.views.jobs.goals import ResultState
from codeconvoy.orchestrator.views.results.inbox import BranchInbox
from codeconvoy.orchestrator.views.results.job_result import JobDiff
from codeconvoy.orchestrator.views.results.read_first import Point
from codeconvoy.orchestrator.views.results.result_goals import InboxGoal
from codeconvoy.orchestrator.views.results.summary import Summary
from codeconvoy.orchestrator.views.tasks.agent_phrases import without_mark
from codeconvoy.schemas.errors import ConvoyError

MAX_DIFF_LINES = 5_000
"""The most lines of a diff that the review shows. Wrapping more would delay the response to keys."""
_GOALS_SHARE = 3
"""The goals take at most the terminal's height divided by this."""


class Review(FullScreenView):
    """Lays the review out, and turns keys into a command."""

    def __init__(
        self,
        console: Console,
        inbox: BranchInbox,
        summary: Summary,
        read_diff: Callable[[str], Awaitable[JobDiff]],
    ) -> None:
        """`read_diff` is given the id of a goal's task."""
        super().__init__(console)
        self.inbox = inbox
        self.goals = [goal for goal in inbox.kept_goals if goal.goal_id]
        self.decision: asyncio.Future[Sequence[str]] = asyncio.get_running_loop().create_future()
        """The arguments of the command that the user has chosen; empty if they leave."""
        self._summary = summary
        self._read_diff = read_diff
        self._index = 0
        self._diffs: dict[str, Page] = {}
        self._readings: set[asyncio.Task[None]] = set()
        self.has_content.set()

    @property
    def chosen(self) -> InboxGoal:
        return self.goals[self._index]

    @property
    def diff(self) -> Page:
        """The page of the chosen goal. Its diff is read when it is first shown."""
        goal = self.chosen
        if goal.goal_id not in self._diffs:
            page = Page(one_line(goal.title), _explanations(goal, self._summary.points), follows=False)
            self._diffs[goal.goal_id] = page
            self._readings.add(asyncio.create_task(self._load(goal, page)))
        return self._diffs[goal.goal_id]

    async def _load(self, goal: InboxGoal, page: Page) -> None:
        try:
            page.texts += _diff_texts(await self._read_diff(goal.view.task_id), goal)
        except (ConvoyError, RedisError) as error:
            page.texts.append(Text(plain(f"The diff can't be read now: {error}"), "red"))
        self._changed()

    @override
    def lines(self, width: int, height: int) -> list[Text]:
        if self.page is not None:
            return self.page.lines(self.console, width, height)
        views = [goal.view for goal in self.goals]
        table = goal_lines(views, width, max(2, height // _GOALS_SHARE), self.chosen.goal_id)
        verdict = verdict_line(self._summary, Text(one_line(self.inbox.branch), "bold"))
        verdict.truncate(width, overflow="ellipsis")
        top = [verdict, *table, Text("─" * width, "dim")]
        lines = [*top, *self.diff.lines(self.console, width, height - len(top))][:height]
        return lines + [Text()] * (height - len(lines))  # the hints stay in place from goal to goal

    # What is possible

    @property
    def can_drop(self) -> bool:
        goal = self.chosen
        return not (goal.view.state.is_open or goal.state is ResultState.DONE or goal.is_to_take_out)

    @property
    def can_continue(self) -> bool:
        return self.chosen.view.is_unfinished

    @property
    def can_update(self) -> bool:
        return bool(self.inbox.to_update) or any(goal.has_conflict for goal in self.goals)

    @property
    def can_apply(self) -> bool:
        is_waiting = any(goal.awaits_apply for goal in self.goals)
        is_at_hand = self.inbox.is_local and not self.inbox.needs_switch
        return is_waiting and is_at_hand and not (self.inbox.open_views or self.can_update)

    # Actions

    def choose(self, offset: int) -> None:
        self._index = (self._index + offset) % len(self.goals)

    def enlarge_diff(self) -> None:
        self.page = self.diff

    def leave(self) -> None:
        self._decide()

    def open_worktree(self) -> None:
        """Open the result, or the draft of a goal that has not got into it."""
        target = self._goal if self.can_continue else self.inbox.result_job.job_id[:SHORT_ID]
        self._decide("open", target)

    def ask_to_drop(self) -> None:
        goal = self.chosen
        self._confirm(f"“{self._title}”: drop {goal.dropped_part}?", "undo", goal.drop_id[:SHORT_ID])

    def ask_to_continue(self) -> None:
        self._confirm(f"Let the agent of “{self._title}” go on?", "retry", self._goal)

    def ask_to_update(self) -> None:
        self._confirm(f"Carry the result onto {one_line(self.inbox.branch)}?", "update", *self._result)

    def ask_to_apply(self) -> None:
        self._confirm(f"Apply the result ({self.inbox.progress})?", "apply", *self._result)

    def ask_for_message(self) -> None:
        is_asking = any(task.state.open_question for task in self.chosen.view.authors)
        command = "answer" if is_asking else "tell"
        goal = self._goal

        async def send(text: str) -> str:
            self._decide(command, goal, *(["--"] if text.startswith("-") else []), text)
            return ""

        self.prompt = InputRequest("Answer: " if is_asking else "Tell the agent: ", send)

    @override
    def close(self) -> list[str]:
        for reading in self._readings:
            reading.cancel()
        return super().close()

    @property
    def _goal(self) -> str:
        return self.chosen.goal_id[:SHORT_ID]

    @property
    def _title(self) -> str:
        return fitted(one_line(self.chosen.title), self.console.width // 2).rstrip()

    @property
    def _result(self) -> Sequence[str]:
        if not self.inbox.needs_id:
            return ()
        return (self.inbox.result_job.job_id[:SHORT_ID],)

    def _confirm(self, question: str, *command: str) -> None:
        async def send(_: str) -> str:
            self._decide(*command)
            return ""

        self.prompt = InputRequest(question, send, is_confirmation=True)

    def _decide(self, *command: str) -> None:
        if not self.decision.done():
            self.decision.set_result(command)


def _explanations(goal: InboxGoal, points: Sequence[Point]) -> list[Text]:
    """Return in full what the goal's line has no room for, with the points on the whole result."""
    texts = [Text(plain(goal.detail), "yellow")] if goal.state is ResultState.CONFLICTS else []
    for point in points:
        is_meant = point.goal is None or point.goal.goal_id == goal.goal_id
        if is_meant and not (point.kind.is_quote or point.kind.is_state):
            texts.append(Text(f"{point.kind.capitalize()}: {describe_point(point)}", "yellow"))
    for label, text in goal.view.report.rows if goal.view.report else ():
        texts.append(Text(plain(f"{label.capitalize()}: {text}"), "yellow" if label == "caveat" else ""))
    for task in goal.view.authors:
        state = task.state
        if (question := state.open_question) is not None:
            texts += (Text(plain(text), "yellow") for text in (question.preamble, question.text) if text)
        elif state.status.is_unfinished and state.reason:
            texts.append(Text(plain(state.reason), "red"))
        if task.answer:
            texts.append(Text(plain(without_mark(task.answer))))
    texts += (Text(plain(f"Review: {ballot}")) for task in goal.authors for ballot in task.votes)
    return texts


def _diff_texts(diff: JobDiff, goal: InboxGoal) -> list[Text]:
    texts = _patch_texts(diff.patch, goal)
    for draft in diff.drafts:
        texts += (Text(plain(draft.note), "yellow"), *_patch_texts(draft.patch, goal))
    return texts or [Text("It has changed no file", "dim")]


def _patch_texts(patch: bytes, goal: InboxGoal) -> list[Text]:
    lines = patch.splitlines(keepends=True)
    texts = list(coloured(b"".join(lines[:MAX_DIFF_LINES])).split()) if lines else []
    if (more := len(lines) - MAX_DIFF_LINES) > 0:
        texts.append(Text(f"… and {more:,} more lines: convoy diff {goal.goal_id[:SHORT_ID]}", "yellow"))
    return texts
