"""The estimate of what goals cost, and how many of them a budget lets work."""

import pytest
from msgspec.structs import replace

from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.budget import NANO
from codeconvoy.schemas.job.planning.width import width_of
from codeconvoy.schemas.job.scheduling.pacing import (
    FIRST_GUESS,
    affordable_goals,
    expected_cost,
    goals_to_run,
)
from codeconvoy.schemas.job.scheduling.parallel import waits_for_money
from codeconvoy.schemas.job.state_parts.features import AgentSlots, GoalCosts
from codeconvoy.schemas.job_spec import AcceptSpec, Budget
from codeconvoy.schemas.tasks import ReviewWork
from tests.support.samples.submitted import old_log, submitted
from tests.support.worlds.plan_world import planned, step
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


@pytest.mark.parametrize(
    ("ended", "working", "waiting", "needed", "with_it", "with_less"),
    [
        pytest.param([], [3] * 6, [], 6, 6, 5, id="a goal needs a third of its cost so far"),
        pytest.param([], [3] * 6, [], 4.5, 4, 1, id="the leader gets the last fifth of the budget"),
        pytest.param([], [6, 3], [], 6, 2, 1, id="or as much as it has cost"),
        pytest.param([], [2, 2], [], 3, 2, 1, id="or three dollars"),
        pytest.param([], [1, 1], [], 2, 2, 1, id="or half of a small budget"),
        pytest.param([4, 4], [3, 2], [], 3, 2, 1, id="a goal needs the rest of the usual cost"),
        pytest.param([3], [3], [3], 2, 2, 1, id="a paused one goes on without a margin"),
        pytest.param([2], [3, 3], [], 3, 2, 1, id="a leader that is dearer than usual may double"),
        pytest.param([], [3] * 4, [0] * 7, 12, 4, 0, id="a large job with a queue keeps its margin"),
        pytest.param([], [3] * 4, [0] * 6, 4, 4, 3, id="a small one needs none"),
    ],
)
def test_the_money_that_begun_goals_need(ended, working, waiting, needed, with_it, with_less):
    ended, working, waiting = ([usd * NANO for usd in goals] for goals in (ended, working, waiting))
    begun = {str(number): spent for number, spent in enumerate([*working, *waiting])}
    costs = GoalCosts(open=begun, ended=len(ended), ended_nano_usd=sum(ended))
    counts = [goals_to_run(rest, costs, working, waiting) for rest in (needed * NANO, needed * NANO - 1)]
    assert counts == [with_it, with_less]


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


def test_in_an_old_log_no_goal_starts_while_another_is_pausing():
    submit = old_log(without="pauses_late")
    job = SteeredJob(*map(goal, "abc"), submit=submit, parallel=2, budget=Budget(usd=6))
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


@pytest.mark.parametrize(("usd", "statuses"), [(1, "waiting dispatched"), (1.1, "dispatched waiting")])
def test_a_goal_that_is_sent_back_displaces_only_one_that_has_cost_less(usd, statuses):
    job = SteeredJob(goal("a"), goal("b"), budget=Budget(usd=3.5), max_rounds=2)
    job.queues(job["a"].task)
    job.spend(job["a"].task, usd)
    job.spend(job["b"].task, 1)
    job.answer(job["a"].task, AnswerKind.SENT_BACK, check_output="fails")
    job.pause_unpaid()
    assert job.statuses == statuses


def test_a_goal_that_lands_before_its_pause_is_done():
    job = SteeredJob(goal("a"), goal("b"), budget=Budget(usd=6))
    job.spend(job["a"].task, 4)
    assert job["b"].task.task_id in job.state.slots.unpaid_rounds
    job.land("b")
    assert job["b"].status == "done"


def test_the_first_goals_need_a_margin_if_more_wait_than_there_are_agents():
    assert (
        SteeredJob(*map(goal, "abc"), parallel=2, budget=Budget(usd=4)).statuses
        == "dispatched waiting waiting"
    )


@pytest.mark.parametrize(("free_roles", "width"), [(("codex",), 12), (("other",), 3), ((), 3)])
def test_a_role_that_calls_no_model_reserves_no_money(free_roles, width):
    def submit(job):
        return replace(submitted(job), free_roles=free_roles)

    steps = (step(f"s{number}") for number in range(12))
    world = planned(*steps, submit=submit, parallel=12, budget=Budget(usd=20))
    assert (len(world.state.slots.working), width_of(world.state, 0)) == (width, width)


def test_free_goals_do_not_lower_the_estimate_unless_they_turn_out_to_cost_money():
    def submit(job):
        return replace(submitted(job), free_roles=("codex",))

    world = planned(*(step(f"s{number}") for number in range(12)), submit=submit, budget=Budget(usd=20))
    world.lands("s0")
    assert world.state.slots.costs == GoalCosts()
    for name in ("s1", "s2"):
        world.pays(world.task(name), 9)
    assert len(world.state.slots.unpaid_rounds) == 1
