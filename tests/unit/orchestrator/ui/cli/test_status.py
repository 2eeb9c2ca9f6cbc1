"""What `convoy status`, `tasks` and `watch` print about a pause, and where a result is."""

import asyncio
from contextlib import nullcontext
from dataclasses import replace
from itertools import pairwise
from types import SimpleNamespace

import msgspec
import pytest

from codeconvoy.orchestrator.ui.cli import status_results
from codeconvoy.orchestrator.ui.cli.commands import jobs, status, tasks
from codeconvoy.orchestrator.ui.cli.groups import names as group_names
from codeconvoy.orchestrator.ui.cli.terminal.job_events import everyday_events
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.results.inbox import BranchInbox, goals_now
from codeconvoy.orchestrator.views.results.result_goals import follow_goals
from codeconvoy.orchestrator.views.tasks.waiting import Observations, normal_wait
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.steering.follow_up import follow_up
from codeconvoy.schemas.job_facts import JobStatus, WorkPaused
from codeconvoy.schemas.job_spec import TaskSpec
from codeconvoy.schemas.parts.carried import CarriedChange
from codeconvoy.schemas.results import Imported, Worked
from codeconvoy.schemas.tasks import ImportWork
from codeconvoy.schemas.workspace.state import GateState, RunningCheck
from codeconvoy.workers.coding.turns.activities import Activity
from tests.support.samples.screens import land, started
from tests.support.samples.submitted import old_log, submitted
from tests.support.samples.summaries import status_screen
from tests.support.worlds.begun_jobs import begun, goal_spec, kept_change
from tests.support.worlds.job_world import EDITS_ONLY, JobWorld, spec

CEILING = "ceiling: waiting until 2024-10-05 00:00 UTC: the daily ceiling of $1.00 does not cover a call"


def inbox_of(*views):
    return BranchInbox("/shop", "main", True, True, views, follow_goals(views, {}, "main"), {})


def status_text(view):
    lines = status_screen(inbox_of(view), view.observed.now, 80, 24)
    return "\n".join(line.plain for line in lines)


@pytest.fixture
def paused():
    world, _ = started("Add paging")
    world.say(WorkPaused(reason=CEILING, seconds=90))
    return JobView(world.state, Observations(now=world.state.updated_at))


def test_status_and_tasks_show_why_and_until_when_a_job_is_paused(paused, monkeypatch, capsys):
    assert f"paused    {CEILING}" in status_text(paused)
    assert "working" not in status_text(paused)
    monkeypatch.setattr(tasks, "read_fleet", lambda _: (paused, 8))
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


def test_an_unknown_group_may_be_another_owners(monkeypatch):
    monkeypatch.setattr(group_names, "named_group", lambda *_: nullcontext())
    with pytest.raises(BadInput, match="OWNER/NAME"):
        status.status(name="types")


def test_results_in_different_repositories_name_them(paused, capsys):
    own = replace(inbox_of(paused), is_current=False)
    asyncio.run(
        status_results._print_results(
            None,
            [],
            [own, replace(own, repository="/blog", owner="ci", is_own=False)],
            has_other_projects=False,
        )
    )
    printed = capsys.readouterr().out
    assert "The latest result is in /shop:" in printed
    assert "blog:main" in printed


def test_the_result_names_the_branch_that_has_the_ready_goal():
    world, (paging, _) = started("Add paging", "Rename TAX", workspace="t3")
    land(world, paging, 0, "a.py")
    inbox = inbox_of(JobView(world.state))
    ready, working = inbox.history
    earlier = replace(ready, workspace="t2", jobs=[started("Add paging")[0].state])
    workspaces = {
        name: SimpleNamespace(
            view=SimpleNamespace(base=SimpleNamespace(branch=f"convoy/{name}", carried_by=""), published=None)
        )
        for name in ("t2", "t3")
    }
    inbox = replace(inbox, history=[earlier, working], workspaces=workspaces)
    assert inbox.holding_branches == ["convoy/t2"]
    assert inbox.result_branch == "convoy/t3"


@pytest.fixture
def carrying():
    world = JobWorld(spec(files=(), tasks=(TaskSpec(role="coder", goal="Add paging"),), pipeline=EDITS_ONLY))
    carried = tuple(
        CarriedChange(
            workspace="old",
            change=number,
            paths=("a",),
            job_id="earlier",
            author=TaskSpec(role="coder", goal=goal),
            continues=(goal,),
        )
        for number, goal in enumerate(("first", "second", "first"), 1)
    )
    world.answer(world.one(ImportWork)[0], result=Imported(commit="c", files=(), carried=carried))
    return world


def test_a_job_counts_the_goals_that_it_has_yet_to_carry(carrying):
    view = JobView(carrying.state)
    assert sorted(goal.title for goal in goals_now(view, inbox_of(view))) == ["Add paging", "first", "second"]


def test_a_job_that_is_cancelled_while_carrying_keeps_its_own_goals(carrying):
    carrying.cancel()
    carrying.answer_voids()
    carrying.ends(JobStatus.CANCELLED, "first")
    view = JobView(carrying.state)
    shown = " ".join(status_text(view).split())
    assert "Add paging not started" in shown
    assert "next convoy retry j" in shown
    assert "convoy undo first" in shown


def test_a_trial_run_that_may_lack_a_core_is_not_called_running():
    world = JobWorld()
    world.say(submitted(spec(check="make")))
    world.imports("a.py")
    assert normal_wait(world.state, Observations(), 61).startswith("Waiting for the trial run")


def test_the_list_of_jobs_shows_why_one_is_paused(paused, monkeypatch, capsys):
    job = paused.job
    monkeypatch.setattr(jobs, "now_ms", lambda: job.updated_at)
    jobs._print_jobs([(paused, [])], {job.job_id: SimpleNamespace(owner="ann", labels={"team": "a"})})
    assert f"ann team=a paused: {CEILING}" in " ".join(capsys.readouterr().out.split())


def pass_gate(world, task):
    """Yield the views of a task from its place in the queue to its landing."""
    world.queues(task)
    run = RunningCheck(run_id="r", head=0, tasks=(task.task_id,), since=1)
    for running in ((), (run,), ()):
        yield JobView(world.state, Observations(gate=GateState(running=running)))
    world.answer(task, result=Worked(), changed=("a",))
    yield JobView(world.state)


def piped_states(views, title):
    lines = (line for pair in pairwise((None, *views)) for line in everyday_events(*pair))
    return [line.partition(" · ")[2] for line in lines if f"{title} · " in line]


def test_a_pipe_has_no_second_wait_between_a_check_and_its_verdict():
    world, (task,) = started("Add paging")
    states = piped_states(pass_gate(world, task), "Add paging")
    assert len(states) == len(set(states)) == 3


def test_a_pipe_has_one_line_for_carrying_all_changes_of_a_goal(carrying):
    views = []
    for _ in range(3):
        (task,) = (task for task in carrying.waiting() if task.carried)
        views += pass_gate(carrying, task)
    assert piped_states(views, "first") == ["being updated for your branch", "ready, 1 file"]


def test_a_follow_up_that_has_not_begun_is_no_further_goal():
    world, (task,) = started("Add paging")
    land(world, task, 0.1, "a.py")
    later = JobView(JobWorld(follow_up(world.state, [world.state.tasks[task.task_id]])).state)
    assert [goal.goal_id for goal in inbox_of(JobView(world.state), later).goals] == [task.goal_id]
    assert len(inbox_of(later).goals) == 1, "without the earlier job, it stands for the goal"


def test_a_job_that_is_cancelled_in_its_trial_run_keeps_its_goals():
    world = JobWorld()
    world.say(
        old_log(without="overlaps_preflight")(
            spec(
                files=(),
                tasks=(TaskSpec(role="coder", goal="Add paging"),),
                pipeline=EDITS_ONLY,
                check="make",
            )
        )
    )
    world.imports()
    world.cancel()
    world.answer_voids()
    world.ends(JobStatus.CANCELLED)
    assert not world.state.units
    shown = " ".join(status_text(JobView(world.state)).split())
    assert "Add paging not started" in shown
    assert "next convoy retry j" in shown


@pytest.mark.parametrize("has_ended", [False, True])
def test_only_an_open_job_is_shown_as_looking_for_settings(has_ended, monkeypatch, capsys):
    monkeypatch.setattr(status_results, "own_jobs", lambda listed, _: listed)
    job = SimpleNamespace(
        job_id="j", ended=has_ended, spec=SimpleNamespace(setup=True), waits_for_group=False
    )
    asyncio.run(status_results._print_results(None, [job], [], has_other_projects=False))
    assert ("looks for settings" in capsys.readouterr().out) is not has_ended


def test_after_a_false_pass_no_goal_is_ready_before_its_run_from_scratch():
    world, (task,) = started("Add paging")
    world.answer(task, result=Worked(), changed=("a",))
    again = kept_change(task.task_id, 1, "a", follows_false_pass=True)
    job = msgspec.structs.replace(world.state, following=world.state.following.updated(pending=(again,)))
    assert [goal.reason for goal in goals_now(JobView(job))] == ["being checked again, from scratch"]


def test_a_goal_that_goes_through_the_gate_again_is_not_said_to_be_updated():
    world = begun(goal_spec(), carried=(kept_change("first", 1, "a", follows_false_pass=True),))
    assert world.waiting()[0].carried
    reasons = {goal.title: goal.reason for goal in goals_now(JobView(world.state))}
    assert reasons["first"] == "being checked again, from scratch"
