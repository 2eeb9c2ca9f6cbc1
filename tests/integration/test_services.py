"""The services that `convoy up` and the tests start: they answer, keep what they should, and stop."""

import asyncio
import re
import subprocess
import sys
from pathlib import Path

import psutil
import pytest
from confluent_kafka.admin import AdminClient, ConfigResource
from redis import Redis
from redis.exceptions import RedisError

from codeconvoy.orchestrator.admin.operations.broker_admin import BrokerAdmin
from codeconvoy.orchestrator.fleet.redis_client import open_redis
from codeconvoy.orchestrator.hosting.local.daemons import has_ended
from codeconvoy.orchestrator.hosting.local.jars import kafka_jars
from codeconvoy.orchestrator.hosting.local.kafka_and_redis import (
    LocalKafka,
    LocalRedis,
    kafka_answers,
    redis_answers,
)
from codeconvoy.orchestrator.hosting.local.local_fleet import only_here
from codeconvoy.orchestrator.hosting.local.server_programs import embedded_redis_binary
from codeconvoy.orchestrator.hosting.local.service_choice import ServicePaths, choose_broker, choose_redis
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.llm.prompt_retention import KEEP
from codeconvoy.workers.llm.prompt_store import RedisPrompts
from codeconvoy.workers.llm.proxy.conversation import CountedRequest
from codeconvoy.workers.llm.safeguards.chain import shared_states
from codeconvoy.workers.runtime.bus.kafka.bus import KafkaBus
from codeconvoy.workers.runtime.bus.protocol import Committed, Outgoing, TopicPartition
from tests.contract.bus_world import read_all
from tests.support.processes.fleets import until
from tests.support.servers.ports import CLOSED, bound_ports
from tests.support.servers.services import jar_cache
from tests.support.waits import WAIT_SECONDS
from tests.support.worlds.group_members import Listener, joined, values

NOBODY = CLOSED
IMPORTS = (
    "import os, sys; from pathlib import Path; "
    "from codeconvoy.orchestrator.hosting.local.service_choice import ServicePaths, choose_redis; "
    "from codeconvoy.orchestrator.hosting.local.kafka_and_redis import LocalKafka; "
    "paths = [Path(path) for path in sys.argv[1:]]"
)


def places(data: Path) -> ServicePaths:
    return ServicePaths(data, jar_cache())


def test_the_embedded_broker_commits_offsets_and_outputs(tmp_path: Path) -> None:
    chosen = choose_broker(NOBODY, places(tmp_path), "embedded")
    assert (chosen.kind, chosen.embedded) == ("embedded", True)

    async def test() -> None:
        bus = KafkaBus({"bootstrap.servers": chosen.bootstrap, "group.protocol": "consumer"}, embedded=True)
        await bus.create_topics({"t": {}}, 4)
        assert await bus.partition_counts(["t"]) == {"t": 4}
        producer = bus.producer("p")
        at = TopicPartition("t", 0)
        member = await joined(bus, "g", "t", Listener())
        await producer.write([Outgoing("t", "k", b"one", partition=0)])
        assert values(await member.records(1)) == ["one"]
        await producer.write([Outgoing("t", "k", b"two", partition=0)])
        await member.consumer.commit({at: Committed(1, "m")})
        await member.consumer.close()
        again = Listener()
        member = await joined(bus, "g", "t", again)
        assert again.committed[at] == Committed(1, "m")
        assert values(await member.records(1)) == ["two"]
        await bus.close()

    asyncio.run(test())
    chosen.stop()
    assert not kafka_answers({"bootstrap.servers": chosen.bootstrap})


def are_told(admin: BrokerAdmin, group: str) -> bool:
    """Whether the broker tells who is in the group."""
    try:
        return bool(admin.members([group]))
    except Unavailable:
        return False


def test_a_real_broker_is_started_and_survives_a_kill(tmp_path: Path) -> None:
    chosen = choose_broker("", places(tmp_path), "kafka")
    chosen.wait_until_ready()
    settings = {**chosen.login, "bootstrap.servers": chosen.bootstrap}
    topic = tmp_path.name
    at = TopicPartition(tmp_path.name, 0)

    async def write() -> None:
        bus = KafkaBus(settings)
        await bus.create_topics({topic: {}}, 1)
        await bus.producer("p").write([Outgoing(topic, "k", b"kept")])
        assert values(await read_all(bus.reader(), at)) == ["kept"]
        await bus.close()

    async def read() -> list[str]:
        bus = KafkaBus(settings)
        found = values(await read_all(bus.reader(), at))
        await bus.close()
        return found

    try:
        assert chosen.kind == "local"
        asyncio.run(write())
        if isinstance(chosen.service, LocalKafka):
            admin = BrokerAdmin(settings, 1.0)
            chosen.service.kill()
            assert not kafka_answers(settings)
            properties = (chosen.service.data / "server.properties").read_text()
            ports = set(map(int, re.findall(r"127\.0\.0\.1:(\d+)", properties)))
            assert len(ports & bound_ports()) == 2  # the broker's and the controller's
            with pytest.raises(Unavailable):
                admin.members(["g"])
            chosen.service.start()
            # A client that had asked about a group meanwhile would now abort this process.
            until(lambda: are_told(admin, "g"), "the group's coordinator is back")
        assert asyncio.run(read()) == ["kept"]
    finally:
        chosen.stop()


def test_an_address_that_was_given_is_never_passed_over(tmp_path: Path) -> None:
    with pytest.raises(Unavailable, match="CONVOY_KAFKA"):
        choose_broker(NOBODY, places(tmp_path))
    with pytest.raises(Unavailable, match="CONVOY_REDIS"):
        choose_redis(f"redis://{NOBODY}/0", places(tmp_path))


def test_services_that_were_given_are_used_and_left_running(
    kafka: str, redis_server: str, tmp_path: Path
) -> None:
    broker = choose_broker(kafka, places(tmp_path))
    redis = choose_redis(redis_server, places(tmp_path))
    assert (broker.kind, broker.bootstrap, redis.kind, redis.url) == ("given", kafka, "given", redis_server)
    broker.stop()
    redis.stop()
    assert kafka_answers({"bootstrap.servers": kafka}, WAIT_SECONDS)
    assert redis_answers(redis_server, WAIT_SECONDS)


def test_redis_starts_without_docker_and_stops(tmp_path: Path) -> None:
    chosen = choose_redis("", places(tmp_path), "embedded")
    assert chosen.kind in ("local", "embedded")
    assert redis_answers(chosen.url, WAIT_SECONDS)
    chosen.stop()
    assert not redis_answers(chosen.url)


def test_a_client_goes_on_as_soon_as_a_killed_redis_is_back(tmp_path: Path) -> None:
    chosen = choose_redis("", places(tmp_path), "embedded")
    assert isinstance(chosen.service, LocalRedis)
    service = chosen.service

    async def test() -> None:
        client = open_redis(chosen.url)

        async def pings() -> list[bool]:
            return await asyncio.gather(*(client.ping() for _ in range(5)))

        assert all(await pings())
        service.kill()
        with pytest.raises(RedisError):
            await client.ping()
        service.start()
        assert all(await pings())
        await client.aclose()

    asyncio.run(test())
    chosen.stop()


def left_over(start: str, *arguments: str | Path) -> tuple[psutil.Process, str]:
    """What a program started here that was killed, and its address. `start` sets `service` and `address`."""
    program = f"{start}; print(service._daemon.pid, address, flush=True); os.kill(os.getpid(), 9)"
    argv = [sys.executable, "-c", f"{IMPORTS}; {program}", *map(str, arguments)]
    done = subprocess.run(argv, capture_output=True, text=True, timeout=WAIT_SECONDS)
    assert done.returncode == -9, done.stderr
    pid, address = done.stdout.split()
    return psutil.Process(int(pid)), address


def test_a_redis_that_was_left_over_is_ended_by_the_next_fleet(tmp_path: Path) -> None:
    start = (
        "chosen = choose_redis('', ServicePaths(*paths), 'embedded'); "
        "service, address = chosen.service, chosen.url"
    )
    old, url = left_over(start, tmp_path, jar_cache())
    assert redis_answers(url, WAIT_SECONDS)
    with only_here(tmp_path):
        assert has_ended(old)
        assert not redis_answers(url)
    old, url = left_over(start, tmp_path, jar_cache())
    assert redis_answers(url, WAIT_SECONDS)
    chosen = choose_redis("", places(tmp_path), "embedded")
    assert has_ended(old)
    assert not redis_answers(url)
    assert redis_answers(chosen.url, WAIT_SECONDS)
    chosen.stop()


def test_a_kafka_that_was_left_over_is_ended_before_the_next_has_its_data(tmp_path: Path) -> None:
    jars = tmp_path / "jars"
    data = tmp_path / "kafka"
    jars.mkdir()
    for jar in kafka_jars(jar_cache()).glob("*.jar"):
        (jars / jar.name).symlink_to(jar)
    start = "service = LocalKafka(*paths); service.start(); address = service.bootstrap"
    old, address = left_over(start, kafka_jars(jar_cache()), data)
    settings = {"bootstrap.servers": address}
    assert kafka_answers(settings, WAIT_SECONDS)

    async def topics(at: str, *create: str) -> dict[str, int]:
        bus = KafkaBus({"bootstrap.servers": at})
        await bus.create_topics({name: {} for name in create}, 1)
        found = await bus.partition_counts(["kept"])
        await bus.close()
        return dict(found)

    asyncio.run(topics(address, "kept"))
    new = LocalKafka(jars, data)
    new.start()
    try:
        assert has_ended(old)
        assert not kafka_answers(settings)
        assert asyncio.run(topics(new.bootstrap)) == {"kept": 1}
    finally:
        new.stop()
    assert list(jars.glob("classes-*.jsa")), "the next broker loads its classes from an archive"
    old, _ = left_over(start.replace("start()", "launch()"), jars, data)
    assert not has_ended(old)
    with only_here(tmp_path):
        assert has_ended(old)


def test_a_broker_has_a_long_session_unless_it_must_wait_for_that_of_a_killed_one(tmp_path):
    kafka = LocalKafka(kafka_jars(jar_cache()), tmp_path)

    def session_ms():
        admin = AdminClient({"bootstrap.servers": kafka.bootstrap})
        (answer,) = admin.describe_configs([ConfigResource("broker", "1")]).values()
        return int(answer.result(WAIT_SECONDS)["broker.session.timeout.ms"].value)

    kafka.start()
    try:
        assert session_ms() == 604_800_000
        kafka.restart(lambda: False)
        assert session_ms() == 4_000
        kafka.stop()
        kafka.start()  # it would not get ready if its old session had remained
        assert session_ms() == 604_800_000
    finally:
        kafka.kill()


def test_a_broker_takes_a_snapshot_of_its_metadata_in_a_short_run_and_starts_from_it(tmp_path):
    kafka = LocalKafka(kafka_jars(jar_cache()), tmp_path)

    async def count_partitions(new_topics):
        bus = KafkaBus({"bootstrap.servers": kafka.bootstrap})
        await bus.create_topics(new_topics, 24)
        counts = await bus.partition_counts(["t"])
        await bus.close()
        return counts

    kafka.start()
    try:
        asyncio.run(count_partitions({"t": {}}))
        until(lambda: list(tmp_path.glob("logs/__cluster_metadata-0/*.checkpoint")), "there is a snapshot")
        kafka.stop()
        kafka.start()
        assert asyncio.run(count_partitions({})) == {"t": 24}
    finally:
        kafka.kill()


def test_no_broker_is_said_with_the_reason() -> None:
    async def test() -> None:
        bus = KafkaBus({"bootstrap.servers": NOBODY})
        with pytest.raises(Unavailable, match="refused"):
            await bus.partition_counts(["t"])
        with pytest.raises(Unavailable, match="refused"):
            await bus.create_topics({"t": {}}, 1)
        with pytest.raises(Unavailable, match="refused"):
            await bus.reader().watermarks(TopicPartition("t", 0))
        await bus.close()

    asyncio.run(test())


def test_the_bundled_redis_keeps_only_prompts_and_the_sizes_of_conversations(tmp_path):
    (tmp_path / "dump.rdb").write_bytes(b"REDIS9999")  # as from a later version
    server = LocalRedis(embedded_redis_binary(), tmp_path)
    server.start()
    try:
        client = Redis.from_url(server.url)
        prompt = RedisPrompts(client, "p", KEEP)._key("text", "w", "1")
        client.set(prompt, "asked", ex=3_600)
        client.set("{p:jobs.7:0}", "state")
        count = shared_states(client, "p", "counted", CountedRequest, 60)._key("model:1")
        client.set(count, "tokens")
        server.save_prompts()
        server.stop()
        server.start()
        client = Redis.from_url(server.url)
        assert set(client.keys()) == {prompt.encode(), count.encode()}
        assert client.ttl(prompt) > 0
    finally:
        server.stop()
