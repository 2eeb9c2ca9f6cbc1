"""Three Kafka brokers that hold every record three times, of which one at a time is killed."""

from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import cycle
from pathlib import Path
from uuid import uuid4

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient

from codeconvoy.orchestrator.hosting.local.jars import kafka_jars
from codeconvoy.orchestrator.hosting.local.kafka_and_redis import LocalKafka
from tests.support.processes.fleets import until
from tests.support.servers.ports import reserve_port
from tests.support.servers.services import jar_cache
from tests.support.waits import WAIT_SECONDS

BROKERS = 3
REPLICAS = {
    "default.replication.factor": "3",
    "min.insync.replicas": "2",
    "offsets.topic.replication.factor": "3",
    # Kafka's default. Unlike the local fleet's only broker, these must take over from one that was killed.
    "broker.session.timeout.ms": "9000",
}
LOOK_SECONDS = 5.0


class KafkaCluster:
    """Brokers that run."""

    def __init__(self, nodes: Mapping[int, LocalKafka]) -> None:
        self._nodes = nodes
        self._next = cycle(nodes)
        self._killed: int | None = None
        self.bootstrap = ",".join(node.bootstrap for node in nodes.values())

    def kill_next(self) -> None:
        """Kill a broker, once the one that was killed before it is back and has all records."""
        if self._killed is not None:
            self._nodes[self._killed].start()
        until(self._is_in_sync, "every partition has all replicas in sync", WAIT_SECONDS)
        self._killed = next(self._next)
        self._nodes[self._killed].kill()

    def _is_in_sync(self) -> bool:
        try:
            found = AdminClient({"bootstrap.servers": self.bootstrap}).list_topics(timeout=LOOK_SECONDS)
        except KafkaException:
            return False
        partitions = [one for topic in found.topics.values() for one in topic.partitions.values()]
        return len(found.brokers) == BROKERS and all(len(one.isrs) == BROKERS for one in partitions)


@contextmanager
def kafka_cluster(directory: Path, properties: Mapping[str, str]) -> Iterator[KafkaCluster]:
    """Start a cluster. `properties` are more of each broker's."""
    controllers = {node: reserve_port() for node in range(1, BROKERS + 1)}
    voters = ",".join(f"{node}@127.0.0.1:{port}" for node, port in controllers.items())
    jars = kafka_jars(jar_cache())
    cluster = uuid4().hex[:22]
    nodes = {
        node: LocalKafka(
            jars,
            directory / f"kafka-{node}",
            {
                "node.id": str(node),
                "controller.quorum.voters": voters,
                "listeners": f"PLAINTEXT://127.0.0.1:{{port}},CONTROLLER://127.0.0.1:{port}",
                **REPLICAS,
                **properties,
            },
            format_options=("-t", cluster),
        )
        for node, port in controllers.items()
    }
    try:
        with ThreadPoolExecutor(BROKERS) as threads:
            list(threads.map(LocalKafka.start, nodes.values()))
        yield KafkaCluster(nodes)
    finally:
        for node in nodes.values():
            node.kill()
