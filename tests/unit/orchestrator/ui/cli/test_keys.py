"""The keys of the live view, typed into prompt_toolkit."""

import asyncio
import dataclasses
import io
import re
from pathlib import Path
from unittest.mock import AsyncMock, MagicMock, Mock, call, create_autospec, patch

import pytest
from msgspec.structs import replace
from prompt_toolkit.input import create_pipe_input
from prompt_toolkit.output import DummyOutput
from rich.cells import cell_len
from rich.console import Console
from rich.text import Text

from codeconvoy.orchestrator.client.steering import Steering, Stopped
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.fleet.wording import Routine
from codeconvoy.orchestrator.ui.cli import watching
from codeconvoy.orchestrator.ui.cli.common import wrapped
from codeconvoy.orchestrator.ui.cli.live import actions, branch, goal_pages
from codeconvoy.orchestrator.ui.cli.live.actions import Actions
from codeconvoy.orchestrator.ui.cli.live.keys import application
from codeconvoy.orchestrator.ui.cli.live.page import Page
from codeconvoy.orchestrator.ui.cli.live.prompts import Dialog
from codeconvoy.orchestrator.ui.cli.live.view import LiveView
from codeconvoy.orchestrator.ui.cli.preamble import Preamble, one_row
from codeconvoy.orchestrator.ui.cli.terminal.cells import printable
from codeconvoy.orchestrator.views.jobs.goals import GoalStatus
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.results.job_result import JobDiff
from codeconvoy.orchestrator.views.results.summary import summarize_result
from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.errors import BadInput, Unavailable
from codeconvoy.schemas.job.steering.follow_up import follow_up
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import AcceptSpec, HumanSpec, Pipeline, TaskSpec
from codeconvoy.schemas.parts.findings import CheckFinding, FindingKind
from codeconvoy.schemas.results import Planned, Worked
from codeconvoy.schemas.tasks import EditWork, PlanWork, ReleaseWork
from codeconvoy.workers.llm.prompt_store import EntryKind, TranscriptEntry
from tests.support.models.scripted_provider import virtually
from tests.support.samples.screens import five_goals, hostile_text, inbox_of, partial_result, started
from tests.support.waits import WAIT_SECONDS
from tests.support.worlds.job_world import EDITS_ONLY, JobWorld, spec

DOWN = "\x1b[B"
SHIFT_TAB = "\x1b[Z"
BACKSPACE = "\x7f"
CTRL_C = "\x03"
CTRL_Z = "\x1a"


def console(encoding="utf-8"):
    return Console(
        file=io.TextIOWrapper(io.BytesIO(), encoding=encoding), force_terminal=True, width=80, height=24
    )


@pytest.fixture
def steering():
    return create_autospec(Steering, instance=True, fleet=Mock(), settings=Settings(), on_note=Mock())


@pytest.fixture
def view(steering, monkeypatch):
    """A view of five goals. Its transcripts and diffs name their task."""

    async def follow(fleet, task):
        yield entry(EntryKind.AGENT, f"words of {task.task_id}")

    async def read_diff(fleet, task_id, directory, with_binary):
        return JobDiff(None, f"@@ -0,0 +1 @@\n+of {task_id}\n".encode(), ("a.py",), False, ())

    monkeypatch.setattr(goal_pages, "follow_transcript", follow)
    monkeypatch.setattr(goal_pages, "read_diff", read_diff)
    job = five_goals()
    steering.cancel.return_value = Stopped(next(iter(job.tasks)).state, is_stopped=True)
    fleet = Mock(redact=str, steering=steering, now=lambda: 0)
    live = LiveView(console(), fleet, [Routine("Starting a fleet"), "Warning: uncommitted changes"])
    live.show(job)
    show_branch(live, inbox_of(job))
    return live


def entry(kind, text):
    return TranscriptEntry(at=0, round=1, kind=kind, text=text)


def show_branch(view, inbox):
    view.show_branch(inbox, summarize_result(inbox, 0))


def press(view, keys):
    """Type keys, and return the screen once their actions have ended."""
    steering = view.fleet.steering
    control = MagicMock(steering=lambda _: steering, steer=lambda steer: steer(steering), settings=Settings())
    control.visit.return_value.__aexit__.return_value = False

    async def run():
        with create_pipe_input() as keyboard:
            keyboard.send_text(keys + CTRL_Z)  # which ends the application
            async with asyncio.timeout(WAIT_SECONDS):
                app = application(Actions(view, control), DummyOutput(), keyboard)
                await app.run_async(handle_sigint=False)
                await view.finish_actions()
        view.lines(80, 21)
        await asyncio.sleep(0)  # reading a page takes one iteration of the loop
        return shown(view)

    with patch.object(actions, "Steering", Delegating()):
        return asyncio.run(run())


class Delegating:
    """Stands for the class `Steering`, so that its unbound methods reach the test's instance."""

    def __getattr__(self, name):
        return lambda steering, **keywords: getattr(steering, name)(**keywords)


def shown(view):
    return "\n".join(line.plain for line in view.lines(80, 21))


def task_of(view, number):
    return view.goals[number].task_id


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


def test_an_answer_goes_to_the_question_that_was_shown_and_its_letters_are_no_keys(view, steering):
    assert "needs a migration" in " ".join(press(view, "a").split())
    press(view, "\rquote + rates\r")
    steering.tell.assert_awaited_once_with(
        wanted=task_of(view, 4), text="quote + rates", is_answer=True, question=1, attachments=()
    )
    assert not view.is_left.is_set()
    assert view.close() == []


@pytest.mark.parametrize(("key", "interrupts"), [("m", False), ("!", True)])
def test_a_message_is_sent_from_a_transcript_which_stays_open(view, steering, key, interrupts):
    screen = press(view, f"{DOWN * 2}t{key}Keep the name\t\topus\r")
    steering.tell.assert_awaited_once_with(
        wanted=task_of(view, 2),
        text="Keep the name",
        interrupts=interrupts,
        attachments=(),
        limits={"model": "opus"},
    )
    assert screen.splitlines()[1] == f"words of {task_of(view, 2)}"


def test_only_an_open_goal_is_stopped_and_only_after_a_confirmation(view, steering):
    press(view, "sy" + DOWN * 2 + "snzy")
    steering.cancel.assert_not_awaited()
    press(view, "sy")
    steering.cancel.assert_awaited_once_with(task_of(view, 2))


def test_a_job_is_shown_before_its_branch_has_been_read(view, steering):
    view.inbox = None
    press(view, DOWN * 2 + "srx")
    assert view.form.prompt is None
    steering.cancel.assert_not_awaited()


def test_a_goal_at_work_is_stopped_before_it_is_dropped(view, steering):
    press(view, DOWN * 2 + "xy")
    task_id = task_of(view, 2)
    assert steering.method_calls == [call.cancel(task_id), call.undo(task_id, keeps_drop=True)]


def test_only_a_goal_that_has_not_succeeded_is_retried_and_it_may_get_another_agent(view, steering):
    show_branch(view, partial_result())
    press(view, f"r\r{DOWN}rcodex\t\tlow\r")
    limits = {"agent": ("codex",), "effort": "low"}
    steering.retry.assert_awaited_once_with(wanted=task_of(view, 1), limits=limits)


def test_a_result_is_applied_only_on_its_branch_and_is_updated_first_if_it_conflicts(view, steering):
    inbox = partial_result()
    for needs_switch in (True, False):
        show_branch(view, dataclasses.replace(inbox, needs_switch=needs_switch))
        press(view, "uA")
        assert (view.form.prompt is None) == needs_switch
    assert view.form.prompt.label == "Apply 1 goal to main?"
    conflicting = dataclasses.replace(inbox.history[0], earlier=GoalStatus.CONFLICTS)
    running = replace(inbox.job, status=JobStatus.RUNNING)
    show_branch(view, dataclasses.replace(inbox, history=[conflicting], views=[JobView(running)]))
    press(view, "nu")
    assert view.form.prompt is None  # its job updates it
    show_branch(view, dataclasses.replace(inbox, history=[conflicting]))
    press(view, "Auy")
    steering.update.assert_awaited_once_with(wanted=inbox.job.job_id, here=Path.cwd())


@pytest.mark.parametrize("wants_gate", [False, True])
def test_a_ready_goal_of_a_running_job_is_offered_only_if_it_can_be_applied(view, wants_gate):
    inbox = partial_result()
    running = replace(inbox.job, status=JobStatus.RUNNING, gate=inbox.job.gate.updated(is_wanted=wants_gate))
    ready = dataclasses.replace(inbox.history[0], jobs=[running])
    show_branch(view, dataclasses.replace(inbox, history=[ready], views=[JobView(running)]))
    press(view, "A")
    assert (view.form.prompt is not None) == wants_gate


def show_waiting_plan(view):
    pipeline = Pipeline(generate=("codex",), review=(), test=())
    human = HumanSpec(at_terminal=True)
    world = JobWorld(spec(files=(), planner="codex", plans_goals=True, pipeline=pipeline, human=human))
    world.imports()
    world.answer(world.one(PlanWork)[0], result=Planned(tasks=(TaskSpec(role="codex", goal="Add a fee"),)))
    view.show(JobView(world.state))


def test_an_answer_to_a_plan_is_not_sent_without_a_word_on_the_edits(view, monkeypatch):
    async def add_step(editor):
        editor.text += "\n- goal: Log it"

    monkeypatch.setattr(actions.Buffer, "open_in_editor", add_step)
    show_waiting_plan(view)
    asyncio.run(Actions(view, Mock()).edit_plan())
    view.go_back()
    assert "without your edits" in press(view, "a")


def test_a_plan_does_not_start_without_a_word_on_the_answer_that_was_typed(view):
    show_waiting_plan(view)
    press(view, "aIn cents")
    view.form.close(keeps_text=True)
    press(view, "y")
    assert view.form.prompt.label == "Start this plan, without your answer?"


def test_a_text_that_is_refused_or_unsent_is_not_lost(view, monkeypatch):
    start = AsyncMock(side_effect=[BadInput("effort", "there is no such level", "Use low"), "id"])
    monkeypatch.setattr(actions, "start_goal_like", start)
    view.show(partial_result().views[0])
    press(view, f"+Dropped{CTRL_C}+Add a banner\t\t\tlowest\r")
    assert "there is no such level" in view.message.plain
    press(view, f"+{SHIFT_TAB}{BACKSPACE * 3}\r+Half a go")
    assert start.await_args.args[2:] == ("Add a banner", {"agent": ("codex",), "effort": "low"})
    show_branch(view, inbox_of(hostile_text()))
    assert view.close()[0] == "Not sent: Half a go"


def test_typing_replaces_the_suggested_agent(view, monkeypatch):
    monkeypatch.setattr(actions, "start_goal_like", start := AsyncMock())
    view.show(partial_result().views[0])
    press(view, "+Add a banner\taider\r")
    assert start.await_args.args[3] == {"agent": ("aider",)}


def test_a_wait_is_no_longer_shown_once_its_action_has_ended(view, steering):
    view.output.write("Waiting for job 1 to end…\n")
    view.form.open(Dialog("Go on?", {}, AsyncMock(return_value="Done")))
    assert "Waiting for job" not in press(view, "y")


def test_a_goal_joins_a_running_job_whose_result_a_new_job_would_miss(view, steering):
    show_branch(view, dataclasses.replace(view.inbox, is_current=False))
    press(view, "+Add a banner\r")
    steering.add_goal.assert_awaited_once_with(view.job.job.job_id, "Add a banner", ())


def test_notes_make_room_once_they_are_seen_and_routine_ones_are_only_on_their_page(view):
    async def look():
        return shown(view)

    screen = asyncio.run(look())
    assert "Warning" in screen
    assert "Starting" not in screen
    assert "Warning" not in press(view, DOWN)
    assert "Starting a fleet\nWarning" in press(view, "i")


def test_a_job_that_goes_on_leaves_no_screen_behind(view):
    press(view, "q")
    assert view.is_left.is_set()
    assert view.last_lines() == []


def test_the_goals_of_other_jobs_are_listed_and_are_named_at_the_end(view):
    world, _ = started("Add a banner")
    other = JobView(replace(world.state, job_id="other"))
    inbox = inbox_of(view.job)
    history = [*inbox.history, *inbox_of(other).history]
    show_branch(view, dataclasses.replace(inbox, views=[view.job, other], history=history))
    screen = press(view, "")
    assert "main · 2 of 6 ready" in screen
    assert "Add a banner" in screen
    assert view.close() == ["Work on 1 goal goes on. Come back: convoy watch"]


@pytest.mark.parametrize("scene", [five_goals, hostile_text])
def test_a_branch_fits_the_terminal_and_names_who_works(view, scene):
    show_branch(view, inbox_of(scene()))
    lines = press(view, "").split("\n")
    assert len(lines) == 21
    assert all(cell_len(line) <= 80 and line.isprintable() for line in lines)
    assert any(line.startswith(f"── {view.chosen.role} ──") for line in lines)


def test_a_finished_goal_shows_its_diff_or_why_it_can_not(view, monkeypatch):
    show_branch(view, partial_result())
    assert f"+of {task_of(view, 0)}" in press(view, "")
    monkeypatch.setattr(goal_pages, "read_diff", AsyncMock(side_effect=Unavailable("Kafka", "gone", "Start")))
    screen = press(view, DOWN)
    assert "too hard\nThe diff can't be read now" in screen
    assert "\x1b" not in screen


def test_a_goal_shows_the_votes_and_findings_from_before_a_follow_up(view):
    tasks = (TaskSpec(role="codex", goal="Add paging"),)
    world = JobWorld(spec(files=(), tasks=tasks, pipeline=EDITS_ONLY, accept=AcceptSpec(reviewers=("ann",))))
    world.imports()
    for version, approved in enumerate((False, True), start=1):
        world.answer(world.one(EditWork)[0], AnswerKind.HELD, held=version)
        world.votes(approved)
    author, _ = world.one(ReleaseWork)
    skipped = CheckFinding(kind=FindingKind.SKIPPED, name="test_pages")
    world.answer(author, result=Worked(), changed=("a.py",), weakened=(skipped,))
    later = JobWorld(follow_up(world.state, [world.state.tasks[author.task_id]]))
    later.imports()
    inbox = inbox_of(JobView(world.state), JobView(later.state))
    assert [goal.job for goal in inbox.goals] == [later.state]

    show_branch(view, inbox)
    screen = press(view, "d")
    assert "Weakened: skipped: test_pages" in screen
    assert "Review: ann rejected: it is wrong\nReview: ann approved" in screen


@pytest.mark.parametrize(("is_used", "readings"), [(False, 3), (True, 5)])
def test_the_view_outlasts_its_job_while_another_is_open_or_a_person_uses_it(
    view, monkeypatch, is_used, readings
):
    ended = partial_result()
    busy = inbox_of(five_goals())
    inboxes = [busy, Unavailable("git", "it is slow", "Wait"), ended, ended]
    troubles = []

    async def read(fleet, job, directory):
        troubles.append(bool(view.trouble))
        if not inboxes:
            view.is_left.set()
            return ended
        if isinstance(inbox := inboxes.pop(0), Exception):
            raise inbox
        return inbox

    monkeypatch.setattr(branch, "terminal_control", lambda: Mock(read_through_outage=lambda read: read()))
    monkeypatch.setattr(branch, "read_inbox_of", read)
    view.show(ended.views[0])
    view.is_used = is_used
    virtually(lambda: branch.until_left(view, branch.follow_branch(view, Mock())))
    assert troubles == [False, False, True, False, False][:readings]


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
        text = "\n".join(line.plain for line in printable(view.lines(80, 22), view.console))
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


def test_a_transcript_shows_edits_and_folds_instructions_and_what_was_read(view, monkeypatch):
    async def follow(fleet, task):
        yield entry(EntryKind.PROMPT, "Our instructions")
        for step in ("Read a.py", "/bin/bash -lc 'sed -n 1,9p a.py'", "Bash cat a.py && make"):
            yield entry(EntryKind.TOOL, step)
            yield entry(EntryKind.OUTPUT, "1\n2\n3\n4\n[red]\x1b[2J5")
        yield entry(EntryKind.EDIT, "@@\n-old\n+new")
        yield entry(EntryKind.PROMPT, "test_tax fails")

    monkeypatch.setattr(goal_pages, "follow_transcript", follow)
    press(view, "t")
    goal, _, read, _, printed, _, made, _, old, new, prompt = view.page.texts
    assert goal.plain == view.chosen.authors[0].state.task.goal
    assert (read.plain, printed.plain) == ("… 5 lines", "… 5 lines")
    assert re.fullmatch(r"… 2 lines\n3\n4\n\[red\][^\x1b]*5", made.plain)
    assert [(line.plain, line.spans[0].style) for line in (old, new)] == [("-old", "red"), ("+new", "green")]
    assert prompt.plain == "test_tax fails"
    press(view, "f")
    assert view.page.texts[0].plain == "Our instructions"
    assert view.page.texts[2].plain.startswith("1\n2")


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


def test_the_levels_of_effort_are_listed_beside_their_field(view):
    async def run():
        output = DummyOutput()
        output.write = (written := []).append
        Actions(view, Mock()).retry()
        with create_pipe_input() as keyboard:
            keyboard.send_text(CTRL_Z)
            await application(Actions(view, Mock()), output, keyboard).run_async(handle_sigint=False)
        return "".join(written)

    assert "low,medium,high,xhigh,max" in asyncio.run(run()).replace(" ", "")


@pytest.mark.parametrize(("change", "seconds"), [("", 3), ("activity", 1), ("another job", 1), ("action", 0)])
def test_the_branch_is_read_less_often_only_while_nothing_happens(view, change, seconds):
    async def wait():
        version = object() if change == "activity" else view.version
        if change == "another job":
            view.job = None
        if change != "action":
            view.is_stale.clear()
        clock = asyncio.get_running_loop().time
        began = clock()
        await branch._wait_for_news(view, version)
        return clock() - began

    assert round(virtually(wait)) == seconds
