"""Each goal has one state and one reason, whatever tasks work for it."""

import pytest

from codeconvoy.orchestrator.views.goals import GoalState, goals_of
from codeconvoy.orchestrator.views.job_view import JobView
from codeconvoy.orchestrator.views.sentences import describe_answer, describe_step, sentence
from codeconvoy.orchestrator.views.timeline import Timeline
from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job_facts import RoundAnswered
from codeconvoy.schemas.job_spec import AcceptSpec, TaskSpec
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import EditWork
from tests.support.worlds.job_world import EDITS_ONLY, NO_TESTS, JobWorld, spec


def world_of(*goals: str, **fields: object) -> JobWorld:
    tasks = tuple(TaskSpec(role="codex", goal=goal) for goal in goals)
    return JobWorld(spec(files=(), tasks=tasks, pipeline=EDITS_ONLY, **fields))


def standings(world: JobWorld) -> list[tuple[GoalState, str]]:
    timeline = Timeline(world.state.job_id)
    for fact in world.log:
        timeline.add(fact)
    return [(goal.state, goal.reason) for goal in goals_of(JobView(world.state, timeline=timeline))]


def test_checks_and_merges_are_states_of_their_goal():
    world = world_of("Add paging\nin detail", "Rename TAX")
    assert [goal.title for goal in goals_of(JobView(world.state))] == ["Add paging", "Rename TAX"]
    assert standings(world) == [(GoalState.WAITING, "waiting")] * 2
    world.imports()
    paging, rename = world.waiting()
    world.queues(paging)
    world.answer(rename, AnswerKind.SENT_BACK, check_output="E", check_cause="tests/t.py::test_tax failed")
    assert standings(world) == [
        (GoalState.LANDING, "waits for the check"),
        (GoalState.SENT_BACK, "sent back: test_tax fails"),
    ]
    world.answer(paging, result=Worked(), changed=("a.py", "b.py"))
    world.merges(rename := world.one(EditWork)[0])
    assert standings(world) == [(GoalState.LANDED, "landed, 2 files"), (GoalState.LANDING, "being merged")]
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
    assert standings(world)[1] == (GoalState.LANDED, "landed, merged with Add paging")


def test_reviews_belong_to_their_goal():
    world = world_of("Add paging", accept=AcceptSpec(reviewers=("ann", "bob"), arbiter="human"))
    world.imports()
    world.answer(world.one(EditWork)[0], AnswerKind.HELD, held=1)
    assert standings(world) == [(GoalState.LANDING, "in review by ann, bob")]
    world.votes(False)
    world.votes(False)
    assert standings(world) == [(GoalState.SENT_BACK, "sent back: ann objects (it is wrong)")]
    world.answer(world.one(EditWork)[0], AnswerKind.HELD, held=2)
    world.votes(True)
    world.votes(False)
    assert standings(world) == [(GoalState.NEEDS_YOU, "waits for your decision")]
    (goal,) = goals_of(JobView(world.state))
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
    assert (rejected[0], stopped[0]) == (GoalState.FAILED, GoalState.STOPPED)
    assert failed == (GoalState.FAILED, "failed: HTTP 401 (wrong key)")


@pytest.mark.parametrize(
    ("stored", "shown"),
    [
        ("in 3 rounds: codex: exit status 1: Error: no key\nmore", "exit status 1 (Error, no key), 3 times"),
        ("Claude Code: the check fails with its edits: t.py::test_tax failed", "test_tax fails"),
        ("Gemini CLI: api.py: F821: Undefined name", "api.py (F821, Undefined name)"),
        ("changed since snapshot 4: a.py", "a.py changed in the meantime"),
        ("the check fails once this change is combined with all that has landed:\nout", "the check fails"),
        ("the check fails once this change is combined with all that has landed: a, b failed", "a, b fail"),
        ("the proposal is too large for snapshot 3", "the change is too large for change 3"),
        ("https://example.org is unavailable", "https://example.org is unavailable"),
    ],
)
def test_a_reason_is_a_sentence(stored, shown):
    assert sentence(stored) == shown


def test_steps_are_phrases():
    steps = ("Bash pytest -q", "Edit /checkout/a.py", "/bin/bash -lc 'make test'", "Thinking hard")
    phrases = ["running pytest -q", "editing a.py", "running make test", "Thinking hard"]
    assert list(map(describe_step, steps)) == phrases
    assert describe_answer("I have looked.\n**ANSWER:** A race.\nIn detail…") == "A race."
