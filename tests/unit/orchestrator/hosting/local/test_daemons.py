"""The error of a daemon that does not start."""

import sys
from unittest.mock import Mock

import psutil
import pytest

from codeconvoy.orchestrator.hosting.local.daemons import Daemon, has_ended
from codeconvoy.orchestrator.hosting.local.kafka_and_redis import LocalKafka
from codeconvoy.orchestrator.hosting.local.server_programs import Java
from codeconvoy.schemas.errors import Unavailable


def test_a_failed_start_has_its_cause_and_its_log_in_the_first_lines(tmp_path):
    trace = "ERROR Fatal\nCaused by: java.net.BindException: Address already in use\n\tat Net.bind0"
    daemon = Daemon("Broker", (sys.executable, "-c", f"raise SystemExit({trace!r})"), tmp_path / "b.log")
    with pytest.raises(Unavailable) as failed:
        daemon.start(lambda: False)
    assert (
        failed.value.reason == "it ended with exit status 1: java.net.BindException: Address already in use"
    )
    assert failed.value.remedy.splitlines()[0] == f"See {daemon.log}"
    assert failed.value.remedy.endswith(trace)


def test_a_broker_is_not_restarted_in_the_old_place_of_a_moved_repository(tmp_path):
    repository = tmp_path / "shop"
    kafka = LocalKafka(tmp_path, repository / ".convoy" / "kafka", java=Java("false", ""))
    with pytest.raises(Unavailable) as failed:
        kafka.restart(lambda: False)
    assert not repository.exists()
    assert "was moved or removed" in failed.value.reason


@pytest.mark.parametrize(
    ("status", "threads", "expected"),
    [("sleeping", 1, False), ("zombie", 2, False), ("zombie", 1, True), ("dead", 1, True), ("dead", 0, True)],
)
def test_a_process_has_ended_with_its_last_thread(status, threads, expected):
    process = Mock(
        psutil.Process, is_running=lambda: True, status=lambda: status, num_threads=lambda: threads
    )
    assert has_ended(process) is expected
