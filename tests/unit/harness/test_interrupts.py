"""A parallel run and `tests.explore` as processes, on a small project: how they end, and what they leave."""

import os
import signal
import subprocess
import sys
import time
from contextlib import suppress

import psutil
import pytest

from tests.support.pages import ROOT
from tests.support.waits import WAIT_SECONDS

RUN = """
import sys
from tests.support.runner import reaper

plugins = ["-pxdist.plugin", "-ptests.support.runner.cpu_report", "-ptests.support.runner.shared_servers"]
sys.exit(reaper.main([sys.executable, "-P", "-m", "pytest", *plugins, "-n1", "--servers=bundled"]))
"""
SERVERS = """
from contextlib import contextmanager
from pathlib import Path
from tests.support.runner import shared_servers

@contextmanager
def services(data):
    try:
        yield {}
    finally:
        Path("services-stopped").touch()

shared_servers.shared_services = services
"""
EXPLORE = """
import sys
from tests import explore

explore.steps = lambda first: [(first, ["--maxfail=2"])]
sys.exit(explore.main())
"""
WAITS = """
import signal, subprocess
from pathlib import Path

def test_waits(request):
    request.addfinalizer(Path("torn-down").touch)
    fleet = subprocess.Popen(["sleep", "900"], start_new_session=True)
    Path(f"{fleet.pid}.pid").touch()
    while True:
        signal.sigtimedwait([], 0.05)
"""


@pytest.fixture
def waiting(tmp_path):
    """Start a runner, and return its process when a test has begun to wait."""
    started = []

    def start(code, tests):
        (tmp_path / "test_it.py").write_text(tests)
        environment = os.environ | {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        runner = psutil.Popen(
            ["env", "--default-signal=HUP", sys.executable, "-P", "-c", code],
            cwd=tmp_path,
            env=environment,
            stdout=subprocess.PIPE,
            text=True,
            process_group=0,
        )
        started.append(runner)
        deadline = time.monotonic() + WAIT_SECONDS
        while not any(tmp_path.glob("*.pid")):
            assert runner.poll() is None, "the test did not begin"
            assert time.monotonic() < deadline, "the test did not begin"
            time.sleep(0.05)
        started.extend(runner.children(recursive=True))
        return runner

    yield start
    for process in started:
        with suppress(psutil.NoSuchProcess):
            process.kill()


@pytest.mark.extended
@pytest.mark.parametrize(
    ("send", "number"), [(os.killpg, signal.SIGINT), (os.kill, signal.SIGTERM), (os.killpg, signal.SIGHUP)]
)
def test_a_signal_ends_the_tests_and_the_servers_in_order(tmp_path, waiting, send, number):
    (tmp_path / "conftest.py").write_text(SERVERS)
    runner = waiting(RUN, WAITS)
    send(runner.pid, number)
    runner.communicate(timeout=WAIT_SECONDS)
    assert runner.returncode != 0
    assert (tmp_path / "torn-down").exists()
    assert (tmp_path / "services-stopped").exists()
    [only] = tmp_path.glob("*.pid")
    assert not psutil.pid_exists(int(only.stem))


@pytest.mark.extended
@pytest.mark.parametrize(
    ("first", "status", "words"),
    [
        ("def test_first(): pass", 0, "1 tests passed"),
        ("def test_first(): 1 / 0", 1, "test_first - ZeroDivisionError"),
        ("", 1, "before any test"),
    ],
)
def test_exploring_that_is_stopped_reports_what_has_happened(waiting, first, status, words):
    runner = waiting(EXPLORE, first + WAITS)
    runner.send_signal(signal.SIGINT)
    output, _ = runner.communicate(timeout=WAIT_SECONDS)
    assert runner.returncode == status
    assert words in output
