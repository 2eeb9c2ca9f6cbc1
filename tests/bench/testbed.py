"""Where a figure is measured: a Kafka and a Redis, with topics and keys of its own.

Every measurement has a prefix of its own, and leaves nothing behind. What is measured runs in child
processes, so that this one neither slows it down nor is counted with it.
"""

import argparse
import asyncio
import contextlib
import multiprocessing
import signal
import time
import uuid
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import cached_property
from multiprocessing.process import BaseProcess
from pathlib import Path
from typing import Any

import psutil
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from codeconvoy.schemas.topics import Topics
from tests.bench.load import PARTITIONS
from tests.support.runner.reaper import adopt_orphans, measure_descendants
from tests.support.servers.services import delete_topics, erase_prefix, kafka_for_tests, redis_for_tests
from tests.support.waits import WAIT_SECONDS

SPAWN = multiprocessing.get_context("spawn")
"""librdkafka's threads do not survive a fork."""
_STOP_SECONDS = 30.0


@dataclass(frozen=True)
class BenchTestbed:
    """The directory, sizes and servers of one benchmark."""

    directory: Path
    scale: float
    say: Callable[[str], None]
    services: ExitStack
    against: Path | None = None
    """The command of another version, to compare with."""
    repository: Path | None = None
    """A real project, to use in place of a generated one."""
    options: argparse.Namespace = field(default_factory=argparse.Namespace)
    """The command line, for a benchmark that has options of its own."""

    @cached_property
    def kafka(self) -> str:
        """The address of a Kafka, which is started on first use."""
        return self.services.enter_context(kafka_for_tests(self.directory / "kafka"))

    @cached_property
    def redis(self) -> str:
        """The URL of a Redis, which is started on first use."""
        return self.services.enter_context(redis_for_tests(self.directory / "redis"))

    def count(self, full: int, least: int = 1) -> int:
        """A number of the full size, at this run's scale."""
        return max(least, round(full * self.scale))

    @contextmanager
    def prefix(self) -> Iterator[str]:
        """A prefix that nobody has used. Its topics and its keys in Redis are deleted at the end."""
        prefix = f"b{uuid.uuid4().hex[:10]}"
        try:
            yield prefix
        finally:
            delete_topics({"bootstrap.servers": self.kafka, "log_level": "2"}, prefix)
            erase_prefix(self.redis, prefix)

    @contextmanager
    def topics(self, *further: str) -> Iterator[Topics]:
        """Fresh topics of a fleet, with the task queues of the roles `further`."""
        with self.prefix() as prefix:
            names = Topics(prefix, PARTITIONS)
            admin = AdminClient({"bootstrap.servers": self.kafka, "log_level": 2})
            new = [
                NewTopic(one.name, num_partitions=PARTITIONS, config=one.config)
                for one in names.settings(further)
            ]
            for created in admin.create_topics(new, request_timeout=WAIT_SECONDS).values():
                created.result()
            yield names


@contextmanager
def children(*wanted: tuple[Callable[..., None], Sequence[Any]]) -> Iterator[list[BaseProcess]]:
    """Processes that each run a function until SIGTERM, which they get at the end."""
    started = [SPAWN.Process(target=target, args=tuple(args), daemon=True) for target, args in wanted]
    for process in started:
        process.start()
    try:
        yield list(started)
    finally:
        for process in started:
            process.terminate()
        for process in started:
            process.join(_STOP_SECONDS)
            if process.is_alive():
                process.kill()
                process.join()


def run_until_terminated(work: Callable[[asyncio.Event], Awaitable[None]]) -> None:
    """In a child: run a coroutine function that ends when the event is set, which SIGTERM does."""

    async def run() -> None:
        stop = asyncio.Event()
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
        await work(stop)

    asyncio.run(run())


def cpu_seconds(pids: Iterable[int | None]) -> float:
    """The CPU time that the processes have used so far."""
    total = 0.0
    for pid in pids:
        with contextlib.suppress(psutil.NoSuchProcess):
            times = psutil.Process(pid).cpu_times()
            total += times.user + times.system
    return total


def descendants_cpu() -> float:
    """The CPU seconds of all processes that were started from this one, whether they still run or not."""
    # From now on orphans remain descendants: a fleet on demand outlives its command by a moment.
    adopt_orphans()
    return measure_descendants(psutil.Process())


def check_alive(processes: Sequence[BaseProcess]) -> None:
    """Raises RuntimeError where one has ended."""
    for process in processes:
        if not process.is_alive():
            raise RuntimeError(f"a measured process ended with status {process.exitcode}")


def wait_for(look: Callable[[], bool], what: str, seconds: float, pause: float = 0.01) -> None:
    """Look until it is so.

    Raises:
        RuntimeError: it is not, after so many seconds.
    """
    deadline = time.monotonic() + seconds
    while not look():
        if time.monotonic() > deadline:
            raise RuntimeError(f"not within {seconds:.0f} s: {what}")
        time.sleep(pause)
