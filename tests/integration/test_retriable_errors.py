"""Compares the rule for retries with that of Kafka's own client."""

import subprocess

import pytest
from confluent_kafka import KafkaError

from codeconvoy.workers.runtime.bus.kafka.retriable import is_retriable
from tests.support.servers.services import java_classpath

pytestmark = pytest.mark.jdk

PROGRAM = """
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.protocol.Errors;

class Codes {
    public static void main(String[] arguments) {
        for (Errors error : Errors.values())
            if (error.exception() instanceof RetriableException) System.out.println(error.code());
    }
}
"""


def test_exactly_the_errors_that_kafka_calls_retriable_are_retried(tmp_path):
    (tmp_path / "Codes.java").write_text(PROGRAM)
    java = ["java", "-XX:TieredStopAtLevel=1"]  # a short run gains nothing by optimising
    printed = subprocess.check_output([*java, "-cp", java_classpath(), tmp_path / "Codes.java"])
    ours = [code for code in range(-1, 1_000) if is_retriable(KafkaError(code))]
    assert ours == list(map(int, printed.split()))
