"""What `convoy status`, `tasks` and `watch` print about a pause, and where a result is."""

from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace

import pytest

from codeconvoy.orchestrator.ui.cli.commands import status, tasks
from codeconvoy.orchestrator.ui.cli.terminal.inbox import inbox_lines, title_line
from codeconvoy.orchestrator.ui.cli.terminal.job_events import everyday_events
from codeconvoy.orchestrator.views.inbox import BranchInbox
from codeconvoy.orchestrator.views.job_view import JobView
from codeconvoy.orchestrator.views.result_goals import follow_goals
from codeconvoy.orchestrator.views.waiting import Observations
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job_facts import WorkPaused
from codeconvoy.workers.coding.turns.activities import Activity
from tests.support.samples.screens import land, started

CEILING = "ceiling: waiting until 2024-10-05 00:00 UTC: the daily ceiling of $1.00 does not cover a call"


def inbox_of(view):
    return BranchInbox("/shop", "main", True, True, [view], follow_goals([view], {}, "main"), {})


def status_text(view):
    lines = inbox_lines(inbox_of(view), view.observed.now, 80, 24, can_review=False)
    return "\n".join(line.plain for line in lines)


@pytest.fixture
def paused():
    world, _ = started("Add paging")
    world.say(WorkPaused(reason=CEILING, seconds=90))
    return JobView(world.state, Observations(now=world.state.updated_at))


def test_status_and_tasks_show_why_and_until_when_a_job_is_paused(paused, monkeypatch, capsys):
    assert f"paused    {CEILING}" in status_text(paused)
    assert "working" not in status_text(paused)
    monkeypatch.setattr(tasks, "with_fleet", lambda _: (paused, 8))
    tasks.tasks()
    assert " ".join(capsys.readouterr().out.split()).count(CEILING) == 1


def test_a_goal_is_reported_as_working_only_after_the_pause(paused):
    assert list(everyday_events(None, paused))[-1] == f"paused: {CEILING}"
    later = JobView(paused.job, Observations(now=paused.job.pauses.reported.until))
    [line] = everyday_events(paused, later)
    assert line.endswith("working")
    assert "paused" not in status_text(later)


def test_an_active_agent_is_not_shown_as_paused(paused):
    active = JobView(paused.job, Observations(dict.fromkeys(paused.job.tasks, Activity())))
    assert "working" in status_text(active)


def test_an_unknown_group_may_be_a_job(monkeypatch):
    monkeypatch.setattr(status, "named_group", lambda *_: nullcontext())
    with pytest.raises(BadInput, match="convoy watch JOB"):
        status.status(name="ee375b97")


def test_results_in_different_repositories_name_them(paused, capsys):
    own = replace(inbox_of(paused), is_current=False)
    status._print_results([], [own, replace(own, repository="/blog", owner="ci", is_own=False)])
    printed = capsys.readouterr().out
    assert "The latest result is in /shop:" in printed
    assert "blog:main" in printed


def test_the_title_names_the_branch_that_has_the_ready_goal():
    world, (paging, _) = started("Add paging", "Rename TAX", workspace="t3")
    land(world, paging, 0, "a.py")
    inbox = inbox_of(JobView(world.state))
    ready, working = inbox.history
    earlier = replace(ready, workspace="t2", jobs=[started("Add paging")[0].state])
    workspaces = {
        name: SimpleNamespace(view=SimpleNamespace(base=SimpleNamespace(branch=f"convoy/{name}")))
        for name in ("t2", "t3")
    }
    inbox = replace(inbox, history=[earlier, working], workspaces=workspaces)
    assert title_line(inbox, 80).plain == "main · 1 of 2 ready · convoy/t2"
    assert inbox.result_branch == "convoy/t3"
