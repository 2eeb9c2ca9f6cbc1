"""The keys of the live view, typed into prompt_toolkit."""

import asyncio
import io
import re
from unittest.mock import AsyncMock, Mock, create_autospec

import pytest
from prompt_toolkit.input import create_pipe_input
from prompt_toolkit.output import DummyOutput
from rich.console import Console
from rich.text import Text

from codeconvoy.orchestrator.actions.continuing.continuation import Continuation
from codeconvoy.orchestrator.client.steering import Steering, Stopped
from codeconvoy.orchestrator.fleet.wording import Routine
from codeconvoy.orchestrator.ui.cli import watching
from codeconvoy.orchestrator.ui.cli.common import wrapped
from codeconvoy.orchestrator.ui.cli.live.keys import application
from codeconvoy.orchestrator.ui.cli.live.page import Page
from codeconvoy.orchestrator.ui.cli.live.view import LiveView
from codeconvoy.orchestrator.ui.cli.preamble import Preamble, one_row
from codeconvoy.schemas.errors import BadInput
from codeconvoy.workers.llm.prompt_store import EntryKind, TranscriptEntry
from tests.support.models.scripted_provider import virtually
from tests.support.samples.screens import five_goals, hostile_text
from tests.support.waits import WAIT_SECONDS

DOWN = "\x1b[B"
CTRL_C = "\x03"
CTRL_Z = "\x1a"


def console(encoding="utf-8"):
    return Console(
        file=io.TextIOWrapper(io.BytesIO(), encoding=encoding), force_terminal=True, width=80, height=24
    )


@pytest.fixture
def view():
    job = five_goals()
    steering = create_autospec(Steering, instance=True)
    steering.tell.return_value = Continuation(job.job)
    steering.cancel.return_value = Stopped(next(iter(job.tasks)).state, is_stopped=True)
    live = LiveView(console(), steering, [Routine("Starting a fleet"), "Warning: uncommitted changes"])
    live.show(job)
    return live


def press(view, keys):
    async def run():
        with create_pipe_input() as keyboard:
            keyboard.send_text(keys + CTRL_Z)  # which ends the application
            async with asyncio.timeout(WAIT_SECONDS):
                await application(view, DummyOutput(), keyboard).run_async(handle_sigint=False)
                await view.finish_actions()

    asyncio.run(run())


def shown(view):
    return "\n".join(line.plain for line in view.lines(80, 22))


def test_the_screen_is_drawn_again_only_if_its_clock_a_note_or_the_job_has_changed(view, monkeypatch):
    job = five_goals()

    def is_drawn(job, elapsed_ms):
        monkeypatch.setattr(f"{LiveView.__module__}.now_ms", lambda: job.job.submitted_at + elapsed_ms)
        with view.shown(redraw := Mock()):
            view.show(job)
        return redraw.called

    assert [is_drawn(job, elapsed) for elapsed in (1_000, 1_200, 1_999, 2_000)] == [True, False, False, True]
    view.output.write("Warning: the disk is full\n")
    assert is_drawn(job, 2_200)
    assert is_drawn(hostile_text(), 2_400)


def test_an_answer_goes_to_the_question_that_was_shown_and_its_letters_are_no_keys(view):
    press(view, "a")
    assert "needs a migration" in " ".join(shown(view).split())
    press(view, "\rdates + rates\r")
    view.steering.tell.assert_awaited_once_with(
        view.goals[4].task_id, "dates + rates", is_answer=True, question=1, attachments=()
    )
    assert not view.detached.is_set()
    assert view.close() == []


def test_only_an_open_goal_is_stopped_and_only_after_a_confirmation(view):
    press(view, "sy" + DOWN * 2 + "snxy")
    view.steering.cancel.assert_not_awaited()
    press(view, "sy")
    view.steering.cancel.assert_awaited_once_with(view.goals[2].task_id, waits=False)


def test_a_text_that_is_refused_or_unsent_is_not_lost(view):
    view.steering.add_goal.side_effect = BadInput("job_id", "the job is ending", "Start another job")
    press(view, f"+Dropped{CTRL_C}+Add a banner\r+Half a go")
    view.steering.add_goal.assert_awaited_once()
    assert re.search(r"the job is ending.*Your text: Add a banner", shown(view), re.DOTALL)
    assert view.close() == ["Not sent: Half a go"]


def test_routine_notes_are_shown_only_on_their_page(view):
    assert "Warning" in shown(view)
    assert "Starting" not in shown(view)
    press(view, "i")
    assert "Starting" in shown(view)


def test_a_job_that_goes_on_leaves_no_screen_behind(view):
    press(view, "d")
    assert view.detached.is_set()
    assert view.last_lines() == []


def test_a_page_follows_new_text_only_at_its_end():
    page = Page("Title", map(Text, "abcd"))

    def rows():
        return "".join(line.plain for line in page.lines(console(), 80, 3)[1:])

    assert rows() == "cd"
    page.scroll(rows=-1)
    page.texts.append(Text("e"))
    assert rows() == "bc"
    page.scroll(pages=1)
    page.texts.append(Text("f"))
    assert rows() == "ef"


def test_a_terminal_without_unicode_gets_other_signs():
    view = LiveView(console("ascii"), None)
    for job in (hostile_text(), five_goals()):
        view.show(job)
        text = "\n".join(line.plain for line in view.printable(view.lines(80, 22)))
        assert text.isascii()
    assert "  + Add paging" in text


def test_notes_are_broken_and_cut_between_words(monkeypatch):
    text = "Commit the uncommitted changes of these files, or else add the option --include-uncommitted"
    assert wrapped(text, console(), 2).endswith("option\n  --include-uncommitted")
    assert wrapped(text, Console(file=io.StringIO(), width=80)) == text
    monkeypatch.setenv("COLUMNS", "80")
    assert one_row(text) == "Commit the uncommitted changes of these files"


@pytest.mark.parametrize(("is_brief", "lines"), [(True, 1), (False, 2)])
def test_a_routine_note_takes_no_line_of_a_brief_preamble(capsys, is_brief, lines):
    with Preamble(is_brief=is_brief) as preamble:
        preamble.note(Routine("Starting a fleet"))
        preamble.note("Warning")
    assert capsys.readouterr().err.count("\n") == lines


def test_a_transcript_begins_with_the_goal_and_keeps_later_prompts(view, monkeypatch):
    async def follow(fleet, task):
        for text in ("Our instructions", "test_tax fails"):
            yield TranscriptEntry(at=0, round=1, kind=EntryKind.PROMPT, text=text)

    monkeypatch.setattr(f"{LiveView.__module__}.follow_transcript", follow)
    view.steering.fleet = Mock()
    press(view, "t")
    first, second = (text.plain for text in view.page.texts)
    assert first.startswith(view.author.task.goal)
    assert "Our instructions" not in first
    assert second == "test_tax fails"


def test_the_screen_shows_a_standstill_while_it_lasts_and_prints_no_wait(view, monkeypatch, capsys):
    waits = [("The fleet is checking", False), ("No worker", True)]
    running = five_goals()
    screens = []

    async def read():
        if waits:
            return running
        return Mock(job=Mock(ended=True))

    def on_standstill(reason):
        view.show_standstill(reason)
        screens.append(shown(view))

    control = Mock(read_through_outage=lambda read: read(), is_disturbed=False)
    monkeypatch.setattr(watching, "terminal_control", lambda: control)
    monkeypatch.setattr(watching, "_explain_quiet", AsyncMock(side_effect=lambda *_: waits.pop(0)))
    virtually(lambda: watching._poll(Mock(), "job", read, Mock(), on_standstill, every_poll=False))
    assert ["No worker" in screen for screen in screens] == [False, True, False]
    assert capsys.readouterr().err == ""
