"""The state of the live view: the job, the chosen goal, and an open page or prompt."""

import asyncio
from collections.abc import Coroutine, Iterable, Sequence
from pathlib import Path

from redis.exceptions import RedisError
from rich.console import Console
from rich.text import Text
from typing_extensions import override

from codeconvoy.orchestrator.actions.project.attaching import TypedText, attach_to_message
from codeconvoy.orchestrator.client.steering import Steering, Stopped
from codeconvoy.orchestrator.fleet.fleet import now_ms
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.fleet.wording import SHORT_ID, Routine, plain
from codeconvoy.orchestrator.ui.cli.live.dialogs import FullScreenView, InputRequest
from codeconvoy.orchestrator.ui.cli.live.page import Page
from codeconvoy.orchestrator.ui.cli.terminal.cells import fitted, one_line
from codeconvoy.orchestrator.ui.cli.terminal.screen import screen
from codeconvoy.orchestrator.views.history.conversations import follow_transcript
from codeconvoy.orchestrator.views.jobs.goals import GoalView, goals_of
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.tasks.timeline import Timeline
from codeconvoy.orchestrator.views.titles import subject_of
from codeconvoy.schemas.attachments import Attachment
from codeconvoy.schemas.errors import ConvoyError
from codeconvoy.schemas.job.state import JobState, TaskState
from codeconvoy.schemas.job.steering.added_goals import listed_goals
from codeconvoy.schemas.job.steering.task_commands import takes_messages
from codeconvoy.schemas.tasks import Task
from codeconvoy.workers.llm.prompt_store import EntryKind, TranscriptEntry

_ENTRY_STYLES = {EntryKind.PROMPT: "yellow", EntryKind.TOOL: "cyan", EntryKind.OUTPUT: "dim"}
_NOTES_SHARE = 4
"""Notes take at most the terminal's height divided by this."""


class LiveView(FullScreenView):
    """Lays the view out, and passes the user's actions to `Steering`."""

    def __init__(self, console: Console, steering: Steering | None, notes: Iterable[str] = ()) -> None:
        super().__init__(console)
        self.steering = steering
        self.detached = asyncio.Event()
        self.goals: Sequence[GoalView] = ()
        self._notes = list(notes)
        self._job: JobView | None = None
        self._version: object = None
        self._frame: object = None
        self._chosen = ""
        self._standstill = ""
        self._following: asyncio.Task[None] | None = None

    # What is shown

    def show(self, job: JobView) -> None:
        # The phrases for checks count seconds, while nothing else changes.
        version = job.job.facts, job.observed, job.observed.checks, job.timeline and job.timeline.job.facts
        if version != self._version:
            self._version = version
            self.goals = goals_of(job)
        self._job = job
        if not job.job.ended:
            self.has_content.set()
        # Drawing costs far more than a poll, and while agents think, only the clock moves.
        frame = version, int(job.elapsed_seconds(now_ms())), self.output.tell()
        if frame != self._frame:
            self._frame = frame
            self._changed()

    def show_standstill(self, reason: str) -> None:
        """Show why nothing happens, in place of the last reason. It does not stay in the scrollback."""
        self._standstill = reason

    @override
    def lines(self, width: int, height: int) -> list[Text]:
        if self.page is not None:
            return self.page.lines(self.console, width, height)
        if self._job is None:
            return []
        rows = self._latest_notes(width, height // _NOTES_SHARE)
        chosen = self.chosen.goal_id if self.chosen and self.steering else ""
        return rows + screen(self._job, self.goals, now_ms(), width, max(1, height - len(rows)), chosen)

    @property
    def timeline(self) -> Timeline | None:
        if self._job:
            return self._job.timeline
        return None

    def last_lines(self) -> list[Text]:
        """Return the screen that stays in the scrollback; none if the job goes on, since it would get old."""
        if self._job is None or not self._job.job.ended:
            return []
        width, height = self.console.size
        return self.printable(screen(self._job, self.goals, now_ms(), width, max(1, height - 1)))

    def _all_notes(self) -> list[str]:
        return [
            *self._notes,
            *plain(self.output.getvalue()).splitlines(),
            *plain(self._standstill).splitlines(),
        ]

    def _latest_notes(self, width: int, height: int) -> list[Text]:
        """Return the latest notes that fit whole, or else the start of the last one."""
        rows: list[Text] = []
        for note in reversed(self._all_notes()):
            if not isinstance(note, Routine):
                wrapped = list(Text(note, "dim").wrap(self.console, width))
                if len(rows) + len(wrapped) > height:
                    return rows or wrapped[:height]
                rows = wrapped + rows
        return rows

    # What is possible

    @property
    def choices(self) -> list[GoalView]:
        if self.steering:
            return [goal for goal in self.goals if goal.task_id]
        return []

    @property
    def chosen(self) -> GoalView | None:
        """The goal that the keys apply to: the first one, until the user chooses another."""
        choices = self.choices
        return next((goal for goal in choices if goal.task_id == self._chosen), next(iter(choices), None))

    @property
    def author(self) -> TaskState | None:
        """The task of the chosen goal: the one that is open, if it has several."""
        states = [task.state for task in self.chosen.authors] if self.chosen else []
        return next((state for state in states if state.status.is_open), next(iter(states), None))

    @property
    def asking(self) -> TaskState | None:
        """The task whose question is answered next: that of the chosen goal, or else the first."""
        goals = [self.chosen, *self.choices] if self.chosen else []
        states = (task.state for goal in goals for task in goal.authors)
        return next((state for state in states if state.open_question and state.status.is_open), None)

    @property
    def can_stop(self) -> bool:
        return (author := self.author) is not None and author.status.is_open and not author.is_stopped

    @property
    def can_add(self) -> bool:
        job = self._job.job if self._job and self.steering else None
        return job is not None and takes_messages(job) and bool(listed_goals(job))

    # Actions

    def choose(self, offset: int) -> None:
        if (chosen := self.chosen) is not None:
            task_ids = [goal.task_id for goal in self.choices]
            self._chosen = task_ids[(task_ids.index(chosen.task_id) + offset) % len(task_ids)]

    def open_text(self, title: str, text: Text) -> None:
        """Show a text from its start, unless the user is busy with another."""
        if self.page is None and self.prompt is None:
            self.page = Page(title, [text], follows=False)
            self._changed()

    @override
    def go_back(self) -> None:
        if self._following is not None:
            self._following.cancel()
        self._following = None
        super().go_back()

    def open_notes(self) -> None:
        self.page = Page("Notes", map(Text, self._all_notes()))

    def open_transcript(self) -> None:
        if (author := self.author) is not None:
            self.page = Page(f"The agent of “{one_line(subject_of(author.task))}”")
            self._following = asyncio.create_task(self._follow(author.task, self.page))

    async def _follow(self, task: Task, page: Page) -> None:
        assert self.steering is not None, "goals are chosen only with it"
        try:
            async for news in follow_transcript(self.steering.fleet, task):
                if isinstance(news, TranscriptEntry):
                    page.texts.append(_entry_text(news, task, is_first=not page.texts))
                elif not news.status.is_open:
                    page.texts.append(Text(f"Its work has ended: {news.status}", "bold"))
                self._changed()
        except (ConvoyError, RedisError) as error:
            page.texts.append(Text(plain(f"The transcript can't be read now: {error}"), "red"))

    def ask_for_answer(self) -> None:
        if (state := self.asking) is None or (question := state.open_question) is None:
            return
        task_id = state.task.task_id
        steering = self.steering

        async def send(text: str) -> str:
            assert steering is not None, "goals are chosen only with it"
            pictures, notes = _pictures_in(text)
            sent = await steering.tell(
                task_id, text, is_answer=True, question=question.number, attachments=pictures
            )
            if sent.successor is not None:
                raise ConvoyError(
                    f"the job has ended. Continue it: convoy answer {state.task.goal_id[:SHORT_ID]}"
                )
            return ". ".join(("The agent has your answer", *notes))

        texts = (Text(plain(text)) for text in (question.preamble, question.text) if text)
        self.page = Page(f"The agent of “{one_line(subject_of(state.task))}” asks", texts)
        self.prompt = InputRequest("Answer: ", send)

    def ask_to_stop(self) -> None:
        if (state := self.author) is None or (steering := self.steering) is None:
            return
        task_id = state.task.task_id

        async def send(_: str) -> str:
            stopped = await steering.cancel(task_id, waits=False)
            assert isinstance(stopped, Stopped), "the id is a task's"
            resume = f"Its edits are kept. To continue it: convoy retry {state.task.goal_id[:SHORT_ID]}"
            if stopped.is_stopped:
                return resume
            return stopped.summary

        title = fitted(one_line(subject_of(state.task)), self.console.width // 2).rstrip()
        self.prompt = InputRequest(f"Stop the agent of “{title}”?", send, is_confirmation=True)

    def ask_for_goal(self) -> None:
        if (job := self._job) is None or (steering := self.steering) is None:
            return

        async def send(text: str) -> str:
            pictures, notes = _pictures_in(text)
            await steering.add_goal(job.job.job_id, text, pictures)
            return ". ".join(("The job has the goal", *notes))

        self.prompt = InputRequest("New goal: ", send)

    async def until_detached(self, following: Coroutine[None, None, JobState]) -> JobState | None:
        """Return the job at its end; None if the user detaches before."""
        watch = asyncio.create_task(following)
        detach = asyncio.create_task(self.detached.wait())
        try:
            await asyncio.wait((watch, detach), return_when=asyncio.FIRST_COMPLETED)
            if watch.done():
                return watch.result()
            return None
        finally:
            watch.cancel()
            detach.cancel()


def _entry_text(entry: TranscriptEntry, task: Task, *, is_first: bool) -> Text:
    """Format an entry of a transcript. The first prompt is mostly instructions that every agent gets."""
    style = _ENTRY_STYLES.get(entry.kind, "")
    if is_first and entry.kind is EntryKind.PROMPT:
        request = task.messages[-1].text if task.continues and task.messages else task.goal
        hint = f"\nThe whole prompt: convoy task show {task.task_id[:SHORT_ID]} --follow"
        return Text.assemble((plain(request), style), (hint, "dim"))
    return Text(plain(entry.text), style)


def _pictures_in(text: str) -> tuple[tuple[Attachment, ...], list[str]]:
    """Return the pictures that a typed text names, and the first line of each note about its files."""
    notes: list[str] = []
    pictures = attach_to_message(TypedText(text, (Path.cwd(),)), (), load_settings().cache, notes.append)
    return pictures, [note.partition("\n")[0] for note in notes]
