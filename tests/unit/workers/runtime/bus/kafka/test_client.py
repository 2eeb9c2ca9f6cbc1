"""Settings of the Kafka clients: what a user gave, without what is another kind of client's."""

import asyncio
import logging
import subprocess
from collections.abc import Callable
from unittest.mock import Mock

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer

from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.runtime.bus.kafka import client as kafka_client
from codeconvoy.workers.runtime.bus.kafka.bus import KafkaBus
from codeconvoy.workers.runtime.bus.kafka.client import Settings
from codeconvoy.workers.runtime.bus.protocol import Record, TopicPartition
from tests.support.servers.ports import CLOSED
from tests.support.waits import WAIT_SECONDS

GIVEN = {
    "bootstrap.servers": CLOSED,
    "fetch.min.bytes": "2",
    "fetch.wait.max.ms": "500",
    "enable.auto.commit": "true",
    "linger.ms": "7",
    "max.poll.interval.ms": "20000",
    "session.timeout.ms": "6000",
    "socket.timeout.ms": "5000",
    "acks": "1",
}
SETTINGS: dict[str, Callable[[], Settings]] = {
    "consumer": lambda: kafka_client.consumer_settings(GIVEN, "g", "c"),
    "reader": lambda: kafka_client.reader_settings(GIVEN),
    "producer": lambda: kafka_client.producer_settings(GIVEN, "t"),
    "admin": lambda: kafka_client.admin_settings(GIVEN),
}


@pytest.mark.parametrize("kind", SETTINGS)
def test_options_of_another_kind_of_client_are_left_out_without_a_word(
    kind: str, caplog: pytest.LogCaptureFixture
) -> None:
    settings = SETTINGS[kind]()
    reads = kind in ("consumer", "reader")
    assert settings["socket.timeout.ms"] == "5000"
    assert ("fetch.min.bytes" in settings, "linger.ms" in settings) == (reads, not reads)
    caplog.set_level(logging.WARNING)
    client = Consumer(settings) if reads else Producer(settings)
    client.poll(0.0)  # hands over what there is to log
    assert "CONFWARN" not in caplog.text
    if isinstance(client, Consumer):
        client.close()


def test_a_reader_seeks_without_delay_whatever_consumers_are_told() -> None:
    """Jobs took twice as long."""
    assert [SETTINGS[kind]()["fetch.wait.max.ms"] for kind in ("consumer", "reader")] == ["500", 10]


def test_what_correctness_rests_on_is_not_overridden() -> None:
    assert SETTINGS["consumer"]()["enable.auto.commit"] is False
    assert SETTINGS["producer"]()["acks"] == "all"


@pytest.mark.parametrize(
    "code",
    [KafkaError.NOT_LEADER_FOR_PARTITION, KafkaError.UNKNOWN_TOPIC_OR_PART, KafkaError.UNKNOWN_LEADER_EPOCH],
)
def test_a_new_topic_may_take_a_while_until_it_is_led(code: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """On a busy machine `convoy run` gave up after ten seconds."""
    now = 0.0

    def sleep(seconds: float) -> None:
        nonlocal now
        now += seconds

    def look(*_: object, **__: object) -> tuple[int, int]:
        if now < 45:
            raise KafkaException(KafkaError(code))
        return 0, 7

    async def run() -> None:
        reader = KafkaBus(GIVEN).reader()
        reader._ends.close()
        reader._ends = Mock(get_watermark_offsets=look)
        for module in (kafka_client.__name__, "tenacity", "tenacity.nap"):
            monkeypatch.setattr(f"{module}.time", Mock(sleep=sleep, monotonic=lambda: now))
        assert await reader.watermarks(TopicPartition("t", 0)) == (0, 7)
        await reader.close()

    asyncio.run(run())


@pytest.mark.parametrize(
    ("reason", "patience", "told"),
    [
        ("", 30.0, ""),
        ("", 0.0, "Timed out"),
        ("Connection refused", 30.0, "Connection refused"),
        ("ApiVersionRequest failed: Local: Timed out", 30.0, ""),
    ],
)
def test_a_broker_that_is_only_slow_is_asked_again(reason: str, patience: float, told: str) -> None:
    """A process that started together with its fleet gave up after five seconds."""
    complaints = kafka_client.Complaints(GIVEN, patience)
    answers = iter([KafkaError._TIMED_OUT, KafkaError._TRANSPORT, None])

    def ask() -> str:
        if (code := next(answers)) is not None:
            raise KafkaException(KafkaError(code))
        return "an answer"

    def poll(seconds: float) -> None:
        if reason:
            complaints(KafkaError(KafkaError._TRANSPORT, reason))

    client = Mock(poll=poll)
    if told:
        with pytest.raises(Unavailable, match=told):
            complaints.ask(client, ask)
    else:
        assert complaints.ask(client, ask) == "an answer"


def failure(code):
    return KafkaException(KafkaError(code))


def test_an_answer_of_the_broker_is_not_reported_as_an_earlier_connection_error():
    complaints = kafka_client.Complaints(GIVEN)
    complaints(KafkaError(KafkaError._TRANSPORT, "Connection refused"))
    with pytest.raises(Unavailable, match="Policy violation"):
        complaints.ask(Mock(), Mock(side_effect=[failure(KafkaError.POLICY_VIOLATION)]))


def test_a_broker_that_has_answered_before_is_asked_again_after_a_lost_connection():
    complaints = kafka_client.Complaints(GIVEN)
    complaints.ask(Mock(), Mock())
    complaints(KafkaError(KafkaError._TRANSPORT, "Connection refused"))
    assert complaints.ask(Mock(), Mock(side_effect=[failure(KafkaError._TRANSPORT), 7])) == 7


def test_creating_a_topic_is_retried():
    created = Mock(result=Mock(side_effect=[failure(KafkaError.NOT_CONTROLLER), None]))
    listings = [Mock(topics={}), Mock(topics={"t": Mock(partitions=[0])})]
    bus = KafkaBus(GIVEN)
    bus._admin = Mock(create_topics=Mock(return_value={"t": created}), list_topics=Mock(side_effect=listings))
    asyncio.run(bus.create_topics({"t": {}}, 1))
    assert bus._admin.create_topics.call_count == 2


@pytest.mark.kcat
def test_a_header_whose_name_is_not_utf_8_harms_nobody() -> None:
    """Cold, it was an error; once CPython had specialised the call, the end of the process."""
    owner = Producer({"test.mock.num.brokers": 1, "log_level": 3})
    [broker] = owner.list_topics(timeout=WAIT_SECONDS).brokers.values()
    address = f"{broker.host}:{broker.port}"

    def write(header: bytes, count: int) -> None:
        to: list[str | bytes] = ["kcat", "-P", "-b", address, "-t", "t", "-p", "0", "-H", header + b"=x"]
        subprocess.run(to, input=b"{}\n" * count, check=True, timeout=WAIT_SECONDS, capture_output=True)

    async def read() -> list[Record]:
        bus = KafkaBus({"bootstrap.servers": address}, embedded=True)
        found = list[Record]()
        reader = bus.reader()
        async with asyncio.timeout(WAIT_SECONDS):
            while len(found) < 402:
                found += await reader.read(TopicPartition("t", 0), len(found), 500, 0.2)
        await bus.close()
        return found

    foreign = "né".encode("latin-1")
    for header, count in ((foreign, 1), (b"plain", 400), (foreign, 1)):
        write(header, count)
    headers = [dict(record.headers) for record in asyncio.run(read())]
    assert headers == [{}, *[{"plain": b"x"}] * 400, {}]


@pytest.mark.parametrize(
    ("servers", "reason", "remedy"),
    [
        (CLOSED, "", "too busy"),
        (CLOSED, "ApiVersionRequest failed: Local: Timed out", "too busy"),
        (CLOSED, "Connection refused", "Check the address"),
        ("kafka.invalid:9092", "", "Check the address"),
    ],
    ids=["silent", "timed out", "refused", "elsewhere"],  # the closed port differs in each process
)
def test_a_silent_broker_on_this_machine_is_not_blamed_on_its_address(servers, reason, remedy):
    complaints = kafka_client.Complaints({"bootstrap.servers": servers})
    if reason:
        complaints(KafkaError(KafkaError._TRANSPORT, reason))
    assert remedy in complaints.unavailable(KafkaError(KafkaError._TIMED_OUT)).remedy
