"""The state of the live view: the goals of a branch, the chosen one, and an open page or prompt."""

import asyncio
import io
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from enum import StrEnum

from redis.exceptions import RedisError
from rich.console import Console
from rich.text import Text

from codeconvoy.orchestrator.fleet.fleet import Fleet, now_ms
from codeconvoy.orchestrator.fleet.wording import Routine, counted, plain
from codeconvoy.orchestrator.ui.cli.live.goal_pages import diff_texts, transcript_texts
from codeconvoy.orchestrator.ui.cli.live.page import Page
from codeconvoy.orchestrator.ui.cli.live.prompts import TEXT, Dialog, TypedFields, Values
from codeconvoy.orchestrator.ui.cli.terminal.cells import one_line, printable
from codeconvoy.orchestrator.ui.cli.terminal.screen import branch_screen, screen
from codeconvoy.orchestrator.views.jobs.goals import GoalView
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.results.inbox import BranchInbox, lone_result
from codeconvoy.orchestrator.views.results.summary import Summary
from codeconvoy.schemas.errors import ConvoyError

_NOTES_SHARE = 4
"""Notes take at most the terminal's height divided by this."""
_DETAILS_SHARE = 3
"""The details of the chosen goal get at least the height divided by this."""


class Details(StrEnum):
    """What is shown about the chosen goal."""

    TRANSCRIPT = "transcript"
    DIFF = "diff"


class LiveView:
    """The state and the layout of the full-screen view: goals, the selected goal's details, and notes.

    Without a `fleet`, it only lists the goals of a job, and none can be selected.
    """

    def __init__(self, console: Console, fleet: Fleet | None, notes: Iterable[str] = ()) -> None:
        self.console = console
        self.fleet = fleet
        self.output = io.StringIO()
        """All that the command has printed while the view is shown."""
        self.has_content = asyncio.Event()
        self.is_left = asyncio.Event()
        self.is_stale = asyncio.Event()
        """The branch has changed since it was read."""
        self.is_used = False
        """The user has pressed a key."""
        self.job: JobView | None = None
        """The job that the command watches."""
        self.version: object = None
        """Changes whenever the watched job, or the activity of its agents, does."""
        self.inbox: BranchInbox | None = None
        self.goals: Sequence[GoalView] = ()
        self.choices: dict[str, GoalView] = {}
        self.form = TypedFields()
        self.message = Text()
        """The outcome of the last action."""
        self.enlarged: Details | None = None
        self.folds = True
        self.trouble = ""
        """Why the goals that are shown may be out of date."""
        self._text_page: Page | None = None
        self._details = Page("")
        self._details_version: tuple[object, ...] = ()
        self._filling: asyncio.Task[None] | None = None
        self._summary: Summary | None = None
        self._notes = list(notes)
        self._read_notes: set[str] = set()
        self._frame: object = None
        self._chosen = ""
        self._standstill = ""
        self._redraw: Callable[[], None] = lambda: None
        self._actions: set[asyncio.Task[None]] = set()

    # What is shown

    @contextmanager
    def shown(self, redraw: Callable[[], None]) -> Iterator[None]:
        self._redraw = redraw
        try:
            yield
        finally:
            self._redraw = lambda: None

    def show(self, job: JobView) -> None:
        """Store the latest view of the watched job, and redraw if anything visible has changed.

        The job's own goals are listed until `show_branch` has given those of the whole branch.
        """
        if self.job is None or self.job.job.facts != job.job.facts:
            self.is_stale.set()
        self.job = job
        # The phrases for checks count seconds, while nothing else changes.
        version = job.job.facts, job.observed, job.observed.checks, job.timeline and job.timeline.job.facts
        if version != self.version and self.inbox is None:
            self._list_goals(lone_result(job).history)
        self.version = version
        if not job.job.ended:
            self.has_content.set()
        # Drawing costs far more than a poll, and while agents think, only the clock moves.
        frame = version, int(job.elapsed_seconds(now_ms())), self.output.tell()
        if frame != self._frame:
            self._frame = frame
            self._redraw()

    def show_branch(self, inbox: BranchInbox, summary: Summary) -> None:
        self.inbox = inbox
        self._list_goals(inbox.goals)
        self._summary = summary
        if inbox.open_views or self.is_used:
            self.has_content.set()
        self._redraw()

    def show_standstill(self, reason: str) -> None:
        """Set the note on why the job makes no progress, replacing the previous one.

        Unlike other notes, it is not printed again when the view closes.
        """
        self._standstill = reason

    def lines(self, width: int, height: int) -> list[Text]:
        """Return what is shown above the prompt and the hints."""
        if self.has_page:
            lines = self.page.lines(self.console, width, height)
        else:
            lines = self._latest_notes(width, height // _NOTES_SHARE)
            reserved = height // _DETAILS_SHARE if self.chosen else 0
            lines += self._overview(width, max(1, height - len(lines) - reserved))
            if (goal := self.chosen) is not None:
                who = one_line(f"── {goal.who}")
                lines.append(Text(f"{who} ".ljust(width, "─"), "dim"))
                lines += self.page.lines(self.console, width, height - len(lines))
        return (lines + [Text()] * height)[:height]  # the hints stay in place from goal to goal

    def _overview(self, width: int, height: int) -> list[Text]:
        chosen = self.chosen.goal_id if self.chosen else ""
        if self.inbox is not None and self._summary is not None:
            return branch_screen(self.inbox, self._summary, now_ms(), width, height, chosen)
        if self.job is None:
            return []
        return screen(self.job, self.goals, now_ms(), width, height, chosen)

    def last_lines(self) -> list[Text]:
        """Return the overview to leave in the scrollback when the view closes.

        It is empty if the job is still running, since it would soon be outdated.
        """
        if self.job is None or not self.job.job.ended:
            return []
        width, height = self.console.size
        return printable(self._overview(width, max(1, height - 1)), self.console)

    def _all_notes(self) -> list[str]:
        return [
            *self._notes,
            *plain(self.output.getvalue()).splitlines(),
            *plain(self._standstill).splitlines(),
            *plain(self.trouble).splitlines(),
        ]

    def _latest_notes(self, width: int, height: int) -> list[Text]:
        """Return the latest unread notes that fit whole, or else the start of the last one."""
        rows: list[Text] = []
        for note in reversed(self._all_notes()):
            if not (isinstance(note, Routine) or note in self._read_notes):
                wrapped = list(Text(note, "dim").wrap(self.console, width))
                if len(rows) + len(wrapped) > height:
                    return rows or wrapped[:height]
                rows = wrapped + rows
        return rows

    # The chosen goal, and pages

    def _list_goals(self, goals: Sequence[GoalView]) -> None:
        self.goals = goals
        self.choices = {goal.goal_id: goal for goal in goals if goal.goal_id and self.fleet}

    @property
    def chosen(self) -> GoalView | None:
        """The goal that the keys apply to: the first one, until the user chooses another."""
        return self.choices.get(self._chosen) or next(iter(self.choices.values()), None)

    def choose(self, offset: int) -> None:
        if (chosen := self.chosen) is not None:
            goal_ids = list(self.choices)
            self._chosen = goal_ids[(goal_ids.index(chosen.goal_id) + offset) % len(goal_ids)]

    @property
    def has_page(self) -> bool:
        """Whether a page takes the whole screen."""
        return bool(self._text_page or self.enlarged)

    @property
    def page(self) -> Page:
        """The `Page` to show: an opened text such as a plan, or the selected goal's transcript or diff.

        A goal's transcript or diff is read in the background when it is first shown.
        """
        if self._text_page is not None or (goal := self.chosen) is None or self.fleet is None:
            return self._text_page or self._details
        is_open = goal.is_open
        kind = self.enlarged or (Details.TRANSCRIPT if is_open else Details.DIFF)
        rounds = [(author.state.task.task_id, author.state.task.round) for author in goal.authors]
        version = (goal.goal_id, kind, self.folds, is_open, goal.status.is_pending, rounds)
        if version != self._details_version:
            if version[:2] != self._details_version[:2]:  # else the reader keeps their place
                self._details = Page(one_line(goal.title), follows=kind is Details.TRANSCRIPT)
            self._details_version = version
            texts = transcript_texts(self.fleet, goal, folds=self.folds)
            if kind is Details.DIFF:
                texts = diff_texts(self.fleet, goal, self._summary.points if self._summary else ())
            if self._filling is not None:
                self._filling.cancel()
            self._filling = asyncio.create_task(self._fill(self._details, kind, texts))
        return self._details

    async def _fill(self, page: Page, kind: Details, texts: AsyncIterator[Sequence[Text]]) -> None:
        page.clear()
        try:
            async for more in texts:
                page.texts += more
                self._redraw()
        except (ConvoyError, RedisError) as error:
            page.texts.append(Text(plain(f"The {kind} can't be read now: {error}"), "red"))
            self._redraw()

    def enlarge(self, details: Details) -> None:
        self._text_page = None
        self.enlarged = details
        self._details_version = ()  # a draft may have changed

    def toggle_folding(self) -> None:
        self.folds = not self.folds

    def open_text(self, title: str, texts: Iterable[Text], *, follows: bool = False) -> None:
        self._text_page = Page(title, texts, follows=follows)
        self._redraw()

    def open_notes(self) -> None:
        self.open_text("Notes", map(Text, self._all_notes()), follows=True)

    def go_back(self, *, keeps_text: bool = True) -> None:
        if self.form.prompt is None:
            self.enlarged = None
        self._text_page = None
        self.form.close(keeps_text=keeps_text)

    # Actions

    def note_key(self) -> None:
        """Record that a key was pressed: clear the last message, and mark the notes as read."""
        self.is_used = True
        self.message = Text()
        if (chosen := self.chosen) is not None:  # the first goal may change
            self._chosen = chosen.goal_id
        if not (self.has_page or self.form.prompt):
            self._read_notes.update(self._notes, plain(self.output.getvalue()).splitlines())

    def submit(self) -> None:
        """Close the open prompt, and act on its fields in the background.

        Nothing happens if the prompt has a text field, and that is empty.
        """
        values = self.form.values
        if (prompt := self.form.prompt) is not None and values.get(TEXT) != "":
            self.go_back(keeps_text=False)
            self.message = Text("Working on it…", "dim")
            self._actions.add(action := asyncio.create_task(self._send(prompt, values)))
            action.add_done_callback(self._actions.discard)

    async def _send(self, prompt: Dialog, values: Values) -> None:
        assert self.fleet is not None, "prompts are opened only with it"
        try:
            self.message = Text(plain(await prompt.send(values)), "green")
        except (ConvoyError, RedisError) as error:
            self.form.keep(prompt, values)
            kept = "\nYour text is kept: press the same key again" if TEXT in values else ""
            self.message = Text(plain(self.fleet.redact(f"Error: {error}{kept}")), "red")
        self._read_notes.update(note for note in self._all_notes() if note.lower().startswith("waiting for"))
        self._notes.append(Routine(self.message.plain))
        self.is_stale.set()
        self._redraw()

    async def finish_actions(self) -> None:
        await asyncio.gather(*self._actions)

    def close(self) -> list[str]:
        """Cancel the view's background tasks, and return the notes to print after the view has closed.

        They quote the texts that were typed but not sent, and count the goals of other jobs that are still
        running.
        """
        self.go_back()
        for task in filter(None, (*self._actions, self._filling)):
            task.cancel()
        notes = [f"Not sent: {values[TEXT]}" for values in self.form.unsent.values() if values.get(TEXT)]
        watched = self.job.job.job_id if self.job else ""
        if others := [goal for goal in self.goals if goal.is_open and goal.job.job_id != watched]:
            notes.append(f"Work on {counted(len(others), 'goal')} goes on. Come back: convoy watch")
        return notes
