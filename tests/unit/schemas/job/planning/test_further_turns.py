"""A planner owns its request until that is met."""

import pytest
from msgspec.structs import replace

from codeconvoy.orchestrator.actions.continuing.leftovers import Leftovers
from codeconvoy.orchestrator.job_file.loading import roles_asked
from codeconvoy.schemas import ids
from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.job.planning.turns import MAX_TURNS
from codeconvoy.schemas.job.planning.width import width_of
from codeconvoy.schemas.job_facts import JobStatus, PilotApproved, RuleAdded, StopRequested, TaskDropped
from codeconvoy.schemas.job_spec import Budget, HumanSpec
from codeconvoy.schemas.parts.plan_records import PlanRevision, PlanVerdict
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import JoinWork, PlanWork
from tests.support.samples.submitted import old_log
from tests.support.worlds.job_world import cast
from tests.support.worlds.plan_world import PlanWorld, planned, step


def test_a_job_succeeds_when_its_planner_has_nothing_to_add():
    world = planned(step("a"), step("b"))
    first = world.state.planning.turns[0]
    world.lands("a", did="Wrote a.py")
    assert world.doing() == ["EditWork"]
    world.lands("b")
    assert world.one(PlanWork)[1].continues == (first,)
    assert (world.progress.is_final, world.progress.contract) == (True, "cents")
    assert world.progress.steps[0].detail == "Did: Wrote a.py"
    world.revises()
    world.ends(JobStatus.SUCCEEDED, "2 of 2 tasks done")
    assert (world.state.planning.verdict, world.state.planning.revisions) == (
        PlanVerdict(remarks="my reason"),
        (),
    )


def test_one_complete_step_needs_no_further_turn():
    world = planned(step("a"), check="make")
    world.lands("a")
    world.checks()
    assert world.state.planning.turn_count == 0
    assert world.state.planning.verdict == PlanVerdict()


def test_one_step_with_a_failing_check_goes_to_the_planner():
    world = planned(step("a"), check="make")
    world.lands("a")
    world.counts(3)
    (check,) = world.progress.checks
    assert (check.passed, check.output, check.counts.passed) == (False, "FAILED test_a", 3)


def test_old_logs_have_no_further_turns():
    world = planned(step("a"), step("b"), submit=old_log(without="continues_plans"))
    world.lands("a", "b")
    world.ends(JobStatus.SUCCEEDED)


def test_a_missing_requirement_becomes_a_step_and_a_revision():
    world = planned(step("a"), step("b"))
    world.lands("a", "b")
    world.revises(step("c", "a"), contract="euros")
    assert world.state.planning.revisions == (PlanRevision(number=1, reason="my reason", added=("c",)),)
    brief = world.waiting()[0].work.plan
    assert "3. c: Add c (after a)" in brief
    assert "euros" in brief
    world.lands("c", did="Wrote c.py")
    assert [bool(status.detail) for status in world.progress.steps] == [False, False, True]
    world.revises()
    world.ends(JobStatus.SUCCEEDED, "3 of 3")


@pytest.mark.parametrize("report", [{"is_incomplete": True}, {"further_work": ("Refunds",)}])
def test_news_of_a_step_wakes_the_planner_while_others_go_on(report):
    world = planned(step("a"), step("b"), step("c"), step("d"))
    world.lands("a", **report)
    assert not world.progress.is_final
    world.lands("b", **report)
    world.fails("c")
    assert world.doing() == ["EditWork", "PlanWork"]
    world.revises()
    assert world.state.planning.turn_count == 2, "both share the next turn"
    world.revises()
    assert world.doing() == ["EditWork"]


@pytest.mark.parametrize(("added", "left"), [((step("d"),), ()), ((), ("Refunds",))])
def test_further_work_is_shown_until_the_planner_acts_on_it(added, left):
    world = planned(step("a"), step("b"), step("c"))
    world.lands("a", further_work=("Refunds",))
    world.lands("b", further_work=("Taxes",))  # during the planner's turn
    world.revises(*added)
    assert [world.task(name).report.further_work for name in "ab"] == [left, ("Taxes",)]


def test_a_message_continues_a_failed_step_and_those_that_need_it():
    world = planned(step("a"), step("b", "a"))
    world.fails("a")
    assert world.states == {"a": "failed", "b": "skipped"}
    assert "it has crashed" in world.progress.steps[0].detail
    world.revises(messages={"a": "Use cents"})
    assert world.states == {"a": "running", "b": "waiting"}
    assert str(world.task("a").messages[-1]).startswith("A message from the agent that has planned")
    assert world.task("b").messages == ()


def test_a_message_continues_an_incomplete_step():
    world = planned(step("a"))
    world.lands("a", is_incomplete=True)
    world.revises(messages={"a": "Finish it"})
    assert world.state.planning.revisions[0].messaged == ("a",)
    world.lands("a")
    world.revises()
    world.ends(JobStatus.SUCCEEDED)


def test_a_new_step_replaces_a_failed_one_in_its_chain():
    world = planned(step("a"), step("b", "a"), step("c", "b"))
    world.fails("a")
    world.revises(step("a2"), step("b", "a2"), withdrawn=("a",))
    assert world.states == {"a": "withdrawn", "b": "waiting", "c": "waiting", "a2": "running"}
    for name in ("a2", "b", "c"):
        assert [task.goal for task in world.waiting()] == [f"Add {name}"]
        assert "a: Add a" not in world.waiting()[0].work.plan
        world.lands(name)
    world.revises()
    world.ends(JobStatus.SUCCEEDED, "3 of 3 tasks done")


def test_steps_that_wait_for_an_agent_are_withdrawn_or_get_needs():
    world = planned(step("a"), step("b"), step("c"), step("d"), parallel=1)
    world.fails("a")
    assert world.doing() == ["PlanWork"], "the planner goes first"
    world.revises(step("c", "d"), withdrawn=("a", "b"))
    assert world.states == {"a": "withdrawn", "b": "withdrawn", "c": "waiting", "d": "running"}


def test_a_rewrite_that_comes_too_late_is_a_message():
    world = planned(step("a"), step("b"), step("c", "b"))
    world.fails("a")
    world.lands("b")
    world.revises(replace(step("c"), goal="Add c in cents"), withdrawn=("b",))
    assert world.task("c").messages[-1].text.endswith("Add c in cents")
    assert world.state.planning.revisions == (PlanRevision(number=1, reason="my reason", messaged=("c",)),)


@pytest.mark.parametrize(
    ("changes", "status", "reason"),
    [
        ({}, JobStatus.PARTIAL, "it has crashed; a is incomplete"),
        ({"is_met": True}, JobStatus.SUCCEEDED, "1 of 1 tasks done"),
        ({"is_met": True, "missing": "refunds"}, JobStatus.PARTIAL, "the request is not met: refunds"),
    ],
)
def test_the_verdict_on_undone_steps(changes, status, reason):
    world = planned(step("a"), step("b"))
    world.lands("a", is_incomplete=True)
    world.revises()
    world.fails("b")
    world.revises(**changes)
    world.ends(status, reason)


def test_a_failing_check_outweighs_met():
    world = planned(step("a"), step("b"), check="make", gate=False)
    world.lands("a", "b")
    world.counts(3)
    world.revises(is_met=True)
    world.closes()
    world.counts(3)
    world.publishes()
    world.ended(JobStatus.PARTIAL, "the check fails, and the planner has added no step")


def test_a_job_without_a_verdict_is_partial():
    world = planned(step("a"), step("b"))
    world.lands("a", "b")
    world.void(world.one(PlanWork)[0], "it has crashed")
    world.ends(JobStatus.PARTIAL, "the planner has given no verdict: it has crashed")


def test_two_revisions_without_progress_end_the_job():
    world = planned(step("a"), step("b"))
    world.lands("a")
    world.fails("b")
    for _ in range(2):
        world.revises(messages={"b": "Again"})
        world.fails("b")
    world.ends(JobStatus.PARTIAL, "2 revisions of the plan in a row have brought no progress")


def test_changes_that_make_no_further_test_pass_are_no_progress():
    world = planned(step("a"), check="make", gate=False)
    world.lands("a")
    for passed in (3, 4, 4):
        world.counts(passed)
        world.revises(messages={"a": "Again"})
        world.lands("a")
    world.counts(4)
    assert "no progress" in world.state.planning.verdict.missing


def test_the_turns_are_limited():
    world = planned(step("a"), step("b"))
    world.lands("a", "b")
    for _ in range(MAX_TURNS):
        world.revises(messages={"a": "More"})
        world.lands("a")
    world.ends(JobStatus.PARTIAL, f"has had its {MAX_TURNS} turns")


def test_the_users_decisions_stand():
    world = planned(step("a"), step("b"), step("c"), step("d"), human=HumanSpec(at_terminal=True))
    cast(world, PilotApproved(by="ann", question=1, tasks=(step("a"), step("b"), step("c")), contract=""))
    world.lands("a")
    world.say(TaskDropped(task_id=world.task("a").task_id, round=1, by="ann"))
    cast(world, StopRequested(task_id=world.task("b").task_id, by="ann"))
    world.answer_voids()
    assert world.doing() == ["EditWork"]
    world.lands("c")
    declined = [status.id for status in world.progress.steps if status.state == "declined"]
    assert (declined, world.progress.contract) == (["d", "a", "b"], "")
    world.revises(step("d"), step("b"), replace(step("a"), id="a2"), messages={"a": "Again", "b": "Again"})
    world.ends(JobStatus.SUCCEEDED)


def test_a_plan_whose_steps_the_user_has_all_stopped_is_cancelled():
    world = planned(step("a"))
    cast(world, StopRequested(task_id=world.task("a").task_id, by="ann"))
    world.answer_voids()
    world.ends(JobStatus.CANCELLED)


def test_a_message_to_the_job_during_the_final_turn_gets_another_turn():
    world = planned(step("a"), step("b"))
    world.lands("a", "b")
    cast(world, RuleAdded(text="Also add refunds", by="ann"))
    world.revises()
    assert "Also add refunds" in world.progress.notes[0]
    world.revises()
    world.ends(JobStatus.SUCCEEDED)


def test_a_revision_after_a_cancel_starts_nothing():
    world = planned(step("a"), step("b"))
    world.lands("a", "b")
    world.cancel()
    world.revises(step("c"))
    world.ends(JobStatus.CANCELLED)
    assert list(world.states) == ["a", "b"]


def failed_set():
    world = planned(step("a", together="async"), step("b", together="async"), check="make")
    for offset, name in enumerate("ab", 10):
        world.answer(world.task(name), AnswerKind.HELD, result=Worked(), held=offset)
    world.answer(world.one(JoinWork)[0], AnswerKind.SENT_BACK, check_output="FAILED test_b")
    return world


@pytest.mark.parametrize(("messages", "asked"), [({"b": "Await it"}, ["Add b"]), ({}, ["Add a", "Add b"])])
def test_the_planner_chooses_who_mends_a_set(messages, asked):
    world = failed_set()
    assert world.doing() == ["PlanWork"]
    assert (world.progress.checks[0].steps, world.progress.checks[0].output) == (("a", "b"), "FAILED test_b")
    world.revises(messages=messages)
    assert [task.goal for task in world.waiting()] == asked
    assert ("Await it" in world.waiting()[-1].feedback[-1]) == bool(messages)


def test_a_step_that_joins_a_failed_set_sends_nobody_back():
    world = failed_set()
    world.revises(step("c", together="async"))
    assert [(task.goal, task.terms.together) for task in world.waiting()] == [("Add c", "async")]


def test_a_retry_continues_the_planner():
    world = planned(step("a"), step("b"))
    world.lands("a")
    world.fails("b")
    world.revises()
    world.ends(JobStatus.PARTIAL)
    job = Leftovers(world.state, world.state.spec, {}, (), ()).plan()
    assert roles_asked(job) == ("codex",)
    retry = PlanWorld(job)
    retry.lands("b")
    assert retry.one(PlanWork)[1].continues == world.state.planning.turns
    assert [(status.id, status.is_earlier) for status in retry.progress.steps] == [("a", True), ("b", False)]
    retry.revises(step("c"))
    assert "1. a: Add a\n2. b: Add b\n3. c: Add c" in retry.waiting()[0].work.plan


def test_a_message_to_an_ended_job_goes_to_its_planner():
    world = planned(step("a"), step("b"))
    cast(world, StopRequested(task_id=world.task("b").task_id, by="ann"))
    world.answer_voids()
    world.lands("a")
    world.revises()
    world.ends(JobStatus.SUCCEEDED)
    cast(world, RuleAdded(text="Also add refunds", by="ann"))
    (started,) = world.follow_ups
    assert started.job_id == ids.job_id(ids.retry_key(world.state.job_id).encode(), 0, 0)
    retry = PlanWorld(started.spec)
    assert retry.doing() == ["PlanWork"]
    assert "Also add refunds" in retry.progress.notes[0]
    assert {status.id: status.state for status in retry.progress.steps} == {"a": "done", "b": "declined"}


@pytest.mark.parametrize(
    ("fields", "slots", "width"),
    [
        ({}, 0, 4),
        ({}, 12, 12),
        ({"parallel": 5}, 8, 5),
        ({"parallel": 5}, 3, 3),
        ({"budget": Budget(usd=1)}, 8, 1),
    ],
)
def test_the_width_is_what_the_job_the_workers_and_the_budget_allow(fields, slots, width):
    assert width_of(planned(step("a"), **fields).state, slots) == width


def test_a_rewritten_step_leaves_its_set_and_gets_its_new_files():
    members = (step(name, "a", together="async") for name in "bc")
    world = planned(step("a"), step("d"), *members, check="make")
    world.lands("d", further_work=("Refunds",))
    world.revises(step("b", "a", writes=("b/**",)))
    assert world.state.sets["async"].members == (world.task("c").task_id,)
    assert (world.task("b").work.writes, world.task("d").report.further_work) == (("b/**",), ())


def test_a_message_to_a_step_that_the_user_has_stopped_is_no_revision():
    world = planned(step("a"), step("b"), step("c"))
    world.lands("a", further_work=("Refunds",))
    cast(world, StopRequested(task_id=world.task("b").task_id, by="ann"))
    world.revises(messages={"b": "Go on"})
    assert (world.state.planning.revisions, world.task("b").messages) == ((), ())
