"""Asks a status server: metrics as Prometheus reads them, health as anyone does."""

import asyncio
import json
import math
import queue
import socket
import struct
import threading
import urllib.error
import urllib.request
from collections.abc import Iterator, Mapping
from contextlib import closing
from unittest.mock import AsyncMock

import pytest
from prometheus_client import CollectorRegistry, Gauge

from codeconvoy.orchestrator.hosting.processes.components import Component
from codeconvoy.orchestrator.hosting.processes.probe import Figures, Probe, probe
from codeconvoy.orchestrator.hosting.processes.status_server import StatusServer
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.runtime.bus.protocol import TopicPartition
from codeconvoy.workers.runtime.engine.health import Health
from codeconvoy.workers.runtime.engine.metrics import EngineMetrics, Families
from tests.support.processes.colleague import ask_as_colleague
from tests.support.servers.ports import CLOSED, CLOSED_PORT
from tests.support.waits import WAIT_SECONDS


class Clock:
    def __init__(self) -> None:
        self.now = 0.0

    def __call__(self) -> float:
        return self.now


def test_a_client_that_leaves_before_the_answer_causes_no_traceback(capsys) -> None:
    """On a busy machine, `convoy up` filled the logs of its processes with them."""
    handlers = queue.Queue()
    has_left = threading.Event()

    def measure_slowly() -> float:
        handlers.put(threading.current_thread())
        return float(has_left.wait(WAIT_SECONDS))

    registry = CollectorRegistry()
    Gauge("slow", "", registry=registry).set_function(measure_slowly)
    with closing(StatusServer(registry, (), "127.0.0.1", 0)) as server:
        with socket.create_connection(("127.0.0.1", server.port)) as client:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))  # close resets
            client.sendall(b"GET /metrics HTTP/1.0\r\n\r\n")
            handler = handlers.get(timeout=WAIT_SECONDS)
        has_left.set()
        handler.join(WAIT_SECONDS)
    assert not handler.is_alive()
    assert capsys.readouterr().err == ""


@pytest.fixture
def clock() -> Clock:
    return Clock()


@pytest.fixture
def health(clock: Clock) -> Health:
    return Health(clock)


def component(name: str, healths: Mapping[str, Health]) -> Component:
    return Component(name, 0, healths, AsyncMock())


@pytest.fixture
def server(health: Health, clock: Clock) -> Iterator[StatusServer]:
    registry = CollectorRegistry()
    families = Families(registry)
    for name in ("projector.workspaces", "projector.jobs", "isort"):
        metrics = EngineMetrics(families, name)
        metrics.records.inc(10)
    metrics.show_agents(working=2, waiting=4, stuck=1)
    healths = {"projector.workspaces": health, "projector.jobs": Health(clock, iteration_limit=math.inf)}
    components = component("projector", healths), component("isort", {"isort": Health(clock, math.inf)})
    server = StatusServer(registry, components, "127.0.0.1", 0)
    yield server
    server.close()


def get(server: StatusServer, path: str) -> tuple[int, str]:
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{server.port}{path}", timeout=WAIT_SECONDS) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


@pytest.mark.second_user
def test_another_user_learns_which_component_is_unhealthy_but_not_why(server, health, monkeypatch):
    monkeypatch.setattr(server._server.RequestHandlerClass, "wbufsize", -1)  # the answer comes in one piece
    health.failure = "can't write /home/ann/merger/prices.cfg"
    assert "merger" in get(server, "/healthz")[1]
    head, _, body = ask_as_colleague(server.port, b"GET /healthz HTTP/1.0\r\n\r\n").partition(b"\r\n\r\n")
    assert head.split()[1] == b"503"
    assert json.loads(body)["problems"] == [
        "projector: for the reason, ask as this process's user, on its machine"
    ]


def test_health_means_progress(server: StatusServer, health: Health, clock: Clock) -> None:
    assert get(server, "/healthz") == (200, '{"healthy": true, "problems": [], "hanging": []}\n')
    clock.now = 31.0
    status, body = get(server, "/healthz")
    assert status == 503
    assert json.loads(body) == {
        "healthy": False,
        "problems": ["projector.workspaces: the loop has been blocked for 31 s"],
        "hanging": ["projector"],
    }
    assert get(server, "/livez") == (status, body)
    health.note_iteration(progressed=True, behind=False)
    assert get(server, "/healthz")[0] == 200
    health.stopped[TopicPartition("convoy.events", 3)] = "offset 7: unknown schema"
    status, body = get(server, "/healthz?verbose")
    assert status == 503
    assert "convoy.events/3 is stopped: offset 7" in body


def test_metrics_hold_health_too(server: StatusServer, health: Health, clock: Clock) -> None:
    clock.now = 12.5
    status, text = get(server, "/metrics")
    assert status == 200
    assert 'convoy_progress_age_seconds{component="projector"} 12.5' in text
    assert 'convoy_healthy{component="projector"} 1.0' in text
    assert 'convoy_records_total{engine="projector.jobs"} 10.0' in text
    health.stopped[TopicPartition("convoy.events", 3)] = "offset 7: unknown schema"
    text = get(server, "/metrics")[1]
    assert 'convoy_healthy{component="projector"} 1.0' in text, "the other partitions go on"
    clock.now = 40.0
    text = get(server, "/metrics")[1]
    assert 'convoy_healthy{component="projector"} 0.0' in text
    assert 'convoy_healthy{component="isort"} 1.0' in text


def test_a_component_that_failed_is_not_healthy_until_it_is_started_again(
    server: StatusServer, health: Health, clock: Clock
) -> None:
    health.failure = "failed: RuntimeError: no such thing"
    clock.now = 40.0
    status, body = get(server, "/healthz")
    problem = "projector.workspaces: failed: RuntimeError: no such thing"
    assert (status, json.loads(body)) == (503, {"healthy": False, "problems": [problem], "hanging": []})
    assert get(server, "/livez")[0] == 200, "to end the process would end the others, too"
    health.started()
    assert get(server, "/healthz")[0] == 200


def test_an_engine_that_fails_again_and_again_is_not_healthy(health: Health, clock: Clock) -> None:
    """Each time that it joins its group again it has nothing to read for a while."""
    for _ in range(9):
        health.interrupted("Redis: OOM command not allowed")
        clock.now += 15.0
        health.note_iteration(progressed=False, behind=False)
    assert health.problems() == ("no progress for 135 s: Redis: OOM command not allowed",)
    health.note_iteration(progressed=True, behind=True)
    assert not health.problems()


def test_an_idle_engine_that_has_failed_once_stays_healthy(health: Health, clock: Clock) -> None:
    health.interrupted("Kafka: a partition was taken away")
    for _ in range(20):
        clock.now += 15.0
        health.note_iteration(progressed=False, behind=False)
        assert not health.problems()


def test_a_probe_adds_up_the_engines_of_a_component(server: StatusServer, clock: Clock) -> None:
    isort = Figures(in_flight=2, queued=5, records=10)
    assert asyncio.run(probe(server.port)) == Probe(
        components={"projector": Figures(records=20), "isort": isort}
    )
    clock.now = 31.0
    found = asyncio.run(probe(server.port))
    assert found is not None
    assert found.hanging == ("projector",)
    assert found.problems == ("projector.workspaces: the loop has been blocked for 31 s",)


def test_a_probe_asks_no_proxy(server: StatusServer, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("http_proxy", f"http://{CLOSED}")
    monkeypatch.delenv("no_proxy", raising=False)
    monkeypatch.setattr(urllib.request, "_opener", None)  # `urlopen` would remember an earlier environment
    assert asyncio.run(probe(server.port)) is not None


def test_who_does_not_answer_is_not_probed() -> None:
    port = CLOSED_PORT
    assert asyncio.run(probe(port)) is None


def test_nothing_else_is_served(server: StatusServer) -> None:
    assert get(server, "/")[0] == 404


def test_a_port_that_is_taken_is_said(server: StatusServer) -> None:
    with pytest.raises(Unavailable, match=f"port {server.port}.*--metrics-port"):
        StatusServer(CollectorRegistry(), (), "127.0.0.1", server.port)
