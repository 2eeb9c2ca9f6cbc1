"""A group's coordinator learns of a new topic later than the other brokers, or answers late."""

import asyncio
from itertools import count

import psutil
from confluent_kafka.admin import AdminClient, NewTopic

from codeconvoy.orchestrator.admin.operations import broker_admin
from codeconvoy.orchestrator.admin.operations.broker_admin import BrokerAdmin
from codeconvoy.workers.runtime.bus.kafka import assignment_check
from codeconvoy.workers.runtime.bus.kafka.bus import KafkaBus
from codeconvoy.workers.runtime.bus.kafka.client import GROUP_REQUEST_SECONDS, persist
from tests.soak.proxy import forward
from tests.support.processes.fault_world import own_kafka
from tests.support.servers.ports import reserve_port
from tests.support.waits import WAIT_SECONDS
from tests.support.worlds.group_members import Listener, Member, joined, outs, values

TOPIC = "new-topic"
METADATA = 3
JOIN_GROUP = 11
SYNC_GROUP = 14


class Lag:
    """Makes a real broker report the topic as unknown in the first rebalance, by misspelling its name."""

    def __init__(self):
        self.has_joined = False
        self.assignments = []

    def rewrite(self, request):
        kind = int.from_bytes(request[4:6])
        if kind == JOIN_GROUP:
            self.has_joined = True
        elif kind == SYNC_GROUP:
            self.assignments.append(request)
        elif kind == METADATA and self.has_joined and not self.assignments:
            return request.replace(TOPIC.encode(), TOPIC.upper().encode())
        return request


def test_a_group_without_partitions_rebalances_and_a_spare_member_stays(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(assignment_check, "ASK_SECONDS", 0.1)
    port = reserve_port()
    lag = Lag()

    async def go(kafka):
        proxy = asyncio.create_task(forward(port, kafka.port, rewrite=lag.rewrite))
        bus = KafkaBus({"bootstrap.servers": kafka.bootstrap})
        try:
            await bus.create_topics({TOPIC: {}}, 1)
            first = await joined(bus, "group", TOPIC, Listener())
            assert TOPIC.encode() not in lag.assignments[0]
            await bus.producer("producer").write(outs(TOPIC, "task"))
            assert values(await first.records(1)) == ["task"]

            caplog.clear()
            spare = Member(bus.consumer("group", [TOPIC], Listener(), "spare"))
            checks = [member.consumer._assignment_check for member in (first, spare)]
            await spare.until(lambda: any(check._checked_generation > 0 for check in checks), first)
            assert "no member has a partition" not in caplog.text
        finally:
            await bus.close()
            proxy.cancel()

    with own_kafka(tmp_path, {"advertised.listeners": f"PLAINTEXT://127.0.0.1:{port}"}) as kafka:
        asyncio.run(go(kafka))


def test_an_answer_after_the_end_of_a_check_does_not_abort_the_process(tmp_path, monkeypatch):
    monkeypatch.setattr(assignment_check, "ASK_SECONDS", 0.0)
    monkeypatch.setattr(assignment_check, "_ANSWER_SECONDS", 0.1)
    with own_kafka(tmp_path) as kafka:
        BrokerAdmin({"bootstrap.servers": kafka.bootstrap}, WAIT_SECONDS).members(["other", "group"])
        # The client outlives the check, so that the late answer is sure to reach it.
        admin = AdminClient({"bootstrap.servers": kafka.bootstrap})
        admin.list_topics(timeout=WAIT_SECONDS)
        monkeypatch.setattr(assignment_check, "AdminClient", lambda settings: admin)

        def members(group):
            answers = admin.describe_consumer_groups([group], request_timeout=GROUP_REQUEST_SECONDS)
            return answers[group].result(WAIT_SECONDS).members

        assert persist(lambda: members("other"), WAIT_SECONDS) == []
        broker = psutil.Process(kafka._daemon.pid)
        broker.suspend()
        assert not assignment_check.AssignmentCheck({"group.id": "group"}).needs_rebalance(1)
        broker.resume()
        assert persist(lambda: members("group"), WAIT_SECONDS) == []


def test_a_question_outlasts_the_creation_of_the_offsets_topic(tmp_path, monkeypatch):
    clients = count(1)

    def connect(settings):
        client = AdminClient(settings)
        if next(clients) == 2:
            [created] = client.create_topics([NewTopic("__consumer_offsets", 1, 1)]).values()
            created.result(WAIT_SECONDS)
        return client

    monkeypatch.setattr(broker_admin, "AdminClient", connect)
    # With this factor, a single broker can't create the topic by itself.
    properties = {"offsets.topic.replication.factor": "2", "offsets.topic.num.partitions": "1"}
    with own_kafka(tmp_path, properties) as kafka:
        admin = BrokerAdmin({"bootstrap.servers": kafka.bootstrap}, WAIT_SECONDS)
        assert admin.members(["group"]) == {"group": 0}
