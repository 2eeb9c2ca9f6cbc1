"""Which Kafka and Redis a local fleet gets on a machine that also has Docker and a redis-server."""

import os

import pytest

from codeconvoy.orchestrator.hosting.local import service_choice
from codeconvoy.orchestrator.hosting.local.kafka_and_redis import DockerKafka, DockerRedis
from codeconvoy.orchestrator.hosting.local.service_choice import ServicePaths, choose_broker, choose_redis
from codeconvoy.schemas.errors import Unavailable


class Server:
    """Stands for any server, and starts none."""

    bootstrap = url = address = data = password = ""

    def __init__(self, *arguments, **options): ...

    def start(self): ...

    def launch(self): ...


@pytest.fixture
def places(tmp_path, monkeypatch):
    replaced = {
        **dict.fromkeys(("LocalKafka", "LocalRedis", "DockerKafka", "DockerRedis"), Server),
        "docker_answers": lambda: True,
        "require_java": lambda: None,
        "kafka_jars": lambda cache: cache,
        "embedded_redis_binary": lambda: "true",
        "system_redis_binary": lambda: "true",
    }
    for name, value in replaced.items():
        monkeypatch.setattr(service_choice, name, value)
    return ServicePaths(tmp_path, tmp_path, tmp_path / "compose.yaml")


def kinds(places):
    return choose_broker("", places).kind, choose_redis("", places).kind


def test_the_bundled_servers_come_first(places):
    assert kinds(places) == ("local", "embedded")


def test_a_fleet_that_had_to_use_docker_stays_there(places, monkeypatch):
    def missing():
        raise Unavailable("Java", "there is none", "Install it")

    with monkeypatch.context() as without_java:
        without_java.setattr(service_choice, "require_java", missing)
        assert kinds(places) == ("docker", "docker")
    assert kinds(places) == ("docker", "docker")
    monkeypatch.setattr(service_choice, "docker_answers", lambda: False)
    with pytest.raises(Unavailable, match="has this fleet's history"):
        choose_broker("", places)


def test_the_redis_on_the_path_stands_in_if_the_bundled_one_can_not_run(places, monkeypatch):
    monkeypatch.setattr(service_choice, "embedded_redis_binary", lambda: "false")
    assert choose_redis("", places).kind == "local"


@pytest.mark.parametrize(
    ("header", "kind"), [(b"REDIS0012", "local"), (b"REDIS0011", "embedded"), (b"VALKEY080", "embedded")]
)
def test_saved_prompts_stay_with_a_server_that_reads_them(places, header, kind):
    (places.data / "redis").mkdir()
    (places.data / "redis" / "dump.rdb").write_bytes(header + b"...")
    assert choose_redis("", places).kind == kind


DOCKER = """#!/bin/sh
case "$4 $7 $8" in
port*) echo 127.0.0.1:6390 ;;
"exec cat /run/codeconvoy/password") echo generated ;;
esac
"""


def test_dockers_servers_are_used_with_the_password_that_compose_has_generated(places, monkeypatch, tmp_path):
    (tmp_path / "kafka").mkdir()
    (tmp_path / "docker").write_text(DOCKER)
    (tmp_path / "docker").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.setattr(service_choice, "DockerKafka", DockerKafka)
    monkeypatch.setattr(service_choice, "DockerRedis", DockerRedis)
    assert choose_broker("", places).login["sasl.password"] == "generated"
    redis = choose_redis("", places)
    assert redis.url == "redis://:generated@127.0.0.1:6390/0"
    assert "generated" not in redis.sentence
