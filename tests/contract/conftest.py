"""Reads the selected tests, writes a world for each: every test of the contract runs on all buses."""

import pytest

from codeconvoy.workers.runtime.bus.kafka.bus import KafkaBus
from tests.contract.bus_world import BusWorld
from tests.support.extended import sampled
from tests.support.fakes.bus import MemoryBus


def pytest_itemcollected(item: pytest.Item) -> None:
    """Mark the variants of a test that run on a real server. A world on Kafka has its stores in Redis."""
    params = item.callspec.params if hasattr(item, "callspec") else {}
    on_kafka = params.get("world", "memory") != "memory"
    if on_kafka:
        item.add_marker("kafka")
    if on_kafka or "redis" in params.values():
        item.add_marker("redis")


@pytest.fixture(params=sampled(["memory", "kafka", "kafka-848"], 2))
def world(request: pytest.FixtureRequest, prefix: str) -> BusWorld:
    if request.param == "memory":
        first = MemoryBus()
        return BusWorld(first.another, prefix, is_in_memory=True)
    settings = {"bootstrap.servers": request.getfixturevalue("kafka")}
    if request.param == "kafka-848":
        settings["group.protocol"] = "consumer"
    return BusWorld(lambda: KafkaBus(settings), prefix)
