"""The steps of a plan share the user's messages and their agents' notes, and their judges get the plan."""

import pytest
from msgspec.structs import replace

from codeconvoy.orchestrator.actions.continuing.leftovers import Leftovers
from codeconvoy.orchestrator.job_file.plans import planning_problems
from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.job.plan_outline import MAX_CONTRACT_CHARS, MAX_PLANNED_TASKS, MAX_SPEC_CHARS
from codeconvoy.schemas.job.steering.conversations import with_message, without_answer
from codeconvoy.schemas.job.steering.follow_up import follow_up
from codeconvoy.schemas.job_facts import GoalAdded, JobStatus, MessageSent, NoteShared
from codeconvoy.schemas.job_spec import AcceptSpec, Pipeline, TaskSpec
from codeconvoy.schemas.parts.messages import ReviewComment
from codeconvoy.schemas.parts.step_notes import MAX_KEPT_NOTES
from codeconvoy.schemas.results import Asked, Worked
from codeconvoy.schemas.tasks import AddTestsWork, EditWork, ReviewWork
from tests.support.samples.submitted import old_log, submitted
from tests.support.worlds.job_world import EDITS_ONLY, JobWorld, cast, spec

COPY = TaskSpec(role="codex", id="copy", goal="Copy the orders")
INDEX = TaskSpec(role="codex", id="index", goal="Index the orders")
REMOVE = TaskSpec(role="codex", id="remove", goal="Delete orders.csv", needs=("copy",))
SPEC = "Move the orders. All amounts are in cents"
KEEP = "Keep orders.csv"


def plan(*tasks, **fields):
    usual = {"files": (), "goal": SPEC, "tasks": tasks or (COPY, INDEX, REMOVE), "pipeline": EDITS_ONLY}
    return spec(**usual | fields)


def begun(job=None, submit=submitted):
    world = JobWorld(job or plan(), submit)
    world.imports(*(task.path for task in world.state.spec.tasks if task.path))
    return world


def state_of(world, step):
    return next(state for state in world.state.tasks.values() if state.task.goal == step.goal)


def dispatched(world, step):
    """Return the task of a step as its worker has last got it."""
    return next(task for task in reversed(world.queue) if task.goal == step.goal)


def tell(world, step, text=KEEP, **fields):
    cast(world, MessageSent(task_id=state_of(world, step).task.task_id, text=text, by="ann", **fields))


def note(world, step, text):
    world.say(NoteShared(task_id=state_of(world, step).task.task_id, text=text))


def lands(world, step):
    task = state_of(world, step).task
    world.answer(task, result=Worked(delivered=task.last_message), changed=[step.path or f"{step.id}.py"])


def test_an_answer_reaches_a_running_step_and_a_later_one():
    world = begun()
    world.answer(dispatched(world, COPY), result=Asked(question="Also the old ones?"))
    tell(world, COPY)
    (running,) = state_of(world, INDEX).task.messages
    assert "wrote this to the step “copy: Copy the orders”" in str(running)
    assert str(running).endswith(f"Its agent asked: Also the old ones?\nThe user's answer: {KEEP}")
    assert [message.text for message in dispatched(world, COPY).messages] == [KEEP]
    lands(world, COPY)
    assert dispatched(world, REMOVE).messages == (running,)


def test_a_step_that_has_missed_the_message_gets_another_round_and_a_finished_one_does_not():
    world = begun(plan(COPY, INDEX, replace(REMOVE, needs=())))
    lands(world, INDEX)
    missing = dispatched(world, REMOVE)
    tell(world, COPY)
    world.answer(missing, result=Worked(), changed=["orders.csv"])
    assert (dispatched(world, REMOVE).round, dispatched(world, REMOVE).last_message) == (2, 1)
    assert (state_of(world, INDEX).task.round, state_of(world, INDEX).task.messages) == (1, ())


def test_the_same_words_to_two_steps_are_two_decisions():
    world = begun()
    tell(world, COPY, "Yes")
    tell(world, INDEX, "Yes")
    lands(world, COPY)
    assert len(dispatched(world, REMOVE).messages) == 2


def test_an_old_log_shares_no_message():
    world = begun(submit=old_log(without="shares_messages"))
    tell(world, COPY)
    assert state_of(world, INDEX).task.messages == ()


def test_review_comments_and_goals_outside_the_plan_share_nothing():
    world = begun()
    added = TaskSpec(role="codex", goal="Mend a typo")
    cast(world, GoalAdded(text=added.goal, by="ann"))
    tell(world, COPY, comments=(ReviewComment(number=1, text="Rename it"),))
    tell(world, added)
    note(world, added, "A hint")
    assert world.state.notes.entries == ()
    tell(world, COPY, "In cents")
    assert [message.text for message in state_of(world, added).task.messages] == [KEEP]


def test_a_message_beyond_the_limit_is_refused_for_its_own_step_too():
    world = begun()
    for number in range(15):
        tell(world, COPY, f"{number} {'x' * 5_000}")
    assert len(world.state.notes.entries) == state_of(world, COPY).task.last_message == 11


def test_an_agents_note_reaches_later_steps_once_and_causes_no_round():
    world = begun()
    note(world, COPY, "Ids are\nstrings")
    note(world, COPY, "Ids are\nstrings")
    lands(world, INDEX)
    lands(world, COPY)
    (shared,) = dispatched(world, REMOVE).notes
    assert str(shared).endswith("“copy: Copy the orders”, not from the user: Ids are strings")
    assert [state_of(world, step).task.round for step in (COPY, INDEX)] == [1, 1]
    assert dispatched(world, REMOVE).messages == ()


def test_only_the_latest_notes_are_kept_but_all_decisions():
    world = begun()
    tell(world, COPY)
    for number in range(MAX_KEPT_NOTES + 1):
        note(world, INDEX, str(number))
    assert [one.text for one in world.state.notes.entries] == [KEEP, *map(str, range(1, MAX_KEPT_NOTES + 1))]


def test_a_retry_keeps_both_and_repeats_no_message():
    world = begun(plan(max_rounds=1))
    tell(world, INDEX)
    note(world, INDEX, "Ids are strings")
    lands(world, INDEX)
    world.void(dispatched(world, COPY))
    world.ends(JobStatus.PARTIAL)
    again = begun(Leftovers(world.state, world.state.spec, {}, (), ()).plan())
    lands(again, COPY)
    assert len(state_of(again, COPY).task.messages) == 1
    assert (len(dispatched(again, REMOVE).messages), len(dispatched(again, REMOVE).notes)) == (1, 1)


@pytest.mark.parametrize("is_answered", [True, False])
def test_an_answer_after_the_jobs_end_reaches_the_steps_that_it_unblocks(is_answered):
    world = begun(plan(COPY, REMOVE))
    world.answer(dispatched(world, COPY), result=Asked(question="Also the old ones?"))
    asking = state_of(world, COPY)
    sent = MessageSent(task_id=asking.task.task_id, text=KEEP, by="ann")
    again = begun(
        follow_up(world.state, [with_message(asking, sent) if is_answered else without_answer(asking)])
    )
    lands(again, COPY)
    assert [KEEP in message.text for message in dispatched(again, REMOVE).messages] == [True] * is_answered


def test_a_step_gets_the_outline_and_the_contract_of_its_start():
    world = begun(plan(contract="load() returns a list"))
    assert "load() returns a list" in dispatched(world, COPY).plan
    job = world.state.spec
    revised = replace(job, contract="load() returns a set", outline=(*job.outline, "4. Add a log"))
    world.state = replace(world.state, spec=revised)
    lands(world, COPY)
    told = dispatched(world, REMOVE).plan
    assert ("returns a set" in told, "returns a list" in told, "4. Add a log" in told) == (True, False, True)


def test_a_step_knows_which_steps_run_beside_it_and_which_are_checked_with_it():
    world = begun(plan(replace(COPY, together="store"), replace(INDEX, together="store"), REMOVE))
    told = dispatched(world, COPY).plan
    assert "so your files lack them: “index”." in told
    assert "only together with “index”." in told
    lands(world, INDEX)
    lands(world, COPY)
    assert "same time" not in dispatched(world, REMOVE).plan
    assert "together" not in dispatched(world, REMOVE).plan


@pytest.mark.parametrize(
    ("accept", "kind"), [({"reviewers": ("critic",)}, ReviewWork), ({"tester": "critic"}, AddTestsWork)]
)
def test_a_judge_gets_the_spec_the_plan_the_contract_and_the_decisions(accept, kind):
    world = begun(plan(accept=AcceptSpec(**accept), contract="load() returns a list"))
    tell(world, INDEX)
    note(world, INDEX, "Ids are strings")
    world.answer(state_of(world, COPY).task, AnswerKind.HELD, held=1)
    task, _ = world.one(kind)
    for part in ("“copy: Copy the orders”", SPEC, REMOVE.goal, "returns a list", "Ids are strings", KEEP):
        assert (task.goal + task.plan).count(part) == 1, part


def test_a_step_with_a_path_keeps_the_plan_from_nobody_and_its_reviewer_gets_its_goal():
    on_file = replace(COPY, path="a.py", goal="Copy the orders\n\nKeep their ids")
    world = begun(plan(on_file, INDEX, pipeline=Pipeline(generate=(), review=("critic",), test=())))
    assert SPEC in dispatched(world, INDEX).plan
    assert SPEC in dispatched(world, on_file).plan
    tell(world, INDEX)
    lands(world, on_file)
    task, _ = world.one(ReviewWork)
    assert (task.goal, on_file.goal in task.plan, KEEP in task.plan) == (SPEC, True, True)


@pytest.mark.extended
def test_the_steps_of_a_plan_that_is_too_long_to_list_get_its_spec():
    steps = [TaskSpec(role="codex", goal=f"Port {number}") for number in range(MAX_PLANNED_TASKS + 1)]
    world = begun(plan(*steps))
    assert all(SPEC in task.plan for task in world.queue if isinstance(task.work, EditWork))


@pytest.mark.parametrize(("field", "limit"), [("goal", MAX_SPEC_CHARS), ("contract", MAX_CONTRACT_CHARS)])
def test_a_shared_text_arrives_whole_or_is_refused(field, limit):
    longest = plan(COPY, **{field: "x" * limit})
    assert list(planning_problems(longest, {})) == []
    assert "x" * limit in dispatched(begun(longest), COPY).plan
    (problem,) = planning_problems(plan(**{field: "x" * (limit + 1)}), {})
    assert problem.field == field


def test_a_campaign_has_no_contract():
    (problem,) = planning_problems(plan(until="ruff check", contract="Use ids"), {})
    assert problem.field == "contract"
