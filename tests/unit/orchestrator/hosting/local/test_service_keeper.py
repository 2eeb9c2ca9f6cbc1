"""A local fleet restarts its services, and its commands learn why one is down."""

import os
import signal
import sys
import threading
from contextlib import contextmanager

import pytest

from codeconvoy.orchestrator.fleet.addresses import Connection, connection_file
from codeconvoy.orchestrator.hosting.local.daemons import Daemon, cause_in
from codeconvoy.orchestrator.hosting.local.outages import OutageNotes, read_outages, recording_outages
from codeconvoy.orchestrator.hosting.local.service_keeper import KeeperTimes, ServiceKeeper
from tests.support.processes.fleets import until

QUICK = KeeperTimes(look=0.01, looks_per_probe=1, unanswered=3, restart=(0.01, 0.01))
PROGRAM = """
import os, pathlib, sys, time
if pathlib.Path("{0}/broken").exists():
    sys.exit("java.io.IOException: No space left on device")
pathlib.Path("{0}/" + str(os.getpid())).touch()
time.sleep(600)
"""


class Service:
    """A daemon that answers while the file with its pid exists."""

    def __init__(self, directory):
        self.directory = directory
        self.daemon = Daemon(
            "Service", (sys.executable, "-c", PROGRAM.format(directory)), directory / "s.log"
        )
        self.describe_end = self.daemon.describe_end

    def answers(self, seconds=0):
        return (self.directory / str(self.daemon.pid)).exists()

    def restart(self, is_given_up):
        self.daemon.restart(lambda: is_given_up() or self.answers())


@contextmanager
def kept(directory):
    service = Service(directory)
    reports = []
    stop = threading.Event()
    service.daemon.start(service.answers)
    keeper = threading.Thread(target=ServiceKeeper(service, directory, reports.append, stop, QUICK).run)
    keeper.start()
    try:
        yield service, reports
    finally:
        stop.set()
        keeper.join()
        service.daemon.kill()


def test_a_service_that_can_not_come_back_is_reported_with_its_cause_and_never_given_up(tmp_path):
    with kept(tmp_path) as (service, reports):
        (tmp_path / "broken").touch()
        os.kill(service.daemon.pid, signal.SIGKILL)
        until(lambda: len(reports) >= 3, "it is tried again")
        assert "SIGKILL" in reports[0]
        assert f"No space left on device (see {tmp_path}/s.log)" in reports[2]
        (tmp_path / "broken").unlink()
        until(lambda: reports[-1] == "", "it is back")
        assert service.answers()


def test_a_service_that_hangs_is_replaced(tmp_path):
    with kept(tmp_path) as (service, reports):
        first = service.daemon.pid
        (tmp_path / str(first)).unlink()
        until(lambda: reports[-1:] == [""], "it is back")
        assert reports == ["it does not answer. Restarting it", ""]
        assert service.daemon.pid not in (None, first)


@pytest.mark.parametrize(
    ("log", "cause"),
    [
        (
            "[2026-01-01 00:00:00,000] ERROR Exiting (kafka.Kafka$)\njava.lang.RuntimeException: no start\n"
            "\tat kafka.main\nCaused by: java.net.BindException: Address already in use\n\t... 3 more\n",
            "java.net.BindException: Address already in use",
        ),
        (
            "[2026-01-01 00:00:00,000] ERROR All log dirs have failed\n[2026] WARN bye\n",
            "All log dirs have failed",
        ),
        (
            "7:M 01 Jan 2026 00:00:00.000 # Warning: Could not listen: Address already in use\n"
            "7:M 01 Jan 2026 00:00:00.000 # Failed listening on port 1 (TCP), aborting.\n",
            "Could not listen: Address already in use",
        ),
        ("", "it logged nothing"),
    ],
)
def test_the_cause_is_found_in_a_log(log, cause):
    assert cause_in(log) == cause


def test_a_command_prints_each_change_once_and_nothing_of_a_fleet_that_is_gone(tmp_path):
    lines = []
    notes = OutageNotes(tmp_path, (), lines.append)
    with recording_outages(tmp_path, ("Kafka", "Redis")) as record:
        with connection_file(tmp_path, Connection(kafka="k", redis="r", prefix="p", partitions=1)):
            for cause in ("", "a long cause", "a long cause", "other", "", ""):
                record("Kafka", cause)
                notes.update()
        record("Redis", "killed with its fleet")
        assert read_outages(tmp_path) == {}
    assert lines == ["Kafka is down: a long cause", "Kafka is down: other", "Kafka is running again"]
