"""What users see of a gate."""

from functools import partial

from codeconvoy.orchestrator.ui.cli.terminal.gate import gate_changes, gate_lines
from codeconvoy.orchestrator.views.jobs.gate import queue_places
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job_facts import MergeBegun, Queued, RoundAnswered
from codeconvoy.schemas.job_spec import TaskSpec
from codeconvoy.schemas.proposals import MergeTry
from codeconvoy.schemas.results import Asked, Worked
from codeconvoy.schemas.tasks import EditWork
from codeconvoy.schemas.workspace.state import NEW_GATE, GateState, QueueEntry, RunningCheck
from tests.support.samples.summaries import piped_rows
from tests.support.worlds.job_world import EDITS_ONLY, JobWorld, spec


def test_a_queued_proposal_is_shown_while_it_is_checked_and_after_a_cancel():
    world = JobWorld(spec(files=(), tasks=(TaskSpec(role="agent", goal="Add a cache"),), pipeline=EDITS_ONLY))
    world.imports()
    task = world.one(EditWork)[0].task_id
    world.say(Queued(task_id=task, round=1, proposal=1))
    gate = GateState(
        queue=tuple(QueueEntry(job_id="", task_id=one, round=1, proposal=1, since=0) for one in (task, "b")),
        running=(
            RunningCheck(run_id="r", head=2, tasks=(task,), since=1_000),
            RunningCheck(run_id="old tests", head=2, tasks=(task,), since=2_000),
        ),
        green=2,
        flaky=1,
        flaky_tests=("test_retry",),
    )
    assert list(gate_lines(world.state, gate, 4_000)) == [
        "2 queued, check passes at change 2",
        "checking 1 change (Add a cache), for 3 s",
        "the check has failed and then passed on the same files, 1 time: test_retry",
    ]
    warm = GateState(green=2, first_warm=1)
    assert list(gate_lines(world.state, warm, 0)) == ["0 queued, check passes at change 2, with caches"]
    assert [len(list(gate_changes(world.state, before, gate))) for before in (NEW_GATE, gate)] == [2, 0]
    assert queue_places(gate) == {task: "1 of 2 at the gate, being checked", "b": "2 of 2 at the gate"}
    world.cancel()
    world.answer_voids()
    assert dict(piped_rows(JobView(world.state)))["queued"].endswith(f": convoy task rescue {task[:8]}")


def test_edits_that_the_check_sent_back_count_once_wherever_it_ran():
    tasks = tuple(TaskSpec(role="agent", goal=goal) for goal in "abc")
    world = JobWorld(spec(files=(), tasks=tasks, pipeline=EDITS_ONLY))
    world.imports()
    mended, failed, at_gate = world.waiting()
    for _ in range(2):
        world.answer(mended, result=Worked(failed_turns=2), changed=["a"])
    void = Answer(kind=AnswerKind.VOID, change=1, reason="the check fails")
    world.say(RoundAnswered(task_id=failed.task_id, round=1, answer=void, failed_turns=3))
    world.answer(at_gate, AnswerKind.SENT_BACK, check_output="FAILED")
    assert dict(piped_rows(JobView(world.state)))["sent back"] == "6 changes that broke the check"
    assert world.state.tally.failed_checks == 1


def test_failed_turns_count_once_however_their_round_ends():
    tasks = tuple(TaskSpec(role="agent", goal=goal) for goal in "abcd")
    world = JobWorld(spec(files=(), tasks=tasks, pipeline=EDITS_ONLY))
    world.imports()
    asking, landed, rejected, conflicting = world.waiting()
    world.answer(asking, result=Asked(question="Which?", failed_turns=1))
    for task, turns in ((landed, 2), (rejected, 4)):
        world.say(Queued(task_id=task.task_id, round=1, proposal=turns, failed_turns=turns))
    world.answer(landed, result=Worked(failed_turns=2), changed=["a"])
    begun = partial(MergeBegun, task_id=conflicting.task_id, round=1, proposal=9, after=1, files=("a",))
    world.say(begun(merge=MergeTry(number=1, strategy=Strategy.THREE_WAY), failed_turns=8))
    world.say(begun(merge=MergeTry(number=2, strategy=Strategy.SEMANTIC)))
    for task, output in ((rejected, "FAILED"), (conflicting, "")):
        answer = Answer(kind=AnswerKind.SENT_BACK, change=1, check_output=output)
        world.say(RoundAnswered(task_id=task.task_id, round=1, answer=answer))
    assert world.state.tally.failed_turns == 1 + 2 + 4 + 8
