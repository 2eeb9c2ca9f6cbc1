"""Each fact has one answer: the front ends show the same goals, statuses and counts after any history."""

import asyncio
import html
import io
import random
import re
from contextlib import contextmanager, nullcontext, redirect_stdout, suppress
from dataclasses import replace
from functools import cache
from unittest.mock import AsyncMock, Mock

import pytest
from msgspec import structs

from codeconvoy.orchestrator.actions.applying.diff import read_diff
from codeconvoy.orchestrator.actions.continuing.retry import retry, retry_task
from codeconvoy.orchestrator.client import AsyncClient
from codeconvoy.orchestrator.client.control import FleetVisit, JobControl
from codeconvoy.orchestrator.client.steering import Steering
from codeconvoy.orchestrator.fleet.settings import Settings
from codeconvoy.orchestrator.ui.board.pages import result as result_page
from codeconvoy.orchestrator.ui.board.pages import task as task_page
from codeconvoy.orchestrator.ui.board.rendering import Renderer
from codeconvoy.orchestrator.ui.cli import watching
from codeconvoy.orchestrator.ui.cli.commands import jobs as jobs_command
from codeconvoy.orchestrator.ui.cli.commands import retry as retry_command
from codeconvoy.orchestrator.ui.cli.common import Output
from codeconvoy.orchestrator.ui.cli.terminal.job_events import everyday_events
from codeconvoy.orchestrator.ui.cli.terminal.screen import branch_screen
from codeconvoy.orchestrator.ui.mcp.tool_results import ToolResults
from codeconvoy.orchestrator.views.jobs.as_json import goal_json, inbox_json, job_json
from codeconvoy.orchestrator.views.jobs.goals import GoalStatus
from codeconvoy.orchestrator.views.jobs.job_report import report_of
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.needs_person.attention import find_attention
from codeconvoy.orchestrator.views.results.inbox import goals_now, read_inbox, status_now
from codeconvoy.orchestrator.views.results.job_result import read_job_changes
from codeconvoy.orchestrator.views.results.job_step import read_applied_goals
from codeconvoy.orchestrator.views.results.summary import CheckVerdict, summarize_job, summarize_result
from codeconvoy.orchestrator.views.titles import relation_of
from codeconvoy.schemas.errors import AgentError, BadInput
from codeconvoy.schemas.parts.reports import AgentReport
from codeconvoy.schemas.results import Asked
from codeconvoy.workers.runtime.projection.workspace_index import place_of
from tests.support.fakes.host_sandbox import run_checks_on_host
from tests.support.samples.git_repos import commit, git, repository
from tests.support.samples.summaries import named_rows, status_screen
from tests.support.seeds import seeds
from tests.support.worlds.board_visits import visit
from tests.support.worlds.goal_jobs import goal_ids, goal_jobs

pytestmark = [pytest.mark.slow, pytest.mark.extended]

STEPS = 9
NAMES = {
    "ready": ("ready", {"landed"}),
    "applied": ("applied", {"landed"}),
    "in conflict": ("conflicts", {"landed"}),
    "done": ("done", {"done"}),
    "needs you": ("needs_you", {"needs you"}),
    "failed": ("stopped", {"failed"}),
    "stopped": ("stopped", {"stopped"}),
    "dropped": ("dropped", {"undone", "stopped"}),
}
"""For each word on a screen, the documented names in JSON and in Python."""


def agent(task, request, files):
    """The first word of a new goal decides how it ends. A retry finishes it, and so do most messages."""
    kind = "" if task.continues else task.goal.split()[0]
    if kind == "fail" or request == "fail now":
        raise AgentError("too hard")
    if kind == "ask":
        return Asked(question="Which one?")
    edits = {path_of(task.goal): f"{files.get(path_of(task.goal), '')}{request}\n"}
    return edits, AgentReport(is_incomplete=kind == "half")


def path_of(goal):
    return goal.replace(" ", "_")


@pytest.fixture
def jobs(tmp_path, monkeypatch):
    run_checks_on_host(monkeypatch)
    monkeypatch.setattr("codeconvoy.orchestrator.actions.continuing.retry.forget_usage_limits", AsyncMock())
    repo = repository(tmp_path / "shop", {"base": b"base\n"})
    git(repo, "config", "user.name", "Ann")
    git(repo, "config", "user.email", "ann@example.org")
    with goal_jobs(repo, agent, "true") as running:
        yield running


def inbox_of(jobs):
    jobs.wait(jobs.memory.settle())
    return jobs.wait(read_inbox(jobs.fleet, jobs.repo))


def run_and_stop(jobs, *goals, stops_job=False):
    """Run a job, and stop its first goal or all of it before an agent has begun."""
    jobs.wait(jobs.memory.pause.acquire())
    job_id = jobs.submit(jobs.spec(*goals))

    async def read_ids():
        job = await jobs.fleet.jobs().job(job_id)
        return job and goal_ids(job).get(goals[0])

    goal_id = jobs.wait(jobs.memory.until(read_ids))
    steering = Steering(jobs.fleet, Settings(cache=jobs.fleet.cache), lambda note: None)
    jobs.wait(steering.cancel_with_upkeep(job_id if stops_job else goal_id, "", waits=False))
    jobs.wait(jobs.memory.settle())
    jobs.memory.pause.release()
    return jobs.wait(jobs.memory.end_of(job_id))


def overlap(jobs, older, meanwhile, *, stops=False):
    """Drop and restore the first goal of a job that outlives those of `meanwhile`. Return the older job."""
    slow = f"slow {older[0]}"
    release = jobs.memory.held[slow] = asyncio.Event()
    job_id = jobs.submit(jobs.spec(*older, slow))

    async def read_landed():
        job = await jobs.fleet.jobs().job(job_id)
        return job and job.tally.changes >= len(older) and job

    ids = goal_ids(jobs.wait(jobs.memory.until(read_landed)))
    meanwhile()
    jobs.undo(ids[older[0]])
    steering = Steering(jobs.fleet, Settings(cache=jobs.fleet.cache), lambda note: None)
    go_on(jobs, steering.retry(ids[older[0]]))
    if stops:
        jobs.wait(steering.cancel_with_upkeep(ids[slow], "", waits=False))
        jobs.wait(jobs.memory.settle())
    release.set()
    return jobs.wait(jobs.memory.end_of(job_id))


def go_on(jobs, continuation):
    successor = jobs.wait(continuation).successor
    return successor and jobs.finish(successor)


@cache
def renderer():
    return Renderer(str, is_read_only=True)


def listed_jobs(inbox):
    with redirect_stdout(io.StringIO()) as printed:
        jobs_command._print_jobs([(view, inbox) for view in inbox.views], {})
    return printed.getvalue()


def assert_one_answer(jobs):
    inbox = inbox_of(jobs)
    page = html.unescape(renderer().content(visit(jobs, inbox.job, result_page.show)))
    badges = dict(re.findall(r'(?s)<li id="goal-([\w-]+)".*?<span class="badge is-[\w-]+">(.*?)<', page))
    status = [line.plain for line in status_screen(inbox, 0, 400, None)]
    live = [line.plain for line in branch_screen(inbox, summarize_result(inbox, 0), 0, 400, 50, "")]
    as_json = {goal["id"]: goal for goal in inbox_json(inbox)["goals"]}
    tools = ToolResults(str)
    for_agents = {goal["id"]: goal for goal in tools.jobs([], [], 0, inbox)["data"]["result"]["goals"]}
    for text in (status[0], live[0], page):
        assert inbox.progress in text
    for goal in filter(lambda goal: goal.goal_id, inbox.goals):
        short = goal.goal_id[:8]
        name = "incomplete" if goal.awaits_rest else NAMES[goal.status][0]
        assert (as_json[goal.goal_id]["state"], as_json[goal.goal_id]["detail"]) == (name, goal.phrase)
        assert badges.get(goal.goal_id, goal.label) == goal.label
        assert goal.goal_id in badges or len(inbox.goals) > result_page.GOALS_PER_PAGE
        assert any(line.endswith(short) and goal.phrase in line for line in live)
        if name != "dropped":
            assert any(line.endswith(short) and goal.phrase in line for line in status)
            assert (for_agents[short]["state"], for_agents[short]["detail"]) == (name, goal.phrase)
    for view in inbox.views:
        assert_job_is_a_filter(inbox, view)
    assert_present_workspace(inbox)


def assert_present_workspace(inbox):
    """Compare the result with its last workspace, whose number is the highest."""
    last = inbox.workspaces[max(inbox.workspaces, key=place_of)]
    assert {inbox.newest_workspace(name) for name in (last.view.name, inbox.job.spec.workspace)} == {
        last.view.name
    }
    tasks = (task.state.task for goal in inbox.history for task in goal.all_authors)
    landed = {task.goal_id for task in tasks if any(map(last.kept_paths, last.by_task.get(task.task_id, ())))}
    for goal in map(inbox.find_goal, landed):
        assert (goal.workspace, goal in inbox.goals) == (last.view.name, True), goal.title
    if not inbox.to_update and not last.unsettled and inbox.to_apply:
        assert inbox.result_branch == last.view.base.branch
        assert summarize_result(inbox, 0).check is not None


def assert_job_is_a_filter(inbox, view):
    report = report_of(view, 0, inbox=inbox)
    summary = summarize_job(view, inbox, 0)
    for own, reported in zip(summary.goals, report.goals, strict=True):
        if own.goal_id:
            goal = inbox.find_goal(own.goal_id)
            assert goal_json(own) == goal_json(goal)
            assert reported.state in NAMES[goal.status][1]
    labels = {goal.label for goal in summary.goals}
    if status_now(view, inbox) in ("cancelled", "partial", "failed"):
        assert not labels or labels - {"ready", "applied", "done"}, "something is left of such a job"
    if not labels & {"failed", "needs you", "incomplete"}:
        needs = find_attention(view.job, inbox, ())
        assert [*needs.failed, *needs.questions] == []


@pytest.mark.seeded
@pytest.mark.parametrize("seed", seeds(2))
def test_all_front_ends_agree_after_any_history(jobs, seed):
    chance = random.Random(seed)

    def new_goals():
        kinds = chance.choices(("add", "add", "fail", "ask", "half"), k=2)
        return [f"{kind} {chance.randrange(10**6)}" for kind in kinds]

    def update(goal):
        commit(jobs.repo, {chance.choice((path_of(goal.title), "base")): f"{chance.random()}\n".encode()})
        assert_one_answer(jobs)
        jobs.update(inbox_of(jobs).job_to_update)

    def apply(_):
        brought = {goal.goal_id for goal in inbox_of(jobs).to_apply}
        jobs.apply(leaves_conflicts=False)
        assert brought <= {goal.goal_id for goal in inbox_of(jobs).goals}

    def restart(_):
        before = inbox_json(inbox_of(jobs))
        jobs.restart()
        assert inbox_json(inbox_of(jobs)) == before

    def overlap_with_newer(_):
        older = [f"add {chance.randrange(10**6)}" for _ in range(2)]
        overlap(jobs, older, lambda: jobs.run(*new_goals()), stops=chance.random() < 0.5)

    actions = {
        "overlap": overlap_with_newer,
        "run": lambda _: jobs.run(*new_goals()),
        "stop": lambda _: run_and_stop(jobs, *new_goals(), stops_job=chance.random() < 0.3),
        "follow up": lambda goal: jobs.tell(goal.goal_id, "more"),
        "drop": lambda goal: jobs.undo(goal.drop_id),
        "retry a goal": lambda goal: go_on(jobs, retry_task(jobs.fleet, goal.goal_id)),
        "retry a job": lambda goal: go_on(jobs, retry(jobs.fleet, goal.job.job_id)),
        "update": update,
        "apply": apply,
        "restart": restart,
    }
    jobs.run("add first", *new_goals())
    for name in chance.sample(sorted(actions), STEPS):
        goal = chance.choice([goal for goal in inbox_of(jobs).history if goal.goal_id])
        print(name, goal.title)
        with suppress(BadInput):  # such as the retry of a goal that is done
            actions[name](goal)
        assert_one_answer(jobs)


@pytest.mark.parametrize("newer", ["fail c", "add c"])
@pytest.mark.parametrize("then", ["apply", "apply the newer job", "run", "follow up", "update", "drop"])
def test_an_older_job_moves_the_result_after_a_newer_one_has_ended(jobs, newer, then):
    older = overlap(jobs, ["add a", "add b"], lambda: jobs.run(newer))
    inbox = inbox_of(jobs)
    kept = {"add a", "add b", "slow add a", newer} - {"fail c"}
    assert inbox.job.spec.workspace != older.spec.workspace
    assert {goal.title: goal.workspace for goal in inbox.to_apply} == dict.fromkeys(
        kept, older.spec.workspace
    )
    assert (inbox.holding_branches, inbox.to_update) == ([older.published.branch], [])
    assert summarize_result(inbox, 0).check is CheckVerdict.PASSED
    for wanted in (None, older.job_id, inbox.job.job_id):
        assert "restored" not in str(jobs.wait(read_diff(jobs.fleet, wanted, jobs.repo)).notes)
    assert jobs.update(inbox.job) is None
    goal_id = goal_ids(inbox.job)[newer]
    if then == "run":
        assert jobs.run("add d").spec.workspace == older.spec.workspace
        kept.add("add d")
    elif then == "follow up":
        assert jobs.tell(goal_id, "more").spec.workspace == older.spec.workspace
        kept.add(newer)
    elif then == "update":
        commit(jobs.repo, {"add_b": b"mine\n"})
        jobs.update(inbox.job)
    elif then == "drop":
        jobs.undo(goal_id)
        kept.discard(newer)
    assert_one_answer(jobs)
    branch = inbox_of(jobs).result_branch
    jobs.apply(inbox.job.job_id if (then, newer) == ("apply the newer job", "add c") else None)
    assert set(git(jobs.repo, "ls-files").split()) == {"base", *map(path_of, kept)}
    inbox = inbox_of(jobs)
    assert {goal.title for goal in inbox.goals if goal.status is GoalStatus.APPLIED} == kept
    assert (inbox.result_branch, summarize_result(inbox, 0).check) == (branch, CheckVerdict.PASSED)
    assert_one_answer(jobs)


@pytest.mark.parametrize("newer", ["fails", "moves the result", "has a stopped follow-up"])
def test_the_next_job_keeps_all_goals_that_an_older_job_has_moved(jobs, newer):
    def meanwhile():
        if newer == "moves the result":
            git(jobs.repo, "commit", "--amend", "--message", "amended")
        job = jobs.run("add c", "fail d")
        if newer == "has a stopped follow-up":
            jobs.tell(goal_ids(job)["add c"], "fail now")

    older = overlap(jobs, ["add a", "add b"], meanwhile, stops=True)
    inbox = inbox_of(jobs)
    assert (inbox.holding_branches, inbox.to_update) == ([older.published.branch], [])
    assert_one_answer(jobs)
    for view in inbox.views:
        assert "add_c" in jobs.wait(read_diff(jobs.fleet, view.job.job_id, jobs.repo)).files
    assert jobs.run("add e").spec.workspace == older.spec.workspace
    assert_one_answer(jobs)
    jobs.apply()
    assert git(jobs.repo, "ls-files").split() == ["add_a", "add_b", "add_c", "add_e", "base"]
    assert_one_answer(jobs)


def end_of_screen(jobs, job, monkeypatch, capsys):
    """Return what `convoy run` prints after its live screen, and the status that decides its exit code."""
    monkeypatch.chdir(jobs.repo)
    monkeypatch.setattr(watching, "terminal_control", lambda: AsyncClient(jobs.repo)._control)
    job = jobs.wait(jobs.fleet.jobs().job(job.job_id))
    ended = jobs.wait(watching.print_end(jobs.fleet, job, None, has_shown_branch=True, is_brief=True))
    return capsys.readouterr().out, ended.status


def test_the_end_of_the_live_screen_sums_up_all_that_it_has_shown(jobs, monkeypatch, capsys):
    job = jobs.run("add a", "add b", "fail c")
    assert end_of_screen(jobs, job, monkeypatch, capsys)[1] == "partial"
    jobs.undo(goal_ids(job)["fail c"])
    text, status = end_of_screen(jobs, job, monkeypatch, capsys)
    assert (text.startswith("ended · 2 of 2 ready"), "too hard" in text, status) == (True, False, "succeeded")
    jobs.run("add d")
    jobs.apply()
    text, status = end_of_screen(jobs, job, monkeypatch, capsys)
    assert (text.startswith("main · 3 of 3 applied"), "partial" in text, status) == (True, False, "succeeded")
    jobs.run("fail e")
    assert end_of_screen(jobs, job, monkeypatch, capsys)[1] == "failed"


@pytest.mark.parametrize("between", ["a commit", "an apply of one goal", "an apply"])
def test_status_shows_the_applied_goals_of_two_jobs(jobs, between):
    first = jobs.run("add a", "add b")
    if between == "a commit":
        commit(jobs.repo, {"base": b"mine\n"})
    elif between.startswith("an apply"):
        jobs.apply(goal_ids(first)["add b"] if between == "an apply of one goal" else None)
    jobs.run("add c")
    assert between != "an apply" or inbox_of(jobs).progress == "1 of 1 ready"
    jobs.apply()
    lines = [line.plain for line in status_screen(inbox_of(jobs), 0, 100, None)]
    assert lines[0].startswith("main · 3 of 3 applied")
    assert sorted(re.findall(r"✓ (add \w) +applied", "\n".join(lines))) == ["add a", "add b", "add c"]
    assert_one_answer(jobs)


@pytest.mark.parametrize(("hours", "count"), [(23, "2 of 2 applied"), (25, "1 of 1 applied")])
def test_an_applied_goal_is_listed_for_a_day(jobs, hours, count):
    for goal in ("add a", "add b"):
        jobs.run(goal)
        jobs.apply()
    inbox = inbox_of(jobs)
    first, last = inbox.views
    later = structs.replace(last.job, submitted_at=first.job.updated_at + hours * 3_600_000)
    assert replace(inbox, views=[first, replace(last, job=later)]).progress == count


def test_applied_goals_are_not_listed_beside_a_later_goal_that_was_dropped_or_has_failed(jobs):
    jobs.run("add a")
    jobs.apply()
    jobs.undo(goal_ids(jobs.run("add b"))["add b"])
    assert inbox_of(jobs).progress == "1 dropped"
    jobs.run("add c", "fail d")
    jobs.apply()
    assert inbox_of(jobs).progress == "1 of 2 applied"
    jobs.undo(inbox_of(jobs).kept_goals[-1].goal_id)
    assert inbox_of(jobs).progress == "2 of 2 applied"


def test_the_board_notes_that_its_diff_lacks_the_goals_that_were_applied_earlier(jobs):
    first = jobs.run("add a")
    jobs.apply()
    last = jobs.run("add b")
    jobs.apply()
    earlier, present = (visit(jobs, job, result_page.show).values for job in (first, last))
    assert [text for text, _ in present["summary"].verdict[:2]] == ["2 of 2 applied", "check passes"]
    assert (present["summary"].size.files, earlier["summary"].size.files) == (0, 1)
    assert ("applied last" in str(present["notes"]), "applied last" in str(earlier["notes"])) == (True, False)
    assert [goal.title for goal in earlier["goals"]] == ["add a"]


def test_a_stopped_goal_is_no_failure_and_needs_nobody(jobs):
    job = run_and_stop(jobs, "add banner", "add paging")
    inbox = inbox_of(jobs)
    assert not find_attention(inbox.job, inbox, ())
    assert job_json(inbox.views[0], 0)["units"] == {"done": 1, "given_up": 1}
    assert "reason" not in dict(named_rows(inbox.views[0], 0, inbox=inbox))
    jobs.undo(goal_ids(job)["add banner"])
    inbox = inbox_of(jobs)
    (view,) = inbox.views
    assert (inbox.progress, job_json(view, 0)["reason"]) == ("1 of 1 ready", "1 of 1 tasks done")
    assert report_of(view, 0).reason == "1 of 1 tasks done"
    assert status_now(view, inbox) == "succeeded"
    assert "reason" not in dict(named_rows(view, 0, inbox=inbox))


def test_a_conflict_has_one_word_and_the_file_that_an_agent_has_adapted_is_read_first(jobs):
    job = jobs.run("add a")
    commit(jobs.repo, {"add_a": b"mine\n"})
    summary = summarize_result(inbox_of(jobs), 0)
    assert summary.goals[0].label == summary.points[0].kind == "in conflict"
    jobs.update(job)
    assert "add_a" in [point.path for point in summarize_result(inbox_of(jobs), 0).read_first]


def test_a_cancelled_job_that_was_retried_is_no_longer_called_cancelled(jobs):
    job = run_and_stop(jobs, "add a", stops_job=True)
    assert re.search(r"cancelled +0 of 1 ready +\S+ +\$0\.00", listed_jobs(inbox_of(jobs)))
    go_on(jobs, retry(jobs.fleet, job.job_id))
    inbox = inbox_of(jobs)
    assert re.search("ended +1 of 1 ready", listed_jobs(inbox))
    assert [goal.state for goal in report_of(inbox.views[0], 0, inbox=inbox).goals] == ["landed"]
    assert goals_now(inbox.views[0], inbox) == inbox.goals


def test_the_retry_of_a_goal_is_not_called_a_follow_up(jobs):
    goal_id = goal_ids(jobs.run("fail a"))["fail a"]
    assert relation_of(go_on(jobs, retry_task(jobs.fleet, goal_id))) == "Retry"
    assert relation_of(jobs.tell(goal_id, "more")) == "Follow-up"


def test_the_page_of_a_rescued_goal_lacks_the_reason_of_its_stop(jobs, monkeypatch):
    prompts = Mock(transcript=AsyncMock(return_value=([], "")))
    monkeypatch.setattr(type(jobs.fleet), "prompts", lambda _: prompts)
    monkeypatch.setattr(task_page, "read_calls", AsyncMock(return_value=()))
    job = jobs.run("fail a")
    page = visit(jobs, job, task_page.show, task=goal_ids(job)["fail a"])
    assert 'id="outcome"' in renderer().content(page)
    rescued = page.values["goal"].with_status(GoalStatus.READY, "1 file")
    assert 'id="outcome"' not in renderer().content(replace(page, values={**page.values, "goal": rescued}))


@contextmanager
def held_job(jobs, *goals):
    """Yield a running job whose agents do not begin."""
    jobs.wait(jobs.memory.pause.acquire())
    job_id = jobs.submit(jobs.spec(*goals))

    async def read():
        job = await jobs.fleet.jobs().job(job_id)
        return job if job and len(goal_ids(job)) == len(goals) else None

    yield jobs.wait(jobs.memory.until(read))
    jobs.memory.pause.release()


def status_of(inbox):
    return "\n".join(map(str, status_screen(inbox, 0, 120, None)))


def test_restoring_a_goal_does_not_wait_for_the_running_job(jobs, monkeypatch, capsys):
    goal_id = goal_ids(jobs.run("add a", "add b"))["add a"]
    steering = Steering(jobs.fleet, Settings(cache=jobs.fleet.cache), lambda note: None)
    control = Mock(steer_attended=lambda steer: nullcontext((jobs.wait(steer(steering)), False)))
    monkeypatch.setattr(retry_command, "terminal_control", lambda: control)
    monkeypatch.setattr(retry_command, "named_group", lambda *_, **__: nullcontext())
    monkeypatch.setattr(retry_command, "run_continuation", Mock(side_effect=AssertionError("it waits")))
    jobs.undo(goal_id)
    with held_job(jobs, "add c") as running:
        retry_command.retry_job.__wrapped__(goal_id, limits={})
    assert f"restores the goal. Watch it: convoy watch {running.job_id[:8]}" in capsys.readouterr().out


def test_a_goal_that_was_applied_while_its_job_runs_is_not_called_ready(jobs, monkeypatch, capsys):
    human = structs.replace(jobs.spec().human, at_terminal=True)
    job_id = jobs.submit(jobs.spec("add a", "ask b", human=human))

    async def read():
        job = await jobs.fleet.jobs().job(job_id)
        return job if job and job.published and job.published.change else None

    goal_id = goal_ids(jobs.wait(jobs.memory.until(read)))["add a"]
    jobs.apply(goal_id)
    job = inbox_of(jobs).job
    assert not job.ended
    events = everyday_events(None, JobView(job), jobs.wait(read_applied_goals(jobs.fleet, job, jobs.repo)))
    assert f"{goal_id[:8]} add a · applied" in events
    monkeypatch.setattr(JobControl, "visit", lambda _: nullcontext(FleetVisit(jobs.fleet, None)))
    monkeypatch.setattr(type(jobs.fleet), "is_standing", False)
    assert jobs.wait(AsyncClient(jobs.repo).status(job_id)).goals[0].reason == "landed, applied"
    monkeypatch.chdir(jobs.repo)
    monkeypatch.setattr(watching, "read_fleet", lambda read: jobs.wait(read(jobs.fleet)))
    capsys.readouterr()
    watching.show_job(job_id, Output.TEXT)
    assert re.search(r"add a +applied", capsys.readouterr().out)


def test_a_job_without_a_fleet_is_paused_everywhere(jobs, monkeypatch, capsys):
    monkeypatch.setattr(jobs_command, "terminal_control", lambda: Mock(is_working=False))
    monkeypatch.setattr(jobs_command, "read_fleet", lambda read: jobs.wait(read(jobs.fleet)))
    with held_job(jobs, "add a"):
        jobs_command.jobs()
        inbox = replace(jobs.wait(read_inbox(jobs.fleet, jobs.repo)), has_workers=False)
    assert " paused " in capsys.readouterr().out
    sent_back = [goal.with_status(GoalStatus.SENT_BACK, "trying again") for goal in inbox.history]
    status = status_of(replace(inbox, history=sent_back))
    assert ("trying again" in status, status.count("paused")) == (False, 2), status


def test_advice_for_another_job_names_its_goal_and_status_also_offers_the_ready_goals(jobs):
    first = run_and_stop(jobs, "add a", "add b")
    (note,) = jobs.wait(read_job_changes(jobs.fleet, first)).notes
    assert note.startswith(f"A goal of job {first.job_id[:8]} was stopped, and can be continued")
    failed = jobs.run("fail c")
    inbox = inbox_of(jobs)
    rows = dict(named_rows(inbox.views[0], 0, inbox=inbox))
    assert (rows["next"], rows["for"]) == (f"convoy retry {failed.job_id[:8]}", "“fail c”")
    assert "convoy apply, to take what is ready" in status_of(inbox)
    jobs.apply()
    assert "convoy apply" not in status_of(inbox_of(jobs))


def test_the_last_event_of_a_job_has_the_status_of_its_summary_and_no_count(jobs):
    jobs.undo(goal_ids(jobs.run("add a", "add b"))["add a"])
    assert list(everyday_events(None, inbox_of(jobs).views[0]))[-1] == "job partly dropped"
