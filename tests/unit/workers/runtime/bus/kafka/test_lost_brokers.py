"""A client of a broker that is just starting: it reports for a moment that there is no broker."""

import asyncio
import socket
import struct
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import cast

import pytest
from confluent_kafka import KafkaError, KafkaException
from confluent_kafka import TopicPartition as KafkaPartition

from codeconvoy.schemas.errors import BusError
from codeconvoy.workers.runtime.bus.kafka import broker_check
from codeconvoy.workers.runtime.bus.kafka import consumer as kafka_consumer
from codeconvoy.workers.runtime.bus.kafka.client import Settings, consumer_settings
from codeconvoy.workers.runtime.bus.kafka.consumer import KafkaConsumer
from codeconvoy.workers.runtime.bus.protocol import Committed, TopicPartition
from tests.support.servers.ports import CLOSED
from tests.support.waits import WAIT_SECONDS
from tests.support.worlds.group_members import Listener

API_VERSIONS = 18
METADATA = 3
SASL_HANDSHAKE = 17
SASL_AUTHENTICATE = 36
UNSUPPORTED_SASL_MECHANISM = 33
UNSUPPORTED_VERSION = 35
_HOST = b"127.0.0.1"
PARTITION = KafkaPartition("t", 0)


class Broker:
    """Knows two requests of Kafka's protocol: which versions there are (0), and metadata (1)."""

    def __init__(self) -> None:
        self._socket = socket.create_server(("127.0.0.1", 0))
        self.port = int(self._socket.getsockname()[1])
        self.is_listed = True
        """Whether it reports itself."""
        self.answers = 0
        """To requests for metadata."""
        self.refuses_sasl = False
        """Whether it refuses a SASL handshake. Otherwise it drops the connection."""
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        self._socket.close()

    def _accept(self) -> None:
        while True:
            try:
                connection, _ = self._socket.accept()
            except OSError:
                return
            threading.Thread(target=self._serve, args=(connection,), daemon=True).start()

    def _serve(self, connection: socket.socket) -> None:
        gone = suppress(ConnectionError)  # a client may leave before it has read its answer
        with gone, connection, connection.makefile("rb") as requests:
            while size := requests.read(4):
                request = requests.read(*struct.unpack(">i", size))
                kind, version, number = struct.unpack_from(">hhi", request)
                if kind != SASL_HANDSHAKE:
                    answer = self._versions(version) if kind == API_VERSIONS else self._metadata()
                elif self.refuses_sasl:
                    answer = struct.pack(">hi", UNSUPPORTED_SASL_MECHANISM, 0)
                else:
                    return
                connection.sendall(struct.pack(">ii", len(answer) + 4, number) + answer)

    def _versions(self, version: int) -> bytes:
        known = ((API_VERSIONS, 0, 0), (METADATA, 0, 1), (SASL_HANDSHAKE, 0, 1), (SASL_AUTHENTICATE, 0, 1))
        error = UNSUPPORTED_VERSION if version else 0
        return struct.pack(">hi", error, len(known)) + b"".join(struct.pack(">hhh", *one) for one in known)

    def _metadata(self) -> bytes:
        """Itself or nobody, and a topic: an answer without either would be refused by the client."""
        itself = struct.pack(">ih", 1, len(_HOST)) + _HOST + struct.pack(">ih", self.port, -1)
        brokers = struct.pack(">i", 1) + itself if self.is_listed else struct.pack(">i", 0)
        self.answers += 1
        partition = struct.pack(">hiiiiii", 0, 0, 1 if self.is_listed else -1, 1, 1, 1, 1)
        return brokers + struct.pack(">iihh", -1, 1, 0, 1) + b"t\0" + struct.pack(">i", 1) + partition


class NoPartitions:
    """Is never assigned any."""

    async def assigned(
        self, committed: Mapping[TopicPartition, Committed | None]
    ) -> Mapping[TopicPartition, int]:
        return {}

    async def revoked(self, partitions: Sequence[TopicPartition]) -> None: ...

    async def lost(self, partitions: Sequence[TopicPartition]) -> None: ...


@pytest.fixture
def broker() -> Iterator[Broker]:
    started = Broker()
    yield started
    started.close()


async def poll_later(clock, member):
    clock.advance(broker_check.ASK_SECONDS * broker_check.QUIET_FACTOR)
    return await member.poll(1, 0.01)


def test_a_member_that_never_finds_its_broker_again_is_given_up(clock, broker):
    given = {"bootstrap.servers": f"127.0.0.1:{broker.port}", "fetch.wait.max.ms": "10"}

    async def go() -> None:
        member = KafkaConsumer(consumer_settings(given, "group", "member"), ["t"], NoPartitions())
        while broker.answers < 3:  # it is known
            await poll_later(clock, member)
        broker.is_listed = False
        seen = broker.answers
        while broker.answers == seen:
            await poll_later(clock, member)
        broker.is_listed = True
        with pytest.raises(BusError):
            while True:
                await poll_later(clock, member)
        await member.close()

    asyncio.run(go())


@pytest.mark.parametrize(
    ("answers", "is_replaced"),
    [
        ([KafkaError._TRANSPORT, None, KafkaError._TRANSPORT], True),
        ([KafkaError._TRANSPORT, None, None], False),  # it was about to reconnect
        ([KafkaError._TIMED_OUT, None], False),  # the broker is slow
    ],
)
def test_one_check_finds_a_client_that_makes_no_connection(clock, broker, answers, is_replaced):
    """The second answer is that to a new client."""
    settings = consumer_settings({"bootstrap.servers": f"127.0.0.1:{broker.port}"}, "group", "member")
    check = broker_check.BrokerCheck(settings, "t")
    errors = (code and KafkaError(code) for code in answers)
    check.ask = lambda *_: next(errors)
    clock.advance(2 * broker_check.ASK_SECONDS)
    assert (check.find_failure(None, is_urgent=True) is not None) == is_replaced


def test_a_connection_that_drops_during_the_sasl_handshake_is_no_refusal(broker: Broker) -> None:
    given = {
        "bootstrap.servers": f"127.0.0.1:{broker.port}",
        "security.protocol": "sasl_plaintext",
        "sasl.mechanism": "PLAIN",
        "sasl.username": "ann",
        "sasl.password": "made-up",
        "reconnect.backoff.max.ms": "100",
    }

    async def go() -> None:
        member = KafkaConsumer(consumer_settings(given, "group", "member"), ["t"], NoPartitions())
        try:
            async with asyncio.timeout(WAIT_SECONDS):
                while not member.disconnects:
                    await member.poll(1, 0.1)
                broker.refuses_sasl = True
                with pytest.raises(BusError, match="Unsupported SASL mechanism"):
                    while True:
                        await member.poll(1, 0.1)
        finally:
            await member.close()

    asyncio.run(go())


def test_a_worker_gets_a_new_client_instead_so_that_its_tasks_go_on(clock, broker, caplog):
    given = {"bootstrap.servers": f"127.0.0.1:{broker.port}", "fetch.wait.max.ms": "10"}

    async def go() -> None:
        settings = consumer_settings(given, "group", "member")
        member = KafkaConsumer(settings, ["t"], NoPartitions(), outlasts_outages=True)
        while broker.answers < 3:
            await poll_later(clock, member)
        broker.is_listed, seen = False, broker.answers
        while broker.answers == seen:
            await poll_later(clock, member)
        broker.is_listed = True
        while "replacing a client" not in caplog.text:
            await poll_later(clock, member)
        seen = broker.answers
        while broker.answers < seen + 3:
            await poll_later(clock, member)
        await member.close()

    asyncio.run(go())


def test_a_member_whose_broker_is_away_is_kept(clock, monkeypatch):
    """No client would reach it, and what works for this member would be cancelled."""
    monkeypatch.setattr(broker_check, "ANSWER_SECONDS", 0.01)  # a timer of librdkafka

    async def go() -> None:
        given = {"bootstrap.servers": CLOSED, "fetch.wait.max.ms": "10"}
        member = KafkaConsumer(consumer_settings(given, "group", "member"), ["t"], NoPartitions())
        for _ in range(3 * broker_check.UNANSWERED):
            assert await poll_later(clock, member) == []
        await member.close()

    asyncio.run(go())


class Client:
    """Stands for a consumer of confluent-kafka with one partition."""

    def __init__(self, settings: Settings) -> None:
        self.offset = -1001
        self.committed_offset = -1001

    def subscribe(self, topics: Sequence[str], **callbacks: object) -> None: ...

    def committed(self, partitions: Sequence[KafkaPartition], timeout: float) -> list[KafkaPartition]:
        return [KafkaPartition(one.topic, one.partition, self.committed_offset) for one in partitions]

    def position(self, partitions: Sequence[KafkaPartition]) -> list[KafkaPartition]:
        return [KafkaPartition(one.topic, one.partition, self.offset) for one in partitions]

    def assignment(self) -> list[KafkaPartition]:
        if self.offset >= 0:
            return [PARTITION]
        return []

    def incremental_assign(self, partitions: Sequence[KafkaPartition]) -> None:
        for one in partitions:
            self.offset = one.offset

    def incremental_unassign(self, partitions: Sequence[KafkaPartition]) -> None:
        self.offset = -1001

    def resume(self, partitions: Sequence[KafkaPartition]) -> None: ...

    def unsubscribe(self) -> None: ...

    def memberid(self) -> str:
        return ""

    def close(self) -> None: ...


@pytest.mark.parametrize(
    ("is_down", "outlasts", "committed", "told", "offset"),
    [
        (True, True, -1001, ["assigned"], 7),  # nobody had it
        (True, True, 5, ["assigned", "lost", "assigned"], 5),  # somebody else had it
        (False, True, -1001, ["assigned", "lost", "assigned"], 0),  # the member was stopped for a while
        (True, False, -1001, ["assigned", "lost", "assigned"], 0),
    ],
)
def test_partitions_that_are_lost_with_the_broker_come_back_as_they_were(
    is_down: bool,
    outlasts: bool,
    committed: int,
    told: list[str],
    offset: int,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """After a session without a broker the client takes them for lost. The tasks of a worker go on."""
    monkeypatch.setattr(kafka_consumer, "Client", Client)

    async def go() -> None:
        listener = Listener()
        member = KafkaConsumer(consumer_settings({}, "group", "member"), ["t"], listener, outlasts)
        client = cast(Client, member._consumer)
        run = member._owner.run
        await run(lambda: member._rebalances.on_assign(member._consumer, [PARTITION]))
        client.offset, member._check.is_down = 7, is_down  # it has read so far
        await run(lambda: member._rebalances.on_lost(member._consumer, [PARTITION]))
        client.committed_offset = committed
        await run(lambda: member._rebalances.on_assign(member._consumer, [PARTITION]))
        assert [kind for kind, _ in listener.told] == told
        assert client.offset == offset
        await member.close()

    asyncio.run(go())


def test_what_the_client_refuses_in_a_callback_reaches_the_caller(broker: Broker) -> None:
    """But not that a member, stopped for long, loses partitions that it was never given."""

    async def go() -> None:
        given = {"bootstrap.servers": f"127.0.0.1:{broker.port}", "fetch.wait.max.ms": "10"}
        member = KafkaConsumer(consumer_settings(given, "group", "member"), ["t"], NoPartitions())
        never_given = [KafkaPartition("t", 0)]
        await member._owner.run(lambda: member._rebalances.on_lost(member._consumer, never_given))
        assert await member.poll(1, 0.1) == []
        await member._owner.run(
            lambda: member._state.attempt(lambda: member._consumer.incremental_unassign(never_given))
        )
        with pytest.raises(BusError, match="_INVALID_ARG"):
            await member.poll(1, 0.1)
        await member.close()

    asyncio.run(go())


def test_a_member_that_is_told_of_a_loss_while_it_closes_is_closed(monkeypatch: pytest.MonkeyPatch) -> None:
    """On a busy machine, closing it failed: there was no client any more that could confirm the loss."""

    class Closed(Client):
        def assignment(self) -> list[KafkaPartition]:
            raise KafkaException(KafkaError(KafkaError._DESTROY))

    monkeypatch.setattr(kafka_consumer, "Client", Closed)

    async def go() -> None:
        member = KafkaConsumer(consumer_settings({}, "group", "member"), ["t"], NoPartitions())
        monkeypatch.setattr(
            member._consumer, "close", lambda: member._rebalances.on_lost(member._consumer, [PARTITION])
        )
        await member.close()

    asyncio.run(go())
