"""The soak of the fleet that `convoy run` starts. Nothing here restarts a part of it.

Each fault strikes a job with three agents: one works through it, one ends in the middle of it, and one has to
start after it. The next job joins the fleet before the last one ends, so one fleet gets all faults.
"""

import json
import os
import signal
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from pathlib import Path
from random import Random

from tests.soak.clock import set_clock, shared_clock
from tests.soak.disk import Disk, mount_privately
from tests.soak.report import Report
from tests.support.processes.own_fleet import Agent, OwnFleet, Run, own_fleet

STOP_SECONDS = 180
FULL_SECONDS = 30
SLEEP_SECONDS = 9 * 3_600
SHORT_DEADLINES = {"task_deadline_seconds": 140, "deadline_seconds": 175}
"""The stopped job's deadlines. Each is shorter than the stop."""
DISK_MEGABYTES = 400
DISK_FULL = "disk full"
STOPPED = "fleet stopped"


class OwnFleetSoak:
    """One run."""

    def __init__(
        self, fleet: OwnFleet, disk: Disk | None, clock: Path, report: Report, say: Callable[[str], None]
    ) -> None:
        self._fleet = fleet
        self._disk = disk
        self._clock = clock
        self._report = report
        self._say = say
        self._began = time.monotonic()
        self._slept = 0
        self._faults: Mapping[str, Callable[[Run, Agent], None]] = {
            "broker killed": lambda run, ending: self._kill("Kafka", run, ending),
            "Redis killed": lambda run, ending: self._kill("Redis", run, ending),
            "clock jumped": self._jump_clock,
            STOPPED: self._stop,
            **({DISK_FULL: self._fill_disk} if disk else {}),
        }

    def run(self, seconds: float) -> None:
        """Strike with every kind of fault, one by one, until the time is over, at least once. Then audit."""
        random = Random(f"own fleet {self._report.seed}")
        report = self._report
        last: Run | None = None
        try:
            while last is None or time.monotonic() - self._began < seconds:
                for kind in random.sample(list(self._faults), len(self._faults)):
                    last = self._strike(kind, last)
            self._finish(last)
            self._audit()
        except AssertionError as standstill:
            self._violated(str(standstill))
        report.seconds = round(time.monotonic() - self._began, 1)

    def _strike(self, kind: str, last: Run | None) -> Run:
        run = self._fleet.start(3, parallel=2, **(SHORT_DEADLINES if kind == STOPPED else {}))
        if last is not None:
            self._fleet.wait_for_text(run, "begins at commit")
            self._finish(last)
        ending = self._fleet.wait_for_agents(run, 2)[0]
        self._report.last_fault = kind
        self._faults[kind](run, ending)
        ended = time.monotonic()
        self._fleet.wait_for_agents(run, 3)
        recovery = round(time.monotonic() - ended, 2)
        self._report.faults[kind] += 1
        self._report.recoveries.setdefault(kind, []).append(recovery)
        self._say(f"{kind}; the next agent started after {recovery:.1f} s")
        return run

    def _release(self, agent: Agent) -> None:
        agent.is_released = True
        self._fleet.look()

    def _kill(self, name: str, run: Run, ending: Agent) -> None:
        os.kill(self._fleet.service(name.lower()), signal.SIGKILL)
        self._release(ending)

    def _jump_clock(self, run: Run, ending: Agent) -> None:
        """To a program, the sleep of its machine is a jump of the clock."""
        self._slept += SLEEP_SECONDS
        set_clock(self._clock, self._slept)
        self._release(ending)
        self._fleet.wait_for_text(run, "all deadlines are 9 h")

    def _stop(self, run: Run, ending: Agent) -> None:
        self._fleet.signal_all(signal.SIGSTOP)
        time.sleep(STOP_SECONDS)
        self._fleet.signal_all(signal.SIGCONT)
        self._release(ending)

    def _fill_disk(self, run: Run, ending: Agent) -> None:
        assert self._disk is not None
        self._disk.fill()
        self._release(ending)
        self._fleet.wait_for_text(run, f"the disk of {self._fleet.data} is full")
        time.sleep(FULL_SECONDS)
        self._fleet.look()
        if all(agent.pids for agent in run.agents):
            self._violated("an agent was started on a full disk")
        self._disk.free()

    def _finish(self, run: Run) -> None:
        for fault in self._fleet.finish(run):
            self._violated(f"{run.workspace}: {fault}")
        self._report.jobs += 1
        self._report.changes += len(run.agents)

    def _audit(self) -> None:
        audit = self._fleet.convoy("audit", "-o", "json")
        if audit.returncode or json.loads(audit.stdout)["counts"]["dead_letters"]:
            self._violated(f"audit: {audit.stdout}{audit.stderr}")
        self._report.audits += 1

    def _violated(self, what: str) -> None:
        self._report.add_violation(time.monotonic() - self._began, what)
        self._say(f"violation: {what}")


def run_own_fleet(seed: int, minutes: float, directory: Path, say: Callable[[str], None]) -> Report:
    """Run the soak of the fleet that `convoy run` starts. The arguments are those of `run`."""
    report = Report(seed)
    clock = directory / "clock" / "seconds"
    disk = None
    say(f"own fleet, seed {seed}, {minutes:g} min, in {directory}")
    clock.parent.mkdir()
    with ExitStack() as stack:
        if reason := mount_privately():
            report.left_out[DISK_FULL] = reason
        else:
            disk = Disk(directory / "disk", DISK_MEGABYTES)
            stack.callback(disk.close)
        fleet = stack.enter_context(own_fleet(directory, disk and disk.directory, **shared_clock(clock)))
        stack.callback(_keep_logs, fleet.data, directory / "logs")
        OwnFleetSoak(fleet, disk, clock, report, say).run(60 * minutes)
    return report


def _keep_logs(data: Path, kept: Path) -> None:
    """Copy the fleet's logs from its disk, which is about to go."""
    kept.mkdir()
    for log in data.glob("*/*.log"):
        (kept / log.name).write_bytes(log.read_bytes())
