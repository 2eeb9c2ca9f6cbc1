"""Ends a runner of tests in order, together with all that it has started."""

import os
import signal
import subprocess
from contextlib import suppress

import psutil

TEARDOWN_SECONDS = 60
"""How long an interrupted pytest has to tear its fixtures down."""
_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


def interrupt_on_signals() -> None:
    """Raise KeyboardInterrupt at the first Ctrl-C, `kill` or hang-up. Ignore later ones."""

    def interrupt(*_: object) -> None:
        for number in _SIGNALS:
            signal.signal(number, signal.SIG_IGN)
        raise KeyboardInterrupt

    for number in _SIGNALS:
        is_under_nohup = number == signal.SIGHUP and signal.getsignal(number) is signal.SIG_IGN
        if not is_under_nohup:
            signal.signal(number, interrupt)


def stop_pytest(process: subprocess.Popen[bytes]) -> None:
    """Interrupt a pytest that leads a process group, and then kill whatever it has not ended itself."""
    pytest = psutil.Process(process.pid)
    started = [pytest, *pytest.children(recursive=True)]  # fleets and servers have sessions of their own
    os.killpg(process.pid, signal.SIGINT)
    try:
        process.wait(TEARDOWN_SECONDS)
    except subprocess.TimeoutExpired:
        started += pytest.children(recursive=True)
    for left in started:
        with suppress(psutil.Error):
            left.kill()
    process.wait()
