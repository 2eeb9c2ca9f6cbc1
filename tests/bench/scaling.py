"""Runs the same number of waiting agents for each of more and more workers, and measures what an agent costs.

Each agent gets a checkout and a sandbox, sleeps, and writes a file with the times of its start and its end.
The rate is taken from the first start to the last end, so it leaves out the job's import and publishing.
"""

import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import NamedTuple

import psutil
from redis import Redis

from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.topics import DEFAULT_PARTITIONS
from tests.bench.figures import Figure, Wrong
from tests.bench.testbed import BenchTestbed, cpu_seconds, descendants_cpu
from tests.support.processes.fleets import CORE, FOLDS, SHARED, ProcessFleet, until
from tests.support.samples.git_repos import repository, tree_of
from tests.support.waits import WAIT_SECONDS

AGENTS_A_WORKER = 16
SLOTS = 8
SLEEP_SECONDS = 15
AIM = 0.9
WORKERS = 4
ROLE = "agent"
AGENT = 'began=$(date +%s.%N); set -- $(grep "^write "); sleep "$3"; echo $began $(date +%s.%N) > "$2"'
ROLES = f"""
[roles.{ROLE}]
kind = "edit"
provider = "agent"
concurrency = {SLOTS}
options.argv = ['sh', '-c', '{AGENT}']
"""


class Run(NamedTuple):
    seconds: float
    last_start: float
    cpu: float
    """Seconds of all processes, including Kafka and Redis if this benchmark has started them."""
    folds_cpu: float
    redis_cpu: float
    idle_megabytes: float
    """Of one worker."""
    agent_megabytes: float
    """A worker's growth for each running agent, with its sandbox."""


def measure(testbed: BenchTestbed) -> Iterator[Figure]:
    """Compare several workers with one."""
    agents = testbed.count(AGENTS_A_WORKER, 2)
    alone = _run(testbed, agents, 1, DEFAULT_PARTITIONS)
    rate = 3_600 * agents / alone.seconds
    yield Figure(f"{agents} agents, 1 worker", rate, "an hour", how=f"{SLOTS} slots a worker")
    yield Figure("CPU for a task: all processes", alone.cpu / agents, "s")
    yield Figure("CPU for a task: orchestrator, detector, projector", 1_000 * alone.folds_cpu / agents, "ms")
    yield Figure("CPU for a task: Redis", 1_000 * alone.redis_cpu / agents, "ms")
    yield Figure("memory of an idle worker", alone.idle_megabytes, "MB")
    yield Figure("memory for a running agent", alone.agent_megabytes, "MB", how="with its sandbox")
    workers = testbed.count(WORKERS, 2)
    run = _run(testbed, workers * agents, workers, DEFAULT_PARTITIONS)
    yield Figure(
        f"{workers * agents} agents, {workers} workers, {DEFAULT_PARTITIONS} partitions",
        3_600 * workers * agents / run.seconds,
        "an hour",
        "linear",
        workers * rate,
        AIM,
        how=f"{run.seconds:.1f} s; the last agent started after {run.last_start:.1f} s",
        bottleneck=f"the fleet used {run.cpu / run.seconds:.1f} cores",
    )


@contextmanager
def _fleet(testbed: BenchTestbed, workers: int, partitions: int) -> Iterator[ProcessFleet]:
    settings = {"CONVOY_PARTITIONS": str(partitions), "CONVOY_KAFKA_OPTIONS": "{}"}
    with (
        testbed.prefix() as prefix,
        ProcessFleet(
            testbed.kafka,
            testbed.redis,
            prefix,
            testbed.directory / prefix,
            roles=ROLES,
            environment=settings,
        ) as fleet,
    ):
        fleet.share(*FOLDS)
        fleet.start(*(name for name in CORE if name not in FOLDS), *_names(workers))

        def is_balanced() -> bool:
            return [len(one) for one in fleet.shares(ROLE).values()] == [partitions // workers] * workers

        until(is_balanced, "every worker has its share")
        yield fleet


def _names(workers: int) -> list[str]:
    return [f"{ROLE}/{number}" for number in range(1, workers + 1)]


def _run(testbed: BenchTestbed, agents: int, workers: int, partitions: int) -> Run:
    testbed.say(f"{workers} workers, {partitions} partitions")
    with _fleet(testbed, workers, partitions) as fleet, Redis.from_url(testbed.redis) as redis:

        def cpu_used() -> tuple[float, float, float]:
            server = redis.info("cpu")
            return (
                descendants_cpu(),
                cpu_seconds([fleet[SHARED].pid]),
                server["used_cpu_sys"] + server["used_cpu_user"],
            )

        repo = repository(fleet.directory / "repo", {"README": b""})
        sleep = testbed.count(SLEEP_SECONDS)
        tasks = [{"role": ROLE, "goal": f"write {number}.txt {sleep}"} for number in range(agents)]
        pipeline: dict[str, list[str]] = {"generate": [], "review": [], "test": []}
        worker = psutil.Process(fleet[_names(1)[0]].pid)
        before = cpu_used()
        memory = [_megabytes(worker)]
        job_id = fleet.submit({"repository": str(repo), "tasks": tasks, "pipeline": pipeline})

        def is_through() -> bool:
            time.sleep(1)
            memory.append(_megabytes(worker))
            return sum(fleet[name].metric("convoy_records_total") for name in _names(workers)) >= agents

        until(is_through, fleet.logs, WAIT_SECONDS + agents * sleep)
        job = fleet.ended(job_id)
        if job.status is not JobStatus.SUCCEEDED or job.published is None:
            raise Wrong(f"the job has ended as {job.status}: {job.reason}")
        cpu, folds_cpu, redis_cpu = (after - then for after, then in zip(cpu_used(), before, strict=True))
        files = tree_of(repo, job.published.branch)
        times = [float(word) for _, content in files.values() for word in content.split()]
        if len(times) != 2 * agents:
            raise Wrong(f"the branch has the work of {len(times) // 2} of {agents} agents")
        first = min(times)
        growth = (max(memory) - memory[0]) / min(SLOTS, agents)
        return Run(max(times) - first, max(times[::2]) - first, cpu, folds_cpu, redis_cpu, memory[0], growth)


def _megabytes(worker: psutil.Process) -> float:
    """Return a worker's resident memory, plus that which its descendants share with nobody."""
    total: int = worker.memory_info().rss
    for child in worker.children(recursive=True):
        with suppress(psutil.Error):
            total += child.memory_full_info().uss
    return total / 2**20
