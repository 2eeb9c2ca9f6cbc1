"""A real broker that refuses a setting of topics by a policy, as managed services do."""

import asyncio
import subprocess

import pytest
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from codeconvoy.orchestrator.admin.operations.broker_admin import BrokerAdmin
from codeconvoy.orchestrator.hosting.local.jars import kafka_jars
from codeconvoy.orchestrator.hosting.local.kafka_and_redis import LocalKafka
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.topics import MAX_RECORD_BYTES
from codeconvoy.workers.runtime.bus.kafka.bus import KafkaBus
from tests.support.processes.fleets import ProcessFleet, until
from tests.support.servers.services import jar_cache, java_classpath
from tests.support.waits import WAIT_SECONDS

pytestmark = pytest.mark.jdk

POLICY = """
public class Policy implements org.apache.kafka.server.policy.CreateTopicPolicy {
    public void validate(RequestMetadata topic) {
        for (String setting : new String[] {"compression.type", "flush.ms"})
            if (!topic.topic().startsWith("__") && topic.configs().containsKey(setting))
                throw new org.apache.kafka.common.errors.PolicyViolationException(setting + " is read-only");
    }
    public void configure(java.util.Map<String, ?> settings) {}
    public void close() {}
}
"""


@pytest.fixture(scope="module")
def managed(tmp_path_factory):
    jars = tmp_path_factory.mktemp("jars")
    for jar in kafka_jars(jar_cache()).glob("*.jar"):
        (jars / jar.name).symlink_to(jar)
    (jars / "Policy.java").write_text(POLICY)
    javac = ["javac", "-J-XX:TieredStopAtLevel=1", "-proc:none", "--release", "17"]
    subprocess.run([*javac, "-cp", java_classpath(), "Policy.java"], cwd=jars, check=True)
    subprocess.run(["jar", "cf", "policy.jar", "Policy.class"], cwd=jars, check=True)
    properties = {"create.topic.policy.class.name": "Policy"}
    broker = LocalKafka(jars, tmp_path_factory.mktemp("kafka"), properties)
    broker.start()
    yield broker.bootstrap
    broker.kill()


def test_a_fleet_starts_without_the_refused_setting_and_doctor_notes_it(managed, redis_url, prefix, tmp_path):
    client = {"bootstrap.servers": managed}
    topic = f"{prefix}.submissions"
    with ProcessFleet(managed, redis_url, prefix, tmp_path) as fleet:
        fleet.start("orchestrator")
        found = BrokerAdmin(client).settings([topic])[topic]
        assert (found["compression.type"], found["max.message.bytes"]) == ("producer", str(MAX_RECORD_BYTES))
        assert f"note topic settings {topic} has compression.type=producer" in fleet.convoy("doctor").out

        # The note must not hide a setting that loses data.
        admin = AdminClient(client)
        jobs = f"{prefix}.jobs"
        short = ConfigEntry("retention.ms", "60000", incremental_operation=AlterConfigOpType.SET)
        changed = ConfigResource(ConfigResource.Type.TOPIC, jobs, incremental_configs=[short])
        admin.incremental_alter_configs([changed])[changed].result(WAIT_SECONDS)
        until(lambda: BrokerAdmin(client).settings([jobs])[jobs]["retention.ms"] == "60000", "it is changed")
        [finding] = [one for one in fleet.convoy("doctor", "-o", "json").json() if "settings" in one["what"]]
        assert (finding["grade"], finding["says"]) == ("bad", f"{jobs} has retention.ms=60000")


def test_another_refused_setting_is_an_error(managed, prefix):
    async def create():
        bus = KafkaBus({"bootstrap.servers": managed})
        try:
            await bus.create_topics({prefix: {"compression.type": "uncompressed", "flush.ms": "1"}}, 1)
        finally:
            await bus.close()

    with pytest.raises(Unavailable, match=r"flush\.ms is read-only"):
        asyncio.run(create())
