"""The costs of model calls on the topic `jobs`."""

from asyncio import run
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from codeconvoy.schemas.budget import Amounts
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.job_facts import CallBegun, CallEnded, JobFact
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.llm.safeguards.budget_log import JobBudgetLog
from codeconvoy.workers.runtime.bus.protocol import TopicPartition
from tests.support.fakes.bus import MemoryBus
from tests.support.worlds.memory_fleet import CODEC

TOPICS = Topics(partitions=1)


@pytest.fixture
def bus():
    bus = MemoryBus()
    run(bus.create_topics({TOPICS.jobs: {}}, 1))
    return bus


def test_each_estimate_is_a_fact_of_its_own_and_the_ledger_includes_the_last(bus):
    jobs = AsyncMock()
    log = JobBudgetLog(bus, CODEC, TOPICS, jobs, lambda: 0, "test")
    begun = CallBegun(call_id="call", task_id="", round=1, worst=Amounts())
    for fact in (
        begun,
        begun,
        replace(begun, estimate=Amounts(ms=1)),
        CallEnded(call_id="call", spent=Amounts()),
    ):
        run(log.write("job", fact))
    records = run(bus.reader().read(TopicPartition(TOPICS.jobs, 0), 0, 9, 0))
    assert len({CODEC.decode(record.value, JobFact).fact_id for record in records}) == 3
    run(log.ledger("job"))
    jobs.ledger.assert_awaited_once_with("job", records[-1].offset)


def test_a_group_that_the_projection_lacks_is_not_taken_for_unspent(bus):
    log = JobBudgetLog(bus, CODEC, TOPICS, AsyncMock(**{"group.return_value": None}), lambda: 0, "test")
    assert run(log.group_usd("ann", "types")) == 0
    with pytest.raises(Unavailable, match="types"):
        run(log.group_ledger("ann", "types"))
