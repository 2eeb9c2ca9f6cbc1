"""The order of a job's tasks: needs and priorities, in the job's fold."""

import random

import pytest

from codeconvoy.orchestrator.actions.continuing.leftovers import Leftovers
from codeconvoy.schemas.job.scheduling.need_answers import MAX_ANSWERS_BYTES
from codeconvoy.schemas.job.scheduling.task_graph import order_problems
from codeconvoy.schemas.job.state import TaskStatus
from codeconvoy.schemas.job.steering.follow_up import follow_up
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import TaskSpec
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import EditWork
from codeconvoy.workers.coding.wording.first_message import Briefing, first_message
from tests.support.worlds.job_world import EDITS_ONLY, NO_TESTS, JobWorld, spec


def task(name, *needs, **fields):
    return TaskSpec(role="agent", goal=name, id=name, needs=needs, **fields)


def started(*tasks, pipeline=EDITS_ONLY, **fields):
    world = JobWorld(spec(files=(), tasks=tasks, pipeline=pipeline, **fields))
    world.imports()
    return world


def dispatched(world):
    return "".join(one.goal for one in world.queue if isinstance(one.work, EditWork))


def state(world, name):
    return next(one for one in world.state.tasks.values() if one.name == name)


def land(world, name):
    found = state(world, name).task
    world.writes((found, found.work), found.path or name)


def test_a_task_starts_when_all_its_needs_have_landed_and_sees_them():
    world = started(task("d", "b", "c"), task("a"), task("b", "a"), task("c", "a", "a"))
    for name, expected in (("a", "a"), ("b", "abc"), ("c", "abc"), ("d", "abcd")):
        assert dispatched(world) == expected
        land(world, name)
    assert state(world, "d").task.after == 3
    world.ends(JobStatus.SUCCEEDED)


def test_a_failure_skips_a_long_chain_and_is_the_reason_of_the_job():
    world = started(task("x"), task("0"), *(task(str(n + 1), str(n)) for n in range(1_500)))
    world.void(state(world, "0").task, "crashed")
    land(world, "x")
    assert state(world, "1").reason == "it needs '0', which failed"
    assert state(world, "2").reason == "it needs '1', which was skipped"
    assert dispatched(world) == "x0"
    world.ends(JobStatus.PARTIAL, "1 of 1502 tasks done, 1500 skipped; 0: agent: crashed")


@pytest.mark.parametrize("is_approved", [True, False])
def test_only_tasks_of_the_same_file_start_before_its_review(is_approved):
    tasks = task("a", path="f"), task("b", "a", path="f"), task("c", "a", path="g")
    world = started(*tasks, pipeline=NO_TESTS, max_rounds=1)
    land(world, "a")
    land(world, "b")
    assert dispatched(world) == "ab"
    world.votes(is_approved)
    if not is_approved:
        world.reverts()
    assert state(world, "c").status is (TaskStatus.DISPATCHED if is_approved else TaskStatus.SKIPPED)


def test_no_dependant_starts_after_the_budget_is_used_up():
    world = started(task("a"), task("b"), task("c", "b"))
    world.void(state(world, "a").task, is_over_budget=True)
    land(world, "b")
    world.answer_voids()
    world.ends(JobStatus.BUDGET_EXHAUSTED)
    assert dispatched(world) == "ab"


def test_a_job_does_not_time_out_while_a_need_waits_for_a_person():
    world = started(task("a", path="f"), task("b", "a"), max_rounds=1)
    world.send_back(state(world, "a").task)
    world.pass_deadline()
    assert world.state.ends_as is None


def test_priority_decides_who_gets_the_free_agent_and_a_file_keeps_its_order():
    tasks = task("a"), task("b", path="f"), task("c", path="f", priority=5), task("d", "b", priority=9)
    world = started(task("e", priority=0), *tasks, parallel=1, priority=1)
    for _ in range(5):
        land(world, dispatched(world)[-1])
    assert dispatched(world) == "bcdae"


@pytest.mark.parametrize(
    ("tasks", "message"),
    [
        ([task("a", "a")], "a → a"),
        ([task("a", "b"), task("b", "c"), task("c", "a")], "a → b → c → a"),
        ([task("a", path="f"), task("b", "a"), task("c", "b", path="f")], "all tasks of that file"),
        ([task("storage"), task("b", "storge")], "Did you mean storage?"),
        ([task(""), task("b", "")], "unknown task id ''"),
        ([task("a"), task("a")], "also the id of tasks[0]"),
        ([task("a\n")], "not a valid id"),
        ([task("a", priority=-1001)], "out of range"),
    ],
)
def test_a_bad_order_is_refused_before_any_agent_starts(tasks, message):
    assert message in str(next(order_problems(tasks)))
    world = started(*tasks)
    assert (dispatched(world), world.state.ends_as) == ("", JobStatus.FAILED)


@pytest.mark.extended
def test_every_accepted_graph_runs_to_its_end():
    accepted = 0
    for rng in map(random.Random, range(400)):
        tasks = [
            task(n, *rng.sample("abcde", rng.randrange(2)), path=rng.choice(("", "f", "g"))) for n in "abcde"
        ]
        if any(order_problems(tasks)):
            continue
        accepted += 1
        world = started(*tasks, parallel=rng.randrange(3))
        landed = set()
        while world.state.open_tasks:
            running = rng.choice(world.waiting())
            assert landed >= set(tasks["abcde".index(running.goal)].needs)
            if rng.random() < 0.2:
                world.void(running)
            else:
                land(world, running.goal)
                landed.add(running.goal)
            world.imports_again()
        assert world.state.open_units == 0
    assert accepted > 100


def test_a_job_that_only_plans_has_no_last_check_and_publishes_nothing():
    world = started(planner="agent", plans_goals=True, plan_only=True, check="make")
    world.passes_preflight()
    world.plans(task("a"), task("b", "a"))
    world.closes()
    world.ended(JobStatus.SUCCEEDED, "planned 2 tasks")
    assert dispatched(world) == ""


def answer(world, name, text):
    world.answer(state(world, name).task, result=Worked(summary=text))


def test_a_task_gets_the_answers_of_its_needs_and_of_no_other_task():
    world = started(task("cause"), task("edit"), task("other"), task("fix", "cause", "edit"))
    answer(world, "other", "Unrelated")
    answer(world, "cause", "Each row is written alone")
    land(world, "edit")
    sent = world.queue[-1]
    assert [(one.task, one.text) for one in sent.answers] == [("cause", "Each row is written alone")]
    assert "'cause', whose agent has answered:\nEach row is written alone" in first_message(
        sent, sent.work, Briefing()
    )


def test_only_the_longest_answers_are_cut_to_fit_and_they_show_it():
    world = started(task("a"), task("b"), task("c"), task("fix", *"abc"))
    for name, text in (("a", "é" * 99_999), ("b", "short"), ("c", "x" * 100_000)):
        answer(world, name, text)
    a, b, c = (one.text for one in world.queue[-1].answers)
    assert (b, "left out" in a, "left out" in c) == ("short", True, True)
    assert MAX_ANSWERS_BYTES <= len((a + b + c).encode()) < MAX_ANSWERS_BYTES + 200


@pytest.mark.parametrize("is_retry", [True, False])
def test_answers_reach_the_job_that_continues_a_task(is_retry):
    world = started(task("cause"), task("asks"), task("fix", "cause", "asks"))
    answer(world, "cause", "First")
    world.void(state(world, "asks").task, "crashed")
    job = world.state
    if is_retry:
        again = Leftovers(job, job.spec, {}, (), ()).plan()
    else:
        again = follow_up(job, [state(world, "asks")])
    later = started(*again.tasks, retry=again.retry)
    assert state(later, "asks").task.answers == ()
    answer(later, "asks", "Second")
    assert [one.text for one in later.queue[-1].answers] == ["First", "Second"]
