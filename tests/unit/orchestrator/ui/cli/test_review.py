"""The end of a job at a terminal: its short summary."""

import dataclasses
import io

from msgspec.structs import replace
from rich.cells import cell_len
from rich.console import Console

from codeconvoy.orchestrator.ui.cli.common import print_table
from codeconvoy.orchestrator.ui.cli.terminal.goal_table import summary_table
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.results.summary import summarize_result
from tests.support.samples.screens import partial_result
from tests.support.samples.summaries import last_screen


def console() -> Console:
    return Console(file=io.StringIO(), width=80, height=24)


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
    inbox = dataclasses.replace(
        inbox, history=[ready, dataclasses.replace(failed, job_view=JobView(other), jobs=[other])]
    )
    lines = [line.plain for line in last_screen(inbox.views[0], inbox, 0, console())]
    assert "result    for main, with other jobs: 1 of 2 ready" in lines


def test_in_a_file_a_long_phrase_widens_only_its_own_row(monkeypatch):
    goals = list(partial_result().goals)
    phrases = {goals[0].goal_id: "working", goals[1].goal_id: "x" * 200}
    monkeypatch.setattr(type(goals[0]), "phrase", property(lambda goal: phrases[goal.goal_id]))
    short, long = summary_table(summarize_result(partial_result(), 0), 10_000, 10, is_worded=True)
    assert len(short) < 80
    assert "x" * 200 in long.plain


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
