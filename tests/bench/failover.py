"""How soon the tasks of a killed worker run in another one.

Workers are the commands that a user runs, with the product's own settings; the model is a stub. Besides
them only the projector runs, which they read files from.
"""

import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from confluent_kafka.admin import AdminClient

from codeconvoy.schemas.encoding.codec import Codec
from codeconvoy.schemas.proposals import ProposalRecord, WorkspaceOpened
from codeconvoy.schemas.topics import Topics
from codeconvoy.workers.runtime.bus.kafka.client import persist
from tests.bench import load
from tests.bench.figures import Figure
from tests.bench.fleet_parts import commands
from tests.bench.stub_agents import roles_file
from tests.bench.testbed import BenchTestbed, wait_for
from tests.support.waits import WAIT_SECONDS

ROLE = "generator"
KILLS = 2
CALL_SECONDS = 120
SLOTS = 100
TASKS = 24
"""In flight when a worker is killed. Its share fits into the slots that suspects of a crash are given."""
DEFAULT_SECONDS = 45.0
"""`session.timeout.ms` of librdkafka and of Java's clients."""
TARGET_SECONDS = 15.0


def measure(testbed: BenchTestbed) -> Iterator[Figure]:
    """From SIGKILL of a worker to the start of its tasks in another."""
    taken = [_kill(testbed) for _ in range(testbed.count(KILLS))]
    how = (
        f"two workers of {SLOTS} slots with {TASKS} calls in flight; from the SIGKILL of one to the start of "
        f"the last of its tasks in the other; worst of {len(taken)}"
    )
    yield Figure(
        "kill to running elsewhere",
        max(taken),
        "s",
        "default settings",
        DEFAULT_SECONDS,
        TARGET_SECONDS / DEFAULT_SECONDS,
        at_most=True,
        how=how,
    )


def _tasks(count: int, mark: str) -> list[load.Keyed]:
    return load.tasks(Codec.create(), count, count, ROLE, mark=mark)


def _open(testbed: BenchTestbed, topics: Topics, codec: Codec) -> None:
    """The workspace of the tasks begins, without files."""
    opened = ProposalRecord(
        workspace=load.WORKSPACE,
        job_id="",
        task_id="open",
        round=1,
        source="bench",
        timestamp=0,
        payload=WorkspaceOpened(repository="/none", ref="main", commit="c0ffee", branch="b", files=()),
    )
    load.send(testbed.kafka, topics.proposals, [load.Keyed(load.WORKSPACE, codec.encode(opened))])


@dataclass(frozen=True, slots=True)
class Begun:
    """One start of a call, as the stub noted it."""

    pid: int
    path: str
    at: float


def _kill(testbed: BenchTestbed) -> float:
    log = testbed.directory / f"calls-{time.monotonic_ns()}"
    log.touch()
    roles = roles_file(SLOTS, seconds=str(CALL_SECONDS), log=str(log))
    with testbed.topics(ROLE) as topics, commands(testbed, topics.prefix, roles) as started:
        first = f"{ROLE}/0"
        second = f"{ROLE}/1"
        _open(testbed, topics, Codec.create())
        started.start("projector", first, second)
        wait_for(lambda: _shares(testbed, topics) == 2, "both workers have partitions", WAIT_SECONDS, 0.2)
        load.send(testbed.kafka, topics.tasks(ROLE), _tasks(TASKS, "kill"))
        wait_for(lambda: len(_begun(log)) >= TASKS, "all calls have begun", WAIT_SECONDS)
        victim = started[first].pid
        its = {one.path for one in _begun(log) if one.pid == victim}
        if not its:
            raise RuntimeError("the worker to be killed had no task")
        killed = time.monotonic()
        started[first].kill()
        wait_for(lambda: its <= _elsewhere(log, victim).keys(), "its tasks run elsewhere", WAIT_SECONDS)
        starts = [at - killed for path, at in _elsewhere(log, victim).items() if path in its]
    testbed.say(f"kill: {len(its)} tasks elsewhere after {min(starts):.1f} to {max(starts):.1f} s")
    return max(starts)


def _shares(testbed: BenchTestbed, topics: Topics) -> int:
    """How many members of the workers' group have partitions, once all are given out."""
    group = topics.group(f"worker.{ROLE}")
    admin = AdminClient({"bootstrap.servers": testbed.kafka, "log_level": 2})
    admin.list_topics(timeout=WAIT_SECONDS)  # connected: see `BrokerAdmin`
    described = persist(lambda: admin.describe_consumer_groups([group])[group].result(), WAIT_SECONDS)
    shares = [len(member.assignment.topic_partitions) for member in described.members]
    if sum(shares) == topics.partitions:
        return sum(share > 0 for share in shares)
    return 0


def _begun(log: Path) -> list[Begun]:
    """All whole lines of the log."""
    lines = log.read_text().split("\n")[:-1]
    return [Begun(int(pid), path, float(at)) for pid, path, at in map(str.split, lines)]


def _elsewhere(log: Path, victim: int) -> Mapping[str, float]:
    """When each path was first begun by another process than the victim."""
    found: dict[str, float] = {}
    for one in _begun(log):
        if one.pid != victim:
            found.setdefault(one.path, one.at)
    return found
