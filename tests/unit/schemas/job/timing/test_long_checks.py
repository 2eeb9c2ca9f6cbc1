"""While a runner reports a check, the default deadlines of its job move. A user's limits don't."""

import pytest

from codeconvoy.schemas.job.state import TaskStatus
from codeconvoy.schemas.job.timing.waits import due_facts
from codeconvoy.schemas.job_facts import CheckRunning, Heartbeat, JobStatus, TasksWaiting
from codeconvoy.schemas.job_spec import JOB_SECONDS
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import CheckWork, GateWork, ImportWork
from tests.support.samples.submitted import old_log, submitted
from tests.support.worlds.begun_jobs import answer_import, at_work, goal_spec, task_state
from tests.support.worlds.job_world import JobWorld

DEFAULTS = {"check": "make", "task_deadline_seconds": 0, "deadline_seconds": JOB_SECONDS}
RUNNING = CheckRunning()


def wait(world: JobWorld, hours: int, *reports) -> None:
    for _ in range(3 * hours):
        world.now += 20 * 60_000
        world.say(Heartbeat(at=world.now), *reports)
        world.say(*due_facts(world.state, world.now))


def queued(**fields) -> JobWorld:
    world, task = at_work(2, has_gate=True, **DEFAULTS | fields)
    world.answer(world.waiting()[1], result=Worked(), changed=["a"])
    world.queues(task)
    return world


def limits_of_gate(world: JobWorld) -> tuple[int, int]:
    gate = world.one(ImportWork)[1].gate
    return gate.seconds, gate.quiet_seconds


def test_a_command_gets_six_hours_unless_it_stalls_or_the_user_has_set_a_limit():
    assert limits_of_gate(JobWorld(goal_spec(**DEFAULTS))) == (6 * 3_600, 2_400)
    assert limits_of_gate(JobWorld(goal_spec(check="make", task_deadline_seconds=3_600))) == (2_400, 0)


def test_an_old_log_keeps_its_limits():
    world = JobWorld(goal_spec(**DEFAULTS), old_log(without="waits_for_checks"))
    assert limits_of_gate(world) == (2_400, 0)
    wait(world, 3, TasksWaiting(role="git"), TasksWaiting(role="runner", waited_ms=1))
    assert world.state.ends_as is JobStatus.TIMED_OUT


def test_a_queued_change_waits_for_a_running_check_without_a_complaint():
    world = queued()
    wait(world, 5, RUNNING)
    assert world.state.ends_as is None
    assert sum(isinstance(task.work, GateWork) for task in world.queue) == 1


def test_a_queued_change_waits_for_the_checks_of_other_jobs():
    world = queued()
    wait(world, 5, TasksWaiting(role="runner", waited_ms=1))
    assert world.state.ends_as is None


@pytest.mark.parametrize("reports", [(), (TasksWaiting(role="runner"),)])
def test_the_job_ends_once_no_check_runs(reports):
    world = queued()
    wait(world, 5, RUNNING)
    wait(world, 2, *reports)
    assert world.state.ends_as is JobStatus.TIMED_OUT


def test_a_users_limit_of_the_job_holds():
    world = queued(deadline_seconds=3_000)
    wait(world, 1, RUNNING)
    assert world.state.ends_as is JobStatus.TIMED_OUT


def test_a_gate_that_never_decides_ends_its_job_after_two_days():
    world = queued()
    wait(world, 49, RUNNING)
    assert world.state.ends_as is None
    wait(world, 2, RUNNING)
    assert world.state.ends_as is JobStatus.TIMED_OUT


@pytest.mark.parametrize(("round_seconds", "is_awaited"), [(0, True), (3_600, False)])
def test_the_last_check_outlasts_only_a_default_round(round_seconds, is_awaited):
    world, task = at_work(has_gate=True, **DEFAULTS | {"task_deadline_seconds": round_seconds})
    world.answer(task, result=Worked(), changed=["a"])
    world.imports_again()
    world.closes()
    check, _ = world.one(CheckWork)
    wait(world, 3, RUNNING)
    state = world.state.tasks[check.task_id]
    assert (state.status is TaskStatus.DISPATCHED and not state.troubles) is is_awaited
    assert (check.time_limit > 3 * 3_600) is is_awaited


def test_a_report_moves_the_deadline_of_a_queued_change_but_not_that_of_a_working_agent():
    world, task = at_work(2, has_gate=True, **DEFAULTS)
    working = world.waiting()[1]
    world.queues(task)
    world.say(*due_facts(world.state, world.now))
    before = task_state(world, working).deadline
    world.now += 20 * 60_000
    world.say(Heartbeat(at=world.now), RUNNING)
    assert task_state(world, working).deadline == before > 0
    assert task_state(world, task).deadline == world.now + 1_000 * world.state.spec.round_seconds


def test_the_two_days_of_a_gate_count_from_its_first_report_and_not_from_1970():
    world = JobWorld()
    world.now = 1_800_000_000_000
    world.say(submitted(goal_spec(**DEFAULTS)))
    answer_import(world, has_gate=True)
    world.queues(world.waiting()[0])
    wait(world, 5, RUNNING)
    assert world.state.ends_as is None
