"""A fleet of real processes that may be killed, as may its Kafka and its Redis if they are its own.

Whatever happened, the same is checked in the end (`wait_end`, `check`): the job has succeeded, every file
is signed by everyone who should have, the audit finds nothing lost, doubled or out of order, and a call was
repeated only if its worker crashed before its result was stored.
"""

import json
import shutil
import sys
import uuid
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from signal import SIGCONT, SIGKILL, SIGSTOP

import psutil

from codeconvoy.orchestrator.actions.submit import write_submission
from codeconvoy.orchestrator.hosting.local.jars import kafka_jars
from codeconvoy.orchestrator.hosting.local.kafka_and_redis import LocalKafka, LocalRedis
from codeconvoy.orchestrator.hosting.local.server_programs import embedded_redis_binary
from codeconvoy.schemas.job_facts import JobStatus
from codeconvoy.schemas.job_spec import JobSpec, Pipeline, TaskSpec
from codeconvoy.schemas.topics import Topics, file_key, partition_of
from tests.support.agents.gated_agent import Gates
from tests.support.agents.gated_agent import __file__ as agent
from tests.support.processes.fault_ledger import Ledger, by_round, wrong
from tests.support.processes.fault_process import Sprung, Traps, trapped
from tests.support.processes.fleets import (
    CORE,
    PARTITIONS,
    SHARED,
    ProcessFleet,
    unique_prefix,
    until,
)
from tests.support.samples.git_repos import repository, tree_of
from tests.support.servers.services import jar_cache

ROLES = ("scribe", "clerk", "editor", "writer")
KEEPER = "keeper"
"""One more role: nothing happens to its worker, and a job goes on for as long as it is held back."""
HUBS = tuple(name for name in CORE if name != "runner")
"""The processes besides the workers of roles; no test file is run here."""
SLOTS = 2
MOST_ROUNDS = 10
"""Of all who sign the same line only one lands at a time; nobody is to wait for a person."""
CALL_SECONDS = 0.5
ADOPTERS = frozenset({1, *(parent.pid for parent in psutil.Process().parents())})
"""The process ids that may adopt the agents of a dead worker: init, or a subreaper above the tests."""
CONTENT = '"""A module."""\n'
BROKER = {"group.min.session.timeout.ms": "1000"}
"""Allows the short sessions of `QUICK`."""
QUICK = {
    "fetch.wait.max.ms": 500,
    "session.timeout.ms": 4_500,
    "heartbeat.interval.ms": 500,
    "max.poll.interval.ms": 10_000,
}
"""So that a crash costs a test five seconds. A worker trusts in four seconds of silence: no less."""

Tasks = Mapping[str, Sequence[str]]
"""The files that each role is to sign."""


def partition(workspace: str, path: str) -> int:
    """Where the tasks and the events of a file are."""
    return partition_of(file_key(workspace, path), PARTITIONS)


def paths_of(workspace: str, stem: str, each: int) -> tuple[str, ...]:
    """Paths of which every partition has so many: whoever has a partition has work."""
    found: dict[int, list[str]] = {number: [] for number in range(PARTITIONS)}
    number = 0
    while min(map(len, found.values())) < each:
        path = f"{stem}{number}.py"
        found[partition(workspace, path)].append(path)
        number += 1
    return tuple(sorted(path for paths in found.values() for path in paths[:each]))


def paths_in(tasks: Tasks) -> frozenset[str]:
    """The files that anybody is to sign."""
    return frozenset(path for paths in tasks.values() for path in paths)


@dataclass
class FaultWorld:
    """A fleet, what holds its agents back, what ends its processes, and what they rest on."""

    fleet: ProcessFleet
    gates: Gates
    traps: Traps
    ledger: Ledger
    services: Mapping[str, LocalKafka | LocalRedis] = field(default_factory=dict)
    """`kafka` and `redis`, if they are its own."""
    crashed: set[int] = field(default_factory=lambda: set(ADOPTERS))
    """Process ids of workers that were killed or stopped, or whose broker was."""
    names: dict[int, str] = field(default_factory=dict)

    # Processes ------------------------------------------------------------------------------------

    def launch(self, *names: str, **environment: str) -> None:
        """Start processes."""
        self.fleet.launch(*names, **environment)
        self.names |= {self.fleet[name].pid: name for name in names}

    def start(self, *names: str, **environment: str) -> None:
        """Start processes, and wait until they are healthy."""
        self.launch(*names, **environment)
        for name in names:
            self.fleet[name].wait_ready()

    def have(self, *names: str) -> None:
        """See that just these processes run, and that each worker has its share of the queue."""
        for name in self.running() - set(names):
            self.fleet[name].terminate()
        self.start(*(name for name in names if name not in self.running()))
        for role in {name.partition("/")[0] for name in names} - {*HUBS, SHARED}:
            self.wait_shared(role)

    def running(self) -> set[str]:
        """The names of the processes that are there."""
        return {name for name, member in self.fleet.members.items() if member.runs}

    def wait_shared(self, kind: str) -> Mapping[str, frozenset[int]]:
        """Wait until all processes of the kind that run have an equal share of its partitions; answers
        who has which."""
        names = {name for name in self.running() if name.partition("/")[0] == kind}
        share = PARTITIONS // len(names)

        def fair() -> Mapping[str, frozenset[int]] | None:
            shares = self.fleet.shares(kind)
            equal = shares.keys() == names and all(len(one) == share for one in shares.values())
            if equal:
                return shares
            return None

        return until(fair, f"{sorted(names)} have {share} partitions each")

    def wait_taken_over(self, name: str) -> None:
        """Wait until this process has all partitions of its kind."""

        def taken_over() -> bool:
            shares = self.fleet.shares(name.partition("/")[0])
            return shares.keys() == {name} and len(shares[name]) == PARTITIONS

        until(taken_over, lambda: f"{name} has taken over\n{self._story()}")

    def calm(self) -> None:
        """No trap, nobody who is stopped or held back, and nothing of an earlier test."""
        self.traps.clear()
        self.crashed = set(ADOPTERS)
        for name in self.running():
            self.resume(name)
        for file in self.gates.directory.iterdir():
            file.unlink()

    def kill(self, name: str) -> None:
        """SIGKILL."""
        self.crashed.add(self.fleet[name].pid)
        self.fleet[name].kill()

    def stop(self, name: str) -> None:
        """SIGSTOP."""
        self.crashed.add(self.fleet[name].pid)
        self.fleet[name].signal(SIGSTOP)

    def resume(self, name: str) -> None:
        """SIGCONT."""
        self.fleet[name].signal(SIGCONT)

    def sprung(self) -> list[Sprung]:
        """Who has run into a trap, and is dead if it was to die."""
        found = self.traps.sprung()
        self.crashed |= {one.pid for one in found}
        running = {self.fleet[name].pid for name in self.running()}
        return [one for one in found if one.signal is not SIGKILL or one.pid not in running]

    def wait_sprung(self, *names: str, supervised: bool = False) -> None:
        """Wait until these processes have run into their traps. Where they are supervised, those that
        died of it are started again at once: the others may need them."""

        def all_sprung() -> bool:
            found = {one.name for one in self.sprung()}
            if supervised:
                self.start(*(found & set(names) - self.running()))
            return found >= set(names)

        until(all_sprung, lambda: f"{names} are in their traps\n{self._story()}")

    # Services ---------------------------------------------------------------------------------------

    def kill_services(self, *names: str) -> None:
        """SIGKILL of the broker or of Redis. Without the broker a worker may lose its place in its group."""
        if "kafka" in names:
            self.crashed |= {self.fleet[name].pid for name in self.running()}
        for name in names:
            self.services[name].kill()

    def start_services(self, *names: str) -> None:
        """Start them again; what Redis held is lost."""
        for name in names:
            self.services[name].start()

    # Jobs -----------------------------------------------------------------------------------------

    def submit(self, repo: Path, tasks: Tasks) -> str:
        """A job in which roles sign the last line of these files, all from the same version."""
        repository(repo, {path: CONTENT.encode() for path in paths_in(tasks)})
        spec = JobSpec(
            repository=str(repo),
            workspace=repo.parent.name,
            goal="sign them",
            tasks=tuple(TaskSpec(role=role, path=path) for role, paths in tasks.items() for path in paths),
            pipeline=Pipeline(generate=(), review=(), test=()),
            max_rounds=MOST_ROUNDS,
        )
        return self.fleet.ask(lambda parts: write_submission(parts, spec, uuid.uuid4().hex))

    def agents(self) -> list[psutil.Process]:
        """The programs that are at work on a task."""
        gates = str(self.gates.directory)
        return [one for one in psutil.process_iter(["cmdline"]) if gates in (one.info["cmdline"] or ())]

    def wait_begun(self, name: str, paths: Collection[str], count: int, seconds: float) -> None:
        """Wait until a process of this name has begun so many of its tasks on these files."""

        def begun() -> bool:
            calls = [call for call in self.gates.calls() if self.names.get(call.worker) == name]
            return len({call.path for call in calls} & set(paths)) >= count

        until(begun, f"{name} has begun {count} of {sorted(paths)}", seconds)

    def wait_called(self, role: str, count: int) -> None:
        """Wait until the role has begun so many tasks."""
        until(lambda: len(self.gates.begun(role)) >= count, f"{role} has begun {count} tasks")

    def wait_done(self, role: str, paths: Collection[str]) -> None:
        """Wait until a round of the role on each of these files was answered."""

        def done() -> bool:
            answered = self.ledger.answered()
            called = [call for call in self.gates.calls() if call.role == role]
            return set(paths) <= {call.path for call in called if (call.task_id, call.round) in answered}

        until(done, f"{role} has done {len(paths)} tasks")

    def wait_end(self, job_id: str, repo: Path, tasks: Tasks) -> None:
        """Wait for the end of the job, and see that it succeeded and everybody signed."""
        job = self.fleet.ended(job_id)
        assert job.status is JobStatus.SUCCEEDED, f"{job.reason}\n{self.fleet.logs()}"
        assert job.published is not None
        tree = tree_of(repo, job.published.branch)
        for path in paths_in(tasks):
            signed = [f"# seen by {role}" for role, paths in tasks.items() if path in paths]
            lines = tree[path][1].decode().splitlines()
            assert sorted(lines[1:]) == sorted(signed), (path, lines)

    def check(self) -> None:
        """See that nothing is lost, doubled or out of order, and no call was made in vain."""
        report = self.fleet.audit()
        assert report.clean, report.as_json()
        assert report.dead_letters == 0, report.as_json()
        calls = self.gates.calls()
        # The ledger's thread may be behind the log, above all after the broker's restart.
        until(
            lambda: by_round(calls).keys() <= self.ledger.stored().keys(),
            lambda: f"each call has a stored result\n{self._story()}",
        )
        problems = wrong(calls, self.ledger.stored(), self.crashed, self._agent)
        assert not problems, "\n".join(problems)

    def check_repeated(self, roles: Collection[str]) -> None:
        """See that each of these roles was called more than once for some round of a task."""
        made = by_round(self.gates.calls())
        once = set(roles) - {calls[0].role for calls in made.values() if len(calls) > 1}
        assert not once, f"no call of {sorted(once)} was repeated\n{self._story()}"

    def _story(self) -> str:
        """What happened, for the message of a failure."""
        stored = self.ledger.stored()
        calls = [
            f"{self.names.get(call.worker)}: {call}, {stored.get((call.task_id, call.round))}"
            for call in self.gates.calls()
        ]
        return "\n".join((*calls, *map(str, self.traps.sprung()), self.fleet.logs()))

    def _agent(self, worker: int) -> str:
        if worker in ADOPTERS:
            return ""
        role, _, number = self.names[worker].partition("/")
        return f"{role}/test-{number or 0}"


def roles_file(gates: Gates) -> str:
    """Roles whose agent is a program of the tests."""
    lines = []
    for role in (*ROLES, KEEPER):
        argv = [sys.executable, "-I", "-S", agent, str(gates.directory), role, "sign", str(CALL_SECONDS)]
        options = f"options = {{argv = {json.dumps(argv)}}}"
        lines += [f"[roles.{role}]", 'kind = "edit"', 'provider = "command"', options]
        lines += [f"concurrency = {SLOTS}"]
    return "\n".join(lines)


@contextmanager
def own_redis(directory: Path) -> Iterator[LocalRedis]:
    """Start a Redis that may be killed."""
    binary = shutil.which("redis-server") or embedded_redis_binary()
    assert binary, "install redis-server"
    redis = LocalRedis(binary, directory / "redis")
    redis.start()
    try:
        yield redis
    finally:
        redis.stop()


@contextmanager
def own_kafka(directory: Path, properties: Mapping[str, str] = frozendict()) -> Iterator[LocalKafka]:
    """Start a Kafka that may be killed. `properties` are more of the broker's."""
    kafka = LocalKafka(kafka_jars(jar_cache()), directory / "kafka", {**BROKER, **properties})
    kafka.start()
    try:
        yield kafka
    finally:
        kafka.kill()


@contextmanager
def own_services(directory: Path) -> Iterator[tuple[LocalKafka, LocalRedis]]:
    """Start a Kafka and a Redis that may be killed."""
    with own_kafka(directory) as kafka, own_redis(directory) as redis:
        yield kafka, redis


@contextmanager
def world_on(
    kafka: str, redis_url: str, prefix: str, directory: Path, options: Mapping[str, object]
) -> Iterator[FaultWorld]:
    """A fleet on servers that stay. Its clients have these librdkafka options; one process runs all hubs."""
    gates = Gates(directory / "gates")
    traps = Traps(directory / "traps")
    with ProcessFleet(
        kafka,
        redis_url,
        prefix,
        directory / "fleet",
        roles=roles_file(gates),
        environment={"CONVOY_KAFKA_OPTIONS": json.dumps(options)},
        program=trapped(traps),
    ) as fleet:
        fleet.share(*HUBS)
        with Ledger(kafka, Topics(prefix, PARTITIONS)) as ledger:
            yield FaultWorld(fleet, gates, traps, ledger)


@contextmanager
def world(directory: Path, options: Mapping[str, object]) -> Iterator[FaultWorld]:
    """The same on servers of its own. `FaultWorld.have` replaces the shared process by one for each hub."""
    with (
        own_services(directory) as (kafka, redis),
        world_on(kafka.bootstrap, redis.url, unique_prefix(), directory, options) as started,
    ):
        started.services = {"kafka": kafka, "redis": redis}
        yield started
