"""The logs of a stopped fleet, as its copy has them."""

import asyncio
from types import SimpleNamespace

import pytest

from codeconvoy.orchestrator.fleet.projection_copy import LogTail, NotCopied
from codeconvoy.orchestrator.fleet.stopped_fleet import _CopiedReader
from codeconvoy.workers.runtime.bus.protocol import TopicPartition


def test_a_forgotten_record_is_left_to_a_running_fleet_and_passed_by_a_range():
    kept = SimpleNamespace(offset=1)
    reader = _CopiedReader(SimpleNamespace(tail=lambda at: LogTail(0, 2, [kept])))
    at = TopicPartition("proposals", 0)
    assert asyncio.run(reader.read(at, 0, 2, 0)) == [kept]
    assert asyncio.run(reader.read(at, 1, 1, 0)) == [kept]
    with pytest.raises(NotCopied):
        asyncio.run(reader.read(at, 0, 1, 0))
