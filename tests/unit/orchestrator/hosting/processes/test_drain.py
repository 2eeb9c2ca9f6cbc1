"""A process that is told to stop ends, whatever it is at, and says what held it up."""

import signal
import subprocess
import sys
import time

import pytest

from tests.support.waits import WAIT_SECONDS

LONGEST_SECONDS = 4.0
"""Leaves a process on a busy machine the time to reach the place at which it is held up."""
PROCESS = """
import asyncio, contextlib, functools, logging, signal, sys, threading, time
from codeconvoy.orchestrator.hosting.processes.drain import begin_drain
from codeconvoy.orchestrator.hosting.processes.stop_signals import on_signals

async def deaf():
    while True:
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.sleep(600)

async def stubborn():
    await deaf()

async def held_up(stop):
    await stop.wait()
    match sys.argv[1]:
        case "waits":
            await stubborn()
        case "computes":
            time.sleep(600)
        case "leaves a thread":
            threading.Thread(target=time.sleep, args=(600,)).start()

async def main():
    stop = asyncio.Event()
    slow, longest = map(float, sys.argv[2:])
    with on_signals(functools.partial(begin_drain, stop, slow, longest), signal.SIGTERM):
        print("runs", flush=True)
        await held_up(stop)

logging.basicConfig(format="%(message)s")
asyncio.run(main())
print("has drained", flush=True)
"""
UNWINDING = """
import time
from codeconvoy.orchestrator.hosting.processes.stop_signals import terminating

with terminating():
    try:
        print("runs", flush=True)
        time.sleep(600)
    finally:
        time.sleep(0.1)
        print("daemons have ended", flush=True)
"""


def drained(how: str, slow: float, longest: float) -> tuple[int, str, str]:
    """Exit status, stdout and stderr of a process that was told to stop."""
    argv = [sys.executable, "-c", PROCESS, how, str(slow), str(longest)]
    with subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == "runs\n"
        process.send_signal(signal.SIGTERM)
        try:
            out, err = process.communicate(timeout=WAIT_SECONDS)
        finally:
            process.kill()
    return process.returncode, out, err


def test_a_process_that_drains_in_time_ends_well() -> None:
    assert drained("at once", 500.0, 500.0) == (0, "has drained\n", "")


@pytest.mark.extended
@pytest.mark.parametrize(
    ("program", "status", "last"),
    [(PROCESS, 0, "has drained\n"), (UNWINDING, 128 + signal.SIGTERM, "daemons have ended\n")],
)
def test_being_told_again_at_any_moment_changes_nothing(program: str, status: int, last: str) -> None:
    argv = [sys.executable, "-c", program, "at once", "500", "500"]
    with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == "runs\n"
        deadline = time.monotonic() + WAIT_SECONDS
        while process.poll() is None and time.monotonic() < deadline:
            process.send_signal(signal.SIGTERM)
        process.kill()
        assert (process.returncode, process.stdout.read()) == (status, last)


@pytest.mark.extended
def test_one_that_waits_for_what_never_comes_says_for_what_and_ends() -> None:
    status, out, err = drained("waits", 0.1, LONGEST_SECONDS)
    assert (status, out) == (1, "")
    waits = next(line for line in err.splitlines() if line.startswith("not drained after"))
    names = [one.partition(":")[0] for one in waits.partition("s: ")[2].split(" > ")]
    assert names == ["main", "held_up", "stubborn", "deaf", "sleep"]
    assert "Timeout" in err
    assert "run_until_complete" in err


@pytest.mark.extended
@pytest.mark.parametrize(("how", "what"), [("computes", "held_up"), ("leaves a thread", "_shutdown")])
def test_one_that_never_gets_to_its_event_loop_ends_too(how: str, what: str) -> None:
    status, _, err = drained(how, 0.1, LONGEST_SECONDS)
    assert status == 1
    assert "Timeout" in err
    assert what in err


IN_A_FINALIZER = """
import signal
from codeconvoy.orchestrator.hosting.processes.stop_signals import terminating

class Garbage:
    def __del__(self):
        signal.raise_signal(signal.SIGTERM)

with terminating():
    try:
        Garbage()
        while True:
            signal.pause()
    finally:
        print("unwound")
"""


def test_a_signal_that_arrives_in_a_finalizer_still_ends_the_process():
    done = subprocess.run([sys.executable, "-c", IN_A_FINALIZER], capture_output=True, timeout=WAIT_SECONDS)
    assert (done.returncode, done.stdout, done.stderr) == (128 + signal.SIGTERM, b"unwound\n", b"")


def test_a_signal_arrives_after_a_library_has_added_a_handler_to_the_loop():
    program = """
import asyncio, signal
from codeconvoy.orchestrator.hosting.processes.stop_signals import on_signals

async def main():
    stopping = asyncio.Event()
    with on_signals(stopping.set, signal.SIGTERM):
        asyncio.get_running_loop().add_signal_handler(signal.SIGWINCH, print)  # as the live view does
        signal.raise_signal(signal.SIGTERM)
        await stopping.wait()

asyncio.run(main())
"""
    subprocess.run((sys.executable, "-c", program), check=True, timeout=WAIT_SECONDS)
