"""Submit a job and print its id: python submit.py JOB.json [KEY]"""

import json
import os
import sys
import time
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition

SECONDS = 60
OPTIONS = json.loads(os.environ.get("CONVOY_KAFKA_OPTIONS", "{}"))  # SASL and TLS
KAFKA = {**OPTIONS, "bootstrap.servers": os.environ["CONVOY_KAFKA"]}
SUBMISSIONS = os.environ.get("CONVOY_PREFIX", "convoy") + ".submissions"
LAST_1000 = -2000 - 1000  # librdkafka's RD_KAFKA_OFFSET_TAIL(1000)


def read_last(topic: str) -> Consumer:
    """A consumer of the last records of each partition, and of all that are written from now on."""
    consumer = Consumer({**KAFKA, "group.id": "unused", "enable.auto.commit": False})
    partitions = consumer.list_topics(topic, SECONDS).topics[topic].partitions
    consumer.assign([TopicPartition(topic, number, LAST_1000) for number in partitions])
    return consumer


def send(job: bytes, key: str | None) -> tuple[int, int]:
    """Submit a job. Returns partition and offset of the record."""
    delivered = []
    producer = Producer(KAFKA)
    producer.produce(SUBMISSIONS, job, key, on_delivery=lambda *report: delivered.append(report))
    producer.flush(SECONDS)
    if not delivered or delivered[0][0]:
        sys.exit(f"Not submitted: {delivered[0][0] if delivered else 'Kafka does not answer'}")
    record = delivered[0][1]
    return record.partition(), record.offset()


def main(path: str, key: str | None = None) -> None:
    """Submit a job and wait for its answer."""
    answers = read_last(f"{SUBMISSIONS}.answers")
    sent = send(Path(path).read_bytes(), key)
    deadline = time.monotonic() + SECONDS
    while time.monotonic() < deadline:
        record = answers.poll(1)
        if record is None or record.error():
            continue
        answer = json.loads(record.value())
        if (answer["partition"], answer["offset"]) != sent:
            continue
        if "job_id" not in answer:
            sys.exit(f"{answer['field']}: {answer['reason']}. {answer['remedy']}")
        print(answer["job_id"])
        return
    sys.exit(f"No answer within {SECONDS} s. Does a fleet run?")


if __name__ == "__main__":
    main(*sys.argv[1:])
