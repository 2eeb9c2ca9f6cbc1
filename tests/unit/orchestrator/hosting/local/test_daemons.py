"""The error of a daemon that does not start."""

import sys

import pytest

from codeconvoy.orchestrator.hosting.local.daemons import Daemon
from codeconvoy.schemas.errors import Unavailable


def test_a_failed_start_has_its_cause_and_its_log_in_the_first_lines(tmp_path):
    trace = "ERROR Fatal\nCaused by: java.net.BindException: Address already in use\n\tat Net.bind0"
    daemon = Daemon("Broker", (sys.executable, "-c", f"raise SystemExit({trace!r})"), tmp_path / "b.log")
    with pytest.raises(Unavailable) as failed:
        daemon.start(lambda: False)
    assert failed.value.reason == "it ended with status 1: java.net.BindException: Address already in use"
    assert failed.value.remedy.splitlines()[0] == f"See {daemon.log}"
    assert failed.value.remedy.endswith(trace)
