"""Collects tests once, and runs them in forks, so that no run pays for imports or affects the next one."""

import math
import multiprocessing
import os
import signal
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import contextmanager, suppress
from typing import Any

import psutil
import pytest
from _pytest.runner import runtestprotocol
from hypothesis import Phase, given, settings, strategies

from tests.support.runner.needs import OUTSIDE

_POLL_SECONDS = 0.2
_work: Callable[[Any], Any]


def with_tests(files: Iterable[str], use: Callable[[dict[str, pytest.Item]], None]) -> int:
    """Call `use` with the tests that need no fleet or outside program, and return pytest's exit status."""

    class Plugin:
        def pytest_sessionstart(self) -> None:
            # Shrinking a failed example would take longer than finding it.
            settings.register_profile("mutants", settings(), phases=(Phase.explicit, Phase.generate))
            settings.load_profile("mutants")

        def pytest_runtestloop(self, session: pytest.Session) -> bool:
            if not session.testsfailed:
                session.config.option.tbstyle = "no"
                warm_up_hypothesis()
                use({item.nodeid: item for item in session.items})
            return True

    left_out = " or ".join(("kafka", "rotating", *OUTSIDE))
    options = ["-qq", "--capture=sys", "--disable-warnings", "-pno:cacheprovider", f"-mnot ({left_out})"]
    return pytest.main([*options, *sorted(files)], [Plugin()])


def warm_up_hypothesis() -> None:
    """Let Hypothesis search the loaded modules for constants, which each fork would otherwise repeat."""
    given(strategies.text())(lambda text: None)()


def run_test(item: pytest.Item) -> tuple[bool, float]:
    """Return whether a test passes, and its CPU seconds. The fixtures of its file stay for the next test."""
    started = _read_cpu_seconds()
    item.session._setupstate.teardown_exact(item)
    reports = runtestprotocol(item, log=False, nextitem=item.parent)
    return all(report.passed for report in reports), _read_cpu_seconds() - started


def _read_cpu_seconds() -> float:
    times = os.times()
    return time.process_time() + times.children_user + times.children_system


@contextmanager
def forked(values: Iterator[Any]) -> Iterator[Callable[..., Any]]:
    """Run a generator in a fork, and yield a function that waits until a deadline for its next value.

    The function returns None at the deadline, if the fork has slept for `idle_seconds`, or if it has exited.
    If a signal has killed the fork, it returns the signal.
    """
    reader, writer = multiprocessing.Pipe(duplex=False)

    def receive(deadline: float, idle_seconds: float = math.inf) -> Any:
        while not reader.poll(_POLL_SECONDS):
            if psutil.Process(pid).status() != psutil.STATUS_RUNNING:
                idle_seconds -= _POLL_SECONDS
            if idle_seconds <= 0 or time.monotonic() >= deadline:
                return None
        try:
            return reader.recv()
        except EOFError:
            end = os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)
            return signal.Signals(end.si_status) if end.si_code == os.CLD_KILLED else None

    with reader, tempfile.TemporaryDirectory(prefix="", ignore_cleanup_errors=True) as folder:
        pid = os.fork()
        if pid == 0:
            try:
                _detach(folder)
                for value in values:
                    writer.send(value)
            finally:
                os._exit(0)
        writer.close()
        try:
            yield receive
        finally:
            os.kill(pid, signal.SIGKILL)
            with suppress(ProcessLookupError):
                os.killpg(pid, signal.SIGKILL)
            os.waitpid(pid, 0)


def _detach(folder: str) -> None:
    os.setsid()
    os.chmod(folder, 0o1777)
    os.environ["TMPDIR"] = folder
    tempfile.tempdir = folder
    nowhere = os.open(os.devnull, os.O_RDWR)
    for stream in range(3):
        os.dup2(nowhere, stream)


def map_on_cores(work: Callable[[Any], Any], inputs: Iterable[Any]) -> Iterator[Any]:
    """Yield the result for each input, using each core that `taskset` allows."""
    global _work  # the workers inherit it, since tests can't be pickled
    _work = work
    with ProcessPoolExecutor(len(os.sched_getaffinity(0)), multiprocessing.get_context("fork")) as pool:
        try:
            yield from pool.map(_call_work, inputs)
        except KeyboardInterrupt:
            for worker in multiprocessing.active_children():
                worker.kill()  # the pool would first finish its queued work; the reaper ends the forks
            raise


def _call_work(value: Any) -> Any:
    return _work(value)
