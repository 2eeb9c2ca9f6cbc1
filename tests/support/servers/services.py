"""Reads CONVOY_TEST_KAFKA and CONVOY_TEST_REDIS, starts services: a real Kafka and a real Redis for tests.

The first that is there: the address in the variable, a server on this machine, a container. When there
is none the tests fail, they are never skipped; the message says what to install.
"""

import os
import shutil
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

import redis

from codeconvoy.orchestrator.admin.operations.broker_admin import BrokerAdmin
from codeconvoy.orchestrator.hosting.local.jars import kafka_jars
from codeconvoy.orchestrator.hosting.local.kafka_and_redis import (
    LocalKafka,
    LocalRedis,
    docker_answers,
    kafka_answers,
    redis_answers,
)
from codeconvoy.orchestrator.hosting.local.server_programs import (
    JAVA_AT_LEAST,
    embedded_redis_binary,
    find_java,
)
from codeconvoy.schemas.errors import Unavailable

_ANSWER_SECONDS = 60.0


def jar_cache() -> Path:
    """Where the jars of a local Kafka are kept between sessions."""
    return Path(os.environ.get("CONVOY_CACHE") or Path.home() / ".cache" / "codeconvoy")


def java_classpath() -> str:
    """What Java finds Kafka's clients on: the jars of a local Kafka."""
    return f"{kafka_jars(jar_cache())}/*"


@contextmanager
def kafka_for_tests(data: Path) -> Iterator[str]:
    """The bootstrap address of a real Kafka."""
    given = os.environ.get("CONVOY_TEST_KAFKA")
    if given:
        print(f"Waiting for CONVOY_TEST_KAFKA={given}. Unset it if that Kafka has stopped.", file=sys.stderr)
        if not kafka_answers({"bootstrap.servers": given}, _ANSWER_SECONDS):
            raise Unavailable("Kafka", f"CONVOY_TEST_KAFKA={given} does not answer", "Start it or unset it")
        yield given
    elif find_java() is not None:
        local = LocalKafka(kafka_jars(jar_cache()), data)
        local.start()
        try:
            yield local.bootstrap
        finally:
            local.stop()
    elif docker_answers():
        from testcontainers.community.kafka import KafkaContainer

        # Without with_kraft() this image would start ZooKeeper.
        with KafkaContainer().with_kraft() as container:
            yield container.get_bootstrap_server()
    else:
        remedy = "Set CONVOY_TEST_KAFKA=host:port, or start Docker, or install a JDK of that version"
        raise Unavailable("Kafka", f"no Java {JAVA_AT_LEAST} or later and no Docker", remedy)


@contextmanager
def redis_for_tests(data: Path) -> Iterator[str]:
    """The URL of a real Redis. One that was given is left as it is but for the test's own prefix."""
    given = os.environ.get("CONVOY_TEST_REDIS")
    binary = shutil.which("redis-server") or embedded_redis_binary()
    if given:
        if not redis_answers(given, _ANSWER_SECONDS):
            raise Unavailable("Redis", f"CONVOY_TEST_REDIS={given} does not answer", "Start it or unset it")
        yield given
    elif binary:
        local = LocalRedis(binary, data)
        local.start()
        try:
            yield local.url
        finally:
            local.stop()
    elif docker_answers():
        from testcontainers.community.redis import RedisContainer

        with RedisContainer() as container:
            yield f"redis://{container.get_container_host_ip()}:{container.get_exposed_port(6379)}/0"
    else:
        remedy = "Set CONVOY_TEST_REDIS=redis://…, or install redis-server, or start Docker"
        raise Unavailable("Redis", "no redis-server on the PATH and no Docker", remedy)


@contextmanager
def shared_services(data: Path) -> Iterator[dict[str, str]]:
    """Start one Kafka and one Redis, and yield the variables that make every pytest use them."""
    with kafka_for_tests(data / "kafka") as kafka, redis_for_tests(data / "redis") as redis_url:
        yield {"CONVOY_TEST_KAFKA": kafka, "CONVOY_TEST_REDIS": redis_url}


def delete_topics(settings: Mapping[str, str], prefix: str) -> None:
    """Delete the topics of one test from the broker that these settings of a client name."""
    admin = BrokerAdmin(settings, _ANSWER_SECONDS)
    admin.delete(admin.topics(f"{prefix}."), ())


def erase_prefix(url: str, prefix: str) -> None:
    """Delete the keys of one test, nobody else's."""
    with redis.Redis.from_url(url) as client:
        keys = list(client.scan_iter(match=f"*{prefix}*", count=1_000))
        if keys:
            client.delete(*keys)
