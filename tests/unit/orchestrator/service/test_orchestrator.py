"""What the orchestrator writes because of a job's commands, and how a job is stored."""

import asyncio
from collections.abc import Mapping, Sequence

import msgspec
import pytest

from codeconvoy.orchestrator.service.orchestrator import Orchestrator
from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.errors import TornState
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job.timing.waits import next_wait
from codeconvoy.schemas.job_facts import CancelRequested, FactPayload, JobFact, TaskDispatched
from codeconvoy.schemas.proposals import ProposalRecord, Void
from codeconvoy.schemas.tasks import ImportWork, Task
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.runtime.bus.protocol import Outgoing, Record
from codeconvoy.workers.runtime.projection import job_layout as job_states
from tests.support.samples.submitted import submitted
from tests.support.worlds.job_world import JOB, JobWorld, spec

CODEC = Codec.create()
TOPICS = Topics()


def step(state: JobState, payload: FactPayload) -> tuple[JobState, Sequence[Outgoing]]:
    fact = JobFact(fact_id="f", job_id=JOB, timestamp=0, source="test", payload=payload)
    record = Record(TOPICS.jobs, 0, 0, JOB, CODEC.encode(fact))
    return Orchestrator(CODEC, TOPICS).step(state, record, 1_000)


def test_a_submission_becomes_a_task_and_its_deadline_a_fact() -> None:
    state, (output,) = step(JobState(job_id=JOB), submitted(spec()))
    task = CODEC.decode(output.value, Task)
    assert (output.topic, output.key) == (TOPICS.tasks("git"), task.task_id), "it is about no file"
    assert isinstance(task.work, ImportWork)
    orchestrator = Orchestrator(CODEC, TOPICS)
    facts = [CODEC.decode(output.value, JobFact) for output in orchestrator.due(JOB, state, 1_000)]
    assert [fact.payload for fact in facts] == [
        TaskDispatched(task_id="", round=0, deadline=1_001_000),
        TaskDispatched(task_id=task.task_id, round=1, deadline=41_000),
    ]
    assert len({fact.fact_id for fact in facts}) == 2


def test_a_cancellation_becomes_a_record_about_each_open_round() -> None:
    state, _ = step(JobState(job_id=JOB), submitted(spec()))
    _, (output, answer) = step(state, CancelRequested(requested_by="me"))
    assert answer.topic == TOPICS.submission_answers, "it never began"
    record = CODEC.decode(output.value, ProposalRecord)
    assert (output.topic, output.key) == (TOPICS.proposals, "w")
    assert (record.job_id, record.round) == (JOB, 1)
    assert record.payload == Void(reason="cancelled by me", is_retryable=True)


def test_a_task_that_fits_into_no_record_is_given_up() -> None:
    _, (output,) = step(JobState(job_id=JOB), submitted(spec(goal="x" * 600_000, exclude=("y" * 400_000,))))
    record = CODEC.decode(output.value, ProposalRecord)
    assert isinstance(record.payload, Void)
    assert record.payload.reason.startswith("the task can't be put on its queue: ")


# Storage ------------------------------------------------------------------------------------------


def load(fields: Mapping[str, bytes | None]) -> JobState:
    async def read(names: Sequence[str]) -> Sequence[bytes | None]:
        return [fields.get(name) for name in names]

    return asyncio.run(job_states.load(JOB, read))


def test_a_job_comes_back_as_it_was_stored() -> None:
    world = JobWorld(spec())
    world.imports("a.py", "b.py")
    fields = job_states.dump(None, world.state)
    loaded = load(fields)
    # Deadlines that are over are only taken out once they come first.
    assert msgspec.structs.replace(loaded, deadlines=world.state.deadlines) == world.state
    assert next_wait(loaded) == next_wait(world.state)
    assert load({}) == JobState(job_id=JOB)
    one = next(name for name in fields if name.startswith("k:"))
    with pytest.raises(TornState, match="is incomplete"):
        load({name: value for name, value in fields.items() if name != one})


def test_a_fact_writes_no_more_in_a_large_job_than_in_a_small_one() -> None:
    sizes = []
    for files in (10, 300):
        world = JobWorld(spec())
        world.imports(*(f"{number}.py" for number in range(files)))
        before = world.state
        world.void(world.waiting()[0])
        changes = job_states.dump(before, world.state)
        sizes.append((len(changes), sum(len(value or b"") for value in changes.values())))
    (few_fields, few_bytes), (many_fields, many_bytes) = sizes
    # larger numbers take more bytes
    assert many_fields == few_fields
    assert many_bytes < few_bytes + 20
