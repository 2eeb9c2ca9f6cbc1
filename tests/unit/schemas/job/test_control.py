"""Stopping, continuing and escalating single tasks, and rules for all agents, in the fold of a job."""

from typing import override

import pytest

from codeconvoy.orchestrator.actions.continuing.leftovers import Leftovers
from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.budget import NANO, Amounts
from codeconvoy.schemas.job.state import TaskState, TaskStatus
from codeconvoy.schemas.job.steering.follow_up import follow_up
from codeconvoy.schemas.job.step import AnswerSubmission, Command
from codeconvoy.schemas.job_facts import (
    CallBegun,
    CallEnded,
    JobStatus,
    MessageSent,
    ResumeRequested,
    RoleUnavailable,
    RuleAdded,
    StopRequested,
)
from codeconvoy.schemas.job_spec import AcceptSpec, Budget, TaskSpec
from codeconvoy.schemas.parts.messages import MAX_RULES_BYTES
from codeconvoy.schemas.results import Reviewed, Worked
from codeconvoy.schemas.tasks import EditWork, ReviewWork, Task
from tests.support.samples.submitted import old_log, submitted
from tests.support.worlds.campaign_world import CampaignWorld, problems_in
from tests.support.worlds.job_world import NO_TESTS, JobWorld, cast, spec

REVIEWED = AcceptSpec(reviewers=("judge",))


class Goals(JobWorld):
    """A job with the goals a and b, c, which needs a, and d, which needs c. Each has one round."""

    def __init__(self, submit=submitted, **fields: object) -> None:
        self.refusal = ""
        needs = {"a": (), "b": (), "c": ("a",), "d": ("c",)}
        tasks = tuple(TaskSpec(role="agent", id=one, goal=one, needs=needs[one]) for one in needs)
        super().__init__(spec(**{"files": (), "tasks": tasks, "max_rounds": 1, **fields}), submit=submit)
        self.imports()

    @override
    def carry_out(self, command: Command) -> None:
        if isinstance(command, AnswerSubmission):
            self.refusal = command.refusal.reason if command.refusal else ""
        super().carry_out(command)

    def __getitem__(self, name: str) -> TaskState:
        return next(one for one in self.state.tasks.values() if one.name == name)

    @property
    def statuses(self) -> str:
        return " ".join(self[name].status for name in "abcd")

    def stop(self, name: str) -> None:
        cast(self, StopRequested(task_id=self[name].task.task_id, by="ann"))

    def resume(self, name: str) -> None:
        cast(self, ResumeRequested(task_id=self[name].task.task_id, by="ann"))

    def finish(self, names: str) -> None:
        for name in names:
            self.answer(
                self[name].task, result=Worked(delivered=self[name].task.last_message), changed=[name]
            )

    def spend(self, task: Task, usd: int) -> None:
        call = str(len(self.log))
        cost = Amounts(nano_usd=usd * NANO)
        self.say(CallBegun(call_id=call, task_id=task.task_id, round=task.round, worst=cost))
        self.say(*[CallEnded(call_id=call, spent=cost)] * 2)

    def reject(self, name: str) -> None:
        self.answer(self[name].task, AnswerKind.HELD, held=1)
        review, work = self.one(ReviewWork)
        self.answer(review, result=Reviewed(approved=False, lens="l", comments=("slow",), held=work.held))


def test_the_job_goes_on_without_a_stopped_task_and_names_it():
    world = Goals(max_rounds=3, escalate="strong")
    world.stop("a")
    world.answer_voids()
    assert world.statuses == "cancelled dispatched skipped skipped"
    assert world["c"].reason == "it needs 'a', which was stopped"
    world.finish("b")
    world.ends(JobStatus.SUCCEEDED, "1 of 4 tasks done, 2 skipped; a: stopped by ann")
    assert [task.id for task in follow_up(world.state, [world["a"]]).tasks] == ["a", "c", "d"]


@pytest.mark.parametrize(
    ("submit", "status"),
    [(submitted, JobStatus.CANCELLED), (old_log(without="cancels_if_stopped"), JobStatus.FAILED)],
)
def test_a_job_is_cancelled_if_a_user_stops_all_of_its_work(submit, status):
    world = Goals(submit, accept=REVIEWED)
    world.answer(world["a"].task, AnswerKind.HELD, held=1)
    for name in "ab":
        world.stop(name)
    world.answer_voids()
    world.ends(status, "0 of 4 tasks done, 2 skipped; a and 1 more: stopped by ann")
    assert len(Leftovers(world.state, world.state.spec, {}, (), ()).plan().tasks) == 4


@pytest.mark.parametrize("usd", [0, 3], ids=["error", "limit of cost"])
def test_a_job_fails_if_a_goal_that_was_once_stopped_ends_for_another_cause(usd):
    world = Goals(budget=Budget(task_usd=3))
    world.stop("a")
    world.answer_voids()
    world.resume("a")
    world.spend(world["a"].task, usd)
    world.void(world["a"].task)
    world.stop("b")
    world.answer_voids()
    world.ends(JobStatus.FAILED)


@pytest.mark.parametrize("is_known_first", [True, False])
@pytest.mark.parametrize(
    ("fields", "answer"),
    [
        ({"accept": REVIEWED}, AnswerKind.HELD),
        ({"accept": AcceptSpec(tester="judge")}, AnswerKind.HELD),
        ({"escalate": "judge"}, AnswerKind.VOID),
    ],
)
def test_a_task_ends_with_the_cause_if_a_further_role_cannot_run(fields, answer, is_known_first):
    world = Goals(**fields)
    unavailable = RoleUnavailable(role="judge", reason="it has no key")
    if is_known_first:
        world.say(unavailable)
    for name in "ab":
        world.answer(world[name].task, answer, held=1)
    if not is_known_first:
        world.say(unavailable)
    world.answer_voids()
    world.ends(JobStatus.FAILED, "role judge can't run: it has no key")


def test_an_old_job_waits_for_a_reviewer_that_cannot_run():
    world = Goals(old_log(without="stops_any_role"), accept=REVIEWED)
    world.answer(world["a"].task, AnswerKind.HELD, held=1)
    world.say(RoleUnavailable(role="judge", reason="it has no key"))
    assert not world.proposed


@pytest.mark.parametrize("by_message", [False, True])
def test_a_continued_task_takes_its_skipped_dependants_along(by_message):
    world = Goals()
    world.stop("a")
    world.resume("a")
    assert "still being stopped" in world.refusal
    world.answer_voids()
    if by_message:
        cast(world, MessageSent(task_id=world["a"].task.task_id, text="use httpx", by="ann"))
    else:
        world.resume("a")
    assert world.statuses == "dispatched dispatched waiting waiting"
    assert ("use httpx" in world.queue[-1].amended_goal) == by_message
    world.finish("abcd")
    world.ends(JobStatus.SUCCEEDED)


@pytest.mark.parametrize("is_continued", [False, True])
def test_a_campaign_gives_the_problems_of_a_stopped_task_to_no_other(is_continued):
    world = CampaignWorld(problems_in(2, 20), parallel=2)
    world.serve()
    stopped = world.agents[0]
    problems = world.given(world.agents[0])
    cast(world, StopRequested(task_id=stopped.task_id, by="ann"))
    world.answer_voids()
    world.serve()
    if is_continued:
        cast(world, ResumeRequested(task_id=stopped.task_id, by="ann"))
        world.fixes(world.queue[-1], problems)
    world.play(world.fixes)
    assert world.state.campaign.started == 2
    world.ended(*((JobStatus.SUCCEEDED,) if is_continued else (JobStatus.PARTIAL, "stopped by ann")))


def test_a_landing_that_comes_first_counts():
    world = Goals()
    world.queues(world["a"].task)
    world.stop("a")
    world.finish("abcd")
    assert not world["a"].is_stopped
    world.ends(JobStatus.SUCCEEDED)


def test_a_task_that_waits_for_an_agent_or_a_need_is_stopped_at_once_and_keeps_its_order():
    world = Goals(parallel=1)
    for name in "bc":
        world.stop(name)
    assert (world.statuses, world.proposed) == ("dispatched cancelled cancelled skipped", [])
    for name in "bc":
        world.resume(name)
    assert world.statuses == "dispatched waiting waiting waiting"
    world.finish("abcd")
    world.ends(JobStatus.SUCCEEDED)


def test_a_task_in_review_is_stopped_with_its_reviewer_whose_late_approval_lands_nothing():
    world = Goals(accept=REVIEWED)
    world.answer(world["a"].task, AnswerKind.HELD, held=1)
    review, work = world.one(ReviewWork)
    cast(world, StopRequested(task_id=review.task_id, by="ann"))
    assert [one.task_id for one in world.proposed] == [review.task_id]
    dispatched = len(world.queue)
    world.answer(review, result=Reviewed(approved=True, lens="l", held=work.held))
    assert (world["a"].status, len(world.queue)) == (TaskStatus.CANCELLED, dispatched)


def test_a_task_is_stopped_at_its_limit_of_cost_and_a_retry_grants_it_again():
    world = Goals(max_rounds=3, budget=Budget(task_usd=3), escalate="strong")
    world.spend(world["a"].task, 2)
    world.answer(world["a"].task, AnswerKind.SENT_BACK, check_output="test_one fails")
    assert world.queue[-1].terms.budget.task_usd == 1
    world.spend(world["a"].task, 2)
    dispatched = len(world.queue)
    world.answer(world["a"].task, AnswerKind.SENT_BACK, check_output="test_two fails")
    assert (world["a"].reason, len(world.queue)) == (
        "stopped after $4.00, since a task may cost $3.00",
        dispatched,
    )
    world.resume("a")
    assert world.queue[-1].terms.budget.task_usd == 3
    assert "test_two fails" in world.queue[-1].feedback[-1]
    world.spend(world["b"].task, 5)
    world.finish("b")  # its last call has crossed the limit, and the work is finished
    world.spend(world["a"].task, 3)
    world.spend(world["a"].task, 1)  # a worker that has taken the round over knows nothing of the first call
    assert world.statuses == "voided done waiting waiting"


@pytest.mark.parametrize("how", ["error", "check", "review"])
def test_a_failed_task_goes_to_the_stronger_role_once_with_the_reason(how):
    world = Goals(escalate="strong", accept=REVIEWED if how == "review" else AcceptSpec())

    def fail() -> None:
        if how == "review":
            world.reject("a")
        elif how == "check":
            world.answer(world["a"].task, AnswerKind.SENT_BACK, check_output="slow")
        else:
            world.void(world["a"].task, "slow")

    first = world["a"].task
    fail()
    task = world.queue[-1]
    assert (task.role, task.task_id, task.terms.budget) == ("strong", first.task_id, first.terms.budget)
    assert "agent has failed" in task.feedback[-1]
    assert "slow" in task.feedback[-1]
    assert world.statuses == "dispatched dispatched waiting waiting"
    fail()
    assert world.statuses == "failed dispatched skipped skipped"


def test_a_rejected_file_is_escalated_before_it_is_taken_back():
    world = JobWorld(spec(pipeline=NO_TESTS, max_rounds=1, escalate="strong"))
    world.imports("a.py")
    for role in ("generator", "strong"):
        assert world.one(EditWork)[0].role == role
        world.writes(world.one(EditWork))
        world.votes(False)
    assert world.doing() == ["RevertWork"]


def test_nothing_is_escalated_when_the_budget_is_used_up():
    world = Goals(escalate="strong")
    world.void(world["a"].task, "no money", is_over_budget=True)
    assert "strong" not in {task.role for task in world.queue}


def test_a_rule_reaches_running_later_escalated_and_retried_agents_and_reviewers():
    world = Goals(escalate="strong")
    old = world["a"].task
    for _ in range(2):
        cast(world, RuleAdded(text="No new dependencies", by="ann"))
    world.answer(old, result=Worked(), changed=["a"])  # its agent has ended without reading the rule
    assert world.statuses == "dispatched dispatched waiting waiting"
    world.finish("a")
    world.void(world["b"].task)
    assert [task.amended_goal.count("No new dependencies") for task in world.queue[-3:]] == [1, 1, 1]
    cast(world, RuleAdded(text="x" * MAX_RULES_BYTES, by="ann"))
    assert "more than 20,000 bytes" in world.refusal
    world.cancel()
    world.answer_voids()
    world.ends(JobStatus.CANCELLED)
    cast(world, RuleAdded(text="Too late", by="ann"))
    assert world.refusal == "the job has ended"
    retry = JobWorld(Leftovers(world.state, world.state.spec, {}, (), ()).plan())
    retry.imports()
    retry.answer(retry.waiting()[1], result=Worked(delivered=1), changed=["c"])
    assert [task.amended_goal.count("No new dependencies") for task in retry.queue[1:]] == [1, 1, 1]

    files = JobWorld(spec())
    files.imports("a.py")
    files.writes(files.one(EditWork))
    cast(files, RuleAdded(text="Use pytest", by="ann"))
    files.votes()
    assert "Use pytest" in files.queue[-1].goal
