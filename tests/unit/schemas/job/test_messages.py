"""Messages, questions and commands in the fold of a job."""

from itertools import count
from typing import override

import pytest

from codeconvoy.orchestrator.actions.continuing.review import ReviewPlan, plan_review, sent_comments
from codeconvoy.orchestrator.actions.continuing.tell import plan_follow_up
from codeconvoy.orchestrator.job_file.task_commands import read_command
from codeconvoy.schemas.commands import action_of
from codeconvoy.schemas.errors import BadInput
from codeconvoy.schemas.job.state import JobState, TaskStatus
from codeconvoy.schemas.job.steering.conversations import NO_ANSWER
from codeconvoy.schemas.job.step import AnswerSubmission, Command, StartFollowUp
from codeconvoy.schemas.job_facts import CommandSubmitted, JobStatus, MessageSent, Submission
from codeconvoy.schemas.job_spec import HumanSpec, JobSpec, TaskSpec
from codeconvoy.schemas.parts.attachments import Upload, without_contents
from codeconvoy.schemas.parts.messages import MAX_MESSAGE_BYTES, MAX_QUESTIONS, ReviewComment
from codeconvoy.schemas.parts.reports import AgentReport, CommentAnswer
from codeconvoy.schemas.results import Asked, Worked
from codeconvoy.schemas.tasks import Task
from tests.support.worlds.job_world import JobWorld, spec

OFFSETS = count(1)


class JobWithMessages(JobWorld):
    """A job with the goals a and b, and c, which needs a. Each has one round."""

    def __init__(self, *, waits: bool = False, **fields: object) -> None:
        self.follow_ups: list[JobSpec] = []
        self.refusal = ""
        tasks = tuple(TaskSpec(role="agent", id=one, goal=one, needs=("a",) * (one == "c")) for one in "abc")
        super().__init__(
            spec(files=(), tasks=tasks, max_rounds=1, human=HumanSpec(at_terminal=waits), **fields)
        )
        self.imports()

    @override
    def carry_out(self, command: Command) -> None:
        if isinstance(command, StartFollowUp):
            self.follow_ups.append(command.spec)
        elif isinstance(command, AnswerSubmission) and command.refusal:
            self.refusal = command.refusal.reason
        super().carry_out(command)

    def task(self, goal: str) -> Task:
        return next(one.task for one in self.state.tasks.values() if one.task.goal == goal)

    def tell(self, goal: str, text: str, key: str = "", question: int = 0) -> str:
        """Send a message, and return why it is refused."""
        self.refusal = ""
        sent = MessageSent(task_id=self.task(goal).task_id, text=text, by="ann", question=question)
        submission = Submission(key=key.encode(), offset=next(OFFSETS))
        self.say(CommandSubmitted(submission=submission, action=sent, digest=text))
        return self.refusal

    def finish(self, goals: str) -> None:
        for task in map(self.task, goals):
            self.answer(task, result=Worked(delivered=task.last_message), changed=[task.goal])

    def ask(self, goal: str) -> None:
        self.answer(self.task(goal), result=Asked(question="Which?", delivered=self.task(goal).last_message))

    def running(self) -> dict[str, list[str]]:
        """Return the own messages of each dispatched round, by goal."""
        return {
            task.goal: [one.text for one in task.messages if not one.is_relayed] for task in self.waiting()
        }


@pytest.mark.parametrize(("delivered", "running"), [(2, {"c": []}), (1, {"a": ["one", "two"]})])
def test_a_missed_message_causes_a_round_before_dependants_start(delivered, running):
    world = JobWithMessages()
    world.finish("b")
    world.tell("a", "one")
    world.tell("a", "two")
    world.answer(world.task("a"), result=Worked(delivered=delivered), changed=["a"])
    assert world.running() == running


def test_a_message_revives_a_task_once_and_does_not_start_a_blocked_one():
    world = JobWithMessages()
    world.tell("c", "later")
    world.void(world.task("b"))
    world.tell("b", "try this")
    assert world.running() == {"a": [], "b": ["try this"]}
    world.void(world.task("b"))
    world.finish("a")
    assert world.running() == {"c": ["later"]}


def test_a_repeated_command_counts_once_even_after_the_end():
    world = JobWithMessages()
    world.finish("b")
    assert [world.tell("b", "more", "key") for _ in range(2)] == ["", ""]
    assert "another command" in world.tell("b", "other", "key")
    assert world.running()["b"] == ["more"]
    world.finish("abc")
    world.ends(JobStatus.SUCCEEDED)
    assert not world.tell("b", "more", "key")
    assert not world.follow_ups


def test_questions_free_their_agent_cost_no_round_and_are_limited():
    world = JobWithMessages(waits=True, parallel=1)
    world.ask("a")
    assert world.running() == {"b": []}
    world.finish("b")
    for number in range(1, MAX_QUESTIONS + 1):
        assert "no open question" in world.tell("a", "early", question=number + 1)
        assert not world.tell("a", "this", question=number)
        assert "no open question" in world.tell("a", "late", question=number)
        assert world.running() == {"a": ["this"] * number}
        world.ask("a")
    world.ends(JobStatus.PARTIAL, "Which?")


def test_the_agent_decides_if_nobody_answers_in_time():
    world = JobWithMessages(waits=True)
    world.finish("b")
    world.ask("a")
    while not world.running():
        world.pass_deadline()
    assert world.now > 1000 * HumanSpec().deadline_seconds
    assert world.running() == {"a": [NO_ANSWER]}
    world.finish("ac")
    world.ends(JobStatus.SUCCEEDED)


def test_an_unattended_job_ends_partial_and_the_answer_starts_a_follow_up():
    world = JobWithMessages()
    world.ask("a")
    assert world.state.tasks[world.task("a").task_id].status is TaskStatus.ASKING
    world.void(world.task("b"))
    world.ends(JobStatus.PARTIAL, "Which?")
    ended = world.state
    assert "skipped" in world.tell("c", "go")
    for _ in range(2):
        world.tell("a", "this", question=1)
    first, second = world.follow_ups
    assert first == second
    assert world.state is ended
    assert [(task.id, task.needs) for task in first.tasks] == [("a", ()), ("c", ("a",))]
    assert [(one.question, one.text) for one in first.retry.tasks[0].messages] == [("Which?", "this")]


def test_a_job_without_money_does_not_wait():
    world = JobWithMessages(waits=True)
    world.ask("a")
    world.void(world.task("b"), is_over_budget=True)
    world.answer_voids()
    world.ends(JobStatus.BUDGET_EXHAUSTED)


def test_a_cancelled_task_takes_only_the_answer_to_its_question():
    world = JobWithMessages(waits=True)
    world.ask("a")
    world.cancel()
    assert "is ending" in world.tell("b", "more")
    world.answer_voids()
    world.ends(JobStatus.CANCELLED)
    assert "was cancelled" in world.tell("b", "more")
    assert not world.tell("a", "this", question=1)
    assert len(world.follow_ups) == 1


def test_one_follow_up_serves_several_tasks_with_a_budget():
    world = JobWithMessages()
    texts = {world.task(goal).task_id: f"fix {goal}" for goal in "ab"}
    with pytest.raises(BadInput, match="has not ended"):
        plan_follow_up([world.state], texts, "ann")
    world.finish("abc")
    world.ends(JobStatus.SUCCEEDED)
    job = plan_follow_up([world.state], texts, "ann", 2.5)
    assert {one.continues[0]: one.messages[0].text for one in job.retry.tasks} == texts
    assert job.budget.usd == 2.5


def comments(*texts: str) -> list[ReviewComment]:
    return [ReviewComment(id=text[:9], text=text) for text in texts]


def test_a_review_is_one_follow_up_with_one_message_for_each_agent():
    world = JobWithMessages()
    world.finish("abc")
    world.ends(JobStatus.SUCCEEDED)
    review = {world.task("a").goal_id: comments("Why?", "Rename"), world.task("b").goal_id: comments("Test")}
    plan = plan_review([world.state], review, "ann")
    assert not plan.commands
    assert [[len(one.comments) for one in task.messages] for task in plan.follow_up.retry.tasks] == [[2], [1]]
    review[world.task("b").goal_id] = comments("x" * 30_000, "y" * 30_000)
    with pytest.raises(BadInput, match="exceed one message"):
        plan_review([world.state], review, "ann")


def test_each_review_of_a_running_job_is_sent_once_and_keeps_its_own_answers():
    world = JobWithMessages()
    goal_id = world.task("b").goal_id
    for review in ({goal_id: comments("Why?")}, {goal_id: comments("Why?", "Rename")}):
        plan = plan_review([world.state], review, "ann")
        assert plan.follow_up is None
        (action,) = map(action_of, plan.commands)
        world.say(
            CommandSubmitted(submission=Submission(key=b"", offset=next(OFFSETS)), action=action, digest="")
        )
        assert plan_review([world.state], review, "ann") == ReviewPlan()
    assert [sent.is_done for sent in sent_comments([world.state], [goal_id])] == [False, False]
    report = AgentReport(answers=(CommentAnswer(number=2, text="Renamed."),))
    world.answer(world.task("b"), result=Worked(delivered=2, report=report), changed=["b"])
    shown = [(one.comment.text, one.answer, one.is_done) for one in sent_comments([world.state], [goal_id])]
    assert shown == [("Why?", "", True), ("Rename", "Renamed.", True)]


def test_unread_messages_are_limited_and_read_ones_make_room():
    world = JobWithMessages()
    text = "x" * MAX_MESSAGE_BYTES
    assert [bool(world.tell("b", text)) for _ in range(4)] == [False, False, False, True]
    world.finish("b")
    assert not world.tell("b", text)
    assert [one.number for one in world.task("b").messages] == [2, 3, 4]


def test_a_command_for_an_unknown_job_creates_none():
    world = JobWithMessages()
    world.state = empty = JobState(job_id="unknown")
    world.say(CommandSubmitted(submission=Submission(), action=MessageSent(task_id="t", text="x", by="ann")))
    assert world.state is empty
    assert "no job 'unknown'" in world.refusal


@pytest.mark.parametrize(
    "wrong",
    [
        {"command": "shout"},
        {"command": "answer"},
        {"text": " "},
        {"text": "\ud800"},
        {"text": "é" * MAX_MESSAGE_BYTES},
        {"job_id": "a\x1fb"},
        {"by": "a\nb"},
        {"budget": 1},
    ],
)
def test_a_malformed_command_is_refused(wrong):
    good = {"command": "tell", "job_id": "j", "task_id": "t", "text": "x"}
    read_command(good)
    with pytest.raises(BadInput):
        read_command(good | wrong)


def test_the_file_of_a_comment_goes_only_to_its_own_agent():
    world = JobWithMessages()
    files = without_contents([Upload.of("image.png", b"GIF89a")])
    review = {
        world.task("a").goal_id: [ReviewComment(id="see", text="See", attachments=files)],
        world.task("b").goal_id: comments("Test"),
    }
    assert [one.attachments for one in plan_review([world.state], review, "ann").commands] == [files, ()]
    world.finish("abc")
    world.ends(JobStatus.SUCCEEDED)
    tasks = plan_review([world.state], review, "ann").follow_up.retry.tasks
    assert [task.messages[-1].attachments for task in tasks] == [files, ()]
