"""Only its owner can use a local fleet: a second user tries each port on which its processes listen."""

import json
import re
import struct
import subprocess
import sys
from contextlib import contextmanager, suppress

import psutil
import pytest

from codeconvoy.orchestrator.hosting.local.jars import kafka_jars
from codeconvoy.orchestrator.hosting.local.kafka_and_redis import LocalKafka
from tests.support.pages import block_with
from tests.support.processes.colleague import ask, ask_as_colleague
from tests.support.processes.fleets import until
from tests.support.processes.own_fleet import own_fleet
from tests.support.servers.services import jar_cache
from tests.support.waits import WAIT_SECONDS

pytestmark = pytest.mark.second_user


def kafka_request(api, version, body):
    message = struct.pack(">hhih", api, version, 1, -1) + body
    return struct.pack(">i", len(message)) + message


LIST_TOPICS = kafka_request(3, 1, struct.pack(">i", -1))
LIST_ACLS = kafka_request(29, 1, struct.pack(">bhbhhbb", 1, -1, 1, -1, -1, 1, 1))
"""A controller answers this too."""


@contextmanager
def standing(fleet, log, *options):
    """Run `convoy up`, and yield its processes."""
    argv = (sys.executable, "-m", "codeconvoy.orchestrator", "up", "--roles", "script", *options)
    with log.open("wb") as output:
        up = subprocess.Popen(argv, cwd=fleet.repo, env=fleet.environment, stdout=output, stderr=output)
    try:
        until(lambda: "The fleet is up" in log.read_text() or up.poll() is not None, log.read_text)
        assert up.poll() is None, log.read_text()
        yield [psutil.Process(up.pid), *psutil.Process(up.pid).children(recursive=True)]
    finally:
        up.terminate()
        up.wait(WAIT_SECONDS)


def listening_ports(processes):
    """Return the command line behind each port."""
    ports = {}
    for process in processes:
        with suppress(psutil.NoSuchProcess):
            listeners = [one for one in process.net_connections() if one.status == psutil.CONN_LISTEN]
            ports |= {one.laddr.port: " ".join(process.cmdline()) for one in listeners}
    return ports


def try_each_port(processes):
    """Assert that the colleague is refused everywhere, and return the kinds of the servers."""
    kinds = []
    for port, command in listening_ports(processes).items():
        if "kafka.Kafka" in command:
            kinds.append("kafka")
            assert ask_as_colleague(port, LIST_ACLS) == b""
        elif "embedded_kafka" in command:
            kinds.append("mock")
            assert b"convoy.jobs" in ask(port, LIST_TOPICS)
            assert ask_as_colleague(port, LIST_TOPICS) == b""
        elif re.search("(valkey|redis)-server", command):
            kinds.append("redis")
            assert ask_as_colleague(port, b"DBSIZE\r\n").startswith(b"-NOAUTH")
        elif "--metrics-port" in command:
            kinds.append("metrics")
        else:
            kinds.append("board")
            request = f"GET / HTTP/1.0\r\nHost: 127.0.0.1:{port}\r\n\r\n".encode()
            assert ask_as_colleague(port, request).split()[1] == b"401"
    return sorted(kinds)


@pytest.mark.jq
@pytest.mark.kcat
def test_an_open_fleet_comes_back_closed_and_its_owner_needs_one_line_for_kcat(tmp_path):
    with own_fleet(tmp_path) as fleet:

        def shell(script):
            argv = ("sh", "-ec", script)
            output = subprocess.check_output(
                argv, cwd=fleet.repo, env=fleet.environment, timeout=WAIT_SECONDS
            )
            return output.decode()

        earlier = LocalKafka(
            kafka_jars(jar_cache()), fleet.data / "kafka", {"auto.create.topics.enable": "true"}
        )
        earlier.start()
        try:
            shell(f"echo kept | kcat -P -m 60 -b {earlier.bootstrap} -t earlier")
            assert all(
                ask_as_colleague(port, LIST_ACLS) for port in (earlier.port, earlier._controller_port.number)
            )
        finally:
            earlier.stop()

        log = tmp_path / "up.log"
        with standing(fleet, log, "--broker", "kafka") as processes:
            assert try_each_port(processes) == ["board", "kafka", "kafka", "metrics", "metrics", "redis"]

            [export] = re.findall(r"(?m)^For kcat: (.+)", log.read_text())
            assert shell(f"{export}; kcat -C -m 60 -t earlier -e -q") == "kept\n"
            submit = block_with("docs/guides/submitting.md", "sh", "-k first").splitlines()[0]
            shell(f"{export}; {submit}")
            answers = f"{export}; kcat -C -m 60 -t convoy.submissions.answers -e -q -f %k"
            until(lambda: shell(answers) == "first", "the submission is answered")

            connection = json.loads((fleet.data / "fleet.json").read_text())
            passwords = connection["kafka_options"]["sasl.password"], re.split("[:@]", connection["redis"])[2]
            public = [log.read_text(), *listening_ports(processes).values()]
            assert not [text for text in public for password in passwords if password in text]
            for name in ("fleet.json", "kcat.conf", "kafka/server.properties", "redis/password.conf"):
                assert (fleet.data / name).stat().st_mode & 0o077 == 0, name
        assert not (fleet.data / "kcat.conf").exists()


def test_the_mock_broker_serves_only_its_owner(tmp_path):
    with (
        own_fleet(tmp_path, CONVOY_PARTITIONS="4") as fleet,
        standing(fleet, tmp_path / "up.log", "--broker", "embedded") as processes,
    ):
        assert try_each_port(processes) == ["board", "metrics", "metrics", "mock", "redis"]
        done = fleet.convoy("run", "RUN echo 1 > one.txt", "--agent", "script", "--check", "true")
        assert done.returncode == 0, done
