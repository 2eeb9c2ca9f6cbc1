"""Serves /metrics, /healthz and /livez of a process, on one thread.

Anybody may ask. But a problem may quote a path or a record, so only the process's own user gets its text.
"""

import json
import socket
import threading
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Protocol
from urllib.parse import parse_qs

from prometheus_client import CONTENT_TYPE_LATEST, CollectorRegistry, Gauge, Info, generate_latest

from codeconvoy.orchestrator.fleet.build import build_name
from codeconvoy.schemas.errors import Unavailable
from codeconvoy.workers.machine.own_connections import is_own_connection
from codeconvoy.workers.runtime.engine.health import Health

REQUEST_SECONDS = 5.0
"""A connection is closed if its client sends nothing for this long."""


class Monitored(Protocol):
    """Something whose health `StatusServer` reports: a component of the fleet, or `convoy tickets`."""

    @property
    def name(self) -> str: ...

    @property
    def healths(self) -> Mapping[str, Health]: ...

    @property
    def is_hanging(self) -> bool: ...

    def problems(self) -> tuple[str, ...]: ...


class StatusServer:
    """Serves `/metrics` (Prometheus' text format), `/healthz` (200, or 503 if any component is not healthy;
    JSON with the reasons), and `/livez` (the same, but 503 only if one hangs, which a restart ends)."""

    def __init__(
        self, registry: CollectorRegistry, components: Sequence[Monitored], host: str, port: int
    ) -> None:
        """Listen at `port` of `host`; 0 is a free one.

        Raises:
            Unavailable: the port is taken.
        """
        text = "Seconds since the component last made progress, or had nothing to do"
        age = Gauge("convoy_progress_age_seconds", text, ["component"], registry=registry)
        text = "1 while the component makes progress, else 0"
        healthy = Gauge("convoy_healthy", text, ["component"], registry=registry)
        text = "0 while the component reaches no Kafka broker, else 1"
        reachable = Gauge("convoy_broker_reachable", text, ["component"], registry=registry)
        build = Info("convoy_build", "The build that this process runs", registry=registry)
        build.info({"version": build_name()})
        for component in components:
            reachable.labels(component.name).set_function(partial(_reaches_broker, component))
            age.labels(component.name).set_function(partial(_progress_age, component))
            healthy.labels(component.name).set_function(partial(_is_healthy, component))
        handler = type("_Bound", (_Handler,), {"registry": registry, "components": components})
        try:
            self._server = ThreadingHTTPServer((host, port), handler)
        except OSError as error:
            reason = f"port {port} can't be used: {error.strerror}"
            raise Unavailable("metrics", reason, "Give another --metrics-port (0: a free one)") from error
        self.port = int(self._server.server_address[1])
        self._thread = threading.Thread(target=self._server.serve_forever, name="status", daemon=True)
        self._thread.start()

    def close(self) -> None:
        with suppress(OSError):  # not every system can
            self._server.socket.shutdown(socket.SHUT_RDWR)  # wakes its thread, which looks twice a second
        self._server.shutdown()
        self._server.server_close()
        self._thread.join()


def _progress_age(component: Monitored) -> float:
    return max(health.progress_age for health in component.healths.values())


def _is_healthy(component: Monitored) -> float:
    return float(not any(health.stall_reasons() for health in component.healths.values()))


def _reaches_broker(component: Monitored) -> float:
    return float(not any(health.is_broker_down for health in component.healths.values()))


class _Handler(BaseHTTPRequestHandler):
    registry: CollectorRegistry
    components: Sequence[Monitored]
    timeout = REQUEST_SECONDS

    def do_GET(self) -> None:
        path, _, query = self.path.partition("?")
        match path:
            case "/metrics":
                names = parse_qs(query).get("name[]")  # the filter of Prometheus' own client libraries
                metrics = self.registry.restricted_registry(names) if names else self.registry
                self._answer(HTTPStatus.OK, CONTENT_TYPE_LATEST, generate_latest(metrics))
            case "/healthz" | "/livez":
                problems = self._list_problems()
                hanging = [component.name for component in self.components if component.is_hanging]
                is_bad = hanging if path == "/livez" else problems
                status = HTTPStatus.SERVICE_UNAVAILABLE if is_bad else HTTPStatus.OK
                body = {"healthy": not problems, "problems": problems, "hanging": hanging}
                self._answer(status, "application/json", json.dumps(body).encode() + b"\n")
            case _:
                self._answer(HTTPStatus.NOT_FOUND, "text/plain", b"There are /metrics, /healthz and /livez\n")

    def _list_problems(self) -> list[str]:
        problems = [problem for component in self.components for problem in component.problems()]
        if not problems or is_own_connection(self.connection):
            return problems
        names = [component.name for component in self.components if component.problems()]
        return [f"{name}: for the reason, ask as this process's user, on its machine" for name in names]

    def _answer(self, status: HTTPStatus, kind: str, body: bytes) -> None:
        self.send_response(status)
        self.send_header("Content-Type", kind)
        self.send_header("Content-Length", str(len(body)))
        with suppress(ConnectionError):  # the client has gone, which is worth no traceback
            self.end_headers()
            self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        """Log nothing: a supervisor asks every second, which would drown the debug log."""
