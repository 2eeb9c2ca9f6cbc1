"""The end of a job at a terminal: its short summary, and the keys of the review."""

import asyncio
import dataclasses
import io

import pytest
from msgspec.structs import replace
from prompt_toolkit.input import create_pipe_input
from prompt_toolkit.output import DummyOutput
from rich.cells import cell_len
from rich.console import Console

from codeconvoy.orchestrator.ui.cli.common import print_table
from codeconvoy.orchestrator.ui.cli.live.keys import application
from codeconvoy.orchestrator.ui.cli.live.review import Review
from codeconvoy.orchestrator.ui.cli.terminal.goal_table import goal_lines
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.results.inbox import BranchInbox
from codeconvoy.orchestrator.views.results.job_result import JobDiff
from codeconvoy.orchestrator.views.results.result_goals import follow_goals
from codeconvoy.orchestrator.views.results.summary import summarize_result
from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.findings import CheckFinding, FindingKind
from codeconvoy.schemas.job.state import TaskStatus
from codeconvoy.schemas.job.steering.follow_up import follow_up
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import AcceptSpec, TaskSpec
from codeconvoy.schemas.persistent_map import PersistentMap
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import EditWork, ReleaseWork
from tests.support.samples.submitted import submitted
from tests.support.samples.summaries import last_screen
from tests.support.waits import WAIT_SECONDS
from tests.support.worlds.job_world import EDITS_ONLY, JobWorld, spec

DOWN = "\x1b[B"


def console() -> Console:
    return Console(file=io.StringIO(), width=80, height=24)


def partial_result(reason: str = "cancelled", warnings: tuple[str, ...] = ()) -> BranchInbox:
    """Return a result whose first goal is ready, and whose second has failed."""
    tasks = tuple(TaskSpec(role="codex", goal=goal) for goal in ("Add paging", "Rename \x1b[2J TAX"))
    job = spec(files=(), tasks=tasks, pipeline=EDITS_ONLY)
    world = JobWorld(job, lambda job: replace(submitted(job), chooses_workspace=True))
    world.imports()
    paging, rename = world.waiting()
    world.answer(paging, result=Worked(warnings=warnings), changed=("a.py",))
    states = dict(world.state.tasks.items())
    states[rename.task_id] = replace(states[rename.task_id], status=TaskStatus.FAILED, reason="too hard")
    view = JobView(replace(world.state, tasks=PersistentMap(states), status=JobStatus.PARTIAL, reason=reason))
    return BranchInbox("/shop", "main", True, True, [view], follow_goals([view], {}, "main"), {})


def test_the_summary_leaves_a_line_for_the_review_and_names_what_it_has_no_room_for():
    inbox = partial_result("a long story " * 100, tuple(f"request {number} refused" for number in range(9)))
    lines = [line.plain for line in last_screen(inbox.views[0], inbox, 0, console())]
    assert len(lines) <= 22
    assert max(map(cell_len, lines)) <= 80
    assert all(line.isprintable() for line in lines)
    assert "more      5 warnings: convoy status job" in lines
    assert "next      convoy retry job" in lines


def test_the_summary_counts_a_goal_that_has_stopped_in_another_job():
    inbox = partial_result()
    ready, failed = inbox.history
    other = replace(failed.job, job_id="other")
    inbox = dataclasses.replace(inbox, history=[ready, dataclasses.replace(failed, job=other, jobs=[other])])
    lines = [line.plain for line in last_screen(inbox.views[0], inbox, 0, console())]
    assert "result    for main, with other jobs: 1 of 2 ready" in lines


def test_in_a_file_a_long_phrase_widens_only_its_own_row(monkeypatch):
    goals = [goal.view for goal in partial_result().goals]
    phrases = {goals[0].goal_id: "working", goals[1].goal_id: "x" * 200}
    monkeypatch.setattr(type(goals[0]), "phrase", property(lambda goal: phrases[goal.goal_id]))
    short, long = goal_lines(goals, 10_000, 10)
    assert len(short) < 80
    assert "x" * 200 in long.plain


def review_of(inbox: BranchInbox, read_diff) -> Review:
    return Review(console(), inbox, summarize_result(inbox, 0), read_diff)


def review_with(keys: str, read_diff) -> tuple[Review, tuple[str, ...]]:
    async def run():
        view = review_of(partial_result(), read_diff)
        with create_pipe_input() as keyboard:
            app = application(view, DummyOutput(), keyboard)
            showing = asyncio.create_task(app.run_async(handle_sigint=False))
            keyboard.send_text(keys)
            async with asyncio.timeout(WAIT_SECONDS):
                command = await view.decision
            app.exit()
            await showing
        return view, command

    return asyncio.run(run())


async def diff_of(task_id: str) -> JobDiff:
    return JobDiff(None, f"@@ -0,0 +1 @@\n+of {task_id}\n".encode(), ("a.py",), False, ())


@pytest.mark.parametrize(
    ("keys", "command"),
    [
        ("q", ()),
        ("ay", ("apply",)),
        ("anq", ()),
        ("cuq", ()),
        ("o", ("open", "job")),
        ("dy", ("undo", "READY")),
        ("tadd q and d\r", ("tell", "READY", "add q and d")),
        ("t--force it\r", ("tell", "READY", "--", "--force it")),
        (f"{DOWN}dy", ("undo", "FAILED")),
        (f"{DOWN}cy", ("retry", "FAILED")),
        (f"{DOWN}o", ("open", "FAILED")),
    ],
)
def test_keys_choose_a_command(keys, command):
    view, chosen = review_with(keys, diff_of)
    ids = dict(zip(("READY", "FAILED"), (goal.goal_id[:8] for goal in view.goals), strict=True))
    assert chosen == tuple(ids.get(word, word) for word in command)


def test_the_review_shows_the_votes_and_findings_from_before_a_follow_up():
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
    jobs = [JobView(world.state), JobView(later.state)]
    inbox = BranchInbox("/shop", "main", True, True, jobs, follow_goals(jobs, {}, "main"), {})
    assert [goal.job for goal in inbox.goals] == [later.state]

    async def screen():
        view = review_of(inbox, diff_of)
        view.lines(80, 20)
        await asyncio.sleep(0)  # the reading takes one iteration of the loop
        return "\n".join(line.plain for line in view.lines(80, 20))

    shown = asyncio.run(screen())
    assert "Weakened: skipped: test_pages" in shown
    assert "Review: ann rejected: it is wrong\nReview: ann approved" in shown


def test_the_review_shows_the_diff_of_the_chosen_goal_or_why_it_can_not():
    async def read_diff(task_id: str) -> JobDiff:
        if task_id == view.goals[1].goal_id:
            raise Unavailable("Kafka", "it does not answer", "Start it")
        return await diff_of(task_id)

    async def screen() -> str:
        view.lines(80, 20)
        await asyncio.sleep(0)  # the reading takes one iteration of the loop
        return "\n".join(line.plain for line in view.lines(80, 20))

    async def run() -> None:
        nonlocal view
        view = review_of(partial_result(), read_diff)
        assert f"+of {view.goals[0].goal_id}" in await screen()
        view.choose(1)
        assert "too hard\nThe diff can't be read now" in await screen()

    view = None
    asyncio.run(run())


def test_a_table_gives_way_in_one_column_and_keeps_its_notes_whole(monkeypatch, capsys):
    monkeypatch.setenv("COLUMNS", "80")
    print_table(("task", "about", "state"), [("5f0c81aa", "猫" * 60, "failed", "why " * 40)], cut="about")
    lines = capsys.readouterr().out.splitlines()
    assert max(map(cell_len, lines)) == 80
    assert lines[1].split()[::2] == ["5f0c81aa", "failed"]
    assert "".join(lines).count("why") == 40


def test_a_warning_is_shown_whole_beside_a_long_reason():
    warning = "the sandbox has refused this " * 8 + "host: example.org"
    inbox = partial_result("a long story " * 100, (warning,))
    lines = last_screen(inbox.views[0], inbox, 0, console())
    assert warning in " ".join(line.plain.strip() for line in lines)
