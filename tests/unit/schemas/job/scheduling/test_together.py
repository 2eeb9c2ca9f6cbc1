"""Tasks that only work together: they wait for each other, and land as one change."""

import pytest

from codeconvoy.orchestrator.views.tasks.waiting import wait_of
from codeconvoy.schemas.answers import AnswerKind, Misfit
from codeconvoy.schemas.job import fold
from codeconvoy.schemas.job.planning.turns import return_failed_sets
from codeconvoy.schemas.job.scheduling.task_graph import order_problems
from codeconvoy.schemas.job.scheduling.together import (
    MAX_SETBACKS,
    FailedSet,
    list_failed_sets,
    return_set,
)
from codeconvoy.schemas.job.state import TaskState, TaskStatus
from codeconvoy.schemas.job.state_parts.features import NEVER
from codeconvoy.schemas.job.step import Step
from codeconvoy.schemas.job_facts import JobStatus, MessageSent, StopRequested
from codeconvoy.schemas.job_spec import TaskSpec
from codeconvoy.schemas.results import Asked, Imported, Worked
from codeconvoy.schemas.tasks import EditWork, ImportWork, JoinWork, Task
from tests.support.worlds.job_world import JobWorld, cast, spec

JOINT = 900
"""The offset of a held joint change."""


def member(name: str, *needs: str, together: str = "port", **fields) -> TaskSpec:
    return TaskSpec(role="coder", goal=name, id=name, needs=needs, together=together, **fields)


class SetWorld(JobWorld):
    """A job with the set a, b and c. The offset of a part is the code of its task's name."""

    def __init__(self, *further: TaskSpec, has_gate: bool = True, **fields) -> None:
        tasks = (*(member(name, writes=(name,)) for name in "abc"), *further)
        super().__init__(spec(files=(), tasks=tasks, check="make", **fields))
        self.answer(self.one(ImportWork)[0], result=Imported(commit="c0ffee", files=(), has_gate=has_gate))
        self.passes_preflight()

    def __getitem__(self, name: str) -> TaskState:
        return next(state for state in self.state.tasks.values() if state.name == name)

    @property
    def working(self) -> str:
        return "".join(sorted(task.goal for task in self.waiting() if isinstance(task.work, EditWork)))

    @property
    def join(self) -> Task:
        return self.one(JoinWork)[0]

    def statuses(self) -> set[TaskStatus]:
        return {self[name].status for name in "abc"}

    def proposes(self, names: str) -> None:
        for name in names:
            self.answer(self[name].task, AnswerKind.HELD, Worked(summary=name), held=ord(name))

    def fails_check(self, **flags) -> None:
        self.answer(self.join, AnswerKind.SENT_BACK, check_output="E: 1 != 2", check_cause="test_x", **flags)

    def lands(self, join: Task | None = None) -> None:
        self.answer(join or self.join, result=Worked(), changed=("a", "b", "c"))

    def stops(self, name: str) -> None:
        cast(self, StopRequested(task_id=self[name].task.task_id, by="me"))


@pytest.mark.parametrize(
    ("tasks", "field", "text"),
    [
        ([member("a"), member("b", "a")], "needs", "can't need each other"),
        (
            [member("a"), member("x", "a", together=""), member("b", "x")],
            "needs",
            "to need one is to need all",
        ),
        (
            [member("a"), member("b", "c"), member("c", together="2"), member("d", "a", together="2")],
            "needs",
            "cycle",
        ),
        ([member("a", path="f.py")], "together", "name the file in `writes`"),
        ([member("a", together="a b")], "together", "not a valid name"),
    ],
)
def test_a_set_that_would_wait_for_ever_is_refused(tasks, field, text):
    (problem,) = order_problems(tasks)
    assert problem.field.endswith(field)
    assert text in str(problem)


def test_a_set_may_need_other_tasks_and_be_needed():
    tasks = [member("x", together=""), member("a", "x"), member("b"), member("y", "a", together="")]
    assert not list(order_problems(tasks))


def test_without_a_gate_each_task_lands_by_itself():
    world = SetWorld(has_gate=False)
    assert not world["a"].task.terms.together


def test_members_wait_without_an_agent_or_a_deadline_and_land_as_one():
    world = SetWorld(member("d", "b", together=""), parallel=1)
    world.proposes("a")
    assert (world.working, world["a"].deadline) == ("b", NEVER)
    assert wait_of(world.state, world["a"]).reason == "waits to be checked with b, c"
    world.proposes("bc")
    assert (world.join.role, world.join.work.parts) == ("runner", tuple(b"abc"))
    assert wait_of(world.state, world["b"]).reason == "being checked with the rest of port"
    world.lands()
    assert (world.statuses(), world.working) == ({TaskStatus.DONE}, "d")
    assert (world["b"].result.summary, world["b"].joint.landed_in) == ("b", world["a"].task.task_id)
    assert (world["a"].task.writes, world["a"].joint.landed_in) == (("a", "b", "c"), "")
    assert not world["b"].task.terms.together  # a follow-up is checked by itself


def test_after_a_failed_check_all_mend_on_the_joint_change():
    world = SetWorld()
    world.proposes("abc")
    offset = world.join.round  # see `JobWorld.answer`
    world.fails_check()
    assert world.working == "abc"
    for task in world.waiting():
        assert (task.stacked_on, task.terms.has_failed_check) == ((offset,), True)
        assert "fail the check: test_x\nE: 1 != 2\n" in task.feedback[-1]


def test_only_the_members_with_advice_mend_and_the_others_keep_their_parts(monkeypatch):
    monkeypatch.setattr(fold, "PASSES", tuple(one for one in fold.PASSES if one is not return_failed_sets))
    world = SetWorld()
    world.proposes("abc")
    world.fails_check()
    a, b, c = (world[name].task.task_id for name in "abc")
    assert (list_failed_sets(world.state), world.doing()) == ([FailedSet("port", (a, b, c), "E: 1 != 2")], [])
    assert "has failed" in wait_of(world.state, world["a"]).reason
    step = Step(world.state)
    return_set(step, "port", {b: "Await the call."})
    world.state, (dispatch,) = step.finish()
    world.carry_out(dispatch)
    assert (world.working, list_failed_sets(world.state)) == ("b", [])
    assert "Await the call." in dispatch.task.feedback[-1]
    world.answer(dispatch.task, AnswerKind.HELD, Worked(), held=500)
    assert world.join.work.parts == (ord("a"), 500, ord("c"))


def test_a_member_that_adds_nothing_keeps_its_part():
    world = SetWorld()
    world.proposes("abc")
    world.fails_check()
    world.proposes("ac")
    world.answer(world["b"].task, result=Worked())
    assert world.join.work.parts == tuple(b"abc")


@pytest.mark.parametrize(("flags", "checks"), [({}, 3), ({"is_free": True}, 4), ({"is_overdue": True}, 4)])
def test_a_set_that_keeps_failing_ends_after_max_rounds(flags, checks):
    world = SetWorld(member("d", "b", together=""), max_rounds=3)
    for number in range(checks):
        assert world.working == "abc"
        world.proposes("abc")
        world.fails_check(**({} if number else flags))
    assert (world.statuses(), world["d"].status) == ({TaskStatus.FAILED}, TaskStatus.SKIPPED)
    assert "test_x" in world["c"].reason


def test_a_member_whose_part_conflicts_reworks_it_for_free_on_the_other_parts():
    world = SetWorld(max_rounds=1)
    world.proposes("abc")
    misfit = Misfit(task_id=world["b"].task.task_id, reason="both changed f")
    world.answer(world.join, AnswerKind.HELD, held=JOINT, misfits=(misfit,))
    (task,) = world.waiting()
    assert (task.goal, task.stacked_on, task.was_overtaken) == ("b", (JOINT,), True)


def test_a_joint_change_that_conflicts_with_the_head_is_joined_again_but_not_for_ever():
    world = SetWorld(max_rounds=1)
    world.proposes("abc")
    for _ in range(MAX_SETBACKS + 1):
        world.send_back(world.join)
    assert world.statuses() == {TaskStatus.FAILED}


def test_a_refused_joint_change_fails_the_set():
    world = SetWorld()
    world.proposes("abc")
    world.answer(world.join, AnswerKind.REFUSED, reason="too large")
    assert {world[name].reason for name in "abc"} == {"the parts of 'port' can't land as one: too large"}


def test_the_rest_is_checked_without_a_member_that_has_failed():
    world = SetWorld()
    world.proposes("ac")
    world.void(world["b"].task)
    assert world.join.work.parts == tuple(b"ac")


def test_a_waiting_set_does_not_keep_a_question_open():
    world = SetWorld()
    world.proposes("ac")
    world.answer(world["b"].task, result=Asked(question="Which?", is_blocker=True))
    assert world.join.work.parts == tuple(b"ac")


@pytest.mark.parametrize(("stopped", "rest"), [("a", b"bc"), ("b", b"ac")])
def test_a_stop_takes_the_joint_change_back(stopped, rest):
    world = SetWorld()
    world.proposes("abc")
    world.stops(stopped)
    assert world.proposed[0].task_id == world["a"].task.task_id
    world.answer_voids()
    assert (world[stopped].status, world.join.work.parts) == (TaskStatus.CANCELLED, tuple(rest))


def test_a_member_whose_stop_comes_too_late_is_done():
    world = SetWorld()
    world.proposes("abc")
    join = world.join
    world.stops("b")
    world.lands(join)
    assert world.statuses() == {TaskStatus.DONE}


def test_a_message_takes_the_joint_change_back_and_reaches_a_waiting_member():
    world = SetWorld(max_rounds=1)
    world.proposes("abc")
    cast(world, MessageSent(task_id=world["b"].task.task_id, text="Keep f.", by="me"))
    assert world.working == ""
    world.answer_voids()
    assert world.working == "b"
    world.proposes("b")
    world.lands()


def test_a_cancel_ends_the_waiting_members():
    world = SetWorld()
    world.proposes("abc")
    world.cancel()
    world.answer_voids()
    assert world.statuses() == {TaskStatus.CANCELLED}
    world.ends(JobStatus.CANCELLED)
