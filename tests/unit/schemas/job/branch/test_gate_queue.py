"""The settings of a job's gate, the wait in its queue, and the feedback on a failed check."""

import pytest

from codeconvoy.schemas.answers import Answer, AnswerKind
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job.branch.gate import check_feedback, tasks_on_the_way
from codeconvoy.schemas.job.state import TaskStatus
from codeconvoy.schemas.job.state_parts.features import WaitState
from codeconvoy.schemas.job_spec import Retry
from codeconvoy.schemas.parts.gate_records import OVERDUE_ADVICE, SLOW_ADVICE, DirectoryCheck
from codeconvoy.schemas.parts.reasons import FailsAtGate
from codeconvoy.schemas.results import Imported, Worked
from codeconvoy.schemas.tasks import EditWork, GateWork, ImportWork, PublishWork
from codeconvoy.schemas.text.excerpts import MAX_REASON_CHARS
from tests.support.samples.submitted import old_log, submitted
from tests.support.worlds.begun_jobs import at_work, goal_spec, task_state
from tests.support.worlds.campaign_world import CampaignWorld, problems_in
from tests.support.worlds.job_world import JobWorld

WEB = Retry(other_checks=(DirectoryCheck(directory="web", check="npm test"),))


@pytest.mark.parametrize(
    ("fields", "has_gate"),
    [({"until": "lint"}, True), ({"retry": WEB}, True), ({"retry": WEB, "directory": "web"}, False)],
)
def test_a_finder_or_the_check_of_another_directory_is_a_reason_for_a_gate(fields, has_gate):
    assert bool(JobWorld(goal_spec(**fields)).one(ImportWork)[1].gate) is has_gate


@pytest.mark.parametrize(("round_seconds", "seconds"), [(90, 60), (1, 1)])
def test_the_check_gets_two_thirds_of_a_round(round_seconds, seconds):
    world = JobWorld(goal_spec(check="make", task_deadline_seconds=round_seconds))
    assert world.one(ImportWork)[1].gate.seconds == seconds


def test_only_changes_that_have_not_reached_the_queue_are_on_their_way():
    world, _ = at_work(4, has_gate=True)
    landed, queued, merging, working = world.waiting()
    world.answer(landed, result=Worked(), changed=["a"])
    world.queues(queued)
    world.merges(merging)
    assert tasks_on_the_way(world.state) == [merging.task_id, working.task_id]


def test_the_gate_is_asked_once_for_each_proposal_and_not_for_a_voided_round():
    world, task = at_work(has_gate=True)
    world.queues(task)
    world.queues(task)
    world.merges(task, 1)
    world.queues(task, 1)
    world.cancel()
    world.queues(task, 2)
    assert [asked.work.proposal for asked in world.queue if isinstance(asked.work, GateWork)] == [0, 1]


def test_a_persons_resolution_joins_the_queue_and_gives_the_job_its_time_again():
    world, task = at_work(has_gate=True, strategies=(Strategy.HUMAN,))
    deadline = world.state.deadline
    world.merges(task, 2)
    world.send_back(task)
    world.now += 500
    world.queues(task_state(world, task).task)
    assert (world.doing(), world.state.deadline) == (["GateWork"], deadline + 500)


@pytest.mark.parametrize(
    ("submit", "words"),
    [(submitted, "fails with its edits"), (old_log(without="words_last_check"), "with all that has landed")],
)
def test_a_task_that_keeps_failing_the_check_does_not_blame_landed_work(submit, words):
    world = JobWorld(goal_spec(check="make", preflight=False), submit)
    world.answer(world.one(ImportWork)[0], result=Imported(commit="c0ffee", files=(), has_gate=True))
    task, _ = world.one(EditWork)
    for _ in range(10):
        if (state := task_state(world, task)).status.is_open:
            world.queues(state.task)
            world.answer(state.task, AnswerKind.SENT_BACK, check_output="FAILED test_a")
    assert (state.status, words in state.reason) == (TaskStatus.FAILED, True)


def fail_resolution(submit=submitted, **answer):
    world = JobWorld(goal_spec(check="make", preflight=False, strategies=(Strategy.HUMAN,)), submit)
    world.answer(world.one(ImportWork)[0], result=Imported(commit="c0ffee", files=(), has_gate=True))
    task, _ = world.one(EditWork)
    world.send_back(task)
    world.queues(resolution := task_state(world, task).task)
    world.answer(resolution, AnswerKind.SENT_BACK, check_output="FAILED test_a", **answer)
    return world, task_state(world, task)


def test_a_resolution_that_fails_the_check_returns_to_its_person_with_the_same_conflict():
    world, state = fail_resolution()
    assert (state.status, state.former.proposal, state.conflict.failed_resolution) == (TaskStatus.HUMAN, 1, 2)
    assert state.reason.endswith("FAILED test_a")
    assert world.state.tally.failed_checks == 1
    world.send_back(state.task)  # other work has changed the same lines meanwhile
    state = task_state(world, state.task)
    assert (state.former.proposal, state.conflict.failed_resolution) == (3, None)


def test_in_an_old_log_a_resolution_that_fails_the_check_goes_to_the_agent():
    _, state = fail_resolution(old_log(without="returns_resolutions"))
    assert (state.status, state.former.proposal) == (TaskStatus.DISPATCHED, 2)


def test_a_person_is_not_asked_again_if_the_check_fails_without_the_resolution():
    _, state = fail_resolution(is_head_red=True)
    assert state.status is TaskStatus.CANCELLED


def test_the_gates_own_reason_for_a_delay_is_kept_until_the_next_proposal():
    world, task = at_work(has_gate=True)
    world.queues(task)
    world.delay(task, "no disk")
    world.pass_deadline()
    state = task_state(world, task)
    assert (state.wait.gate_delay, [trouble.reason for trouble in state.troubles]) == ("no disk", ["no disk"])
    world.queues(task, 1)
    assert task_state(world, task).wait == WaitState()


@pytest.mark.parametrize("is_final", [False, True])
@pytest.mark.parametrize(
    ("flags", "advice"),
    [
        ({}, None),
        ({"misses_quota": True}, None),
        ({"is_overdue": True}, OVERDUE_ADVICE),
        ({"is_overdue": True, "is_free": True}, SLOW_ADVICE),
    ],
    ids=["failed", "quota", "overdue", "slow"],
)
def test_an_author_gets_advice_and_the_whole_output_and_a_user_only_its_end(flags, advice, is_final):
    answer = Answer(kind=AnswerKind.SENT_BACK, change=0, check_output="#" * MAX_REASON_CHARS, **flags)
    feedback = check_feedback(answer, is_final=is_final)
    assert isinstance(feedback, FailsAtGate) is (not flags)
    assert str(feedback).count("#") == (MAX_REASON_CHARS // 2 if is_final else MAX_REASON_CHARS)
    given = [text for text in (OVERDUE_ADVICE, SLOW_ADVICE) if text in str(feedback)]
    assert given == ([advice] if advice and not is_final else [])


@pytest.mark.parametrize(
    ("flags", "has_failed_check", "is_last_round"),
    [
        ({}, True, True),
        ({"misses_quota": True}, False, True),
        ({"has_revealed": True}, False, False),
        ({"is_overdue": True}, True, False),
        ({"is_free": True}, True, False),
    ],
)
def test_the_kind_of_a_failure_decides_the_terms_of_the_next_round(flags, has_failed_check, is_last_round):
    world, task = at_work(has_gate=True, max_rounds=2, retry=Retry(finder="lint"))
    output = "#" * MAX_REASON_CHARS
    world.answer(task, AnswerKind.SENT_BACK, check_output=output, **flags)
    (again,) = (dispatched for dispatched in world.queue if dispatched.round == 2)
    assert (again.terms.has_failed_check, again.terms.is_last_round) == (has_failed_check, is_last_round)
    assert again.terms.quota.knows_revealed is ("has_revealed" in flags)
    assert output in again.feedback[-1]


def test_an_early_publication_is_an_interim_one_and_stops_at_a_cancellation():
    world, _ = at_work(3, has_gate=True)
    world.writes(world.one(EditWork), "a")
    assert world.one(PublishWork)[1].is_interim
    world.publishes()
    world.cancel()
    world.writes(world.one(EditWork), "b")
    assert world.doing() == ["EditWork"]


def test_a_campaign_publishes_while_its_finder_runs():
    world = CampaignWorld(problems_in(1, 1))
    world.serve()
    world.fixes(world.agents[0])
    assert world.doing() == ["FindWork", "PublishWork"]


def test_a_changelog_among_other_conflicts_gets_its_remedy():
    world, task = at_work(has_gate=True)
    world.answer(task, AnswerKind.SENT_BACK, unmerged=("a.py", "CHANGELOG.md"))
    assert "merge=union" in task_state(world, task).reason
