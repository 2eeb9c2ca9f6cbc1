"""Reads the old topics, and writes the planned records that the new topics do not hold yet.

No progress is stored. A run that was killed has left a beginning of each planned partition, and the next run
compares that with its plan and appends the rest.
"""

import asyncio
import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any

from codeconvoy.orchestrator.admin.migration.old_records import OldCodec, OldEvent, OldFact
from codeconvoy.orchestrator.admin.migration.record_plan import MigrationPlan, MigrationSummary
from codeconvoy.orchestrator.admin.operations.broker_admin import BrokerAdmin
from codeconvoy.orchestrator.admin.operations.forget import own_groups
from codeconvoy.orchestrator.fleet.fleet import Fleet, wrong_partitions
from codeconvoy.orchestrator.fleet.log_reader import LogReader
from codeconvoy.schemas.errors import BadInput, Undecodable
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.git.source import open_source
from codeconvoy.workers.runtime.bus.kafka.bus import KafkaBus
from codeconvoy.workers.runtime.bus.protocol import Outgoing, TopicPartition
from codeconvoy.workers.runtime.bus.records import key_of
from codeconvoy.workers.runtime.store.reads import batches

STOP_SECONDS = 60.0
"""The wait for the old fleet to stop. By default, a killed process stays in its group for 45 seconds."""
BATCH = 100
_STOP = "Stop the old fleet, and run `convoy migrate` again"


class Migration:
    """Migrates the topics of the prefix `old` to those of a fleet."""

    def __init__(
        self,
        fleet: Fleet,
        client: Mapping[str, str],
        old: str,
        codec: OldCodec,
        report: Callable[[str], None],
    ) -> None:
        """`client` holds the settings of the fleet's Kafka clients. `report` shows the progress."""
        self._fleet = fleet
        self._client = client
        self._codec = codec
        self._report = report
        self._old = Topics(old, fleet.topics.partitions)
        self._reader = fleet.bus.reader()
        self._log = LogReader(self._reader, fleet.codec, self._old)
        self._foreign: list[bytes] = []
        """The first two bytes of each record that is not in format 0."""

    async def run(self) -> MigrationSummary | None:
        """Convert the old topics, and write the new records. Return a summary; None without old data.

        Raises:
            BadInput: the old fleet is running, or the new prefix holds other data.
            Unavailable: Kafka or the schema registry can't be reached.
        """
        fleet = self._fleet
        old = self._old
        counts = await fleet.bus.partition_counts([old.events, old.jobs, old.proposals])
        if (wrong := wrong_partitions(old, counts)) is not None:
            raise wrong
        if not {old.events, old.jobs} <= counts.keys() or not await self._has_old_jobs():
            return None
        await asyncio.to_thread(self._wait_for_stop)
        self._report(f"Reading {old.events} and {old.jobs}…")
        self._foreign.clear()
        events = await self._read(old.events, OldEvent)
        facts = await self._read(old.jobs, OldFact)
        plan = MigrationPlan(fleet.topics, partial(open_source, cache=fleet.cache))
        plan.add(events, facts)
        if newer := self._foreign.count(b"\xc3\x01") + self._foreign.count(b"\0\0"):
            plan.summary.left_out.append(f"records that are newer or damaged ({newer}), in the old topics")
        if old.proposals in counts:
            plan.summary.has_newer_data = any((await self._log.ends(old.proposals)).values())
        self._report(f"Writing to the topics of the prefix {fleet.topics.prefix!r}…")
        await self._write(plan)
        await self._copy_prompts()
        return plan.summary

    async def _has_old_jobs(self) -> bool:
        if await self._read(self._old.jobs, OldFact):
            return True
        if b"\0\0" in self._foreign and not self._codec.has_registry:
            reason = f"the records of {self._old.jobs} name their schemas by a registry's ids"
            raise BadInput("CONVOY_SCHEMA_REGISTRY", reason, "Set it to the URL that the old fleet used")
        return False

    def _wait_for_stop(self) -> None:
        admin = BrokerAdmin(self._client)
        deadline = time.monotonic() + STOP_SECONDS
        shown = ""
        groups = own_groups(self._old, admin.groups(f"{self._old.prefix}."))
        while groups and (running := ", ".join(name for name, n in admin.members(groups).items() if n)):
            if time.monotonic() > deadline:
                raise BadInput("CONVOY_PREFIX", f"processes are still running: {running}", _STOP)
            if running != shown:
                self._report(f"Waiting up to {STOP_SECONDS:.0f} s for the old fleet to stop: {running}")
            shown = running
            time.sleep(0.5)

    async def _read[R: (OldEvent, OldFact)](self, topic: str, kind: type[R]) -> list[R]:
        records = []
        # To a reader of committed records, a log seems to end at the open transaction of a killed process.
        bus = KafkaBus({**self._client, "isolation.level": "read_uncommitted"})
        try:
            ends = await LogReader(bus.reader(), self._fleet.codec, self._old).ends(topic)
        finally:
            await bus.close()
        for number, end in ends.items():
            async for record in self._log.records(TopicPartition(topic, number), 0, end):
                if (value := self._codec.decode(record.value, kind)) is not None:
                    records.append(value)
                else:
                    self._foreign.append(record.value[:2])
        return records

    async def _write(self, plan: MigrationPlan) -> None:
        fleet = self._fleet
        await fleet.prepare([topic.name for topic in fleet.topics.settings(())])
        logs = {at: records for at, records in plan.logs.items() if records}
        missing = {at: await self._missing(at, records) for at, records in logs.items()}
        producer = fleet.bus.producer("migrate")
        for at, records in missing.items():
            for some in batches(records, BATCH):
                await producer.write([Outgoing(at.topic, key_of(r), fleet.codec.encode(r)) for r in some])
            if records:
                await self._missing(at, logs[at])  # drafts name offsets, so nobody may have written between

    async def _missing(self, at: TopicPartition, planned: Sequence[Any]) -> Sequence[Any]:
        """Return the planned records that a partition lacks."""
        _, end = await self._reader.watermarks(at)
        async for record in self._log.records(at, 0, min(end, len(planned))):
            expected = planned[record.offset]
            try:
                is_same = self._fleet.codec.decode(record.value, type(expected)) == expected
            except Undecodable:
                is_same = False
            if not is_same:
                reason = f"{at.topic} already holds other records than this migration would write"
                raise BadInput("--to", reason, "Name an unused prefix: convoy migrate --to PREFIX")
        return planned[end:]

    async def _copy_prompts(self) -> None:
        """Copy the prompts and replies that Redis still keeps. They expire when the originals do."""
        redis = self._fleet.redis
        old, new = (f"{{{prefix}:kept}}".encode() for prefix in (self._old.prefix, self._fleet.redis_prefix))
        async for key in redis.scan_iter(match=old + b":*:*", count=1_000):
            left = await redis.pttl(key)
            value = await redis.dump(key)
            if value is not None:
                await redis.restore(new + key.removeprefix(old), max(left, 0), value, replace=True)
