"""Starts small processes: they are kept running, shown as what they are, and drained in order."""

import asyncio
import os
import signal
import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

import pytest

from codeconvoy.orchestrator.hosting.local.supervisor import (
    PROBE_EVERY_SECONDS,
    PROBE_STARTING_EVERY_SECONDS,
    Child,
    Service,
    State,
    Supervisor,
    SupervisorTimes,
)
from codeconvoy.orchestrator.hosting.processes.probe import Figures
from tests.support.servers.ports import bound_ports
from tests.support.waits import WAIT_SECONDS

QUICK = SupervisorTimes(shortest=0.02, longest=0.1, stable=60.0, drain=20.0, loop=3)
SERVES = """
import json, signal, sys, http.server
class H(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        healthy = self.path == "/healthz"
        health = {"problems": [], "hanging": sys.argv[4:]}
        body = json.dumps(health) if healthy else 'convoy_agents{role="x",state="working"} 3\\n'
        self.send_response(200); self.end_headers(); self.wfile.write(body.encode())
    def log_message(self, *_): pass
def end(*_):
    open(sys.argv[2], "a").write(sys.argv[3] + "\\n"); sys.exit(0)
signal.signal(signal.SIGTERM, end)
http.server.HTTPServer(("127.0.0.1", int(sys.argv[1])), H).serve_forever()
"""
FAILS = "import sys; print('no such thing'); print(); sys.exit(7)"
IGNORES = """
import pathlib, signal, sys, time
signal.signal(signal.SIGTERM, signal.SIG_IGN)
pathlib.Path(sys.argv[2]).write_text("ready")
time.sleep(600)
"""


def service(tmp_path: Path, name: str, code: str, *arguments: str, stage: int = 0) -> Service:
    def command(port: int) -> Sequence[str]:
        return (sys.executable, "-c", code, str(port), *arguments)

    return Service(name, command, tmp_path / f"{name}.log", stage)


def child(supervisor: Supervisor, name: str) -> Child:
    return next(each for each in supervisor.children if each.service.name == name)


async def until(look: Callable[[], bool]) -> None:
    deadline = time.monotonic() + WAIT_SECONDS
    while not look():
        assert time.monotonic() < deadline, "it did not come about"
        await asyncio.sleep(0.01)


def supervise(supervisor: Supervisor, *looks: Callable[[], bool], hurry: bool = False) -> None:
    """Run until all looks have come true, one after the other; then stop."""

    async def run() -> None:
        stop = asyncio.Event()
        hurried = asyncio.Event()
        running = asyncio.create_task(supervisor.run(stop, hurried))
        try:
            for look in looks:
                await until(look)
        finally:
            stop.set()
            if hurry:
                hurried.set()
            async with asyncio.timeout(WAIT_SECONDS):
                await running

    asyncio.run(run())


def gone(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return True
    return False


@pytest.mark.extended
def test_a_process_that_ends_before_its_stage_drains_is_not_restarted(tmp_path: Path) -> None:
    ready = tmp_path / "ready"
    slow = service(tmp_path, "slow", IGNORES, str(ready))
    supervisor = Supervisor(
        [slow, service(tmp_path, "core", "import time; time.sleep(600)", stage=1)], os.environ
    )
    core = child(supervisor, "core")

    async def run() -> None:
        stop = asyncio.Event()
        hurried = asyncio.Event()
        running = asyncio.create_task(supervisor.run(stop, hurried))
        try:
            await until(lambda: ready.exists() and core.pid is not None)
            stop.set()
            os.kill(core.pid, signal.SIGTERM)
            await until(lambda: core.state is State.STOPPED or core.restarts > 0)
        finally:
            hurried.set()
            await running

    asyncio.run(run())
    assert not core.restarts


def test_a_healthy_process_is_probed_less_often_than_one_that_starts(tmp_path: Path) -> None:
    healthy = Child(service(tmp_path, "a", SERVES), State.RUNNING, pid=os.getpid())
    assert not healthy.needs_probe(PROBE_STARTING_EVERY_SECONDS)
    assert healthy.needs_probe(PROBE_EVERY_SECONDS)
    assert replace(healthy, state=State.STARTING).needs_probe(PROBE_STARTING_EVERY_SECONDS)
    assert not replace(healthy, state=State.WAITING, pid=None).needs_probe(PROBE_EVERY_SECONDS)


@pytest.mark.extended
def test_what_runs_is_probed_and_drains_stage_by_stage(tmp_path: Path) -> None:
    order = tmp_path / "order"
    names = {"reader": 2, "writer": 0, "between": 1}
    services = [
        service(tmp_path, name, SERVES, str(order), name, stage=stage) for name, stage in names.items()
    ]
    supervisor = Supervisor(services, os.environ, times=QUICK)
    pids: list[int] = []

    def all_run() -> bool:
        pids[:] = [each.pid for each in supervisor.children if each.pid is not None]
        return all(each.state is State.RUNNING for each in supervisor.children)

    def probed() -> bool:
        return all(
            each.status is not None and each.status.components == {"x": Figures(in_flight=3)}
            for each in supervisor.children
        )

    supervise(supervisor, all_run, probed)
    assert order.read_text().split() == ["writer", "between", "reader"]
    assert {each.state for each in supervisor.children} == {State.STOPPED}
    assert len(pids) == 3
    assert all(gone(pid) for pid in pids)


@pytest.mark.extended
def test_a_process_that_is_killed_is_started_again(tmp_path: Path) -> None:
    supervisor = Supervisor(
        [service(tmp_path, "a", SERVES, str(tmp_path / "order"), "a")], os.environ, times=QUICK
    )
    [watched] = supervisor.children
    first: list[int] = []

    def kill() -> bool:
        if watched.state is not State.RUNNING or watched.pid is None:
            return False
        first.append(watched.pid)
        os.kill(watched.pid, 9)
        return True

    def runs_again() -> bool:
        return watched.state is State.RUNNING and watched.pid not in (None, *first)

    supervise(supervisor, kill, runs_again)
    assert watched.restarts == 1
    assert watched.last_exit == "ended with exit status 137 (killed by SIGKILL, perhaps for lack of memory)"


@pytest.mark.extended
def test_a_process_with_a_component_that_hangs_is_started_again(tmp_path, monkeypatch):
    # With `hangs=0.0`, two late answers would end the healthy process. A user's may be late for 30 s.
    monkeypatch.setattr("codeconvoy.orchestrator.hosting.processes.probe.PROBE_SECONDS", WAIT_SECONDS)
    hangs = service(tmp_path, "hangs", SERVES, str(tmp_path / "order"), "hangs", "detector")
    works = service(tmp_path, "works", SERVES, str(tmp_path / "order"), "works")
    supervisor = Supervisor([hangs, works], os.environ, times=replace(QUICK, hangs=0.0))
    supervise(supervisor, lambda: child(supervisor, "hangs").restarts > 0)
    assert child(supervisor, "hangs").last_exit.endswith(
        "(killed by SIGABRT): it hung; its log has the stacks"
    )
    assert child(supervisor, "works").restarts == 0


@pytest.mark.extended
def test_a_crash_loop_is_shown_with_its_last_line_and_goes_on(tmp_path: Path) -> None:
    states: list[State] = []
    supervisor = Supervisor(
        [service(tmp_path, "a", FAILS)],
        os.environ,
        times=QUICK,
        changed=lambda each: states.append(each.state),
    )
    [watched] = supervisor.children
    supervise(supervisor, lambda: watched.restarts >= QUICK.loop + 1)
    assert states[: 2 * QUICK.loop] == [
        *[State.STARTING, State.WAITING] * (QUICK.loop - 1),
        State.STARTING,
        State.CRASH_LOOP,
    ]
    assert watched.last_exit == "ended with exit status 7: no such thing"


def test_what_does_not_drain_in_time_is_killed(tmp_path: Path) -> None:
    ready = tmp_path / "ready"
    times = SupervisorTimes(drain=0.2)
    supervisor = Supervisor([service(tmp_path, "a", IGNORES, str(ready))], os.environ, times=times)
    supervise(supervisor, ready.exists)
    assert supervisor.children[0].state is State.STOPPED


def test_a_second_signal_does_not_wait(tmp_path: Path) -> None:
    ready = tmp_path / "ready"
    times = SupervisorTimes(drain=10 * WAIT_SECONDS)
    supervisor = Supervisor([service(tmp_path, "a", IGNORES, str(ready))], os.environ, times=times)
    supervise(supervisor, ready.exists, hurry=True)
    assert supervisor.children[0].state is State.STOPPED


def test_a_drain_ends_the_pause_before_a_restart(tmp_path: Path) -> None:
    times = SupervisorTimes(shortest=10 * WAIT_SECONDS, longest=10 * WAIT_SECONDS)
    supervisor = Supervisor([service(tmp_path, "a", FAILS)], os.environ, times=times)
    [watched] = supervisor.children
    supervise(supervisor, lambda: watched.last_exit != "")
    assert watched.state is State.STOPPED
    assert watched.restarts <= 1


@pytest.mark.extended
def test_an_added_service_can_be_removed_alone(tmp_path: Path) -> None:
    ended = tmp_path / "ended"

    async def run() -> None:
        supervisor = Supervisor((), {}, times=QUICK)
        stop = asyncio.Event()
        hurry = asyncio.Event()
        running = asyncio.create_task(supervisor.run(stop, hurry))
        first, other = (supervisor.add(service(tmp_path, n, SERVES, str(ended), n), os.environ) for n in "ab")
        await until(lambda: first.state is other.state is State.RUNNING)
        await supervisor.remove([first], hurry)
        assert (ended.read_text(), supervisor.children, other.state) == ("a\n", (other,), State.RUNNING)
        stop.set()
        await running

    asyncio.run(run())


def test_the_port_of_a_process_that_is_slow_to_bind_it_is_held_until_it_ends(tmp_path):
    supervisor = Supervisor([service(tmp_path, "a", "import signal; signal.pause()")], os.environ)
    slow = child(supervisor, "a")
    supervise(supervisor, lambda: slow.state is State.STARTING and slow.port in bound_ports())
    assert slow.port not in bound_ports()
