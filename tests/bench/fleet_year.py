"""A fleet's year: its speed, its memory and the cost of routine commands after 1,000 and 10,000 jobs.

The history consists of copies of a real job's records, with other ids and a workspace each, all of one owner
and branch. The fleet then rebuilds Redis from it, and runs real jobs.
"""

import asyncio
import json
import re
import statistics
import subprocess
import time
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import replace
from functools import partial
from glob import glob
from pathlib import Path

import confluent_kafka
import psutil
import redis

from codeconvoy.orchestrator.fleet.log_reader import reader_of
from codeconvoy.orchestrator.hosting.processes.components import folds_of
from codeconvoy.schemas import ids
from codeconvoy.schemas.job.fold import fold
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import JobFact, JobStatus
from codeconvoy.schemas.job_spec import workspace_for
from codeconvoy.schemas.topics import PARTITIONER
from codeconvoy.workers.runtime.bus.protocol import Outgoing, TopicPartition
from codeconvoy.workers.runtime.store.partition_state import load_live_marks
from tests.bench.figures import Figure, Wrong
from tests.bench.fleet_parts import commands
from tests.bench.stub_agents import roles_file
from tests.bench.testbed import BenchTestbed
from tests.bench.user import CONVOY
from tests.support.processes.browser import printed_link
from tests.support.processes.fleets import CORE, FOLDS, SHARED, ProcessFleet
from tests.support.samples.git_repos import repository
from tests.support.servers.services import erase_prefix

SIZES = (1_000, 10_000)
REAL_JOBS = 100
REPEATS = 3
AIM_BYTES = 2_000
LIMIT_SECONDS = 900
OWNER = "payments"
_UUID = re.compile(rb"(?<!')[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")
"""An id, except the quoted one that the agent writes into its file, whose hash must stay right."""
_HOUR_MS = 3_600_000


def measure(testbed: BenchTestbed) -> Iterator[Figure]:
    few = testbed.count(SIZES[0], 3)
    many = testbed.count(SIZES[1], 7)
    repo = repository(testbed.directory / "repo", {f"f{n}.txt": b"one\ntwo\n" for n in range(3)})
    with testbed.prefix() as prefix, commands(testbed, prefix, roles_file(20)) as fleet:
        year = Year(testbed, fleet, repo)
        before = list(map(year.report, year.after(few)))
        after = list(map(year.report, year.after(many)))
    for first, last in zip(before, after, strict=True):
        yield replace(
            last, name=f"{many:,} jobs: {last.name}", baseline_name=f"{few:,} jobs", baseline=first.value
        )
    growth = 1e6 * (after[0].value - before[0].value) / (many - few)
    yield Figure("Redis for each old job", growth, "bytes", "the aim", AIM_BYTES, 1.0, at_most=True)


class Year:
    """A fleet that has run a first job in a repository with the file f1.txt."""

    def __init__(self, testbed: BenchTestbed, fleet: ProcessFleet, repo: Path) -> None:
        self._testbed = testbed
        self._fleet = fleet
        self._repo = repo
        self._count = 0
        fleet.share(*CORE, "generator")
        fleet.ask(partial(self.run_jobs, 1))
        self._first = fleet.job(_job_id(0))
        self._records = fleet.ask(_read_logs)

    def report(self, figure: Figure) -> Figure:
        self._testbed.say(f"{figure.name}: {figure.value:,.2f} {figure.unit}")
        return figure

    def after(self, count: int) -> Iterator[Figure]:
        fleet = self._fleet
        testbed = self._testbed
        fleet[SHARED].terminate()
        fleet.ask(partial(self._generate, count))
        testbed.say(f"{count:,} jobs are on the logs")
        erase_prefix(testbed.redis, fleet.prefix)
        rebuild = fleet.ask(self._start)
        if not fleet.ask(lambda connected: connected.workspaces().changes(self._workspace(count - 1))):
            raise Wrong("the change of a generated job has not landed")
        with redis.Redis.from_url(testbed.redis) as client:
            peak = client.info("memory")["used_memory_peak"]
        yield Figure("Redis", self.redis_bytes() / 1e6, "MB")
        yield Figure("peak of the Redis server", peak / 1e6, "MB")
        yield Figure(
            "rebuild", rebuild, "s", how="from the start of one process with all folds, and an empty Redis"
        )
        yield Figure("that process then", psutil.Process(fleet[SHARED].pid).memory_info().rss / 1e6, "MB")
        if testbed.scale:
            fleet[SHARED].terminate()
            yield Figure("restart", fleet.ask(self._start), "s")
        yield from self._real_jobs(testbed.count(REAL_JOBS))
        unnamed = fleet.ask(partial(self.run_jobs, 1, is_named=False))
        yield Figure("a job that names no workspace", unnamed, "s")
        yield Figure("status", self._median(partial(self._convoy, "status")), "s")
        yield Figure(
            "the oldest job by a short id", self._median(partial(self._convoy, "tasks", _job_id(0)[:8])), "s"
        )
        yield Figure("the board's first page", self._median(self._first_page), "s", how="with empty caches")
        if testbed.scale:
            yield Figure("the list of all jobs", self._convoy("jobs", "-o", "json"), "s")

    def redis_bytes(self) -> int:
        with redis.Redis.from_url(self._testbed.redis) as client:
            keys = client.scan_iter(f"*{self._fleet.prefix}:*")
            return sum(client.memory_usage(key, samples=0) or 0 for key in keys)

    def log_bytes(self) -> int:
        return _bytes_in(self._testbed.directory, f"kafka/**/{self._fleet.prefix}.*/*.log")

    def file_bytes(self) -> int:
        return _bytes_in(self._testbed.directory, "repo/.git/**/*", f"{self._fleet.prefix}/cache/**/*")

    def _real_jobs(self, count: int) -> Iterator[Figure]:
        logs_before = self.log_bytes()
        files_before = self.file_bytes()
        yield Figure("speed", 60 * count / self._fleet.ask(partial(self.run_jobs, count)), "jobs a minute")
        yield Figure(
            "Kafka for each job",
            (self.log_bytes() - logs_before) / count,
            "bytes",
            how="0 if Kafka is not the benchmark's own",
        )
        yield Figure("git and caches for each job", (self.file_bytes() - files_before) / count, "bytes")

    def _workspace(self, number: int) -> str:
        """Return a name in the series from which the branch's jobs choose. All have the same length."""
        return f"{workspace_for(str(self._repo), 'main')}-{100_000 + number}"

    async def run_jobs(self, count: int, fleet, *, is_named: bool = True) -> float:
        numbers = range(self._count, self._count + count)
        self._count += count
        job = {
            "repository": str(self._repo),
            "tasks": [{"role": "generator", "path": "f1.txt", "goal": "Edit"}],
            "pipeline": {"review": [], "test": []},
            "owner": OWNER,
        }
        values = {}
        for number in numbers:
            named = {"workspace": self._workspace(number)} if is_named else {}
            values[_name(number)] = json.dumps(job | named).encode()
        began = time.monotonic()
        await fleet.bus.producer("bench").write(
            [Outgoing(fleet.topics.submissions, *pair) for pair in values.items()]
        )
        async with asyncio.timeout(LIMIT_SECONDS):
            for number in numbers:
                while not ((state := await fleet.jobs().job(_job_id(number))) and state.ended):  # noqa: ASYNC110
                    await asyncio.sleep(0.05)
                if state.status is not JobStatus.SUCCEEDED:
                    raise Wrong(f"a job is {state.status}: {state.reason}")
        return time.monotonic() - began

    async def _generate(self, count: int, fleet) -> None:
        """Fill the logs up to `count` jobs, and commit the folds' offsets as if they had run these."""
        kafka = {"bootstrap.servers": self._testbed.kafka}
        producer = confluent_kafka.Producer(kafka | {"partitioner": PARTITIONER, "enable.idempotence": True})
        for number in range(self._count, count):
            for topic, key, value in self._copy(number, fleet):
                producer.produce(topic, value, key, timestamp=self._first.submitted_at - _HOUR_MS)
            producer.poll(0)
        if producer.flush(LIMIT_SECONDS):
            raise Wrong("the history was not written")
        self._count = count
        for consumer in _folds(fleet):
            group = confluent_kafka.Consumer(kafka | {"group.id": fleet.topics.group(consumer.name)})
            ends = await reader_of(fleet).ends(consumer.topic)
            group.commit(
                offsets=[confluent_kafka.TopicPartition(consumer.topic, *end) for end in ends.items()],
                asynchronous=False,
            )
            group.close()

    def _copy(self, number: int, fleet) -> Iterator[tuple[str, bytes, bytes]]:
        """Yield the first job's records under other names, which have the same lengths."""
        job = JobState(job_id=_job_id(number))
        renamed = {self._first.job_id: job.job_id}
        originals = {state.number: task_id for task_id, state in self._first.tasks.items()}

        def rename(match: re.Match[bytes]) -> bytes:
            return (renamed.get(match[0].decode()) or ids.derived(match[0].decode(), number)).encode()

        def copy(raw: bytes) -> bytes:
            raw = raw.replace(self._workspace(0).encode(), self._workspace(number).encode())
            return _UUID.sub(rename, raw).replace(_name(0).encode(), _name(number).encode())

        for record in self._records:
            value = copy(record.value)
            if record.topic == fleet.topics.jobs:  # the fold derives the ids of the tasks
                job, _ = fold(job, fleet.codec.decode(value, JobFact))
                renamed |= {originals[state.number]: task_id for task_id, state in job.tasks.items()}
            yield record.topic, copy(record.key.encode()), value
        if job.status is not JobStatus.SUCCEEDED:
            raise Wrong(f"a generated job is {job.status}")

    async def _start(self, fleet) -> float:
        """Start the fleet, and return the seconds until it owns all partitions, and they are live."""
        stores = [fleet.store(consumer.name) for consumer in _folds(fleet)]

        async def marks():
            return [
                mark
                for store in stores
                for mark in (await load_live_marks(store, fleet.topics.partitions)).values()
            ]

        owners = {mark.owner for mark in await marks()}
        began = time.monotonic()
        self._fleet[SHARED].start()
        async with asyncio.timeout(LIMIT_SECONDS):
            while any(mark.owner in owners or mark.fields[0] is None for mark in await marks()):  # noqa: ASYNC110
                await asyncio.sleep(0.1)
        self._fleet[SHARED].wait_ready()
        return time.monotonic() - began

    def _median(self, seconds: Callable[[], float]) -> float:
        return statistics.median(seconds() for _ in range(self._testbed.count(REPEATS)))

    def _convoy(self, *arguments: str) -> float:
        began = time.monotonic()
        done = subprocess.run(
            [CONVOY, *arguments],
            cwd=self._repo,
            env={**self._fleet.environment, "CONVOY_OWNER": OWNER},
            capture_output=True,
            text=True,
            timeout=LIMIT_SECONDS,
            check=False,
        )
        if done.returncode:
            raise Wrong(f"convoy {arguments[0]} has failed: {done.stderr}")
        return time.monotonic() - began

    def _first_page(self) -> float:
        board = self._fleet.begin("board")
        link = printed_link(board)
        browser = urllib.request.build_opener(urllib.request.HTTPCookieProcessor())
        browser.open(urllib.parse.urljoin(link, "/livez"), timeout=LIMIT_SECONDS).close()
        began = time.monotonic()
        with browser.open(link, timeout=LIMIT_SECONDS) as page:
            if b'id="job-' not in page.read():
                raise Wrong("the board's first page lists no job")
        seconds = time.monotonic() - began
        # Old jobs must be reachable from there.
        pages = {f"/?all=1&page={self._count}": 'id="job-', f"/jobs/{_job_id(0)[:8]}": self._workspace(0)}
        for path, expected in pages.items():
            with browser.open(urllib.parse.urljoin(link, path), timeout=LIMIT_SECONDS) as page:
                if expected.encode() not in page.read():
                    raise Wrong(f"the board shows no old job at {path}")
        board.kill()
        return seconds


def _name(number: int) -> str:
    return f"ticket-{number:06}"


def _job_id(number: int) -> str:
    return ids.job_id(_name(number).encode(), 0, 0)


def _folds(fleet):
    return [consumer for kind in FOLDS for consumer in folds_of(kind, fleet).values()]


async def _read_logs(fleet):
    log = reader_of(fleet)
    return [
        record
        for topic in (fleet.topics.jobs, fleet.topics.proposals, fleet.topics.results)
        for number, end in (await log.ends(topic)).items()
        async for record in log.records(TopicPartition(topic, number), 0, end)
    ]


def _bytes_in(directory: Path, *patterns: str) -> int:
    """Return the bytes that files take on the disk. The fleet may remove files and folders meanwhile."""
    by_inode = {}  # the cache has hard links to the packs of the repository
    for pattern in patterns:
        for name in glob(pattern, root_dir=directory, recursive=True, include_hidden=True):
            with suppress(FileNotFoundError):
                status = (directory / name).lstat()
                by_inode[status.st_ino] = 512 * status.st_blocks
    return sum(by_inode.values())
