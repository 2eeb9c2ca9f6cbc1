"""Saves and restores all that a fleet has stored: Kafka's records and offsets, Redis, repository and cache.

`python -m tests.record` makes the recordings. Each is a folder that is named after the commit that wrote it.
"""

import fcntl
import gzip
import json
import os
import shutil
import signal
import subprocess
import time
from contextlib import closing, contextmanager, suppress
from pathlib import Path

import msgspec
import redis
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from codeconvoy.workers.runtime.bus.kafka.producer import KafkaProducer
from tests.support.processes.command_line import run_command_line
from tests.support.processes.fleets import PARTITIONS, READY_SECONDS
from tests.support.waits import WAIT_SECONDS

RECORDINGS = Path(__file__).parents[2] / "data" / "recorded"
PREFIX = "recorded-as"
"""As long as the prefix of a test, which replaces it inside of Redis' values."""


class Stored(msgspec.Struct):
    """The contents of Kafka and Redis. Topics and groups are named without their prefix."""

    records: dict[str, list[tuple[int, int, bytes | None, bytes, list[tuple[str, bytes]]]]]
    """By topic: partition, timestamp, key, value and headers."""
    offsets: dict[str, list[tuple[str, int, int, str]]]
    """By group: topic, partition, offset and metadata."""
    redis: list[list[bytes]]
    """The commands that fill Redis. A dump could not be loaded by an older server."""

    @property
    def last_timestamp(self):
        return max(record[1] for records in self.records.values() for record in records)


class Recording:
    """The data that one commit wrote, and what its commands printed about it."""

    def __init__(self, commit):
        self.folder = RECORDINGS / commit
        # Records and the names of workspaces hold the repository's path, so it is the same everywhere.
        self.home = Path(f"/tmp/codeconvoy-{commit}")
        self.repository = self.home / "project"

    def stored(self):
        packed = (self.folder / "stored.msgpack.gz").read_bytes()
        return msgspec.msgpack.decode(gzip.decompress(packed), type=Stored)

    def outputs(self, stage):
        """Return the commands of a stage, each with its `arguments`, exit `status` and `json`."""
        return [json.loads(line) for line in (self.folder / f"{stage}.jsonl").read_text().splitlines()]

    @contextmanager
    def empty_home(self):
        """Hold the home against other test runs on this machine, and remove it afterwards."""
        path = self.home.with_suffix(".lock")
        with suppress(FileExistsError):
            path.touch(exist_ok=False)
        with path.open() as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            _remove(self.home)
            self.home.mkdir()
            try:
                yield
            finally:
                _remove(self.home)

    def save(self, kafka, redis_url):
        """Save the data of a fleet that has stopped."""
        admin = AdminClient({"bootstrap.servers": kafka})
        topics = sorted(
            name for name in admin.list_topics(timeout=WAIT_SECONDS).topics if name.startswith(PREFIX)
        )
        groups = sorted(one.group_id for one in admin.list_consumer_groups().result().valid)
        stored = Stored(
            {_short(topic): read_topic(kafka, topic) for topic in topics},
            {_short(group): _offsets(kafka, group, topics) for group in groups if group.startswith(PREFIX)},
            list(_redis_commands(redis_url)),
        )
        packed = gzip.compress(msgspec.msgpack.encode(stored), mtime=0)
        (self.folder / "stored.msgpack.gz").write_bytes(packed)
        self._tar("--create", "--numeric-owner", *sorted({"project", "cache"} & set(os.listdir(self.home))))

    def restore_files(self):
        self._tar("--extract", "--no-same-owner", "--warning=no-timestamp")

    def restore_records(self, kafka, prefix):
        records = self.stored().records
        admin = AdminClient({"bootstrap.servers": kafka})
        # The records keep their timestamps, which are older than any retention.
        config = {"retention.ms": "-1", "message.timestamp.after.max.ms": str(2**62)}
        topics = [NewTopic(f"{prefix}.{name}", PARTITIONS, config=config) for name in records]
        for created in admin.create_topics(topics).values():
            created.result()
        producer = Producer({"bootstrap.servers": kafka, "enable.idempotence": True})
        errors = []
        for name, found in records.items():
            for partition, timestamp, key, value, headers in found:
                more = {"timestamp": timestamp, "headers": headers}
                topic = f"{prefix}.{name}"
                producer.produce(topic, value, key, partition, lambda error, _: errors.append(error), **more)
        assert producer.flush(READY_SECONDS) == 0, errors
        assert not any(errors), errors

    def restore_offsets(self, kafka, prefix):
        for group, offsets in self.stored().offsets.items():
            if offsets:
                with _consumer(kafka, f"{prefix}.{group}") as consumer:
                    at = [TopicPartition(f"{prefix}.{topic}", *rest) for topic, *rest in offsets]
                    consumer.commit(offsets=at, asynchronous=False)

    def restore_redis(self, redis_url, prefix):
        assert len(prefix) == len(PREFIX)
        with redis.Redis.from_url(redis_url) as client:
            for command, *words in self.stored().redis:
                renamed = (word.replace(PREFIX.encode(), prefix.encode()) for word in words)
                client.execute_command(command.decode(), *renamed)

    def _tar(self, *arguments):
        archive = self.folder / "files.tar.gz"
        subprocess.run(["tar", "--gzip", "--file", archive, "-C", self.home, *arguments], check=True)


def read_topic(kafka, topic):
    """Return the committed records of a topic, partition after partition."""
    found = []
    ends = 0
    with _consumer(kafka, "recorder") as consumer:
        consumer.assign([TopicPartition(topic, number, 0) for number in range(PARTITIONS)])
        while ends < PARTITIONS:
            one = consumer.poll(READY_SECONDS)
            if one.error() is None:
                headers = one.headers() or []
                found.append((one.partition(), one.timestamp()[1], one.key(), one.value(), headers))
            else:
                assert one.error().code() == KafkaError._PARTITION_EOF, one.error()
                ends += 1
    return sorted(found, key=lambda record: record[0])


def leaves(value, path=""):
    """Yield the plain values of a JSON document with their paths, and the length of each list."""
    if isinstance(value, dict):
        yield path, "an object"
        for key, item in value.items():
            yield from leaves(item, f"{path}.{key}")
    elif isinstance(value, list):
        yield path, f"a list of {len(value)}"
        for index, item in enumerate(value):
            yield from leaves(item, f"{path}[{index}]")
    else:
        yield path, value


def run_with_clock(shift):
    """Run `convoy` with a clock that is shifted by so many nanoseconds."""
    real = time.time_ns
    time.time_ns = lambda: real() + shift
    run_command_line()


def run_until_second_write():
    """Run `convoy`, and kill it when half of its second batch of records is written."""
    write = KafkaProducer.write
    batches = []

    async def write_or_die(producer, records):
        batches.append(records)
        if len(batches) == 2:
            await write(producer, records[: len(records) // 2])
            os.kill(os.getpid(), signal.SIGKILL)
        await write(producer, records)

    KafkaProducer.write = write_or_die
    run_command_line()


def _remove(directory):
    if directory.exists():
        subprocess.run(["chmod", "-R", "u+rwX", directory], check=True)  # caches are read-only
        shutil.rmtree(directory)


def _short(name):
    return name.removeprefix(f"{PREFIX}.")


def _consumer(kafka, group):
    settings = {"enable.auto.commit": False, "enable.partition.eof": True, "fetch.wait.max.ms": 10}
    return closing(Consumer({"bootstrap.servers": kafka, "group.id": group, **settings}))


def _offsets(kafka, group, topics):
    with _consumer(kafka, group) as consumer:
        found = consumer.committed([TopicPartition(t, n) for t in topics for n in range(PARTITIONS)], 30)
    return [(_short(at.topic), at.partition, at.offset, at.metadata or "") for at in found if at.offset >= 0]


def _redis_commands(url):
    with redis.Redis.from_url(url) as client:
        for key in sorted(client.scan_iter(match=f"*{PREFIX}*")):
            if 0 <= client.ttl(key) < 600:
                continue  # a lease or a lock, which would not outlast an upgrade
            match client.type(key):
                case b"string":
                    yield [b"SET", key, client.get(key)]
                case b"hash":
                    yield [b"HSET", key, *(word for pair in client.hgetall(key).items() for word in pair)]
                case b"list":
                    yield [b"RPUSH", key, *client.lrange(key, 0, -1)]
                case b"set":
                    yield [b"SADD", key, *client.smembers(key)]
                case _:
                    for member, score in client.zrange(key, 0, -1, withscores=True):
                        yield [b"ZADD", key, repr(score).encode(), member]
