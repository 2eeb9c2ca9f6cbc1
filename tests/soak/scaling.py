"""The soak of a cluster: workers are added, restarted one by one and removed, and Redis fails over.

Claude Code works all the time, on tasks of which some end within a worker's grace period and others don't.
Its vendor refuses a fifth of the requests and breaks a tenth of the streams.
"""

import re
import time
from collections.abc import Callable, Iterator
from functools import partial
from itertools import count
from pathlib import Path
from random import Random

from tests.soak.report import Report
from tests.support.processes.cluster import WAIT_SECONDS, Cluster, cluster
from tests.support.processes.fault_world import own_kafka
from tests.support.processes.fleets import Member, until

GRACE_SECONDS = 15
STEPS = ((3, 8), (10, 20), (40, 60))
"""The range of steps for each task of a job."""
JOBS_AT_ONCE = 2
MOST_WORKERS = 3


class Scaling:
    """One run."""

    def __init__(self, here: Cluster, report: Report, say: Callable[[str], None]) -> None:
        self._here = here
        self._report = report
        self._say = say
        self._random = Random(f"scaling {report.seed}")
        self._workers: dict[int, Member] = {}
        self._open: set[str] = set()
        self._handed_over = 0

    def run(self, seconds: float) -> None:
        """Repeat the cycle of operations until the time is over, and check everything."""
        began = time.monotonic()
        report = self._report
        try:
            self._add(1)
            while not report.faults or time.monotonic() - began < seconds:
                for name, operation in self._cycle():
                    self._operate(name, operation)
            faults = self._check()
        except AssertionError as standstill:
            faults = [str(standstill)]
        report.seconds = round(time.monotonic() - began, 1)
        for fault in faults:
            report.add_violation(report.seconds, fault)

    def _cycle(self) -> Iterator[tuple[str, Callable[[], None]]]:
        """Yield the operations that lead from one worker to the most, and back."""
        fail_over = "Redis failed over", lambda: self._here.redis.fail_over(self._random.uniform(0, 3))
        while len(self._workers) < MOST_WORKERS:
            yield "worker added", partial(self._add, next(n for n in count(1) if n not in self._workers))
        yield fail_over
        for number in tuple(self._workers):
            yield "worker restarted", partial(self._restart, number)
        while len(self._workers) > 1:
            yield "worker removed", partial(self._remove, self._random.choice(tuple(self._workers)))
        yield fail_over

    def _operate(self, name: str, operation: Callable[[], None]) -> None:
        self._keep_busy()
        self._report.last_fault = name
        began = time.monotonic()
        operation()
        ended = time.monotonic()
        self._keep_busy()
        recovery = time.monotonic() - ended
        self._report.faults[name] += 1
        self._report.recoveries.setdefault(name, []).append(round(recovery, 2))
        self._say(f"{name} in {ended - began:.1f} s; {self._handed_over} agents handed over so far")

    def _keep_busy(self) -> None:
        """Replace the jobs that have ended, and wait until an agent gets a reply."""
        here = self._here
        replies = self._here.model.steps().total()

        def is_working() -> bool:
            self._open = {one for one in self._open if not ((job := here.fleet.job(one)) and job.ended)}
            while len(self._open) < JOBS_AT_ONCE:
                steps = {f"job{len(here.jobs)}-{n}": self._random.randint(*of) for n, of in enumerate(STEPS)}
                self._open.add(here.submit(steps))
            time.sleep(0.5)
            return here.model.steps().total() > replies

        until(is_working, lambda: f"an agent gets a reply\n{here.fleet.logs()}", WAIT_SECONDS)

    def _add(self, number: int) -> None:
        self._workers[number] = self._here.add_worker(number, GRACE_SECONDS)

    def _remove(self, number: int) -> None:
        worker = self._workers.pop(number)
        assert worker.terminate(seconds=WAIT_SECONDS) == 0, worker.log()
        self._handed_over += sum(map(int, re.findall(r"handing over (\d+)", worker.log())))

    def _restart(self, number: int) -> None:
        self._remove(number)
        self._add(number)

    def _check(self) -> list[str]:
        here = self._here
        report = self._report
        faults = here.find_faults()
        report.audits, report.jobs = 1, len(here.jobs)
        report.changes = sum(map(len, here.jobs.values()))
        continued = sum(here.model.interruptions.values())
        self._say(f"{here.model.steps().total()} model requests, {continued} conversations continued")
        vendor = here.vendor
        self._say(f"{len(vendor.refused)} refused, {len(vendor.broken)} broken, ${vendor.usd:.2f} billed")
        if continued > self._handed_over:
            faults.append(f"{continued} agents were interrupted, but only {self._handed_over} handed over")
        for log in sorted(here.fleet.directory.glob(f"{here.role}*.log")) if faults else ():
            # CI keeps no logs, and these lines name the cause of an interruption.
            for line in re.findall(r".*(?: WARNING | ERROR |\.engine\.).*", log.read_text()):
                self._say(f"{log.stem}: {line}")
        return faults


def run_scaling(seed: int, minutes: float, directory: Path, say: Callable[[str], None]) -> Report:
    """Run the soak of a cluster. The arguments are those of `run`."""
    report = Report(seed)
    say(f"scaling, seed {seed}, {minutes:g} min, in {directory}")
    with (
        own_kafka(directory) as kafka,
        cluster(kafka.bootstrap, directory, "claude-code", refuses=0.2, breaks=0.1, seed=seed) as here,
    ):
        Scaling(here, report, say).run(60 * minutes)
    return report
