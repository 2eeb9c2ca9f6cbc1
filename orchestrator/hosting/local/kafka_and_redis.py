"""The services that a fleet needs, on this machine: Kafka and Redis, by jars, programs or Docker.

Every service has an address, `start()` (waits until it answers, or raises Unavailable with the
reason) and `stop()`. `service_choice.py` picks among them.
"""

import json
import logging
import os
import socket
import subprocess
import sys
import threading
import uuid
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

import redis
from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import AdminClient

from codeconvoy.orchestrator.fleet.settings import COMPOSE_LOGIN
from codeconvoy.orchestrator.hosting.local.class_archive import ClassArchive
from codeconvoy.orchestrator.hosting.local.daemons import READY_SECONDS, Daemon, describe_exit, end_left_over
from codeconvoy.orchestrator.hosting.local.logins import redis_url, write_private
from codeconvoy.orchestrator.hosting.local.ports import ReservedPort
from codeconvoy.orchestrator.hosting.local.server_programs import (
    JAVA_AT_LEAST,
    JAVA_SECONDS,
    Java,
    find_java,
    output_of,
)
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.schemas.text.excerpts import last_words
from codeconvoy.workers.llm.prompt_store import is_prompt_key
from codeconvoy.workers.llm.proxy.conversation import is_count_key
from codeconvoy.workers.machine.run_program import ProgramTimeout, run_program

logger = logging.getLogger(__name__)

_STOP_SECONDS = 60.0
_WARM_UP_SECONDS = 1.0
_DOCKER_INFO_SECONDS = 4.0
_COMPOSE_SECONDS = 300.0
_KAFKA_CONTAINER_PORT = 9094
_REDIS_CONTAINER_PORT = 6379
_COMPOSE_PASSWORD = COMPOSE_LOGIN / "password"

_KAFKA_LOG = "kafka.log"
_REDIS_LOG = "redis.log"
_JVM = ("-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "-Xlog:cds=error")
_SERVER = """\
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:{controller}
listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}
advertised.listeners=PLAINTEXT://127.0.0.1:{port}
controller.listener.names=CONTROLLER
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
log.dirs={data}/logs
auto.create.topics.enable=false
# No replica has the records, and Linux may keep them in memory for over half a minute.
log.flush.interval.ms=1000
log.flush.scheduler.interval.ms=2000
# One node: no replicas to wait for. Few internal partitions make the first use of a group fast.
offsets.topic.replication.factor=1
offsets.topic.num.partitions=2
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
group.initial.rebalance.delay.ms=0
# A fleet that rests for a month must find its offsets again: they expire after seven days by default.
offsets.retention.minutes=525600
# With group.protocol=consumer the broker, not the client, sets how long a dead member keeps its partitions.
group.consumer.session.timeout.ms=9000
group.consumer.min.session.timeout.ms=6000
group.consumer.heartbeat.interval.ms=500
group.consumer.min.heartbeat.interval.ms=500
broker.heartbeat.interval.ms=1000
# An idle controller would write and sync an empty record twice a second.
metadata.max.idle.interval.ms=0
# Each start and stop adds a record for each partition, and a start replays all since the last snapshot.
# Kafka counts these bytes only within one run, so by default a fleet on demand would never get a snapshot.
metadata.log.max.record.bytes.between.snapshots=1024
# Without followers, the high watermark is the end of the log. By default it is synced to a file every 5 s.
replica.high.watermark.checkpoint.interval.ms=60000
# Each idle thread wakes three times a second.
num.network.threads=1
num.io.threads=2
background.threads=2
group.coordinator.threads=1
log.cleaner.dedupe.buffer.size=16777216
"""
_SESSION = "broker.session.timeout.ms"
_LONG_SESSION_MS = 7 * 24 * 3_600_000
"""A broker that misses its heartbeats for a session is fenced, although no other could take its place.
Its clients then forget it, so a session must outlast a freeze of the machine."""
_SHORT_SESSION_MS = 4_000
"""A broker that was killed can't register again until a whole session has passed since its new start."""
_STOPPED = "stopped"
"""A file that marks a broker which was ready, and has then ended in time when it was asked to."""
_BOOTSTRAP = "bootstrap.checkpoint"
"""The feature levels of a new cluster, which depend only on Kafka's version."""
_META = "version=1\nnode.id=1\ncluster.id={}\ndirectory.id={}\n"
_LOG4J = """\
status = warn
appender.out.type = Console
appender.out.name = out
appender.out.layout.type = PatternLayout
appender.out.layout.pattern = [%d] %p %m (%c)%n
rootLogger.level = warn
rootLogger.appenderRef.out.ref = out
"""


def kafka_answers(client: Mapping[str, str], seconds: float = 1.0) -> bool:
    try:
        AdminClient({**client, "log_level": 2}).list_topics(timeout=seconds)
    except KafkaException:
        return False
    return True


def _request_producer_id(client: Mapping[str, str]) -> None:
    """Make a new broker fetch its block of producer ids. It refuses the first request for one, and the client
    that has sent it waits half a second."""
    producer = Producer({**client, "enable.idempotence": True, "log_level": 2})
    with suppress(KafkaException):  # then the first write is only slower
        for _ in range(3):  # the client asks for its id after the first answer from a broker that it knows
            producer.list_topics(timeout=_WARM_UP_SECONDS)


def redis_answers(url: str, seconds: float = 1.0) -> bool:
    try:
        with redis.Redis.from_url(url, socket_connect_timeout=seconds, socket_timeout=seconds) as client:
            return bool(client.ping())
    except redis.RedisError:
        return False


def _listens(port: int) -> bool:
    try:
        socket.create_connection(("127.0.0.1", port), timeout=0.5).close()
    except OSError:
        return False
    return True


def _escaped(path: Path) -> str:
    """Return a path as the value of a Java properties file, which is not read as UTF-8."""
    return json.dumps(str(path))[1:-1]


def _new_id() -> str:
    """Return a random id of 22 characters, which Kafka reads as a UUID in base64."""
    return uuid.uuid4().hex[:22]


def _write_whole(path: Path, content: bytes) -> None:
    """Write a file so that neither another process nor a crash finds a part of it."""
    unfinished = path.with_name(f".{uuid.uuid4().hex}")
    with unfinished.open("wb", buffering=0) as file:
        file.write(content)
        os.fsync(file.fileno())
    unfinished.replace(path)


def require_java() -> Java:
    if (java := find_java()) is None:
        remedy = "Install Java, or set CONVOY_KAFKA"
        raise Unavailable("Local Kafka", f"there is no Java {JAVA_AT_LEAST} or later", remedy)
    return java


class LocalKafka:
    """A single-node Apache Kafka in KRaft mode, from jars, on this machine.

    `kill()` and `start()` again give the same broker: same port, same data.
    """

    def __init__(
        self,
        jars: Path,
        data: Path,
        properties: Mapping[str, str] = frozendict(),
        client: Mapping[str, str] = frozendict(),
        format_options: Sequence[str] = (),
        java: Java | None = None,
    ) -> None:
        """Nothing is started yet.

        Args:
            jars: the directory of `kafka_jars`.
            data: the directory of its logs and its configuration.
            properties: more of the broker's, over those that it has here. `{port}` is its port.
            client: how a client connects, if that takes more than the address.
            format_options: of Kafka's StorageTool; by default a new cluster id.
            java: the runtime, if the caller has found it already.

        Raises:
            Unavailable: Java is missing or too old.
        """
        self._java = java or require_java()
        self._is_ready = False
        self.data = data
        self._properties = dict(properties)
        self._format_options = tuple(format_options)
        self._broker_port = ReservedPort()
        self._controller_port = ReservedPort()
        self.port = self._broker_port.number
        self.bootstrap = f"127.0.0.1:{self.port}"
        self._client = {**client, "bootstrap.servers": self.bootstrap}
        self._server = data / "server.properties"
        self._jars = jars
        self._classpath = f"{jars.resolve()}/*"
        self._options = data / "java.options"
        self._archive = ClassArchive(self._java, _JVM, jars, data)
        log4j = f"-Dlog4j2.configurationFile={data / 'log4j2.properties'}"
        runtime = [self._java.program, *_JVM, f"@{self._options}", "-cp", self._classpath]
        self._argv = (*runtime, log4j, "kafka.Kafka", str(self._server))
        self._daemon = Daemon("Local Kafka", self._argv, data / _KAFKA_LOG)

    def start(self, seconds: float = JAVA_SECONDS) -> None:
        """Format the data directory unless it has been, start, and wait until it lists topics.

        Raises:
            Unavailable: the broker did not start.
        """
        self.launch()
        self.wait_until_ready(seconds=seconds)

    def launch(self) -> None:
        """Start the broker, and return as soon as Java runs. Call `wait_until_ready` next."""
        self.data.mkdir(mode=0o700, parents=True, exist_ok=True)
        more = "".join(f"{name}={value}\n" for name, value in self._properties.items())
        properties = _SERVER + more
        ports = {"port": self.port, "controller": self._controller_port.number}
        write_private(self._server, properties.format(**ports, data=_escaped(self.data)))
        (self.data / "log4j2.properties").write_text(_LOG4J)
        options = self._archive.options_to_read() or self._archive.options_to_write()
        self._options.write_text("".join(f'"{option}"\n' for option in options))
        is_new = not (self.data / "logs" / "meta.properties").exists()
        if is_new:
            self._format()
        self._prepare_start(may_have_session=not (is_new or self._has_ended_its_session()))
        self._daemon.launch()

    def _has_ended_its_session(self) -> bool:
        # Kafka's own file is not enough: a broker that is stopped before it has registered also writes it.
        return (self.data / _STOPPED).exists() and (self.data / "logs" / ".kafka_cleanshutdown").exists()

    def _prepare_start(self, *, may_have_session: bool) -> None:
        """Choose the length of a session, which Kafka reads only at its start."""
        session_ms = _SHORT_SESSION_MS if may_have_session else _LONG_SESSION_MS
        setting = f"{_SESSION}={self._properties.get(_SESSION, session_ms)}"
        self._daemon.argv = (*self._argv, "--override", setting)
        (self.data / _STOPPED).unlink(missing_ok=True)
        self._is_ready = False

    def wait_until_ready(
        self, is_given_up: Callable[[], bool] = lambda: False, seconds: float = JAVA_SECONDS
    ) -> None:
        """Wait until the launched broker answers, or until `is_given_up()`."""
        self._daemon.wait_until_ready(lambda: is_given_up() or self.answers(), seconds)
        self._is_ready = not is_given_up()
        if self._is_ready:
            threading.Thread(target=_request_producer_id, args=(self._client,)).start()

    def answers(self, seconds: float = 1.0) -> bool:
        return _listens(self.port) and kafka_answers(self._client, seconds)

    def describe_end(self) -> str:
        """Return how the broker's process has ended, with the cause from its log; empty while it runs."""
        return self._daemon.describe_end()

    def restart(self, is_given_up: Callable[[], bool]) -> None:
        """Start the same broker again. Its configuration is not rewritten: a full disk would truncate it."""
        if not self._server.exists():  # a start would create the old path again, if only for its log
            reason = f"{self.data} was moved or removed; stop the fleet and its commands"
            raise Unavailable("Local Kafka", reason, "Start a new fleet")
        self._prepare_start(may_have_session=True)
        self._daemon.restart(lambda: is_given_up() or self.answers(), JAVA_SECONDS)
        self._is_ready = not is_given_up()

    def stop(self) -> None:
        if not self._server.exists():  # its directory was removed, and the next broker may create it again
            self.kill()
        # The archive of a broker that never became ready would lack most classes.
        elif self._daemon.stop(_STOP_SECONDS) and self._is_ready:
            self._archive.keep()
            with suppress(OSError):  # on a full disk, the next start only takes the short session
                (self.data / _STOPPED).touch()

    def kill(self) -> None:
        self._daemon.kill()

    def _format(self) -> None:
        """Format the data directory. Kafka's tool is slow to start, so its result is cached with the jars."""
        logs = self.data / "logs"
        cached = self._jars / _BOOTSTRAP
        if not self._format_options and cached.exists():
            logs.mkdir(exist_ok=True)
            _write_whole(logs / _BOOTSTRAP, cached.read_bytes())
            _write_whole(logs / "meta.properties", _META.format(_new_id(), _new_id()).encode())
            return
        self._run_storage_tool()
        if not self._format_options:
            with suppress(OSError):  # the cache may be read-only
                _write_whole(cached, (logs / _BOOTSTRAP).read_bytes())

    def _run_storage_tool(self) -> None:
        tool = [
            self._java.program,
            *_JVM,
            *self._archive.options_to_read(),
            "-cp",
            self._classpath,
            "kafka.tools.StorageTool",
            "format",
        ]
        argv = [*tool, "-c", str(self._server), *(self._format_options or ("-t", _new_id()))]
        try:
            done = run_program(argv, JAVA_SECONDS)
        except ProgramTimeout as late:
            reason = f"formatting {self.data} took more than {JAVA_SECONDS:.0f} s"
            raise Unavailable("Local Kafka", reason, "Try again when the machine is less busy") from late
        if done.status:
            reason = last_words(done.printed, 1_000)
            raise Unavailable("Local Kafka", f"formatting {self.data} failed", reason)


class EmbeddedKafka:
    """librdkafka's mock cluster in a process of its own: needs nothing but Python, forgets on exit.

    Connect with `KafkaBus(…, embedded=True)`.
    """

    def __init__(self) -> None:
        self.bootstrap = ""
        self._process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        """Start the mock cluster. It ends whenever this process ends.

        Raises:
            Unavailable: it did not start.
        """
        argv = [sys.executable, "-P", "-m", "codeconvoy.orchestrator.hosting.local.embedded_kafka"]
        self._process = subprocess.Popen(
            argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True
        )
        assert self._process.stdout is not None
        self.bootstrap = self._process.stdout.readline().decode().strip()
        if not self.bootstrap:
            self.stop()
            raise Unavailable("Embedded Kafka", "it ended before it had an address", "See its output above")

    def answers(self, seconds: float) -> bool:
        """Report the mock broker as responsive without asking it, since a restart would lose its records."""
        return True

    def describe_end(self) -> str:
        """Return how the mock broker's process has ended; empty while it runs."""
        status = self._process.poll() if self._process is not None else None
        if status is None:
            return ""
        return "it " + describe_exit(status, lambda: "see the fleet's output")

    def restart(self, is_given_up: Callable[[], bool]) -> None:
        reason = "it is a mock, whose jobs are gone with it; stop the fleet and its commands"
        raise Unavailable("Embedded Kafka", reason, "Install Java to get a real one")

    def stop(self) -> None:
        """Stop the mock cluster, which loses all of its records."""
        if self._process is not None:
            self._process.terminate()
            self._process.communicate()


class LocalRedis:
    """A Redis server on this machine that keeps no state of a fold on disk.

    State that outlives its broker's log would name offsets that do not exist, so it is rebuilt from the log,
    or restored from a copy that matches the log (`left_copy.py`).
    """

    def __init__(self, binary: str, data: Path, password: str = "") -> None:
        self.data = data
        self._password = password
        self._port = ReservedPort()
        self._config = data / "password.conf"
        self.address = f"127.0.0.1:{self._port.number}"
        self.url = redis_url(self.address, password)
        place = ["--port", str(self._port.number), "--bind", "127.0.0.1", "--dir", str(data)]
        # An idle server runs its timers `hz` times a second. No command's answer waits for them.
        argv = [binary, str(self._config), *place, "--save", "", "--appendonly", "no", "--hz", "2"]
        self._daemon = Daemon("Redis", argv, data / _REDIS_LOG)

    def start(self, seconds: float = READY_SECONDS) -> None:
        """Start the Redis server and wait until it answers, or raise `Unavailable`."""
        self.data.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_private(self._config, f'requirepass "{self._password}"\n')
        saved = self.data / "dump.rdb"
        try:
            self._daemon.start(self.answers, seconds)
        except Unavailable:
            if not saved.exists():
                raise
            # A server refuses the file of a newer version. Nothing that decides is in it.
            aside = saved.replace(saved.with_suffix(".unreadable"))
            logger.warning("Redis did not start with the saved prompts; they are now in %s", aside)
            self.start(seconds)

    def answers(self, seconds: float = 1.0) -> bool:
        return redis_answers(self.url, seconds)

    def describe_end(self) -> str:
        """Return how the Redis process has ended, with the cause from its log; empty while it runs."""
        return self._daemon.describe_end()

    def restart(self, is_given_up: Callable[[], bool]) -> None:
        """Start the Redis server again, at the same address. The fleet rebuilds its contents from Kafka."""
        self._daemon.restart(lambda: is_given_up() or self.answers())

    def save_prompts(self) -> None:
        """Before Redis stops, save prompts, replies and conversation sizes to disk, and delete other keys.

        Kafka does not have these.

        Without its size, a conversation that `convoy retry` continues would need four times the budget.
        """
        try:
            with redis.Redis.from_url(self.url, socket_timeout=_STOP_SECONDS) as client:
                commands = client.pipeline(transaction=False)
                for key in client.scan_iter(count=1_000):
                    if not (is_prompt_key(key) or is_count_key(key)):
                        commands.unlink(key)
                commands.execute()
                client.save()
        except redis.RedisError as error:
            logger.warning("prompts and replies were not saved: %s", error)

    def stop(self) -> None:
        """Stop the Redis server without saving its contents."""
        self._daemon.stop()

    def kill(self) -> None:
        self._daemon.kill()


def end_services_left_over(data: Path) -> None:
    """End the local Redis and Kafka of a fleet in this directory whose `convoy up` was killed.

    Starting them again would end them too; but the next fleet here may use others.

    Raises:
        Unavailable: one belongs to a process that runs, or can't be ended.
    """
    end_left_over(data / "redis" / _REDIS_LOG)
    end_left_over(data / "kafka" / _KAFKA_LOG)


def docker_answers() -> bool:
    if output_of(["docker", "info"], _DOCKER_INFO_SECONDS) is None:
        return False
    return output_of(["docker", "compose", "version"], _DOCKER_INFO_SECONDS) is not None


class _ComposeService:
    """A service of a compose file. Docker reports its published port, and the password."""

    def __init__(self, compose: Path, service: str, port: int) -> None:
        self._compose = ["docker", "compose", "-f", str(compose)]
        self._service = service
        self._port = port
        self.address = ""
        self.password = ""

    def start(self) -> None:
        """Pull if needed, start, and wait until it is healthy, or raise `Unavailable`."""
        self._run("up", "-d", "--wait", self._service)
        self.password = self._run("exec", "-T", self._service, "cat", str(_COMPOSE_PASSWORD)).strip()
        published = output_of([*self._compose, "port", self._service, str(self._port)], _DOCKER_INFO_SECONDS)
        if not published:
            raise Unavailable(
                f"Docker ({self._service})", f"port {self._port} is not published", "Check compose"
            )
        self.address = published.strip().splitlines()[0].replace("0.0.0.0", "127.0.0.1")

    def _run(self, *arguments: str) -> str:
        argv = [*self._compose, *arguments]
        try:
            done = run_program(argv, _COMPOSE_SECONDS)
        except OSError as error:
            raise Unavailable(f"Docker ({self._service})", str(error), "Run it by hand to see why") from error
        if done.status:
            reason = last_words(done.errors, 1_000)
            raise Unavailable(f"Docker ({self._service})", reason, f"Try {' '.join(argv)}")
        return done.stdout.decode()

    def stop(self) -> None:
        """Stop the container; its volume stays."""
        if output_of([*self._compose, "stop", self._service], _COMPOSE_SECONDS) is None:
            logger.warning("Docker did not stop the service %r", self._service)


class DockerKafka(_ComposeService):
    """The service `kafka` of deploy/compose.yaml."""

    def __init__(self, compose: Path) -> None:
        super().__init__(compose, "kafka", _KAFKA_CONTAINER_PORT)

    @property
    def bootstrap(self) -> str:
        """HOST:PORT, once started."""
        return self.address


class DockerRedis(_ComposeService):
    """The service `redis` of deploy/compose.yaml."""

    def __init__(self, compose: Path) -> None:
        super().__init__(compose, "redis", _REDIS_CONTAINER_PORT)

    @property
    def url(self) -> str:
        """The URL with the password, once started."""
        return redis_url(self.address, self.password)
