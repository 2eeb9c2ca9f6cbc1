"""Reads every byte that a fleet has stored in Kafka and Redis."""

import zlib
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import redis
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition
from confluent_kafka.admin import AdminClient

from tests.support.processes.fleets import unique_prefix
from tests.support.waits import WAIT_SECONDS


def raw_records(kafka: str, prefix: str) -> Iterator[tuple[str, bytes]]:
    """Every raw record: key, value and headers, each with where it stands."""
    admin = AdminClient({"bootstrap.servers": kafka})
    names = [name for name in admin.list_topics(timeout=WAIT_SECONDS).topics if name.startswith(f"{prefix}.")]
    consumer = Consumer(
        {
            "bootstrap.servers": kafka,
            "group.id": unique_prefix(),
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "isolation.level": "read_uncommitted",
        }
    )
    try:
        topics = admin.list_topics(timeout=WAIT_SECONDS).topics
        ats = [TopicPartition(name, number) for name in names for number in topics[name].partitions]
        consumer.assign([TopicPartition(at.topic, at.partition, OFFSET_BEGINNING) for at in ats])
        left = {(at.topic, at.partition) for at in ats}
        while left:
            record = consumer.poll(WAIT_SECONDS)
            assert record is not None, f"{len(left)} partitions can't be read"
            if (error := record.error()) is not None:
                assert error.code() == KafkaError._PARTITION_EOF, error
                left.discard((record.topic(), record.partition()))  # one that grows ends more than once
                continue
            for part in (record.key(), record.value(), repr(record.headers()).encode()):
                yield str(record.topic()).removeprefix(f"{prefix}."), part or b""
    finally:
        consumer.close()


def raw_values(redis_url: str, prefix: str) -> Iterator[tuple[str, bytes]]:
    """Every key of the fleet in Redis with all that it holds, unpacked where it is packed."""
    reads: dict[bytes, Any] = {
        b"string": lambda client, key: [client.get(key)],
        b"hash": lambda client, key: [part for pair in client.hgetall(key).items() for part in pair],
        b"list": lambda client, key: client.lrange(key, 0, -1),
        b"zset": lambda client, key: client.zrange(key, 0, -1),
        b"set": lambda client, key: client.smembers(key),
        b"none": lambda client, key: [],  # it has expired or was deleted since the scan
    }
    with redis.Redis.from_url(redis_url) as client:
        for key in client.scan_iter(f"*{prefix}*", count=1_000):
            for part in (key, *reads[client.type(key)](client, key)):
                yield key.decode(), part or b""
                with suppress(zlib.error, TypeError):
                    yield key.decode(), zlib.decompress(part)
