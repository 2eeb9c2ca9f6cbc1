"""What a fleet is made of, for measurements."""

import asyncio
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path

from prometheus_client import CollectorRegistry

from codeconvoy.orchestrator.fleet.fleet import Fleet, now_ms
from codeconvoy.orchestrator.fleet.garbage_collector import collect_rarely
from codeconvoy.orchestrator.fleet.redis_client import open_redis
from codeconvoy.orchestrator.hosting.processes.components import ComponentMaker, run_all
from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.job.state import SERVICE_ROLES
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.roles.worker_settings import WorkerSettings
from codeconvoy.workers.runtime.bus.kafka.bus import KafkaBus
from codeconvoy.workers.runtime.engine.context import EngineContext
from codeconvoy.workers.runtime.engine.crash_counts import RedisAttempts
from codeconvoy.workers.runtime.engine.handler import Handler, PoolLimits
from codeconvoy.workers.runtime.engine.health import Health
from codeconvoy.workers.runtime.engine.metrics import EngineMetrics, Families
from codeconvoy.workers.runtime.engine.pool_engine import PoolEngine
from tests.bench.load import PARTITIONS
from tests.bench.stub_agents import installed
from tests.bench.testbed import BenchTestbed, run_until_terminated
from tests.bench.user import CONVOY
from tests.support.fakes.engine_stores import NoLeases
from tests.support.processes import fleets
from tests.support.servers.services import erase_prefix


@asynccontextmanager
async def fleet_on(kafka: str, redis_url: str, topics: Topics) -> AsyncIterator[Fleet]:
    """A fleet without roles of its own, on these topics."""
    bus = KafkaBus({"bootstrap.servers": kafka})
    redis = open_redis(redis_url)
    try:
        yield Fleet(
            bus=bus,
            redis=redis,
            redis_prefix=topics.prefix,
            codec=Codec.create(),
            topics=topics,
            roles={},
            credentials={},
            settings=WorkerSettings(cache=Path("unused")),
        )
    finally:
        await bus.close()
        await redis.aclose()


@contextmanager
def commands(testbed: BenchTestbed, prefix: str, roles: str) -> Iterator[fleets.ProcessFleet]:
    """A fleet of the commands that a user runs, with the product's own settings, and stubs in place of
    models. `roles` is the text of a roles file."""
    directory = testbed.directory / prefix
    environment = {
        "CONVOY_PARTITIONS": str(PARTITIONS),
        "CONVOY_KAFKA_OPTIONS": "{}",
        **installed(directory / "installed"),
    }
    try:
        with fleets.ProcessFleet(
            testbed.kafka,
            testbed.redis,
            prefix,
            directory,
            roles=roles,
            environment=environment,
            program=fleets.executed(str(CONVOY)),
        ) as fleet:
            yield fleet
    finally:
        erase_prefix(testbed.redis, prefix)


def run_process(kafka: str, redis_url: str, topics: Topics, kind: str) -> None:
    """In a child: the orchestrator, projector or detector, or the worker of a service role, until SIGTERM."""
    given = ("worker", kind) if kind in SERVICE_ROLES else (kind, "")

    async def run(stop: asyncio.Event) -> None:
        async with fleet_on(kafka, redis_url, topics) as fleet:
            collect_rarely()
            maker = ComponentMaker(fleet, "bench", CollectorRegistry())
            engine = await maker.make(*given).start()
            await run_all([engine, maker.listen], stop)

    run_until_terminated(run)


async def run_pool(fleet: Fleet, role: str, handler: Handler, slots: int, stop: asyncio.Event) -> None:
    """Run a pool engine on the queue of a role, in a process that is set up as the fleet's are."""
    collect_rarely()
    group = fleet.topics.group(f"worker.{role}")
    context = EngineContext(
        bus=fleet.bus,
        codec=fleet.codec,
        group=group,
        instance="bench",
        dead_letters=fleet.topics.dead_letters,
        now=now_ms,
        metrics=EngineMetrics(Families(CollectorRegistry()), role),
        health=Health(time.monotonic),
    )
    attempts = RedisAttempts(fleet.redis, fleet.redis_prefix, group)
    await PoolEngine(
        handler, context, fleet.topics.tasks(role), attempts, NoLeases(), PoolLimits(slots=slots)
    ).run(stop)
