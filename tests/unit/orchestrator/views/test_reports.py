"""Reports and blocked goals, from a job's fold to its front ends and to the jobs that continue it."""

import msgspec
import pytest
from rich.console import Console

from codeconvoy.orchestrator.actions.continuing.leftovers import Leftovers
from codeconvoy.orchestrator.actions.continuing.tell import plan_follow_up
from codeconvoy.orchestrator.service.updates import updates_between
from codeconvoy.orchestrator.ui.cli.terminal.tasks import task_lines
from codeconvoy.orchestrator.ui.mcp.tool_results import ToolResults
from codeconvoy.orchestrator.views.jobs.as_json import job_json, task_json
from codeconvoy.orchestrator.views.jobs.goals import GoalStatus
from codeconvoy.orchestrator.views.jobs.job_report import events_between, report_of
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.pull_requests.description import WorkspaceReport
from codeconvoy.orchestrator.views.results.inbox import goals_now
from codeconvoy.schemas.job.steering.follow_up import with_tasks
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import HumanSpec, RetriedTask, Retry, TaskSpec
from codeconvoy.schemas.parts.reports import AgentReport, as_prose
from codeconvoy.schemas.results import Asked, Worked
from codeconvoy.schemas.text.file_limits import MAX_JOB_BYTES
from tests.support.samples.summaries import last_screen, piped_rows
from tests.support.worlds.job_world import JobWorld, spec

HALF = AgentReport(did="Added coupons.", tested="By hand.", caveats=("No migration.",))
PLAIN = AgentReport(notes=("Much \x1b[2Jwork. " * 200 + "Euros are skipped.",))
BLOCKED = Asked(question="I lack prices.csv.", is_blocker=True, report=AgentReport(caveats=("A guess.",)))


class ThreeGoals(JobWorld):
    """A job at a terminal whose last goal is blocked, while the others are still at work."""

    def __init__(self, **human):
        tasks = tuple(TaskSpec(role="agent", goal=goal) for goal in ("Tax", "Coupons", "Prices"))
        super().__init__(spec(files=(), tasks=tasks, human=HumanSpec(at_terminal=True, **human)))
        self.imports()
        self.plain, self.half, self.blocked = self.waiting()
        self.answer(self.blocked, result=BLOCKED)

    def finish(self, report=HALF):
        self.answer(self.plain, result=Worked(report=PLAIN), changed=["a"])
        self.answer(self.half, result=Worked(report=report), changed=["b"])
        self.ends(JobStatus.PARTIAL, "its agent is blocked: I lack prices.csv.")
        return JobView(self.state)


def test_a_blocked_goal_needs_the_user_and_gets_no_further_round():
    world = ThreeGoals(deadline_seconds=1)
    assert goals_now(JobView(world.state))[2].status is GoalStatus.NEEDS_YOU
    world.pass_deadline()
    assert [task.goal for task in world.waiting()] == ["Tax", "Coupons"]
    world.finish()


@pytest.mark.parametrize("is_terminal", [True, False])
def test_the_last_screen_shows_what_happened_to_each_goal(is_terminal):
    world = ThreeGoals()
    view = world.finish()
    lines = [" ".join(row) for row in piped_rows(view, world.now)]
    if is_terminal:
        lines = [line.plain for line in last_screen(view, None, world.now, Console(width=80, height=24))]
    screen = " ".join(" ".join(lines).split())
    assert screen.count(f"caveat {world.half.task_id[:8]} No migration.") == 1
    assert ("more convoy status job" if is_terminal else "Euros are skipped.") in screen
    assert f"Read first blocked {world.blocked.task_id[:8]} I lack prices.csv." in screen
    assert f"convoy tell {world.blocked.task_id[:8]}" in screen
    assert "\x1b" not in screen
    assert "its agent is blocked" not in screen, "a row for the reason would repeat the point"
    assert len(lines) < 24


def test_programs_and_the_task_get_the_whole_report():
    world = ThreeGoals()
    running = world.state
    view = world.finish()
    task = goals_now(view)[1].authors[0]
    client = report_of(view, world.now)
    *_, ended = updates_between(running, world.state)
    assert client.goals[1].report == ended.goals[1].report == task_json(task)["report"] == HALF
    assert client.goals[2].blocker == ended.goals[2].blocker == BLOCKED.question
    assert job_json(view, world.now)["reports"][1]["tested"] == HALF.tested
    assert {"did     Added coupons.", "caveat  No migration."} <= set(task_lines(task, ()))
    assert ToolResults(str).task(client, world.half.task_id)["data"]["report"] == str(HALF)
    assert "No migration." in str(ToolResults(str).job(client))


def test_a_program_gets_one_event_for_each_goal_with_a_report():
    world = ThreeGoals()
    client = report_of(world.finish(), world.now)
    assert [event.goal for event in events_between(None, client)] == [*client.goals, None]
    assert not list(events_between(client, client))


def test_a_pull_request_has_the_caveats_that_a_follow_up_has_left():
    world = ThreeGoals()
    job = world.finish().job
    # Both worlds number their tasks alike, so the goals must keep their places.
    later = JobWorld(
        plan_follow_up([job], {world.plain.task_id: "Go on", world.half.task_id: "Go on"}, "ann")
    )
    later.imports()
    later.answer(
        later.waiting()[1], result=Worked(delivered=1, report=AgentReport(caveats=("*Slow*",))), changed=["b"]
    )
    before, after = (
        WorkspaceReport(jobs, job.published, {world.half.task_id}).sections()["caveats"]
        for jobs in ([job], [job, later.state])
    )
    assert "- **Caveat** (Coupons): No migration." in before
    assert "A guess." not in before, "its goal has no work in the diff"
    assert "No migration." not in after
    assert "): *Slow*" in after


@pytest.mark.parametrize("is_incomplete", [True, False])
def test_an_incomplete_goal_looks_different(is_incomplete):
    world = ThreeGoals()
    view = world.finish(AgentReport(caveats=HALF.caveats, is_incomplete=is_incomplete, earlier=("Old.",)))
    goal = goals_now(view)[1]
    screen = "\n".join(line.plain for line in last_screen(view, None, world.now, Console(width=80)))
    pull = WorkspaceReport([view.job], view.job.published, {world.half.task_id}).sections()
    for text in (screen, goal.label, pull["caveats"], pull["goals"]):
        assert ("incomplete" in text.lower()) == is_incomplete
        assert "Old." not in text
    assert ("✓ Coupons" in screen) != is_incomplete
    assert "earlier Old." in task_lines(goal.authors[0], ())


def test_a_goal_is_ready_with_its_caveats_after_a_mere_question():
    world = ThreeGoals()
    later = JobWorld(plan_follow_up([world.finish().job], {world.half.task_id: "Why?"}, "ann"))
    later.imports()
    later.answer(later.waiting()[0], result=Worked(delivered=1, summary="ANSWER: For speed."))
    assert (
        goals_now(JobView(later.state))[0].with_status(GoalStatus.READY, "1 file").phrase
        == "ready with 1 caveat, 1 file"
    )


def test_the_reports_of_hundreds_of_goals_fit_into_a_retry():
    long = AgentReport(did="Much work. " * 300, caveats=HALF.caveats)
    retry = Retry(tasks=tuple(RetriedTask(index=index, report=long) for index in range(400)))
    successor = with_tasks(spec(), [TaskSpec(role="agent", goal="Coupons")] * 400, retry)
    assert len(msgspec.json.encode(successor)) < MAX_JOB_BYTES
    assert {task.report.caveats for task in successor.retry.tasks} == {HALF.caveats}


def test_a_follow_up_and_a_retry_begin_with_the_report():
    world = ThreeGoals()
    job = world.finish().job
    follow_up = plan_follow_up([job], {world.half.task_id: "Go on"}, "ann")
    retry = Leftovers(job, job.spec, {}, set(), set(), [job], False).plan()
    for successor, report in ((follow_up, HALF), (retry, BLOCKED.report)):
        later = JobWorld(successor)
        later.imports()
        assert [task.report for task in later.waiting()] == [report]


@pytest.mark.parametrize(
    ("markdown", "line"),
    [
        ("Cases:\n\n| case | after |\n|---|:-:|\n| late | `0` |\n", "Cases: case, after; late, `0`"),
        ("Caveats: - I guessed\n- It is slow", "Caveats: I guessed; It is slow"),
        ("Run:\n```sh\nls | wc\n```", "Run: ls | wc"),
    ],
)
def test_a_report_on_one_line_has_no_markup_of_blocks(markdown, line):
    assert as_prose(markdown) == line
