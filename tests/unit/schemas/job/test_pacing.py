"""How a budget starts and pauses goals, in the job's fold."""

from random import Random

import pytest

from codeconvoy.orchestrator.views.tasks.waiting import WaitCause, wait_of
from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.budget import NANO, Amounts
from codeconvoy.schemas.job.state import TaskStatus
from codeconvoy.schemas.job_facts import CallBegun, CallEnded, JobStatus
from codeconvoy.schemas.job_spec import AcceptSpec, Budget, TaskSpec
from codeconvoy.schemas.results import Worked
from tests.support.samples.submitted import old_log, submitted
from tests.support.seeds import seeds
from tests.support.worlds.job_world import EDITS_ONLY, JobWorld, decide, spec

DISTRIBUTIONS = {
    "equal": lambda rng: 1,
    "uniform": lambda rng: rng.uniform(0.5, 1.5),
    "long tail": lambda rng: rng.lognormvariate(-0.32, 0.8),
}
"""The cost of a goal, as a multiple of the mean."""


def started(goals, usd, parallel=30, submit=submitted, **fields):
    tasks = tuple(TaskSpec(role="generator", goal=str(number)) for number in range(goals))
    job = spec(
        files=(), tasks=tasks, pipeline=EDITS_ONLY, budget=Budget(usd=usd), parallel=parallel, **fields
    )
    world = JobWorld(job, submit)
    world.imports()
    return world


def goals_with(world, status):
    return [state for state in world.state.tasks.values() if state.unit and state.status is status]


def working(world):
    return [state.task for state in goals_with(world, TaskStatus.DISPATCHED)]


def spend(world, task, usd):
    call_id = f"call {len(world.log)}"
    cost = Amounts(nano_usd=round(usd * NANO))
    world.say(CallBegun(call_id=call_id, task_id=task.task_id, round=task.round, worst=cost))
    world.say(CallEnded(call_id=call_id, spent=cost))


def finish(world, task):
    world.answer(task, result=Worked(), changed=(f"{task.goal}.py",))


def simulate(costs, usd, parallel, rng):
    """Run goals of these costs until the budget ends. Return how many are done, and whether any waited."""
    world = started(len(costs), usd, parallel)
    left = list(costs)
    has_waited = False
    while tasks := working(world):
        has_waited |= world.state.slots.lacks_money
        task = rng.choice(tasks)
        goal = int(task.goal)
        cost = min(left[goal], usd / 150)
        if world.state.ledger.spent.usd + cost > usd:
            break
        spend(world, task, cost)
        left[goal] -= cost
        if not left[goal]:
            finish(world, task)
        for task_id in world.state.slots.unpaid_rounds:
            number = int(world.state.tasks[task_id].task.goal)
            left[number] += 0.1 * (costs[number] - left[number])  # a cold cache
        world.pause_unpaid()
    return len(goals_with(world, TaskStatus.DONE)), has_waited


@pytest.mark.extended
@pytest.mark.seeded
@pytest.mark.parametrize("distribution", DISTRIBUTIONS)
@pytest.mark.parametrize(("mean", "usd"), [(0.5, 6), (1.7, 20), (4, 20), (3, 65), (8, 100)])
def test_thirty_goals_at_once_finish_four_fifths_of_what_they_finish_one_by_one(distribution, mean, usd):
    at_once = 0
    one_by_one = 0
    for seed in seeds(3):
        rng = Random(seed)
        costs = [mean * DISTRIBUTIONS[distribution](rng) for _ in range(30)]
        at_once += simulate(costs, usd, 30, rng)[0]
        one_by_one += sum(sum(costs[: number + 1]) <= usd for number in range(30))
    assert at_once >= 0.8 * one_by_one > 0


@pytest.mark.parametrize(
    ("goals", "cost", "usd"),
    [(5, 1.7, 20), (10, 0.5, 20), (30, 1.7, 200), (4, 3.6, 20), (10, 1.4, 20), (4, 1.7, 10), (20, 4, 125)],
)
def test_a_job_with_ample_money_never_waits(goals, cost, usd):
    assert simulate([cost] * goals, usd, 30, Random(0)) == (goals, False)


@pytest.mark.parametrize(("goals", "cost", "usd"), [(4, 3.5, 6), (4, 3.5, 10), (4, 7, 20), (10, 4, 20)])
def test_a_budget_that_is_too_small_finishes_a_goal(goals, cost, usd):
    assert simulate([cost] * goals, usd, 30, Random(0))[0] >= 1


def spend_evenly(world, usd):
    for _ in range(round(10 * usd)):
        for task in working(world):
            spend(world, task, 0.1)


def test_a_small_shortfall_pauses_one_goal_and_only_after_its_reply():
    world = started(4, 20)
    spend_evenly(world, 3.7)
    assert not world.state.slots.unpaid_rounds
    *ahead, behind = working(world)
    for task in ahead:
        spend(world, task, 0.1)
    assert world.state.slots.unpaid_rounds == {behind.task_id: 1}
    assert (working(world), world.proposed) == ([*ahead, behind], [])
    world.pause_unpaid()
    assert working(world) == ahead


def test_an_old_log_pauses_early_and_voids_the_rounds():
    world = started(4, 20, submit=old_log(without="pauses_late"))
    spend_evenly(world, 2.6)
    assert len(goals_with(world, TaskStatus.VOIDED)) == 3
    assert not world.state.slots.unpaid_rounds


@pytest.mark.parametrize("has_read_it", [False, True])
def test_a_pause_is_withdrawn_if_the_money_suffices_after_all(has_read_it):
    world = started(2, 10, max_rounds=1)
    ahead, behind = working(world)
    spend(world, behind, 1)
    spend(world, ahead, 5)
    assert world.state.slots.unpaid_rounds == {behind.task_id: 1}
    finish(world, ahead)
    assert not world.state.slots.unpaid_rounds
    if has_read_it:
        world.void(behind, "paused", is_retryable=True)
    assert [task.round for task in working(world)] == [2 if has_read_it else 1]


def test_a_failure_of_a_goal_that_was_not_paused_costs_its_round():
    world = started(2, 10, max_rounds=1)
    world.void(working(world)[0], "crashed", is_retryable=True)
    assert len(goals_with(world, TaskStatus.FAILED)) == 1


def test_a_goal_that_is_sent_back_needs_no_margin():
    world = started(4, 20, max_rounds=2)
    spend_evenly(world, 3)
    world.answer(working(world)[-1], AnswerKind.SENT_BACK, check_output="fails")
    assert len(working(world)) == 4


@pytest.mark.parametrize("parallel", [0, 30])
def test_goals_wait_for_money_until_one_shows_that_they_are_cheap(parallel):
    world = started(30, 20, parallel)
    first, *others = working(world)
    waits = {wait_of(world.state, state).cause for state in goals_with(world, TaskStatus.WAITING)}
    assert (len(others), waits) == (2, {WaitCause.MONEY})
    spend(world, first, 0.1)
    finish(world, first)
    assert len(working(world)) == 29


def test_a_goal_that_waits_for_an_agent_does_not_wait_for_money():
    world = started(30, 20, parallel=2)
    assert wait_of(world.state, goals_with(world, TaskStatus.WAITING)[0]).cause is WaitCause.FREE_AGENT


def test_an_old_log_starts_all_goals():
    assert len(working(started(30, 20, submit=old_log(without="paces_goals")))) == 30


def test_the_goal_that_is_furthest_along_goes_on_and_a_paused_one_loses_no_round():
    world = started(3, 10, max_rounds=1)
    behind, middle, ahead = working(world)
    for task, usd in ((behind, 0.2), (middle, 0.5), (ahead, 5)):
        spend(world, task, usd)
    world.pause_unpaid()
    assert working(world) == [ahead]
    finish(world, ahead)
    for expected in (middle, behind):
        resumed, *_ = working(world)
        assert (resumed.task_id, resumed.round, resumed.feedback) == (expected.task_id, 2, ())
        finish(world, resumed)
    world.ends(JobStatus.SUCCEEDED)


def test_goals_that_never_started_end_with_the_budget():
    world = started(8, 2)
    [only] = working(world)
    world.void(only, "the budget is used up", is_over_budget=True)
    world.answer_voids()
    world.ends(JobStatus.BUDGET_EXHAUSTED)
    assert [task.goal for task in world.queue if task.goal.isdigit()] == ["0"]


def reviewed_with_little_money(*reviewers):
    world = started(2, 2, accept=AcceptSpec(reviewers=reviewers, arbiter="human"))
    [first] = working(world)
    spend(world, first, 1.5)
    world.answer(first, AnswerKind.HELD, Worked(), held=1)
    return world, first


def test_no_new_goal_takes_the_last_money_of_one_that_is_being_reviewed():
    world, first = reviewed_with_little_money("reviewer")
    assert [task.role for task in working(world)] == ["reviewer"]
    world.votes(approved=False)
    assert [task.task_id for task in working(world)] == [first.task_id]


def test_a_goal_that_waits_for_a_person_holds_none_back_and_goes_first_when_it_returns():
    world, first = reviewed_with_little_money("a", "b")
    world.votes(approved=True)
    world.votes(approved=False)
    [second] = working(world)
    assert second.goal == "1"
    spend(world, second, 0.1)
    decide(world, approved=False)
    world.pause_unpaid()
    assert [task.task_id for task in working(world)] == [first.task_id]


def test_the_last_reply_of_a_paused_goal_does_not_make_it_overtake():
    world = started(2, 4)
    ahead, behind = working(world)
    spend(world, behind, 1.0)
    spend(world, ahead, 1.1)
    spend(world, behind, 0.2)
    world.pause_unpaid()
    assert working(world) == [ahead]


def test_the_last_goals_start_together_if_the_rest_pays_for_all_of_them():
    world = started(12, 20)
    for task in working(world)[:2]:
        spend(world, task, 1.4)
        finish(world, task)
    assert len(working(world)) == 10
