"""A fleet of real OS processes for tests.

    with Fleet(kafka, redis_url, prefix, tmp_path) as fleet:
        fleet.share(*CORE, "isort")
        ended = fleet.run_job({"repository": ..., "goal": ..., "files": ["**/*.py"]})
        assert fleet.audit().clean

`share` starts one process for all, `start` one for each, which can then be killed alone. A process is
`convoy …` with a log of its own in `tmp_path`; it ends with its fleet, and, should the tests be killed, by
itself. Commands run the same way.
"""

import asyncio
import json
import os
import re
import signal
import subprocess
import time
import urllib.error
import urllib.request
import uuid
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Protocol, Self

import yaml
from confluent_kafka import ConsumerGroupState, KafkaException
from confluent_kafka.admin import AdminClient

from codeconvoy.orchestrator.admin.audit.audit import Sources, audit
from codeconvoy.orchestrator.admin.audit.report import Report
from codeconvoy.orchestrator.fleet import fleet as parts
from codeconvoy.orchestrator.fleet.connection import connect
from codeconvoy.orchestrator.fleet.log_reader import LogReader
from codeconvoy.orchestrator.fleet.settings import load_settings
from codeconvoy.orchestrator.service.orchestrator import NAME as ORCHESTRATOR
from codeconvoy.schemas.events import ConflictResolved, Event, FileChanged
from codeconvoy.schemas.job.state import JobState
from codeconvoy.schemas.job_facts import JobFact
from codeconvoy.schemas.proposals import ProposalRecord
from codeconvoy.schemas.topics import Topics, file_key
from codeconvoy.workers.consumers.detector.answers import DETECTOR
from codeconvoy.workers.consumers.projector import WORKSPACES
from codeconvoy.workers.runtime.bus.kafka.client import GROUP_REQUEST_SECONDS, admin_settings
from tests.support.processes.command_line import Command, ForkedProcess, run_command_line, run_in_order
from tests.support.servers.services import delete_topics
from tests.support.waits import WAIT_SECONDS, pause_after_waiting

PARTITIONS = 4
CORE = ("orchestrator", "projector", "detector", "git", "merge", "runner")
"""What every fleet needs; the other processes are workers of its roles."""
EDITORS = ("pyupgrade", "isort", "unused-imports", "simplify", "tidy")
FOLDS = ("orchestrator", "projector", "detector")
SHARED = "shared"
"""The process that `ProcessFleet.share` starts."""
READY_SECONDS = WAIT_SECONDS
JOB_SECONDS = WAIT_SECONDS
AT_ONCE = 4
"""Commands that run side by side."""
LOG_TAIL = 3_000
_ADDRESS = re.compile(rb"metrics and health at (http://\S+)")
_FOREIGN = re.compile(r"CONVOY_|OPENAI_|ANTHROPIC_")

_GROUPS = {"orchestrator": ORCHESTRATOR, "projector": WORKSPACES, "detector": DETECTOR}


def unique_prefix() -> str:
    """For a fleet that several tests share; one test's own has the fixture `prefix`."""
    return f"t{uuid.uuid4().hex[:10]}"


def _last_words(log: str) -> str:
    """The end of a log. After a crash, also its cause and the thread at fault."""
    before, crash, threads = log.partition("Fatal Python error")
    at_fault = threads.partition("Current thread")[2][:LOG_TAIL]
    return f"{before[-LOG_TAIL:]}{crash}{threads[:LOG_TAIL]}\n{at_fault}"


def until[T](
    look: Callable[[], T | None], what: str | Callable[[], str], seconds: float = READY_SECONDS
) -> T:
    """Look until there is something (no empty text, no 0), and answer it."""
    began = time.monotonic()
    while True:
        found = look()
        if found:
            return found
        waited = time.monotonic() - began
        if waited > seconds:
            raise AssertionError(f"not within {seconds:.0f} s: {what if isinstance(what, str) else what()}")
        time.sleep(pause_after_waiting(waited, 0.03))


@dataclass(frozen=True, slots=True)
class Done:
    """A command that has ended."""

    status: int
    out: str
    err: str

    def json(self) -> Any:
        """The last JSON value on stdout, of a command that may also have ended with status 1."""
        assert self.status in (0, 1), self
        return json.loads(self.out.strip().splitlines()[-1])

    def good(self) -> Self:
        """Itself, once it is seen that it succeeded."""
        assert self.status == 0, f"exit status {self.status}\n{self.out[-LOG_TAIL:]}\n{self.err[-LOG_TAIL:]}"
        return self


class Process(Protocol):
    """What a fleet needs of a process."""

    @property
    def pid(self) -> int: ...
    def poll(self) -> int | None: ...
    def wait(self, timeout: float | None = None) -> int: ...


Program = Callable[[Sequence[str], Mapping[str, str], Path], Process]
"""Starts a process with these arguments, this environment and this log, in a session of its own. Its standard
input is open as long as this process lives: see --supervised."""


def forked(program: Callable[[], None] = run_command_line) -> Program:
    """`convoy`, or what a function makes of it, without the time to load it."""

    def start(arguments: Sequence[str], environment: Mapping[str, str], log: Path) -> Process:
        return ForkedProcess(arguments, Path.cwd(), environment, log, log, program)

    return start


def executed(*argv: str) -> Program:
    """Another program that takes the arguments of `convoy`."""

    def start(arguments: Sequence[str], environment: Mapping[str, str], log: Path) -> Process:
        with log.open("ab") as out:
            return subprocess.Popen(
                [*argv, *arguments],
                stdin=subprocess.PIPE,
                stdout=out,
                stderr=out,
                env=environment,
                start_new_session=True,
            )

    return start


class Member:
    """One process of a fleet. It can be started again after it ended, under the same name."""

    def __init__(
        self, name: str, program: Program, arguments: Sequence[str], environment: Mapping[str, str], log: Path
    ) -> None:
        self.name = name
        self._log = log
        self._start = partial(program, tuple(arguments), dict(environment), log)
        self._process: Process | None = None
        self._began = 0

    def start(self) -> None:
        """Start it; `wait_ready` waits for it."""
        assert not self.runs, f"{self.name} runs already"
        self._began = self._log.stat().st_size if self._log.exists() else 0
        self._process = self._start()

    def wait_ready(self) -> None:
        """Wait until it says that it is healthy."""

        def healthy() -> bool:
            assert self.runs, f"{self.name} has ended:\n{_last_words(self.log())}"
            return self.health()[0] == 200

        until(healthy, f"{self.name} is healthy")

    @property
    def runs(self) -> bool:
        """Whether the process is there."""
        return self._process is not None and self._process.poll() is None

    @property
    def pid(self) -> int:
        """Of the process that was started last."""
        assert self._process is not None
        return self._process.pid

    def log(self) -> str:
        """What it has written since it was started last."""
        return self._log.read_bytes()[self._began :].decode(errors="replace")

    def health(self) -> tuple[int, dict[str, Any]]:
        """Status and body of /healthz; status 0 where nobody answers."""
        try:
            with urllib.request.urlopen(f"{self.address()}/healthz", timeout=WAIT_SECONDS) as answer:
                return answer.status, json.load(answer)
        except urllib.error.HTTPError as error:
            return error.code, json.load(error)
        except OSError:
            return 0, {}

    def metric(self, name: str) -> float:
        """The sum of a metric over its labels."""
        text = self.read("metrics")
        found = re.findall(rf"^{name}(?:{{[^}}]*}})? (\S+)$", text, re.MULTILINE)
        assert found, f"{self.name} has no metric {name}:\n{text}"
        return sum(map(float, found))

    def read(self, path: str) -> str:
        """What it serves there."""
        with urllib.request.urlopen(f"{self.address()}/{path}", timeout=WAIT_SECONDS) as answer:
            text: str = answer.read().decode()
        return text

    def address(self) -> str:
        """Where it serves its status."""
        found = _ADDRESS.search(self._log.read_bytes()[self._began :])
        if found is None:
            raise ConnectionError(f"{self.name} does not serve yet")
        return found[1].decode()

    def signal(self, number: signal.Signals) -> None:
        """Send a signal to the process: SIGSTOP pauses it, SIGCONT lets it go on."""
        os.kill(self.pid, number)

    @contextmanager
    def paused(self) -> Iterator[None]:
        """It stands still within."""
        self.signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.signal(signal.SIGCONT)

    def kill(self) -> None:
        """SIGKILL, and wait for the end."""
        assert self._process is not None
        if self.runs:
            for kill in (os.killpg, os.kill):  # one that has just begun has no session yet
                with suppress(ProcessLookupError):
                    kill(self.pid, signal.SIGKILL)
        self._process.wait()

    def terminate(self, during: Callable[[], None] = lambda: None, seconds: float = WAIT_SECONDS) -> int:
        """SIGTERM, then do something, then wait for the end. Answers the exit status."""
        assert self._process is not None
        if self.runs:
            self.signal(signal.SIGTERM)
        during()
        return self._process.wait(seconds)


class ProcessFleet:
    """A fleet under a prefix of its own."""

    def __init__(
        self,
        kafka: str,
        redis_url: str,
        prefix: str,
        directory: Path,
        *,
        roles: str = "",
        environment: Mapping[str, str] | None = None,
        program: Program = forked(),
    ) -> None:
        """Nothing is started yet. `roles` is the text of a roles file; `program` starts the processes."""
        self._kafka = kafka
        self._redis = redis_url
        self.prefix = prefix
        self.directory = directory
        self._program = program
        directory.mkdir(parents=True, exist_ok=True)
        (directory / "roles.toml").write_text(roles)
        own = {
            "CONVOY_KAFKA": kafka,
            "CONVOY_KAFKA_OPTIONS": "{}",
            "CONVOY_REDIS": redis_url,
            "CONVOY_PREFIX": prefix,
            "CONVOY_PARTITIONS": str(PARTITIONS),
            "CONVOY_ROLES": str(directory / "roles.toml"),
            "CONVOY_DATA": str(directory / "data"),
            "CONVOY_CACHE": str(directory / "cache"),
            # Tests stop workers whose tasks they hold back, and want those tasks handed over.
            "CONVOY_GRACE_SECONDS": "5",
        }
        inherited = {name: value for name, value in os.environ.items() if not _FOREIGN.match(name)}
        self.environment = {**inherited, **own, **(environment or {})}
        self.members: dict[str, Member] = {}
        self._admin: AdminClient | None = None
        self._commands: list[Command] = []

    def _connected_admin(self) -> AdminClient:
        """An admin client that is connected: see `BrokerAdmin`."""
        if self._admin is None:
            self._admin = AdminClient(admin_settings(self._client_settings()))
            self._admin.list_topics(timeout=WAIT_SECONDS)
        return self._admin

    def _client_settings(self) -> dict[str, Any]:
        return {**self._kafka_options(), "bootstrap.servers": self._kafka}

    def _kafka_options(self) -> dict[str, Any]:
        options: dict[str, Any] = json.loads(self.environment["CONVOY_KAFKA_OPTIONS"])
        return options

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()
        delete_topics(self._client_settings(), self.prefix)

    def kill(self) -> None:
        """End all processes and commands with SIGKILL."""
        for member in self.members.values():
            if member.runs:
                member.kill()
        for command in self._commands:
            command.kill()

    # Processes ------------------------------------------------------------------------------------

    def launch(self, *names: str, **environment: str) -> None:
        """Start processes by name (one of `CORE`, a role, or a role with `/N` for one more of it). Those
        that ran before are started again, as they were."""
        for name in names:
            if name not in self.members:
                self.members[name] = self._member(name, environment)
            self.members[name].start()

    def launch_with(self, program: Program, name: str) -> None:
        """Start one process with another program than the fleet's."""
        self.members[name] = self._member(name, {}, program)
        self.members[name].start()

    def start(self, *names: str, **environment: str) -> None:
        """The same, and wait until each of them is healthy."""
        self.launch(*names, **environment)
        for name in names:
            self.members[name].wait_ready()

    def launch_shared(self, *names: str) -> None:
        """Start one process for all of these."""
        self.members[SHARED] = self._process(SHARED, ("host", *names), "0", {})
        self.members[SHARED].start()

    def share(self, *names: str) -> None:
        """The same, and wait until it is healthy: as fast as one process alone."""
        self.launch_shared(*names)
        self.members[SHARED].wait_ready()

    def _member(self, name: str, environment: Mapping[str, str], program: Program | None = None) -> Member:
        role, _, number = name.partition("/")
        what = (role,) if role in FOLDS else ("worker", role)
        return self._process(name, what, number or "0", environment, program)

    def _process(
        self,
        name: str,
        what: Sequence[str],
        number: str,
        environment: Mapping[str, str],
        program: Program | None = None,
    ) -> Member:
        options = ("--instance", f"test-{number}", "--metrics-port", "0", "--supervised")
        log = self.directory / f"{name.replace('/', '-')}.log"
        variables = {**self.environment, **environment}
        return Member(name, program or self._program, (*what, *options), variables, log)

    def __getitem__(self, name: str) -> Member:
        """The process of this name, else the shared one."""
        return self.members.get(name) or self.members[SHARED]

    def shares(self, kind: str) -> dict[str, frozenset[int]]:
        """Which partitions each of the processes of a kind (a role, or one of `FOLDS`) has, by name;
        empty while their group is not at rest."""
        group = Topics(self.prefix, PARTITIONS).group(_GROUPS.get(kind, f"worker.{kind}"))
        try:
            admin = self._connected_admin()
            answers = admin.describe_consumer_groups([group], request_timeout=GROUP_REQUEST_SECONDS)
            found = answers[group].result(10)
        except KafkaException, TimeoutError:
            # There is no group yet, or its coordinator is moving. This client is not asked again.
            self._admin = None
            return {}
        names = {f"test-{number}": f"{kind}/{number}" if number else kind for number in range(10)}
        shares = {
            names[member.client_id]: frozenset(at.partition for at in member.assignment.topic_partitions)
            for member in found.members
        }
        at_rest = found.state is ConsumerGroupState.STABLE and len(shares) == len(found.members)
        if at_rest:
            return shares
        return {}

    # Commands -------------------------------------------------------------------------------------

    def begin(self, *arguments: str, **environment: str) -> Command:
        """A `convoy` command that runs by the side, for as long as the fleet does."""
        self._commands.append(Command(self.directory, arguments, {**self.environment, **environment}))
        return self._commands[-1]

    def end(self, command: Command) -> Done:
        """Wait for a command that was begun."""
        done = command.end()
        return Done(done.returncode, done.stdout, done.stderr)

    def convoy(self, *arguments: str, **environment: str) -> Done:
        """Run a `convoy` command to its end."""
        return self.end(self.begin(*arguments, **environment))

    def together(self, *commands: Sequence[str]) -> list[Done]:
        """Run commands, a few at a time; what they said, in the same order."""
        with ThreadPoolExecutor(max_workers=AT_ONCE) as pool:
            return list(pool.map(lambda arguments: self.convoy(*arguments), commands))

    def run_in_order(self, *commands: Sequence[str]) -> list[Done]:
        """Run commands one after the other in one process, which is cheaper than a process for each."""
        ended = run_in_order(self.directory, commands, self.environment)
        return [Done(*one) for one in ended]

    def job_file(self, job: Mapping[str, object] | str, name: str = "job.yaml") -> str:
        """Write a job file; answers its path."""
        path = self.directory / name
        path.write_text(job if isinstance(job, str) else yaml.safe_dump(dict(job)))
        return str(path)

    def run_job(self, job: Mapping[str, object] | str) -> Any:
        """Run a job through the command line to its end, however it ends; the job as JSON."""
        return self.convoy("run", self.job_file(job), "-o", "json").json()

    def submit(self, job: Mapping[str, object] | str) -> str:
        """Submit a job through the command line; answers its id."""
        return self.convoy("submit", self.job_file(job)).good().out.strip()

    # What a client library sees -------------------------------------------------------------------

    def ask[T](self, work: Callable[[parts.Fleet], Awaitable[T]]) -> T:
        """Do something with a connection to the fleet, within this process."""
        names = ("KAFKA", "REDIS", "PREFIX", "PARTITIONS", "ROLES", "DATA", "CACHE")
        given = {name.lower(): self.environment[f"CONVOY_{name}"] for name in names}
        settings = load_settings(**given, kafka_options=self._kafka_options())

        async def connected() -> T:
            async with connect(settings, self.environment) as fleet:
                return await work(fleet)

        try:
            asyncio.get_running_loop()
        except RuntimeError:
            pass
        else:  # Playwright keeps a loop running in the test's thread
            with ThreadPoolExecutor(max_workers=1) as pool:
                return pool.submit(asyncio.run, connected()).result()
        return asyncio.run(connected())

    def job(self, job_id: str) -> JobState | None:
        """A job as the projection knows it."""
        return self.ask(lambda fleet: fleet.jobs().job(job_id))

    def wait_job(self, job_id: str, is_so: Callable[[JobState], bool], what: str) -> JobState:
        """Wait until a job is so."""

        async def look(fleet: parts.Fleet) -> JobState:
            deadline = time.monotonic() + JOB_SECONDS
            while True:
                job = await fleet.jobs().job(job_id)
                if job is not None and is_so(job):
                    return job
                assert time.monotonic() < deadline, f"{what}: {job}\n{self.logs()}"
                await asyncio.sleep(0.1)

        return self.ask(look)

    def ended(self, job_id: str) -> JobState:
        """Wait for the end of a job."""
        return self.wait_job(job_id, lambda job: job.ended, "the job ends")

    def events(self, workspace: str, path: str) -> list[Event]:
        """Every event of a file, in order. Repeated ones are dropped, as by all readers."""
        found = self._read(lambda topics: topics.events, file_key(workspace, path), Event)
        return list({event.event_id: event for event in found}.values())

    def edits(self, workspace: str, path: str) -> list[Event]:
        """The changes of a file, merged ones included."""
        found = self.events(workspace, path)
        return [event for event in found if isinstance(event.payload, FileChanged | ConflictResolved)]

    def facts(self, job_id: str) -> list[JobFact]:
        """Every fact about a job on the log, in order."""
        return self._read(lambda topics: topics.jobs, job_id, JobFact)

    def proposals(self, workspace: str) -> list[ProposalRecord]:
        """Every record of a workspace that decides what it holds, in order."""
        return self._read(lambda topics: topics.proposals, workspace, ProposalRecord)

    def _read[R: (ProposalRecord, Event, JobFact)](
        self, topic: Callable[[Topics], str], key: str, kind: type[R]
    ) -> list[R]:
        async def read(fleet: parts.Fleet) -> list[R]:
            reader = fleet.bus.reader()
            log = LogReader(reader, fleet.codec, fleet.topics)
            try:
                return [value async for _, value in log.of_key(topic(fleet.topics), key, kind)]
            finally:
                await reader.close()

        return self.ask(read)

    def audit(self) -> Report:
        """The audit's report."""

        async def look(fleet: parts.Fleet) -> Report:
            sources = Sources(
                bus=fleet.bus,
                codec=fleet.codec,
                topics=fleet.topics,
                store=fleet.store,
                workspaces=fleet.workspaces(),
                cache=fleet.cache,
                wait_seconds=READY_SECONDS,
            )
            return await audit(sources)

        return self.ask(look)

    def logs(self) -> str:
        """The end of every process's log, for the message of a failure."""
        return "\n".join(f"--- {name}\n{member.log()[-LOG_TAIL:]}" for name, member in self.members.items())
