"""The fold of a job on random facts: late, doubled, out of order, about rounds that never were."""

import asyncio
import random
import re
from collections.abc import Mapping, Sequence

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.budget import NANO, Amounts
from codeconvoy.schemas.events import Strategy
from codeconvoy.schemas.job.fold import fold
from codeconvoy.schemas.job.reviews.voting import awaits_vote
from codeconvoy.schemas.job.scheduling.parallel import starts_agent
from codeconvoy.schemas.job.state import MERGE_ROLE, JobState, Stage, TaskStatus
from codeconvoy.schemas.job.step import AnswerSubmission, Command, Dispatch
from codeconvoy.schemas.job.timing.waits import next_wait
from codeconvoy.schemas.job_facts import (
    CallBegun,
    CallEnded,
    CommandSubmitted,
    JobFact,
    JobStatus,
    ResumeRequested,
    RuleAdded,
    StopRequested,
    Submission,
    VoteCast,
)
from codeconvoy.schemas.job_spec import AcceptSpec, Budget, HumanSpec, JobSpec, Pipeline, TaskKind, TaskSpec
from codeconvoy.schemas.results import (
    Asked,
    Checked,
    Imported,
    Planned,
    Published,
    Result,
    Reviewed,
    Tested,
    Worked,
)
from codeconvoy.schemas.tasks import (
    AddTestsWork,
    CheckWork,
    EditWork,
    ImportWork,
    PlanWork,
    PublishWork,
    ReviewWork,
    RunWork,
    Task,
    TrialWork,
)
from codeconvoy.workers.runtime.projection import job_layout as job_states
from tests.support.worlds.job_world import JOB, JobWorld, cast, spec

pytestmark = pytest.mark.slow

FILES = ("a.py", "b.py")
SIDE_BY_SIDE = (
    TaskSpec(role="g1", path="a.py", also=("b.py",)),
    TaskSpec(role="tester", path="a.py", kind=TaskKind.TEST),
)
IN_ORDER = (
    TaskSpec(role="g1", path="a.py", id="first"),
    TaskSpec(role="g2", path="a.py", needs=("first",)),
    TaskSpec(role="tester", path="a.py", kind=TaskKind.TEST, id="tests", needs=("first",)),
    TaskSpec(role="g1", path="c.py", needs=("tests",), priority=1),
)
ACCEPT = AcceptSpec(tester="tester", reviewers=("r1", "r2"), arbiter="human")
SHAPES: list[dict[str, object]] = [
    {},
    {"tasks": IN_ORDER},
    {"tasks": SIDE_BY_SIDE, "files": ()},
    {"accept": ACCEPT},
    {"accept": ACCEPT, "tasks": (TaskSpec(role="g1"), TaskSpec(role="g2")), "files": ()},
    {"planner": "planner"},
]
SEEDS = st.integers(0, 2**32)


@st.composite
def specs(draw: st.DrawFn) -> JobSpec:
    """Jobs of every shape: pipelines, planners, tasks side by side, a check, a short deadline."""
    pipeline = Pipeline(
        generate=draw(st.sampled_from([("g1",), ("g1", "g2")])),
        review=draw(st.sampled_from([(), ("r1",), ("r1", "r2")])),
        test=draw(st.sampled_from([(), ("tester",)])),
    )
    default = draw(st.sampled_from([Strategy.FIRST_WRITER_WINS, Strategy.LAST_WRITER_WINS]))
    return spec(
        pipeline=pipeline,
        check=draw(st.sampled_from(["", "make test"])),
        parallel=draw(st.integers(0, 2)),
        max_rounds=draw(st.integers(1, 3)),
        human=HumanSpec(deadline_seconds=100, default=default, wait_for_answers=draw(st.booleans())),
        deadline_seconds=draw(st.sampled_from([100_000, 25])),
        **draw(st.sampled_from(SHAPES)),
    )


class RandomJobWorld(JobWorld):
    """A world that draws what happens."""

    def __init__(self, job: JobSpec, seed: int) -> None:
        self.random = random.Random(seed)
        self.lost_results: set[str] = set()
        """The tasks with a round whose first answer was lost. Its repetition has no result."""
        super().__init__(job)

    def happen(self) -> None:
        """One thing happens."""
        match self.random.choices(
            ("answer", "late", "again", "merge", "delay", "deadline", "close"), (60, 4, 8, 8, 2, 3, 9)
        )[0]:
            case "answer" if self.waiting():
                self.answer_somehow(self.random.choice(self.waiting()))
            case "late":
                self.answer_somehow(self.random.choice(self.queue))
            case "again":
                self.say(self.random.choice(self.log).payload)
            case "merge" if self.waiting():
                wait = self.random.choice((self.merges, self.merges, self.queues))
                wait(self.random.choice(self.waiting()), self.random.randint(1, 3))
            case "delay" if self.waiting():
                task = self.random.choice(self.waiting())
                begun = self.state.tasks[task.task_id].conflict.merge  # nobody has a merge that has not begun
                self.delay(task, "away", self.random.randint(0, begun.merge.number if begun else 0))
            case "deadline" if next_wait(self.state) is not None:
                self.pass_deadline()
            case "close" if self.state.closing.attempts:
                self.answer_close()
            case _:
                self.vote()

    def vote(self) -> None:
        for task_id in [task_id for task_id, state in self.state.tasks.items() if awaits_vote(state)][:1]:
            vote = VoteCast(task_id=task_id, approved=self.random.random() < 0.5, person="me")
            self.say(CommandSubmitted(submission=Submission(offset=len(self.log)), action=vote))

    def answer_close(self) -> None:
        if not self.state.closing.is_done:
            self.closes(*self.random.choice([(), (), ("a.py",)]))

    def answer_somehow(self, task: Task) -> None:
        kind = self.random.choices(list(AnswerKind)[:4], (80, 8, 4, 8))[0]
        if kind is AnswerKind.SENT_BACK and self.state.tasks[task.task_id].queued is not None:
            self.answer(task, kind, check_output="failed")
        elif kind is AnswerKind.SENT_BACK:
            self.send_back(task, "no")
        elif kind is not AnswerKind.LANDED:
            retryable = self.random.random() < 0.7
            over = self.random.random() < 0.05
            self.answer(task, kind, reason="no", is_retryable=retryable, is_over_budget=over)
        else:
            result = self.result(task) if self.random.random() < 0.98 else None
            if result is None:
                self.lost_results.add(task.task_id)
            changes = isinstance(result, Worked) and self.random.random() < 0.8
            if changes and (
                isinstance(task.work, AddTestsWork) or (task.terms.hold and task.role != MERGE_ROLE)
            ):
                self.answer(task, AnswerKind.HELD, result=result, held=len(self.log))
            else:
                self.answer(task, result=result, changed=(task.path,) if changes else ())

    def result(self, task: Task) -> Result:
        likely = self.random.random() < 0.6
        match task.work:
            case ImportWork(paths=paths):
                return Imported(commit="c0ffee", files=tuple(dict.fromkeys(FILES + paths)), has_gate=True)
            case EditWork() if self.random.random() < 0.1:
                return Asked(question="which?", delivered=task.last_message)
            case EditWork():
                return Worked(delivered=task.last_message)
            case PlanWork():
                return Planned(tasks=(TaskSpec(role="g1", path="z.py"),))
            case ReviewWork(held=held):
                return Reviewed(approved=likely, lens="l", comments=("because",), held=held)
            case RunWork() | TrialWork():
                outcomes = ["passed", "passed", "failed", "regressed", "not_executed"]
                return Tested(outcome=self.random.choice(outcomes))
            case CheckWork():
                return Checked(passed=likely, executed=True, exit_code=0)
            case PublishWork():
                return Published(branch="b", commit="c", base_commit="b", commits=1, change=0)
            case _:  # a merge or the gate passes the author's result on
                rounds = [sent for sent in self.queue if sent.task_id == task.task_id]
                return Worked(delivered=max(sent.last_message for sent in rounds if sent.round <= task.round))

    def drain(self) -> None:
        """All agents are gone: only deadlines pass, and `proposals` answers."""
        for _ in range(3_000):
            if self.state.ended:
                return
            voided = [s.task for s in self.state.tasks.values() if s.status is TaskStatus.VOIDED]
            if voided:
                self.void(voided[0], "given up", is_retryable=True)
            elif self.state.closing.attempts and not self.state.closing.is_done and not self.waiting():
                self.answer_close()
            self.pass_deadline() if not self.state.ended else None
        raise AssertionError(f"the job does not end: {self.stages}, {self.doing()}")


def world_after(job: JobSpec, seed: int, steps: int) -> RandomJobWorld:
    world = RandomJobWorld(job, seed)
    for _ in range(steps):
        world.happen()
    return world


@settings(max_examples=200)
@given(specs(), SEEDS, st.integers(0, 200), st.booleans())
def test_every_job_ends_with_a_reason_after_a_bounded_number_of_rounds(
    job: JobSpec, seed: int, steps: int, cancelled: bool
) -> None:
    world = world_after(job, seed, steps)
    if cancelled:
        world.cancel()
    world.drain()
    assert world.state.reason
    assert all(state.task.round <= 20 for state in world.state.tasks.values())
    _fold_again(world.log, world.state)


@pytest.mark.smoke
def test_a_job_ends_although_a_fact_queues_its_last_task_for_the_gate() -> None:
    job = spec(
        tasks=SIDE_BY_SIDE,
        files=(),
        pipeline=Pipeline(generate=("g1", "g2"), review=(), test=()),
        check="make test",
        human=HumanSpec(deadline_seconds=100),
        deadline_seconds=25,
    )
    world = RandomJobWorld(job, seed=0)
    world.imports(*FILES)
    world.passes_preflight()
    world.cancel()
    world.answer_voids()
    world.closes()
    world.queues(world.one(PublishWork)[0])
    world.drain()
    assert world.state.ended


def _fold_again(log: Sequence[JobFact], state: JobState) -> None:
    """Another replica comes to the same bytes, also from what was stored piece by piece on the way."""
    fields: dict[str, bytes | None] = {}

    async def read(names: Sequence[str]) -> Sequence[bytes | None]:
        return [fields.get(name) for name in names]

    again = stored = JobState(job_id=JOB)
    for number, fact in enumerate(log):
        again, commands = fold(again, fact)
        before = stored
        stored, same = fold(stored, fact)
        assert commands == same
        fields.update(job_states.dump(before, stored))
        if number % 7 == 0:
            loaded = asyncio.run(job_states.load(JOB, read))
            assert next_wait(loaded) == next_wait(stored)
            stored = loaded
    expected: Mapping[str, bytes | None] = job_states.dump(None, state)
    assert job_states.dump(None, again) == job_states.dump(None, stored) == expected == fields


@pytest.mark.smoke
@settings(max_examples=100)
@given(specs(), SEEDS, st.integers(0, 80))
def test_a_fact_that_is_repeated_at_any_later_time_changes_nothing(
    job: JobSpec, seed: int, steps: int
) -> None:
    world = world_after(job, seed, steps)
    clock = {"facts": 0, "updated_at": 0}
    if world.state.status is not JobStatus.RUNNING:
        # If a person's vote was the last thing to do, the job's deadline is unset, and nobody waits for it.
        clock["deadline"] = 0
    before = msgspec.structs.replace(world.state, **clock)
    for fact in world.log:
        again, commands = fold(world.state, fact)
        # A submission that is delivered again is answered again.
        assert all(isinstance(command, AnswerSubmission) for command in commands)
        assert msgspec.structs.replace(again, **clock) == before, fact


@given(specs(), SEEDS, st.integers(0, 100))
def test_a_cancelled_job_dispatches_nothing_but_its_publishing(job: JobSpec, seed: int, steps: int) -> None:
    world = world_after(job, seed, steps)
    world.cancel()
    dispatched = len(world.queue)
    world.drain()
    assert all(isinstance(task.work, PublishWork) for task in world.queue[dispatched:])


def test_random_runs_reach_every_status_of_a_task() -> None:
    """Else the tests above might be about nothing."""
    reached = set()
    for seed in range(100):
        world = RandomJobWorld(
            spec(
                tasks=IN_ORDER,
                human=HumanSpec(deadline_seconds=100),
                parallel=seed % 2,
                accept=AcceptSpec() if seed % 5 else ACCEPT,
            ),
            seed,
        )
        for _ in range(40):
            world.happen()
            reached |= {state.status for state in world.state.tasks.values()}
        world.cancel()
        world.drain()
        reached |= {state.status for state in world.state.tasks.values()}
    assert reached == set(TaskStatus)


class SteeredJobWorld(RandomJobWorld):
    """The same, with a user who stops and continues tasks and adds rules, and with agents that spend."""

    def __init__(self, job: JobSpec, seed: int) -> None:
        self.seen: set[str] = set()
        super().__init__(msgspec.structs.replace(job, escalate="strong", budget=Budget(task_usd=2.0)), seed)

    def happen(self) -> None:
        task_id = self.random.choice(list(self.state.tasks))
        match self.random.choices(("other", "stop", "resume", "rule", "call"), (70, 9, 12, 2, 7))[0]:
            case "stop":
                self.seen.add(f"stop when {self.state.tasks[task_id].status}")
                cast(self, StopRequested(task_id=task_id, by="me"))
            case "resume":
                stopped = [one for one, state in self.state.tasks.items() if state.is_stopped]
                cast(self, ResumeRequested(task_id=self.random.choice(stopped or [task_id]), by="me"))
            case "rule":
                cast(self, RuleAdded(text=f"rule {len(self.log)}.", by="me"))
            case "call" if agents := [task for task in self.waiting() if starts_agent(task)]:
                task = self.random.choice(agents)
                cost = Amounts(nano_usd=NANO)
                call = str(len(self.log))
                self.say(CallBegun(call_id=call, task_id=task.task_id, round=task.round, worst=cost))
                self.say(CallEnded(call_id=call, spent=cost))
            case _:
                super().happen()

    def carry_out(self, command: Command) -> None:
        if isinstance(command, Dispatch) and starts_agent(task := command.task):
            state = self.state.tasks[task.task_id]
            assert not state.is_stopped
            assert state.control.nano_usd < 2 * NANO
            assert all(task.amended_goal.count(rule.text) == 1 for rule in self.state.rules)
            assert state.control.escalated_from != "strong"
            self.seen |= {"escalated"} if task.role == "strong" else set()
        super().carry_out(command)


def _steer(job: JobSpec, seed: int, steps: int) -> SteeredJobWorld:
    world = SteeredJobWorld(job, seed)
    for _ in range(steps):
        world.happen()
    world.drain()
    state = world.state
    for task in (task for task in state.tasks.values() if isinstance(task.task.work, EditWork)):
        assert not task.is_stopped or task.status is TaskStatus.CANCELLED
        assert task.status is TaskStatus.DONE or state.units[task.unit].stage is not Stage.DONE
        is_given_up = task.is_stopped_by_user or task.status is TaskStatus.SKIPPED
        if state.status is JobStatus.SUCCEEDED and not is_given_up:
            assert task.status is TaskStatus.DONE
            # A default answer begins a round, so its agent has read it. Only the result reports that.
            is_result_lost = task.task.task_id in world.lost_results
            assert all(is_result_lost and not message.by for message in task.unread)
        if (
            task.status is TaskStatus.FAILED
            # The author's own failure. A stronger author is no remedy for a tester that fails.
            and re.fullmatch(r"(in \d+ rounds: )?no", task.reason)
            and state.status is JobStatus.PARTIAL
        ):
            assert task.task.role == "strong", task.reason
    return world


@pytest.mark.extended
@settings(max_examples=150)
@given(specs(), SEEDS, st.integers(0, 150))
def test_a_steered_job_ends_and_its_success_lacks_only_what_a_user_gave_up(
    job: JobSpec, seed: int, steps: int
) -> None:
    world = _steer(job, seed, steps)
    _fold_again(world.log, world.state)


def test_steered_runs_stop_tasks_in_every_status() -> None:
    human = HumanSpec(deadline_seconds=100, wait_for_answers=True)
    jobs = (spec(human=human, parallel=seed % 3, **SHAPES[seed % len(SHAPES)]) for seed in range(150))
    seen = set().union(*(_steer(job, seed, 60).seen for seed, job in enumerate(jobs)))
    assert seen == {"escalated", *(f"stop when {status}" for status in TaskStatus)}
