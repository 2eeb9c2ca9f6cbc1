"""Follow a job to its end: python follow.py JOB_ID"""

import json
import os
import sys

from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

OPTIONS = json.loads(os.environ.get("CONVOY_KAFKA_OPTIONS", "{}"))  # SASL and TLS
KAFKA = {**OPTIONS, "bootstrap.servers": os.environ["CONVOY_KAFKA"]}
UPDATES = os.environ.get("CONVOY_PREFIX", "convoy") + ".submissions.updates"


def main(job_id: str) -> None:
    """Print what the job needs from a person, and how it ends."""
    consumer = Consumer({**KAFKA, "group.id": "unused", "enable.auto.commit": False})
    topic = consumer.list_topics(UPDATES, 10).topics[UPDATES]
    if topic.error:
        sys.exit(f"Can't read {UPDATES}: {topic.error.str()}")
    consumer.assign([TopicPartition(UPDATES, number, OFFSET_BEGINNING) for number in topic.partitions])
    seen = set()
    while True:
        record = consumer.poll(1)
        if record is None or record.error():
            continue
        update = json.loads(record.value())
        if update["job_id"] != job_id or update["id"] in seen:
            continue
        seen.add(update["id"])
        for goal in update.get("goals", []):
            print(goal["id"], goal["state"], goal["title"])
        if update["event"] == "needs_person":
            print(update["text"], *map(json.dumps, update["replies"]), sep="\n", flush=True)
        if update["event"] == "ended":
            print(update["status"], update["reason"], update["branch"])
            sys.exit(update["status"] != "succeeded")


if __name__ == "__main__":
    main(sys.argv[1])
