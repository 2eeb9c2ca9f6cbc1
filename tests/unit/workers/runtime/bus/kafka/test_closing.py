"""Destroying a client waits for librdkafka's threads, so the event loop's thread must never do it."""

import asyncio
import gc
import threading

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, ClusterMetadata

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.runtime.bus.kafka import bus as kafka_bus
from codeconvoy.workers.runtime.bus.kafka import producer as kafka_producer
from codeconvoy.workers.runtime.bus.kafka.bus import KafkaBus
from codeconvoy.workers.runtime.bus.protocol import Outgoing
from tests.support.servers.ports import CLOSED
from tests.support.waits import WAIT_SECONDS

NO_BROKER = {"bootstrap.servers": CLOSED, "delivery.timeout.ms": "50"}


async def fail_to_write(bus):
    producer = bus.producer("engine")
    with pytest.raises(Unavailable):
        await producer.write([Outgoing("t", "key", b"value")])
    await producer.close()


def test_the_producer_of_a_restarted_engine_is_destroyed_off_the_event_loop(monkeypatch):
    threads = []

    class Watched(Producer):
        def close(self):
            threads.append(threading.current_thread())
            return super().close()

        def __del__(self):
            threads.append(threading.current_thread())

    monkeypatch.setattr(kafka_producer, "Client", Watched)
    # Only the test has to see the thread end.
    monkeypatch.setattr(kafka_producer, "_DESTROY_SECONDS", WAIT_SECONDS)

    async def restart():
        bus = KafkaBus(NO_BROKER)
        await fail_to_write(bus)
        bus.producer("engine")
        gc.collect()
        await bus.close()

    asyncio.run(restart())
    assert threads[0] is not threading.current_thread()


def test_a_producer_that_can_t_be_destroyed_does_not_hold_its_engine(monkeypatch, caplog):
    released = threading.Event()

    class Stuck(Producer):
        def close(self):
            released.wait(WAIT_SECONDS)
            return super().close()

    monkeypatch.setattr(kafka_producer, "Client", Stuck)
    monkeypatch.setattr(kafka_producer, "_DESTROY_SECONDS", 0.0)
    try:
        asyncio.run(fail_to_write(KafkaBus(NO_BROKER)))
    finally:
        released.set()
    assert "closing producer engine timed out" in caplog.text


def test_the_admin_client_is_destroyed_off_the_event_loop(monkeypatch):
    threads = []

    class Watched(AdminClient):
        def list_topics(self, timeout):
            return ClusterMetadata()

        def __del__(self):
            threads.append(threading.current_thread())

    monkeypatch.setattr(kafka_bus, "AdminClient", Watched)

    async def use():
        bus = KafkaBus(NO_BROKER)
        await bus.partition_counts(["t"])
        await bus.close()

    asyncio.run(use())
    assert threads
    assert threads[0] is not threading.current_thread()
