"""A message takes a proposal out of the gate's queue."""

import pytest

from codeconvoy.orchestrator.actions.continuing.continuation import Continuation
from codeconvoy.orchestrator.ui.cli.terminal.tasks import task_lines
from codeconvoy.orchestrator.views.jobs.job_view import JobView
from codeconvoy.orchestrator.views.results.inbox import goals_now
from codeconvoy.orchestrator.views.tasks.waiting import Observations
from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job.steering.conversations import with_message
from codeconvoy.schemas.job.steering.follow_up import follow_up
from codeconvoy.schemas.job_facts import MergeBegun, MessageSent, Queued
from codeconvoy.schemas.proposals import MergeTry, Void
from codeconvoy.schemas.results import Worked
from codeconvoy.workers.coding.turns.activities import Activity
from tests.support.worlds.steered_job import SteeredJob, goal


@pytest.fixture
def job():
    return SteeredJob(goal("a"), goal("b"))


def queue(job, delivered=0):
    task = job["a"].task
    job.say(Queued(task_id=task.task_id, round=task.round, proposal=7, delivered=delivered))


def voids(job):
    return [command.round for command in job.proposed if isinstance(command.payload, Void)]


def phrase(job, **observed):
    return goals_now(JobView(job.state, observed=Observations(**observed)))[0].phrase


@pytest.mark.parametrize("is_told_first", [False, True])
def test_a_missed_message_costs_no_round_and_the_agent_continues_its_proposal(job, is_told_first):
    steps = (lambda: queue(job), lambda: job.tell("a"))
    for step in reversed(steps) if is_told_first else steps:
        step()
    assert voids(job) == [1]
    job.answer_voids()
    task = job.queue[-1]
    assert (task.round, task.feedback, task.last_message) == (2, (), 1)
    assert (task.former.proposal, task.former.has_landed) == (7, False)
    assert (job["a"].paid_turns.next_cause.reason, job["a"].troubles) == ("message", ())
    assert job["a"].extra_rounds.free == 1
    queue(job, delivered=1)
    job.land("a")
    assert (job.statuses, voids(job)) == ("done dispatched", [1])


def test_a_message_withdraws_only_once_even_if_the_agent_never_reads_it(job):
    queue(job)
    job.tell("a")
    job.answer_voids()
    queue(job)
    assert voids(job) == [1]


def test_a_message_that_the_agent_has_read_withdraws_nothing(job):
    job.tell("a")
    queue(job, delivered=1)
    assert (voids(job), phrase(job)) == ([], "waits for the check")


def test_an_old_log_keeps_the_proposal_in_the_queue(job):
    queue(job, delivered=None)
    job.tell("a")
    assert (voids(job), phrase(job)) == ([], "message pending; waits for the check")


@pytest.mark.parametrize(
    "answer",
    [
        {"result": Worked(), "changed": ["a"]},
        {"kind": AnswerKind.SENT_BACK, "check_output": "red", "check_cause": "red"},
    ],
)
def test_the_message_still_arrives_if_the_gate_was_faster(job, answer):
    queue(job)
    job.tell("a")
    job.answer(job["a"].task, **answer)
    job.answer_voids()
    assert (job.statuses, job["a"].task.round, len(job["a"].unread)) == ("dispatched dispatched", 2, 1)


def test_a_stop_wins_over_the_withdrawal(job):
    queue(job)
    job.tell("a")
    job.stop("a")
    job.answer_voids()
    assert job.statuses == "cancelled dispatched"
    assert "pending" not in phrase(job)


def test_a_message_is_pending_until_the_agent_has_read_it(job):
    task_id = job["a"].task.task_id
    job.tell("a")
    assert phrase(job, activities={task_id: Activity()}) == "message pending; working"
    assert phrase(job, activities={task_id: Activity(last_message=1)}) == "working"
    assert "pending ann: more" in task_lines(JobView(job.state).task(job["a"]), ())
    merge = MergeTry(strategy=Strategy.THREE_WAY, number=1)
    job.say(MergeBegun(task_id=task_id, round=1, proposal=7, after=0, merge=merge, files=("a",), delivered=1))
    assert "pending" not in phrase(job)


def test_a_follow_up_knows_which_messages_were_read(job):
    job.tell("a")
    job.land("a")
    state = with_message(job["a"], MessageSent(task_id=job["a"].task.task_id, text="again", by="ann"))
    (retried,) = follow_up(job.state, [state]).retry.tasks
    assert (len(retried.messages), retried.delivered) == (2, 1)


def test_the_sender_learns_that_the_goal_leaves_the_queue(job):
    assert Continuation(job.state, job["a"]).receipt == "The message is pending until the agent has read it."
    queue(job)
    assert "leaves the queue" in Continuation(job.state, job["a"]).receipt
