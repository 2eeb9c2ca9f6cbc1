"""Why a task, a test or a job is not done: the cause is in the job's reason, and no wait is stretched."""

import pytest

from codeconvoy.orchestrator.views.titles import reason_of
from codeconvoy.schemas.job.state_parts.delay_causes import (
    MAX_TROUBLES,
    Trouble,
    cause_of,
    most_frequent,
    noted,
)
from codeconvoy.schemas.job.timing.waits import GRACE_SECONDS, next_wait
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import Pipeline
from codeconvoy.schemas.results import Worked
from codeconvoy.schemas.tasks import EditWork, RunWork, TestWork
from tests.support.worlds.job_world import EDITS_ONLY, JobWorld, spec

NO_FINISH = "openai:gpu:m: the server ended the stream without a finish reason"
TESTED = Pipeline(review=())


def editing(*paths: str, **fields: object) -> JobWorld:
    """A job whose files are being edited."""
    world = JobWorld(spec(**({"pipeline": EDITS_ONLY} | fields)))
    world.imports(*paths)
    return world


def give_up_round(world: JobWorld) -> None:
    """Nobody answers: the deadline passes, and then that of the last call."""
    world.pass_deadline()
    world.pass_deadline()
    world.answer_voids()


# One cause in other words ----------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("open for 12 s more, after 3 failures", "open for 7 s more, after 4 failures"),
        ("no reply within 59.8 s", "no reply within 60.0 s"),
        ("retry in 350ms", "retry in 20ms"),
        ("the projection is at offset 1,204 of 1,310", "the projection is at offset 17 of 1,310"),
        ("request req_011CSHoEeqs5C35K2UUqR7Fy failed", "request req_0a1b2c3d4e5f failed"),
        ("at 2026-12-17T18:03:30Z: away", "at 2026-12-18 09:00:01.5+01:00: away"),
        (
            "task 5f0c81aa-1111-5222-8333-444455556666 waits",
            "task 6ba3f1c6-1111-5222-8333-444455556666 waits",
        ),
        ("limit reached, 98% used", "limit reached, 99.5% used"),
        ("3 of 17 replicas in sync", "4 of 17 replicas in sync"),
        ("object at 0x7fa6d0f4c900 is closed", "object at 0x7fa6d0f4c9aa is closed"),
        ("too  many\nlines", "too many lines"),
    ],
)
def test_figures_that_change_make_no_other_cause(one: str, other: str) -> None:
    assert cause_of(one) == cause_of(other)


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("HTTP 503", "HTTP 429"),
        ("server gpu1 refuses", "server gpu2 refuses"),
        ("127.0.0.1:8080 refuses", "127.0.0.1:8081 refuses"),
        ("no module named 'x2'", "no module named 'x3'"),
        ("", "x"),
    ],
)
def test_other_causes_stay_apart(one: str, other: str) -> None:
    assert cause_of(one) != cause_of(other)


def test_a_cause_counts_once_a_round_and_the_latest_are_kept() -> None:
    found: tuple[Trouble, ...] = ()
    for round_ in (1, 1, 2):
        found = noted(found, f"wait {round_} s", round_)
    assert found == (Trouble(reason="wait 2 s", round=2, rounds=2),)
    for name in "abcdefgh":
        found = noted(found, name, 3)
    assert [one.reason for one in found] == list("abcde")
    assert len(found) == MAX_TROUBLES
    assert noted(found, "a", 3) is found
    assert noted(found, "x", 4)[-1].reason == "x"


def test_the_most_frequent_cause() -> None:
    assert most_frequent(["b", "in 3 s", "in 4 s"]) == ("in 3 s", 2)
    assert most_frequent([]) == ("", 0)


# Tasks -----------------------------------------------------------------------------------------------


def test_a_task_that_is_delayed_to_its_end_names_the_cause() -> None:
    world = editing("a.py")
    for seconds in (30, 12, 5):
        world.delay(world.one(EditWork)[0], f"{NO_FINISH}, next try in {seconds} s")
        give_up_round(world)
    world.ends(JobStatus.FAILED, f"a.py: generator: not done within 10 s, in 3 rounds: {NO_FINISH}")


def test_a_delay_changes_nothing_but_what_is_known_of_the_task() -> None:
    world = editing("a.py")
    task = world.one(EditWork)[0]
    deadline = next_wait(world.state)
    world.delay(task, "away")
    assert (world.one(EditWork)[0], next_wait(world.state)) == (task, deadline)
    assert world.state.tasks[task.task_id].troubles == (Trouble(reason="away", round=1),)
    world.writes(world.one(EditWork))
    assert world.state.tasks[task.task_id].troubles == (), "it is done"


@pytest.mark.parametrize("delayed", [True, False], ids=["delayed", "silent"])
@pytest.mark.parametrize("files", [1, 2, 17])
def test_all_tasks_that_get_no_answer_end_at_the_same_time(files: int, delayed: bool) -> None:
    """One that is given up is no sign that the queue moves: each further one would wait as long again."""
    world = editing(*(f"f{number}.py" for number in range(files)), deadline_seconds=10**6)
    began = world.now
    while world.doing():
        for task in world.waiting() if delayed else ():
            world.delay(task, NO_FINISH)
        give_up_round(world)
    assert world.now - began == 3 * 1000 * (10 + GRACE_SECONDS + GRACE_SECONDS)


def test_a_delayed_task_does_not_wait_for_as_long_as_others_are_answered() -> None:
    world = editing("a.py", "b.py")
    world.delay(world.one(EditWork, "b.py")[0], NO_FINISH)
    world.writes(world.one(EditWork, "a.py"))
    world.pass_deadline()
    assert world.queue[-1].is_last_call


def test_a_job_that_is_out_of_time_names_what_most_of_its_tasks_waited_for() -> None:
    world = editing("a.py", "b.py", "c.py", deadline_seconds=5)
    delays = {"a.py": "no disk", "b.py": f"{NO_FINISH} in 3 s", "c.py": f"{NO_FINISH} in 4 s"}
    for path, reason in delays.items():
        world.delay(world.one(EditWork, path)[0], reason)
    world.pass_deadline()
    world.answer_voids()
    reason = f"not done after 5 s; 2 of 3 open tasks were delayed: generator: {NO_FINISH}"
    world.ends(JobStatus.TIMED_OUT, reason)


def test_a_partial_job_names_the_most_frequent_cause() -> None:
    world = editing("a.py", "b.py", "c.py", "d.py")
    for path, reason in (("a.py", "odd"), ("b.py", "HTTP 401 after 3 s"), ("c.py", "HTTP 401 after 5 s")):
        world.void(world.one(EditWork, path)[0], reason)
    world.writes(world.one(EditWork, "d.py"))
    world.ends(JobStatus.PARTIAL, "1 of 4 files done; b.py and 1 more: generator: HTTP 401 after 3 s")


# Tests -----------------------------------------------------------------------------------------------

MISSING = "no module named urllib3 in the sandbox"


def write_and_run(world: JobWorld, path: str, outcome: str, cause: str = "") -> None:
    """Edit a file, and test it if its job wants that."""
    world.writes(world.one(EditWork, path))
    if "TestWork" in world.doing():
        world.writes(world.one(TestWork))
        world.runs(outcome, cause=cause)
        if outcome != "passed":
            world.reverts()


def test_tests_that_the_sandbox_can_not_run_are_written_once_and_taken_back() -> None:
    world = editing("a.py", pipeline=TESTED)
    write_and_run(world, "a.py", "not_executed", MISSING)
    assert world.state.units["a.py"].reason == f"tests dropped: {MISSING}"
    world.ends(JobStatus.SUCCEEDED, f"1 of 1 files done; tests: 0 of 1 kept: {MISSING}")


def test_after_two_such_runs_no_more_tests_are_written() -> None:
    files = [f"f{number}.py" for number in range(17)]
    world = editing(*files, pipeline=TESTED)
    for path in files:
        write_and_run(world, path, "not_executed", MISSING)
    assert world.state.tally.tests_written == 2
    world.ends(JobStatus.SUCCEEDED, f"17 of 17 files done; tests: 0 of 17 kept: {MISSING}")


def test_one_file_that_the_sandbox_can_not_run_keeps_no_other_from_its_tests() -> None:
    outcomes = {"a.py": "not_executed", "b.py": "passed", "c.py": "not_executed", "d.py": "passed"}
    world = editing(*outcomes, pipeline=TESTED)
    for path, outcome in outcomes.items():
        write_and_run(world, path, outcome, MISSING)
    world.ends(JobStatus.SUCCEEDED, f"tests: 2 of 4 kept: {MISSING}")


def test_dropped_tests_are_not_written_again_when_their_file_has_changed() -> None:
    world = editing("a.py", pipeline=Pipeline())
    world.writes(world.one(EditWork))
    world.votes()
    world.writes(world.one(TestWork))
    world.runs("not_executed", cause=MISSING)
    world.reverts()
    world.closes("a.py")
    world.votes()
    assert world.doing() == []
    world.ends(JobStatus.SUCCEEDED, MISSING)


def test_tests_that_fail_to_the_end_are_dropped_with_their_last_error() -> None:
    world = editing("a.py", pipeline=TESTED, max_rounds=1)
    write_and_run(world, "a.py", "failed", "ValueError: 3")
    reason = "tests: 0 of 1 kept: they fail without the change too: ValueError: 3"
    world.ends(JobStatus.SUCCEEDED, reason)


def test_a_tester_who_writes_nothing_is_named() -> None:
    world = editing("a.py", pipeline=TESTED)
    world.writes(world.one(EditWork))
    world.answer(world.one(TestWork)[0], result=Worked())
    world.ends(JobStatus.SUCCEEDED, "1 of 1 files done; tests: 0 of 1 kept: tester wrote none")
    assert reason_of(world.state, count="") == "tests: 0 of 1 kept: tester wrote none"


def test_a_run_that_can_not_be_done_drops_the_tests_and_not_the_file() -> None:
    world = editing("a.py", pipeline=TESTED)
    world.writes(world.one(EditWork))
    world.writes(world.one(TestWork))
    world.void(world.one(RunWork)[0], "no disk")
    world.reverts()
    world.ends(JobStatus.SUCCEEDED, "1 of 1 files done; tests: 0 of 1 kept: they can't be run: no disk")
