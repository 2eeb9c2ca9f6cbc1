"""A campaign's fold: which tasks start when, and how it ends."""

import random
from itertools import pairwise

import msgspec
import pytest

from codeconvoy.orchestrator.actions.continuing.leftovers import Leftovers
from codeconvoy.orchestrator.views.jobs.as_json import job_json
from codeconvoy.orchestrator.views.jobs.campaign import Forecast, campaign_of
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.pull_requests.description import WorkspaceReport
from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.events import Strategy, Usage
from codeconvoy.schemas.job.state_parts.campaign_progress import MAX_POINTS, CountPoint, Pilot, with_point
from codeconvoy.schemas.job.steering.follow_up import follow_up
from codeconvoy.schemas.job_facts import (
    JobStatus,
    MessageSent,
    PilotApproved,
    RoundAnswered,
    RuleAdded,
)
from codeconvoy.schemas.job_spec import CAMPAIGN_SECONDS
from codeconvoy.schemas.parts.campaign_records import ACCEPTED_FILE, Finder, Quota
from codeconvoy.schemas.parts.findings import CheckFinding, FindingKind, for_record
from codeconvoy.schemas.parts.problems import Problem
from codeconvoy.schemas.results import Imported, Worked
from codeconvoy.schemas.tasks import EditWork, FindWork, ImportWork
from codeconvoy.workers.campaigns.census import Census
from codeconvoy.workers.campaigns.listed_problems import ProblemList
from codeconvoy.workers.campaigns.task_split import answer_demand
from codeconvoy.workers.runtime.projection.job_layout import dump
from tests.support.samples.submitted import old_log, submitted
from tests.support.worlds.campaign_world import CampaignWorld, problems_in
from tests.support.worlds.job_world import JobWorld, cast


def test_it_succeeds_after_a_fresh_count_of_what_was_published():
    world = CampaignWorld(problems_in(12, 10), parallel=2)
    world.play(world.fixes)
    world.ended(JobStatus.SUCCEEDED, "0 of 120 problems left")
    assert world.queue[-1].work.published == world.state.published.change == 6
    assert [point.left for point in world.state.campaign.curve] == [120, 100, 80, 60, 40, 20, 0]


def test_a_total_that_differs_from_the_count_is_reported_to_the_end():
    world = CampaignWorld(problems_in(1, 2))
    task, work = world.one(FindWork)
    census = Census(ProblemList(world.problems, own_total=5))
    world.answer(task, result=answer_demand(census, work.demand, 0))
    assert campaign_of(world.state).miscount.own_total == 5
    world.play(world.fixes)
    world.ended(JobStatus.SUCCEEDED, "the finder's own total was 5 when 2 were read from its output")


def test_a_dropped_syntax_error_is_a_warning_while_it_lasts():
    world = CampaignWorld(problems_in(1, 2))
    task, work = world.one(FindWork)
    dropped = {"a.py": {"invalid-syntax: unexpected EOF"}, "b.js": {"No loops no-restricted-syntax"}}
    census = Census(ProblemList(world.problems, dropped=dropped))
    world.answer(task, result=answer_demand(census, work.demand, 0))
    assert "drops syntax errors, as in 'a.py', so" in " ".join(campaign_of(world.state).warnings)
    world.play(world.fixes)
    assert "syntax" not in " ".join(campaign_of(world.state).warnings)


def test_nothing_to_do_is_a_success_without_an_agent():
    world = CampaignWorld([])
    world.play(pytest.fail)
    world.ended(JobStatus.SUCCEEDED, "the finder lists no problem")


def test_a_problem_on_the_branch_that_the_head_did_not_show_is_no_success():
    world = CampaignWorld([])
    world.serve()
    world.problems = problems_in(1, 1)
    world.closes()
    world.serve()
    world.ended(JobStatus.PARTIAL, "1 problem left")


@pytest.mark.parametrize("is_last", [False, True])
def test_a_finder_that_crashes_never_means_none_left(is_last):
    world = CampaignWorld([])
    if is_last:
        world.serve()
        world.closes()
        world.publishes()
    for _ in range(3):
        world.void(world.one(FindWork)[0], "it crashed", is_retryable=True)
    if not is_last:
        world.closes()
        world.publishes()
    world.ended(JobStatus.FAILED, "it crashed")


def test_a_task_starts_as_soon_as_an_agent_is_free():
    world = CampaignWorld(problems_in(10, 20), parallel=3)
    world.serve()
    first, second, third = world.agents
    world.fixes(first)
    world.serve()
    assert len(world.agents) == 3
    assert {second.task_id, third.task_id} < {one.task_id for one in world.agents}
    world.queues(second)  # it needs no agent while it waits for the gate
    world.queue = [task for task in world.queue if task.role != "runner" or isinstance(task.work, FindWork)]
    world.serve()
    assert len(world.agents) == 4


def test_a_problem_that_another_task_has_fixed_is_not_handed_out():
    world = CampaignWorld(problems_in(5, 20), parallel=1)
    world.play(lambda task: world.fixes(task, world.problems))
    assert world.state.campaign.started == 1


@pytest.mark.extended
@pytest.mark.parametrize("seed", range(8))
def test_whatever_agents_do_no_problem_is_shared_or_lost_and_the_job_ends(seed):
    chance = random.Random(seed)
    problems = [
        Problem(f"m{file}.py", line, chance.choice(("same", "same", f"own {file} {line}")))
        for file in range(25)
        for line in range(1, chance.choice((2, 5, 60)))
    ]
    world = CampaignWorld(problems, ("a", "b"), parallel=5)
    offered = set()

    def careless(_):
        given = [problem for task in world.agents for problem in world.given(task)]
        assert len(given) == len(set(given))
        offered.update(given)
        task = chance.choice(world.agents)
        own = world.given(task)
        luck = chance.random()
        if luck < 0.15:
            world.void(task, "gave up")
        elif luck < 0.3:
            world.send_back(task, "conflict", Strategy.THREE_WAY)
        elif luck < 0.4 or not own:
            world.answer(task, result=Worked(summary="NOTHING TO DO"))
        else:
            world.fixes(task, chance.sample(own, chance.randint(1, len(own))))

    world.play(careless)
    assert world.state.status is (JobStatus.PARTIAL if world.problems else JobStatus.SUCCEEDED)
    assert world.state.campaign.left == world.state.campaign.resisting == len(world.problems)
    assert {one.identity for one in world.problems} <= {one.identity for one in offered}


def test_what_resists_goes_to_the_next_role_with_the_reason_and_is_then_named():
    world = CampaignWorld(problems_in(3, 20), ("a", "b"), parallel=1)
    hard = []

    def agent(task):
        if "m00001" not in task.goal:
            return world.fixes(task)
        hard.append(task)
        return world.void(task, f"too hard for {task.role}")

    world.play(agent)
    first, second = hard
    assert first.role != second.role
    assert f"has failed: too hard for {first.role}" in second.goal
    world.ended(JobStatus.PARTIAL, f"20 of 60 problems left; src/m00001.py: too hard for {second.role}")
    view = campaign_of(world.state)
    assert (view.resisting, {one.reason for one in view.resisted}) == (20, {f"too hard for {second.role}"})


@pytest.mark.parametrize("failures", [1, 2])
def test_a_pull_request_shows_one_goal_and_is_a_draft_while_problems_are_left(failures):
    world = CampaignWorld(problems_in(3, 20), parallel=1)
    left = [failures]

    def agent(task):
        if "m00001" in task.goal and left[0]:
            left[0] -= 1
            return world.void(task)
        return world.fixes(task)

    world.play(agent)
    report = WorkspaceReport([world.state], world.state.published, set(world.state.tasks))
    line = "[x] improve it (a)" if failures == 1 else "[ ] improve it (a): not done, 20 of 60 problems left"
    assert (report.title(), report.sections()["goals"]) == ("improve it", f"### Goals\n\n- {line}")
    assert report.is_draft == bool(job_json(JobView(world.state), 0)["commands"]) == (failures == 2)


def test_a_conflict_waits_for_no_person():
    world = CampaignWorld(problems_in(1, 1), max_rounds=1)
    world.play(lambda task: world.send_back(task, "conflict", Strategy.THREE_WAY))
    world.ended(JobStatus.PARTIAL, "conflict")


@pytest.mark.extended
def test_agents_that_achieve_nothing_are_not_given_all_problems():
    world = CampaignWorld(problems_in(200, 20), parallel=2)
    world.play(lambda task: world.void(task, "the key is wrong"))
    world.ended(JobStatus.PARTIAL, "made no progress")
    assert world.state.campaign.started < 30


def test_changes_that_only_swap_one_problem_for_another_come_to_an_end():
    world = CampaignWorld(problems_in(1, 1))

    def swap(task):
        world.problems.append(Problem("a.py", 1, f"new {world.now}"))
        world.fixes(task)

    world.play(swap)
    world.ended(JobStatus.PARTIAL, "made no progress")


@pytest.mark.extended
@pytest.mark.parametrize("revealed", [20, 30])
def test_a_long_run_of_fixes_that_reveal_as_many_problems_or_more_ends_at_zero(revealed):
    world = CampaignWorld(problems_in(40, 20), parallel=1)

    def agent(task):
        paths = {problem.path for problem in world.given(task) if problem.path.startswith("src/")}
        world.problems += [
            Problem(f"use/{path}", n, f"{path} {n}") for path in paths for n in range(revealed)
        ]
        world.fixes(task)

    world.play(agent)
    rise = "0 of 1,200 problems left (800 at the start, 400 revealed)"
    world.ended(JobStatus.SUCCEEDED, rise if revealed == 30 else "0 of 800 problems left")


def test_on_an_old_log_only_a_fall_is_progress():
    world = CampaignWorld(problems_in(1, 1), submit=old_log(without="allows_rise"), parallel=1)

    def reveal(task):
        world.problems += [Problem(f"{world.now}.py", n, f"{world.now} {n}") for n in range(21)]
        world.fixes(task)

    world.play(reveal)
    world.ended(JobStatus.PARTIAL, "problems left, after 1 at the start; the last 22 tasks made no progress")


@pytest.mark.parametrize(
    ("submit", "guides"), [(submitted, True), (old_log(without="guides_campaign"), False)]
)
def test_agents_can_not_accept_problems_and_the_pilot_is_kept_unless_the_log_is_old(submit, guides):
    world = CampaignWorld(problems_in(2, 1), submit=submit, pilot=1)
    world.serve()
    (task,) = world.agents
    assert (f"/{ACCEPTED_FILE}" in task.terms.protect) is guides
    assert world.state.campaign.pilot_tasks == ((task.task_id,) if guides else ())


def test_a_finder_that_stops_at_its_first_problem_makes_progress_without_a_fall():
    world = CampaignWorld(problems_in(40, 1))
    world.limit = 1
    world.play(world.fixes)
    world.ended(JobStatus.SUCCEEDED)


def test_such_a_finder_that_goes_round_in_circles_comes_to_an_end():
    world = CampaignWorld(problems_in(3, 1))
    world.limit = 1

    def fix_one_and_break_another(task):
        fixed = world.given(task)
        world.fixes(task)
        world.problems += fixed

    world.play(fix_one_and_break_another)
    world.ended(JobStatus.PARTIAL, "made no progress")


def test_at_the_budget_it_counts_what_is_left_and_a_retry_is_the_same_campaign():
    world = CampaignWorld(problems_in(5, 20), parallel=2)
    world.serve()
    paid, unpaid = world.agents
    world.void(unpaid, "the budget of $1.00 is used up", is_over_budget=True)
    world.play(world.fixes)
    world.ended(JobStatus.PARTIAL, "80 of 100 problems left; the budget of $1.00 is used up")
    again = Leftovers(world.state, world.state.spec, {}, {paid.task_id}, ()).plan()
    assert (again.until, again.tasks, again.retry.job) == ("lint", (), "job")


def test_a_cancelled_campaign_ends_without_another_run_of_its_finder():
    world = CampaignWorld(problems_in(5, 20))
    world.serve()
    world.cancel()
    world.answer_voids()
    world.ends(JobStatus.CANCELLED, "100 of 100 problems left; cancelled by me")


def test_silenced_places_are_counted_apart():
    world = CampaignWorld(problems_in(1, 20))
    hidden = for_record((CheckFinding(kind=FindingKind.SILENCED, name=f"a.py:{n}") for n in range(70)), "")

    def silence(task):
        world.problems = []
        world.answer(task, result=Worked(), changed=["a.py"], weakened=hidden)

    world.play(silence)
    world.ended(JobStatus.SUCCEEDED, "0 of 20 problems left; silenced in 70 places")
    again = CampaignWorld([], retry=Leftovers(world.state, world.state.spec, {}, (), ()).plan().retry)
    again.play(pytest.fail)
    again.ended(JobStatus.SUCCEEDED, "no problem; silenced in 70 places before this retry")


def test_a_task_that_goes_on_after_the_end_is_still_bound_by_the_finder():
    world = CampaignWorld(problems_in(1, 1), forbid_silencing=True)
    world.play(world.void)
    state = next(one for one in world.state.tasks.values() if one.unit)
    later = JobWorld()
    later.say(submitted(follow_up(world.state, [state])))
    task, work = later.one(ImportWork)
    later.answer(task, result=Imported(commit="c0ffee", files=(), has_gate=True))
    task, _ = later.one(EditWork)
    assert work.gate is not None
    assert task.terms.quota == Quota(finder=Finder(command="lint"), forbids_silencing=True)
    hidden = CheckFinding(kind=FindingKind.FILE_DELETED, name="a.py")
    later.answer(task, result=Worked(), changed=["a.py"], weakened=(hidden,))
    view = JobView(later.state)
    assert [findings for _, findings in view.weakened] == [(hidden,)]


def test_a_missed_quota_costs_a_round_and_is_not_called_a_failed_check():
    world = CampaignWorld(problems_in(1, 1))
    world.serve()
    missed = {"check_cause": "this change fixes none:", "check_output": "a.py:1: x", "misses_quota": True}
    world.answer(world.agents[0], AnswerKind.SENT_BACK, **missed)
    (again,) = world.agents
    assert again.feedback == ("this change fixes none:\na.py:1: x",)
    assert not again.terms.has_failed_check


def test_revealed_problems_cost_their_agent_no_round():
    world = CampaignWorld(problems_in(1, 1), max_rounds=1)
    world.serve()
    (first,) = world.agents
    world.answer(first, AnswerKind.SENT_BACK, check_output="a.py:1: x", misses_quota=True, has_revealed=True)
    (again,) = world.agents
    assert (again.task_id, again.round, world.state.tally.failed_checks) == (first.task_id, 2, 0)
    assert again.terms.quota.knows_revealed
    assert not first.terms.quota.knows_revealed


def test_a_follow_up_of_a_finished_task_owes_no_fix():
    world = CampaignWorld(problems_in(2, 20))
    world.serve()
    done = world.agents[0]
    world.fixes(done)
    cast(world, MessageSent(task_id=done.task_id, text="add a comment", by="me"))
    (again,) = (task for task in world.agents if task.task_id == done.task_id)
    assert done.terms.quota.claims
    assert not again.terms.quota.claims


def piloted(**fields):
    world = CampaignWorld(problems_in(23, 20), pilot=3, parallel=10, **fields)
    world.serve()
    assert len(world.agents) == 3
    world.now += 60_000
    for task in world.agents:
        world.problems = [one for one in world.problems if one not in world.given(task)]
        landed = Answer(kind=AnswerKind.LANDED, change=world.changes + 1)
        world.changes += 1
        world.say(
            RoundAnswered(
                task_id=task.task_id,
                round=1,
                answer=landed,
                result=Worked(),
                changed=("a.py",),
                usage=Usage(
                    provider="p",
                    model="m",
                    tokens_in=1,
                    tokens_cached=0,
                    tokens_out=1,
                    cost_usd=1.0,
                    prompt_sha256="",
                ),
            )
        )
    world.serve()
    return world


@pytest.mark.extended
def test_a_pilot_publishes_its_work_forecasts_the_rest_and_waits_for_approval():
    world = piloted()
    view = campaign_of(world.state)
    assert (view.pilot, world.doing(), world.proposed, world.state.published.change) == (
        Pilot.WAITING,
        [],
        [],
        3,
    )
    assert (view.left, view.usd_per_problem, view.forecast) == (400, 0.05, Forecast(usd=20.0, seconds=120.0))
    cast(world, RuleAdded(text="Prefer generics", by="me"))
    cast(world, PilotApproved(by="me"))
    world.serve()
    assert [[one.text for one in task.messages] for task in world.agents] == [["Prefer generics"]] * 10


@pytest.mark.extended
def test_a_pilot_that_nobody_approves_ends_and_its_retry_has_none():
    world = piloted(deadline_seconds=CAMPAIGN_SECONDS)
    world.pass_deadline()
    assert world.now < 2 * 86_400_000
    world.closes()
    world.serve()
    world.ended(JobStatus.PARTIAL, "400 of 460 problems left; nobody approved the pilot")
    assert Leftovers(world.state, world.state.spec, {}, (), ()).plan().pilot == 0


def test_a_pilot_that_leaves_nothing_waits_for_nobody():
    world = CampaignWorld(problems_in(2, 20), pilot=3)
    world.play(world.fixes)
    world.ended(JobStatus.SUCCEEDED)


@pytest.mark.extended
def test_what_a_fact_stores_does_not_grow_with_the_finished_tasks(monkeypatch):
    monkeypatch.setattr("codeconvoy.schemas.job.campaign.tasks.REMEMBERED_LISTS", 5)
    world = CampaignWorld(problems_in(130, 20), parallel=2)
    sizes = []
    world._check_counters = lambda: None

    def agent(task):
        before = world.state
        world.fixes(task)
        world.serve()
        stored = dump(before, world.state)
        curve = len(msgspec.msgpack.encode(world.state.campaign.curve))
        sizes.append(sum(map(len, stored.values())) - curve)

    world.play(agent)
    assert max(sizes[100:]) < 1.05 * max(sizes[:10])


def test_a_long_curve_keeps_its_ends_and_its_shape():
    curve = ()
    for second in range(1_000):
        curve = with_point(curve, CountPoint(second, 1_000 - second))
    assert (len(curve) <= MAX_POINTS, curve[0].left, curve[-1].left) == (True, 1_000, 1)
    assert max(later.at - earlier.at for earlier, later in pairwise(curve)) < 30
