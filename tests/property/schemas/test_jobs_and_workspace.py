"""Whole jobs on one workspace, through the folds of both, with workers, a merger and a person around them.

The network repeats, delays, reorders and loses whatever is sent.
"""

import random
from collections import Counter
from collections.abc import Iterator
from typing import override

import msgspec
import pytest

from codeconvoy.schemas.answers import AnswerKind
from codeconvoy.schemas.events import Consistency, Strategy
from codeconvoy.schemas.job.fold import fold
from codeconvoy.schemas.job.state import JobState, TaskStatus
from codeconvoy.schemas.job.step import Dispatch, Propose, Say
from codeconvoy.schemas.job.timing.waits import due_facts
from codeconvoy.schemas.job_facts import (
    CancelRequested,
    CommandSubmitted,
    FactPayload,
    JobFact,
    JobFinished,
    JobStatus,
    MessageSent,
    ResumeRequested,
    RoundAnswered,
    StopRequested,
    Submission,
)
from codeconvoy.schemas.job_spec import HumanSpec, JobSpec, Pipeline
from codeconvoy.schemas.proposals import (
    Close,
    Edit,
    ProposalPayload,
    ProposalRecord,
    Proposed,
    Unmerged,
    Void,
)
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
    CheckWork,
    EditWork,
    ImportWork,
    MergeWork,
    PublishWork,
    RevertWork,
    ReviewWork,
    RunWork,
    Task,
    TestWork,
)
from codeconvoy.workers.consumers.detector.answers import answer_claims, fact_of, merge_task_of
from tests.support.extended import sampled
from tests.support.samples.submitted import submitted
from tests.support.samples.workspaces import WORKSPACE, ProposalLog, edit
from tests.support.seeds import seeds
from tests.support.worlds.job_world import spec

FILES = {"a.py": b"a", "b.py": b"b"}
STRATEGIES = [
    (Strategy.THREE_WAY, Strategy.REWORK, Strategy.HUMAN),
    (Strategy.REWORK,),
    (Strategy.THREE_WAY, Strategy.REWORK, Strategy.LAST_WRITER_WINS),
    (Strategy.HUMAN,),
    (Strategy.LAST_WRITER_WINS,),
    (Strategy.FIRST_WRITER_WINS,),
    (Strategy.THREE_WAY, Strategy.SEMANTIC),
]


def some_job(draw: random.Random) -> JobSpec:
    """A job of any shape on the same two files."""
    default = draw.choice([Strategy.FIRST_WRITER_WINS, Strategy.LAST_WRITER_WINS])
    pipeline = Pipeline(
        generate=draw.choice([("g1",), ("g1", "g2")]),
        review=draw.choice([(), ("r1",), ("r1", "r2")]),
        test=draw.choice([(), ("t1",)]),
    )
    return spec(
        pipeline=pipeline,
        check=draw.choice(["", "make"]),
        strategies=draw.choice(STRATEGIES),
        consistency=draw.choice(list(Consistency)),
        human=HumanSpec(deadline_seconds=50, default=default),
        max_rounds=draw.randint(1, 3),
        deadline_seconds=draw.choice([200, 100_000]),
    )


class TwoJobs:
    """Two jobs, and what is on its way between them and their workspace."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.proposals = ProposalLog(FILES)
        self.contents = {entry.blob: FILES[path] for path, entry in self.proposals.holds.items()}
        self.jobs = {name: JobState(job_id=name) for name in ("one", "two")}
        self.net: list[tuple[str, Task | ProposalRecord | FactPayload]] = []
        """What is on its way, each with the job that it is about."""
        self.stored: dict[tuple[str, int], ProposalRecord] = {}
        """The result of each round: it is made once."""
        self.now = 1_000
        self.landed: Counter[tuple[str, int]] = Counter()
        self.closed: set[str] = set()
        for name in self.jobs:
            self._fold(name, submitted(some_job(self.random)))

    def run(self) -> None:
        """Let things happen until both jobs have ended, and everything has arrived."""
        for _ in range(20_000):
            if self.net and self.random.random() < 0.9:
                at = self.random.randrange(len(self.net)) if self.random.random() < 0.3 else 0
                self._arrive(*self.net.pop(at))
            elif all(job.ended for job in self.jobs.values()):
                return
            else:
                self._wait()
        raise AssertionError(f"a job stands still: {[job.status for job in self.jobs.values()]}")

    def _send(self, job: str, what: Task | ProposalRecord | FactPayload) -> None:
        self.net += [(job, what)] * self.random.choices((0, 1, 2), (1, 30, 3))[0]

    def _arrive(self, job: str, what: Task | ProposalRecord | FactPayload) -> None:
        if isinstance(what, Task) and isinstance(what.work, MergeWork):
            self._merge(what, what.work)
        elif isinstance(what, Task):
            self._work(what)
        elif isinstance(what, ProposalRecord):
            self._decide(what)
        else:
            self._fold(job, what)

    def _wait(self) -> None:
        """Time passes. Deadlines are set, or pass; a person may come, or lose patience."""
        self.now += self.random.choice((100, 1_000, 1_000, 40_000))
        for name, job in self.jobs.items():
            if self.random.random() < 0.003:
                self._send(name, CancelRequested(requested_by="me"))
            for fact in list(due_facts(job, self.now)):
                self._send(name, fact)
            for state in job.tasks.values():
                if state.status is TaskStatus.HUMAN and self.random.random() < 0.2:
                    self._propose(state.task, self._edits(state.task, state.task.path))

    # The orchestrator ---------------------------------------------------------------------------

    def _fold(self, name: str, payload: FactPayload) -> None:
        fact = JobFact(fact_id="", job_id=name, timestamp=self.now, source="", payload=payload)
        before = self.jobs[name]
        self.jobs[name], commands = fold(before, fact)
        for command in commands:
            match command:
                case Dispatch(task=task):
                    assert not any(
                        state.status.is_open and state.task.round < task.round
                        for state in [before.tasks.get(task.task_id)]
                        if state is not None and not isinstance(payload, RoundAnswered)
                    ), "a round was begun before the last one was answered"
                    self._send(name, task)
                case Propose(task_id=task_id, round=round_, payload=asked):
                    self._send(name, self._record(name, task_id, round_, asked))
                case Say(payload=said):
                    assert isinstance(said, JobFinished)

    def _record(self, job: str, task_id: str, round_: int, payload: ProposalPayload) -> ProposalRecord:
        return ProposalRecord(
            workspace=WORKSPACE,
            job_id=job,
            task_id=task_id,
            round=round_,
            source="",
            timestamp=0,
            payload=payload,
        )

    # Workers ------------------------------------------------------------------------------------

    def _work(self, task: Task) -> None:
        """What a worker does with a task: the answer to a round is made once, then stored."""
        key = (task.task_id, task.round)
        if key not in self.stored and not task.is_last_call:
            chance = self.random.random()
            if chance < 0.02:
                return  # it dies
            if chance < 0.08:
                void = Void(reason="no", is_retryable=chance < 0.06, is_over_budget=chance > 0.078)
                self._send(task.job_id, self._record(task.job_id, *key, void))
                return
            self.stored[key] = self._made(task)
        if key in self.stored:
            self._send(task.job_id, self.stored[key])

    def _made(self, task: Task) -> ProposalRecord:
        proposed = self._proposal(task)
        return self._record(task.job_id, task.task_id, task.round, proposed)

    def _proposal(self, task: Task) -> Proposed:
        likely = self.random.random() < 0.7
        edits: tuple[Edit, ...] = ()
        reads: tuple[str, ...] = ()
        result: Result = Worked()
        match task.work:
            case EditWork():
                also = self.random.choice([(), (), ("b.py",), ("c.py",)])
                edits = self._edits(task, *{task.path, *also}) if likely else ()
                reads = self.random.choice([(), ("a.py",)])
            case TestWork(test_path=path):
                edits = self._edits(task, path)
            case RevertWork(paths=paths):
                edits = self._edits(task, *paths)
            case ImportWork():
                result = Imported(commit="c", files=tuple(FILES))
            case ReviewWork():
                reads = (task.path,)
                result = Reviewed(approved=likely, lens="l")
            case RunWork(subjects=subjects):
                outcome = self.random.choice(["passed", "passed", "regressed", "failed", "not_executed"])
                reads = (task.path, *subjects)
                result = Tested(outcome=outcome)
            case CheckWork():
                result = Checked(passed=likely, executed=True, exit_code=int(not likely))
            case PublishWork():
                result = Published(branch="b", commit="c", base_commit="c", commits=1, change=task.after)
            case _:
                result = Planned(tasks=())
        snapshot = self.proposals.workspace.changes
        assert task.after <= snapshot, "a task must see a change that there is not"
        return Proposed(snapshot=snapshot, edits=edits, reads=reads, terms=task.terms, result=result)

    def _propose(self, task: Task, edits: tuple[Edit, ...]) -> None:
        """A person's proposal for a round."""
        proposed = Proposed(
            snapshot=self.proposals.workspace.changes, edits=edits, terms=task.terms, result=Worked()
        )
        self._send(task.job_id, self._record(task.job_id, task.task_id, task.round, proposed))

    def _edits(self, task: Task, *paths: str) -> tuple[Edit, ...]:
        """Edits of the files as they are now."""
        holds = self.proposals.holds
        made = []
        for path in sorted(paths):
            known = holds.get(path)
            base = self.contents[known.blob] if known is not None else None
            content = f"{task.task_id} {task.round} {self.random.random()}".encode()
            made.append(edit(path, base, content))
            assert made[-1].result is not None
            self.contents[made[-1].result.blob] = content
        return tuple(made)

    # The detector and its mergers ---------------------------------------------------------------

    def _decide(self, record: ProposalRecord) -> None:
        verdict = self.proposals.add(record)
        job = record.job_id
        task_id = record.task_id
        round_ = record.round
        if verdict.changed:
            assert job not in self.closed, "something landed after the end of its job"
            self.landed[task_id, round_] += 1
        if isinstance(record.payload, Close) and verdict.answer is not None:
            self.closed |= {job} if verdict.answer.kind is AnswerKind.CLOSED else set()
        offset = len(self.proposals.records) - 1
        if (fact := fact_of(record, verdict, offset)) is not None:
            self._send(job, fact.payload)
        for fact in answer_claims(record, verdict, self.proposals.workspace.changes, offset):
            self._send(fact.job_id, fact.payload)
        if (task := merge_task_of(record, verdict)) is not None:
            self._send(job, task)

    def _merge(self, task: Task, work: MergeWork) -> None:
        """What a merger does with a proposal, which may also be asked to land over all others."""
        original = self.proposals.records[work.proposal].payload
        answer: ProposalPayload = Unmerged(merge=work.merge, reason="no")
        if isinstance(original, Proposed) and self.random.random() < 0.6:
            answer = msgspec.structs.replace(
                original,
                edits=self._edits(task, *(one.path for one in original.edits)),
                snapshot=self.proposals.workspace.changes,
                reads=(),
                merge=work.merge,
                terms=task.terms,
            )
        self._send(task.job_id, self._record(task.job_id, task.task_id, task.round, answer))

    # What must hold -----------------------------------------------------------------------------

    def faults(self) -> Iterator[str]:
        """What the ended jobs and the workspace disagree about."""
        if any(count > 1 for count in self.landed.values()):
            yield "a round landed twice"
        if self.closed != set(self.jobs):
            yield "a job ended that was not closed"
        known = {task_id: state for job in self.jobs.values() for task_id, state in job.tasks.items()}
        for task_id, round_ in self.landed:
            state = known[task_id]
            if not state.changed:
                yield f"round {round_} of a task landed, and its job thinks that it changed nothing"
            if state.task.round == round_ and state.status is not TaskStatus.DONE:
                yield f"the last round of a task landed, and its job thinks that it {state.status}"


@pytest.mark.extended
@pytest.mark.seeded
@pytest.mark.parametrize("part", sampled(range(4), 1))
def test_every_job_ends_and_agrees_with_its_workspace(part: int) -> None:
    ends: Counter[JobStatus] = Counter()
    for seed in seeds(2_000)[part::4]:
        fleet = TwoJobs(seed)
        try:
            fleet.run()
        except AssertionError as error:
            raise AssertionError(f"seed {seed}: {error}") from error
        assert list(fleet.faults()) == [], f"seed {seed}"
        for job in fleet.jobs.values():
            assert job.reason, f"seed {seed}"
            ends[job.status] += 1
    assert set(ends) == {status for status in JobStatus if status.ended}, "the runs must reach every end"


class TwoJobsWithMessages(TwoJobs):
    """The same, with a user who sends messages, and agents that ask."""

    @override
    def _wait(self) -> None:
        super()._wait()
        for name, job in self.jobs.items():
            for task_id, state in job.tasks.items():
                if (
                    self.random.random() < (0.3 if state.conversation.question else 0.01)
                    and state.task.last_message < 3
                ):
                    sent = MessageSent(task_id=task_id, text=str(self.now), by="me")
                    self._send(name, CommandSubmitted(submission=Submission(offset=self.now), action=sent))

    @override
    def _proposal(self, task: Task) -> Proposed:
        proposed = super()._proposal(task)
        if not isinstance(task.work, EditWork):
            return proposed
        if self.random.random() < 0.2:
            asked = Asked(question="Which?", delivered=task.last_message)
            return msgspec.structs.replace(proposed, edits=(), reads=(), result=asked)
        return msgspec.structs.replace(proposed, result=Worked(delivered=task.last_message))


@pytest.mark.extended
@pytest.mark.seeded
def test_jobs_with_messages_and_questions_end_and_take_each_message_once() -> None:
    answers = 0
    for seed in seeds(150):
        fleet = TwoJobsWithMessages(seed)
        fleet.run()
        assert set(fleet.landed.values()) <= {1}, seed
        for job in fleet.jobs.values():
            for state in job.tasks.values():
                messages = [one for one in state.task.messages if one.by]
                assert len({one.text for one in messages}) == len(messages) == len(state.commands), seed
                assert job.status is not JobStatus.SUCCEEDED or not (
                    state.conversation.question or job.inbox.addressed
                ), seed
                answers += sum(bool(one.question) for one in messages)
    assert answers > 20


class TwoJobsWithStops(TwoJobs):
    """The same, with a user whose requests to stop and continue tasks race with their proposals."""

    @override
    def _work(self, task: Task) -> None:
        if isinstance(task.work, EditWork) and self.random.random() < 0.3:
            for request in (StopRequested, ResumeRequested)[: self.random.randint(1, 2)]:
                submission = Submission(offset=self.random.getrandbits(40))
                action = request(task_id=task.task_id, by="me")
                self._send(task.job_id, CommandSubmitted(submission=submission, action=action))
        super()._work(task)


@pytest.mark.extended
@pytest.mark.seeded
def test_a_stop_that_races_with_a_landing_leaves_job_and_workspace_in_agreement() -> None:
    outcomes: Counter[TaskStatus] = Counter()
    for seed in seeds(200):
        fleet = TwoJobsWithStops(seed)
        fleet.run()
        assert list(fleet.faults()) == [], f"seed {seed}"
        for job in fleet.jobs.values():
            for state in (state for state in job.tasks.values() if state.commands):
                assert not (state.is_stopped and state.status is TaskStatus.DONE), f"seed {seed}"
                outcomes[state.status] += 1
    assert min(outcomes[TaskStatus.DONE], outcomes[TaskStatus.CANCELLED]) > 20
