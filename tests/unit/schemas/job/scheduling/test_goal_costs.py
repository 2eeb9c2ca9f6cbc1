"""The estimate of what goals cost, and how many of them a budget lets work."""

import pytest

from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.budget import NANO
from codeconvoy.schemas.job.scheduling.pacing import FIRST_GUESS, affordable_goals, expected_cost
from codeconvoy.schemas.job.scheduling.parallel import waits_for_money
from codeconvoy.schemas.job.state_parts.features import AgentSlots, GoalCosts
from codeconvoy.schemas.job_spec import AcceptSpec, Budget
from codeconvoy.schemas.tasks import ReviewWork
from tests.support.worlds.steered_job import SteeredJob, goal


@pytest.mark.parametrize(
    ("costs", "expected"),
    [
        (GoalCosts(), FIRST_GUESS),
        (GoalCosts(open={"a": 1, "b": 4 * NANO}), 8 * NANO),
        (GoalCosts(open={"cheap": 50, "usual": 100, "dear": 125}, ended=2, ended_nano_usd=200), 150),
    ],
)
def test_open_goals_that_cost_more_than_usual_raise_the_estimate(costs, expected):
    assert expected_cost(costs) == expected


@pytest.mark.parametrize(
    ("working", "waiting", "needed", "with_it", "with_less"),
    [
        pytest.param([], [0] * 10, 1_000, 10, 2, id="the last few start without a margin"),
        pytest.param([], [0] * 11, 1_200, 3, 2, id="others start with a margin"),
        pytest.param([0], [0] * 11, 1_200, 3, 2, id="also beside working ones"),
        pytest.param([0] * 10, [0], 1_000, 10, 2, id="a few go on without a margin"),
        pytest.param([0] * 11, [], 2_200, 11, 5, id="many go on with half of it"),
        pytest.param([40], [], 60, 1, 0, id="a goal needs the rest of the estimate"),
        pytest.param([200], [], 50, 1, 0, id="or a quarter of its cost so far"),
    ],
)
def test_the_money_that_goals_need(working, waiting, needed, with_it, with_less):
    costs = GoalCosts(ended=1, ended_nano_usd=100)
    assert [affordable_goals(rest, costs, working, waiting) for rest in (needed, needed - 1)] == [
        with_it,
        with_less,
    ]


def test_calls_count_for_their_goal_until_it_ends():
    job = SteeredJob(*map(goal, "abc"), goal("file", path="f"), budget=Budget(usd=100))
    for name in ("a", "a", "b", "file"):
        job.spend(job[name].task, 1)
    for name in "ab":
        job.land(name)
    job.spend(job["a"].task, 1)
    assert job.state.slots.costs == GoalCosts(open={"goal 3": 0}, ended=2, ended_nano_usd=3 * NANO)


def test_a_job_without_a_budget_keeps_no_costs():
    job = SteeredJob(goal("a"))
    job.spend(job["a"].task, 1)
    assert job.state.slots == AgentSlots()


@pytest.mark.parametrize("limit", [{"parallel": 1}, {"budget": Budget(usd=1)}])
def test_a_goal_at_the_gate_keeps_the_only_agent_or_the_last_money(limit):
    job = SteeredJob(goal("a"), goal("b"), **limit)
    job.queues(job["a"].task)
    assert job.statuses == "queued waiting"
    assert [waits_for_money(job.state, job[name]) for name in "ab"] == [False, "budget" in limit]


def test_no_goal_starts_while_another_is_pausing():
    job = SteeredJob(*map(goal, "abc"), parallel=2, budget=Budget(usd=6))
    job.spend(job["b"].task, 0.5)
    job.spend(job["a"].task, 3)
    job.land("a")
    assert job.statuses == "done voided waiting"
    job.answer_voids()
    assert job.statuses == "done dispatched waiting"


def test_a_goal_keeps_the_last_money_until_its_last_reviewer_has_voted():
    job = SteeredJob(goal("a"), goal("b"), budget=Budget(usd=1), accept=AcceptSpec(reviewers=("x", "y")))
    job.hold(job["a"].task)
    job.votes()
    assert job.statuses == "held waiting"


def test_a_reviewer_is_not_paused_for_lack_of_money():
    job = SteeredJob(goal("a"), parallel=2, budget=Budget(usd=1), accept=AcceptSpec(reviewers=("x", "y")))
    job.hold(job["a"].task)
    job.spend(job.one(ReviewWork)[0], 0.5)
    assert not job.proposed


@pytest.mark.parametrize(("usd", "statuses"), [(1, "waiting dispatched"), (1.1, "dispatched voided")])
def test_a_goal_that_is_sent_back_displaces_only_one_that_has_cost_less(usd, statuses):
    job = SteeredJob(goal("a"), goal("b"), budget=Budget(usd=3.5), max_rounds=2)
    job.queues(job["a"].task)
    job.spend(job["a"].task, usd)
    job.spend(job["b"].task, 1)
    job.answer(job["a"].task, AnswerKind.SENT_BACK, check_output="fails")
    assert job.statuses == statuses


def test_a_goal_that_lands_before_its_pause_is_done():
    job = SteeredJob(goal("a"), goal("b"), budget=Budget(usd=6))
    job.spend(job["a"].task, 3)
    assert job["b"].status == "voided"
    job.land("b")
    assert job["b"].status == "done"


def test_the_first_goals_need_a_margin_if_more_wait_than_there_are_agents():
    assert (
        SteeredJob(*map(goal, "abc"), parallel=2, budget=Budget(usd=4)).statuses
        == "dispatched waiting waiting"
    )
