"""Each goal has one state and one reason, whatever tasks work for it."""

from codeconvoy.orchestrator.views.jobs.goals import GoalStatus
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.results.inbox import goals_now
from codeconvoy.orchestrator.views.results.read_first import list_goal_points
from codeconvoy.orchestrator.views.tasks.agent_phrases import describe_answer, describe_step, without_mark
from codeconvoy.orchestrator.views.tasks.timeline import Timeline
from codeconvoy.orchestrator.views.titles import goal_title, job_title, subject_of, task_title
from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job_facts import RoundAnswered
from codeconvoy.schemas.job_spec import AcceptSpec, TaskSpec
from codeconvoy.schemas.parts.reasons import FailedTests
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import EditWork
from tests.support.worlds.job_world import EDITS_ONLY, NO_TESTS, JobWorld, spec

TAX_FAILS = {
    "check_cause": "tests/t.py::test_tax failed",
    "failed_tests": FailedTests(names=("tests/t.py::test_tax",), count=1),
}


def world_of(*goals: str, **fields: object) -> JobWorld:
    tasks = tuple(TaskSpec(role="codex", goal=goal) for goal in goals)
    return JobWorld(spec(files=(), tasks=tasks, pipeline=EDITS_ONLY, **fields))


def standings(world: JobWorld) -> list[tuple[GoalStatus, str]]:
    timeline = Timeline(world.state.job_id)
    for fact in world.log:
        timeline.add(fact)
    return [(goal.status, goal.reason) for goal in goals_now(JobView(world.state, timeline=timeline))]


def test_checks_and_merges_are_states_of_their_goal():
    world = world_of("Add paging\nin detail", "Rename TAX")
    assert [goal.title for goal in goals_now(JobView(world.state))] == ["Add paging", "Rename TAX"]
    assert standings(world) == [(GoalStatus.WAITING, "waiting")] * 2
    world.imports()
    paging, rename = world.waiting()
    world.queues(paging)
    world.answer(rename, AnswerKind.SENT_BACK, check_output="E", **TAX_FAILS)
    assert standings(world) == [
        (GoalStatus.BEING_CHECKED, "waits for the check"),
        (GoalStatus.SENT_BACK, "sent back: test_tax fails"),
    ]
    world.answer(paging, result=Worked(), changed=("a.py", "b.py"))
    world.merges(rename := world.one(EditWork)[0])
    assert standings(world) == [
        (GoalStatus.READY, "ready, 2 files"),
        (GoalStatus.BEING_CHECKED, "being merged"),
    ]
    world.say(
        RoundAnswered(
            task_id=rename.task_id,
            round=rename.round,
            answer=Answer(kind=AnswerKind.LANDED, change=2),
            result=Worked(),
            changed=("a.py",),
            merged_by=Strategy.THREE_WAY,
        )
    )
    assert standings(world)[1] == (GoalStatus.READY, "ready, merged with Add paging")


def test_reviews_belong_to_their_goal():
    world = world_of("Add paging", accept=AcceptSpec(reviewers=("ann", "bob"), arbiter="human"))
    world.imports()
    world.answer(world.one(EditWork)[0], AnswerKind.HELD, held=1)
    assert standings(world) == [(GoalStatus.BEING_CHECKED, "in review by ann, bob")]
    world.votes(False)
    world.votes(False)
    assert standings(world) == [(GoalStatus.SENT_BACK, "sent back: ann objects (it is wrong)")]
    world.answer(world.one(EditWork)[0], AnswerKind.HELD, held=2)
    world.votes(True)
    world.votes(False)
    assert standings(world) == [(GoalStatus.NEEDS_YOU, "waits for your decision")]
    (goal,) = goals_now(JobView(world.state))
    assert [task.state.task.role for task in goal.helpers] == ["ann", "bob", "ann", "bob", "human"]


def test_a_file_whose_change_was_taken_back_has_not_landed():
    world = JobWorld(spec(pipeline=NO_TESTS, max_rounds=1))
    world.imports("a.py", "b.py", "c.py")
    world.writes(world.one(EditWork, "a.py"))
    world.votes(False, path="a.py")
    world.reverts()
    world.void(world.one(EditWork, "b.py")[0], "openai: HTTP 401: wrong key")
    world.cancel()
    world.answer_voids()
    rejected, failed, stopped = standings(world)
    assert (rejected[0], stopped[0]) == (GoalStatus.FAILED, GoalStatus.STOPPED)
    assert failed == (GoalStatus.FAILED, "failed: openai: HTTP 401: wrong key")


def test_the_point_of_a_stopped_goal_does_not_repeat_its_kind():
    world = JobWorld(spec(pipeline=NO_TESTS))
    world.imports("a.py")
    world.cancel()
    world.answer_voids()
    (goal,) = goals_now(JobView(world.state))
    assert goal.phrase == f"stopped: {goal.detail}"
    assert [(point.kind, point.text) for point in list_goal_points(goal)] == [("stopped", goal.detail)]


def test_a_code_survives_further_rounds_and_an_escalation():
    world = world_of("Rename TAX", max_rounds=2, escalate="opus")
    world.imports()
    shown = []
    for _ in range(4):
        task = world.one(EditWork)[0]
        world.answer(task, AnswerKind.VOID, reason="in any words", is_retryable=True, **TAX_FAILS)
        shown += [reason for _, reason in standings(world)]
    assert shown[1::2] == ["opus takes over: test_tax fails, 2 times", "failed: test_tax fails, 2 times"]
    assert world.state.tasks[task.task_id].reason == "in 2 rounds: in any words"


def test_a_reason_without_a_code_is_shown_as_it_is_and_clears_the_earlier_code():
    world = world_of("Rename TAX", max_rounds=2)
    world.imports()
    world.answer(world.one(EditWork)[0], AnswerKind.SENT_BACK, check_output="E", **TAX_FAILS)
    world.void(world.one(EditWork)[0], "in 3 rounds: the check fails with its edits: a failed\nmore")
    (goal,) = goals_now(JobView(world.state))
    assert goal.detail == "in 3 rounds: the check fails with its edits: a failed"
    assert goal.reason == f"failed: {goal.detail}"


def test_steps_are_phrases():
    steps = ("Bash pytest -q", "Edit /checkout/a.py", "/bin/bash -lc 'make test'", "Thinking hard")
    phrases = ["running pytest -q", "editing a.py", "running make test", "Thinking hard"]
    assert list(map(describe_step, steps)) == phrases
    assert describe_answer("I have looked.\n**ANSWER:** A race.\nIn detail…") == "A race."


def test_an_answer_is_shown_whole_without_its_heading():
    assert without_mark("## Answer\nA race.\n\n## Caveats\n- A guess") == "A race.\n\n## Caveats\n- A guess"
    assert without_mark("## Answer\nNone") == "None"


def test_a_queued_change_shows_why_the_gate_has_put_it_off_and_no_earlier_delay():
    world = world_of("Add paging")
    world.imports()
    (paging,) = world.waiting()
    world.delay(paging, "HTTP 503")
    world.queues(paging)
    assert standings(world) == [(GoalStatus.BEING_CHECKED, "waits for the check")]
    world.delay(paging, "it makes the check slower")
    assert standings(world) == [(GoalStatus.BEING_CHECKED, "it makes the check slower")]


def test_a_goal_and_its_task_and_its_job_have_one_title():
    world = world_of("<!-- Why? -->\n## Title\nKeep `*a*` in __init__.py", goal="")
    assert [goal.title for goal in goals_now(JobView(world.state))] == ["Keep *a* in __init__.py"]
    world.imports()
    (task,) = world.waiting()
    titles = {job_title(world.state), goal_title(task), subject_of(task)}
    assert titles == {task_title(world.state.tasks[task.task_id])} == {"Keep *a* in __init__.py"}


def test_a_further_goal_does_not_continue_the_title_of_a_job():
    goals = ("add paging to the list of orders, with twenty orders a page", "show the tax")
    world = world_of(*goals, goal="\n".join(goals))
    assert job_title(world.state) == f"{goals[0]}, and 1 more goal"
